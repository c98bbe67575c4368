// The last frame of each lesson, for its chapter and for the front page of the site.
import { drawFrame } from "#slides/frame.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { toMarkup } from "#viewer/svg_tree.mjs";
import { LESSONS_WITH_SLIDES, NETWORK_LESSONS } from "../../crates/cli/tests/page/pages.mjs";
import { runForPage } from "./command.mjs";

const CLUSTER_LESSONS = [...LESSONS_WITH_SLIDES, "consistency-or-availability", "five-data-centres"];

/** Returns the contents of the files, by path. */
export async function drawLessons() {
  const files = new Map();
  for (const lesson of new Set([...NETWORK_LESSONS, ...CLUSTER_LESSONS])) {
    const slides = await decodeSlides(runForPage(["lesson", lesson, "--seed", "7"], { pageOption: "--slides" }));
    files.set(`docs/images/lessons/${lesson}.svg`, toMarkup(drawFrame({ slide: slides.at(-1), phase: "result" })));
  }
  return files;
}
