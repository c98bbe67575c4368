// The labels, outlines and symbols of which a cluster diagram consists.
import { centreOf } from "#viewer/cluster_layout.mjs";
import { estimateTextWidth, shape } from "#viewer/svg_tree.mjs";

/** @import { Box, Point, ShapeAttributes } from "#viewer/types/dom.d.ts" */
/** @import { Curve, Pen, Tone, TonedText } from "#viewer/types/cluster_diagram.d.ts" */

/** The width of bold text, relative to `estimateTextWidth`. */
export const BOLD_WIDTH_FACTOR = 1.07;
/** A label is condensed to this fraction of its width before it is shortened. */
const MIN_CONDENSED_WIDTH = 0.8;
/** The space at each end of a label, in multiples of the font size. */
const LABEL_MARGIN = 0.2;
export const DIMMED_OPACITY = 0.3;
const TIMER_COLOUR = "#f7a440";
const CROWN_COLOURS = { fill: "#f6bd2f", stroke: "#a86f00" };

/**
 * @param {Pen} paint
 * @param {Tone} tone
 */
export const toneColour = ({ theme }, tone) => (tone === "grey" ? theme.faint : theme[tone || "ink"]);

/**
 * Returns the width of the box that a bold label needs.
 * @param {{ em: number }} paint
 * @param {string} text
 */
export const textWidth = ({ em }, text) => estimateTextWidth(text, em * BOLD_WIDTH_FACTOR) + 2 * LABEL_MARGIN * em;

/**
 * Returns the attributes of the group of a node or client.
 * @param {{ isDimmed?: boolean }} part
 */
export const emphasis = ({ isDimmed }) => (isDimmed ? { opacity: DIMMED_OPACITY, "data-dimmed": "" } : {});

/**
 * Returns the dash pattern of an outline.
 * @param {Pen} paint
 */
export const dashes = ({ em }) => `${em * 0.25} ${em * 0.18}`;

/**
 * Returns one line of text that fits into a box. Its length is explicit, so it also fits in a fallback font.
 * @param {Pen} paint
 * @param {string} text
 * @param {Box} box
 * @param {{ fill: string, isBold?: boolean, align?: "left" | "centre" | "right" }} style
 */
export function label({ em }, text, box, { fill, isBold = false, align = "centre" }) {
  const margin = em * LABEL_MARGIN;
  const space = box.width - 2 * margin;
  const size = isBold ? em * BOLD_WIDTH_FACTOR : em;
  const shortened = ellipsize(text, size, space / MIN_CONDENSED_WIDTH);
  const length = Math.min(space, estimateTextWidth(shortened, size));

  const attributes = {
    x: box.x + margin + (space - length) * { left: 0, centre: 0.5, right: 1 }[align],
    y: centreOf(box).y + em * 0.35,
    textLength: length,
    lengthAdjust: "spacingAndGlyphs",
    fill,
    "font-weight": isBold && "bold",
  };
  return shape("text", attributes, shortened);
}

/**
 * @param {string} text
 * @param {number} fontSize
 * @param {number} maxWidth
 */
function ellipsize(text, fontSize, maxWidth) {
  const characters = [...text];
  let shortened = text;
  while (characters.length > 1 && estimateTextWidth(shortened, fontSize) > maxWidth) {
    characters.pop();
    shortened = `${characters.join("")}…`;
  }
  return shortened;
}

/**
 * Returns a text on a rounded background in the colour of its tone.
 * @param {Pen} paint
 * @param {TonedText} content
 * @param {Box} box
 */
export const badge = (paint, { text, tone }, box) => [
  shape("rect", { ...box, rx: paint.em * 0.45, fill: toneColour(paint, tone) }),
  label(paint, text, box, { fill: paint.theme.paper, isBold: true }),
];

/**
 * Returns a red line through a box. It is slanted, which keeps the text legible.
 * @param {Pen} paint
 * @param {Box} box
 */
export const strikeThrough = ({ theme }, { x, y, width, height }) =>
  shape("path", { d: `M${x} ${y + height * 0.75}l${width} ${-height / 2}`, stroke: theme.bad });

/**
 * @param {Pen} paint
 * @param {Point} centre
 */
