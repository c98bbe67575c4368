// The frames of the first class, and the page of the documentation that shows them. BLESS=1 updates that page.
import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { drawFrame } from "#slides/frame.mjs";
import { paceSlide } from "#slides/pacing.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { toMarkup } from "#viewer/svg_tree.mjs";
import { readPageData } from "./pages.mjs";

const docsDir = path.resolve(import.meta.dirname, "../../../../docs");
const pageFile = path.join(docsDir, "lessons/first-class.md");
const framesDir = path.join(docsDir, "images/first-class");
const UPDATE_COMMAND = "BLESS=1 crates/cli/tests/page/run viewer";
const MARKER = `<!-- The rest of this page is written by \`${UPDATE_COMMAND}\`. -->`;

const slides = await decodeSlides(readPageData("first-class"));

const frameName = (slide) => `slide-${slide.number}.svg`;

function formatSection(slide) {
  const { heading, question } = slide;
  const opening = question ? `${heading} ${question.choices[question.answer]}` : heading;
  const image = `![${opening}. ${slide.text}](../images/first-class/${frameName(slide)})`;
  return `## Slide ${slide.number}\n\n${image}\n\n${slide.notes}\n`;
}

test("the documentation shows the current frames", () => {
  const [introduction] = fs.readFileSync(pageFile, "utf8").split(MARKER);
  const expected = new Map([[pageFile, `${introduction}${MARKER}\n\n${slides.map(formatSection).join("\n")}`]]);
  for (const slide of slides) {
    expected.set(path.join(framesDir, frameName(slide)), toMarkup(drawFrame({ slide, phase: "result" })));
  }

  if (process.env.BLESS) {
    fs.rmSync(framesDir, { recursive: true, force: true });
    fs.mkdirSync(framesDir);
    for (const [file, text] of expected) fs.writeFileSync(file, text);
  }

  const remedy = `is out of date; run ${UPDATE_COMMAND}`;
  assert.deepEqual(new Set(fs.readdirSync(framesDir)), new Set(slides.map(frameName)), `${framesDir} ${remedy}`);
  for (const [file, text] of expected) {
    assert.ok(fs.readFileSync(file, "utf8") === text, `${file} ${remedy}`);
  }
});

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
