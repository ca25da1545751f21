// User actions: the menus for nodes and links, the server's refusals and warnings, and the summary
// of healed faults.

import { byId, make, setAttribute, setHidden, span } from "./dom.js";
import { post } from "./net.js";
import { faultText } from "./panels.js";

const DURATIONS = [[10_000, "10 s"], [30_000, "30 s"], [null, "until healed"]];
const NOTICE_LASTS = 3000;
const MOST_NOTICES = 4;

const UP = new Set(["running", "unresponsive", "starting"]);

// Actions on a node: name, condition, label and effect.
const ACTS = [
  ["pause", (node) => node.state === "running", "Pause", "suspends the process"],
  ["resume", (node) => node.state === "paused", "Resume", "continues the process"],
  ["kill", (node) => UP.has(node.state) || node.state === "paused", "Kill",
    "the supervisor restarts it"],
  ["stop", (node) => node.state !== "stopped", "Stop", "until it is started"],
  ["start", (node) => !UP.has(node.state) && node.state !== "paused", "Start", ""],
  ["restart", (node) => UP.has(node.state), "Restart", "stop, then start"],
];

// Lies of a node: name, label and effect.
const LIES = [
  ["equivocate", "Equivocate", "proposes different blocks"],
  ["propose-nothing", "Propose nothing", "but keeps voting"],
  ["deceive-clients", "Deceive clients", "answers with forged values"],
];

const both = (a, b) => ({ these: [{ from: String(a), to: String(b), both: true }] });
const oneWay = (a, b) => ({ these: [{ from: String(a), to: String(b), both: false }] });
const onLink = (links, policy) => ({ kind: "link", links, policy });

export class Actions {
  // `useKey(node)` is called when the user wants to write or read through a node.
  constructor(useKey) {
    this.useKey = useKey;
    this.menu = byId("menu");
    this.duration = null;
    this.view = null;
    this.newestFault = 0;
    this.running = new Set();
    this.menu.addEventListener("keydown", (event) => this.key(event));
    document.addEventListener("pointerdown", (event) => {
      if (!this.menu.hidden && !this.menu.contains(event.target)) this.close();
    });
    byId("heal-all").addEventListener("click", () => this.heal([]));
  }

  update(view) {
    this.view = view;
  }

  // Reports the faults that ended since the previous state, whether they expired or any client
  // healed them.
  take({ ended, faults, cluster }) {
    // A receipt beside a later fault, or a node that has stopped since, would seem to say that this
    // one is healed.
    const isNew = faults.some(({ id }) => id > this.newestFault) ||
      cluster.nodes.some(({ node, state }) => state !== "running" && this.running.has(node));
    if (isNew) setHidden(byId("receipt"), true);
    const running = cluster.nodes.filter(({ state }) => state === "running");
    this.running = new Set(running.map(({ node }) => node));
    this.newestFault = Math.max(this.newestFault, ...faults.map(({ id }) => id));
    const known = this.ended;
    this.ended = new Set(ended.map(({ id }) => id));
    const over = known ? ended.filter(({ id }) => !known.has(id)) : [];
    if (over.length === 0) return;
    for (const old of byId("notices").querySelectorAll(".warning")) old.remove();
    receipt(over);
  }

  // Opens the menu for `{element, node}` or `{element, link}` near a point.
  open(about, { x, y }) {
    if (!this.view || this.view.offline) return;
    this.opener = about.element;
    const items = about.node ? this.forNode(about.node) : this.forLink(about.link);
    this.menu.replaceChildren(...items);
    setHidden(this.menu, false);
    const box = this.menu.getBoundingClientRect();
    const within = (at, size, room) => Math.max(6, Math.min(at, room - size - 6));
    this.menu.style.left = `${within(x, box.width, innerWidth)}px`;
    this.menu.style.top = `${within(y, box.height, innerHeight)}px`;
    this.menu.querySelector("button").focus();
  }

  close() {
    if (this.menu.hidden) return;
    setHidden(this.menu, true);
    this.opener?.focus();
  }

