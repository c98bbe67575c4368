// A lesson as the story uses it.

import type { AnswerResponse, ResultsResponse, RunProgress } from "#json";
import type { Slide } from "#slides/types.d.ts";

/** The values of parameters, by name. */
export type ParameterValues = Record<string, number>;

/** One entry per question, which is null or missing if the question is unanswered. */
export type Answers = (string | null)[];

export type ProgressListener = (progress: RunProgress) => void;

/** The response that follows the questions. It has a `file` only for a student with an ID. */
export type Results = ResultsResponse & Partial<Pick<AnswerResponse, "file">>;

/** The results of a lesson with their decoded slides. */
export interface Outcome {
  results: Results;
  slides: Slide[];
}

/** What a story needs from the page that shows it. */
export interface StoryHost {
  loadResults(answers: Answers, onProgress: ProgressListener): Promise<Results>;
  /** Controls that are shown beside the title. */
  tools: HTMLElement[];
  /** Absent in a file, which has neither an engine nor other lessons. */
  site?: StorySite;
}

export interface StorySite {
  /** Runs the lesson with other values of its sliders. */
  rerun(changes: ParameterValues, onProgress: ProgressListener): Promise<Results>;
  /** Stops the engine's pending requests. */
  stop(): void;
  /** Returns the changes that the page's address has. */
  loadChanges(): ParameterValues;
  storeChanges(changes: ParameterValues): void;
  linkTo(lesson: string): string;
}

/** One screen of a story. `slide` is its picture, which a lesson without slides lacks. */
export type Step = { slide: Slide | undefined } & (
  | { kind: "slide" }
  | { kind: "background"; text: string }
  | { kind: "question"; index: number }
  | { kind: "submission" }
  | { kind: "answer"; index: number }
  /** The last slide, which the sliders change. */
  | { kind: "comparison" }
  | { kind: "takeaway" }
);

/** Consecutive steps that are counted together. */
export interface Chapter {
  name: string;
  steps: Step[];
}
