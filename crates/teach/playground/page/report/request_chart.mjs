// Chart of a run's requests: latency and offered load over time, and the waterfall of the selected request.
import { buildElement, createSvgElement } from "#viewer/elements.mjs";
import { decodeRequests, formatMicros, latencyOf, renderWaterfall } from "#viewer/waterfall.mjs";

/** @import { VariantRunView } from "#json" */
/** @import { TracedRequest } from "#viewer/types/model.d.ts" */

/**
 * Splits `0..until` into `bins` equal intervals, and counts the served and unserved requests issued in each.
 * @param {TracedRequest[]} requests
 * @param {number} until
 * @param {number} bins
 */
export function binRequests(requests, until, bins) {
  const counts = Array.from({ length: bins }, () => ({ served: 0, unserved: 0 }));
  for (const request of requests) {
    const bin = Math.min(bins - 1, Math.floor((request.at / until) * bins));
    counts[bin][isServed(request) ? "served" : "unserved"] += 1;
  }
  return counts;
}

/**
 * Returns whether a request was served. An unknown result counts as not served.
 * @param {TracedRequest} request
 */
const isServed = ({ served }) => served === true;

const PLOT_LEFT = 52;
const LATENCY_PLOT_HEIGHT = 190;
const LOAD_PLOT_HEIGHT = 70;

/**
 * Renders the interactive request chart of a run. `until` is the end of the time axis, in microseconds.
 * @param {Pick<VariantRunView, "name" | "description" | "spans">} run
 * @param {number} until
 */
export function renderRequestChart(run, until) {
  const all = decodeRequests(run.spans);
  const svg = createSvgElement("svg", { class: "requests", role: "img" });
  const details = buildElement("div", { class: "life", "aria-live": "polite" });
  const container = buildElement("div", { class: "follow" });

  let selected = slowest(all);
  const number = buildElement("input", {
    type: "number",
    min: "1",
    max: String(all.length),
    value: String(selected + 1),
  });
  /** @param {number} next */
  const select = (next) => {
    if (!Number.isInteger(next)) return;
    selected = Math.max(0, Math.min(all.length - 1, next));
    number.value = String(selected + 1);
    draw();
    details.replaceChildren(...renderWaterfall(all[selected]));
  };
  number.onchange = () => select(Number(number.value) - 1);

  /**
   * @param {string} text
   * @param {() => number} getIndex
   */
  const button = (text, getIndex) =>
    buildElement("button", { type: "button", onclick: () => select(getIndex()) }, text);
  const controls = buildElement(
    "p",
    { class: "row" },
    buildElement("label", {}, "Request ", number, ` of ${all.length}`),
    button("Earlier", () => selected - 1),
    button("Later", () => selected + 1),
    button("Slowest", () => slowest(all)),
    button("Median", () => median(all)),
  );

  /** @type {RequestScale} */
  let scale;
  const draw = () => {
    scale = drawRequests(svg, all, all[selected], until);
  };
  svg.onclick = (event) => {
    const box = svg.getBoundingClientRect();
    select(nearestRequest(scale, all, event.clientX - box.left, event.clientY - box.top));
  };
  new ResizeObserver(draw).observe(svg);

  container.append(buildElement("h4", {}, `${run.name}: ${run.description}`), svg, controls, details);
  if (all.length > 0) select(selected);
  return container;
}

/** @param {TracedRequest[]} all */
const byLatency = (all) => [...all].sort((a, b) => latencyOf(a) - latencyOf(b));
/** @param {TracedRequest[]} all */
const slowest = (all) => byLatency(all).at(-1)?.number ?? 0;
/** @param {TracedRequest[]} all */
const median = (all) => byLatency(all)[Math.floor(all.length / 2)]?.number ?? 0;

/** @typedef {ReturnType<typeof createRequestScale>} RequestScale */

/**
 * Returns the chart's scales. Time is linear. Latency is logarithmic, and its bounds are powers of ten.
 * @param {TracedRequest[]} all
 * @param {number} until
 * @param {number} width
 */
export function createRequestScale(all, until, width) {
  const latencies = all.map(latencyOf).filter((us) => us > 0);
  // Avoid `Math.min(...latencies)`, because the number of requests can exceed the limit on function arguments.
  const low = Math.floor(Math.log10(latencies.reduce((min, us) => Math.min(min, us), 1e6)));
  const high = Math.max(low + 1, Math.ceil(Math.log10(latencies.reduce((max, us) => Math.max(max, us), 10))));
  const right = Math.max(PLOT_LEFT + 40, width - 8);
  /** @param {number} us */
  const x = (us) => PLOT_LEFT + ((right - PLOT_LEFT) * us) / until;
  /** @param {number} us */
  const y = (us) =>
    LATENCY_PLOT_HEIGHT -
    22 -
    ((LATENCY_PLOT_HEIGHT - 34) * (Math.log10(Math.max(us, 10 ** low)) - low)) / (high - low);
  return { x, y, low, high, right };
}

