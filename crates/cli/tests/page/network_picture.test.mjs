// Tests of the picture of traced requests, on generated runs and on those of the lessons. They need no browser.
import assert from "node:assert/strict";
import { test } from "node:test";
import { drawFrame, HEIGHT, WIDTH } from "#slides/frame.mjs";
import { figureSize, PHONE_WIDTH, requiredHeight } from "#slides/network_figure.mjs";
import { describeNetwork, paintNetwork } from "#slides/network_picture.mjs";
import { paceSlide } from "#slides/pacing.mjs";
import { decodeSlides } from "#slides/presentation.mjs";
import { toMarkup } from "#viewer/svg_tree.mjs";
import { LIGHT_THEME } from "#viewer/theme.mjs";
import { generatePresentation, packRun } from "./network_runs.mjs";
import { decodePageData, NETWORK_LESSONS, readPageData } from "./pages.mjs";

const GENERATED_SEEDS = Array.from({ length: 30 }, (_, seed) => seed);
/** The fractions of a slide's period at which it is checked. */
const MOMENTS = [0, 0.23, 0.61, 1];
const PAGE = figureSize(395, 470);

/** Returns a shape's descendants that have an attribute, or that match a predicate. */
function findAll(content, wanted) {
  if (typeof content === "string") return [];
  const matches = typeof wanted === "string" ? wanted in content.attributes : wanted(content);
  return [...(matches ? [content] : []), ...content.children.flatMap((child) => findAll(child, wanted))];
}

const textsOf = (content) => findAll(content, ({ tag }) => tag === "text").map(({ children }) => children.join(""));
const parseCount = (text) => Number.parseInt(text.replaceAll(",", ""), 10);
const paint = (slide, panel, playhead, size = PAGE) => paintNetwork(slide, panel, playhead, size, LIGHT_THEME);

/** Returns a playhead in whole microseconds, or null for the end of the slide. */
function playheadAt({ from, until }, fraction) {
  return fraction === 1 ? null : { t: Math.round(1000 * (from + fraction * (until - from))) / 1000, speed: 1 };
}

/** Returns the box of each label's letters. Every label has an explicit length, so the font does not matter. */
function labelBoxes(content, origin = { x: 0, y: 0 }, inheritedSize = 0) {
  if (typeof content === "string") return [];
  const { x, y, textLength = 0, transform = "", "font-size": size = inheritedSize } = content.attributes;
  if (content.tag === "text") {
    const left = origin.x + x;
    const baseline = origin.y + y;
    const text = content.children.join("");
    return [{ text, size, left, right: left + textLength, top: baseline - 0.72 * size, bottom: baseline + 0.2 * size }];
  }

  const [dx = 0, dy = 0] = /^translate\((\S+) (\S+)\)$/.exec(transform)?.slice(1).map(Number) ?? [];
  return content.children.flatMap((child) => labelBoxes(child, { x: origin.x + dx, y: origin.y + dy }, size));
}

function findLayoutProblems(picture, { width, height }, minFontSize) {
  const problems = /NaN|Infinity|undefined|(width|height|r|textLength)="-/.test(toMarkup(picture))
    ? ["invalid SVG"]
    : [];
  const boxes = labelBoxes(picture);
  for (const [index, box] of boxes.entries()) {
    if (box.size < minFontSize) problems.push(`too small: ${box.text}`);
    if (box.left < 0 || box.top < 0 || box.right > width || box.bottom > height) problems.push(`outside: ${box.text}`);
    for (const other of boxes.slice(0, index)) {
      const overlaps =
        box.left < other.right && other.left < box.right && box.top < other.bottom && other.top < box.bottom;
      if (overlaps) problems.push(`${box.text} overlaps ${other.text}`);
    }
  }
  return problems;
}

/** Returns the pictures of a slide at one moment: on a projector, in a page and on a phone. */
function picturesOf(slide, playhead) {
  const frame = drawFrame({ slide, phase: "result" }, { playhead });
  const phone = figureSize(PHONE_WIDTH, requiredHeight(slide));
  const figures = [PAGE, phone].flatMap((size) =>
    slide.panels.map((_, panel) => ({ picture: paint(slide, panel, playhead, size), size, minFontSize: 12 })),
  );
  return [{ picture: frame, size: { width: WIDTH, height: HEIGHT }, minFontSize: 18 }, ...figures];
}

function checkLayout(slides) {
  const problems = new Set();
  for (const slide of slides) {
    for (const fraction of MOMENTS) {
      for (const { picture, size, minFontSize } of picturesOf(slide, playheadAt(slide, fraction))) {
        for (const problem of findLayoutProblems(picture, size, minFontSize)) {
          problems.add(`slide ${slide.number}, ${size.width} px: ${problem}`);
        }
      }
    }
  }
  assert.deepEqual([...problems], []);
}

