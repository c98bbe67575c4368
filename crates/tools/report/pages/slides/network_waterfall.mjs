// The waterfall view: a row of bars for each request or, if there is only one request, for each of its spans.
import { formatDuration, paintAxis, xOf } from "#slides/network_axis.mjs";
import { sum } from "#slides/network_cards.mjs";
import { excerptsOf, touches } from "#slides/network_run.mjs";
import {
  formatNumber,
  LINE,
  legendHeight,
  markerEntry,
  ORANGE,
  paintDots,
  paintLegend,
  paintOutcome,
  round,
} from "#slides/network_shapes.mjs";
import { dashes, emphasis, label, textWidth } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { SpanKind } from "#json" */
/** @import { Dot, Excerpt, LegendEntry, Period, Request, Span, View } from "#slides/network.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ name: string, spans: Span[], request?: Request }} Row */
/** @typedef {{ slide: Period, excerpt: Excerpt, chart: Box, rowHeight: number, t: number }} Moment */

/** @type {Record<SpanKind, string>} */
const KIND_NAMES = {
  distance: "travelling",
  queueing: "waiting",
  processing: "processing",
  transfer: "sending",
  lost: "lost",
  idle: "pausing",
};
/** A longer label does not replace the name of its kind in the legend. */
const MAX_LEGEND_WORDS = 4;

// Heights of rows, in multiples of the font size.
const MIN_ROW = 0.24;
const MIN_TEXT_ROW = 1.08;
const ROOMY_ROW = 1.4;
const MAX_ROW = 2;

/** @type {View} */
export const WATERFALL_VIEW = {
  arrange(slide, area, em) {
    const excerpts = excerptsOf(slide);
    const isSingle = excerpts.every(({ requests }) => requests.length === 1);
    const hasStages = excerpts.some(({ requests }) => requests[0].spans.some(({ type }) => type.stage));
    /** @type {(panel: number, rows: Row[], t: number) => LegendEntry[]} */
    const legendAt = (panel, rows, t) => (isSingle && !hasStages ? [] : legendOf(slide, excerpts[panel], rows, t));

    // The legend is measured with a row missing, so that it has room for the note about a sample.
    const allRows = excerpts.map(({ requests }) => requestRows(requests, Infinity));
    const mayBeSampled = allRows.some((rows) => rows.length * MIN_ROW * em > area.height / 2);
    const legends = allRows.map((rows, panel) => legendAt(panel, mayBeSampled ? rows.slice(1) : rows, slide.until));
    const top = legendHeight(legends, area.width, em) + 0.2 * em;
    const height = area.height - top - LINE * em;

    const panels = excerpts.map(({ requests }) =>
      isSingle
        ? spanRows(slide, requests[0], Math.floor(height / (MIN_TEXT_ROW * em)))
        : requestRows(requests, Math.floor(height / (MIN_ROW * em))),
    );
    const rowCount = Math.max(...panels.map((rows) => rows.length));
    const rowHeight = Math.min(MAX_ROW * em, height / rowCount);
    const hasText = rowHeight >= MIN_TEXT_ROW * em - 0.01;

    const names = panels.flat().map(({ name }) => (name ? textWidth({ em }, name) : 0));
    const hasClasses = !isSingle && excerpts.some((excerpt) => classesOf(excerpt).length > 1);
    const left = isSingle ? Math.min(0.48 * area.width, 0.95 * Math.max(...names)) : Number(hasClasses) * em;
    const right = hasText ? 4.7 * em : em;
    const chart = { x: area.x + left, y: area.y + top, width: area.width - left - right, height: rowHeight * rowCount };

    return {
      fits: !isSingle || 0.85 * Math.max(...names) <= left,
      isRoomy: rowHeight >= ROOMY_ROW * em && Math.max(...names) <= left / 0.95 + 0.01 && top < 2 * LINE * em,
      paint(pen, panel, t) {
        const excerpt = excerpts[panel];
        const moment = { slide, excerpt, chart, rowHeight, t };
        const rows = panels[panel].map((row, index) => {
          const box = { ...area, y: chart.y + index * rowHeight, height: rowHeight };
          const hasStarted = (row.spans[0] ?? row.request).from < t || t >= slide.until;
          return hasStarted && paintRow(pen, moment, row, box, { hasText, hasClasses });
        });
        return [
          paintLegend(pen, legendAt(panel, panels[panel], t), area),
          paintAxis(pen, chart, { period: slide, origin: slide.from, faults: excerpt.faults, t }),
          rows,
        ];
      },
    };
  },

  describe(slide, panel, t) {
    const { requests, noun } = excerptsOf(slide)[panel];
    const spans = requests.flatMap((request) => request.spans).filter(({ from }) => from < t);
    const groups = Map.groupBy(spans, ({ type }) => (requests.length === 1 ? type.label : KIND_NAMES[type.kind]));
    const times = [...groups].map(([name, group]) => `${name}: ${formatDuration(timeSpent(group, t))}`);

    const ended = requests.filter(({ until }) => until <= t);
    const [served, failed] = ["served", "failed"].map((name) => ended.filter(({ outcome }) => outcome === name).length);
    return [`Time spent by ${requests.length} of the ${noun}`, ...times, `${served} served and ${failed} failed`];
  },
};