/**
 * @param {RequestScale} scale
 * @param {TracedRequest[]} all
 * @param {number} left
 * @param {number} top
 */
function nearestRequest({ x, y }, all, left, top) {
  /** @param {TracedRequest} request */
  const distance = (request) => (x(request.at) - left) ** 2 + (y(latencyOf(request)) - top) ** 2;
  return all.reduce((best, request) => (distance(request) < distance(best) ? request : best), all[0]).number;
}

/**
 * Draws the chart at the current width of `svg`, and returns its scales.
 * @param {SVGSVGElement} svg
 * @param {TracedRequest[]} all
 * @param {TracedRequest} selected
 * @param {number} until
 */
function drawRequests(svg, all, selected, until) {
  const width = svg.clientWidth || 640;
  const scale = createRequestScale(all, until, width);
  const { x, y, low, high, right } = scale;
  const bins = Math.max(10, Math.min(80, Math.floor((right - PLOT_LEFT) / 8)));
  const counts = binRequests(all, until, bins);
  const max = Math.max(1, ...counts.map(({ served, unserved }) => served + unserved));
  const served = all.filter(isServed).length;

  svg.setAttribute("viewBox", `0 0 ${width} ${LATENCY_PLOT_HEIGHT + LOAD_PLOT_HEIGHT}`);
  svg.setAttribute("height", String(LATENCY_PLOT_HEIGHT + LOAD_PLOT_HEIGHT));
  svg.setAttribute(
    "aria-label",
    `${all.length} requests over ${formatMicros(until)}, ${served} of them served. Each dot shows the issue time and the latency of a request. Use the buttons below to select one.`,
  );
  svg.replaceChildren();
  for (let power = low; power <= high; power += 1) {
    svg.append(
      createSvgElement("line", { class: "grid", x1: PLOT_LEFT, x2: right, y1: y(10 ** power), y2: y(10 ** power) }),
      createSvgElement("text", { class: "left", x: PLOT_LEFT - 6, y: y(10 ** power) + 4 }, formatMicros(10 ** power)),
    );
  }

  // Draw one dot per pixel position, because a run may have a million requests.
  /** @param {TracedRequest[]} subset */
  const dots = (subset) =>
    [...new Set(subset.map((request) => `M${Math.round(x(request.at))} ${Math.round(y(latencyOf(request)))}h0`))].join(
      "",
    );
  svg.append(
    createSvgElement("path", { class: "dots", d: dots(all.filter(isServed)) }),
    createSvgElement("path", { class: "dots unserved", d: dots(all.filter((request) => !isServed(request))) }),
  );
  if (selected) {
    svg.append(createSvgElement("circle", { class: "chosen", cx: x(selected.at), cy: y(latencyOf(selected)), r: 6 }));
  }

  const base = LATENCY_PLOT_HEIGHT + LOAD_PLOT_HEIGHT - 18;
  const step = (right - PLOT_LEFT) / bins;
  counts.forEach((count, bin) => {
    const high = ((LOAD_PLOT_HEIGHT - 22) * count.served) / max;
    const more = ((LOAD_PLOT_HEIGHT - 22) * count.unserved) / max;
    const at = { x: PLOT_LEFT + bin * step, width: Math.max(1, step - 1) };
    svg.append(
      createSvgElement("rect", { class: "served", ...at, y: base - high, height: high }),
      createSvgElement("rect", { class: "unserved", ...at, y: base - high - more, height: more }),
    );
  });

  svg.append(
    createSvgElement("text", { class: "left", x: PLOT_LEFT - 6, y: base - LOAD_PLOT_HEIGHT + 30 }, "offered"),
    createSvgElement("line", { class: "axis", x1: PLOT_LEFT, x2: right, y1: base + 0.5, y2: base + 0.5 }),
  );
  for (let tick = 0; tick <= 4; tick += 1) {
    svg.append(
      createSvgElement(
        "text",
        {
          class: tick === 4 ? "left" : tick === 0 ? "right" : "",
          x: x((until * tick) / 4),
          y: LATENCY_PLOT_HEIGHT + LOAD_PLOT_HEIGHT - 4,
        },
        formatMicros((until * tick) / 4),
      ),
    );
  }
  return scale;
}
