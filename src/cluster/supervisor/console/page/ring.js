// Ring of nodes. Each node is a card with its role, term and log.
//
// Cards are created once and then updated. They are spaced evenly along an ellipse that fills the
// available space, and shrink until none overlaps another.

import { Keyed, brief, byId, clock, count, draw, setAttribute, setAttributes, setClass, setText,
  span } from "./dom.js";
import { Links } from "./links.js";
import { Messages } from "./messages.js";
import { isInForce } from "./model.js";
import { CROWN, badgeShape, ringPlaces } from "./ring_shapes.js";

const CARD = { width: 206, height: 112 };
const BAR = { x: 12, width: 182, height: 7, top: 62, step: 10 };
const BARS = ["applied", "committed", "durable"];
const NARROW = 560;

// Label on the lower edge of a card, which says how the traffic through the node fares.
const CLIENTS = { width: 176, height: 22 };
const CLIENT_WORDS = {
  succeeding: ["✓", "clients succeed"],
  waiting: ["…", "clients wait"],
  failing: ["✕", "clients fail"],
};

// Minimum font size on the screen, however small the cards are, and the width of a letter relative
// to its height.
const LEAST_LETTER = 12;
const LETTER_WIDTH = 0.6;

export class Ring {
  // `open(what, anchor)` is called when the user wants to act on `{node}` or `{link}`.
  constructor(open) {
    this.svg = byId("ring");
    this.box = byId("ring-box");
    this.open = open;
    this.places = new Map();
    const [wires, dots, cards] = [draw("g"), draw("g"), draw("g")];
    const labels = draw("g", { class: "labels" });
    this.svg.append(hatching(), wires, dots, cards, labels);
    this.messages = new Messages(dots);
    this.links = new Links(wires, labels);
    this.cards = new Keyed(cards, (id) => card(id));
    this.listen();
    new ResizeObserver(() => this.place()).observe(this.box);
  }

  listen() {
    this.svg.addEventListener("click", (event) => this.act(event));
    this.svg.addEventListener("keydown", (event) => this.key(event));
    for (const kind of ["focusin", "focusout", "pointerover", "pointerout"]) {
      this.svg.addEventListener(kind, (event) => this.look(event));
    }
  }

  update(view, rates) {
    const ids = view.nodes.map((node) => node.id);
    if (ids.join() !== [...this.places.keys()].join()) this.members(ids);
    setAttribute(this.svg, "data-slow", view.slow);
    for (const node of view.nodes) this.updateCard(this.cards.get(node.id), node, view);
    this.links.update(view, rates);
  }

  // In slow motion, animates the messages sent between two states.
  sent(before, after, rates) {
    this.messages.take(before, after, rates, this.places);
  }

  members(ids) {
    this.cards.keep(ids);
    this.links.members(ids);
    this.places = new Map(ids.map((id) => [id, { x: 0, y: 0 }]));
    if (!this.svg.querySelector(".node[tabindex='0']") && ids.length > 0) this.rove(ids[0]);
    this.place();
  }

  // Lays out the nodes in the available space.
  place() {
    const unit = parseFloat(getComputedStyle(document.documentElement).fontSize) / 16;
    const ids = [...this.places.keys()];
    const width = Math.max(300, this.box.clientWidth / unit);
    const narrow = width < NARROW;
    const tall = Math.max(300, 130 + ids.length * 98);
    this.box.style.minHeight = narrow ? `${tall * unit}px` : "";
    const height = narrow ? tall : Math.max(300, this.box.clientHeight / unit);
    setAttribute(this.svg, "viewBox", `0 0 ${width} ${height}`);
    const { scale, places } = fitCards(ids.length, width, height, narrow);
    // The style sheet derives font sizes from the scale.
    this.svg.style.setProperty("--scale", scale);
    this.letters = Math.floor((BAR.width * scale) / (LEAST_LETTER * LETTER_WIDTH));
    ids.forEach((id, index) => {
      this.places.set(id, places[index]);
      const { x, y } = places[index];
      const [left, top] = [x - (CARD.width / 2) * scale, y - (CARD.height / 2) * scale];
      setAttribute(this.cards.get(id), "transform", `translate(${left} ${top}) scale(${scale})`);
    });
    this.links.place(this.places, narrow, (point) => isOnCard(point, places, scale));
  }

