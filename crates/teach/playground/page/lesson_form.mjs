// A lesson before it is answered: its introduction and its questions, one step at a time, beside a picture or evidence.
import { renderEvidenceChart } from "#report/evidence_charts.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { renderLessonDiagram } from "./lesson_diagram.mjs";
import { createField } from "./lesson_fields.mjs";
import { createLessonPlayer, renderSlideText } from "./lesson_slides.mjs";
import { renderParagraphs } from "./lesson_text.mjs";

/** @import { LessonResponse, NetworkDiagram } from "#json" */
/** @import { Slide } from "#slides/types.d.ts" */
/** @import { LessonProgress } from "./lesson_progress.mjs" */
/** @typedef {{ submit: (answers: string[]) => Promise<void>, stop: () => void }} Grader */

/** The length above which a paragraph of the background is divided between steps. */
const MAX_STEP_WORDS = 55;

/**
 * Renders the form at the step that `progress` has reached. Its last step passes the answers to `grader`.
 * @param {LessonResponse} lesson
 * @param {Slide[]} slides
 * @param {LessonProgress} progress
 * @param {Grader} grader
 */
export function renderLessonForm(lesson, slides, progress, grader) {
  const introduction = [
    ...slides.map(renderSlideText),
    ...renderParagraphs(lesson.background.flatMap(divideParagraph)),
  ];
  const fields = lesson.questions.map((question, at) => createField(question, at, progress.state.answers[at] ?? null));
  const steps = [...introduction, ...fields.map(({ element }) => element)];
  const lastStep = steps.length - 1;

  const player = createLessonPlayer(slides, steps.length, { back: () => move(-1), next: () => form.requestSubmit() });
  const parts = buildCard(player.bar.element, renderReminder(lesson, slides));
  const form = buildElement(
    "form",
    { class: "predict steps", novalidate: true },
    parts.card,
    player.pictures ?? renderEvidence(lesson),
  );

  /** @param {number} step */
  const show = (step) => {
    progress.update({ step });
    player.show(step);
    parts.step.replaceChildren(steps[step]);
    player.bar.next.textContent = step === lastStep ? "Run" : "Next";
    parts.reminder.hidden = step < introduction.length;
    showError(parts, null);
  };
  /** @param {number} distance */
  const move = (distance) => {
    show(progress.state.step + distance);
    parts.step.scrollIntoView({ block: "nearest" });
    // The keyboard continues with the inputs of a question.
    if (progress.state.step >= introduction.length) parts.step.focus();
  };

  parts.stop.onclick = grader.stop;
  form.oninput = () => progress.update({ answers: fields.map((field) => field.read()) });
  form.onsubmit = (event) => {
    event.preventDefault();
    const { step, answers } = progress.state;
    const field = fields[step - introduction.length];
    const problem = field && findProblem(field);

    if (problem) {
      showError(parts, problem);
      field.focus();
    } else if (step < lastStep) {
      move(1);
    } else {
      submitAnswers(parts, answers, grader);
    }
  };

  show(Math.min(progress.state.step, lastStep));
  return form;
}

/**
 * Divides a paragraph between its sentences.
 * @param {string} paragraph
 */
function divideParagraph(paragraph) {
  const [first, ...sentences] = paragraph.split(/(?<=[.?]) /);
  const passages = [first];
  for (const sentence of sentences) {
    const longer = `${passages.at(-1)} ${sentence}`;
    if (longer.split(" ").length <= MAX_STEP_WORDS) passages[passages.length - 1] = longer;
    else passages.push(sentence);
  }
  return passages;
}

/**
 * Builds the part of the form that has the current step and the buttons.
 * @param {HTMLElement} controls
 * @param {HTMLElement} reminder
 */
function buildCard(controls, reminder) {
  const step = buildElement("div", { class: "step", tabindex: -1, "aria-live": "polite" });
  // Without a submit button, Enter does nothing in a choice.
  const submit = buildElement("button", { type: "submit", hidden: true });
  const inputs = buildElement("fieldset", {}, step, controls, submit);

  const stop = buildElement("button", { type: "button", hidden: true }, "Stop");
  const status = buildElement("span", { role: "status" });
  const error = buildElement("p", { class: "note bad", role: "alert" });
  const card = buildElement("div", {}, inputs, buildElement("div", {}, status, " ", stop), error, reminder);
  return { card, inputs, step, stop, status, error, reminder };
}

/**
 * Returns why a field's answer cannot be accepted, if there is a reason.
 * @param {ReturnType<typeof createField>} field
 */
function findProblem({ element, read }) {
  if (read() === null) return "Answer this question first. The simulation runs after your last prediction.";
  return [...element.querySelectorAll("input")].find(({ validity }) => !validity.valid)?.validationMessage;
}

/**
 * @param {ReturnType<typeof buildCard>} parts
 * @param {string | null} message
 */
function showError({ error }, message) {
  error.hidden = !message;
  error.textContent = message;
}

/**
 * @param {ReturnType<typeof buildCard>} parts
 * @param {string[]} answers
 * @param {Grader} grader
 */
async function submitAnswers(parts, answers, grader) {
  showError(parts, null);
  parts.inputs.disabled = true;
  parts.stop.hidden = false;
  parts.status.textContent = "Running every variant \u2026";

  try {
    await grader.submit(answers);
  } catch (error) {
    const isStopped = error.name === "AbortError";
    parts.inputs.disabled = false;
    parts.stop.hidden = true;
    parts.status.textContent = isStopped ? "Stopped." : "";
    showError(parts, isStopped ? null : error.message);
  }
}

/**
 * Renders what a student may need to look up during a question.
 * @param {LessonResponse} lesson
 * @param {Slide[]} slides
 */
function renderReminder({ background, evidence }, slides) {
  const summary = buildElement("summary", {}, "Read the background again");
  const details = buildElement("details", {}, summary, slides.map(renderSlideText), renderParagraphs(background));
  if (!slides.length) return details;

  details.append(...evidence.map(renderEvidenceChart));
  const note = "The picture is paused before the changes that the question describes.";
  return buildElement("div", {}, buildElement("p", { class: "faint" }, note), details);
}

/** @param {LessonResponse} lesson */
function renderEvidence({ evidence, diagrams }) {
  return buildElement(
    "section",
    { class: "stage", "aria-label": "Evidence" },
    evidence.map(renderEvidenceChart),
    renderDiagrams(diagrams),
  );
}

/**
 * Renders the section with the lesson's network diagrams, if it has any.
 * @param {NetworkDiagram[]} diagrams
 */
function renderDiagrams(diagrams) {
  if (!diagrams.length) return [];
  /** @param {NetworkDiagram} diagram */
  const figure = (diagram) =>
    buildElement("figure", {}, buildElement("figcaption", {}, diagram.title), renderLessonDiagram(diagram));
  return [
    buildElement(
      "section",
      {},
      buildElement("h3", {}, "Topology"),
      buildElement("div", { class: "diagrams" }, diagrams.map(figure)),
    ),
  ];
}
