// The position in a presentation. Does not touch the DOM.
import { paceSlide } from "#slides/pacing.mjs";
import { stepsOf } from "#slides/presentation.mjs";
import { isMotionAllowed } from "#viewer/playback.mjs";

/** @import { Playhead, Slide } from "#slides/types.d.ts" */

/** Moves through the steps of slides. Dispatches `frame` whenever the picture changes, and `stop` at each step. */
export class SlidePlayer extends EventTarget {
  #animationRequest = 0;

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
    cancelAnimationFrame(this.#animationRequest);
    this.position = position;
    this.playhead = null;

    this.dispatchEvent(new Event("frame"));
    this.dispatchEvent(new Event("stop"));
  }

  #play() {
    const playheadAt = paceSlide(this.step.slide);
    const startedAt = performance.now();

    const advance = () => {
      this.playhead = playheadAt(performance.now() - startedAt);
      if (!this.playhead) {
        this.stopAt(this.position);
        return;
      }
      this.dispatchEvent(new Event("frame"));
      this.#animationRequest = requestAnimationFrame(advance);
    };
    advance();
  }
}
