// The lesson pages: background, evidence, the student's prediction, and then the results. `#lessons` lists the lessons
// and `#lesson=retry-storm` opens one. `&student=ID` derives the seed from an ID and enables the answer file.
// `#case=NAME` opens a case.

import { renderClaims, renderEvidenceChart } from "#report/evidence_charts.mjs";
import { renderRequestChart } from "#report/request_chart.mjs";
import { buildElement, createElement } from "#viewer/elements.mjs";
import { createOverview } from "#viewer/overview.mjs";
import { Player } from "#viewer/playback.mjs";
import { playbackStartTime } from "#viewer/playback_speed.mjs";
import { View } from "#viewer/view.mjs";
import { renderCase } from "./case.mjs";
import { setUpCopyButton } from "./copy_link.mjs";
import { throwIfRefused } from "./engine.mjs";
import { CHOICE_LETTERS, renderBullets, renderParagraphs, renderRequestChartHelp } from "./lesson_text.mjs";
import {
  buildLessonRequest,
  isLessonHash,
  parseCaseHash,
  parseLessonHash,
  sliderToValue,
  toCaseHash,
  toLessonHash,
  valueToSlider,
} from "./lesson_url.mjs";
import { renderLessonDiagram } from "./network_diagram.mjs";
import { decodeRuns } from "./ring_player.mjs";

/** @import { CaseProgress, CaseSummary, Engine, GradedAnswer, LessonList, LessonParams } from "./types/engine.d.ts" */
/** @import { LessonPrompt, LessonReview, LessonSummary, NetworkDiagram, OpenQuestion, RaftReplay } from "./types/engine.d.ts" */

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
 * The object URLs of the pages that the current lesson has embedded.
 * @type {string[]}
 */
const replayUrls = [];

/**
 * Replaces the playground with the lesson pages. `engineLocation` describes where `lessonEngine` runs.
 * @param {Engine} lessonEngine
 * @param {string} engineLocation
 */
export async function startLessons(lessonEngine, engineLocation) {
  engine = lessonEngine;
  main = createElement("main", { className: "lesson", id: "lesson" });
  const listLink = createElement("a", { href: "#lessons", textContent: "All lessons" });
  const playgroundLink = createElement("a", { href: "#", textContent: "Playground" });
  const header = createElement(
    "header",
    {},
    createElement("h1", { textContent: "schism lessons" }),
    createElement("nav", {}, listLink, " \u00b7 ", playgroundLink),
    setUpCopyButton(createElement("button"), () => location.hash.replace(/&student=[^&]*/, "")),
    createElement("p", {
      className: "faint",
      textContent: `Simulations run ${engineLocation}. No data is sent elsewhere.`,
    }),
  );
  header.querySelector("nav").setAttribute("aria-label", "Site navigation");

  document.body.replaceChildren(
    createElement("a", {
      className: "skip",
      href: "#lesson",
      textContent: "Skip to the lesson",
      onclick: skipToLesson,
    }),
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
    document.head.append(createElement("link", { rel: "stylesheet", href, onload: loaded, onerror: loaded }));
  });

