// Tests of the frames of the first class. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawFrame } from "#slides/frame.mjs";
import { paceSlide } from "#slides/pacing.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { toMarkup } from "#viewer/svg_tree.mjs";
import { readPageData } from "./pages.mjs";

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

test("a slide plays forwards, and stops at its event within nine seconds", () => {
  for (const slide of slides) {
    const playheadAt = paceSlide(slide);
    assert.equal(playheadAt(9000), null, slide.heading);

    let previous = slide.from;
    for (let elapsedMs = 0; playheadAt(elapsedMs); elapsedMs += 16) {
      const { t } = playheadAt(elapsedMs);
      assert.ok(previous <= t && t <= slide.until, `${slide.heading} at ${t} ms`);
      previous = t;
    }
  }
});
