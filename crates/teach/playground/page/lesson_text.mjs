// Text elements shared by the lesson and case pages.
import { createElement } from "#viewer/elements.mjs";

/** The letters that label multiple-choice options. */
export const CHOICE_LETTERS = "abcdefghijklmnopqrstuvwxyz";

/**
 * Renders each text as a paragraph.
 * @param {string[]} texts
 */
export const renderParagraphs = (texts) => texts.map((text) => createElement("p", { textContent: text }));

/**
 * Renders texts as a bulleted list.
 * @param {string[]} texts
 */
export const renderBullets = (texts) =>
  createElement("ul", { className: "plain" }, ...texts.map((text) => createElement("li", { textContent: text })));

/** Renders the explanation shown above a request chart. */
export const renderRequestChartHelp = () =>
  createElement("p", {
    className: "faint",
    textContent:
      "Each dot is a request: the x axis shows when it was issued, and the y axis its latency. The bars below count requests, with unserved ones in red. Click a dot for details.",
  });
