// A presentation as the page uses it.

import type { CheckedNetworkPicture, CheckedSlide } from "#json";
import type { NetworkRun } from "#slides/network.d.ts";
import type { Run } from "#viewer/types/model.d.ts";

export interface Slide
  extends Pick<CheckedSlide, "heading" | "picture" | "question" | "text" | "notes" | "notes_table"> {
  /** The position of the slide, from 1 to `total`. */
  number: number;
  total: number;
  /** How the slide draws traced requests, unless it shows clusters. */
  network?: CheckedNetworkPicture | null;
  /** Each panel has `traces` if the slide has `network`, and otherwise `run`. */
  panels: { title: string; run?: Run; traces?: NetworkRun }[];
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
