// The sliders that change a lesson's parameters, and the command that does the same.
import { buildElement } from "#viewer/elements.mjs";

/** @import { ResultsResponse, Slider } from "#json" */
/** @import { ParameterValues } from "#lesson/types.d.ts" */

/**
 * Renders the command that shows `results`, or the run with `changes` to their sliders.
 * @param {ResultsResponse} results
 * @param {ParameterValues} [changes]
 */
export function renderCommand({ command, sliders }, changes = {}) {
  const options = sliders.map(({ parameter, value }) => `--set ${parameter}=${changes[parameter] ?? value}`);
  const parts = [...command.split(/ (?=--)/), ...options].map((part) => buildElement("span", {}, part));
  return buildElement("code", {}, parts.flatMap((part) => [" ", part]).slice(1));
}

/** A lesson's sliders. Their `changes` are the values that differ from those of the original run. */
export class SliderPanel {
  /** @type {ParameterValues} */
  changes = {};
  #command = buildElement("span");
  #reset = buildElement("button", { type: "button" }, "Reset");
  #results;
  #controls;

  /**
   * @param {ResultsResponse} results The original run.
   * @param {(() => void) | undefined} rerun Called when a slider is released or reset. A file has none.
   */
  constructor(results, rerun) {
    this.#results = results;
    this.#controls = results.sliders.map(createControl);

    for (const { slider, input } of this.#controls) {
      input.oninput = () => this.show({ ...this.changes, [slider.parameter]: input.valueAsNumber });
      input.onchange = rerun;
    }
    this.#reset.onclick = () => {
      this.show({});
      // The button is now disabled, and would lose the focus.
      this.#controls[0].input.focus();
      rerun?.();
    };

    const hint = rerun ? "In a terminal: " : "This file cannot run the lesson. To see these values, run: ";
    this.element = buildElement(
      "fieldset",
      { class: rerun ? "sliders" : "sliders offline", "aria-label": "Parameters" },
      this.#controls.map(({ element }) => element),
      buildElement("p", { class: "command" }, hint, this.#command),
      this.#reset,
    );
    this.show({});
  }

  /**
   * Moves the sliders, without running the lesson. Ignores parameters that have no slider.
   * @param {ParameterValues} changes
   */
  show(changes) {
    this.changes = {};
    for (const { slider, input, output } of this.#controls) {
      const value = changes[slider.parameter] ?? slider.value;
      if (value !== slider.value) this.changes[slider.parameter] = value;

      input.value = String(value);
      output.textContent = `${value.toLocaleString("en-US", { maximumFractionDigits: 6 })} ${slider.unit}`.trim();
      input.ariaValueText = output.textContent;
    }

    this.#command.replaceChildren(renderCommand(this.#results, this.changes));
    this.#reset.disabled = Object.keys(this.changes).length === 0;
  }
}

/** @param {Slider} slider */
function createControl(slider) {
  const { label, min, max, step } = slider;
  const input = buildElement("input", { type: "range", min, max, step });
  // The input announces its value.
  const output = buildElement("b", { "aria-hidden": "true" });
  const element = buildElement("label", {}, buildElement("span", {}, label), output, input);
  return { slider, input, output, element };
}
