// The pictures of a slide, without its text. Unlike a 16:9 frame, they adapt to the size of the screen.
import { NetworkFigure } from "#slides/network_figure.mjs";
import { SlidePlayer } from "#slides/player.mjs";
import { diagramOf } from "#slides/presentation.mjs";
import { ClusterView } from "#viewer/cluster_view.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { Playhead, Slide } from "#slides/types.d.ts" */
/** @typedef {{ element: HTMLElement, draw: (playhead: Playhead | null) => void }} Figure */

/** Shows and plays one slide at a time. */
export class Stage {
  // Long logs scroll, so the keyboard must be able to reach the element.
  element = buildElement("section", { class: "stage", role: "region", "aria-label": "Pictures", tabindex: 0 });
  /** @type {Slide | undefined} */
  #slide;
  /** @type {SlidePlayer | undefined} */
  #player;
  #onToggle;

  /** @param {(isPlaying: boolean) => void} onToggle */
  constructor(onToggle) {
    this.#onToggle = onToggle;
  }

  /**
   * Shows the end of `slide`, or nothing if it is undefined.
   * @param {Slide | undefined} slide
   */
  show(slide) {
    this.#player?.stopAt(0);
    this.element.hidden = !slide;
    if (!slide || slide === this.#slide) return;
    this.#slide = slide;

    const createFigure = slide.network ? createNetworkFigure : createClusterFigure;
    const figures = slide.panels.map((_, index) => createFigure(slide, index));
    this.element.dataset.view = slide.network?.view ?? "cluster";
    this.element.replaceChildren(...figures.map(({ element }) => element));

    // The story asks the questions, so the slide is a single step.
    const player = new SlidePlayer([{ ...slide, question: null }]);
    player.addEventListener("frame", () => {
      for (const { draw } of figures) draw(player.playhead);
    });
    player.addEventListener("toggle", () => this.#onToggle(player.isPlaying));
    player.stopAt(0);
    this.#player = player;
  }

  /** Pauses or resumes the slide, or plays it from its start. */
  toggle() {
    this.#player?.toggle();
  }
}

/**
 * @param {Slide} slide
 * @param {number} index
 * @returns {Figure}
 */
function createNetworkFigure(slide, index) {
  const figure = new NetworkFigure();
  return {
    element: renderFigure(slide.panels[index].title, figure.element),
    draw: (playhead) => figure.show(slide, index, playhead),
  };
}

/**
 * @param {Slide} slide
 * @param {number} index
 * @returns {Figure}
 */
function createClusterFigure(slide, index) {
  const { title, run } = slide.panels[index];
  const view = new ClusterView({ title });
  const element = renderFigure(title, view.element);

  /** @type {Figure["draw"]} */
  const draw = (playhead) => {
    const diagram = diagramOf(slide, run, playhead ?? { t: slide.until, speed: 0 });
    element.style.setProperty("--log-columns", String(diagram.logColumns ?? 0));
    view.show(diagram);
  };
  return { element, draw };
}

/**
 * @param {string} title
 * @param {Element} picture
 */
const renderFigure = (title, picture) => buildElement("figure", {}, buildElement("figcaption", {}, title), picture);
