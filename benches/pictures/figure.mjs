// Turns charts of Observable Plot into an SVG file. Its background is opaque, so that it is legible on a dark page.
import * as Plot from "@observablehq/plot";
import { parseHTML } from "linkedom";
import { FONT_FAMILY, shape, toMarkup } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME as THEME } from "#viewer/theme.mjs";

/** About the width of a page on GitHub and in the book, in pixels. */
const WIDTH = 800;
const PADDING = 14;
const HEADING_HEIGHT = 40;

/**
 * Returns an SVG file that shows `charts` one below the other.
 * @param {...(Plot.PlotOptions & { heading: string, height: number })} charts
 */
export function renderFigure(...charts) {
  const { document } = parseHTML("<html></html>");
  const style = `font: 14px ${FONT_FAMILY}; color: ${THEME.ink}`;
  const headingStyle = { "font-family": FONT_FAMILY, "font-size": 16, "font-weight": "bold", fill: THEME.ink };

  const parts = [];
  let y = 0;
  for (const { heading, ...options } of charts) {
    y += HEADING_HEIGHT;
    parts.push(toMarkup(shape("text", { x: PADDING, y: y - 10, ...headingStyle }, heading)));

    const chart = Plot.plot({ document, width: WIDTH - PADDING, marginBottom: 44, ...options });
    // Plot's stylesheet sizes a chart for an HTML page.
    chart.querySelector("style").remove();
    chart.setAttribute("style", style);
    chart.setAttribute("y", String(y));
    parts.push(roundCoordinates(chart.outerHTML));
    y += options.height;
  }

  const height = y + PADDING;
  const start = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}">`;
  const background = toMarkup(shape("rect", { width: WIDTH, height, fill: THEME.paper }));
  return [start, background, ...parts, "</svg>\n"].join("\n");
}

/** The last digits of a logarithm can differ between versions of Node. */
const roundCoordinates = (markup) => markup.replace(/\d+\.\d{5,}/g, (number) => Number(number).toFixed(2));
