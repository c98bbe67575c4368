// Draws one frame of a slide as SVG. The screen, the handout and exported files all show it. Does not touch the DOM.
import { describeNetwork, paintNetwork } from "#slides/network_picture.mjs";
import { choiceLetter, diagramOf, timeOf } from "#slides/presentation.mjs";
import { layoutCluster } from "#viewer/cluster_layout.mjs";
import { describeDiagram, paintCluster } from "#viewer/cluster_painter.mjs";
import { BOLD_WIDTH_FACTOR, crown } from "#viewer/cluster_shapes.mjs";
import { estimateTextWidth, FONT_FAMILY, shape, wrapLines } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME as THEME } from "#viewer/theme.mjs";

/** @import { FrameOptions, Playhead, Slide, Step } from "#slides/types.d.ts" */
/** @typedef {{ x: number, y: number, width: number, height: number }} Area */

export const WIDTH = 1280;
export const HEIGHT = 720;
/** Just over 3 % of the height, which the back of a room can read. */
const MIN_FONT_SIZE = 22;
/** A crowded picture of traced requests may use a smaller font rather than leave something out. */
const NETWORK_FONT_SIZES = { min: 18, usual: MIN_FONT_SIZE, max: 28 };
const LINE_HEIGHT = 1.18;

const MARGIN = 40;
const CONTENT = { x: MARGIN, width: WIDTH - 2 * MARGIN };
const HEADING = { x: MARGIN, y: 22, width: 1110, height: 84 };
const PAGE_NUMBER = { x: WIDTH - MARGIN, y: 72 };
const PANEL_TITLE_HEIGHT = 36;
const PANEL_GAP = 32;
const PICTURES = { ...CONTENT, y: 150, height: 444 };
const CHOICES = { ...CONTENT, y: 608, height: 60 };
const NARRATION = { ...CONTENT, y: 604, height: 86 };
const HINT = { ...CONTENT, y: 672, height: 34 };

const TITLE_CROWN = { x: 120, y: 120, width: 136, height: 80 };
const TITLE = { x: 120, y: 220, width: 1040, height: 150 };
const SUBTITLE = { ...TITLE, y: 380, height: 110 };
const PROJECT_NAME = { ...TITLE, y: 530, height: 40 };

const GAP = 16;
/** The room in a choice for its letter, and again for its votes. */
const CHOICE_MARGIN = 46;
const MAX_ANSWER_WIDTH = 440;

/**
 * Returns the frame of a step.
 * @param {Step} step
 * @param {FrameOptions} [options]
 */
export function drawFrame(step, { playhead = null, votes = null, hint = "" } = {}) {
  const { slide } = step;
  const showsResult = step.phase === "result" && !playhead;
  const isTitleSlide = slide.panels.length === 0;

  const attributes = {
    xmlns: "http://www.w3.org/2000/svg",
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
    role: "img",
    "aria-label": playhead ? slide.heading : `${describeStep(step)} ${describePictures(step)}`,
    "font-family": FONT_FAMILY,
  };
  const contents = isTitleSlide
    ? drawTitleSlide(slide)
    : [
        drawParagraph(slide.heading, HEADING, { size: 34, isBold: true }),
        drawPageNumber(slide),
        drawPanels(slide, playhead ?? playheadOf(step)),
        showsResult ? drawResult(slide, votes) : slide.question && drawChoices(slide.question.choices, votes),
      ];
  return shape(
    "svg",
    attributes,
    shape("rect", { width: WIDTH, height: HEIGHT, fill: THEME.paper }),
    contents,
    (isTitleSlide || !showsResult) && drawParagraph(hint, HINT, { size: MIN_FONT_SIZE, fill: THEME.faint }),
  );
}

/** @param {Slide} slide */
const drawTitleSlide = ({ heading, text }) => [
  [0, 1].map((place) => crown({ ...TITLE_CROWN, x: TITLE_CROWN.x + place * 1.3 * TITLE_CROWN.width }, {})),
  drawParagraph(heading, TITLE, { size: 84, isBold: true }),
  drawParagraph(text, SUBTITLE, { size: 38 }),
  drawParagraph("schism", PROJECT_NAME, { size: 30, isBold: true, fill: THEME.accent }),
];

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
  const { slide } = step;
  const descriptions = slide.panels.map(({ title, run }, index) => {
    if (slide.network) return `${title}: ${describeNetwork(slide, index, playheadOf(step))}`;
    return `${title}: ${describeDiagram(diagramOf(slide, run, { t: timeOf(step), speed: 0 }))}`;
  });
  return descriptions.join(" ");
}

