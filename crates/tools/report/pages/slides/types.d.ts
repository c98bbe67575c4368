// A presentation as the page uses it.

import type { CheckedSlide } from "#json";
import type { Run } from "#viewer/types/model.d.ts";

export interface Slide
  extends Pick<CheckedSlide, "heading" | "picture" | "question" | "text" | "notes" | "notes_table"> {
  /** The position of the slide, from 1 to `total`. */
  number: number;
  total: number;
  panels: { title: string; run: Run }[];
  /** Simulated times in ms. */
  from: number;
  until: number;
}

/** A place at which the presentation waits for a key: before a slide plays, or afterwards. */
export interface Step {
  slide: Slide;
  phase: "question" | "result";
}

/** A simulated time in ms, and the simulated ms that pass per real ms. */
export interface Playhead {
  t: number;
  speed: number;
}

export interface FrameOptions {
  /** The position of a slide that is playing, whose result is still hidden. */
  playhead?: Playhead | null;
  /** The number of votes for each choice. */
  votes?: number[] | null;
  /** A line about the controls, which a result leaves no room for. */
  hint?: string;
}