/** Reads the encoded rows of a run, without the code of the picture. Times are in microseconds. */
function readRows(run, selection) {
  const rows = selection?.map((index) => run.requests[index]) ?? run.requests;
  const spans = [
    ...run.held_slots.map(([start, end, , type]) => ({ start, end, isSlot: true, ...run.span_types[type] })),
    ...run.abandoned_work.map(([start, end, , type]) => ({ start, end, ...run.span_types[type] })),
  ];
  const ends = rows.map(([start, served, , ...columns]) => {
    let end = start;
    for (let column = 0; column < columns.length; column += 2) {
      spans.push({ start: end, end: end + columns[column + 1], ...run.span_types[columns[column]] });
      end += columns[column + 1];
    }
    return { served, start, end };
  });
  return { spans, ends };
}

/** Returns the number of slots in use, of waiting requests and of those in progress at a part. */
function countAtPart(run, spans, part, timeUs) {
  const here = spans.filter(
    ({ from, to, start, end }) => from === part && to === part && start < timeUs && timeUs <= end,
  );
  // What a machine without slots holds is the work of other users, which waits in its queue.
  const hasSlots = run.parts[part].slots !== null || !["server", "forwarder"].includes(run.parts[part].kind);
  const slots = here.filter(({ isSlot }) => isSlot && hasSlots).length;
  const working = here.filter(({ isSlot, kind }) => !isSlot && ["processing", "transfer"].includes(kind)).length;
  const waiting = here.length - slots - working;

  const reportsSlots = run.held_slots.some((row) => run.span_types[row[3]].from === part);
  if (reportsSlots || run.parts[part].slots === null) return { slots, waiting, working };
  if (run.parts[part].kind === "queue") return { slots: here.length, waiting: 0, working: 0 };
  return { slots: working, waiting, working: 0 };
}

function checkFlow(picture, run, { spans, ends }, fromUs, timeUs) {
  const cards = findAll(picture, "data-part");
  assert.equal(cards.length, run.parts.length);
  for (const [part, card] of cards.entries()) {
    const trays = new Map(findAll(card, "data-tray").map((tray) => [tray.attributes["data-tray"], tray]));
    for (const [kind, expected] of Object.entries(countAtPart(run, spans, part, timeUs))) {
      const where = `${kind} at ${run.parts[part].label} at ${timeUs} µs`;
      const dots = trays.has(kind) ? findAll(trays.get(kind), "data-dots") : [];
      assert.equal(dots.length > 0, expected > 0, where);

      const [caption] = trays.has(kind) ? textsOf(trays.get(kind)) : [];
      if (caption) assert.equal(parseCount(caption), expected, where);
    }
  }

  const labelled = findAll(picture, "data-fault").flatMap(textsOf);
  for (const { text, from_us: startUs, until_us: endUs } of run.faults) {
    if (startUs < timeUs && timeUs < endUs) assert.ok(labelled.includes(text), `no label "${text}" at ${timeUs} µs`);
  }

  const ended = ends.filter(({ end }) => fromUs < end && end <= timeUs);
  for (const [outcome, served] of Object.entries({ served: 1, failed: 0 })) {
    const text = textsOf(picture).find((candidate) => new RegExp(`^[\\d,]+ .*${outcome}$`).test(candidate));
    assert.equal(parseCount(text ?? "0"), ended.filter((request) => request.served === served).length, outcome);
  }
}

function checkWaterfall(picture, { ends }, timeUs) {
  const rows = findAll(picture, "data-row").map(({ attributes }) => attributes["data-row"]);
  const sample = textsOf(picture).find((text) => text.endsWith(" shown"));
  if (sample) {
    assert.equal(parseCount(sample.split(" of ")[1]), ends.length);
    return;
  }

  for (const [outcome, served] of Object.entries({ served: 1, failed: 0 })) {
    const expected = ends.filter((request) => request.served === served && request.end <= timeUs);
    assert.equal(rows.filter((row) => row === outcome).length, expected.length, outcome);
  }
}

function checkSequence(picture, { spans }, fromUs, timeUs) {
  const rows = findAll(picture, "data-row").map(({ attributes }) => attributes["data-row"]);
  const messages = spans
    .filter(({ from, to }) => from !== to)
    .flatMap(({ start, end, kind, is_round_trip: isRoundTrip }) => {
      if (!isRoundTrip || kind === "lost") return [{ start, end }];
      return [
        { start, end: (start + end) / 2 },
        { start: (start + end) / 2, end },
      ];
    })
    .filter(({ start, end }) => (fromUs <= start || fromUs < end) && (start < timeUs || end <= timeUs));

  const shown = rows.filter((row) => row === "message").length;
  if (rows.includes("omission")) assert.ok(shown <= messages.length);
  else assert.equal(shown, messages.length);
}

