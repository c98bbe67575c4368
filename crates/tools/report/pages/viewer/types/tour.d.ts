// The guided tour.

import type { Layer } from "#json";
import type { Claim, ClaimKind, FrameOptions } from "#viewer/types/cluster.d.ts";
import type { Interval, Run } from "#viewer/types/model.d.ts";

/** Something that may happen in a run, and how the tour shows it. */
export interface TourTopic {
  title: string;
  /** The general point. The claims say what happens in each system. */
  text: string;
  /** Returns the times at which a run shows the topic, given those of the main fault and of the latest stop so far. */
  findTimes(run: Run, faultAt: number, latest: number): number[];
  /** The caption of each system is a claim of the first of these kinds that applies. */
  kinds: ClaimKind[];
  layers: Layer[];
  /** What is not dimmed: the subjects of the claims, their sides of a partition, or (by default) everything. */
  focus?: "subjects" | "sides";
  /** Whether the topic is only about the nodes. */
  hidesRequests?: boolean;
  /** Messages stay as arrows for this many milliseconds. */
  arrowsMs?: number;
}

/** A topic at a time. The interval is the range of the timelines. */
export interface TourStop extends Interval {
  title: string;
  text: string;
  t: number;
  /** One for each run. */
  panels: TourPanel[];
  /** The ID of the operation to select in the timelines. */
  operation: number | null;
}

/** What a stop shows of one run. Without a claim, the stop is not about this run. */
export interface TourPanel extends Pick<FrameOptions, "layers" | "focus" | "since" | "hidesRequests"> {
  claim: Claim | undefined;
}
