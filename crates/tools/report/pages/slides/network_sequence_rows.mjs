// The rows of the sequence view: one for each message, wait, fault and outcome, in the order of time.
import { formatDuration } from "#slides/network_axis.mjs";
import { cachedBySlide, excerptsOf, messagesOf } from "#slides/network_run.mjs";

/** @import { Fault, Period, Request, SequenceRow as Row, Span } from "#slides/network.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */

/**
 * Returns whether a row has appeared by time `t`. An instant appears after its time, so that the start of a slide shows
 * nothing of what follows.
 * @param {Row} row
 * @param {Period} slide
 * @param {number} t
 */
export const isShown = ({ from, until, kind }, slide, t) =>
  from < t || (until <= t && (kind === "fault" || t >= slide.until));

/**
 * Returns the rows of each panel.
 * @type {(slide: Slide) => Row[][]}
 */
export const rowsOf = cachedBySlide((slide) =>
  excerptsOf(slide).map(({ requests, faults }) => {
    /** @param {Row} row */
    const isDuringSlide = (row) =>
      (slide.from <= row.from || slide.from < row.until) && isShown(row, slide, slide.until);
    const allRows = requests.flatMap((request) => rowsOfRequest(request, slide));
    const rows = allRows.filter(isDuringSlide);

    // A fault also concerns a request that only waits during the slide, for a part that it has contacted before.
    const involved = new Set(allRows.flatMap(({ parts }) => parts));
    const faultRows = faults.flatMap((fault) => rowsOfFault(fault, slide));
    const relevant = faultRows.filter(({ parts }) => parts.every((part) => involved.has(part)));
    return withoutRepeatedLabels([...relevant, ...rows].sort((a, b) => sortTime(a) - sortTime(b)));
  }),
);

/**
 * A wait follows whatever happens during it, because the clock shows its end.
 * @param {Row} row
 */
const sortTime = ({ kind, from, until }) => (kind === "note" ? until : from);

/**
 * Removes the label of each message that repeats the one before it.
 * @param {Row[]} rows
 */
const withoutRepeatedLabels = (rows) =>
  rows.map((row, index) => {
    const previous = rows[index - 1];
    const isRepeated = row.kind === "message" && previous?.text === row.text && `${previous.parts}` === `${row.parts}`;
    return isRepeated ? { ...row, text: "" } : row;
  });

/**
 * @param {Fault} fault
 * @param {Period} slide
 * @returns {Row[]}
 */
function rowsOfFault({ from, until, text, part, to }, slide) {
  const parts = to === null ? [part] : [part, to];
  const start = Math.max(from, slide.from);

  /** @type {Row[]} */
  const rows = [{ kind: "fault", from: start, until: start, text, parts }];
  if (until < slide.until) rows.push({ kind: "note", from: until, until, text: "recovered", parts });
  return rows;
}

/**
 * @param {Request} request
 * @param {Period} slide
 */
function rowsOfRequest({ spans, outcome, from, until }, slide) {
  const rows = spans.flatMap((span) => rowsOfSpan(span, slide));
  if (outcome !== "unfinished" && spans.length > 0) {
    const text = `${outcome} after ${formatDuration(until - from)}`;
    rows.push({ kind: outcome, from: until, until, text, parts: [spans[0].type.from] });
  }
  return rows;
}

/**
 * @param {Span} span
 * @param {Period} slide
 * @returns {Row[]}
 */
function rowsOfSpan(span, slide) {
  const { from, type } = span;
  if (type.from === type.to) {
    const until = Math.max(from, Math.min(span.until, slide.until));
    const text = from < until ? `${type.label}, ${formatDuration(until - from)}` : type.label;
    return [{ kind: "note", from, until, text, parts: [type.from], span }];
  }

  return messagesOf(span).map((message) => {
    // The cross replaces the tracer's explanation, which follows a colon.
    const text = type.kind === "lost" ? message.label.split(": ")[0] : message.label;
    const parts = [message.sender, message.receiver];
    return { kind: "message", from: message.from, until: message.until, text, parts, span };
  });
}
