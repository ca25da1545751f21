// @ts-check
// The ring: the nodes with their timers, the links with their faults, and the messages in flight.

import { draw } from "./dom.js";
import { element, reporting, sizeOf } from "./elements.js";
import { hasNodeMoves, openMessages, openNodeMoves } from "./moves.js";
import { NODE_RADIUS, between, distance, groupBy, hasLink, layOut, messagePlaces, translation }
  from "./ring_layout.js";
import { Motion } from "./ring_motion.js";
import { clientTag, links, lossMark, ringMessage, ringNode, trail } from "./ring_parts.js";
import { clientOf, lostMessages } from "./traffic.js";

/** @import { Player } from "./player.js" */
/** @import { Layout } from "./ring_layout.js" */
/** @import { Point } from "./ring_shapes.js" */
/** @import { MessageView, Step } from "./run.js" */

const REDUCED_MOTION = "(prefers-reduced-motion: reduce)";

// A ring with much more room than this is enlarged, as it is while it has the page to itself.
const NATURAL_SIZE = 400;

/** @type {{step: Step, at: number, viewBox: string, hidden: string} | undefined} */
let shown;

/** @param {Player} player */
export function drawRing(player) {
  const { step, at } = player;
  // On a narrow screen, the height of the ring depends on the number of nodes.
  element("ring-box").style.setProperty("--nodes", `${step.nodes.length}`);
  const room = sizeOf("ring-box");
  const zoom = Math.max(1, Math.min(room.width, room.height) / NATURAL_SIZE);
  const size = { width: room.width / zoom, height: room.height / zoom };
  const hidden = player.hidden.join();
  const viewBox = `0 0 ${size.width} ${size.height}`;
  // A pause or a hint draws the same step again, which must not interrupt its motion.
  if (shown?.step === step && shown.viewBox === viewBox && shown.hidden === hidden) return;
  const isAnimated = isAdvance(player) && !matchMedia(REDUCED_MOTION).matches;
  shown = { step, at, viewBox, hidden };

  const layout = layOut(step, size);
  const origins = step.previous ? messagePlaces(layOut(step.previous, size)) : new Map();
  const passing = draw("g", { "aria-hidden": true });
  const motion = isAnimated ? new Motion(step, layout, origins, passing) : null;
  const { trails, envelopes } = messages(player, layout, motion);
  const marks = losses(step, layout, origins, motion);
  motion?.deliver();
  motion?.ripple();
  element("ring").setAttribute("viewBox", viewBox);
  // The nodes come last, so that messages leave from under them and disappear under them.
  replaceParts([
    ...links(step, layout), ...trails, ...marks, passing, ...envelopes,
    ...nodes(player, layout, motion),
  ]);
}

/**
 * True after one step forwards, and after a move, which can add several steps. Any other change of
 * the position is a jump, which has no motion.
 * @param {Player} player
 */
function isAdvance({ run, at, step }) {
  if (!shown || !step.previous || at <= shown.at) return false;
  const earlier = run.steps[shown.at];
  const isMove = earlier !== shown.step;
  return earlier.frame === shown.step.frame && (isMove || at === shown.at + 1);
}

/**
 * @param {Player} player
 * @param {Layout} layout
 * @param {Motion | null} motion
 */
function nodes(player, layout, motion) {
  const { step } = player;
  return step.nodes.map((node) => {
    const made = ringNode(player, node, layout);
    if (hasNodeMoves(player)) makeButton(made, () => openNodeMoves(player, node.id));
    else made.setAttribute("role", "img");
    if (player.shows("timers")) motion?.runTimer(node, made);
    const client = clientOf(step, node.id);
    if (client) {
      const tag = clientTag(client);
      made.append(tag);
      motion?.serve(client, tag);
    }
    return made;
  });
}

/**
 * @param {Player} player
 * @param {Layout} layout
 * @param {Motion | null} motion
 */
function messages(player, layout, motion) {
  const trails = layout.stacks.map((stack) => trail(stack, layout));
  const envelopes = layout.stacks.map((stack, index) => {
    const made = ringMessage(player, stack, layout);
    if (player.shows("messages")) makeButton(made, () => openMessages(player, stack.messages));
    else made.setAttribute("role", "img");
    motion?.send(stack, made, trails[index]);
    return made;
  });
  return { trails, envelopes };
}

/**
 * Returns a mark for each place where messages were lost. It stays until the next step, so a loss
 * is visible without motion too.
 * @param {Step} step
 * @param {Layout} layout
 * @param {Map<number, Point>} origins
 * @param {Motion | null} motion
 */
function losses(step, layout, origins, motion) {
  const lost = lostMessages(step).filter((message) => hasLink(layout, message));
  const places = lost.map((message) =>
    ({ message, place: placeOfLoss(step, message, layout, origins.get(message.number)) }));
  return groupBy(places, ({ place }) => translation(place)).map(([{ message, place }]) => {
    const mark = lossMark(place);
    motion?.lose(message, place, mark);
    return mark;
  });
}

/**
 * @param {Step} step
 * @param {MessageView} message
 * @param {Layout} layout
 * @param {Point | undefined} origin its place before the step
 */
function placeOfLoss(step, { from, to }, { nodes }, origin) {
  const isDown = step.nodes.some(({ id, role }) => id === to && role === "down");
  if (!isDown) return origin ?? between(nodes[from], nodes[to], 0.4);
  return between(nodes[to], nodes[from], (NODE_RADIUS + 12) / distance(nodes[from], nodes[to]));
}

/**
 * @param {SVGElement} part
 * @param {() => unknown} act
 */
function makeButton(part, act) {
  part.setAttribute("role", "button");
  part.setAttribute("tabindex", "0");
  part.setAttribute("aria-haspopup", "dialog");
  part.addEventListener("click", () => reporting("banner", act));
  part.addEventListener("keydown", (event) => {
    if (event.key !== "Enter" && event.key !== " ") return;
    // Elsewhere on the page, Space plays.
    event.stopPropagation();
    event.preventDefault();
    reporting("banner", act);
  });
}

/**
 * A keyboard user stays on the same part. If that is gone, the oldest message takes its place.
 * @param {SVGElement[]} parts
 */
function replaceParts(parts) {
  const ring = element("ring");
  const focused = ring.contains(document.activeElement) ? document.activeElement : null;
  cancelMotion();
  ring.replaceChildren(...parts);
  if (!focused) return;
  const buttons = parts.filter((part) => part.hasAttribute("tabindex"));
  (buttons.find(({ id }) => id === focused.id) ?? buttons[0])?.focus({ preventScroll: true });
}

function cancelMotion() {
  for (const animation of element("ring").getAnimations({ subtree: true })) animation.cancel();
}
