// Decodes a presentation, and divides it into steps. Does not touch the DOM.

import { decodeNetworkRuns } from "#slides/network_run.mjs";
import { frameAt } from "#viewer/cluster_picture.mjs";
import { withSceneIndexes } from "#viewer/cluster_scene.mjs";
import { inflate } from "#viewer/decode.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { assignFeaturedSale } from "#viewer/seat_sale.mjs";

/** @import { LessonPresentation, PageData, Presentation } from "#json" */
/** @import { Playhead, Slide, Step } from "#slides/types.d.ts" */
/** @import { Run } from "#viewer/types/model.d.ts" */

const NS_PER_MS = 1e6;

/**
 * Returns the slides of a presentation, with their runs.
 * @param {Presentation | LessonPresentation} presentation
 * @returns {Promise<Slide[]>}
 */
export async function decodeSlides({ runs, slides }) {
  // The runs of a presentation are all of one kind.
  const traced = await decodeNetworkRuns(runs.flatMap((run) => ("network" in run ? [run.network] : [])));
  const panels = await Promise.all(
    runs.map(async (run, index) =>
      "network" in run
        ? { title: run.title, traces: traced[index] }
        : { title: run.title, run: await decodeRun(run.data) },
    ),
  );

  return slides.map((slide, index) => ({
    ...slide,
    number: index + 1,
    total: slides.length,
    panels: slide.runs.map((run) => panels[run]),
    from: slide.from_ns / NS_PER_MS,
    until: slide.until_ns / NS_PER_MS,
  }));
}

/** @param {string} data */
async function decodeRun(data) {
  /** @type {PageData} */
  const page = JSON.parse(await inflate(data));
  // A slide can stop at the very end of a truncated run, and only times before the end can be drawn.
  const minEnd = page.scenario.duration_ns / NS_PER_MS + 1;
  const run = withSceneIndexes(buildRun(page, page.systems[0], 0, minEnd));
  assignFeaturedSale([run]);
  return run;
}

/**
 * Returns the steps of a slide: its question, if it has one, and its result.
 * @param {Slide} slide
 * @returns {Step[]}
 */
export function stepsOf(slide) {
  /** @type {Step} */
  const result = { slide, phase: "result" };
  return slide.question ? [{ slide, phase: "question" }, result] : [result];
}

/**
 * Returns the diagram of one of a slide's runs. The messages since the start of the slide stay as arrows.
 * @param {Slide} slide
 * @param {Run} run
 * @param {Playhead} playhead
 */
export function diagramOf({ picture, from }, run, { t, speed }) {
  const { diagram } = frameAt(run, t, { speed, since: from, layers: picture.layers, focus: picture.focus });
  diagram.groups = Object.entries(picture.groups).map(([name, members]) => ({
    name,
    nodes: members.map((member) => run.names.indexOf(member)),
  }));

  for (const site of diagram.sites) {
    // The sites that are unavailable can be the answer to a question.
    site.isUnavailable = false;
    for (const node of site.nodes) {
      // Only the entries that decide who owns the seat on sale are worth their words.
      if (run.scene.featured) node.log = node.log.filter(({ isMuted }) => !isMuted);

      const isShared = diagram.groups.filter(({ nodes }) => nodes.includes(node.id)).length > 1;
      if (isShared) node.badge = { text: "in both", tone: "" };
    }
  }
  return diagram;
}

/**
 * Returns the simulated time that a step shows.
 * @param {Step} step
 */
export const timeOf = ({ slide, phase }) => (phase === "question" ? slide.from : slide.until);

/**
 * Returns the letter of the choice at `index`.
 * @param {number} index
 */
export const choiceLetter = (index) => String.fromCharCode("A".charCodeAt(0) + index);
