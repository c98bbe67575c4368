// Text elements shared by the lesson and case pages.
import { choiceLetter } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";

/**
 * Renders a choice as a radio button of the group `name`, with its letter as its value.
 * @param {string} name
 * @param {string} text
 * @param {number} index
 * @param {string | null} [answer] The letter that is selected.
 */
export function renderChoice(name, text, index, answer = null) {
  const value = choiceLetter(index);
  const input = buildElement("input", { type: "radio", name, value, checked: value === answer });
  return buildElement("label", { class: "choice" }, input, buildElement("span", {}, `${value}) ${text}`));
}

/**
 * Prevents a line break between a number and a short unit.
 * @param {string} text
 */
export const attachUnits = (text) => text.replaceAll(/(\d) (%|m?s\b)/g, "$1\u00a0$2");

/**
 * Renders each text as a paragraph.
 * @param {string[]} texts
 */
export const renderParagraphs = (texts) => texts.map((text) => buildElement("p", {}, attachUnits(text)));

/**
 * Renders texts as a bulleted list.
 * @param {string[]} texts
 */
export const renderBullets = (texts) =>
  buildElement(
    "ul",
    { class: "plain" },
    texts.map((text) => buildElement("li", {}, text)),
  );
