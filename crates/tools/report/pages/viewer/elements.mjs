// Constructors for HTML and SVG elements.

/** @import { Attributes, Children } from "#viewer/types/dom.d.ts" */

const SVG_NAMESPACE = "http://www.w3.org/2000/svg";

/**
 * Creates an SVG element with the given attributes and children.
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} name
 * @param {Record<string, string | number>} [attributes]
 * @param {...(Node | string)} children
 */
export function createSvgElement(name, attributes = {}, ...children) {
  const element = document.createElementNS(SVG_NAMESPACE, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  element.append(...children);
  return element;
}

/**
 * Creates an HTML element with attributes, `on*` listeners and children. Strings are inserted as text, not as markup.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} name
 * @param {Attributes} [attributes]
 * @param {...Children} children
 */
export function buildElement(name, attributes = {}, ...children) {
  const element = document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) {
    if (typeof value === "function") {
      element.addEventListener(key.slice("on".length), value);
    } else if (key === "style") {
      // The content security policy forbids the `style` attribute but allows the property.
      element.style.cssText = String(value);
    } else if (value !== null && value !== false) {
      element.setAttribute(key, value === true ? "" : String(value));
    }
  }

  // Append one at a time: a table can have more rows than a call can have arguments.
  for (const child of children.flat()) {
    if (child !== null && child !== undefined) element.append(child);
  }
  return element;
}
