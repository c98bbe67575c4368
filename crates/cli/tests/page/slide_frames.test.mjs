// Tests of the frames of the first class and of the lessons. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawFrame } from "#slides/frame.mjs";
import { paceSlide } from "#slides/pacing.mjs";
import { decodeSlides, stepsOf } from "#slides/presentation.mjs";
import { toMarkup } from "#viewer/svg_tree.mjs";
import { LESSONS_WITH_SLIDES, NETWORK_LESSONS, readPageData } from "./pages.mjs";

const MAX_WORDS = 60;

const slides = await decodeSlides(readPageData("first-class"));

test("a frame does not depend on the result until its slide has stopped", () => {
  for (const slide of slides.filter(({ question }) => question)) {
    const answer = (slide.question.answer + 1) % slide.question.choices.length;
    const other = { ...slide, text: "Another result.", question: { ...slide.question, answer } };
    const differs = (phase, options) =>
      toMarkup(drawFrame({ slide, phase }, options)) !== toMarkup(drawFrame({ slide: other, phase }, options));

    assert.equal(differs("question"), false, slide.heading);
    assert.equal(differs("result", { playhead: paceSlide(slide)(100) }), false, slide.heading);
    assert.equal(differs("result"), true, slide.heading);
  }
});

const textsOf = (content) => (typeof content === "string" ? [content] : content.children.flatMap(textsOf));

/** Returns the words of a frame. Numbers are not read as words, and the labels of traced requests are read only once. */
function wordsOf(step) {
  const lines = textsOf(drawFrame(step)).map((text) => text.match(/\S*\p{L}\S*/gu)?.join(" ") ?? "");
  const read = step.slide.network ? [...new Set(lines)] : lines;
  return read.join(" ").match(/\S+/g);
}

const lessons = [...LESSONS_WITH_SLIDES, ...NETWORK_LESSONS];
for (const name of ["first-class", ...lessons.map((lesson) => `lesson-${lesson}`)]) {
  test(`no frame of ${name} has more than ${MAX_WORDS} words, labels included`, async () => {
    for (const step of (await decodeSlides(readPageData(name))).flatMap(stepsOf)) {
      const words = wordsOf(step);
      assert.ok(words.length <= MAX_WORDS, `${words.length} words in the ${step.phase} of slide ${step.slide.number}`);
    }
  });
}

test("a slide plays forwards, and stops at its event after two to nine seconds", () => {
  for (const slide of slides) {
    const playheadAt = paceSlide(slide);
    assert.equal(playheadAt(9000), null, slide.heading);
    assert.equal(playheadAt(2000) === null, slide.from === slide.until, slide.heading);

    let previous = slide.from;
    for (let elapsedMs = 0; playheadAt(elapsedMs); elapsedMs += 16) {
      const { t } = playheadAt(elapsedMs);
      assert.ok(previous <= t && t <= slide.until, `${slide.heading} at ${t} ms`);
      previous = t;
    }
  }
});
