// A student's place and answers in a lesson.

/** @import { LessonResponse } from "#json" */
/** @import { Answers } from "#lesson/types.d.ts" */
/** @typedef {{ step: number, answers: Answers, hasRun: boolean }} ProgressState */

/** @type {ProgressState} */
const START = { step: 0, answers: [], hasRun: false };

/** The progress in one lesson, which lasts until a reload. */
export class LessonProgress {
  state = START;

  /** @param {Partial<ProgressState>} changes */
  update(changes) {
    this.state = { ...this.state, ...changes };
  }

  reset() {
    this.update(START);
  }
}

/** Progress that the browser keeps across reloads, unless it denies access to its storage. */
export class StoredProgress extends LessonProgress {
  #key;

  /** @param {LessonResponse} lesson */
  constructor({ name, version, seed }) {
    super();
    // The seed identifies the student, and determines the letters of the choices.
    this.#key = `schism lesson ${name} ${version} ${seed}`;
    try {
      this.state = { ...START, ...JSON.parse(localStorage.getItem(this.#key)) };
    } catch (error) {
      console.warn("Cannot load the answers:", error);
    }
  }

  /** @param {Partial<ProgressState>} changes */
  update(changes) {
    super.update(changes);
    try {
      localStorage.setItem(this.#key, JSON.stringify(this.state));
    } catch (error) {
      console.warn("Cannot store the answers:", error);
    }
  }
}