export function cross({ theme, em }, { x, y }) {
  const size = em * 0.6;
  const d = `M${x - size / 2} ${y - size / 2}l${size} ${size}m0 ${-size}l${-size} ${size}`;
  return shape("path", { d, stroke: theme.bad, "stroke-width": em * 0.18, "stroke-linecap": "round" });
}

/**
 * @param {Pen} paint
 * @param {Point} centre
 * @param {string} fill
 */
export function heart({ em }, { x, y }, fill) {
  const r = em * 0.22;
  const lobe = `a${r} ${r} 0 0 1 ${2 * r} 0`;
  return shape("path", {
    d: `M${x - 2 * r} ${y - r / 2}${lobe}${lobe}q0 ${r} ${-2 * r} ${2.6 * r}q${-2 * r} ${-1.6 * r} ${-2 * r} ${-2.6 * r}z`,
    fill,
  });
}

/**
 * Returns a stopwatch whose face is filled to a fraction.
 * @param {Pen} paint
 * @param {Box} box A square.
 * @param {number} fraction
 */
export function stopwatch({ theme }, box, fraction) {
  const { x: cx, y: cy } = centreOf(box);
  const r = box.width / 2;
  const angle = 2 * Math.PI * fraction;
  const hand = { x: cx + r * Math.sin(angle), y: cy - r * Math.cos(angle) };
  // A dash that is as wide as the radius fills a sector. It starts at three o'clock.
  const sector = {
    r: r * 0.46,
    stroke: TIMER_COLOUR,
    "stroke-width": r * 0.92,
    pathLength: 1,
    "stroke-dasharray": `${fraction} 1`,
  };
  return shape(
    "g",
    { "data-timer": fraction, stroke: theme.warn },
    shape("path", { d: `M${cx} ${cy}v${-1.3 * r}m${-0.35 * r} 0h${0.7 * r}`, "stroke-width": r * 0.2 }),
    shape("circle", { cx, cy, r, fill: theme.paper }),
    shape("circle", { cx, cy, ...sector, transform: `rotate(-90 ${cx.toFixed(2)} ${cy.toFixed(2)})` }),
    shape("path", { d: `M${cx} ${cy - r}V${cy}L${hand.x} ${hand.y}` }),
  );
}

/**
 * @param {Curve} curve
 * @param {ShapeAttributes} [attributes]
 */
export function curvePath(curve, attributes = {}) {
  const [start, ...rest] = curve.map(({ x, y }) => `${x} ${y}`);
  return shape("path", { d: `M${start}C${rest.join(" ")}`, ...attributes });
}

/**
 * @param {Box} box
 * @param {ShapeAttributes} attributes
 */
export function crown({ x, y, width, height }, attributes) {
  const across = [0.1, 0, 0.28, 0.5, 0.72, 1, 0.9];
  const down = [1, 0.2, 0.55, 0, 0.55, 0.2, 1];
  const points = across.map((fraction, index) => `${x + fraction * width},${y + down[index] * height}`).join(" ");
  return shape("polygon", { points, ...CROWN_COLOURS, "stroke-width": height * 0.06, ...attributes });
}

/**
 * @param {Pen} paint
 * @param {Point} centre
 * @param {string} fill
 */
export const person = ({ em }, { x, y }, fill) => [
  shape("circle", { cx: x, cy: y - em * 0.3, r: em * 0.28, fill }),
  shape("path", { d: `M${x - em / 2} ${y + em * 0.55}a${em / 2} ${em / 2} 0 0 1 ${em} 0z`, fill }),
];

/**
 * Returns a rectangle with a notch at each end.
 * @param {Box} box
 * @param {ShapeAttributes} attributes
 */
export function ticketOutline({ x, y, width, height }, attributes) {
  const radius = height / 7;
  const edge = height / 2 - radius;
  /** @param {number} sign */
  const end = (sign) => `v${sign * edge}a${radius} ${radius} 0 0 0 0 ${sign * 2 * radius}v${sign * edge}`;
  return shape("path", { d: `M${x} ${y}h${width}${end(1)}h${-width}${end(-1)}z`, ...attributes });
}
