// The sequence view: a lifeline for each part, with arrows and notes between them. Its rows are not to scale.
import { timeFormatOf } from "#slides/network_axis.mjs";
import { layoutIconAndName, sum, wrapLabel } from "#slides/network_cards.mjs";
import { excerptsOf, progressOf } from "#slides/network_run.mjs";
import { isShown, rowsOf } from "#slides/network_sequence_rows.mjs";
import { kindColour, paintIcon, paintLines, paintOutcome, placeBadge, placeText } from "#slides/network_shapes.mjs";
import { badge, dashes, emphasis, label, textWidth } from "#viewer/cluster_shapes.mjs";
import { shape } from "#viewer/svg_tree.mjs";

/** @import { Excerpt, SequenceRow as Row, View } from "#slides/network.d.ts" */
/** @import { Pen } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { Box } from "#viewer/types/dom.d.ts" */
/** @typedef {{ xs: Map<number, number>, bounds: Box, spacing: number }} Lifelines */

// Lengths are in multiples of the font size.
const ROW_HEIGHT = 1.4;
/** The height of an arrow without a label. */
const BARE_ROW_HEIGHT = 1.05;
const ROOMY_STRETCH = 1.15;
const MAX_ROW_STRETCH = 1.9;
const MAX_HEAD_WIDTH = 11.5;
const ICON_ROOM = 1.9;
/** The fraction of its way after which a lost message ends. */
const LOST_AT = 0.88;
const CLOCK_WIDTH = 2.7;
const MAX_LIFELINE_SPACING = 22;

/** @type {View} */
export const SEQUENCE_VIEW = {
  arrange(slide, area, em) {
    const excerpts = excerptsOf(slide);
    const allRows = rowsOf(slide);
    const lifelines = excerpts.map((excerpt, panel) => placeLifelines(excerpt, allRows[panel], area, em));

    const names = excerpts.flatMap(({ parts }, panel) =>
      [...lifelines[panel].xs.keys()].map((part) => wrapLabel(parts[part].label, headWidth(lifelines[panel], em), em)),
    );
    const headHeight = (0.5 + 1.12 * Math.max(1, ...names.map((lines) => lines.length))) * em;
    const top = area.y + headHeight + 0.15 * em;
    const room = (area.y + area.height - top) / em;

    const panels = allRows.map((rows) => shorten(rows, room));
    const stretch = Math.min(MAX_ROW_STRETCH, room / Math.max(...panels.map(heightOf)));
    return {
      fits: panels.every((rows, panel) => rows.length === allRows[panel].length),
      isRoomy:
        stretch >= ROOMY_STRETCH &&
        excerpts.every((excerpt, panel) => hasRoomForLabels(excerpt, panels[panel], lifelines[panel], em)),
      paint(pen, panel, t) {
        const excerpt = excerpts[panel];
        const { bounds } = lifelines[panel];
        const { unit, formatPrecisely } = timeFormatOf(slide);
        const clock = { x: bounds.x - CLOCK_WIDTH * em, y: area.y, width: CLOCK_WIDTH * em, height: headHeight };
        const clockStyle = /** @type {const} */ ({ fill: pen.theme.faint, align: "right" });

        let y = top;
        let previousTime = "";
        const rows = panels[panel].map((row) => {
          const box = { ...bounds, y, height: heightOf([row]) * stretch * em };
          y += box.height;
          if (!isShown(row, slide, t)) return null;

          // The clock shows when each step ends.
          const hasEnded = row.until <= t && row.kind !== "fault";
          const time = hasEnded ? formatPrecisely(row.until - excerpt.requests[0].from) : previousTime;
          const clockBox = { ...clock, y: y - 1.1 * em, height: em };
          const clockLabel = time !== previousTime && label(pen, time, clockBox, clockStyle);
          previousTime = time;

          const isDimmed = row.parts.length > 0 && row.parts.every((part) => excerpt.isDimmed[part]);
          const contents = paintRow(pen, row, box, lifelines[panel], t);
          return shape("g", { "data-row": row.kind, ...emphasis({ isDimmed }) }, clockLabel, contents);
        });

        const heads = { ...area, height: headHeight };
        return [label(pen, unit, clock, clockStyle), paintLifelines(pen, excerpt, lifelines[panel], heads, area), rows];
      },
    };
  },

  describe(slide, panel, t) {
    const { parts } = excerptsOf(slide)[panel];
    const rows = shorten(rowsOf(slide)[panel], 40).filter((row) => isShown(row, slide, t) && row.kind !== "fault");
    return rows.map((row) => {
      const names = row.parts.map((part) => parts[part].label).join(" to ");
      const isLost = row.kind === "message" && row.span.type.kind === "lost";
      return [names, row.text, isLost && "lost"].filter(Boolean).join(": ");
    });
  },
};

