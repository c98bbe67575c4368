// Constructors for HTML and SVG elements.

const SVG_NAMESPACE = "http://www.w3.org/2000/svg";

/** Creates an SVG element with the given attributes and children. */
export function createSvgElement(name, attributes = {}, ...children) {
  const element = document.createElementNS(SVG_NAMESPACE, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  element.append(...children);
  return element;
}

/** Creates an HTML element with the given properties and children. */
export function createElement(name, properties = {}, ...children) {
  const element = Object.assign(document.createElement(name), properties);
  element.append(...children);
  return element;
}
