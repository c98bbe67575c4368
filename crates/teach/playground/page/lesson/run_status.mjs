// The progress of the run that a story waits for, with a button that cancels it.
import { buildElement } from "#viewer/elements.mjs";

/** @import { RunProgress } from "#json" */
/** @import { ProgressListener } from "#lesson/types.d.ts" */

/** Shows one run at a time, or the reason why the last one has no result. */
export class RunStatus {
  #text = buildElement("span", { role: "status" });
  #bar = buildElement("progress", { "aria-label": "Runs done" });
  #cancel = buildElement("button", { type: "button", onclick: () => this.cancel() }, "Cancel");
  #running = buildElement("p", { class: "running", hidden: true }, this.#bar, this.#text, this.#cancel);
  #problem = buildElement("p", { class: "note problem", role: "alert", hidden: true });
  element = buildElement("div", { class: "run-status" }, this.#running, this.#problem);

  /** @type {AbortController | null} */
  #current = null;
  #stopEngine;

  /** @param {() => void} stopEngine */
  constructor(stopEngine) {
    this.#stopEngine = stopEngine;
  }

  get isRunning() {
    return this.#current !== null;
  }

  /**
   * Cancels the current run and starts `run`. Returns its result, or null if it fails or is cancelled.
   * @template Result
   * @param {(onProgress: ProgressListener) => Promise<Result>} run
   */
  async track(run) {
    this.cancel();
    this.#current = new AbortController();
    const { signal } = this.#current;

    this.showProblem(null);
    this.#bar.removeAttribute("value");
    this.#text.textContent = "Starting the simulation";
    this.#running.hidden = false;

    try {
      const result = await run((progress) => {
        if (!signal.aborted) this.#showProgress(progress);
      });
      return signal.aborted ? null : result;
    } catch (error) {
      if (!signal.aborted) this.showProblem(error.message);
      return null;
    } finally {
      if (!signal.aborted) this.#finish();
    }
  }

  cancel() {
    // An idle WebAssembly engine would have to load again.
    if (!this.isRunning) return;

    this.#current.abort();
    this.#finish();
    this.#stopEngine();
  }

  /** @param {string | null} message */
  showProblem(message) {
    this.#problem.hidden = !message;
    this.#problem.textContent = message;
  }

  /** @param {RunProgress} progress */
  #showProgress({ done, total }) {
    this.#bar.max = total;
    this.#bar.value = done;
    this.#text.textContent = `${done} of ${total} runs done`;
  }

  #finish() {
    this.#current = null;
    this.#running.hidden = true;
  }
}
