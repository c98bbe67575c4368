// The animation loop of all pages, and the playback of runs in simulated time.
import { playbackSpeedAt, playbackStartTime } from "#viewer/playback_speed.mjs";
import { PlayerBar } from "#viewer/player_bar.mjs";

/** @import { Overview } from "#viewer/types/cluster.d.ts" */
/** @import { PlayerOptions } from "#viewer/types/dom.d.ts" */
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

/** Calls a function on animation frames until it is stopped. */
export class FrameLoop {
  isRunning = false;
  #request = 0;

  /** @param {(isRunning: boolean) => void} onToggle */
  constructor(onToggle) {
    this.onToggle = onToggle;
  }

  /**
   * Calls `tick` with the wall-clock time since its previous call, whenever that is at least `intervalMs`.
   * @param {(elapsedMs: number) => void} tick
   * @param {number} [intervalMs]
   */
  start(tick, intervalMs = 0) {
    if (this.isRunning) return;

    let previous = performance.now();
    /** @param {number} now */
    const onFrame = (now) => {
      this.#request = requestAnimationFrame(onFrame);
      if (now - previous < intervalMs) return;
      tick(now - previous);
      previous = now;
    };
    this.#request = requestAnimationFrame(onFrame);
    this.isRunning = true;
    this.onToggle(true);
  }

  stop() {
    if (!this.isRunning) return;
    cancelAnimationFrame(this.#request);
    this.isRunning = false;
    this.onToggle(false);
  }
}

/** Advances the time of a view, and shows it in a control bar. Call `load` first. */
export class Playback {
  /** @type {number | null} The time at which this playback stops, in place of the overview's end. */
  target = null;
  #loop = new FrameLoop((playing) => {
    this.bar.showPlaying(playing);
    this.view.set({ playing });
  });

  /**
   * @param {HTMLElement} element The element of the bar.
   * @param {Pick<PlayerOptions, "back" | "next" | "keys"> & Pick<PlayerOptions["axis"], "step">} commands
   */
  constructor(element, { step, ...commands }) {
    this.bar = new PlayerBar(element, {
      ...commands,
      toggle: () => (this.#loop.isRunning ? this.stop() : this.start()),
      axis: { step, seek: (t) => this.seek(t) },
    });
  }

  /**
   * Takes control of `view`. Playback slows down at the overview's highlights, and stops at its end.
   * @param {View} view
   * @param {Overview} overview
   */
  load(view, overview) {
    this.stop();
    this.view = view;
    this.overview = overview;

    const showTime = () => this.bar.showTime(view.t, view.t, view.end);
    view.onChange(showTime);
    showTime();
  }

  /**
   * Plays until `target`, or else to the end. At the end, it rewinds first.
   * @param {number | null} [target]
   */
  start(target = null) {
    const { view, overview } = this;
    if (view.t === overview.endTime) view.go(playbackStartTime(overview.highlights));
    else if (view.t >= view.end) view.go(view.from);

    this.target = target;
    if (isMotionAllowed()) this.#loop.start((elapsedMs) => this.#advanceTo(this.#timeAfter(elapsedMs)));
    else this.#loop.start(() => this.#advanceTo(this.#nextStillTime()), STILL_DURATION_MS);
  }

  stop() {
    this.target = null;
    this.#loop.stop();
  }

  /** @param {number} t */
  seek(t) {
    this.stop();
    this.view.go(t);
  }

  /** @param {number} t */
  #advanceTo(t) {
    const { view } = this;
    const end = this.target ?? this.overview.endTime;
    const reachesEnd = view.t < end && t >= end;
    view.go(reachesEnd ? end : t);
    if (reachesEnd || view.t >= view.end) this.stop();
  }

  /** @param {number} elapsedMs */
  #timeAfter(elapsedMs) {
    const { t, speed } = this.view;
    return t + Math.min(MAX_FRAME_MS, elapsedMs) * (speed ?? playbackSpeedAt(this.overview.highlights, t));
  }

  /** A still frame is just after the next highlight, so that its effect is visible. */
  #nextStillTime() {
    const { t } = this.view;
    const next = this.overview.highlights.find(({ at }) => at >= t)?.at ?? Infinity;
    return Math.min(t + STILL_STEP_MS, next + STILL_STEP_MS / 10);
  }
}
