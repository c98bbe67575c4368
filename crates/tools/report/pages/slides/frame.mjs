// Draws one frame of a slide as SVG. The screen, the handout and exported files all show it. Does not touch the DOM.
import { choiceLetter, timeOf } from "#slides/presentation.mjs";
import { describeCluster, drawCluster, LIGHT_THEME as THEME } from "#viewer/cluster_picture.mjs";
import { BOLD_WIDTH_FACTOR } from "#viewer/cluster_shapes.mjs";
import { estimateTextWidth, FONT_FAMILY, shape } from "#viewer/svg_tree.mjs";

/** @import { FrameOptions, Playhead, Slide, Step } from "#slides/types.d.ts" */
/** @typedef {{ x: number, y: number, width: number, height: number }} Area */

export const WIDTH = 1280;
export const HEIGHT = 720;
/** Just over 3 % of the height, which the back of a room can read. */
const MIN_FONT_SIZE = 22;
const LINE_HEIGHT = 1.18;

const HEADING = { x: 20, y: 10, width: 1120, height: 82 };
const PAGE_NUMBER = { x: 1260, y: 42 };
const PANEL_TITLE_HEIGHT = 36;
const PANEL_GAP = 44;
const PICTURES = { x: 12, y: 134, width: 1256, height: 440 };
const CHOICES = { x: 12, y: 582, width: 1256, height: 58 };
const NARRATION = { x: 20, y: 644, width: 1240, height: 70 };

const GAP = 16;
/** The room in a choice for its letter, and again for its votes. */
const CHOICE_MARGIN = 46;

/**
 * Returns the frame of a step.
 * @param {Step} step
 * @param {FrameOptions} [options]
 */
export function drawFrame(step, { playhead = null, votes = null, hint = "" } = {}) {
  const { slide } = step;
  const showsResult = step.phase === "result" && !playhead;
  const answer = showsResult ? slide.question?.answer : null;
  const hasFreeRow = !(slide.question && showsResult);

  const attributes = {
    xmlns: "http://www.w3.org/2000/svg",
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
    role: "img",
    "aria-label": playhead ? slide.heading : `${describeStep(step)} ${describePictures(step)}`,
    "font-family": FONT_FAMILY,
  };
  return shape(
    "svg",
    attributes,
    shape("rect", { width: WIDTH, height: HEIGHT, fill: THEME.paper }),
    drawParagraph(slide.heading, HEADING, { size: 34, isBold: true }),
    drawPageNumber(slide),
    drawPanels(slide, playhead ?? { t: timeOf(step), speed: 0 }),
    slide.question && drawChoices(slide.question.choices, answer, votes),
    showsResult && drawParagraph(slide.text, NARRATION, { size: 28 }),
    hasFreeRow && drawParagraph(hint, slide.question ? NARRATION : CHOICES, { size: MIN_FONT_SIZE, fill: THEME.faint }),
  );
}

/**
 * Returns the text with which a step is announced to a screen reader.
 * @param {Step} step
 */
export function describeStep({ slide, phase }) {
  const introduction = `Slide ${slide.number} of ${slide.total}. ${slide.heading}`;
  if (!slide.question) return `${introduction.replace(/[^.?]$/, "$&.")} ${slide.text}`;

  const choices = slide.question.choices.map((text, index) => `${choiceLetter(index)}: ${text}.`);
  if (phase === "question") return `${introduction} ${choices.join(" ")}`;
  return `The answer to slide ${slide.number} is ${choices[slide.question.answer]} ${slide.text}`;
}

/** @param {Step} step */
function describePictures(step) {
  return step.slide.panels.map(({ title, run }) => `${title}: ${describeCluster(run, timeOf(step))}`).join(" ");
}

/** @param {Slide} slide */
function drawPageNumber({ number, total }) {
  const style = { "font-size": MIN_FONT_SIZE, "text-anchor": "end", fill: THEME.faint };
  return shape("text", { ...PAGE_NUMBER, ...style }, `${number}/${total}`);
}

/**
 * Draws the titled cluster diagrams of a slide, at their position in its frame.
 * @param {Slide} slide
 * @param {Playhead} playhead
 */
