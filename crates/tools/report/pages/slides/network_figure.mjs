// Shows one panel of a slide with traced requests in a page. The picture fills its element and follows the page's theme.
import { describeNetwork, fitsInto, paintNetwork } from "#slides/network_picture.mjs";
import { cachedBySlide } from "#slides/network_run.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { renderShape, shape } from "#viewer/svg_tree.mjs";
import { PAGE_THEME } from "#viewer/theme.mjs";

/** @import { Playhead, Slide } from "#slides/types.d.ts" */

const MIN_FONT_SIZE = 12;
const MAX_FONT_SIZE = 20;
/** The size of a panel that suits most runs, in multiples of the font size. */
const TYPICAL_WIDTH = 27;
const TYPICAL_HEIGHT = 19;
/** The width of a panel on a phone, and the heights that it may ask for, in pixels. */
export const PHONE_WIDTH = 358;
const PHONE_HEIGHTS = [170, 190, 210, 230, 260, 300];

/**
 * Returns the size and the font sizes of a panel in a page.
 * @param {number} width
 * @param {number} height
 */
export function figureSize(width, height) {
  const fitting = Math.floor(Math.min(width / TYPICAL_WIDTH, height / TYPICAL_HEIGHT));
  const usual = Math.max(MIN_FONT_SIZE, Math.min(MAX_FONT_SIZE, fitting));
  return { width, height, fontSizes: { min: MIN_FONT_SIZE, usual, max: MAX_FONT_SIZE } };
}

/**
 * Returns the least height at which a slide's panels fit on a phone, or the usual one if no height is enough.
 * @type {(slide: Slide) => number}
 */
export const requiredHeight = cachedBySlide((slide) => {
  const fitting = PHONE_HEIGHTS.find((height) => fitsInto(slide, figureSize(PHONE_WIDTH, height)));
  return fitting ?? TYPICAL_HEIGHT * MIN_FONT_SIZE;
});

/** A picture of traced requests in a page. Insert `element`, give it a height, and call `show` for each frame. */
export class NetworkFigure {
  /** Out of the flow of the page, so that the picture does not affect the size from which it is drawn. */
  #canvas = buildElement("div", { style: "position: absolute; inset: 0" });
  element = buildElement("div", { class: "network-figure", style: "position: relative" }, this.#canvas);
  /** @type {Parameters<NetworkFigure["show"]> | null} */
  #shown = null;

  constructor() {
    new ResizeObserver(() => this.#shown && this.show(...this.#shown)).observe(this.element);
  }

  /**
   * @param {Slide} slide
   * @param {number} panel
   * @param {Playhead | null} playhead Null for the end of the slide, with its result.
   */
  show(slide, panel, playhead) {
    this.#shown = [slide, panel, playhead];
    this.element.style.minHeight = `${requiredHeight(slide)}px`;
    const { clientWidth: width, clientHeight: height } = this.element;
    // A hidden element is drawn when it gets a size.
    if (!width || !height) return;

    const { title } = slide.panels[panel];
    const isPlaying = playhead?.speed > 0;
    const description = isPlaying ? title : `${title}. ${describeNetwork(slide, panel, playhead)}`;
    const attributes = { viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": description };
    const picture = paintNetwork(slide, panel, playhead, figureSize(width, height), PAGE_THEME);
    renderShape(
      this.#canvas,
      shape("svg", { ...attributes, width: "100%", height: "100%", display: "block" }, picture),
    );
  }
}