  updateCard(element, node, view) {
    const { parts } = element;
    const isStale = node.role === "leader" && !node.leads;
    const faults = view.faults.filter((fault) =>
      fault.nodes?.includes(node.id) && isInForce(fault, view.now))
      .map((fault) => fault.label ?? fault.text);
    if (node.convicted) faults.unshift("convicted");
    const clients = CLIENT_WORDS[node.client?.state] ?? [];
    const description = [describeNode(node), ...faults, ...clients.slice(1)];
    setAttributes(element, {
      "data-clients": node.client?.state ?? "off",
      "data-role": node.role,
      "data-state": node.state,
      "data-unknown": node.unknown,
      "data-pretends": isStale,
      "aria-label": description.join(", "),
    });
    setAttribute(parts.badge, "d", badgeShape(node.role));
    setText(parts.role, node.unknown ? silenceText(node, view) : roleText(node, isStale));
    setText(parts.term, node.unknown ? `since ${clock(node.since)}` : termText(node));
    updateLog(parts, node, view.scale, this.letters);
    setText(parts.clients, clients.join(" "));
    setText(parts.reason, node.client?.reason ?? "");
    setText(parts.fault, faults.join(", "));
    setAttribute(parts.fault, "visibility", faults.length > 0 ? "visible" : "hidden");
  }

  // Returns the node or link that a click or key press refers to.
  target(event) {
    const element = event.target.closest?.(".node, .link");
    if (!element) return null;
    return element.matches(".node")
      ? { element, node: Number(element.dataset.node) }
      : { element, link: element.dataset.link };
  }

  act(event) {
    const about = this.target(event);
    if (!about) return;
    if (about.node) this.rove(about.node);
    const at = event.detail > 0 ? { x: event.clientX, y: event.clientY } : null;
    this.open(about, at ?? middleOf(about.element));
  }

  key(event) {
    const about = this.target(event);
    if (!about || event.ctrlKey || event.altKey || event.metaKey) return;
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (event.key === "Enter" || event.key === " ") this.open(about, middleOf(about.element));
    else if (about.node && step) this.focus(this.neighbour(about.node, step));
    else if (about.node && event.key === "ArrowDown") this.links.enter(about.node);
    else if (about.link && step) this.links.next(about.link, step);
    else if (about.link && event.key === "ArrowUp") this.focus(this.links.from);
    else return;
    event.preventDefault();
  }

  neighbour(id, step) {
    const ids = [...this.places.keys()];
    return ids[(ids.indexOf(id) + step + ids.length) % ids.length];
  }

  focus(id) {
    const element = this.cards.get(id);
    if (!element) return;
    this.rove(id);
    element.focus();
  }

  // Makes `id` the only node that Tab reaches. The arrow keys reach the others.
  rove(id) {
    for (const [other, element] of this.cards.elements) {
      setAttribute(element, "tabindex", other === id ? 0 : -1);
    }
  }

  // Shows the figures of the links that are hovered or focused.
  look(event) {
    const gone = event.type === "focusout" || event.type === "pointerout";
    this.links.look(gone ? null : this.target(event));
  }
}

function middleOf(element) {
  const box = element.getBoundingClientRect();
  return { x: box.x + box.width / 2, y: box.y + box.height / 2 };
}

// Returns the stripes that cover nodes in an unknown state.
function hatching() {
  const stripe = draw("path", { d: "M0,8L8,0", class: "stripe" });
  const size = { width: 8, height: 8, patternUnits: "userSpaceOnUse" };
  return draw("defs", {}, draw("pattern", { id: "hatch", ...size }, stripe));
}

function card(id) {
  const parts = {
    badge: draw("path", { class: "badge", d: badgeShape("unknown") }),
    role: draw("text", { class: "role", x: 62, y: 28 }),
    term: draw("text", { class: "small", x: 62, y: 46 }),
    commit: draw("text", { class: "small figure", x: BAR.x, y: 106 }),
    lag: draw("text", { class: "small lag", x: BAR.x + BAR.width, y: 106, "text-anchor": "end" }),
    last: draw("rect", { class: "last", y: BAR.top - 2, width: 2.5, height: 31 }),
    fault: draw("text", { class: "fault", x: CARD.width - 8, y: -6, "text-anchor": "end" }),
    clients: draw("text", { x: CLIENTS.width / 2, y: 16, "text-anchor": "middle" }),
    reason: draw("title"),
  };
  const below = `translate(${(CARD.width - CLIENTS.width) / 2} ${CARD.height - 2})`;
  const clients = draw("g", { class: "clients", transform: below },
    draw("rect", { rx: CLIENTS.height / 2, ...CLIENTS }), parts.clients, parts.reason);
  const frame = { rx: 12, width: CARD.width, height: CARD.height };
  const badge = draw("g", { transform: "translate(32 32)" },
    draw("circle", { class: "second-ring", r: 26 }), parts.badge,
    draw("path", { class: "crown", d: CROWN, transform: "translate(0 -30)" }),
    draw("text", { class: "id", y: 7, "text-anchor": "middle" }, String(id)));
  const bars = BARS.flatMap((name, index) => bar(parts, name, index));
  const group = draw("g", {
    id: `node-${id}`, class: "node", role: "button", "aria-haspopup": "menu", tabindex: -1,
    "data-node": id, "data-role": "unknown", "data-state": "starting", "data-unknown": true,
  },
  draw("rect", { class: "frame", ...frame }),
  draw("rect", { class: "veil", fill: "url(#hatch)", ...frame }),
  badge, parts.role, parts.term, ...bars, parts.last, parts.commit, parts.lag, parts.fault,
  clients);
  group.parts = parts;
  return group;
}