/**
 * Returns the playhead of a step, or null for the end of its slide.
 * @param {Step} step
 */
const playheadOf = ({ slide, phase }) => (phase === "question" ? { t: slide.from, speed: 0 } : null);

/** @param {Slide} slide */
function drawPageNumber({ number, total }) {
  const style = { "font-size": MIN_FONT_SIZE, "text-anchor": "end", fill: THEME.faint };
  return shape("text", { ...PAGE_NUMBER, ...style }, `${number}/${total}`);
}

/**
 * Draws the titled pictures of a slide, at their position in its frame.
 * @param {Slide} slide
 * @param {Playhead | null} playhead Null for the end of the slide.
 */
export function drawPanels(slide, playhead) {
  const width = (PICTURES.width + PANEL_GAP) / slide.panels.length - PANEL_GAP;
  const titleArea = { x: 0, y: -PANEL_TITLE_HEIGHT, width, height: PANEL_TITLE_HEIGHT };

  return slide.panels.map(({ title }, index) => {
    return shape(
      "g",
      { transform: `translate(${PICTURES.x + index * (width + PANEL_GAP)} ${PICTURES.y})` },
      shape("rect", { ...titleArea, y: titleArea.y - 3, height: 3, fill: THEME.ink }),
      drawParagraph(title, titleArea, { size: 26, isBold: true, fill: THEME.accent }),
      drawPicture(slide, index, playhead, { width, height: PICTURES.height }),
    );
  });
}

/**
 * @param {Slide} slide
 * @param {number} panel
 * @param {Playhead | null} playhead
 * @param {{ width: number, height: number }} size
 */
function drawPicture(slide, panel, playhead, size) {
  if (slide.network) return paintNetwork(slide, panel, playhead, { ...size, fontSizes: NETWORK_FONT_SIZES }, THEME);

  const diagram = diagramOf(slide, slide.panels[panel].run, playhead ?? { t: slide.until, speed: 0 });
  return paintCluster(diagram, layoutCluster(diagram, { ...size, minFontSize: MIN_FONT_SIZE }), THEME);
}

/**
 * @param {string[]} choices
 * @param {number[] | null} votes
 */
function drawChoices(choices, votes) {
  const width = (CHOICES.width + GAP) / choices.length - GAP;
  return choices.map((text, index) => {
    const area = { ...CHOICES, x: CHOICES.x + index * (width + GAP), width };
    return drawChoice(text, index, area, votes);
  });
}

/**
 * Draws the narration, after the answer if the slide has a question.
 * @param {Slide} slide
 * @param {number[] | null} votes
 */
function drawResult({ question, text }, votes) {
  if (!question) return drawParagraph(text, NARRATION, { size: 30 });

  const answer = question.choices[question.answer];
  const width = Math.min(MAX_ANSWER_WIDTH, estimateTextWidth(answer, 26) + 2 * CHOICE_MARGIN + GAP);
  const area = { ...CHOICES, y: NARRATION.y + (NARRATION.height - CHOICES.height) / 2, width };
  const indent = width + 1.5 * GAP;
  return [
    drawChoice(answer, question.answer, area, votes, THEME.accent),
    drawParagraph(text, { ...NARRATION, x: NARRATION.x + indent, width: NARRATION.width - indent }, { size: 30 }),
  ];
}

/**
 * @param {string} text
 * @param {number} index
 * @param {Area} area
 * @param {number[] | null} votes
 * @param {string} [background]
 */
function drawChoice(text, index, area, votes, background) {
  const fill = background ? THEME.paper : THEME.ink;
  const textArea = { ...area, x: area.x + CHOICE_MARGIN + GAP, width: area.width - 2 * CHOICE_MARGIN };
  return shape(
    "g",
    {},
    shape("rect", { ...area, rx: 8, fill: background ?? "none", stroke: background ?? THEME.faint }),
    votes && drawVotes(votes, index, area, fill),
    shape("path", {
      d: `M${area.x + CHOICE_MARGIN - 2} ${area.y}v${area.height}`,
      stroke: background ? fill : THEME.faint,
    }),
    drawParagraph(choiceLetter(index), { ...area, x: area.x + 13 }, { size: 26, isBold: true, fill }),
    drawParagraph(text, textArea, { size: 26, fill }),
  );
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
