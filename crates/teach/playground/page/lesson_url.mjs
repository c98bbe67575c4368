// Parses and builds the URL fragments of lessons and cases, and converts slider positions. Does not touch the DOM.

/** @import { LessonRequest } from "#json" */
/** @import { CaseProgress } from "./types/engine.d.ts" */

/**
 * Returns whether a URL fragment refers to the lesson list, a lesson or a case.
 * @param {string} hash
 */
export const isLessonHash = (hash) => /^#(lessons?($|=)|case=)/.test(hash);

/**
 * Parses the lesson name, student ID and seed from a URL fragment.
 * @param {string} hash
 */
export function parseLessonHash(hash) {
  const fields = new URLSearchParams(hash.slice(1));
  return { lesson: fields.get("lesson"), student: fields.get("student"), seed: fields.get("seed") };
}

/**
 * Returns the URL fragment of a lesson.
 * @param {LessonRequest} params
 */
export const toLessonHash = ({ lesson, student }) =>
  `#lesson=${encodeURIComponent(lesson)}${student ? `&student=${encodeURIComponent(student)}` : ""}`;

/**
 * Parses a case and the student's progress from a URL fragment. Returns null if the fragment names no case.
 * @param {string} hash
 * @returns {CaseProgress | null}
 */
export function parseCaseHash(hash) {
  const fields = new URLSearchParams(hash.slice(1));
  if (!fields.has("case")) return null;
  const inquiries = (fields.get("asked") ?? "").split(",").filter(Boolean).map(Number);
  const entries = ["seed", "cause", "fix"].filter((name) => fields.has(name)).map((name) => [name, fields.get(name)]);
  return { case: fields.get("case"), requested_evidence: inquiries, ...Object.fromEntries(entries) };
}

/**
 * Returns the URL fragment of a case, including the student's progress.
 * @param {CaseProgress} progress
 */
export function toCaseHash({ case: name, seed, requested_evidence: inquiries, cause, fix }) {
  const entries = Object.entries({ case: name, seed, asked: inquiries?.join(","), cause, fix }).filter(
    ([, value]) => value,
  );
  return `#${entries.map(([field, value]) => `${field}=${encodeURIComponent(value).replaceAll("%2C", ",")}`).join("&")}`;
}

/**
 * Builds an engine request of the given kind for a lesson. A student ID takes precedence over a seed.
 * @template {"lesson" | "answer"} Kind
 * @param {LessonRequest} params
 * @param {Kind} kind
 */
export function buildLessonRequest({ lesson, student, seed }, kind) {
  /** @type {{ request: Kind } & LessonRequest} */
  const request = { request: kind, lesson };
  if (student) request.student = student;
  else if (seed) request.seed = seed;
  return request;
}

/**
 * The range of a logarithmic slider, in powers of ten. All questions use the same range, so that the slider does not
 * reveal the magnitude of the answer.
 */
const SLIDER_DECADES = { lowest: -1, count: 6 };

/**
 * Converts a slider position (0 to 1000) to a value. Percentages are linear; other units are logarithmic.
 * @param {string} unit
 * @param {number} position
 */
export function sliderToValue(unit, position) {
  if (unit === "%") return position / 10;

  const exponent = SLIDER_DECADES.lowest + (SLIDER_DECADES.count * position) / 1000;
  return Number((10 ** exponent).toPrecision(2));
}

/**
 * Converts a value to a slider position (0 to 1000). The inverse of `sliderToValue`.
 * @param {string} unit
 * @param {number} value
 */
export function valueToSlider(unit, value) {
  const exponent = Math.log10(Math.max(value, 10 ** SLIDER_DECADES.lowest));
  const position = unit === "%" ? value * 10 : ((exponent - SLIDER_DECADES.lowest) / SLIDER_DECADES.count) * 1000;
  return Math.round(Math.min(1000, Math.max(0, position)));
}
