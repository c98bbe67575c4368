// A lesson after it is answered: the submission, the slides, the grades and the measurements.
import { renderClaims, renderEvidenceChart } from "#report/evidence_charts.mjs";
import { renderRequestChart } from "#report/request_chart.mjs";
import { choiceLetter, decodeSlides } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { renderAnsweredSlides } from "./lesson_slides.mjs";
import { renderBullets, renderParagraphs, renderRequestChartHelp } from "./lesson_text.mjs";

/** @import { AnswerResponse, GradedAnswer, LessonResponse, OpenQuestion } from "#json" */

/**
 * Renders the results of a lesson.
 * @param {LessonResponse} lesson
 * @param {AnswerResponse} review
 */
export async function renderResults({ questions }, review) {
  const slides = await decodeSlides(review.presentation);

  return buildElement(
    "section",
    { id: "outcome", tabindex: -1, "aria-label": "Results", "data-digest": review.digest },
    buildElement("h3", {}, `Results: ${review.score} of ${review.grades.length} correct`),
    renderSubmission(review),
    slides.length ? renderAnsweredSlides(slides) : null,
    renderParagraphs(review.presentation.notices),
    review.grades.map((grade, at) => renderGradedQuestion(questions[at], grade, review.reasons[at], at)),
    buildElement(
      "section",
      { class: "moral text" },
      buildElement("h3", {}, "Key points"),
      renderParagraphs(review.takeaway),
    ),
    renderMeasurements(review),
    renderVariants(review),
    buildElement("h3", {}, "Assumptions"),
    renderBullets(review.assumptions),
    buildElement("h3", {}, "Modelled rather than executed"),
    renderBullets(review.modelled),
    renderCommand(review),
  );
}

/**
 * Renders a download link for the submission, which is identical to the file that the `lesson` command writes.
 * @param {AnswerResponse} review
 */
function renderSubmission({ file }) {
  if (!file) return buildElement("p", { class: "faint" }, "Without a student ID, there is nothing to hand in.");

  const href = URL.createObjectURL(new Blob([file.text], { type: "application/json" }));
  return buildElement(
    "p",
    { class: "handin row" },
    buildElement("a", { href, download: file.name, id: "handin" }, `Save ${file.name}`),
    "Your teacher does not have your answers yet. Save this file and hand it in.",
  );
}

/** @param {AnswerResponse} review */
function renderMeasurements({ asked_about, grades, claims, variants }) {
  const predictions = asked_about.flatMap((about, at) =>
    about ? [{ claim: about[0], variant: about[1], value: Number(grades[at].answer) }] : [],
  );
  const summary = buildElement("summary", {}, "All measurements, compared with the model's predictions");
  return buildElement("details", { id: "claims" }, summary, renderClaims(claims, variants, predictions));
}

/** @param {AnswerResponse} review */
function renderVariants(review) {
  const charts = review.variants.map(({ name, description, evidence }) =>
    buildElement(
      "details",
      {},
      buildElement("summary", {}, `${name}: ${description}`),
      evidence.map(renderEvidenceChart),
    ),
  );
  return [
    buildElement("h3", {}, "Trace one request"),
    ...renderVariantRequests(review),
    buildElement("h3", {}, "Evidence for each variant"),
    ...charts,
  ];
}

/** @param {AnswerResponse} review */
function renderCommand({ command, seed, target, digest }) {
  return buildElement(
    "p",
    { class: "faint" },
    "On the command line: ",
    buildElement("code", {}, command),
    `. Seed ${seed}, target ${target}, digest `,
    buildElement("code", {}, digest),
    ".",
  );
}

/**
 * Renders the request chart of one variant at a time, with a menu to select the variant.
 * @param {AnswerResponse} review
 */
function renderVariantRequests({ variants, until_us }) {
  const container = buildElement("div");
  const menu = buildElement(
    "select",
    { id: "variant" },
    variants.map(({ name }) => buildElement("option", {}, name)),
  );
  const showSelected = () => container.replaceChildren(renderRequestChart(variants[menu.selectedIndex], until_us));
  menu.onchange = showSelected;
  showSelected();

  return [renderRequestChartHelp(), buildElement("p", {}, buildElement("label", {}, "Requests of ", menu)), container];
}

/**
 * @param {OpenQuestion} question
 * @param {GradedAnswer} grade
 * @param {string[]} reasons
 * @param {number} at
 */
function renderGradedQuestion({ prompt, choices, unit }, grade, reasons, at) {
  const explanation = choices.length ? [] : [buildElement("p", {}, grade.explanation)];
  const lines = reasons.map((reason, number) => {
    const letter = choiceLetter(number);
    const mark = [];
    if (letter === grade.solution) mark.push("correct");
    if (letter === grade.answer) mark.push("your choice");
    const label = mark.length ? `${letter}) (${mark.join(", ")}) ` : `${letter}) `;
    return buildElement(
      "p",
      {},
      buildElement("b", {}, label),
      `${choices[number]}. `,
      buildElement("span", { class: "faint" }, reason),
    );
  });
  const verdict = grade.is_approximate ? "within tolerance" : grade.is_correct ? "correct" : "incorrect";
  return buildElement(
    "div",
    { class: `marked${grade.is_correct ? " right" : ""}` },
    buildElement(
      "p",
      {},
      buildElement(
        "b",
        {},
        `Question ${at + 1}: you answered ${`${grade.answer} ${unit}`.trim()}, which is ${verdict}.${grade.answer === grade.solution ? "" : ` The answer is ${grade.solution}.`}`,
      ),
    ),
    buildElement("p", {}, prompt),
    explanation,
    lines,
  );
}
