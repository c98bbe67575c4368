// Draws the spans of one request as a waterfall chart. The spans are computed in Rust.
import { buildElement, createSvgElement } from "#viewer/elements.mjs";

/** @import { RequestSpanTable, SpanKind } from "#json" */
/** @import { TracedRequest } from "#viewer/types/model.d.ts" */

/** Labels of the span categories. Each key is also the CSS class that sets the category's colour. */
export const SPAN_CATEGORIES = {
  distance: "propagation",
  queueing: "queueing",
  processing: "processing",
  transfer: "transmission",
  lost: "lost time",
  idle: "at the client",
};

/**
 * Decodes the requests of a run and their spans. Times are in microseconds since the start of the run.
 * @param {RequestSpanTable} table
 * @returns {TracedRequest[]}
 */
export function decodeRequests({ span_kinds: spanKinds, rows }) {
  return rows.map(([at, ended, served, ...flat], number) => {
    const spans = [];
    let from = at;
    for (let i = 0; i < flat.length; i += 2) {
      const [category, description] = spanKinds[flat[i]];
      spans.push({ category, description, from, duration: flat[i + 1] });
      from += flat[i + 1];
    }
    return { number, at, ended: ended < 0 ? null : ended, served: served < 0 ? null : served === 1, spans };
  });
}

/**
 * Returns the latency of a request in microseconds. An unfinished request is measured to the end of its last span.
 * @param {TracedRequest} request
 */
export const latencyOf = ({ at, ended, spans }) =>
  (ended ?? at + spans.reduce((sum, { duration }) => sum + duration, 0)) - at;

/**
 * Returns `[category, duration]` pairs in the order of `SPAN_CATEGORIES`, omitting categories that took no time.
 * @param {TracedRequest} request
 */
export function timeByCategory({ spans }) {
  /** @param {SpanKind} category */
  const total = (category) =>
    spans.filter((span) => span.category === category).reduce((sum, { duration }) => sum + duration, 0);
  const categories = /** @type {SpanKind[]} */ (Object.keys(SPAN_CATEGORIES));
  /** @type {[SpanKind, number][]} */
  const totals = categories.map((category) => [category, total(category)]);
  return totals.filter(([, duration]) => duration > 0);
}

/**
 * Formats a duration in microseconds as milliseconds or seconds, with three significant digits.
 * @param {number} us
 */
export function formatMicros(us) {
  if (us >= 1e6) return `${Number((us / 1e6).toPrecision(3))} s`;
  return `${Number((us / 1e3).toPrecision(3))} ms`;
}

/**
 * Returns the elements of a request's waterfall chart: a heading with `name`, the time per category, and every span.
 * @param {TracedRequest} request
 * @param {string} [name]
 */
export function renderWaterfall(request, name = `Request ${request.number + 1}`) {
  const latency = latencyOf(request);
  const totals = timeByCategory(request);
  const result = request.served ? "was served" : "was not served";
  const end = request.ended === null ? "was still in flight at the end of the run" : result;
  const heading = buildElement(
    "p",
    {},
    buildElement("b", {}, `${name}, issued at ${formatMicros(request.at)}, took ${formatMicros(latency)} and ${end}.`),
  );
  const sum = buildElement(
    "ul",
    { class: "sums" },
    totals.map(([category, duration]) =>
      buildElement(
        "li",
        {},
        renderSwatch(category),
        ` ${SPAN_CATEGORIES[category]} `,
        buildElement("b", {}, formatMicros(duration)),
      ),
    ),
  );

  const stripe = createSvgElement("svg", {
    class: "stripe",
    viewBox: "0 0 1000 12",
    preserveAspectRatio: "none",
    "aria-hidden": "true",
  });
  let at = 0;
  for (const [category, duration] of totals) {
    const width = latency ? (1000 * duration) / latency : 0;
    stripe.append(createSvgElement("rect", { class: category, x: at, width, height: 12 }));
    at += width;
  }

  const rows = request.spans.map((span) => {
    const svg = createSvgElement("svg", { viewBox: "0 0 1000 10", preserveAspectRatio: "none", "aria-hidden": "true" });
    const from = latency ? (1000 * (span.from - request.at)) / latency : 0;
    svg.append(
      createSvgElement("rect", { class: "ground", width: 1000, height: 10 }),
      createSvgElement("rect", {
        class: span.category,
        x: Math.min(from, 996),
        width: Math.max(4, latency ? (1000 * span.duration) / latency : 4),
        height: 10,
      }),
    );
    return buildElement(
      "li",
      {},
      buildElement("span", {}, renderSwatch(span.category), ` ${span.description}`),
      svg,
      buildElement("span", { class: "took" }, formatMicros(span.duration)),
    );
  });

  return [
    heading,
    stripe,
    sum,
    buildElement("ol", { class: "spans", tabindex: 0, "aria-label": "Spans of the request" }, rows),
  ];
}

/** @param {SpanKind} category */
function renderSwatch(category) {
  const svg = createSvgElement("svg", { class: "swatch", viewBox: "0 0 10 10", "aria-hidden": "true" });
  svg.append(createSvgElement("rect", { class: category, width: 10, height: 10 }));
  return svg;
}
