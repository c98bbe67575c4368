// A lesson's slides as pictures and HTML text, which a phone can show at a readable size, unlike a 16:9 frame.
import { SlidePlayer } from "#slides/player.mjs";
import { diagramOf } from "#slides/presentation.mjs";
import { ClusterView } from "#viewer/cluster_view.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { PlayerBar } from "#viewer/player_bar.mjs";
import { hasRaftState } from "#viewer/raft_steps.mjs";
import { RaftView } from "#viewer/raft_view.mjs";

/** @import { Slide } from "#slides/types.d.ts" */

/** @type {RaftView | undefined} */
let raftView;

/**
 * Creates the controls of a lesson with `count` steps. `show(index)` updates them and the pictures, if there are any.
 * @param {Slide[]} slides The first steps. Later steps keep the picture of the last slide.
 * @param {number} count
 * @param {{ back: () => void, next: () => void }} commands
 */
export function createLessonPlayer(slides, count, commands) {
  const pictures = slides.length ? createPictures(slides) : null;
  const counter = buildElement("span", { class: "faint" });
  const bar = new PlayerBar(buildElement("div", {}, counter), {
    ...commands,
    toggle: () => pictures.player.toggle(),
    keys: { " ": () => bar.next.click() },
  });
  bar.play.hidden = !pictures;
  pictures?.player.addEventListener("toggle", () => bar.showPlaying(pictures.player.isPlaying));

  /** @param {number} index */
  const show = (index) => {
    pictures?.show(Math.min(index, slides.length - 1));
    counter.textContent = `${index + 1} of ${count}`;
    bar.back.disabled = index === 0;
  };
  return { bar, pictures: pictures?.element, show };
}

/**
 * Creates the pictures of `slides`. `show(index)` plays a slide if it is the next one, and otherwise shows its end.
 * @param {Slide[]} slides
 */
function createPictures(slides) {
  const element = buildElement("div", {
    class: "stage pictures",
    role: "region",
    "aria-label": "Cluster diagrams",
    tabindex: 0,
  });
  // The form asks the questions, so each slide is one step.
  const player = new SlidePlayer(slides.map((slide) => /** @type {Slide} */ ({ ...slide, question: null })));

  const panels = [...new Set(slides.flatMap((slide) => slide.panels))].map((panel) => {
    const view = new ClusterView({ title: panel.title });
    const figure = buildElement(
      "figure",
      { class: "cluster" },
      buildElement("figcaption", {}, panel.title),
      view.element,
    );
    element.append(figure);
    return { panel, view, figure };
  });

  player.addEventListener("frame", () => {
    const { slide } = player.step;
    const playhead = player.playhead ?? { t: slide.until, speed: 0 };
    for (const { panel, view, figure } of panels) {
      figure.hidden = !slide.panels.includes(panel);
      if (figure.hidden) continue;

      const diagram = diagramOf(slide, panel.run, playhead);
      figure.style.setProperty("--log-columns", String(diagram.logColumns ?? 0));
      view.show(diagram);
    }
  });

  /** @param {number} index */
  const show = (index) => {
    const isNext = index === player.position + 1;
    player.stopAt(isNext ? player.position : index);
    if (isNext) player.next();
  };
  return { element, player, show };
}

/**
 * Renders the heading, the answer if there is a question, and the narration.
 * @param {Slide} slide
 */
export function renderSlideText({ heading, question, text }) {
  return buildElement(
    "div",
    {},
    buildElement("p", { class: "lead" }, heading),
    question &&
      buildElement("p", {}, buildElement("b", { class: "good" }, `Answer: ${question.choices[question.answer]}`)),
    buildElement("p", {}, text),
  );
}

/**
 * Renders the slides of an answered lesson, one at a time, starting with that of the first question.
 * @param {Slide[]} slides
 */
export function renderAnsweredSlides(slides) {
  let index = Math.max(
    0,
    slides.findIndex(({ question }) => question),
  );
  const raftPanel = () => slides[index].panels.find(({ run }) => hasRaftState(run));

  const player = createLessonPlayer(slides, slides.length, { back: () => move(-1), next: () => move(1) });
  const text = buildElement("div", { class: "step", "aria-live": "polite" });
  const inspect = buildElement("button", { type: "button", id: "inspect" }, "Step through it in the Raft view");
  inspect.onclick = () => openRaftView(raftPanel(), slides[index].from);

  /** @param {number} distance */
  const move = (distance) => {
    index += distance;
    player.show(index);
    text.replaceChildren(renderSlideText(slides[index]));
    player.bar.next.disabled = index === slides.length - 1;
    inspect.hidden = !raftPanel();
  };
  move(0);

  const card = buildElement("div", {}, text, player.bar.element, inspect);
  return buildElement("section", { class: "steps", "aria-label": "What happens" }, card, player.pictures);
}

/**
 * @param {Slide["panels"][number]} panel
 * @param {number} t
 */
function openRaftView({ title, run }, t) {
  raftView ??= new RaftView(document.body.appendChild(buildElement("section", { hidden: true })), {
    closeLabel: "Lesson",
    // The URL identifies the lesson, and not a step of its run.
    onMove: () => {},
    onClose: () => document.getElementById("inspect").focus(),
  });
  raftView.load(title, [run]);
  raftView.open({ system: run.system, t });
}

/** Closes the Raft view, which would cover the next page. */
export function closeRaftView() {
  raftView?.open(null);
}