/**
 * @param {Period[]} spans
 * @param {number} t
 */
const timeSpent = (spans, t) => sum(spans.map(({ from, until }) => Math.max(0, Math.min(t, until) - from)));

/** @param {Excerpt} excerpt */
const classesOf = ({ requests }) => [...new Set(requests.map(({ requestClass }) => requestClass))];

/**
 * Returns a row for each request, or for an even sample of them.
 * @param {Request[]} requests
 * @param {number} maxRows
 * @returns {Row[]}
 */
function requestRows(requests, maxRows) {
  const length = Math.min(requests.length, maxRows);
  return Array.from({ length }, (_, index) => {
    const request = requests[Math.floor((index * requests.length) / length)];
    return { name: "", spans: request.spans, request };
  });
}

/**
 * Returns a row for each stage of a request, or else for each span, and one for all of them. If those are too many,
 * spans with the same label share a row, or else those of the same kind.
 * @param {Slide} slide
 * @param {Request} request
 * @param {number} maxRows
 * @returns {Row[]}
 */
function spanRows(slide, request, maxRows) {
  const spans = request.spans.filter((span) => touches(span, slide) || span.from === slide.until);
  /** @param {(span: Span) => string} nameOf */
  const groupBy = (nameOf) => [...Map.groupBy(spans, nameOf)].map(([name, group]) => ({ name, spans: group }));

  const hasStages = spans.some(({ type }) => type.stage);
  const separate = hasStages
    ? groupBy(({ type }) => type.stage || type.label)
    : spans.map((span) => ({ name: span.type.label, spans: [span] }));
  const fitting = [separate, groupBy(({ type }) => type.label)].find((rows) => rows.length < maxRows);
  return [...(fitting ?? groupBy(({ type }) => KIND_NAMES[type.kind])), { name: "total", spans, request }];
}

/**
 * Returns the spans with which a request starts another attempt.
 * @param {Span[]} spans
 */
const retriesOf = (spans) =>
  spans.filter(({ type }, index) => {
    const previous = spans[index - 1]?.type;
    const continuesExchange = previous?.is_retry && previous.kind === "distance" && previous.is_round_trip;
    return type.is_retry && type.from === spans[0].type.from && type.to !== type.from && !continuesExchange;
  });

/**
 * Returns the entries for what has appeared by time `t`.
 * @param {Slide} slide
 * @param {Excerpt} excerpt
 * @param {Row[]} rows
 * @param {number} t
 * @returns {LegendEntry[]}
 */
function legendOf(slide, excerpt, rows, t) {
  const spans = rows.flatMap((row) => row.spans).filter((span) => span.from < span.until && touches(span, slide));
  const kinds = [...Map.groupBy(spans, ({ type }) => type.kind)].filter(([, group]) =>
    group.some(({ from }) => from < t),
  );

  /** @type {LegendEntry[]} */
  const entries = kinds.map(([kind, group]) => {
    const text = group[0].type.label;
    const isTypical = group.every(({ type }) => type.label === text) && text.split(" ").length <= MAX_LEGEND_WORDS;
    return { text: isTypical ? text : KIND_NAMES[kind], paintSymbol: (pen, box) => paintBars(pen, kind, [box]) };
  });

  const retry = rows.flatMap((row) => retriesOf(row.spans)).find(({ from }) => from < t);
  if (retry) entries.push(markerEntry("retry", { requestClass: retry.requestClass, state: "retry" }));

  const classes = classesOf(excerpt);
  for (const requestClass of classes.length > 1 ? classes.filter(({ name }) => name) : []) {
    entries.push(markerEntry(requestClass.name, { requestClass, state: "first" }));
  }

  if (rows.length < excerpt.requests.length) {
    const text = `${formatNumber(rows.length)} of ${formatNumber(excerpt.requests.length)} shown`;
    entries.push({ text, paintSymbol: () => null });
  }
  return entries;
}

