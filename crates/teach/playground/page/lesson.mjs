// The lesson pages: background, evidence, the student's prediction, and then the results. `#lessons` lists the lessons
// and `#lesson=retry-storm` opens one. `&student=ID` derives the seed from an ID and enables the answer file.
// `#case=NAME` opens a case.

import { decodeSlides } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatCount } from "#viewer/format.mjs";
import { renderCase } from "./case.mjs";
import { setUpCopyButton } from "./copy_link.mjs";
import { throwIfRefused } from "./engine.mjs";
import { renderLessonForm } from "./lesson_form.mjs";
import { LessonProgress } from "./lesson_progress.mjs";
import { renderResults } from "./lesson_results.mjs";
import { closeRaftView } from "./lesson_slides.mjs";
import { renderParagraphs } from "./lesson_text.mjs";
import {
  buildLessonRequest,
  isLessonHash,
  parseCaseHash,
  parseLessonHash,
  toCaseHash,
  toLessonHash,
} from "./lesson_url.mjs";

/** @import { LessonList, LessonRequest, LessonResponse } from "#json" */
/** @import { Slide } from "#slides/types.d.ts" */
/** @import { CaseProgress, Engine } from "./types/engine.d.ts" */

const LESSONS_INTRODUCTION =
  "Each lesson describes an incident and shows what an on-call engineer would see. Predict the outcome, then run the simulation.";
const CASES_INTRODUCTION =
  "Each case starts with a symptom. Gather evidence within a time budget, name the cause, then choose a fix and run it.";

/** @type {Engine} */
let engine;
/** @type {HTMLElement} */
let main;
/**
 * The URL fragment being shown. Responses for an earlier fragment are ignored.
 * @type {string}
 */
let currentHash;

/**
 * Replaces the playground with the lesson pages. `engineLocation` describes where `lessonEngine` runs.
 * @param {Engine} lessonEngine
 * @param {string} engineLocation
 */
export async function startLessons(lessonEngine, engineLocation) {
  engine = lessonEngine;
  main = buildElement("main", { class: "lesson", id: "lesson" });
  const listLink = buildElement("a", { href: "#lessons" }, "All lessons");
  const playgroundLink = buildElement("a", { href: "#" }, "Playground");
  const header = buildElement(
    "header",
    {},
    buildElement("h1", {}, "schism lessons"),
    buildElement("nav", { "aria-label": "Site navigation" }, listLink, " \u00b7 ", playgroundLink),
    setUpCopyButton(buildElement("button"), () => location.hash.replace(/&student=[^&]*/, "")),
    buildElement("p", { class: "faint" }, `Simulations run ${engineLocation}. No data is sent elsewhere.`),
  );

  document.body.replaceChildren(
    buildElement("a", { class: "skip", href: "#lesson", onclick: skipToLesson }, "Skip to the lesson"),
    header,
    main,
  );

  await Promise.all(["page/waterfall.css", "report/charts.css", "lesson.css"].map(loadStylesheet));
  addEventListener("hashchange", () => isLessonHash(location.hash) && render());
  await render();
}

/**
 * Handles the skip link without changing the URL fragment, which identifies the lesson.
 * @param {Event} event
 */
function skipToLesson(event) {
  event.preventDefault();
  main.tabIndex = -1;
  main.focus();
}

/** @param {string} href */
const loadStylesheet = (href) =>
  new Promise((loaded) => {
    document.head.append(buildElement("link", { rel: "stylesheet", href, onload: loaded, onerror: loaded }));
  });

async function render() {
  const hash = location.hash;
  const params = parseLessonHash(location.hash);
  const progress = parseCaseHash(location.hash);
  currentHash = hash;
  closeRaftView();
  delete document.documentElement.dataset.ready;
  // Keep a case visible while its next step loads.
  if (!main.hasAttribute("aria-busy")) {
    main.replaceChildren(buildElement("p", { class: "faint", role: "status" }, "The engine is starting \u2026"));
  }

  try {
    if (progress) {
      const response = await engine.request({ request: "case", ...progress });
      if (currentHash !== hash) return;
      renderCase(main, progress, throwIfRefused(response), advanceCase);
    } else if (params.lesson) {
      const lesson = throwIfRefused(await engine.request(buildLessonRequest(params, "lesson")));
      const slides = await decodeSlides(lesson.presentation);
      if (currentHash !== hash) return;
      renderLesson(params, lesson, slides);
    } else {
      const response = await engine.request({ request: "lessons" });
      if (currentHash !== hash) return;
      renderLessonList(throwIfRefused(response));
    }
  } catch (error) {
    if (currentHash !== hash) return;
    main.replaceChildren(
      buildElement("p", { class: "note bad", role: "alert" }, error.message),
      buildElement("p", {}, buildElement("a", { href: "#lessons" }, "All lessons")),
    );
  }
  document.documentElement.dataset.ready = "true";
}

