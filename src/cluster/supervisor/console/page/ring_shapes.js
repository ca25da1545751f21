// @ts-check
// The geometry that the console's ring shares with the ring of the lessons.

/** @typedef {{x: number, y: number}} Point */

// Badge shapes, centred on the origin. A role must be recognisable without its colour.
const CIRCLE = "M-21,0a21,21 0 1,0 42,0a21,21 0 1,0 -42,0z";
const DIAMOND = "M0,-25L25,0L0,25L-25,0z";
const SQUARE = "M-19,-19h38v38h-38z";

/** @type {Record<string, string | undefined>} */
const SHAPES = { candidate: DIAMOND, "pre-candidate": DIAMOND, learner: SQUARE };

export const CROWN = "M-13,6L-16,-8L-7,-1L0,-11L7,-1L16,-8L13,6z";

/** @param {string} role */
export const badgeShape = (role) => SHAPES[role] ?? CIRCLE;

/**
 * Returns places that are spaced evenly along an ellipse, clockwise from the top.
 * @param {number} many
 * @param {Point} middle
 * @param {Point} radius
 * @param {boolean} isNarrow
 * @returns {Point[]}
 */
export function ringPlaces(many, middle, radius, isNarrow) {
  if (many === 1) return [middle];
  const points = ellipse(radius);
  const end = points[points.length - 1];
  const places = Array.from({ length: many }, (_, index) =>
    ({ ...(points.find((point) => point.walked >= (end.walked * index) / many) ?? end) }));
  if (isNarrow) for (const place of places) place.x = aside(place.x, radius.x);
  const toX = stretch(places.map(({ x }) => x), radius.x);
  const toY = stretch(places.map(({ y }) => y), radius.y);
  return places.map(({ x, y }) => ({ x: middle.x + toX(x), y: middle.y + toY(y) }));
}

/**
 * Pushes off-centre places to the sides, to use the full width of a narrow screen.
 * @param {number} x
 * @param {number} reach
 */
const aside = (x, reach) => (Math.abs(x) < reach * 0.3 ? x : Math.sign(x) * reach);

/**
 * Stretches the positions into the space that an odd number of nodes leaves at one end of the
 * ellipse.
 * @param {number[]} values
 * @param {number} reach
 * @returns {(value: number) => number}
 */
function stretch(values, reach) {
  const [least, most] = [Math.min(...values), Math.max(...values)];
  if (most - least < 1) return (value) => value;
  return (value) => ((value - least) / (most - least)) * 2 * reach - reach;
}

/**
 * Returns points of an ellipse, starting at the top, each with its distance along the curve.
 * @param {Point} radius
 */
function ellipse(radius) {
  const points = [{ x: 0, y: -radius.y, walked: 0 }];
  for (let step = 1; step <= 720; step += 1) {
    const angle = (step / 720) * 2 * Math.PI;
    const [x, y] = [radius.x * Math.sin(angle), -radius.y * Math.cos(angle)];
    const before = points[step - 1];
    points.push({ x, y, walked: before.walked + Math.hypot(x - before.x, y - before.y) });
  }
  return points;
}
