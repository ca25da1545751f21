// @ts-check
// The traffic of a step: messages that are under way or lost, and requests of clients.

/** @import { MessageView, Step } from "./run.js" */

/**
 * A message that has not arrived yet.
 * @typedef {MessageView & {nth: number, isHeld: boolean}} Pending `nth` is its position on its
 *   link, by which a script names it
 */

/**
 * @param {Step} step
 * @returns {Pending[]} the messages in flight, oldest first, and then the delayed ones
 */
export function pendingMessages({ frame, messages }) {
  /** @type {Record<string, number>} */
  const onLink = {};
  return [...frame.in_flight, ...frame.held].map((number, position) => {
    const message = messages[number];
    const link = linkName(message);
    onLink[link] = (onLink[link] ?? 0) + 1;
    return { ...message, nth: onLink[link], isHeld: position >= frame.in_flight.length };
  });
}

/**
 * @param {Step} step
 * @returns {MessageView[]} the messages that were dropped, or sent to a node that is out of reach
 */
export function lostMessages({ frame, messages, previous }) {
  const earlier = previous ? [...previous.frame.in_flight, ...previous.frame.held] : [];
  const kept = new Set([...frame.delivered, ...frame.in_flight, ...frame.held]);
  const all = [...earlier, ...frame.sent.map(({ number }) => number)];
  const gone = all.filter((number) => !kept.has(number)).map((number) => messages[number]);
  // A lie replaces a message with a new one, so nothing is lost.
  return /^(quietly )?lie /.test(frame.command) ? [] : gone;
}

/** @param {{from: number, to: number}} message */
export const linkName = ({ from, to }) => `${from} → ${to}`;

/**
 * Returns the letter of a node's side of the partition, or "" if it is on none.
 * @param {Step} step
 * @param {number} id
 */
export function sideOf({ frame }, id) {
  return "ABCDEFGHI".charAt(frame.partition.findIndex((ids) => ids.includes(id)));
}

/**
 * Returns the latest client that waits for a node, or that has its answer in this step.
 * @param {Step} step
 * @param {number} id
 */
export function clientOf({ clients, frame }, id) {
  return clients.findLast((client) =>
    client.node === id && (client.state === "waiting" || frame.clients.includes(client)));
}