export function drawPanels({ panels }, { t, speed }) {
  const width = (PICTURES.width + PANEL_GAP) / panels.length - PANEL_GAP;
  const titleArea = { x: GAP / 2, y: -PANEL_TITLE_HEIGHT, width: width - GAP, height: PANEL_TITLE_HEIGHT };

  return panels.map(({ title, run }, index) =>
    shape(
      "g",
      { transform: `translate(${PICTURES.x + index * (width + PANEL_GAP)} ${PICTURES.y})` },
      shape("rect", { ...titleArea, x: 0, width, rx: 6, fill: THEME.ink }),
      drawParagraph(title, titleArea, { size: 26, isBold: true, fill: THEME.paper }),
      drawCluster(run, t, {
        width,
        height: PICTURES.height,
        minFontSize: MIN_FONT_SIZE,
        speed,
        hidesAvailability: true,
      }),
    ),
  );
}

/**
 * @param {string[]} choices
 * @param {number | null} answer The choice to mark as correct.
 * @param {number[] | null} votes
 */
function drawChoices(choices, answer, votes) {
  const width = (CHOICES.width + GAP) / choices.length - GAP;

  return choices.map((text, index) => {
    const area = { ...CHOICES, x: CHOICES.x + index * (width + GAP), width };
    const letterArea = { ...area, x: area.x + GAP };
    const textArea = { ...area, x: area.x + CHOICE_MARGIN, width: width - 2 * CHOICE_MARGIN };
    const isAnswer = index === answer;
    const fill = isAnswer ? THEME.paper : THEME.ink;

    return shape(
      "g",
      {},
      shape("rect", { ...area, rx: 8, fill: isAnswer ? THEME.good : "none", stroke: THEME.faint }),
      votes && drawVotes(votes, index, area, fill),
      drawParagraph(choiceLetter(index), letterArea, { size: 26, isBold: true, fill }),
      drawParagraph(text, textArea, { size: 26, fill }),
    );
  });
}

/**
 * Draws the number of votes for the choice at `index`, and their share as a bar.
 * @param {number[]} votes
 * @param {number} index
 * @param {Area} area
 * @param {string} fill
 */
function drawVotes(votes, index, area, fill) {
  const total = votes.reduce((sum, count) => sum + count, 0);
  const share = total === 0 ? 0 : votes[index] / total;

  const position = { x: area.x + area.width - GAP / 2, y: baselineOf(area.y + area.height / 2, MIN_FONT_SIZE) };
  const style = { "font-size": MIN_FONT_SIZE, "font-weight": 700, "text-anchor": "end", fill };
  return [
    shape("rect", { ...area, width: area.width * share, rx: 8, fill: THEME.accent, opacity: 0.35 }),
    shape("text", { ...position, ...style }, String(votes[index])),
  ];
}

/**
 * Returns the baseline of a line of text whose middle is at `y`.
 * @param {number} y
 * @param {number} fontSize
 */
const baselineOf = (y, fontSize) => y + 0.35 * fontSize;

/**
 * Draws text that is centred vertically in `area`, at the largest font size up to `size` at which it fits.
 * @param {string} text
 * @param {Area} area
 * @param {{ size: number, isBold?: boolean, fill?: string }} style
 */
export function drawParagraph(text, area, { size, isBold = false, fill = THEME.ink }) {
  if (!text) return null;

  const widthFactor = isBold ? BOLD_WIDTH_FACTOR : 1;
  let fontSize = size;
  let lines = wrapLines(text, area.width, fontSize * widthFactor);
  while (lines.length * fontSize * LINE_HEIGHT > area.height && fontSize > MIN_FONT_SIZE) {
    fontSize -= 1;
    lines = wrapLines(text, area.width, fontSize * widthFactor);
  }

  const spacing = fontSize * LINE_HEIGHT;
  const firstMiddle = area.y + (area.height - (lines.length - 1) * spacing) / 2;
  const firstBaseline = baselineOf(firstMiddle, fontSize);
  return shape(
    "g",
    { "font-size": fontSize, "font-weight": isBold && "bold", fill },
    lines.map((line, index) => {
      // With an explicit length, the line also fits in a wider fallback font.
      const length = { textLength: estimateTextWidth(line, fontSize * widthFactor), lengthAdjust: "spacingAndGlyphs" };
      return shape("text", { x: area.x, y: firstBaseline + index * spacing, ...length }, line);
    }),
  );
}

/**
 * @param {string} text
 * @param {number} width
 * @param {number} fontSize
 */
function wrapLines(text, width, fontSize) {
  const [firstWord, ...words] = text.split(" ");
  const lines = [firstWord];
  for (const word of words) {
    const longer = `${lines.at(-1)} ${word}`;
    if (estimateTextWidth(longer, fontSize) <= width) lines[lines.length - 1] = longer;
    else lines.push(word);
  }
  return lines;
}
