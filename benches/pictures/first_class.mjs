// The last frame of each slide of the first class, the page that shows them, and the README's picture.
import fs from "node:fs";
import { drawFrame, drawPanels, WIDTH } from "#slides/frame.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { FONT_FAMILY, shape, toMarkup } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME as THEME } from "#viewer/theme.mjs";
import { runForPage } from "./command.mjs";

const PAGE = "docs/lessons/first-class.md";
const MARKER = "<!-- The rest of this page is written by `benches/pictures/draw`. -->";
/** The part of a frame that holds its panels, with a margin. */
const PANELS = { x: 0, y: 96, width: WIDTH, height: 514 };

const framePath = (slide) => `images/first-class/slide-${slide.number}.svg`;

/** Returns the contents of the files, by path. */
export async function drawFirstClass() {
  const slides = await decodeSlides(runForPage(["present"]));
  const [introduction] = fs.readFileSync(PAGE, "utf8").split(MARKER);

  const files = new Map();
  files.set(PAGE, `${introduction}${MARKER}\n\n${slides.map(formatSection).join("\n")}`);
  files.set("docs/images/first-class/two-leaders.svg", toMarkup(drawOnlyPanels(slides.at(-1))));
  for (const slide of slides) {
    files.set(`docs/${framePath(slide)}`, toMarkup(drawFrame({ slide, phase: "result" })));
  }
  return files;
}

function formatSection(slide) {
  const { heading, question } = slide;
  const opening = question ? `${heading} ${question.choices[question.answer]}` : heading;
  const image = `![${opening}. ${slide.text}](../${framePath(slide)})`;
  const paragraphs = [`## Slide ${slide.number}`, image, slide.notes, formatTable(slide.notes_table)];
  return `${paragraphs.filter(Boolean).join("\n\n")}\n`;
}

function formatTable([headings, ...rows]) {
  if (!headings) return "";

  const lines = [headings, headings.map(() => "---"), ...rows];
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function drawOnlyPanels(slide) {
  const { x, y, width, height } = PANELS;
  return shape(
    "svg",
    { xmlns: "http://www.w3.org/2000/svg", viewBox: `${x} ${y} ${width} ${height}`, "font-family": FONT_FAMILY },
    shape("rect", { ...PANELS, fill: THEME.paper }),
    drawPanels({ ...slide, picture: { ...slide.picture, layers: ["logs"] } }, { t: slide.until, speed: 0 }),
  );
}
