// The picture of traced requests, as SVG shapes or as text for a screen reader. Does not touch the DOM.
import { wrapLabel } from "#slides/network_cards.mjs";
import { FLOW_VIEW } from "#slides/network_flow.mjs";
import { cachedBySlide, excerptsOf, faultsAt } from "#slides/network_run.mjs";
import { SEQUENCE_VIEW } from "#slides/network_sequence.mjs";
import { LINE, paintLines } from "#slides/network_shapes.mjs";
import { WATERFALL_VIEW } from "#slides/network_waterfall.mjs";
import { boxAround, centreOf } from "#viewer/cluster_layout.mjs";
import { label, textWidth } from "#viewer/cluster_shapes.mjs";
import { capitalizeSentence } from "#viewer/format.mjs";
import { FONT_FAMILY, shape } from "#viewer/svg_tree.mjs";

/** @import { PanelResult } from "#json" */
/** @import { Arrangement } from "#slides/network.d.ts" */
/** @import { Playhead, Slide } from "#slides/types.d.ts" */
/** @import { DiagramTheme, Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ width: number, height: number, fontSizes: { min: number, usual: number, max: number } }} PanelSize */
/** @typedef {{ size: string, em: number, arrangement: Arrangement, result: Box }} Layout */

const VIEWS = { flow: FLOW_VIEW, waterfall: WATERFALL_VIEW, sequence: SEQUENCE_VIEW };

/** The font size of a result's value, and the height of its row, in multiples of the font size. */
const RESULT_SCALE = 1.8;
const RESULT_HEIGHT = 2.3;
/** In a panel of at least this width and ratio to its height, the result is beside the picture, in this part of the width. */
const MIN_WIDE_WIDTH = 40;
const WIDE_RATIO = 2.2;
const RESULT_COLUMN = 0.19;
/** Keeps outlines inside the picture. */
const MARGIN = 2;

/**
 * The layout of each slide at the size at which it was last drawn.
 * @type {(slide: Slide) => { layout?: Layout }}
 */
const cacheOf = cachedBySlide(() => ({}));

/**
 * Paints a panel of a slide as a `g` element that needs no stylesheet.
 * @param {Slide} slide
 * @param {number} panel
 * @param {Playhead | null} playhead Null for the end of the slide, with its result.
 * @param {PanelSize} size
 * @param {DiagramTheme} theme
 */
export function paintNetwork(slide, panel, playhead, size, theme) {
  const cache = cacheOf(slide);
  if (cache.layout?.size !== JSON.stringify(size)) cache.layout = layOut(slide, size);
  const { em, arrangement, result } = cache.layout;

  const pen = { theme, em };
  const measurement = playhead ? null : slide.network.panels[panel].result;
  const layers = arrangement.paint(pen, panel, playhead?.t ?? slide.until);
  const defaults = {
    "font-family": FONT_FAMILY,
    "font-size": em,
    fill: "none",
    "stroke-width": em * 0.08,
    "stroke-linecap": "round",
    "stroke-linejoin": "round",
  };
  // With a group for each layer, a new element does not make `renderShape` rewrite the later layers.
  return shape(
    "g",
    defaults,
    layers.map((layer) => shape("g", {}, layer)),
    measurement && paintResult(pen, measurement, result),
  );
}

/**
 * Lays out all panels of a slide, with the largest font that suits them.
 * @param {Slide} slide
 * @param {PanelSize} size
 * @returns {Layout}
 */
function layOut(slide, size) {
  const { min, usual, max } = size.fontSizes;
  for (let em = slide.panels.length === 1 ? max : usual; ; em -= 1) {
    const { area, result } = dividePanel(slide, size, em);
    const arrangement = VIEWS[slide.network.view].arrange(slide, area, em);

    const suits = arrangement.fits && (em <= usual || arrangement.isRoomy);
    if (suits || em <= min) return { size: JSON.stringify(size), em, arrangement, result };
  }
}

/**
 * Returns whether all panels of a slide fit into a size, with its smallest font.
 * @param {Slide} slide
 * @param {PanelSize} size
 */