  forNode(id) {
    const node = this.view.nodes.find((one) => one.id === id);
    if (!node) return [];
    setAttribute(this.menu, "aria-label", `node ${id}`);
    const acts = ACTS.filter(([, can]) => can(node)).map(([act, , words, more]) =>
      this.item(words, more, { "data-act": act }, () => this.act(id, act)));
    const isolate = { kind: "isolate", nodes: [String(id)] };
    const faults = this.view.faults.filter((fault) => concernsNode(fault, id));
    return [
      title(`node ${id}`, remarkOn(node)),
      ...acts,
      this.item("Write or read", "a key", { "data-use": "key" }, () => this.useKey(id)),
      title("Inject a fault"),
      this.item("Isolate", "cuts all its links", { "data-fault": "isolate" }, () =>
        this.inject(isolate)),
      ...(this.view.byzantine ? this.lies(id) : []),
      this.durations(),
      ...this.healers(faults),
    ];
  }

  // Only a Byzantine cluster offers lies, because a click must not damage Raft's data for good.
  lies(id) {
    return LIES.map(([lie, words, more]) => this.item(words, more, { "data-fault": lie }, () =>
      this.inject({ kind: "node", nodes: [String(id)], fault: { liar: { lies: [lie] } } })));
  }

  forLink(key) {
    const [a, b] = key.split("-").map(Number);
    setAttribute(this.menu, "aria-label", `link between node ${a} and node ${b}`);
    const breaks = (words, more, name, spec, from = "") =>
      this.item(words, more, { "data-fault": name, "data-from": from }, () => this.inject(spec));
    const faults = this.view.faults.filter((fault) => concernsLink(fault, a, b));
    return [
      title(`link ${a} – ${b}`),
      breaks("Cut", "both ways", "cut", onLink(both(a, b), { cut: true })),
      breaks(`Cut ${a} → ${b}`, "one way", "one-way", onLink(oneWay(a, b), { cut: true }), a),
      breaks(`Cut ${b} → ${a}`, "one way", "one-way", onLink(oneWay(b, a), { cut: true }), b),
      breaks("Delay 100 ms", "each way", "delay", onLink(both(a, b), { delay_millis: 100 })),
      breaks("Drop 30 %", "of the messages", "loss", onLink(both(a, b), { loss: 0.3 })),
      this.durations(),
      ...this.healers(faults),
    ];
  }

  healers(faults) {
    return faults.map((fault) =>
      this.item("Heal", faultText(fault), { "data-fault": "heal" }, () => this.heal([fault.id])));
  }

  item(words, more, attributes, act) {
    const known = { type: "button", role: "menuitem", tabindex: -1, ...attributes };
    const button = make("button", known, words);
    if (more) button.append(make("small", {}, more));
    button.addEventListener("click", () => {
      this.close();
      act();
    });
    return button;
  }

  // Returns the buttons for a fault's duration. The choice is kept for the next fault.
  durations() {
    const buttons = DURATIONS.map(([time, words]) => {
      const role = { type: "button", role: "menuitemradio", tabindex: -1, "data-duration": time };
      const button = make("button", { ...role, "aria-checked": time === this.duration }, words);
      button.addEventListener("click", () => {
        this.duration = time;
        for (const one of buttons) setAttribute(one, "aria-checked", one === button);
      });
      return button;
    });
    return make("div", { role: "group", "aria-label": "duration", class: "durations" }, ...buttons);
  }

  key(event) {
    const items = [...this.menu.querySelectorAll("button")];
    const at = items.indexOf(document.activeElement);
    const steps = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, ArrowLeft: -1 };
    if (event.key in steps) {
      items[(at + steps[event.key] + items.length) % items.length].focus();
    } else if (event.key === "Home") items[0].focus();
    else if (event.key === "End") items.at(-1).focus();
    else if (event.key === "Escape" || event.key === "Tab") this.close();
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  async act(node, action) {
    const answer = await this.ask("/console/act", { node, action, yes: false });
    if (answer) notice(`node ${node}: ${action} is under way`, "done");
  }

