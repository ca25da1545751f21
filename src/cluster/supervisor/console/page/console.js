// The live console: receives the supervisor's updates and draws them at most once per frame.

import { Actions } from "./actions.js";
import { Charts } from "./charts.js";
import { DataPanel } from "./data.js";
import { byId, clock, setHidden, setText } from "./dom.js";
import { Rates, isSlow, phaseOf, viewOf } from "./model.js";
import { follow, hasNewToken, isConnected, takeToken, throughput } from "./net.js";
import { Panels } from "./panels.js";
import { setQuorums } from "./quorum.js";
import { Ring } from "./ring.js";
import { SplitDialog } from "./split.js";
import { Steps } from "./steps.js";
import { otherTheme, startTheme } from "./theme.js";
import { Timeline } from "./timeline.js";
import { Traffic } from "./traffic.js";

// Redraw interval. The displayed ages advance even without updates.
const TICK = 1000;

class Page {
  constructor() {
    this.rates = new Rates();
    this.data = new DataPanel();
    this.actions = new Actions((node) => this.data.choose(node));
    this.split = new SplitDialog((spec, duration) => this.actions.inject(spec, duration));
    this.ring = new Ring((about, at) => this.actions.open(about, at));
    this.panels = new Panels((ids) => this.actions.heal(ids));
    this.charts = new Charts();
    this.timeline = new Timeline();
    this.steps = new Steps();
    this.traffic = new Traffic(this.data, () => this.draw());
    this.state = null;
    this.heard = Date.now();
    this.offline = false;
    this.due = false;
    setInterval(() => this.draw(), TICK);
    for (const kind of ["pointerover", "pointerout", "focusin", "focusout"]) {
      this.ring.svg.addEventListener(kind, () => this.draw());
    }
  }

  history(events) {
    for (const event of this.timeline.take(events)) {
      this.charts.happened(event);
      this.panels.happened(event);
      this.steps.happened(event);
    }
    this.draw();
  }

  take(state) {
    const before = this.state;
    this.state = state;
    setQuorums(state.quorums);
    this.arrived = performance.now();
    this.rates.observe(state.cluster.nodes);
    this.steps.take(state);
    this.actions.take(state);
    if (before && isSlow(state.cluster)) {
      this.ring.sent(before.cluster, state.cluster, this.rates);
    }
    this.fresh = true;
    this.draw();
  }

  async connected() {
    // Without earlier samples, the charts start when the page opened.
    const samples = await throughput().catch(() => null);
    if (samples === null) return;
    this.charts.remember(samples);
    this.draw();
  }

  up() {
    this.heard = Date.now();
    this.offline = false;
    setHidden(byId("banner"), true);
  }

  down() {
    this.offline = true;
    const since = clock(this.heard);
    setText(byId("banner"), `the supervisor has not answered since ${since}`);
    setHidden(byId("banner"), false);
    this.draw();
  }

  // Schedules one redraw for the next frame, however many updates arrive before it.
  draw() {
    if (this.due || !this.state) return;
    this.due = true;
    requestAnimationFrame(() => {
      this.due = false;
      this.frame();
    });
  }

  frame() {
    // Use the supervisor's clock, because the browser may run on another machine.
    const now = this.state.now + (performance.now() - this.arrived);
    const view = viewOf(this.state, now, this.offline, this.traffic.clients);
    if (this.fresh && !this.offline) this.charts.sample(view, this.rates);
    this.fresh = false;
    this.actions.update(view);
    this.data.update(view);
    this.traffic.update(view);
    this.split.update(view);
    this.ring.update(view, this.rates);
    this.panels.update(view);
    this.charts.update(view);
    this.again(view);
  }

  // Schedules a redraw for the next phase of a flapping fault, which no update announces.
  again(view) {
    clearTimeout(this.flip);
    const next = Math.min(...view.faults.map((fault) => phaseOf(fault, view.now).until));
    if (next < Infinity) this.flip = setTimeout(() => this.draw(), next - view.now);
  }
}

function listenToKeys(page) {
  const keys = {
    "?": () => byId("help").showModal(),
    t: otherTheme,
    c: () => byId("traffic").click(),
    h: () => byId("heal-all").click(),
    s: () => byId("split-open").click(),
    w: () => byId("data-key").focus(),
  };
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.altKey || event.metaKey) return;
    if (document.querySelector("dialog[open]") || !byId("menu").hidden) return;
    if (event.target.matches?.("input, select")) return;
    if (/^[1-9]$/.test(event.key)) page.ring.focus(Number(event.key));
    else if (event.key in keys) {
      // Otherwise the letter would be typed into a field that gets the focus.
      event.preventDefault();
      keys[event.key]();
    }
  });
  byId("keys").addEventListener("click", keys["?"]);
  byId("help-close").addEventListener("click", () => byId("help").close());
}

function lock() {
  setHidden(byId("locked"), false);
}

function begin() {
  byId("starting")?.remove();
  startTheme();
  const page = takeToken() ? new Page() : null;
  // A browser loads nothing for an address that differs only in its token.
  addEventListener("hashchange", () => {
    if (!hasNewToken()) return;
    takeToken();
    page?.data.keepFields();
    location.reload();
  });
  if (!page) return lock();
  // While the supervisor is away, the next page may come from another program on its port.
  addEventListener("beforeunload", () => isConnected() && page.data.keepFields());
  listenToKeys(page);
  follow({
    history: (events) => page.history(events),
    state: (state) => page.take(state),
    connected: () => page.connected(),
    up: () => page.up(),
    down: () => page.down(),
    locked: lock,
  });
}

begin();