/** @param {Row[]} rows */
const heightOf = (rows) => sum(rows.map(({ text }) => (text ? ROW_HEIGHT : BARE_ROW_HEIGHT)));

/**
 * Returns rows that are at most `room` high. If not all of them fit, one row counts those in the middle.
 * @param {Row[]} rows
 * @param {number} room
 * @returns {Row[]}
 */
function shorten(rows, room) {
  if (heightOf(rows) <= room) return rows;

  const kept = Math.max(2, Math.floor(room / ROW_HEIGHT) - 1);
  const first = rows.slice(0, Math.ceil(kept / 2));
  const last = rows.slice(first.length - kept);
  const period = { from: rows[first.length].from, until: last[0].from };
  return [...first, { kind: "omission", ...period, text: `… ${rows.length - kept} more steps …`, parts: [] }, ...last];
}

/**
 * @param {Excerpt} excerpt
 * @param {Row[]} rows
 * @param {Box} area
 * @param {number} em
 * @returns {Lifelines}
 */
function placeLifelines({ parts }, rows, area, em) {
  const shown = [...new Set(rows.flatMap((row) => row.parts))];
  shown.sort((a, b) => parts[a].column - parts[b].column || a - b);

  const available = area.width - CLOCK_WIDTH * em;
  // The outer lifelines are nearer to the edges than to their neighbours, which leaves more room for the arrows.
  const margin = Math.min(available / (2 * shown.length), (MAX_HEAD_WIDTH / 2) * em);
  const gaps = Math.max(1, shown.length - 1);
  const spacing = Math.min(MAX_LIFELINE_SPACING * em, (available - 2 * margin) / gaps);
  const width = 2 * margin + spacing * gaps;
  const bounds = { ...area, x: area.x + CLOCK_WIDTH * em + (available - width) / 2, width };
  const first = shown.length === 1 ? width / 2 : margin;
  return { xs: new Map(shown.map((part, index) => [part, bounds.x + first + index * spacing])), bounds, spacing };
}

/**
 * @param {Lifelines} lifelines
 * @param {number} em
 */
const headWidth = ({ spacing }, em) => Math.min(MAX_HEAD_WIDTH * em, spacing) - 0.2 * em;

/**
 * Returns whether each name has room for its icon, and each label is shorter than its arrow.
 * @param {Excerpt} excerpt
 * @param {Row[]} rows
 * @param {Lifelines} lifelines
 * @param {number} em
 */
function hasRoomForLabels({ parts }, rows, lifelines, em) {
  const names = [...lifelines.xs.keys()].map((part) => textWidth({ em }, parts[part].label));
  const labels = rows.filter(({ kind }) => kind === "message").map(({ text }) => textWidth({ em }, text));
  return (
    Math.max(...names) + ICON_ROOM * em <= headWidth(lifelines, em) && Math.max(...labels) + em <= lifelines.spacing
  );
}

/**
 * @param {Pen} pen
 * @param {Excerpt} excerpt
 * @param {Lifelines} lifelines
 * @param {Box} heads
 * @param {Box} area
 */
