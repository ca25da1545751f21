// List of events, newest at the bottom. A user who has scrolled up keeps their position.

import { byId, clock, make, setAttribute, setHidden, setText } from "./dom.js";
import { olderEvents } from "./net.js";

const MOST = 2000;

// Distance from the end within which the list follows new events.
const NEAR = 24;

const FILTERS = ["all", "elections", "nodes", "faults", "members", "alerts"];

// Filter, icon and label for each kind of event. The label precedes the supervisor's detail, and is
// empty if the detail is sufficient.
const KINDS = {
  "leader-changed": ["elections", "♛", ""],
  "leader-lost": ["elections", "♕", ""],
  "leadership-transferred": ["elections", "⇄", "handed over"],
  "node-started": ["nodes", "▶", "started"],
  "node-running": ["nodes", "●", "running"],
  "node-adopted": ["nodes", "●", "found running"],
  "node-responsive": ["nodes", "●", "answers again"],
  "node-resumed": ["nodes", "▶", "resumed"],
  "node-paused": ["nodes", "❚❚", "paused"],
  "node-stopped": ["nodes", "■", "stopped"],
  "node-killed": ["nodes", "✕", "killed"],
  "node-exited": ["nodes", "✕", "exited"],
  "node-not-started": ["nodes", "✕", "could not be started"],
  "node-unresponsive": ["nodes", "…", "does not answer"],
  "node-crash-looping": ["nodes", "↻", "keeps crashing"],
  "liar-convicted": ["nodes", "✕", "convicted"],
  "log-corrupted": ["nodes", "✕", "corrupted log"],
  "snapshot-taken": ["nodes", "▣", "took a snapshot"],
  "file-restored": ["nodes", "·", "file restored"],
  "port-changed": ["nodes", "·", "port changed"],
  "fault-began": ["faults", "⚡", "began"],
  "fault-fired": ["faults", "⚡", "fired"],
  "fault-ended": ["faults", "✚", "ended"],
  "trial-valid": ["faults", "✔", "a trial passed"],
  "trial-violation": ["faults", "✕", "a trial found a violation"],
  "trial-unknown": ["faults", "?", "a trial was inconclusive"],
  "member-joining": ["members", "+", "joining"],
  "member-added": ["members", "+", "added"],
  "member-promoted": ["members", "↑", "promoted"],
  "member-removed": ["members", "−", "removed"],
  "alert-fires": ["alerts", "▲", ""],
  "alert-over": ["alerts", "△", "resolved"],
};

export class Timeline {
  constructor() {
    this.list = byId("timeline");
    this.box = byId("timeline-box");
    this.newer = byId("newer");
    this.older = byId("older");
    this.first = Infinity;
    this.last = 0;
    this.unread = 0;
    this.follows = true;
    this.size = "";
    byId("filters").append(...FILTERS.map((name) => this.filter(name)));
    this.box.addEventListener("scroll", () => this.scrolled(), { passive: true });
    new ResizeObserver(() => this.follows && this.toEnd()).observe(this.box);
    this.older.addEventListener("click", () => this.load());
    this.newer.addEventListener("click", () => this.toEnd());
  }

  filter(name) {
    const pressed = name === "all";
    const button = make("button", { type: "button", "aria-pressed": pressed }, name);
    button.addEventListener("click", () => {
      setAttribute(this.list, "data-filter", name);
      for (const one of byId("filters").children) {
        setAttribute(one, "aria-pressed", one === button);
      }
      this.toEnd();
    });
    return button;
  }

  // Adds events, oldest first, and returns the new ones. After a reconnect, the sequence may have a
  // gap or may have restarted; the list is then cleared first.
  take(events) {
    const broken = events.length > 0 && this.last > 0 &&
      (events[0].sequence > this.last + 1 || events.at(-1).sequence < this.last);
    if (broken) this.clear();
    const fresh = events.filter((event) => event.sequence > this.last);
    if (fresh.length === 0) return fresh;
    this.list.append(...fresh.map(line));
    this.first = Math.min(this.first, fresh[0].sequence);
    this.last = fresh.at(-1).sequence;
    this.bound();
    if (this.follows) this.toEnd();
    else this.addUnread(fresh.length);
    return fresh;
  }

  clear() {
    this.list.replaceChildren();
    [this.first, this.last] = [Infinity, 0];
    setHidden(this.older, false);
  }

  toEnd() {
    this.follows = true;
    this.size = this.measure();
    this.box.scrollTop = this.box.scrollHeight;
    this.addUnread(-this.unread);
  }

  addUnread(more) {
    this.unread += more;
    setText(this.newer, `↓ ${this.unread} new`);
    setHidden(this.newer, this.unread === 0);
  }

  // Drops the oldest events and keeps the scroll position.
  bound() {
    const excess = this.list.childElementCount - MOST;
    if (excess <= 0) return;
    this.steady(() => {
      for (let gone = 0; gone < excess; gone += 1) this.list.firstElementChild.remove();
    });
    this.first = Number(this.list.firstElementChild.dataset.sequence);
    setHidden(this.older, false);
  }

  // Changes the content above the visible part and keeps the scroll position.
  steady(change) {
    const before = this.box.scrollHeight - this.box.scrollTop;
    change();
    this.box.scrollTop = this.box.scrollHeight - before;
  }

  measure() {
    return `${this.box.clientHeight} of ${this.box.scrollHeight}`;
  }

  scrolled() {
    // The event of our own scrolling comes later, when a notice may have made the box smaller.
    if (this.follows && this.size !== this.measure()) this.toEnd();
    const { scrollHeight, scrollTop, clientHeight } = this.box;
    this.follows = scrollHeight - scrollTop - clientHeight < NEAR;
    if (this.follows && this.unread > 0) this.addUnread(-this.unread);
    if (this.box.scrollTop < NEAR && !this.older.hidden) this.load();
  }

  async load() {
    const room = MOST - this.list.childElementCount;
    if (this.loading || room <= 0 || this.first === Infinity) return;
    this.loading = true;
    // After a failure the user can retry with the button, and the banner shows the problem.
    const events = await olderEvents(this.first).catch(() => null);
    this.loading = false;
    if (events === null) return;
    this.steady(() => this.list.prepend(...events.slice(-room).map(line)));
    if (events.length > 0) this.first = events.slice(-room)[0].sequence;
    setHidden(this.older, events.length === 0);
  }
}

function line(event) {
  const [group, sign, words] = KINDS[event.kind] ?? ["other", "·", plain(event.kind)];
  const named = { "data-kind": event.kind, "data-group": group, "data-sequence": event.sequence };
  const time = make("time", {}, clock(event.time_millis));
  const icon = make("span", { class: "sign", "aria-hidden": true }, sign);
  const detail = make("span", { class: "detail" });
  if (event.node !== null) detail.append(make("span", { class: "chip" }, `node ${event.node}`));
  detail.append(eventDetail(words, event));
  return make("li", named, time, icon, detail);
}

const plain = (kind) => kind.replaceAll("-", " ");

// Returns the text of an event. The supervisor's detail is often sufficient; that of a drill is
// hidden.
function eventDetail(words, event) {
  const detail = event.detail ?? "";
  if (event.fault?.wish?.kind === "hidden") return `a drill ${words}: find the fault`;
  if (words === "") return detail || plain(event.kind);
  return detail ? `${words}: ${detail}` : words;
}
