// Per-site charts of availability and latency.

import { formatOperation } from "#viewer/format.mjs";
import { truncateToWidth } from "#viewer/timeline_layout.mjs";

/** @import { TimelineTheme } from "#viewer/timeline.mjs" */
/** @import { Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { Band, PlacedChart, SiteChart, TimeScale, TimelineRows } from "#viewer/types/timeline.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/**
 * Returns the operations of each site, sorted by planned start time.
 * @param {Run} run
 */
export function operationsBySite(run) {
  return run.sites.map((_, index) =>
    run.operations
      .filter((operation) => run.siteOfClient.get(operation.client) === index)
      .sort((a, b) => a.planned - b.planned),
  );
}

/**
 * Draws the charts of every site.
 * @param {CanvasRenderingContext2D} context
 * @param {Run} run
 * @param {View} view
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
export function drawCharts(context, run, view, rows, scale, colours) {
  for (const chart of rows.charts) {
    const operations = run.siteOperations[chart.site];
    context.fillStyle = colours.well;
    context.fillRect(scale.left, chart.y, scale.right - scale.left, chart.height);

    context.save();
    context.beginPath();
    context.rect(scale.left, chart.y - 12, scale.right - scale.left, chart.height + 13);
    context.clip();
    chart.draw(context, operations, chart, scale, colours);
    context.restore();

    context.fillStyle = colours.faint;
    context.font = colours.small;
    context.textAlign = "left";
    context.fillText(
      truncateToWidth(context, titleOf(run, chart, operations, view), scale.right - scale.left),
      scale.left,
      chart.y - 4,
    );
  }
}

/**
 * @param {Run} run
 * @param {PlacedChart} chart
 * @param {Operation[]} operations
 * @param {View} view
 */
function titleOf(run, { site, title }, operations, view) {
  const inView = operations.filter(({ planned }) => planned >= view.from && planned < view.until);
  const acked = inView.filter(({ status }) => status === "ok");
  return `${run.sites[site].name}: ${title(inView, acked)}`;
}

/**
 * The charts that are drawn below a run, from top to bottom. Each site that has clients gets one set.
 *
 * `title(planned, acked)` returns a summary of the operations in view. `draw` renders the chart into the area given by
 * `{ y, height }`.
 * @type {SiteChart[]}
 */
export const SITE_CHARTS = [
  {
    title: (planned, acked) => `${acked.length} of ${planned.length} operations in view were acknowledged`,
    draw: drawAvailability,
  },
  { title: (_, acked) => `latency from planned start, ${percentiles(acked)}`, draw: drawLatency },
];

/** @param {Operation[]} acked */
function percentiles(acked) {
  const times = acked.map(({ planned, end }) => end - planned).sort((a, b) => a - b);
  /** @param {number} fraction */
  const at = (fraction) =>
    times.length ? `${Math.round(times[Math.min(times.length - 1, Math.floor(times.length * fraction))])} ms` : "-";
  return `median ${at(0.5)}, p99 ${at(0.99)}`;
}

/**
 * Draws stacked bars with the fractions of acknowledged, slow, unknown and failed operations per time bin.
 * @param {CanvasRenderingContext2D} context
 * @param {Operation[]} operations
 * @param {Band} band
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawAvailability(context, operations, { y, height }, scale, colours) {
  const bins = Math.max(1, Math.floor((scale.right - scale.left) / 8));
  const counts = Array.from({ length: bins }, () => ({ ok: 0, info: 0, fail: 0, late: 0 }));
  const perBin = bins / (scale.until - scale.from);
  for (const { planned, end, status } of operations) {
    const bin = Math.floor((planned - scale.from) * perBin);
    if (bin < 0 || bin >= bins) continue;
    counts[bin][status === "ok" && end - planned > 1000 ? "late" : status]++;
  }

  const binWidth = (scale.right - scale.left) / bins;
  counts.forEach((count, bin) => {
    const all = count.ok + count.late + count.info + count.fail;
    let top = y + height;
    for (const { size, colour } of [
      { size: count.ok, colour: colours.ok },
      { size: count.late, colour: colours.late },
      { size: count.info, colour: colours.warn },
      { size: count.fail, colour: colours.fail },
    ]) {
      const barHeight = all ? (size / all) * height : 0;
      top -= barHeight;
      context.fillStyle = colour;
      context.fillRect(scale.left + bin * binWidth, top, binWidth - 1, barHeight);
    }
  });
}

/**
 * Draws one dot per acknowledged operation, on a logarithmic scale from 1 ms to 10 s.
 * @param {CanvasRenderingContext2D} context
 * @param {Operation[]} operations
 * @param {Band} band
 * @param {TimeScale} scale
 * @param {TimelineTheme} colours
 */
function drawLatency(context, operations, { y, height }, scale, colours) {
  /** @param {number} ms */
  const up = (ms) => y + height - (Math.log10(Math.min(Math.max(ms, 1), 10000)) / 4) * (height - 4) - 2;
  context.strokeStyle = colours.grid;
  context.lineWidth = 1;
  for (const ms of [10, 100, 1000]) {
    context.beginPath();
    context.moveTo(scale.left, Math.round(up(ms)) + 0.5);
    context.lineTo(scale.right, Math.round(up(ms)) + 0.5);
    context.stroke();
  }

  context.fillStyle = colours.dot;
  for (const { planned, end, status } of operations) {
    if (status !== "ok" || planned < scale.from || planned > scale.until) continue;
    context.fillRect(scale.x(planned) - 1, up(end - planned) - 1, 2.2, 2.2);
  }
}

/**
 * Returns the operation whose bar is under a point in the client rows, or null.
 * @param {Operation[]} operations
 * @param {TimelineRows} rows
 * @param {TimeScale} scale
 * @param {number} x
 * @param {number} y
 */
export function operationAt(operations, rows, scale, x, y) {
  const lane = Math.floor((y - rows.lanes.y) / rows.lanes.pitch);
  const client = rows.lanes.clients[lane];
  if (client === undefined) return null;
  const near = operations.filter(
    (operation) =>
      operation.client === client &&
      scale.x(operation.start) - 3 <= x &&
      x <= Math.max(scale.x(operation.end), scale.x(operation.start) + 3) + 3,
  );
  return near.at(-1) ?? null;
}

/**
 * Returns the label of an operation's bar, shortened to fit `width` pixels.
 * @param {Operation} operation
 * @param {number} width
 */
export function operationBarLabel(operation, width) {
  const text = formatOperation(operation);
  if (width > text.length * 6 + 8) return text;
  const value = operation.op === "get" ? operation.found : operation.value;
  const short = value === null ? operation.seat : (operation.buyer ?? String(value));
  return width > short.length * 6 + 6 ? short : "";
}