  async inject(spec, duration = this.duration) {
    const injection = { wish: spec, by: "console" };
    if (duration !== null) injection.duration_millis = duration;
    const answer = await this.ask("/console/fault", { injection, yes: false });
    if (!answer) return;
    if (answer.warning) notice(answer.warning, "warning");
    warnUnreachable(answer.unheard);
  }

  async heal(faults) {
    const answer = await this.ask("/console/heal", { faults });
    if (!answer) return;
    const { healed, resumed } = answer;
    if (healed.length + resumed.length === 0) notice("there was nothing to heal", "done");
    for (const node of resumed) notice(`node ${node} was resumed`, "done");
    warnUnreachable(answer.unheard);
  }

  // Sends a request. The user can override a refusal if the supervisor allows that.
  async ask(path, order) {
    const { status, body } = await post(path, order);
    if (status === 200) return body;
    const words = body.refused ?? failure(status);
    if (!body.may_insist) notice(words, "failed");
    else if (await confirmOverride(words)) return this.ask(path, { ...order, yes: true });
    return null;
  }
}

function remarkOn({ client, leads }) {
  if (client?.state === "failing") return `Its clients fail: ${client.reason}`;
  return leads ? "Without this leader, the others elect a new one." : "";
}

function failure(status) {
  return status === 0 ? "the supervisor does not answer" : `the supervisor returned ${status}`;
}

function concernsNode(fault, id) {
  const isolated = fault.wish.kind === "isolate" && fault.wish.nodes.includes(String(id));
  return isolated || fault.nodes?.includes(id);
}

function concernsLink(fault, a, b) {
  const between = ([from, to]) => (from === a && to === b) || (from === b && to === a);
  return (fault.links ?? []).some(between);
}

function title(words, more = "") {
  const element = make("p", { class: "menu-title", role: "presentation" }, words);
  if (more) element.append(make("small", {}, more));
  return element;
}

// Shows the server's refusal. Resolves to true if the user wants to proceed anyway.
function confirmOverride(words) {
  const dialog = byId("refused");
  byId("refused-words").textContent = words;
  return new Promise((answer) => {
    let yes = false;
    byId("refused-yes").onclick = () => {
      yes = true;
      dialog.close();
    };
    byId("refused-no").onclick = () => dialog.close();
    dialog.onclose = () => answer(yes);
    dialog.showModal();
    byId("refused-no").focus();
  });
}

function warnUnreachable(nodes = []) {
  if (nodes.length === 0) return;
  const who = nodes.length === 1 ? `node ${nodes[0]} does` : `nodes ${nodes.join(", ")} do`;
  notice(`${who} not answer and will be notified later`, "warning");
}

// Shows a notice in the corner, and returns it. A success disappears by itself; other notices stay
// until dismissed.
export function notice(words, kind) {
  const notices = byId("notices");
  for (const old of [...notices.children]) {
    if (old.firstElementChild.textContent === words) old.remove();
  }
  const element = make("p", { class: `notice ${kind}` }, make("span", {}, words));
  const button = make("button", { type: "button", "aria-label": "dismiss" }, "✕");
  button.addEventListener("click", () => element.remove());
  element.append(button);
  notices.append(element);
  if (notices.childElementCount > MOST_NOTICES) notices.firstElementChild.remove();
  if (kind === "done") setTimeout(() => element.remove(), NOTICE_LASTS);
  return element;
}

// Shows the faults that ended, their duration, and what the cluster did meanwhile.
function receipt(ended) {
  const card = byId("receipt");
  const button = make("button", { type: "button", "aria-label": "dismiss the receipt" }, "✕");
  button.addEventListener("click", () => setHidden(card, true));
  const items = ended.map((one) => make("li", { "data-fault-id": one.id },
    make("b", {}, one.what),
    make("span", {}, ` for ${span(one.lasted_millis)}${one.why ? `: ${one.why}` : ""}`),
    make("span", { class: "meanwhile" }, ` · ${one.text}`)));
  const title = ended.every((one) => one.why) ? "Ended by itself" : "Healed";
  card.replaceChildren(make("h2", {}, title), make("ul", {}, ...items), button);
  setHidden(card, false);
}
