// SVG as plain data, so that one drawing can be shown in a page, saved as a file and tested without a browser.
import { createSvgElement } from "#viewer/elements.mjs";

/** @import { Shape, ShapeAttributes, ShapeChildren } from "#viewer/types/dom.d.ts" */

/** Fonts that have the same character widths. */
export const FONT_FAMILY = "Arial, Helvetica, 'Liberation Sans', sans-serif";

/** The characters of `FONT_FAMILY`, by their width in hundredths of the font size. */
const CHARACTERS_BY_WIDTH = {
  22: "'ijl|’",
  28: " \u00a0!,./:;I[\\]ft",
  33: '"()-`r{}*',
  50: "Jcksvxyz",
  56: "#$0123456789?L_abdeghnopqu–",
  67: "&ABEKPSVXY",
  72: "CDHNRUw",
  78: "GOQ✓",
  83: "Mm%",
  100: "@W…—",
};
const CHARACTER_WIDTHS = new Map(
  Object.entries(CHARACTERS_BY_WIDTH).flatMap(([width, characters]) =>
    [...characters].map((character) => [character, Number(width) / 100]),
  ),
);
const TYPICAL_CHARACTER_WIDTH = 0.6;
/** From this code point on, most characters are square: East Asian scripts and emoji. */
const FIRST_SQUARE_CHARACTER = 0x2e80;

/** Any space but that between a number and its unit. */
const BREAKABLE_SPACE = /(?<!\d) | (?!(?:ms|s|%)(?!\p{L}))/u;

/** The attributes whose text is a list of numbers. */
const GEOMETRY_ATTRIBUTES = new Set(["d", "points", "stroke-dasharray"]);
/** @type {Record<string, string>} */
const ENTITIES = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };

/**
 * Returns the approximate width of a text in `FONT_FAMILY` at normal weight.
 * @param {string} text
 * @param {number} fontSize
 */
export function estimateTextWidth(text, fontSize) {
  let width = 0;
  for (const character of text) {
    const fallback = character.codePointAt(0) < FIRST_SQUARE_CHARACTER ? TYPICAL_CHARACTER_WIDTH : 1;
    width += CHARACTER_WIDTHS.get(character) ?? fallback;
  }
  return width * fontSize;
}

/**
 * Breaks a text at its spaces into lines of at most `width`.
 * @param {string} text
 * @param {number} width
 * @param {number} fontSize
 */
export function wrapLines(text, width, fontSize) {
  const [firstWord, ...words] = text.split(BREAKABLE_SPACE);
  const lines = [firstWord];
  for (const word of words) {
    const longer = `${lines.at(-1)} ${word}`;
    if (estimateTextWidth(longer, fontSize) <= width) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines;
}

/**
 * Describes an SVG element. Attributes and children that are null, undefined or false are omitted.
 * @param {Shape["tag"]} tag
 * @param {ShapeAttributes} [attributes]
 * @param {...ShapeChildren} children
 * @returns {Shape}
 */
export function shape(tag, attributes = {}, ...children) {
  /** @type {Shape["attributes"]} */
  const present = {};
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "string" || typeof value === "number") present[name] = value;
  }
  return { tag, attributes: present, children: flatten(children) };
}

/**
 * @param {ShapeChildren} children
 * @returns {Shape["children"]}
 */
function flatten(children) {
  if (Array.isArray(children)) return children.flatMap(flatten);
  return children ? [children] : [];
}

/** @param {number | string} number */
const formatNumber = (number) => String(Math.round(Number(number) * 100) / 100);

/**
 * @param {string} name
 * @param {string | number} value
 */
function formatAttribute(name, value) {
  if (typeof value === "number") return formatNumber(value);
  return GEOMETRY_ATTRIBUTES.has(name) ? value.replace(/\d+\.\d{3,}(e-\d+)?/g, formatNumber) : value;
}

/**
 * Escapes text for XML, which cannot represent most control characters.
 * @param {string} text
 */
const escapeXml = (text) => text.replace(/[&<>"\p{Cc}]/gu, (character) => ENTITIES[character] ?? " ");

/**
 * Returns a shape as XML, with numbers rounded to two decimals.
 * @param {Shape | string} content
 * @returns {string}
 */
export function toMarkup(content) {
  if (typeof content === "string") return escapeXml(content);

  const { tag, attributes, children } = content;
  const pairs = Object.entries(attributes).map(
    ([name, value]) => ` ${name}="${escapeXml(formatAttribute(name, value))}"`,
  );
  const start = `<${tag}${pairs.join("")}`;
  return children.length ? `${start}>${children.map(toMarkup).join("")}</${tag}>` : `${start}/>`;
}

/**
 * Makes a shape the only child of `parent`. Changes only what differs, so it can be called for every frame.
 * @param {Element} parent
 * @param {Shape} content
 */
export function renderShape(parent, content) {
  patchChildren(parent, [content]);
}

/**
 * @param {Element} parent
 * @param {Shape["children"]} children
 */
function patchChildren(parent, children) {
  while (parent.childNodes.length > children.length) parent.lastChild.remove();

  for (const [index, child] of children.entries()) {
    const existing = parent.childNodes[index];
    const patched = typeof child === "string" ? patchText(existing, child) : patchElement(existing, child);
    if (!existing) parent.append(patched);
    else if (patched !== existing) existing.replaceWith(patched);
  }
}

/**
 * @param {Node | undefined} existing
 * @param {string} text
 */
const patchText = (existing, text) => (existing instanceof Text && existing.data === text ? existing : new Text(text));

/**
 * @param {Node | undefined} existing
 * @param {Shape} content
 */
function patchElement(existing, { tag, attributes, children }) {
  const element = existing instanceof SVGElement && existing.localName === tag ? existing : createSvgElement(tag);
  for (const name of element.getAttributeNames()) {
    if (!(name in attributes)) element.removeAttribute(name);
  }
  for (const [name, value] of Object.entries(attributes)) {
    const text = formatAttribute(name, value);
    if (element.getAttribute(name) !== text) element.setAttribute(name, text);
  }

  patchChildren(element, children);
  return element;
}
