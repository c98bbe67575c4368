// A student's place and answers in a lesson, which the browser keeps across reloads.

/** @import { LessonResponse } from "#json" */
/** @typedef {{ step: number, answers: (string | null)[], isAnswered: boolean }} ProgressState */

/** @type {ProgressState} */
const START = { step: 0, answers: [], isAnswered: false };

/** The progress in one lesson. If the browser denies access to its storage, it lasts only until a reload. */
export class LessonProgress {
  #key;
  state = START;

  /** @param {LessonResponse} lesson */
  constructor({ name, version, seed }) {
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
    this.state = { ...this.state, ...changes };
    try {
      localStorage.setItem(this.#key, JSON.stringify(this.state));
    } catch (error) {
      console.warn("Cannot store the answers:", error);
    }
  }

  reset() {
    this.update(START);
  }
}
