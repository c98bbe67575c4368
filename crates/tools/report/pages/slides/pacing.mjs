// The pace at which a slide plays: slowly while something happens in the picture, and fast in between.
import { stepTimesOf } from "#slides/network_run.mjs";
import { ALL_LAYERS } from "#viewer/cluster_picture.mjs";
import { stepTimes } from "#viewer/playback_speed.mjs";

/** @import { Playhead, Slide } from "#slides/types.d.ts" */
/** @typedef {{ start: number, end: number, realMs: number }} Interval */

/** The real ms per simulated ms between events that are close together. */
const SLOWDOWN = 35;
/** The longest real time between two events. */
const MAX_INTERVAL_MS = 900;
/** The shortest and the longest real time for which a slide plays. */
const MIN_SLIDE_MS = 2500;
const MAX_SLIDE_MS = 8000;
/** The real time for each step of a few traced requests, and for a slide with too many of them to follow. */
const NETWORK_STEP_MS = 600;
const NETWORK_SLIDE_MS = 7000;

/**
 * Returns a function from the real time since a slide started, in ms, to its playhead, or to null once it has stopped.
 * @param {Slide} slide
 * @returns {(elapsedMs: number) => Playhead | null}
 */
export function paceSlide(slide) {
  const intervals = slide.network ? networkIntervals(slide) : clusterIntervals(slide);
  const totalMs = intervals.reduce((sum, { realMs }) => sum + realMs, 0);
  const speedup = totalMs / Math.min(MAX_SLIDE_MS, Math.max(MIN_SLIDE_MS, totalMs));

  return (elapsedMs) => {
    let remainingMs = elapsedMs * speedup;
    for (const { start, end, realMs } of intervals) {
      if (remainingMs < realMs) {
        const speed = (end - start) / realMs;
        return { t: start + remainingMs * speed, speed: speed * speedup };
      }
      remainingMs -= realMs;
    }
    return null;
  };
}

/**
 * Divides a slide at the sorted times of its events.
 * @param {Slide} slide
 * @param {number[] | Float64Array} events
 * @param {(simulatedMs: number) => number} realMsOf
 * @returns {Interval[]}
 */
function divide({ from, until }, events, realMsOf) {
  const times = [from, ...events.filter((t) => from < t && t < until), until];
  return times.slice(1).map((end, index) => ({ start: times[index], end, realMs: realMsOf(end - times[index]) }));
}

/** @param {Slide} slide */
function clusterIntervals(slide) {
  const runs = slide.panels.map(({ run }) => run);
  const events = stepTimes(runs, slide.picture.layers ?? ALL_LAYERS);
  return divide(slide, events, (simulatedMs) => Math.min(simulatedMs * SLOWDOWN, MAX_INTERVAL_MS));
}

/** @param {Slide} slide */
function networkIntervals(slide) {
  const events = stepTimesOf(slide);
  if (!events) return divide(slide, [], () => NETWORK_SLIDE_MS);

  // A long wait takes longer than a short message, but both can be seen.
  const meanMs = (slide.until - slide.from) / (events.length + 1);
  return divide(slide, events, (simulatedMs) => (NETWORK_STEP_MS * (1 + simulatedMs / meanMs)) / 2);
}
