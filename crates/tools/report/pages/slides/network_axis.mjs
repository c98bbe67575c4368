// The time axis of a slide: its clock, and the periods of its faults.
import { progressOf } from "#slides/network_run.mjs";
import { formatNumber, LINE, placeText } from "#slides/network_shapes.mjs";
import { overlaps } from "#viewer/cluster_message_painter.mjs";
import { label } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";
import { formatMicros } from "#viewer/waterfall.mjs";

/** @import { Fault, Period } from "#slides/network.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */

/** Shorter periods are labelled in ms. */
const MIN_PERIOD_IN_SECONDS_MS = 2000;

/** @param {number} ms */
export const formatDuration = (ms) => formatMicros(ms * 1000);

/**
 * Returns the unit in which times during a period are shown, and functions that format a number of ms in it: for a
 * running clock, and with at least three significant digits.
 * @param {Period} period
 */
export function timeFormatOf({ from, until }) {
  const [unit, unitMs] = until - from < MIN_PERIOD_IN_SECONDS_MS ? ["ms", 1] : ["s", 1000];
  const length = (until - from) / unitMs;
  const decimals = Math.max(0, Math.ceil(Math.log10(20 / length)));
  /** @param {number} ms */
  const format = (ms) => formatNumber(Number((ms / unitMs).toFixed(decimals)));
  /** @param {number} ms */
  const formatPrecisely = (ms) =>
    formatNumber(ms / unitMs < 100 ? Number((ms / unitMs).toPrecision(3)) : Math.round(ms / unitMs));
  return { unit, format, formatPrecisely };
}

/**
 * Returns the position of a time in a chart of `period`.
 * @param {Box} chart
 * @param {Period} period
 * @param {number} t
 */
export const xOf = (chart, period, t) => chart.x + chart.width * progressOf(period, t);

/**
 * Paints the background of a chart and the line of text below it, as far as they are known at time `t`.
 * @param {Pen} pen
 * @param {Box} chart
 * @param {{ period: Period, origin: number, faults: Fault[], t: number }} axis `origin` is the time that is shown as 0.
 */
export function paintAxis(pen, chart, { period, origin, faults, t }) {
  const { theme, em } = pen;
  const bottom = chart.y + chart.height;
  const y = bottom + (LINE / 2 + 0.1) * em;
  const { unit, format } = timeFormatOf(period);

  const bands = faults
    .filter(({ from }) => from <= t)
    .map(({ from, until, text }) => {
      const x = xOf(chart, period, from);
      const isConstant = from <= period.from && period.until <= until;
      return { text, x, width: xOf(chart, period, Math.min(t, until)) - x, isConstant };
    });

  const clock = { text: `${format(t - origin)} ${unit}`, x: xOf(chart, period, t), fill: theme.ink, isBold: true };
  const candidates = [
    clock,
    ...bands.map(({ text, x, width }) => ({ text, x: x + width / 2, fill: theme.bad, isBold: true })),
    {
      text: period.from > origin ? `${format(period.from - origin)} ${unit}` : "0",
      x: chart.x,
      fill: theme.faint,
      isBold: false,
    },
  ];
  /** @type {Box[]} */
  const taken = [];
  const labels = candidates.map(({ text, x, ...style }) => {
    const box = placeText(pen, text, { x, y }, chart);
    if (taken.some((other) => overlaps(box, other))) return null;
    taken.push(box);
    return label(pen, text, box, style);
  });

  return shape(
    "g",
    { "data-axis": "" },
    shape("rect", { ...chart, fill: theme.well }),
    bands.map(({ x, width, isConstant }) => [
      !isConstant && shape("rect", { ...chart, x, width, fill: theme.bad, opacity: 0.1 }),
      shape("rect", { x, y: bottom, width, height: 0.16 * em, fill: theme.bad }),
    ]),
    shape("path", { d: `M${clock.x} ${chart.y}V${bottom + 0.2 * em}`, stroke: theme.faint }),
    labels,
  );
}
