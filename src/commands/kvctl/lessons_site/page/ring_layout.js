// @ts-check
// The places of the nodes and messages in the ring. They depend only on the step and the room.
//
// A message must stay clear of the nodes and of other messages, so that a finger can hit it. Each
// takes the free place that is nearest to the middle of its link. If some find none, the messages
// of each link form one stack. If that is not enough either, the stacks move closer together.

import { ringPlaces } from "./ring_shapes.js";
import { clientOf, linkName, pendingMessages } from "./traffic.js";

/** @import { Point } from "./ring_shapes.js" */
/** @import { Step } from "./run.js" */
/** @import { Pending } from "./traffic.js" */

/** @typedef {{width: number, height: number}} Size in pixels */
/** @typedef {{messages: Pending[], place: Point}} Stack messages of one link, oldest first */

/**
 * @typedef {object} Layout
 * @property {Point} middle
 * @property {Record<number, Point>} nodes
 * @property {Record<number, Point>} captions middle of the words at each node, if there is room
 * @property {Point[]} obstacles centres of circles of the radius of a node, which messages avoid
 * @property {Stack[]} stacks
 * @property {number} spacing least distance between two stacks
 */

/** Includes the arc of the timer. */
export const NODE_RADIUS = 32;

/** Diameter of a target for a finger. */
export const TARGET = 40;

const SPACINGS = [TARGET, 32, 26, 21, 17, 13, 9];

// Room around the centres of the outer nodes, with and without captions.
const MARGIN = { x: 54, y: 72 };
const BARE_MARGIN = { x: 42, y: 46 };

// A crown and a client's tag stick out of their node by this much.
const CROWN_REACH = 9;
const TAG_REACH = 7;

const MOST_CAPTIONS = 6;
const CAPTION = { above: 58, below: 47, halfWidth: 36, halfHeight: 14 };

// A ring that is much wider than high, or higher than wide, has long links and no shape.
const MOST_ASPECT = 1.6;
const LEAST_ASPECT = 0.9;

const MOST_SINGLE_MESSAGES = 12;

// Candidate places: shares of the link, and distances to its right.
const SHARES = Array.from({ length: 29 }, (_, index) => 0.15 + index * 0.025);
const OFFSETS = [0, 11, -11, 22, -22];
const BEST_SHARE = 0.45;

/**
 * A step needs the layout of the one before it too, which is usually known.
 * @type {WeakMap<Step, Size & {layout: Layout}>}
 */
const known = new WeakMap();

/**
 * @param {Step} step
 * @param {Size} size
 */
export function layOut(step, size) {
  const last = known.get(step);
  if (last?.width === size.width && last.height === size.height) return last.layout;
  const layout = findLayout(step, size);
  known.set(step, { ...size, layout });
  return layout;
}

/**
 * @param {Step} step
 * @param {Size} size
 * @returns {Layout}
 */
function findLayout(step, size) {
  const ring = placeNodes(step, size);
  // A leader can send to a member that has not started, and so has no place.
  const pending = pendingMessages(step).filter(({ from, to }) => hasLink(ring, { from, to }));
  if (pending.length <= MOST_SINGLE_MESSAGES) {
    const stacks = placeStacks(pending.map((it) => [it]), ring, TARGET);
    if (stacks) return { ...ring, stacks: oldestInFront(stacks, ring), spacing: TARGET };
  }
  const groups = groupBy(pending, (it) => `${linkName(it)} ${it.isHeld}`);
  for (const spacing of SPACINGS) {
    const stacks = placeStacks(groups, ring, spacing);
    if (stacks) return { ...ring, stacks, spacing };
  }
  // Stacks overlap now, but the list of messages still reaches each of them.
  const stacks = groups.map((messages) => {
    const [{ from, to }] = messages;
    return { messages, place: between(ring.nodes[from], ring.nodes[to], BEST_SHARE) };
  });
  return { ...ring, stacks, spacing: Math.min(...SPACINGS) };
}

/**
 * @param {Pick<Layout, "nodes">} layout
 * @param {{from: number, to: number}} message
 */
export const hasLink = ({ nodes }, { from, to }) => from !== to && from in nodes && to in nodes;

/**
 * @param {Step} step
 * @param {Size} size
 */
