// The waterfall view: a row of bars for each request or, if there is only one request, for each of its spans.
import { formatDuration, paintAxis, timeFormatOf, xOf } from "#slides/network_axis.mjs";
import { sum } from "#slides/network_cards.mjs";
import { excerptsOf, touches } from "#slides/network_run.mjs";
import {
  formatNumber,
  LINE,
  legendHeight,
  markerEntry,
  paintBars,
  paintDots,
  paintLegend,
  paintOutcome,
} from "#slides/network_shapes.mjs";
import { emphasis, label, textWidth } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { SpanKind } from "#json" */
/** @import { Dot, Excerpt, LegendEntry, Period, Request, Span, View } from "#slides/network.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ name: string, spans: Span[], request?: Request }} Row */
/** @typedef {{ slide: Period, excerpt: Excerpt, layout: ReturnType<typeof layOut>, t: number }} Frame */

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
    const layout = layOut(slide, area, em);
    const { chart, rowHeight, legend } = layout;
    return {
      fits: layout.fits,
      isRoomy: layout.isRoomy,
      paint(pen, panel, t) {
        const excerpt = excerptsOf(slide)[panel];
        const frame = { slide, excerpt, layout, t };
        const rows = layout.panels[panel].map((row, index) => {
          const box = { ...area, y: chart.y + index * rowHeight, height: rowHeight };
          const hasStarted = (row.spans[0] ?? row.request).from < t || t >= slide.until;
          return (hasStarted || layout.hasStages) && paintRow(pen, frame, row, box);
        });

        const heading = { x: area.x + area.width - 2 * em, y: chart.y - LINE * em, width: 2 * em, height: LINE * em };
        return [
          layout.hasLegend && paintLegend(pen, legendOf(slide, layout.panels, panel, t), legend),
          layout.hasText && label(pen, timeFormatOf(slide).unit, heading, { fill: pen.theme.faint, align: "right" }),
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
 * @param {Slide} slide
 * @param {Box} area
 * @param {number} em
 */
function layOut(slide, area, em) {
  const excerpts = excerptsOf(slide);
  const isSingle = excerpts.every(({ requests }) => requests.length === 1);
  const hasStages = isSingle && excerpts.some(({ requests }) => requests[0].spans.some(({ type }) => type.stage));
  // The name of a span explains its bar.
  const hasLegend = hasStages || !isSingle;
  const legend = { ...area, width: area.width - 2 * em };

  // The rows and their legend depend on each other, so the legend gets another line until it fits.
  let top = (LINE + 0.2) * em;
  let panels = rowsOf(slide, area.height - top - LINE * em, em);
  /** @type {() => LegendEntry[][]} */
  const legends = () => panels.map((_, panel) => legendOf(slide, panels, panel, slide.until));
  while (hasLegend && legendHeight(legends(), legend.width, em) > top) {
    top += LINE * em;
    panels = rowsOf(slide, area.height - top - LINE * em, em);
  }

  const rowCount = Math.max(...panels.map((rows) => rows.length));
  const rowHeight = Math.min(MAX_ROW * em, (area.height - top - LINE * em) / rowCount);
  const hasText = rowHeight >= MIN_TEXT_ROW * em - 0.01;
  const hasClasses = !isSingle && excerpts.some((excerpt) => classesOf(excerpt).length > 1);

  const namesWidth = Math.max(...panels.flat().map(({ name }) => 0.95 * textWidth({ em }, name)));
  const left = isSingle ? Math.min(0.48 * area.width, namesWidth) : Number(hasClasses) * em;
  const right = (hasText ? 4.1 : 1) * em;
  const chart = { x: area.x + left, y: area.y + top, width: area.width - left - right, height: rowHeight * rowCount };

  const isComplete = panels.every((rows, panel) => rows.length >= excerpts[panel].requests.length);
  const fits = isSingle ? hasText && 0.9 * namesWidth <= left : isComplete;
  const isRoomy = rowHeight >= ROOMY_ROW * em && top < 2 * LINE * em;
  return { fits, isRoomy, panels, chart, legend, rowHeight, hasStages, hasLegend, hasText, hasClasses };
}

/**
 * Returns the rows of each panel that fit into a height.
 * @param {Slide} slide
 * @param {number} height
 * @param {number} em
 */
function rowsOf(slide, height, em) {
  const selections = excerptsOf(slide).map(({ requests }) => requests);
  if (selections.every((requests) => requests.length === 1)) {
    return selections.map(([request]) => spanRows(slide, request, Math.floor(height / (MIN_TEXT_ROW * em))));
  }
  return selections.map((requests) => requestRows(requests, Math.max(1, Math.floor(height / (MIN_ROW * em)))));
}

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

  const total = { name: "total", spans, request };
  if (spans.some(({ type }) => type.stage)) return [...groupBy(({ type }) => type.stage || type.label), total];

  const separate = spans.map((span) => ({ name: span.type.label, spans: [span] }));
  const fitting = [separate, groupBy(({ type }) => type.label)].find((rows) => rows.length < maxRows);
  return [...(fitting ?? groupBy(({ type }) => KIND_NAMES[type.kind])), total];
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
 * Returns the legend of a panel. The second one does not repeat what the first explains.
 * @param {Slide} slide
 * @param {Row[][]} panels
 * @param {number} panel
 * @param {number} t
 */
function legendOf(slide, panels, panel, t) {
  const excerpts = excerptsOf(slide);
  const explained = panel > 0 ? explainRows(slide, excerpts[0], panels[0], slide.until).map(({ text }) => text) : [];
  const entries = explainRows(slide, excerpts[panel], panels[panel], t).filter(({ text }) => !explained.includes(text));

  const shown = panels[panel].length;
  const selected = excerpts[panel].requests.length;
  if (shown < selected) {
    entries.push({ text: `${formatNumber(shown)} of ${formatNumber(selected)} shown`, paintSymbol: () => null });
  }
  return entries;
}

/**
 * Returns the entries for what has appeared by time `t`.
 * @param {Slide} slide
 * @param {Excerpt} excerpt
 * @param {Row[]} rows
 * @param {number} t
 * @returns {LegendEntry[]}
 */
function explainRows(slide, excerpt, rows, t) {
  const spans = rows.flatMap((row) => row.spans).filter((span) => span.from < span.until && touches(span, slide));
  const kinds = [...Map.groupBy(spans, ({ type }) => type.kind)].filter(([, group]) =>
    group.some(({ from }) => from < t),
  );

  /** @type {LegendEntry[]} */
  const entries = kinds.map(([kind, group]) => {
    const text = group[0].type.label;
    const isTypical = group.every(({ type }) => type.label === text) && text.split(" ").length <= MAX_LEGEND_WORDS;
    // The label of a lost message does not say that it was lost.
    const isClear = kind !== "lost" || group[0].type.from === group[0].type.to;
    return {
      text: isTypical && isClear ? text : KIND_NAMES[kind],
      paintSymbol: (pen, box) => paintBars(pen, kind, [box]),
    };
  });

  const retry = rows.flatMap((row) => retriesOf(row.spans)).find(({ from }) => from < t);
  if (retry) entries.push(markerEntry("retry", { requestClass: retry.requestClass, state: "retry" }));

  const classes = classesOf(excerpt);
  for (const requestClass of classes.length > 1 ? classes.filter(({ name }) => name) : []) {
    entries.push(markerEntry(requestClass.name, { requestClass, state: "first" }));
  }

  return entries;
}

/**
 * @param {Pen} pen
 * @param {Frame} frame
 * @param {Row} row
 * @param {Box} box
 */
function paintRow(pen, { slide, excerpt, layout, t }, { name, spans, request }, box) {
  const { chart, hasText, hasClasses } = layout;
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
  /** @param {Span} span */
  const isOutOfFocus = ({ type }) => excerpt.isDimmed[type.from] && excerpt.isDimmed[type.to];
  const groups = Map.groupBy(started, (span) => `${span.type.kind} ${isOutOfFocus(span)}`);
  const bars = [...groups.values()].map((group) => {
    const isDimmed = isOutOfFocus(group[0]);
    const painted = paintBars(pen, group[0].type.kind, group.map(barOf));
    return isDimmed ? shape("g", emphasis({ isDimmed }), painted) : painted;
  });

  /** @type {Dot[]} */
  const dots = retriesOf(request ? started : []).map(({ requestClass, from }) => ({
    marker: { requestClass, state: "retry" },
    centre: { x: xOf(chart, slide, from), y },
  }));
  if (hasClasses) {
    dots.push({ marker: { requestClass: request.requestClass, state: "first" }, centre: { x: box.x + em / 2, y } });
  }

  const outcome = request && request.until <= t ? request.outcome : "unfinished";
  const markSize = Math.min(0.65 * em, Math.max(0.3 * em, barHeight));
  const markX = xOf(chart, slide, request?.until ?? t) + 0.2 * em + markSize / 2;
  const duration = request ? Math.min(t, request.until) - request.from : timeSpent(spans, t);
  const durationX = chart.x + chart.width + 0.9 * em;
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
      duration > 0 &&
      label(pen, timeFormatOf(slide).formatPrecisely(duration), durationBox, { ...style, align: "right" }),
  );
}