/**
 * Advances a case: stores the progress in the URL, renders it, and focuses the element with ID `focusId`.
 * @param {CaseProgress} progress
 * @param {string} focusId
 */
async function advanceCase(progress, focusId) {
  history.pushState(null, "", toCaseHash(progress));
  main.setAttribute("aria-busy", "true");
  await render();
  main.removeAttribute("aria-busy");
  document.getElementById(focusId)?.focus();
}

/** @param {LessonList} list */
function renderLessonList({ lessons, cases }) {
  document.title = "schism lessons";
  const lessonItems = lessons.map(({ name, title, questions }) =>
    renderListItem(toLessonHash({ lesson: name }), title, `${name}, ${formatCount(questions, "question")}`),
  );
  const caseItems = cases.map(({ name, title, minutes }) =>
    renderListItem(toCaseHash({ case: name }), title, `${name}, ${minutes} minutes`),
  );
  main.replaceChildren(
    buildElement("h2", {}, "How systems fail, and how to predict it"),
    buildElement("div", { class: "text" }, renderParagraphs([LESSONS_INTRODUCTION])),
    buildElement("ol", { class: "lessons" }, lessonItems),
    buildElement("h2", {}, "What would you do?"),
    buildElement("div", { class: "text" }, renderParagraphs([CASES_INTRODUCTION])),
    buildElement("ul", { class: "lessons cases" }, caseItems),
  );
}

/** @type {(href: string, title: string, details: string) => HTMLElement} */
const renderListItem = (href, title, details) =>
  buildElement("li", {}, buildElement("a", { href }, title), buildElement("div", { class: "faint" }, details));

/**
 * @param {LessonRequest} params
 * @param {LessonResponse} lesson
 * @param {Slide[]} slides The introduction.
 */
function renderLesson(params, lesson, slides) {
  document.title = `${lesson.title}: a lesson`;
  const progress = new LessonProgress(lesson);

  const form = renderLessonForm(lesson, slides, progress, {
    stop: () => engine.stop(),
    async submit(answer) {
      const review = throwIfRefused(await engine.request({ ...buildLessonRequest(params, "answer"), answer }));
      const results = await renderResults(lesson, review);
      progress.update({ isAnswered: true });
      // Like the `lesson` command, the page does not replace a submission once it has shown the results.
      if (!params.student) results.append(renderRestartButton(progress));

      form.replaceWith(results);
      results.focus({ preventScroll: true });
      results.parentElement?.scrollIntoView();
    },
  });

  const heading = buildElement("h2", {}, lesson.title);
  main.replaceChildren(buildElement("div", { class: "lesson-head" }, heading, renderStudentForm(params)), form);
  // The runs are deterministic, so the same answers give the same results and the same submission.
  if (progress.state.isAnswered) form.requestSubmit();
}

/** @param {LessonProgress} progress */
function renderRestartButton(progress) {
  const onclick = () => {
    progress.reset();
    render();
  };
  return buildElement("button", { type: "button", onclick }, "Start again");
}

/**
 * Renders the student ID form. An ID determines the seed and enables the answer file.
 * @param {LessonRequest} params
 */
function renderStudentForm(params) {
  const field = buildElement("input", {
    id: "student",
    value: params.student ?? "",
    autocomplete: "off",
    spellcheck: "false",
    size: 8,
  });
  const form = buildElement(
    "form",
    { class: "who", novalidate: true },
    buildElement("label", {}, params.student ? "Answering as " : "To hand in, first enter your ID ", field),
    buildElement("button", { type: "submit" }, "Use this ID"),
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    location.hash = toLessonHash({ lesson: params.lesson, student: field.value.trim() });
  };
  return form;
}
