// The inputs with which a student answers a lesson's questions.
import { buildElement } from "#viewer/elements.mjs";
import { renderChoice } from "./lesson_text.mjs";
import { sliderToValue, valueToSlider } from "./lesson_url.mjs";

/** @import { OpenQuestion } from "#json" */

/**
 * Creates the field of the question at index `at`, with an earlier `answer`. `read` returns null while it is empty.
 * @param {OpenQuestion} question
 * @param {number} at
 * @param {string | null} answer
 */
export function createField(question, at, answer) {
  return question.choices.length ? choiceField(question, at, answer) : numberField(question, at, answer);
}

/**
 * @param {string} prompt
 * @param {number} at
 * @param {HTMLElement[]} inputs
 */
function renderQuestion(prompt, at, inputs) {
  const legend = buildElement("legend", {}, `Question ${at + 1}`);
  return buildElement("fieldset", {}, legend, buildElement("p", {}, prompt), inputs);
}

/**
 * @param {OpenQuestion} question
 * @param {number} at
 * @param {string | null} answer
 */
function choiceField({ prompt, choices }, at, answer) {
  const lines = choices.map((text, index) => renderChoice(`question-${at}`, text, index, answer));
  const inputs = lines.map((line) => line.querySelector("input"));
  return {
    element: renderQuestion(prompt, at, lines),
    read: () => inputs.find(({ checked }) => checked)?.value ?? null,
    focus: () => inputs[0].focus(),
  };
}

/**
 * @param {OpenQuestion} question
 * @param {number} at
 * @param {string | null} answer
 */
function numberField({ prompt, unit }, at, answer) {
  const slider = buildElement("input", {
    type: "range",
    min: "0",
    max: "1000",
    step: unit === "%" ? "10" : "1",
    value: "500",
    class: "untouched",
    "aria-label": `Your answer to question ${at + 1}`,
    "aria-valuetext": "no prediction yet",
  });
  const number = buildElement("input", { type: "number", min: "0", step: "any", id: `number-${at}` });
  if (unit === "%") number.max = "100";

  /** @param {string} value */
  const announce = (value) => {
    slider.classList.remove("untouched");
    slider.setAttribute("aria-valuetext", `${value} ${unit}`.trim());
  };
  slider.oninput = () => {
    number.value = String(sliderToValue(unit, Number(slider.value)));
    announce(number.value);
  };
  const moveSlider = () => {
    if (number.value !== "") {
      slider.value = String(valueToSlider(unit, Number(number.value)));
      announce(number.value);
    }
  };
  number.oninput = moveSlider;
  number.value = answer ?? "";
  moveSlider();

  const label = buildElement("label", {}, number, ` ${unit}`);
  return {
    element: renderQuestion(prompt, at, [buildElement("div", { class: "amount" }, slider, label)]),
    read: () => (number.value.trim() === "" ? null : number.value.trim()),
    focus: () => number.focus(),
  };
}
