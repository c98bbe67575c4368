// The position in a presentation. Does not touch the DOM.
import { paceSlide } from "#slides/pacing.mjs";
import { stepsOf } from "#slides/presentation.mjs";
import { FrameLoop, isMotionAllowed } from "#viewer/playback.mjs";

/** @import { Playhead, Slide } from "#slides/types.d.ts" */

/**
 * Moves through the steps of slides. Dispatches `frame` whenever the picture changes, `stop` at each step, and `toggle`
 * when it starts or stops playing.
 */
export class SlidePlayer extends EventTarget {
  #loop = new FrameLoop(() => this.dispatchEvent(new Event("toggle")));
  /** The wall-clock time for which the current slide has played. */
  #playedMs = 0;

  /** @param {Slide[]} slides */
  constructor(slides) {
    super();
    this.steps = slides.flatMap(stepsOf);
    this.position = 0;
    /**
     * The playhead while a slide plays towards its result.
     * @type {Playhead | null}
     */
    this.playhead = null;
  }

  get step() {
    return this.steps[this.position];
  }

  get isPlaying() {
    return this.#loop.isRunning;
  }

  /** Pauses or resumes a slide that is playing, or plays a result again. */
  toggle() {
    if (this.isPlaying) this.#loop.stop();
    else if (this.step.phase === "result") this.#play();
  }

  /** Plays to the next step. If a slide is already playing, skips to its result. */
  next() {
    if (this.playhead) {
      this.stopAt(this.position);
      return;
    }
    if (this.position === this.steps.length - 1) return;

    this.position += 1;
    if (this.step.phase === "result" && isMotionAllowed()) this.#play();
    else this.stopAt(this.position);
  }

  /** Returns to the previous step. */
  back() {
    this.stopAt(Math.max(0, this.position - 1));
  }

  /**
   * Shows the step at `position` without playing.
   * @param {number} position
   */
  stopAt(position) {
    this.#loop.stop();
    this.#playedMs = 0;
    this.position = position;
    this.playhead = null;

    this.dispatchEvent(new Event("frame"));
    this.dispatchEvent(new Event("stop"));
  }

  #play() {
    const playheadAt = paceSlide(this.step.slide);
    /** @param {number} elapsedMs */
    const advance = (elapsedMs) => {
      this.#playedMs += elapsedMs;
      this.playhead = playheadAt(this.#playedMs);
      if (this.playhead) this.dispatchEvent(new Event("frame"));
      else this.stopAt(this.position);
    };
    this.#loop.start(advance);
    advance(0);
  }
}
