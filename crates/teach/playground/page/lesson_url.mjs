// Parses and builds the URL fragments of lessons and cases. Does not touch the DOM.

/** @import { LessonRequest } from "#json" */
/** @import { ParameterValues } from "#lesson/types.d.ts" */
/** @import { CaseProgress } from "./types/engine.d.ts" */

/** The start of the fields that change a parameter, as in `set.retries=1`. */
const CHANGE_PREFIX = "set.";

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
 * Parses the values of the sliders from a URL fragment. Ignores a value that is not a number.
 * @param {string} hash
 */
export function parseChanges(hash) {
  /** @type {ParameterValues} */
  const changes = {};
  for (const [field, text] of new URLSearchParams(hash.slice(1))) {
    const value = Number.parseFloat(text);
    if (field.startsWith(CHANGE_PREFIX) && Number.isFinite(value)) changes[field.slice(CHANGE_PREFIX.length)] = value;
  }
  return changes;
}

/**
 * Returns `hash` with `changes` instead of its own values of the sliders.
 * @param {string} hash
 * @param {ParameterValues} changes
 */
export function withChanges(hash, changes) {
  const fields = [...new URLSearchParams(hash.slice(1))].filter(([field]) => !field.startsWith(CHANGE_PREFIX));
  for (const [name, value] of Object.entries(changes)) fields.push([CHANGE_PREFIX + name, String(value)]);
  return `#${new URLSearchParams(fields)}`;
}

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
 * @template {"lesson" | "results" | "answer"} Kind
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
