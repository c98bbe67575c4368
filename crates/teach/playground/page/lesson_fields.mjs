// The inputs with which a student answers a lesson's questions.
import { createElement } from "#viewer/elements.mjs";
import { CHOICE_LETTERS } from "./lesson_text.mjs";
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
 * @param {OpenQuestion} question
 * @param {number} at
 * @param {string | null} answer
 */
function choiceField({ prompt, choices }, at, answer) {
  const inputs = choices.map((_, number) =>
    createElement("input", { type: "radio", name: `question-${at}`, value: CHOICE_LETTERS[number] }),
  );
  for (const input of inputs) input.checked = input.value === answer;

  const lines = choices.map((text, number) =>
    createElement(
      "label",
      { className: "choice" },
      inputs[number],
      createElement("span", { textContent: `${CHOICE_LETTERS[number]}) ${text}` }),
    ),
  );
  return {
    element: createElement(
      "fieldset",
      {},
      createElement("legend", { textContent: `Question ${at + 1}` }),
      createElement("p", { textContent: prompt }),
      ...lines,
    ),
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
  const slider = createElement("input", {
    type: "range",
    min: "0",
    max: "1000",
    step: unit === "%" ? "10" : "1",
    value: "500",
    className: "untouched",
  });
  const number = createElement("input", { type: "number", min: "0", step: "any", id: `number-${at}` });
  if (unit === "%") number.max = "100";
  slider.setAttribute("aria-label", `Your answer to question ${at + 1}`);
  slider.setAttribute("aria-valuetext", "no prediction yet");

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

  return {
    element: createElement(
      "fieldset",
      {},
      createElement("legend", { textContent: `Question ${at + 1}` }),
      createElement("p", { textContent: prompt }),
      createElement(
        "div",
        { className: "amount" },
        slider,
        createElement("label", { htmlFor: number.id }, number, ` ${unit}`),
      ),
    ),
    read: () => (number.value.trim() === "" ? null : number.value.trim()),
    focus: () => number.focus(),
  };
}
