// The order of a story's steps. Does not touch the DOM.

/** @import { LessonResponse } from "#json" */
/** @import { Answers, Chapter, Outcome, Step } from "#lesson/types.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */

/** The length above which a paragraph of the background is divided between steps. */
const MAX_STEP_WORDS = 55;

/**
 * Returns the introductory slides, and then the background beside the last of them.
 * @param {LessonResponse} lesson
 * @param {Slide[]} introduction
 * @returns {Chapter}
 */
export function introductionChapter({ background }, introduction) {
  /** @type {Step[]} */
  const steps = introduction.map((slide) => ({ kind: "slide", slide }));
  for (const text of background.flatMap(divideParagraph)) {
    steps.push({ kind: "background", slide: introduction.at(-1), text });
  }
  return { name: "Introduction", steps };
}

/**
 * @param {LessonResponse} lesson
 * @param {Slide[]} introduction
 * @returns {Chapter}
 */
export function predictionChapter({ questions }, introduction) {
  const slide = introduction.at(-1);
  return { name: "Prediction", steps: questions.map((_, index) => ({ kind: "question", slide, index })) };
}

/**
 * Returns the steps that replace the questions after the run.
 *
 * A graded answer follows the slide that asks its question, or else the last slide, because it may discuss the fix.
 * Only the last slide and the takeaway show `latest`, the run with the sliders' values.
 * @param {LessonResponse} lesson
 * @param {{ answers: Answers, original: Outcome, latest: Outcome }} state
 * @returns {Chapter}
 */
export function resultsChapter({ questions, presentation }, { answers, original, latest }) {
  const introductionLength = presentation.slides.length;
  const slides = original.slides.slice(introductionLength);
  const lastSlide = original.slides.at(-1);

  /** @type {Step[]} */
  const answerSteps = [];
  for (const [index, { prompt }] of questions.entries()) {
    const asking = slides.find(({ heading }) => heading === prompt);
    if (answers[index]) answerSteps.push({ kind: "answer", slide: asking ?? lastSlide, index });
  }
  /** @param {Slide} slide */
  const answersAfter = (slide) => answerSteps.filter((step) => step.slide === slide);

  /** @type {Step[]} */
  const steps = [];
  if (original.results.file) steps.push({ kind: "submission", slide: original.slides[introductionLength - 1] });
  for (const slide of slides.slice(0, -1)) steps.push({ kind: "slide", slide }, ...answersAfter(slide));
  if (slides.length) steps.push({ kind: "comparison", slide: latest.slides.at(-1) });
  steps.push(...answersAfter(lastSlide));
  steps.push({ kind: "takeaway", slide: latest.slides.at(-1) });
  return { name: "Results", steps };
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
