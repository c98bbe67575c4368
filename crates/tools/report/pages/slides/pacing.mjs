// The pace at which a slide plays: slowly while something happens in the picture, and fast in between.
import { ALL_LAYERS } from "#viewer/cluster_picture.mjs";
import { stepTimes } from "#viewer/playback_speed.mjs";

/** @import { Playhead, Slide } from "#slides/types.d.ts" */

/** The real ms per simulated ms between events that are close together. */
const SLOWDOWN = 35;
/** The longest real time between two events. */
const MAX_INTERVAL_MS = 900;
/** The shortest and the longest real time for which a slide plays. */
const MIN_SLIDE_MS = 2500;
const MAX_SLIDE_MS = 8000;

/**
 * Returns a function from the real time since a slide started, in ms, to its playhead, or to null once it has stopped.
 * @param {Slide} slide
 * @returns {(elapsedMs: number) => Playhead | null}
 */
export function paceSlide({ panels, picture, from, until }) {
  const runs = panels.map(({ run }) => run);
  const events = stepTimes(runs, picture.layers ?? ALL_LAYERS).filter((t) => from < t && t < until);
  const times = [from, ...events, until];

  const intervals = times.slice(1).map((end, index) => {
    const start = times[index];
    return { start, end, realMs: Math.min((end - start) * SLOWDOWN, MAX_INTERVAL_MS) };
  });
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
