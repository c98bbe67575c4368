// The inputs with which a student answers a lesson's questions.
import { renderChoice } from "#lesson/text.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { OpenQuestion } from "#json" */

/**
 * Creates the field of the question at index `at`, with an earlier `answer`. `read` returns null while it is empty, and
 * `findProblem` returns why its answer cannot be accepted, if there is a reason.
 * @param {OpenQuestion} question
 * @param {number} at
 * @param {string | null} answer
 */
export function createField(question, at, answer) {
  const field = question.choices.length ? choiceField(question, at, answer) : numberField(question, at, answer);
  const findProblem = () => {
    if (field.read() === null) return "Answer this question first. The simulation runs after your last prediction.";
    return [...field.element.querySelectorAll("input")].find(({ validity }) => !validity.valid)?.validationMessage;
  };
  return { ...field, findProblem };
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

/**
 * The range of a logarithmic slider, in powers of ten. All questions use the same range, so that the slider does not
 * reveal the magnitude of the answer.
 */
const SLIDER_DECADES = { lowest: -1, count: 6 };

/**
 * Converts a slider position (0 to 1000) to a value. Percentages are linear; other units are logarithmic.
 * @param {string} unit
 * @param {number} position
 */
export function sliderToValue(unit, position) {
  if (unit === "%") return position / 10;

  const exponent = SLIDER_DECADES.lowest + (SLIDER_DECADES.count * position) / 1000;
  return Number((10 ** exponent).toPrecision(2));
}

/**
 * Converts a value to a slider position (0 to 1000). The inverse of `sliderToValue`.
 * @param {string} unit
 * @param {number} value
 */
export function valueToSlider(unit, value) {
  const exponent = Math.log10(Math.max(value, 10 ** SLIDER_DECADES.lowest));
  const position = unit === "%" ? value * 10 : ((exponent - SLIDER_DECADES.lowest) / SLIDER_DECADES.count) * 1000;
  return Math.round(Math.min(1000, Math.max(0, position)));
}
