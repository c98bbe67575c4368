// Layout of a timeline pane: row positions and the time scale. All panes of a page share one layout.
import { lowerBound } from "#viewer/decode.mjs";

/** @import { Fault, Interval, Run } from "#viewer/types/model.d.ts" */
/** @import { SiteChart, TimeScale, TimelineRows } from "#viewer/types/timeline.d.ts" */

/**
 * Computes the rows of a pane. `y` is the centre of a host row and the top of any other row. `shards` is the largest
 * shard count of any pane.
 * @param {Run} run
 * @param {{ width: number, shards: number, charts: SiteChart[] }} options
 */
export function layoutTimeline(run, { width, shards, charts }) {
  const longest = Math.max(...run.names.slice(1).map((name) => name.length));
  const gutter = width < 520 ? 68 : Math.max(96, longest * 6.5 + 14);
  const faults = packFaults(run.faults);
  const rows = /** @type {TimelineRows} */ ({ gutter, width, axis: { y: 0, height: 34 } });

  let y = rows.axis.height;
  rows.faults = { y, lanes: faults.lanes, laneOf: faults.laneOf, height: faults.lanes * 18 + 4 };
  y += rows.faults.height;

  /** @param {number} count */
  const heightOf = (count) => (count > 1 ? Math.min(40, 10 * count) : 14);
  const ribbon = heightOf(run.scopes.filter((scope) => scope !== "all").length);
  const pitch = heightOf(shards) + 26;
  rows.hosts = hostsInOrder(run).map((host) => {
    const isNode = host <= run.nodes.length;
    const height = isNode ? pitch : 24;
    const row = { host, isNode, y: y + height / 2 - (isNode ? 4 : 0), height, top: y, ribbon: isNode ? ribbon : 4 };
    y += height;
    return row;
  });
  rows.rowOf = new Map(rows.hosts.map((row) => [row.host, row]));

  rows.density = { y: y + 4, height: 30 };
  y += 42;

  const clients = run.sites.flatMap((site) => site.clients);
  const lane = clients.length > 12 ? 9 : 15;
  rows.lanes = { y: y + 14, pitch: lane, height: clients.length * lane, clients };
  rows.laneOf = new Map(clients.map((client, i) => [client, y + 14 + i * lane]));
  y += 14 + rows.lanes.height + 14;

  rows.charts = [];
  for (const [index, site] of run.sites.entries()) {
    if (!site.clients.length) continue;
    for (const chart of charts) {
      rows.charts.push({ ...chart, site: index, y: y + 14, height: 30 });
      y += 48;
    }
  }
  rows.height = y;
  return rows;
}

/**
 * Orders the hosts by site, with each site's clients on the outer side. A partition between two sites can then be drawn
 * as a line between adjacent rows.
 * @param {Run} run
 */
function hostsInOrder(run) {
  return run.sites.flatMap(({ nodes, client_host }, index) => {
    const clients = client_host === null ? [] : [client_host];
    return index === run.sites.length - 1 && index > 0 ? [...nodes, ...clients] : [...clients, ...nodes];
  });
}

/**
 * Assigns faults to the fewest lanes in which none overlap.
 * @param {Fault[]} faults
 */
function packFaults(faults) {
  /** @type {number[]} */
  const ends = [];
  /** @type {Map<number, number>} */
  const laneOf = new Map();
  for (const fault of [...faults].sort((a, b) => a.from - b.from)) {
    let lane = ends.findIndex((end) => end <= fault.from);
    if (lane < 0) lane = ends.length;
    ends[lane] = fault.until;
    laneOf.set(fault.index, lane);
  }
  return { lanes: ends.length, laneOf };
}

/**
 * Returns the mapping between time and x coordinates for a view and a pane layout.
 * @param {Interval} view
 * @param {TimelineRows} rows
 * @returns {TimeScale}
 */
export function createTimeScale(view, rows) {
  const left = rows.gutter;
  const span = rows.width - rows.gutter - 10;
  const perMs = span / (view.until - view.from);
  return {
    left,
    right: left + span,
    perMs,
    x: (t) => left + (t - view.from) * perMs,
    t: (x) => view.from + (x - left) / perMs,
    from: view.from,
    until: view.until,
  };
}

/** Minimum number of ticks needed to read the scale of an axis. */
const MIN_TICKS = 3;
/** Minimum distance between ticks, in pixels: enough for a label such as `8.4 s` and some padding. */
const MIN_TICK_SPACING = 40;

/**
 * Returns round tick times in ms, at least `spacing` pixels apart. Reduces the spacing if there would be too few ticks.
 * @param {TimeScale} scale
 * @param {number} [spacing]
 * @returns {{ step: number, ticks: number[] }}
 */
export function axisTicks(scale, spacing = 70) {
  const minStep = spacing / scale.perMs;
  let step = 1;
  while (step < minStep) step *= String(step).startsWith("2") ? 2.5 : 2;
  const ticks = [];
  for (let t = Math.ceil(scale.from / step) * step; t <= scale.until; t += step) ticks.push(t);
  return ticks.length < MIN_TICKS && spacing > MIN_TICK_SPACING
    ? axisTicks(scale, Math.max(MIN_TICK_SPACING, spacing - 8))
    : { step, ticks };
}

/**
 * Returns the tick labels and their positions. Labels are kept within the axis. A label that would overlap another is
 * left empty.
 * @param {TimeScale} scale
 * @param {(text: string) => number} measure
 */
export function axisLabels(scale, measure) {
  const { step, ticks } = axisTicks(scale);
  const digits = step >= 1000 ? 0 : Math.min(3, Math.ceil(-Math.log10(step / 1000) - 1e-9));
  let free = -Infinity;
  return ticks.map((t) => {
    const text = `${(t / 1000).toFixed(digits)} s`;
    const half = measure(text) / 2;
    const middle = Math.min(Math.max(scale.x(t), scale.left + half), scale.right - half);
    const fits = middle - half >= free;
    if (fits) free = middle + half + 4;
    return { t, text: fits ? text : "", middle };
  });
}

/**
 * Returns the items that overlap `from..until`. `starts` holds the items' start times in ascending order, and `longest`
 * is an upper bound on the duration of an item.
 * @template Item
 * @param {Item[]} items
 * @param {Float64Array} starts
 * @param {number} longest
 * @param {number} from
 * @param {number} until
 * @param {(item: Item) => number} end
 */
export function itemsInRange(items, starts, longest, from, until, end) {
  const found = [];
  for (let i = lowerBound(starts, from - longest); i < items.length && starts[i] <= until; i++) {
    if (end(items[i]) >= from) found.push(items[i]);
  }
  return found;
}

/**
 * Truncates text with an ellipsis to fit `width` pixels. Returns an empty string if too little would remain.
 * @param {CanvasRenderingContext2D} context
 * @param {string} text
 * @param {number} width
 */
export function truncateToWidth(context, text, width) {
  if (context.measureText(text).width <= width) return text;
  for (let length = text.length - 1; length > 3; length--) {
    const short = `${text.slice(0, length).trimEnd()}…`;
    if (context.measureText(short).width <= width) return short;
  }
  return "";
}
