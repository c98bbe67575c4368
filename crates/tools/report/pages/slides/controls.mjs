// The page of a presentation: its frame, keys, buttons, URL fragment, notes, handout and export.
import { describeStep, drawFrame } from "#slides/frame.mjs";
import { choiceLetter } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { PlayerBar } from "#viewer/player_bar.mjs";
import { renderShape, toMarkup } from "#viewer/svg_tree.mjs";

/** @import { SlidePlayer } from "#slides/player.mjs" */
/** @import { Step } from "#slides/types.d.ts" */
/** @import { Shape } from "#viewer/types/dom.d.ts" */
/** @typedef {{ label: string, key?: string, run: () => void }} Command */

/** The time for which the buttons stay visible after the pointer has moved. */
const CONTROLS_VISIBLE_MS = 2000;
const KEYS_HINT = "Keys: \u2192 next, \u2190 back, N notes, F full screen. Move the mouse to print or save.";

/**
 * Connects `player` to the page, and shows the step that the URL names.
 * @param {SlidePlayer} player
 */
export function setUpPage(player) {
  const draw = () => {
    const hint = player.position === 0 ? KEYS_HINT : "";
    return drawFrame(player.step, { playhead: player.playhead, hint });
  };
  setUpControls(player, { draw, describe: () => describeStep(player.step) });
  followFragment(player);
}

/**
 * Connects `player` to everything but the URL. `draw` returns the current frame, and `describe` its announcement.
 * @param {SlidePlayer} player
 * @param {{ draw: () => Shape, describe: () => string, extraCommands?: Command[] }} screen
 */
export function setUpControls(player, { draw, describe, extraCommands = [] }) {
  const next = () => player.next();
  const back = () => player.back();
  const bar = new PlayerBar(document.getElementById("controls"), {
    back,
    next,
    toggle: () => player.toggle(),
    // Some remotes send these keys.
    keys: { " ": next, ArrowDown: next, ArrowUp: back },
  });
  showWhilePointerMoves(bar.element);

  const print = setUpHandout(player.steps);
  /** @type {Command[]} */
  const commands = [
    { label: "Notes", key: "n", run: setUpNotes(player, (event) => bar.handleKey(event)) },
    { label: "Full screen", key: "f", run: toggleFullScreen },
    { label: "Save as SVG", key: "s", run: () => saveFrame(player) },
    { label: "Print questions", run: () => print("question") },
    { label: "Print answers", run: () => print("result") },
    ...extraCommands,
  ];
  for (const { label, key, run } of commands) {
    bar.element.append(buildElement("button", { type: "button", onclick: run }, label));
    if (key) bar.keys[key] = run;
  }

  player.addEventListener("toggle", () => bar.showPlaying(player.isPlaying));
  player.addEventListener("frame", () => {
    renderShape(document.getElementById("frame"), draw());
    bar.play.disabled = player.step.phase === "question";
  });
  player.addEventListener("stop", () => {
    document.getElementById("announcement").textContent = describe();
  });
}

/** @param {HTMLElement} controls */
function showWhilePointerMoves(controls) {
  let timer = 0;
  const hide = () => controls.classList.remove("shown");
  const show = () => {
    controls.classList.add("shown");
    clearTimeout(timer);
    timer = setTimeout(hide, CONTROLS_VISIBLE_MS);
  };
  addEventListener("pointermove", show);
  addEventListener("pointerdown", show);
  addEventListener("keydown", hide);
}

/** @param {Step} step */
function fragmentOf({ slide, phase }) {
  const isAnswer = slide.question && phase === "result";
  return `#slide=${slide.number}${isAnswer ? "&answer" : ""}`;
}

/**
 * Keeps the step in the URL fragment, so that it survives a reload.
 * @param {SlidePlayer} player
 */
function followFragment(player) {
  const showNamedStep = () => {
    const position = player.steps.findIndex((step) => fragmentOf(step) === location.hash);
    player.stopAt(Math.max(0, position));
  };

  player.addEventListener("stop", () => history.replaceState(null, "", fragmentOf(player.step)));
  addEventListener("hashchange", showNamedStep);
  showNamedStep();
}

function toggleFullScreen() {
  if (document.fullscreenElement) document.exitFullscreen();
  else document.documentElement.requestFullscreen();
}

/**
 * Returns a function that opens the notes. They have their own window, which can stay off the projector.
 * @param {SlidePlayer} player
 * @param {(event: KeyboardEvent) => void} onKey
 */
function setUpNotes(player, onKey) {
  /** @type {Window | null} */
  let notes = null;
  const update = () => {
    if (notes && !notes.closed) notes.document.body.replaceChildren(buildNotes(player.step));
  };
  player.addEventListener("stop", update);
  addEventListener("pagehide", () => notes?.close());

  return () => {
    notes = window.open("", "notes", "width=640,height=560");
    if (!notes) {
      alert("The notes open in a second window. Allow this page to open pop-up windows.");
      return;
    }
    notes.document.title = "Notes";
    notes.addEventListener("keydown", onKey);
    update();
  };
}

/** @param {Step} step */
function buildNotes({ slide }) {
  const { question } = slide;
  const answer = question && `Answer ${choiceLetter(question.answer)}: ${question.choices[question.answer]}`;
  return buildElement(
    "main",
    { style: "margin: 1em; font: 1.2rem/1.4 Arial, sans-serif" },
    buildElement("h3", {}, `${slide.number}/${slide.total}. ${slide.heading}`),
    [answer, slide.text, slide.notes].filter(Boolean).map((text) => buildElement("p", {}, text)),
    buildNotesTable(slide),
  );
}

/** @param {Step["slide"]} slide */
function buildNotesTable({ notes_table: rows }) {
  /** @type {(cells: string[], index: number) => HTMLElement} */
  const buildRow = (cells, index) => {
    const elements = cells.map((text) => buildElement(index ? "td" : "th", { style: "text-align: left" }, text));
    return buildElement("tr", {}, elements);
  };
  return buildElement("table", { style: "font-size: 0.8em; border-spacing: 0.6em 0.2em" }, rows.map(buildRow));
}

/**
 * Returns a function that prints one page for each step of a phase. The browser's own command prints the results.
 * @param {Step[]} steps
 */
function setUpHandout(steps) {
  /** @type {Step["phase"]} */
  let printedPhase = "result";
  addEventListener("beforeprint", () => {
    const printed = steps.filter(({ phase }) => phase === printedPhase);
    document.getElementById("handout").replaceChildren(...printed.map(buildHandoutPage));
  });
  addEventListener("afterprint", () => {
    printedPhase = "result";
  });

  /** @param {Step["phase"]} phase */
  return (phase) => {
    printedPhase = phase;
    window.print();
  };
}

/** @param {Step} step */
function buildHandoutPage(step) {
  const page = buildElement("section");
  renderShape(page, drawFrame(step));
  if (step.phase === "result") page.append(buildElement("p", {}, step.slide.notes), buildNotesTable(step.slide));
  return page;
}

/** @param {SlidePlayer} player */
function saveFrame({ step, playhead }) {
  const markup = toMarkup(drawFrame(step, { playhead }));
  const href = `data:image/svg+xml;charset=utf-8,${encodeURIComponent(markup)}`;
  buildElement("a", { href, download: `slide-${step.slide.number}-${step.phase}.svg` }).click();
}
