// Playback: advances the time of a view on every animation frame, at a fixed or an automatic speed.
import { playbackSpeedAt, playbackStartTime } from "#viewer/playback_speed.mjs";

/** @import { Overview } from "#viewer/types/cluster.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** Upper limit on the wall-clock time that one frame accounts for, in ms. It keeps a late frame from causing a jump. */
const MAX_FRAME_MS = 50;
/**
 * How long each frame is shown in reduced-motion mode, in wall-clock milliseconds. Consecutive frames are at most
 * `STILL_STEP_MS` of simulated time apart.
 */
const STILL_DURATION_MS = 1500;
const STILL_STEP_MS = 1000;

/** Returns whether the user allows animation (`prefers-reduced-motion` is not set). */
export const isMotionAllowed = () => !matchMedia("(prefers-reduced-motion: reduce)").matches;

/**
 * Playback controller for a view. Playback slows down at `highlights` and stops at `endTime`. Pressing play at
 * `endTime` rewinds first. `onToggle()` is called whenever playback starts or stops.
 */
export class Player {
  /**
   * @param {View} view
   * @param {Pick<Overview, "highlights" | "endTime">} overview
   * @param {() => void} onToggle
   */
  constructor(view, { highlights, endTime }, onToggle) {
    this.view = view;
    this.highlights = highlights;
    this.endTime = endTime;
    this.onToggle = onToggle;
    /** @type {number | null} */
    this.last = null;
    /** @type {number | null} The time at which this playback stops, in place of `endTime`. */
    this.target = null;
  }

  get playing() {
    return this.last !== null;
  }

  start() {
    if (this.playing) return;
    if (this.view.t === this.endTime) this.view.go(playbackStartTime(this.highlights));
    else if (this.view.t >= this.view.end) this.view.go(this.view.from);
    this.last = performance.now();
    this.view.set({ playing: true });
    this.onToggle();
    requestAnimationFrame((now) => this.frame(now));
  }

  /**
   * Plays until the time `target`.
   * @param {number} target
   */
  playTo(target) {
    this.target = target;
    this.start();
  }

  stop() {
    if (!this.playing) return;
    this.target = null;
    this.last = null;
    this.view.set({ playing: false });
    this.onToggle();
  }

  toggle() {
    if (this.playing) this.stop();
    else this.start();
  }

  /** @param {number} now */
  frame(now) {
    if (!this.playing) return;
    const before = this.view.t;
    if (isMotionAllowed()) this.move(Math.min(MAX_FRAME_MS, Math.max(0, now - this.last)), now);
    else if (now - this.last >= STILL_DURATION_MS) this.skip(now);

    const end = this.target ?? this.endTime;
    const hasReachedEnd = before < end && this.view.t >= end;
    if (hasReachedEnd) this.view.go(end);
    if (hasReachedEnd || this.view.t >= this.view.end) this.stop();
    else requestAnimationFrame((next) => this.frame(next));
  }

  /**
   * @param {number} elapsed
   * @param {number} now
   */
  move(elapsed, now) {
    const { view } = this;
    view.go(view.t + elapsed * (view.speed ?? playbackSpeedAt(this.highlights, view.t)));
    this.last = now;
  }

  /**
   * Advances one frame in reduced-motion mode. Stops just after the next highlight, so that its effect is visible.
   * @param {number} now
   */
  skip(now) {
    const { view, highlights } = this;
    const next = highlights.find(({ at }) => at >= view.t)?.at ?? Infinity;
    view.go(Math.min(view.t + STILL_STEP_MS, next + STILL_STEP_MS / 10));
    this.last = now;
  }
}
