// Automatic playback speed: fast in general, and slow around highlights such as faults and leader changes.

import { arrivalTime, isShownOnDiagram } from "#viewer/cluster_messages.mjs";
import { lowerBound } from "#viewer/decode.mjs";

/** @import { Layer } from "#json" */
/** @import { FeaturedSale, Interval, Run } from "#viewer/types/model.d.ts" */
/** @import { PlaybackHighlight } from "#viewer/types/cluster.d.ts" */

/** Playback speed, in simulated time per unit of real time, during a highlight. */
const HIGHLIGHT_SPEED = 1 / 20;
const MAX_SPEED = 1.2;
/**
 * Playback timing of a seat sale. `durationMs` is the target length of the sale, and `holdMs` is how long its result
 * stays on screen, both in wall-clock milliseconds. `minSpeed` is the lowest playback speed.
 */
const SALE_TIMING = { durationMs: 3000, holdMs: 1200, minSpeed: 1 / 45 };
/** Speed of the slow-motion mode, at which a message between two data centres takes about half a second. */
export const SLOW_MOTION_SPEED = 1 / 50;
/** Increase in speed per simulated ms of distance from a highlight. */
const SPEED_RAMP = 1 / 250;
/** Extent of a highlight before and after its event, in simulated ms. */
const HIGHLIGHT_MARGIN_MS = { before: 15, after: 70 };
/** Maximum number of highlights, which keeps playback under about a minute. */
const MAX_HIGHLIGHTS = 6;
/**
 * Animation durations, in wall-clock milliseconds. `flightMs` is the minimum time that a message is shown in flight,
 * `fadeMs` is the length of a transition, and `receiptMs` is how long a receipt stays visible.
 */
const ANIMATION_TIMING = { flightMs: 200, fadeMs: 420, receiptMs: 1100 };
/** Simulated time in ms for which a receipt stays visible at any speed. */
const MIN_RECEIPT_MS = 150;

/** @param {number} at */
const highlightAt = (at) => ({
  at,
  from: at - HIGHLIGHT_MARGIN_MS.before,
  until: at + HIGHLIGHT_MARGIN_MS.after,
  speed: HIGHLIGHT_SPEED,
});

/** @param {Interval} interval */
function saleHighlight({ from, until }) {
  const speed = Math.max(SALE_TIMING.minSpeed, Math.min(HIGHLIGHT_SPEED, (until - from) / SALE_TIMING.durationMs));
  return { at: from, from: from - HIGHLIGHT_MARGIN_MS.before, until: until + SALE_TIMING.holdMs * speed, speed };
}

/**
 * Returns the highlights in time order: the start and end of faults, split-brain, conflicting receipts and leader
 * changes. For a featured sale, each purchase is a highlight.
 * @param {Run[]} runs
 * @param {FeaturedSale | null} [featured]
 * @returns {PlaybackHighlight[]}
 */
export function findHighlights(runs, featured = null) {
  const faults = runs[0]?.faults ?? [];
  const splitBrains = runs.map((run) => run.splitBrains[0]?.from);
  const end = Math.max(0, ...runs.map((run) => run.end));
  if (featured) {
    const secondLeaders = runs.map((run) => run.overlaps[0]?.from);
    const edges = [...faults.map(({ from }) => from), ...secondLeaders].filter((t) => t !== undefined);
    return [...featured.intervals.map(saleHighlight), ...edges.map(highlightAt)]
      .filter(({ at }) => at < featured.until)
      .sort((a, b) => a.at - b.at);
  }

  const first = faults.reduce((best, fault) => (best && best.from <= fault.from ? best : fault), null);
  const found = runs.flatMap((run) => {
    const elected =
      first && run.roles.find(({ role, scope, from }) => role === "leader" && scope === "all" && from > first.from);
    return [run.scene.conflicts[0]?.at, elected?.from];
  });
  const edges = [...faults]
    .sort((a, b) => a.from - b.from)
    .slice(0, 3)
    .flatMap(({ from, until }) => [from, until]);

  const all = [...edges, ...splitBrains, ...found]
    .filter((t) => t !== undefined && t !== null && t < end)
    .sort((a, b) => a - b);
  return all
    .filter((t, index) => index === 0 || t - all[index - 1] > HIGHLIGHT_MARGIN_MS.after)
    .slice(0, MAX_HIGHLIGHTS)
    .map(highlightAt);
}

/**
 * Returns the time at which playback starts, shortly before the first highlight.
 * @param {PlaybackHighlight[]} highlights
 */
export const playbackStartTime = (highlights) => Math.max(0, (highlights[0]?.at ?? 0) - 700);

/**
 * Returns the best time for a still image: just after the first conflict, or else just after the first highlight.
 * @param {Run[]} runs
 * @param {PlaybackHighlight[]} highlights
 */
export function stillFrameTime(runs, highlights) {
  const pair = runs.flatMap((run) => run.scene.conflicts.slice(0, 1))[0];
  return pair ? pair.at + HIGHLIGHT_MARGIN_MS.after : (highlights[0]?.at ?? 0) + HIGHLIGHT_MARGIN_MS.after;
}

/**
 * Returns the playback speed at time `t`. The speed is continuous in `t`, so the animation never jumps.
 * @param {PlaybackHighlight[]} highlights
 * @param {number} t
 */
export const playbackSpeedAt = (highlights, t) =>
  Math.min(
    MAX_SPEED,
    ...highlights.map(({ from, until, speed }) => speed + Math.max(0, from - t, t - until) * SPEED_RAMP),
  );

/**
 * Returns the animation durations in simulated ms for a playback speed.
 * @param {number} speed
 */
export const animationTimingAt = (speed) => ({
  flightMs: ANIMATION_TIMING.flightMs * speed,
  fadeMs: ANIMATION_TIMING.fadeMs * speed,
  receiptMs: Math.max(MIN_RECEIPT_MS, ANIMATION_TIMING.receiptMs * speed),
});

/**
 * Returns the times at which a cluster diagram changes, in ascending order.
 * @param {Run[]} runs
 * @param {Layer[]} [layers] The kinds of message that count. By default, heartbeats do not.
 */
export function stepTimes(runs, layers = ["copies", "votes"]) {
  const times = runs.flatMap((run) => [
    ...run.messages
      .filter((message) => isShownOnDiagram(run, message, layers))
      .flatMap((message) => [message.sent, arrivalTime(message)]),
    ...run.roles.map(({ from }) => from),
    ...run.operations.flatMap(({ start, end }) => [start, end]),
    ...run.faults.flatMap(({ from, until }) => [from, until]),
  ]);
  return Float64Array.from(new Set(times)).sort();
}

/**
 * Returns the time in `steps` after `t` (or before it, if `direction` is negative), or `t` if there is none.
 * @param {Float64Array} steps
 * @param {number} t
 * @param {number} direction
 */
export function adjacentStepTime(steps, t, direction) {
  const at = direction > 0 ? lowerBound(steps, t + 1e-6) : lowerBound(steps, t - 1e-6) - 1;
  return steps[at] ?? t;
}