function placeNodes(step, { width, height }) {
  const ids = step.nodes.map(({ id }) => id);
  const hasCaptions = ids.length <= MOST_CAPTIONS;
  const margin = hasCaptions ? MARGIN : BARE_MARGIN;
  const middle = { x: width / 2, y: height / 2 + 4 };
  const room = { x: width / 2 - margin.x, y: height / 2 - margin.y };
  const radiusY = Math.max(1, Math.min(room.y, room.x / LEAST_ASPECT));
  const radiusX = Math.max(1, Math.min(room.x, radiusY * MOST_ASPECT));
  const places = ringPlaces(ids.length, middle, { x: radiusX, y: radiusY }, false);
  const captions = (hasCaptions ? places : []).map(({ x, y }, index) => {
    const isAbove = y < middle.y - CAPTION.halfHeight;
    return [ids[index], { x, y: isAbove ? y - CAPTION.above : y + CAPTION.below }];
  });
  const obstacles = step.nodes.flatMap(({ id, role }, index) => {
    const { x, y } = places[index];
    const crown = role === "leader" ? [{ x, y: y - CROWN_REACH }] : [];
    const tag = clientOf(step, id) ? [{ x: x + TAG_REACH, y: y + TAG_REACH }] : [];
    return [{ x, y }, ...crown, ...tag];
  });
  return {
    middle,
    nodes: Object.fromEntries(ids.map((id, index) => [id, places[index]])),
    captions: Object.fromEntries(captions),
    obstacles,
  };
}

/**
 * @param {Pending[][]} groups
 * @param {Pick<Layout, "nodes" | "captions" | "obstacles">} ring
 * @param {number} spacing
 * @returns {Stack[] | null} null if one of them finds no free place
 */
function placeStacks(groups, { nodes, captions, obstacles }, spacing) {
  const words = Object.values(captions);
  /** @type {Stack[]} */
  const stacks = [];
  /** @param {Point} place */
  const isFree = (place) =>
    obstacles.every((centre) => distance(centre, place) >= NODE_RADIUS + spacing / 2)
    && words.every((caption) => !touchesCaption(caption, place))
    && stacks.every((stack) => distance(stack.place, place) >= spacing);
  for (const messages of groups) {
    const [{ from, to }] = messages;
    const place = candidates(nodes[from], nodes[to]).find(isFree);
    if (!place) return null;
    stacks.push({ messages, place });
  }
  return stacks;
}

/**
 * @param {Point} caption
 * @param {Point} place of a message
 */
function touchesCaption(caption, { x, y }) {
  const reach = TARGET / 3;
  return Math.abs(x - caption.x) < CAPTION.halfWidth + reach
    && Math.abs(y - caption.y) < CAPTION.halfHeight + reach;
}

// Best first. A place beside the link is worse than a place far along it.
const CANDIDATES = OFFSETS
  .flatMap((offset) => SHARES.map((share) => ({ share, offset })))
  .map((it) => ({ ...it, cost: Math.abs(it.share - BEST_SHARE) + Math.abs(it.offset) / 50 }))
  .sort((a, b) => a.cost - b.cost);

/**
 * @param {Point} from
 * @param {Point} to
 */
function candidates(from, to) {
  const length = distance(from, to);
  const right = { x: (from.y - to.y) / length, y: (to.x - from.x) / length };
  return CANDIDATES.map(({ share, offset }) => {
    const { x, y } = between(from, to, share);
    return { x: x + right.x * offset, y: y + right.y * offset };
  });
}

/**
 * Swaps the places on each link, so that the message that arrives next is nearest to its receiver.
 * @param {Stack[]} stacks
 * @param {Pick<Layout, "nodes">} ring
 */
function oldestInFront(stacks, { nodes }) {
  return groupBy(stacks, ({ messages }) => linkName(messages[0])).flatMap((onLink) => {
    const receiver = nodes[onLink[0].messages[0].to];
    const places = onLink.map(({ place }) => place);
    places.sort((a, b) => distance(a, receiver) - distance(b, receiver));
    return onLink.map(({ messages }, index) => ({ messages, place: places[index] }));
  });
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => string} keyOf
 * @returns {T[][]}
 */
export function groupBy(items, keyOf) {
  const groups = new Map(items.map((item) => [keyOf(item), /** @type {T[]} */ ([])]));
  for (const item of items) groups.get(keyOf(item))?.push(item);
  return [...groups.values()];
}

/**
 * @param {Layout} layout
 * @returns {Map<number, Point>} the place of each message, by its number
 */
export function messagePlaces({ stacks }) {
  return new Map(stacks.flatMap(({ messages, place }) => messages.map((it) => [it.number, place])));
}

/** @type {(a: Point, b: Point) => number} */
export const distance = (a, b) => Math.sqrt((a.x - b.x) ** 2 + (a.y - b.y) ** 2);

/** @type {(from: Point, to: Point, share: number) => Point} */
export const between = (from, to, share) =>
  ({ x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share });

/** @type {(from: Point, to: Point) => number} */
export const degrees = (from, to) => (Math.atan2(to.y - from.y, to.x - from.x) * 180) / Math.PI;

/**
 * Returns a value for the style `translate`.
 * @param {Point} point
 */
export const translation = ({ x, y }) => `${x.toFixed(1)}px ${y.toFixed(1)}px`;