export function fitsInto(slide, size) {
  const em = size.fontSizes.min;
  return VIEWS[slide.network.view].arrange(slide, dividePanel(slide, size, em).area, em).fits;
}

/**
 * Returns the areas of the picture and of the result.
 * @param {Slide} slide
 * @param {PanelSize} size
 * @param {number} em
 * @returns {{ area: Box, result: Box | null }}
 */
function dividePanel(slide, { width, height }, em) {
  const all = { x: MARGIN, y: MARGIN, width: width - 2 * MARGIN, height: height - 2 * MARGIN };
  if (!slide.network.panels.some(({ result }) => result)) return { area: all, result: null };

  if (width >= MIN_WIDE_WIDTH * em && width >= WIDE_RATIO * height) {
    const result = { ...all, x: (1 - RESULT_COLUMN) * width, width: RESULT_COLUMN * width };
    return { area: { ...all, width: result.x - em }, result };
  }
  const result = { ...all, y: height - RESULT_HEIGHT * em, height: RESULT_HEIGHT * em };
  return { area: { ...all, height: result.y - 2 * MARGIN }, result };
}

/**
 * Paints the value of a result in large type, with its name beside it or, in a column, below it.
 * @param {Pen} pen
 * @param {PanelResult} result
 * @param {Box} area
 */
function paintResult(pen, { value, label: name }, area) {
  const { theme, em } = pen;
  const isColumn = area.height > area.width;
  const maxValueWidth = isColumn ? area.width : area.width / 2;
  const large = { theme, em: em * Math.min(RESULT_SCALE, maxValueWidth / textWidth(pen, value)) };
  const valueWidth = textWidth(large, value);

  const nameWidth = isColumn ? area.width - em / 2 : area.width - valueWidth;
  const wrapped = wrapLabel(name, nameWidth, em);
  const lines = isColumn || wrapped.length < 3 ? wrapped : [wrapped[0], wrapped.slice(1).join(" ")];

  let box = area;
  let valueBox = { ...area, width: valueWidth };
  let nameBox = { ...area, x: area.x + valueWidth, width: nameWidth };
  if (isColumn) {
    const nameHeight = (lines.length * LINE + 0.5) * em;
    box = boxAround(centreOf(area), area.width, RESULT_HEIGHT * em + nameHeight);
    valueBox = { ...box, y: box.y + 0.3 * em, height: RESULT_HEIGHT * em };
    nameBox = { ...box, y: box.y + RESULT_HEIGHT * em, height: nameHeight };
  }
  return shape(
    "g",
    { "data-result": "" },
    shape("rect", { ...box, rx: 0.45 * em, fill: theme.accent, opacity: 0.09 }),
    shape("g", { "font-size": large.em }, label(large, value, valueBox, { fill: theme.accent, isBold: true })),
    paintLines(pen, lines, nameBox, { fill: theme.ink, align: isColumn ? "centre" : "left" }),
  );
}

/**
 * Returns the contents of a panel as sentences.
 * @param {Slide} slide
 * @param {number} panel
 * @param {Playhead | null} playhead Null for the end of the slide, with its result.
 */
export function describeNetwork(slide, panel, playhead) {
  const t = playhead?.t ?? slide.until;
  const excerpt = excerptsOf(slide)[panel];
  const sentences = VIEWS[slide.network.view].describe(slide, panel, t);

  const current = faultsAt(excerpt, slide, t);
  for (const fault of excerpt.faults.filter(({ from }) => from <= t)) {
    const names = [fault.part, fault.to].filter((part) => part !== null).map((part) => excerpt.parts[part].label);
    sentences.push(`${current.includes(fault) ? "Fault" : "Earlier fault"} of ${names.join(" to ")}: ${fault.text}`);
  }

  const { result } = slide.network.panels[panel];
  if (result && !playhead) sentences.push(`${result.label}: ${result.value}`);
  return sentences.map((sentence) => `${capitalizeSentence(sentence)}.`).join(" ");
}