function bar(parts, name, index) {
  const at = { x: BAR.x, y: BAR.top + index * BAR.step, height: BAR.height, rx: 3 };
  parts[name] = draw("rect", { class: `bar ${name}`, ...at, width: 0 });
  return [draw("rect", { class: "track", ...at, width: BAR.width }), parts[name]];
}

// `letters` is the number of characters that fit on a line.
function updateLog(parts, node, { low, high, committed }, letters) {
  const share = (index) => Math.min(1, Math.max(0, (index - low) / (high - low)));
  const wide = (index) => (share(index) * BAR.width).toFixed(1);
  for (const name of BARS) setAttribute(parts[name], "width", node.log ? wide(node.log[name]) : 0);
  const last = node.log ? BAR.x + share(node.log.last) * BAR.width - 1 : BAR.x;
  setAttribute(parts.last, "x", last.toFixed(1));
  const commit = node.log ? `commit ${count(node.log.committed)}` : "no report yet";
  setText(parts.commit, commit);
  setText(parts.lag, lagText(node, committed, letters - commit.length - 1));
  setClass(parts.lag, "behind", !node.unknown);
}

// Describes the node's lag behind the highest commit index, or the age of an outdated report.
function lagText(node, committed, letters) {
  if (!node.log) return "";
  const fitting = (long, short) => (long.length > letters ? short : long);
  if (node.unknown) return fitting(`${ageText(node.age)} old`, ageText(node.age));
  // A follower's report may be newer than its leader's, but its commit index cannot be ahead.
  if (node.leads) return "";
  const lag = committed - node.log.committed;
  return lag > 0 ? fitting(`${brief(lag)} behind`, `−${brief(lag)}`) : "";
}

const ageText = (age) => (age < 60_000 ? span(age) : `${count(Math.floor(age / 60_000))} min`);

const WORDS = { "pre-candidate": "asks for votes", candidate: "wants votes" };

function roleText(node, isStale) {
  if (isStale) return "believes it leads";
  return WORDS[node.role] ?? node.role;
}

function silenceText(node, view) {
  if (view.offline) return "?";
  return node.state === "running" ? "silent" : node.state;
}

function termText(node) {
  const more = node.state === "running" ? [] : [node.state];
  if (node.standing !== "member" && node.standing) more.push(node.standing);
  return [`${node.period} ${node.term}`, ...more].join(" · ");
}

function describeNode(node) {
  if (node.unknown) return `node ${node.id}, ${node.state}, unknown since ${clock(node.since)}`;
  const committed = `committed ${count(node.log.committed)}`;
  const term = `${node.period} ${node.term}`;
  return `node ${node.id}, ${node.role}, ${term}, ${node.state}, ${committed}`;
}

// Returns the positions of `many` cards, and the largest scale at which they do not overlap.
function fitCards(many, width, height, narrow) {
  const gap = narrow ? 10 : 36;
  for (let scale = 1.2; ; scale -= 0.04) {
    const places = along(many, width, height, scale, narrow);
    if (scale < 0.5 || areApart(places, scale, gap)) return { scale, places };
  }
}

function along(many, width, height, scale, narrow) {
  const middle = { x: width / 2, y: height / 2 };
  const rx = Math.max(1, (width - CARD.width * scale) / 2 - 6);
  const ry = Math.max(1, (height - CARD.height * scale) / 2 - 22);
  return ringPlaces(many, middle, { x: rx, y: ry }, narrow);
}

// True if a link's label at `point` would cover a card or the state of its clients.
function isOnCard(point, places, scale) {
  const margin = 8;
  return places.some((place) => {
    const x = Math.abs(point.x - place.x) / scale;
    const y = (point.y - place.y) / scale;
    const below = x < CLIENTS.width / 2 + margin ? CLIENTS.height : 0;
    const half = CARD.height / 2 + margin;
    return x < CARD.width / 2 + margin && y > -half && y < half + below;
  });
}

function areApart(places, scale, gap) {
  const [wide, high] = [(CARD.width + gap) * scale, (CARD.height + gap + 14) * scale];
  return places.every((one, index) => places.slice(index + 1).every((other) =>
    Math.abs(one.x - other.x) >= wide || Math.abs(one.y - other.y) >= high));
}
