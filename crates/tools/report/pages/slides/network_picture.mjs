// The picture of traced requests, as SVG shapes or as text for a screen reader. Does not touch the DOM.
import { wrapLabel } from "#slides/network_cards.mjs";
import { FLOW_VIEW } from "#slides/network_flow.mjs";
import { cachedBySlide, excerptsOf, faultsAt } from "#slides/network_run.mjs";
import { SEQUENCE_VIEW } from "#slides/network_sequence.mjs";
import { paintLines } from "#slides/network_shapes.mjs";
import { WATERFALL_VIEW } from "#slides/network_waterfall.mjs";
import { label, textWidth } from "#viewer/cluster_shapes.mjs";
import { capitalizeSentence } from "#viewer/format.mjs";
import { FONT_FAMILY, shape } from "#viewer/svg_tree.mjs";

/** @import { PanelResult } from "#json" */
/** @import { Arrangement } from "#slides/network.d.ts" */
/** @import { Playhead, Slide } from "#slides/types.d.ts" */
/** @import { DiagramTheme, Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ width: number, height: number, minFontSize: number, maxFontSize: number }} PanelSize */
/** @typedef {{ size: string, em: number, arrangement: Arrangement, result: Box }} Layout */

const VIEWS = { flow: FLOW_VIEW, waterfall: WATERFALL_VIEW, sequence: SEQUENCE_VIEW };

/** The font size of a result's value, and the height of its row, in multiples of the font size. */
const RESULT_SCALE = 1.8;
const RESULT_HEIGHT = 2.3;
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
 * Lays out all panels of a slide, with the largest font at which they fit.
 * @param {Slide} slide
 * @param {PanelSize} size
 * @returns {Layout}
 */
function layOut(slide, size) {
  const hasResult = slide.network.panels.some(({ result }) => result);
  const width = size.width - 2 * MARGIN;

  for (let em = size.maxFontSize; ; em = Math.max(size.minFontSize, em - 1)) {
    const resultHeight = hasResult ? RESULT_HEIGHT * em : 0;
    const result = { x: MARGIN, y: size.height - resultHeight, width, height: resultHeight };
    const area = { x: MARGIN, y: MARGIN, width, height: result.y - 2 * MARGIN };

    const arrangement = VIEWS[slide.network.view].arrange(slide, area, em);
    if (arrangement.fits || em <= size.minFontSize) return { size: JSON.stringify(size), em, arrangement, result };
  }
}

/**
 * @param {Pen} pen
 * @param {PanelResult} result
 * @param {Box} box
 */
function paintResult(pen, { value, label: name }, box) {
  const { theme, em } = pen;
  const large = { theme, em: RESULT_SCALE * em };
  const valueWidth = Math.min(box.width / 2, textWidth(large, value));
  const nameBox = { ...box, x: box.x + valueWidth, width: box.width - valueWidth };

  const [first, ...rest] = wrapLabel(name, nameBox.width, em);
  const lines = rest.length > 0 ? [first, rest.join(" ")] : [first];
  const valueStyle = { fill: theme.accent, isBold: true };
  return shape(
    "g",
    { "data-result": "" },
    shape("rect", { ...box, rx: 0.45 * em, fill: theme.accent, opacity: 0.09 }),
    shape("g", { "font-size": large.em }, label(large, value, { ...box, width: valueWidth }, valueStyle)),
    paintLines(pen, lines, nameBox, { fill: theme.ink, align: "left" }),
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
