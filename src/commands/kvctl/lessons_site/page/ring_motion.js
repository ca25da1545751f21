// @ts-check
// The motion from one step to the next.
//
// The ring always holds the state after the step. An animation only leads up to that state, and
// changes nothing. So the picture is right whenever an animation ends, is cancelled or never runs.

import { draw } from "./dom.js";
import { field } from "./elements.js";
import { messageIcon } from "./message_icon.js";
import { NODE_RADIUS, between, degrees, hasLink, translation } from "./ring_layout.js";
import { placed, timerShare } from "./ring_parts.js";

/** @import { Layout, Stack } from "./ring_layout.js" */
/** @import { Point } from "./ring_shapes.js" */
/** @import { ClientView, MessageView, NodeView, Step } from "./run.js" */

// A step has rounds: its first messages travel, then those that they have caused, and so on.
const ROUND_MILLIS = 450;
const MOST_STEP_MILLIS = 1800;

// A long quiet step shows only its first deliveries.
const MOST_DELIVERIES = 48;

export class Motion {
  /**
   * @param {Step} step
   * @param {Layout} layout
   * @param {Map<number, Point>} origins places of the messages before the step
   * @param {SVGElement} layer for messages that are gone after the step
   */
  constructor(step, layout, origins, layer) {
    this.step = step;
    this.layout = layout;
    this.origins = origins;
    this.layer = layer;
    const { frame, previous } = step;
    /** True if the step is a wait, so that the timers run down before anything is sent. */
    this.waits = frame.millis > (previous?.frame.millis ?? 0) && frame.delivered.length === 0;
    this.firstRound = this.waits || frame.clients.some((it) => this.isNew(it)) ? 1 : 0;
    /** @type {Record<number, number>} round from which a node has all its messages */
    this.readyAt = {};
    this.deliveries = this.schedule();
    const rounds = 1 + Math.max(this.firstRound, ...Object.values(this.readyAt));
    const millis = Math.min(ROUND_MILLIS, MOST_STEP_MILLIS / rounds);
    this.roundMillis = millis / Number(field("speed").value);
  }

  /** Gives each delivery a round after those of the messages that may have caused it. */
  schedule() {
    const { frame, messages } = this.step;
    const delivered = frame.delivered.slice(0, MOST_DELIVERIES).map((number) => messages[number]);
    return delivered.filter((message) => hasLink(this.layout, message)).map((message) => {
      const round = this.departure(message);
      this.readyAt[message.to] = Math.max(this.readyAt[message.to] ?? 0, round + 1);
      return { message, round };
    });
  }

  /** @param {MessageView} message */
  departure({ number, from }) {
    return this.origins.has(number) ? 0 : this.roundOf(from);
  }

  /** @param {number} id */
  roundOf(id) {
    return this.readyAt[id] ?? this.firstRound;
  }

  /** @param {ClientView} client */
  isNew({ name }) {
    const before = this.step.previous?.clients.find((it) => it.name === name);
    return before?.state !== "waiting";
  }

  /**
   * @param {Element} element
   * @param {Keyframe[]} keyframes
   * @param {number} round
   */
  animate(element, keyframes, round) {
    const duration = this.roundMillis;
    return element.animate(keyframes,
      { duration, delay: round * duration, easing: "ease-in-out", fill: "backwards" });
  }

  /** Moves the delivered messages into their receivers. */
  deliver() {
    for (const { message, round } of this.deliveries) {
      const receiver = this.layout.nodes[message.to];
      this.passing(message, "delivered", [{ translate: translation(receiver), opacity: 1 }], round);
    }
  }

  /**
   * Lets a message burst, and leaves its mark.
   * @param {MessageView} message
   * @param {Point} place
   * @param {SVGElement} mark
   */
  lose(message, place, mark) {
    const round = this.departure(message);
    const translate = translation(place);
    this.passing(message, "lost", [
      { translate, opacity: 1, scale: 1, offset: 0.5 },
      { translate, opacity: 0, scale: 2 },
    ], round);
    this.animate(mark, [{ opacity: 0 }, { opacity: 0 }, { opacity: 1 }], round);
  }

