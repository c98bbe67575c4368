// The lesson pages of the playground. `#lessons` lists the lessons and `#lesson=retry-storm` opens one as a story.
// `&student=ID` derives the seed from an ID and enables the answer file, and `&set.NAME=VALUE` moves a slider.
// `#case=NAME` opens a case.

import { StoredProgress } from "#lesson/progress.mjs";
import { Story } from "#lesson/story.mjs";
import { renderParagraphs } from "#lesson/text.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatCount } from "#viewer/format.mjs";
import { renderCase } from "./case.mjs";
import { setUpCopyButton } from "./copy_link.mjs";
import { throwIfRefused } from "./engine.mjs";
import {
  buildLessonRequest,
  isLessonHash,
  parseCaseHash,
  parseChanges,
  parseLessonHash,
  toCaseHash,
  toLessonHash,
  withChanges,
} from "./lesson_url.mjs";

/** @import { LessonList, LessonRequest, LessonResponse } from "#json" */
/** @import { StoryHost } from "#lesson/types.d.ts" */
/** @import { CaseProgress, Engine } from "./types/engine.d.ts" */

const LESSONS_INTRODUCTION =
  "Each lesson shows an incident. Predict the outcome, watch the simulation, and compare the failure with its fix.";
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
/** @type {Story | undefined} */
let story;

/**
 * Replaces the playground with the lesson pages. `engineLocation` describes where `lessonEngine` runs.
 * @param {Engine} lessonEngine
 * @param {string} engineLocation
 */
export async function startLessons(lessonEngine, engineLocation) {
  engine = lessonEngine;
  main = buildElement("main", { class: "lesson", id: "lesson" });
  const header = buildElement(
    "header",
    {},
    buildElement("h1", {}, "Lessons"),
    renderCopyButton(),
    buildElement("p", { class: "faint" }, `Simulations run ${engineLocation}. No data is sent elsewhere.`),
  );

  document.body.replaceChildren(
    buildElement("a", { class: "skip", href: "#lesson", onclick: skipToLesson }, "Skip to the lesson"),
    document.getElementById("site-header"),
    header,
    main,
  );

  await Promise.all(["page/waterfall.css", "lesson/story.css", "lesson.css"].map(loadStylesheet));
  addEventListener("hashchange", () => isLessonHash(location.hash) && render());
  await render();
}

/** Renders the button that copies a link to the page, without the student's ID. */
const renderCopyButton = () =>
  setUpCopyButton(buildElement("button"), () => location.hash.replace(/&student=[^&]*/, ""));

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
  story?.close();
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
      document.title = `${lesson.title}: a lesson`;
      story = new Story(lesson, slides, new StoredProgress(lesson), createHost(params, lesson));
      main.replaceChildren(story.element);
      story.start();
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
 * Connects a story to the engine and to the page's address.
 * @param {LessonRequest} params
 * @param {LessonResponse} lesson
 * @returns {StoryHost}
 */
function createHost(params, lesson) {
  return {
    async loadResults(answer, onProgress) {
      const request = params.student
        ? { ...buildLessonRequest(params, "answer"), answer }
        : buildLessonRequest(params, "results");
      return throwIfRefused(await engine.request(request, onProgress));
    },
    tools: [renderStudentForm(params), renderCopyButton()],
    site: {
      async rerun(set, onProgress) {
        const { name, seed } = lesson;
        return throwIfRefused(await engine.request({ request: "results", lesson: name, seed, set }, onProgress));
      },
      stop: () => engine.stop(),
      loadChanges: () => parseChanges(location.hash),
      storeChanges: (changes) => history.replaceState(null, "", withChanges(location.hash, changes)),
      linkTo: (name) => toLessonHash({ lesson: name, student: params.student }),
    },
  };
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
    { novalidate: true },
    buildElement("label", {}, params.student ? "Answering as " : "To hand in, enter your ID ", field),
    buildElement("button", { type: "submit" }, "Use this ID"),
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    location.hash = toLessonHash({ lesson: params.lesson, student: field.value.trim() });
  };
  return form;
}