function checkCounts(presentation, slides) {
  const runs = presentation.runs.map(({ network }) => decodePageData(network));
  for (const [index, slide] of slides.entries()) {
    const { from_ns: fromNs, until_ns: untilNs, runs: shown, network } = presentation.slides[index];
    const fromUs = fromNs / 1000;
    for (const [panel, run] of shown.map((number) => runs[number]).entries()) {
      const rows = readRows(run, network.panels[panel].requests);
      if (network.view === "sequence") {
        const requestRows = readRows({ ...run, held_slots: [], abandoned_work: [] }, network.panels[panel].requests);
        checkSequence(paint(slide, panel, null), requestRows, fromUs, untilNs / 1000);
        continue;
      }

      for (const playhead of MOMENTS.slice(1).map((fraction) => playheadAt(slide, fraction))) {
        const picture = paint(slide, panel, playhead);
        const timeUs = Math.round(1000 * (playhead?.t ?? slide.until));
        if (network.view === "flow") checkFlow(picture, run, rows, fromUs, timeUs);
        else checkWaterfall(picture, rows, timeUs);
      }
    }
  }
}

for (const seed of GENERATED_SEEDS) {
  test(`generated run ${seed}: the counts are those of the data, and every label is legible`, async () => {
    const presentation = generatePresentation(seed);
    const slides = await decodeSlides(presentation);
    checkCounts(presentation, slides);
    checkLayout(slides);
  });
}

for (const lesson of NETWORK_LESSONS) {
  test(`${lesson}: the counts are those of the data, and every label is legible and complete`, async () => {
    const presentation = readPageData(`lesson-${lesson}`);
    const slides = await decodeSlides(presentation);
    assert.deepEqual(presentation.notices, []);
    checkCounts(presentation, slides);
    checkLayout(slides);

    const texts = slides.flatMap((slide) => picturesOf(slide, null).flatMap(({ picture }) => textsOf(picture)));
    assert.deepEqual([...new Set(texts.filter((text) => /\S…$/.test(text)))], []);
  });
}

test("the start of a slide shows and says nothing that depends on its outcomes or its result", async () => {
  const presentation = generatePresentation(3);
  const other = structuredClone(presentation);
  for (const run of other.runs) {
    const data = decodePageData(run.network);
    run.network = packRun({ ...data, requests: data.requests.map((row) => row.with(1, 1)) });
  }
  for (const panel of other.slides.flatMap(({ network }) => network.panels)) {
    panel.result &&= { ...panel.result, value: "12.3 %" };
  }

  const otherSlides = await decodeSlides(other);
  for (const [index, slide] of (await decodeSlides(presentation)).entries()) {
    const contents = (shown, playhead) => [textsOf(paint(shown, 0, playhead)), describeNetwork(shown, 0, playhead)];
    const start = playheadAt(slide, 0);
    assert.deepEqual(contents(slide, start), contents(otherSlides[index], start), slide.heading);
    if (slide.network.view === "flow") assert.notDeepEqual(contents(slide, null), contents(otherSlides[index], null));
  }
});

test("messages that are faster than a frame are seen in every frame, and the picture stays small", async () => {
  for (const requestCount of [100, 30_000]) {
    const [slide] = await decodeSlides(generatePresentation(1, requestCount));
    const playheadAfter = paceSlide(slide);
    for (let elapsedMs = 500; playheadAfter(elapsedMs); elapsedMs += 250) {
      const picture = paint(slide, 0, playheadAfter(elapsedMs));
      const dots = findAll(picture, "data-link").flatMap((link) => findAll(link, "data-dots"));
      assert.ok(dots.length > 0, `no message after ${elapsedMs} ms`);
      assert.ok(toMarkup(picture).length < 60_000);
    }
  }
});

test("the share of a link is that of the requests that chose it", async () => {
  const presentation = generatePresentation(0);
  const part = (label, column) => ({
    places: [label],
    kind: column ? "server" : "clients",
    label,
    column,
    slots: null,
  });
  const request = (to) => ({
    kind: "distance",
    label: "",
    stage: "",
    from: 0,
    to,
    is_round_trip: false,
    is_retry: false,
  });
  presentation.runs[0].network = packRun({
    noun: "requests",
    parts: [part("Clients", 0), part("A", 1), part("B", 1)],
    faults: [],
    classes: [""],
    span_types: [request(1), request(2)],
    requests: [0, 0, 0, 1].map((type, index) => [1000 * index, 1, 0, type, 500]),
    held_slots: [],
    abandoned_work: [],
  });

  const [slide] = await decodeSlides(presentation);
  assert.deepEqual(findAll(paint(slide, 0, null), "data-share").flatMap(textsOf), ["75%", "25%"]);
  assert.match(describeNetwork(slide, 0, null), /75% from Clients to A\. 25% from Clients to B\./);
});
