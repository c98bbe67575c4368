// A student's graded answers. The engine decides which answers are accepted, so that a recorded response can grade.
import { attachUnits } from "#lesson/text.mjs";
import { choiceLetter } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { OpenQuestion, Solution, SubmissionFile } from "#json" */
/** @import { Answers } from "#lesson/types.d.ts" */

/**
 * @param {Solution} solution
 * @param {string} answer
 */
export function isCorrect({ accepted }, answer) {
  switch (accepted.kind) {
    case "letters":
      return accepted.letters.includes(answer);
    case "range":
      return accepted.min <= Number(answer) && Number(answer) <= accepted.max;
    case "nothing":
      return false;
  }
}

/**
 * Returns a text such as "2 of 3 correct", or null if no question was answered.
 * @param {Solution[]} solutions
 * @param {Answers} answers
 */
export function formatScore(solutions, answers) {
  if (!answers.some(Boolean)) return null;
  const correct = solutions.filter((solution, index) => answers[index] && isCorrect(solution, answers[index]));
  return `${correct.length} of ${solutions.length} correct`;
}

/**
 * Renders the verdict on the answer to the question at `index`, with its explanation.
 * @param {OpenQuestion} question
 * @param {Solution} solution
 * @param {string} answer
 * @param {number} index
 */
export function renderGradedAnswer(question, solution, answer, index) {
  const verdict = isCorrect(solution, answer) ? "correct" : "incorrect";
  const explain = question.choices.length ? explainChoices : explainNumber;
  return [
    buildElement("h2", { class: verdict }, `Your answer to question ${index + 1} is ${verdict}`),
    buildElement("p", { class: "prompt" }, question.prompt),
    ...explain(question, solution, answer),
  ];
}

/**
 * @param {OpenQuestion} question
 * @param {Solution} solution
 * @param {string} answer
 */
function explainNumber({ unit }, { text, explanation }, answer) {
  const given = `${answer} ${unit}`.trim();
  return [
    buildElement("p", {}, buildElement("b", {}, attachUnits(`You predicted ${given}. The answer is ${text}.`))),
    buildElement("p", {}, attachUnits(explanation)),
  ];
}

/**
 * Explains the student's choice and the correct one. The others are folded.
 * @param {OpenQuestion} question
 * @param {Solution} solution
 * @param {string} answer
 */
function explainChoices({ choices }, solution, answer) {
  /** @type {HTMLElement[]} */
  const shown = [];
  /** @type {HTMLElement[]} */
  const others = [];
  for (const [index, text] of choices.entries()) {
    const letter = choiceLetter(index);
    /** @param {string} prefix */
    const render = (prefix) =>
      buildElement(
        "p",
        { class: `reason ${isCorrect(solution, letter) ? "correct" : "incorrect"}` },
        buildElement("b", {}, `${prefix}${letter}) ${text}`),
        attachUnits(solution.reasons[index]),
      );

    if (letter === answer) shown.unshift(render("You chose "));
    else if (isCorrect(solution, letter)) shown.push(render("The answer is "));
    else others.push(render(""));
  }

  if (others.length) shown.push(buildElement("details", {}, buildElement("summary", {}, "The other choices"), others));
  return shown;
}

/**
 * Renders a download link for the submission, which is identical to the file that the `lesson` command writes.
 * @param {SubmissionFile} file
 */
export function renderSubmissionLink({ name, text }) {
  const href = `data:application/json,${encodeURIComponent(text)}`;
  return buildElement("p", {}, buildElement("a", { href, download: name, id: "handin" }, `Save ${name}`));
}