function paintLifelines(pen, { parts, isDimmed }, lifelines, heads, area) {
  const { theme, em } = pen;
  return [...lifelines.xs].map(([index, x]) => {
    const part = parts[index];
    const width = Math.min(headWidth(lifelines, em), textWidth(pen, part.label) + ICON_ROOM * em);
    const box = { ...heads, x: x - width / 2, width };
    const { icon, name } = layoutIconAndName(part.label, { ...box, x: box.x + 0.35 * em, width: width - 0.7 * em }, em);
    const style = { fill: theme.ink, isBold: true };
    return shape(
      "g",
      { "data-part": part.label, ...emphasis({ isDimmed: isDimmed[index] }) },
      shape("path", {
        d: `M${x} ${box.y + box.height}V${area.y + area.height}`,
        stroke: theme.line,
        "stroke-width": 0.14 * em,
      }),
      shape("rect", { ...box, rx: 0.45 * em, fill: theme.well, stroke: theme.faint, "stroke-width": 0.06 * em }),
      icon && paintIcon(part.kind, icon, theme.ink),
      paintLines(pen, wrapLabel(part.label, width, em), icon ? name.box : box, style),
    );
  });
}

/**
 * @param {Pen} pen
 * @param {Row} row
 * @param {Box} box
 * @param {Lifelines} lifelines
 * @param {number} t
 */
function paintRow(pen, row, box, { xs, spacing }, t) {
  const { theme } = pen;
  const ends = row.parts.map((part) => xs.get(part));
  if (row.kind === "message") return paintMessage(pen, row, box, ends, t);

  // The fault of a link is next to its far end, where messages are lost.
  const [start = box.x + box.width / 2, end = start] = ends;
  const x = end - (Math.sign(end - start) * spacing) / 2;
  const textBox = placeBadge(pen, row.text, { x, y: box.y + box.height - 0.62 * pen.em }, box);
  if (row.kind === "served") return badge(pen, { text: row.text, tone: "good" }, textBox);
  if (row.kind === "failed" || row.kind === "fault") return badge(pen, { text: row.text, tone: "bad" }, textBox);

  // An instant takes no time of any kind.
  const isNeutral = row.from === row.until && row.span?.type.kind !== "lost";
  const colour = row.kind === "note" && kindColour(pen, isNeutral ? "idle" : row.span.type.kind);
  const outline = { ...textBox, rx: 0.25 * pen.em };
  return [
    shape("rect", { ...outline, fill: theme.paper }),
    colour &&
      shape("rect", { ...outline, fill: colour, "fill-opacity": 0.15, stroke: colour, "stroke-width": 0.05 * pen.em }),
    label(pen, row.text, textBox, { fill: colour ? theme.ink : theme.faint }),
  ];
}

/**
 * @param {Pen} pen
 * @param {Row} row
 * @param {Box} box
 * @param {number[]} ends
 * @param {number} t
 */
function paintMessage(pen, row, box, [start, end], t) {
  const { theme, em } = pen;
  const isLost = row.span.type.kind === "lost";
  const colour = isLost || row.span.role === "error" ? theme.bad : theme.accent;
  const y = box.y + box.height - 0.25 * em;
  const progress = progressOf(row, t);
  const tip = start + (end - start) * (isLost ? Math.min(LOST_AT, 3 * progress) : progress);

  const back = Math.sign(start - end) * 0.55 * em;
  const arrowhead = shape("path", { d: `M${tip} ${y}l${back} ${-0.24 * em}v${0.48 * em}z`, fill: colour });
  // The label of a lost message keeps away from its cross.
  const labelAt = isLost ? 0.4 : 0.5;
  const textBox = placeText(pen, row.text, { x: start + (end - start) * labelAt, y: y - 0.62 * em }, box);
  const line = {
    stroke: colour,
    "stroke-width": 0.1 * em,
    "stroke-dasharray": isLost && dashes(pen),
    "stroke-linecap": "butt",
  };
  return [
    row.text && [
      shape("rect", { ...textBox, y: textBox.y + 0.1 * em, height: em, fill: theme.paper }),
      label(pen, row.text, textBox, { fill: isLost ? theme.bad : theme.ink }),
    ],
    shape("path", { d: `M${start} ${y}H${isLost ? tip : tip + back / 2}`, ...line }),
    isLost && 3 * progress >= LOST_AT ? paintOutcome(pen, "failed", { x: tip, y }, 0.65 * em) : arrowhead,
  ];
}