async function render() {
  const hash = location.hash;
  const params = parseLessonHash(location.hash);
  const progress = parseCaseHash(location.hash);
  currentHash = hash;
  for (const url of replayUrls.splice(0)) {
    URL.revokeObjectURL(url);
  }
  delete document.documentElement.dataset.ready;
  // Keep a case visible while its next step loads.
  if (!main.hasAttribute("aria-busy")) {
    main.replaceChildren(
      createElement("p", { className: "faint", role: "status", textContent: "The engine is starting \u2026" }),
    );
  }

  try {
    if (progress) {
      const response = await engine.request({ request: "case", ...progress });
      if (currentHash !== hash) return;
      renderCase(main, progress, throwIfRefused(response), advanceCase);
    } else if (params.lesson) {
      const response = await engine.request(buildLessonRequest(params, "lesson"));
      if (currentHash !== hash) return;
      renderLesson(params, throwIfRefused(response));
    } else {
      const response = await engine.request({ request: "lessons" });
      if (currentHash !== hash) return;
      renderLessonList(throwIfRefused(response));
    }
  } catch (error) {
    if (currentHash !== hash) return;
    main.replaceChildren(
      createElement("p", { className: "note bad", role: "alert", textContent: error.message }),
      createElement("p", {}, createElement("a", { href: "#lessons", textContent: "All lessons" })),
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
  /** @param {LessonSummary} lesson */
  const item = ({ name, title, questions }) =>
    createElement(
      "li",
      {},
      createElement("a", { href: toLessonHash({ lesson: name }), textContent: title }),
      createElement("div", {
        className: "faint",
        textContent: `${name}, ${questions} question${questions === 1 ? "" : "s"}`,
      }),
    );
  main.replaceChildren(
    createElement("h2", { textContent: "How systems fail, and how to predict it" }),
    createElement(
      "div",
      { className: "text" },
      createElement("p", {
        textContent:
          "Each lesson describes an incident and shows what an on-call engineer would see. Predict the outcome, then run the simulation.",
      }),
    ),
    createElement("ol", { className: "lessons" }, ...lessons.map(item)),
    createElement("h2", { textContent: "What would you do?" }),
    createElement(
      "div",
      { className: "text" },
      createElement("p", {
        textContent:
          "Each case starts with a symptom. Gather evidence within a time budget, name the cause, then choose a fix and run it.",
      }),
    ),
    createElement("ul", { className: "lessons cases" }, ...cases.map(caseItem)),
  );
}

/** @param {CaseSummary} summary */
const caseItem = ({ name, title, minutes }) =>
  createElement(
    "li",
    {},
    createElement("a", { href: toCaseHash({ case: name }), textContent: title }),
    createElement("div", { className: "faint", textContent: `${name}, ${minutes} minutes` }),
  );

/**
 * @param {LessonParams} params
 * @param {LessonPrompt} lesson
 */
function renderLesson(params, lesson) {
  document.title = `${lesson.title}: a lesson`;
  const background = createElement("section", { className: "text" }, ...renderParagraphs(lesson.background));
  const result = createElement("section", { id: "outcome", tabIndex: -1, hidden: true });
  result.setAttribute("aria-label", "Results");
  const form = renderPredictionForm(params, lesson, result);
  const body = lesson.replays.length
    ? renderPausedRun(lesson, background, form)
    : [
        background,
        createElement(
          "section",
          {},
          createElement("h3", { textContent: "Evidence" }),
          ...lesson.evidence.map(renderEvidenceChart),
        ),
        ...renderDiagrams(lesson.diagrams),
        form,
      ];
  main.replaceChildren(createElement("h2", { textContent: lesson.title }), renderStudentForm(params), ...body, result);
}

/**
 * Renders the run of a lesson on Raft beside its questions. A guided lesson first presents its background there.
 * @param {LessonPrompt} prompt
 * @param {HTMLElement} background
 * @param {HTMLElement} form
 */
function renderPausedRun({ background: paragraphs, replays: [replay] }, background, form) {
  const { frame, seek } = createReplayFrame(replay, replay.paragraph_ms[0] ?? replay.question_ms);
  const stage = createElement("div", { className: "replay" }, frame);
  if (replay.paragraph_ms.length) {
    return [
      createElement(
        "div",
        { className: "paused-run" },
        renderGuide(paragraphs, (at) => seek(replay.paragraph_ms[at]), form),
        stage,
        form,
      ),
    ];
  }
  const help = createElement("p", {
    className: "faint",
    textContent:
      "The run is paused here. Step back with Previous to see how it got here, and select a message for its fields.",
  });
  return [background, help, createElement("div", { className: "paused-run" }, stage, form)];
}

/**
 * Renders one paragraph at a time, and reveals `form` with the last. `onMove` receives the index of the paragraph.
 * @param {string[]} paragraphs
 * @param {(paragraph: number) => void} onMove
 * @param {HTMLElement} form
 */
function renderGuide(paragraphs, onMove, form) {
  let at = 0;
  const text = createElement("p", { ariaLive: "polite" });
  const progress = createElement("span", { className: "faint" });
  /** @param {number} direction */
  const move = (direction) => {
    if (at + direction === paragraphs.length) return form.scrollIntoView();
    at += direction;
    update();
    guide.scrollIntoView();
    return onMove(at);
  };
  const back = createElement("button", { type: "button", textContent: "Back", onclick: () => move(-1) });
  const next = createElement("button", { type: "button", textContent: "Continue", onclick: () => move(1) });
  const guide = createElement(
    "section",
    { className: "guide", ariaLabel: "Introduction" },
    createElement("p", { className: "row go" }, back, next, progress),
    text,
  );

  const update = () => {
    text.textContent = paragraphs[at];
    progress.textContent = `${at + 1} of ${paragraphs.length}`;
    back.disabled = at === 0;
    form.hidden = at < paragraphs.length - 1;
  };
  update();
  return guide;
}

/**
 * Creates a frame that shows a run in the Raft view at `startMs`. `seek(ms)` moves it to another time.
 * @param {RaftReplay} replay
 * @param {number} startMs
 */
function createReplayFrame({ variant, html, paragraph_ms }, startMs) {
  const page = URL.createObjectURL(new Blob([html], { type: "text/html" }));
  replayUrls.push(page);
  /** @param {number} ms */
  const urlAt = (ms) => `${page}#view=raft&t=${ms / 1000}`;
  const frame = createElement("iframe", { title: `Raft view of the variant ${variant}`, src: urlAt(startMs) });
  frame.onload = () =>
    (frame.contentDocument.documentElement.dataset.lesson = paragraph_ms.length ? "guided" : "unguided");
  /** @param {number} ms */
  const seek = (ms) => frame.contentWindow.location.replace(urlAt(ms));
  return { frame, seek };
}

/**
 * Renders the section with the lesson's network diagrams, if it has any.
 * @param {NetworkDiagram[]} diagrams
 */
function renderDiagrams(diagrams) {
  if (!diagrams.length) return [];
  /** @param {NetworkDiagram} diagram */
  const figure = (diagram) =>
    createElement(
      "figure",
      { className: "chart" },
      createElement("figcaption", { textContent: diagram.title }),
      renderLessonDiagram(diagram),
    );
  return [
    createElement(
      "section",
      {},
      createElement("h3", { textContent: "Topology" }),
      createElement("div", { className: "diagrams" }, ...diagrams.map(figure)),
    ),
  ];
}

/**
 * Renders runs in the Raft view, one at a time. Each opens at the moment that the questions are about.
 * @param {string} heading
 * @param {string} help
 * @param {RaftReplay[]} replays
 * @param {string} first
 */
function renderReplays(heading, help, replays, first) {
  const stage = createElement("div", { className: "replay" });
  // A new frame adds no entry to the browser's history.
  /** @param {RaftReplay} replay */
  const show = (replay) => stage.replaceChildren(createReplayFrame(replay, replay.question_ms).frame);
  const inputs = replays.map((replay) =>
    createElement("input", { type: "radio", name: "replay", value: replay.variant, onchange: () => show(replay) }),
  );
  const selected = replays.findIndex(({ variant }) => variant === first);
  inputs[selected].checked = true;
  show(replays[selected]);

  const choices = replays.map(({ variant, description }, at) =>
    createElement(
      "label",
      { className: "choice" },
      inputs[at],
      createElement("span", {}, createElement("b", { textContent: `${variant}: ` }), description),
    ),
  );
  return createElement(
    "section",
    {},
    createElement("h3", { textContent: heading }),
    createElement("p", { className: "faint", textContent: help }),
    ...(replays.length > 1 ? choices : []),
    stage,
  );
}

/**
 * Renders the student ID form. An ID determines the seed and enables the answer file.
 * @param {LessonParams} params
 */
function renderStudentForm(params) {
  const field = createElement("input", {
    id: "student",
    value: params.student ?? "",
    autocomplete: "off",
    spellcheck: false,
    size: 12,
  });
  const form = createElement(
    "form",
    { className: "who", noValidate: true },
    createElement("label", {}, "Student ID (required to submit): ", field),
    createElement("button", { type: "submit", textContent: "Use this ID" }),
    createElement("span", {
      className: "faint",
      textContent: params.student
        ? "Your answer file will carry this ID."
        : "Without an ID you can practise but not submit.",
    }),
  );
  form.onsubmit = (event) => {
    event.preventDefault();
    location.hash = toLessonHash({ lesson: params.lesson, student: field.value.trim() });
  };
  return form;
}

/**
 * @param {LessonParams} params
 * @param {LessonPrompt} lesson
 * @param {HTMLElement} result
 */
function renderPredictionForm(params, lesson, result) {
  const fields = lesson.questions.map((question, at) =>
    question.choices.length ? choiceField(question, at) : numberField(question, at),
  );
  const run = createElement("button", { type: "submit", textContent: "Predict, then run" });
  const stop = createElement("button", {
    type: "button",
    textContent: "Stop",
    hidden: true,
    onclick: () => engine.stop(),
  });
  const state = createElement("span", { role: "status" });
  const errorNote = createElement("p", { className: "note bad", role: "alert", hidden: true });
  const form = createElement(
    "form",
    { className: "predict", noValidate: true },
    createElement("h3", { textContent: "What do you predict?" }),
    ...fields.map(({ element }) => element),
    createElement("p", { className: "row go" }, run, stop, state),
    errorNote,
  );

  /** @param {string | null} message */
  const showError = (message) => {
    errorNote.hidden = !message;
    errorNote.textContent = message ?? "";
  };
  form.onsubmit = async (event) => {
    event.preventDefault();
    const missing = fields.findIndex((field) => field.read() === null);
    if (missing >= 0) {
      showError(`Answer question ${missing + 1} first: the simulation runs only after you have made every prediction.`);
      return fields[missing].focus();
    }

    showError(null);
    const hash = currentHash;
    const answer = fields.map((field) => field.read());
    /** @param {boolean} on */
    const lock = (on) => {
      for (const { element } of fields) {
        element.disabled = on;
      }
      run.disabled = on;
      stop.hidden = !on;
    };

    lock(true);
    state.textContent = "Running every variant \u2026";
    try {
      const graded = await engine.request({ ...buildLessonRequest(params, "answer"), answer });
      if (currentHash !== hash) return;
      if (graded.kind === "refused") throw new Error(graded.message);
      stop.hidden = true;
      state.textContent = "Your prediction is recorded.";
      renderOutcome(lesson, answer, graded, result);
    } catch (error) {
      lock(false);
      state.textContent = error.name === "AbortError" ? "Stopped." : "";
      showError(error.name === "AbortError" ? null : error.message);
    }
  };
  return form;
}

/**
 * @param {OpenQuestion} question
 * @param {number} at
 */
function choiceField({ prompt, choices }, at) {
  const inputs = choices.map((_, number) =>
    createElement("input", { type: "radio", name: `question-${at}`, value: CHOICE_LETTERS[number] }),
  );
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
 */
function numberField({ prompt, unit }, at) {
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
  number.oninput = () => {
    if (number.value !== "") {
      slider.value = String(valueToSlider(unit, Number(number.value)));
      announce(number.value);
    }
  };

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

/**
 * @param {LessonPrompt} lesson
 * @param {string[]} answer
 * @param {LessonReview} graded
 * @param {HTMLElement} result
 */
function renderOutcome(lesson, answer, graded, result) {
  const predictions = graded.asked_about.flatMap((about, at) =>
    about ? [{ claim: about[0], variant: about[1], value: Number(answer[at]) }] : [],
  );
  const others = graded.variants.map(({ name, description, evidence }) =>
    createElement(
      "details",
      {},
      createElement("summary", { textContent: `${name}: ${description}` }),
      ...evidence.map(renderEvidenceChart),
    ),
  );

  result.replaceChildren(
    createElement("h3", { textContent: `Results: ${graded.score} of ${graded.grades.length} correct` }),
    ...graded.grades.map((grade, at) => renderGradedQuestion(lesson.questions[at], grade, graded.reasons[at], at)),
    ...(graded.replays.length
      ? [
          renderReplays(
            "What happens next",
            "Step on with Next, or press Play.",
            graded.replays,
            lesson.replays[0].variant,
          ),
        ]
      : []),
    ...(graded.animation ? [renderAnimation(graded)] : []),
    createElement(
      "section",
      { className: "moral text" },
      createElement("h3", { textContent: "Key points" }),
      ...renderParagraphs(graded.takeaway),
    ),
    ...renderSubmissionLink(graded),
    createElement(
      "details",
      { id: "claims" },
      createElement("summary", { textContent: "All measurements, compared with the model's predictions" }),
      renderClaims(graded.claims, graded.variants, predictions),
    ),
    ...(graded.replays.length
      ? []
      : [
          createElement("h3", { textContent: "Trace one request" }),
          ...renderVariantRequests(graded),
          createElement("h3", { textContent: "Evidence for each variant" }),
          ...others,
        ]),
    createElement("h3", { textContent: "Assumptions" }),
    renderBullets(graded.assumptions),
    createElement("h3", { textContent: "Modelled rather than executed" }),
    renderBullets(graded.modelled),
    createElement(
      "p",
      { className: "faint" },
      "On the command line: ",
      createElement("code", { textContent: graded.command }),
      `. Seed ${graded.seed}, target ${graded.target}, digest `,
      createElement("code", { textContent: graded.digest }),
      ".",
    ),
  );

  result.dataset.digest = graded.digest;
  result.hidden = false;
  result.focus({ preventScroll: true });
  result.scrollIntoView({ block: "start" });
}

/**
 * Renders the lesson's scenario as an animated ring diagram with a Play button.
 * @param {LessonReview} review
 */
function renderAnimation({ animation: scenario, seed }) {
  const container = createElement("div", { className: "opening" });
  const play = createElement("button", { type: "button", textContent: "Play" });
  const request = { config: { scenario, seed } };
  const load = async () => {
    const { title, systems } = throwIfRefused(await engine.request({ request: "plan", ...request }));
    const response = throwIfRefused(await engine.request({ request: "run", systems, ...request }));
    const runs = await decodeRuns(response);

    const view = new View(Math.max(...runs.map(({ end }) => end)));
    const overview = createOverview(container, { title, runs, view, heading: buildElement("h4") });
    const player = new Player(view, overview, () => (play.textContent = player.playing ? "Pause" : "Play"));
    view.set({ t: playbackStartTime(overview.highlights) });
    view.onChange(() => overview.invalidate());
    overview.fit();
    play.onclick = () => player.toggle();
  };
  load().catch((error) => container.replaceChildren(`Cannot show the animation: ${error.message}`));
  return createElement(
    "section",
    { id: "film" },
    createElement("h3", { textContent: "How the same partition affects the sale of one seat" }),
    container,
    createElement("p", { className: "go" }, play),
  );
}

/**
 * Renders the request chart of one variant at a time, with a menu to select the variant.
 * @param {LessonReview} review
 */
function renderVariantRequests({ variants, until_us }) {
  const container = createElement("div", {});
  const menu = createElement(
    "select",
    { id: "variant" },
    ...variants.map(({ name }) => createElement("option", { textContent: name })),
  );
  const showSelected = () => container.replaceChildren(renderRequestChart(variants[menu.selectedIndex], until_us));
  menu.onchange = showSelected;
  showSelected();

  return [
    renderRequestChartHelp(),
    createElement("p", {}, createElement("label", {}, "Requests of ", menu)),
    container,
  ];
}

/**
 * @param {OpenQuestion} question
 * @param {GradedAnswer} grade
 * @param {string[]} reasons
 * @param {number} at
 */
function renderGradedQuestion({ choices, unit }, grade, reasons, at) {
  const explanation = choices.length ? [] : [createElement("p", { textContent: grade.explanation })];
  const lines = reasons.map((reason, number) => {
    const letter = CHOICE_LETTERS[number];
    const mark = [];
    if (letter === grade.solution) mark.push("correct");
    if (letter === grade.answer) mark.push("your choice");
    const label = mark.length ? `${letter}) (${mark.join(", ")}) ` : `${letter}) `;
    return createElement(
      "p",
      {},
      createElement("b", { textContent: label }),
      `${choices[number]}. `,
      createElement("span", { className: "faint", textContent: reason }),
    );
  });
  const verdict = grade.is_approximate ? "within tolerance" : grade.is_correct ? "correct" : "incorrect";
  return createElement(
    "div",
    { className: `marked${grade.is_correct ? " right" : ""}` },
    createElement(
      "p",
      {},
      createElement("b", {
        textContent: `Question ${at + 1}: you answered ${`${grade.answer} ${unit}`.trim()}, which is ${verdict}.${grade.answer === grade.solution ? "" : ` The answer is ${grade.solution}.`}`,
      }),
    ),
    ...explanation,
    ...lines,
  );
}

/**
 * Renders a download link for the answer file, which is identical to the one that the `lesson` command writes.
 * @param {LessonReview} review
 */
function renderSubmissionLink({ file }) {
  if (!file) return [];
  const href = URL.createObjectURL(new Blob([file.text], { type: "application/json" }));
  return [
    createElement(
      "p",
      { className: "handin" },
      createElement("a", { href, download: file.name, id: "handin", textContent: `Save ${file.name}` }),
      createElement("span", { className: "faint", textContent: " and submit it. Grading repeats the runs." }),
    ),
  ];
}