/**
 * Paints the bars of spans of one kind. The kinds differ in thickness and outline as well as in colour.
 * @param {Pen} pen
 * @param {SpanKind} kind
 * @param {Box[]} boxes
 */
function paintBars(pen, kind, boxes) {
  const { theme } = pen;
  const outline = { "stroke-width": Math.min(0.06 * pen.em, boxes[0].height / 8), "stroke-linecap": "butt" };
  const { thickness, ...style } = {
    distance: { thickness: 0.45, fill: theme.accent },
    queueing: { thickness: 0.9, fill: ORANGE, "fill-opacity": 0.45, stroke: ORANGE, ...outline },
    processing: { thickness: 1, fill: theme.good },
    transfer: { thickness: 0.75, fill: theme.vote },
    lost: {
      thickness: 0.9,
      fill: theme.bad,
      "fill-opacity": 0.25,
      stroke: theme.bad,
      "stroke-dasharray": dashes(pen),
      ...outline,
    },
    idle: { thickness: 0.15, fill: theme.faint },
  }[kind];

  const bars = boxes.map(({ x, y, width, height }) => {
    const top = y + (height * (1 - thickness)) / 2;
    return `M${round(x)} ${round(top)}h${round(width)}v${round(height * thickness)}h${round(-width)}z`;
  });
  return shape("path", { d: bars.join(""), ...style });
}

/**
 * @param {Pen} pen
 * @param {Moment} moment
 * @param {Row} row
 * @param {Box} box
 * @param {{ hasText: boolean, hasClasses: boolean }} columns
 */
function paintRow(pen, { slide, excerpt, chart, t }, { name, spans, request }, box, { hasText, hasClasses }) {
  const { theme, em } = pen;
  const y = box.y + box.height / 2;
  const barHeight = Math.min(em, 0.76 * box.height);
  const started = spans.filter((span) => slide.from <= span.until && (span.from < t || span.until <= t));

  /** @param {Span} span */
  const barOf = ({ from, until }) => {
    const x = xOf(chart, slide, from);
    // Even an instant is visible.
    const width = Math.max(0.1 * em, xOf(chart, slide, Math.min(t, until)) - x);
    return { x, y: y - barHeight / 2, width, height: barHeight };
  };
  const groups = Map.groupBy(
    started,
    ({ type }) => `${type.kind} ${excerpt.isDimmed[type.from] && excerpt.isDimmed[type.to]}`,
  );
  const bars = [...groups.values()].map((group) => {
    const { kind, from, to } = group[0].type;
    const isDimmed = excerpt.isDimmed[from] && excerpt.isDimmed[to];
    const painted = paintBars(pen, kind, group.map(barOf));
    return isDimmed ? shape("g", emphasis({ isDimmed }), painted) : painted;
  });

  /** @type {Dot[]} */
  const dots = retriesOf(request ? started : []).map(({ requestClass, from }) => ({
    marker: { requestClass, state: "retry" },
    centre: { x: xOf(chart, slide, from), y },
  }));
  if (hasClasses)
    dots.push({ marker: { requestClass: request.requestClass, state: "first" }, centre: { x: box.x + em / 2, y } });

  const outcome = request && request.until <= t ? request.outcome : "unfinished";
  const markSize = Math.min(0.65 * em, Math.max(0.3 * em, barHeight));
  const markX = xOf(chart, slide, request?.until ?? t) + 0.2 * em + markSize / 2;
  const duration = request ? Math.min(t, request.until) - request.from : timeSpent(spans, t);
  const durationX = chart.x + chart.width + 0.8 * em;
  const durationBox = { ...box, x: durationX, width: box.x + box.width - durationX };
  const style = { fill: outcome === "failed" ? theme.bad : theme.ink, isBold: Boolean(name && request) };
  return shape(
    "g",
    { "data-row": outcome },
    name && label(pen, name, { ...box, width: chart.x - box.x }, { ...style, align: "left" }),
    bars,
    paintDots(pen, dots, Math.min(0.33 * em, 0.48 * box.height)),
    outcome !== "unfinished" && paintOutcome(pen, outcome, { x: markX, y }, markSize),
    hasText &&
      (request || duration > 0) &&
      label(pen, formatDuration(duration), durationBox, { ...style, align: "right" }),
  );
}