  /**
   * Shows a message that exists only during the step.
   * @param {MessageView} message
   * @param {string} fate
   * @param {Keyframe[]} keyframes after the first
   * @param {number} round
   */
  passing(message, fate, keyframes, round) {
    const { nodes } = this.layout;
    const start = this.origins.get(message.number) ?? nodes[message.from];
    const icon = messageIcon(message, degrees(start, nodes[message.to]));
    const element = placed(start, { class: `passing ${fate}` }, icon);
    this.layer.append(element);
    const first = { translate: translation(start), opacity: 1, scale: 1 };
    this.animate(element, [first, ...keyframes], round).onfinish = () => element.remove();
  }

  /**
   * Moves a message that stays in flight from its sender, or from its earlier place.
   * @param {Stack} stack
   * @param {SVGElement} element
   * @param {SVGElement} trail
   */
  send({ messages, place }, element, trail) {
    const [oldest, newest] = [messages[0], messages[messages.length - 1]];
    const end = { translate: translation(place), opacity: 1 };
    const origin = this.origins.get(oldest.number);
    const start = translation(origin ?? this.layout.nodes[oldest.from]);
    const round = this.departure(oldest);
    if (start !== end.translate) this.animate(element, [{ translate: start }, end], round);
    if (!origin) this.animate(trail, [{ opacity: 0 }, { opacity: 0 }, {}], round);
    if (origin && !this.origins.has(newest.number)) {
      this.passing(newest, "stacked", [end], this.departure(newest));
    }
  }

  /**
   * Runs a node's timer down, and winds it up again if the step has reset it.
   * @param {NodeView} node
   * @param {SVGElement} element
   */
  runTimer({ id, timer }, element) {
    const { step } = this;
    const arc = element.querySelector(".arc");
    const old = step.previous?.nodes.find((it) => it.id === id)?.timer;
    if (!arc || !old || !step.previous) return;
    const before = timerShare(step.previous, old);
    const after = timerShare(step, timer);
    const lowest = this.waits ? timerShare(step, old) : before;
    if (before === after && before === lowest) return;
    const resetAt = this.roundOf(id);
    const isReset = old[1] !== timer?.[1];
    const keyframes = [
      { strokeDashoffset: 1 - before },
      ...(isReset ? [{ strokeDashoffset: 1 - lowest, offset: resetAt / (resetAt + 1) }] : []),
      { strokeDashoffset: 1 - after },
    ];
    arc.animate(keyframes, this.roundMillis * (isReset ? resetAt + 1 : Math.max(1, resetAt)));
  }

  /** Sends a ripple from each node when its last message arrives. */
  ripple() {
    for (const [id, round] of Object.entries(this.readyAt)) {
      const circle = draw("circle", { class: "ripple", r: NODE_RADIUS });
      const element = placed(this.layout.nodes[Number(id)], { class: "passing" }, circle);
      this.layer.append(element);
      const keyframes = [
        { scale: 1, opacity: 0 },
        { opacity: 0.8, offset: 0.1 },
        { scale: 1.5, opacity: 0 },
      ];
      this.animate(element, keyframes, round).onfinish = () => element.remove();
    }
  }

  /**
   * Brings a client's request from outside the ring, or shows its answer when the node has it.
   * @param {ClientView} client
   * @param {SVGElement} tag
   */
  serve(client, tag) {
    if (!this.step.frame.clients.includes(client)) return;
    if (this.isNew(client)) {
      const { middle, nodes } = this.layout;
      const node = nodes[client.node];
      const outside = between(middle, node, 1.3);
      const translate = translation({ x: outside.x - node.x, y: outside.y - node.y });
      this.animate(tag, [{ translate, opacity: 0 }, {}], 0);
    } else {
      this.animate(tag, [{ scale: 0 }, { scale: 1.5 }, { scale: 1 }], this.roundOf(client.node));
    }
  }
}
