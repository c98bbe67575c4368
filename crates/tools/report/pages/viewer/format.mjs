// Formats events, operations and times as text. Event templates come from Rust and are embedded in the page.
import { decodeNodeSet, requestIdOf } from "#viewer/decode.mjs";

/** @import { Operation, Run } from "#viewer/types/model.d.ts" */

/**
 * Formats milliseconds as seconds, for example `4.210 s`.
 * @param {number} t
 */
export const formatSeconds = (t) => `${(t / 1000).toFixed(3)} s`;

/**
 * Formats an operation, for example `put k0=341`, `cas k3 absent->7` or, for a purchase, `seat 14C: Ana`.
 * @param {Operation} operation
 */
export function formatOperation({ op, request, seat, buyer, value, expected }) {
  if (request) return request;
  if (buyer) return `seat ${seat}: ${buyer}`;
  if (op === "get") return `get ${seat}`;
  if (op === "put") return `put ${seat}=${value}`;
  if (op === "delete") return `delete ${seat}`;
  return `cas ${seat} ${expected ?? "absent"}->${value}`;
}

/**
 * Formats an operation with its client, for example `put k0=341 of client 2` or `Ana's purchase of 14C`.
 * @param {Operation} operation
 */
export function formatClientOperation(operation) {
  const { buyer, seat, clientName } = operation;
  return buyer ? `${buyer}'s purchase of ${seat}` : `${formatOperation(operation)} of ${clientName}`;
}

/**
 * Formats the result of an operation, for example `done at n4` or `read 7 at n1`.
 * @param {Run} run
 * @param {Operation} operation
 */
export function formatResult(run, { request, response, status, result, found, by, buyer }) {
  if (status === "fail") return "failed: it did not take effect";
  if (status === "info") return "unknown: it may or may not take effect";
  const at = by === null ? "" : ` at ${run.name(by)}`;
  if (request) return `${response ?? "ok"}${at}`;
  if (buyer && result !== "value") return result === "swapped" ? `sold${at}` : `already sold to ${run.buyerOf(found)}`;
  if (result === "value") return `read ${run.buyerOf(found) ?? "nothing"}${at}`;
  if (result === "unmatched") return `did not match${at}`;
  if (result === "mismatch") return `did not match, found ${found ?? "nothing"}${at}`;
  return `${result}${at}`;
}

/**
 * Formats an acknowledged write as the text of a receipt.
 * @param {Operation} operation
 */
export const formatReceipt = ({ op, seat, value, request }) =>
  request ?? (op === "delete" ? `${seat} deleted` : `${seat}\u00a0=\u00a0${value}`);

/**
 * Formats the value that a read or a cas found, for example `k4 is 508`.
 * @param {Operation} operation
 */
export function formatObservation({ seat, result, expected, found }) {
  const value = result === "swapped" ? expected : found;
  return `${seat}\u00a0is\u00a0${value ?? "absent"}`;
}

/**
 * Formats a bit set of nodes.
 * @param {number} bits
 */
const formatNodeSet = (bits) =>
  decodeNodeSet(bits)
    .map((node) => `n${node}`)
    .join(", ");

/**
 * Formatters for the `{field:format}` placeholders of event templates.
 * @type {Record<string, (value: number, run: Run) => string>}
 */
const FIELD_FORMATTERS = {
  host: (host, run) => run.name(host),
  nodes: formatNodeSet,
  seconds: (ns) => formatSeconds(ns / 1e6),
  hash: String,
  operation: (id, run) => formatOperationById(run, id),
  fault: (index, run) => `fault ${index}${run.faults[index] ? ` (${run.faults[index].name})` : ""}`,
};

/**
 * @param {Run} run
 * @param {number} id
 */
function formatOperationById(run, id) {
  const operation = run.byId.get(id);
  return operation ? `#${id} ${formatOperation(operation)}` : `#${id}`;
}

/**
 * @param {Run} run
 * @param {number} i
 * @param {string} path
 */
function formatCommand(run, i, path) {
  const requestId = requestIdOf(run.events, i, path);
  const operation = run.byRequestId.get(requestId);
  if (operation) return formatOperationById(run, operation.id);
  const key = run.events.field(i, "key");
  return key === null ? requestId : `${requestId} on ${run.seat(key)}`;
}

/**
 * Formats event `i` of a run, without its time.
 * @param {Run} run
 * @param {number} i
 */
export function formatEvent(run, i) {
  const { events } = run;
  const text = events.template(i).replaceAll(/\{([\w.]+)(?::(\w+))?\}/g, (_, path, format) => {
    if (format === "command") return formatCommand(run, i, path);
    // Some systems have their own labels for messages and roles.
    const label = path === "class" || path === "role" ? events.field(i, "label") : null;
    const value = label ?? events.field(i, path);
    return format ? FIELD_FORMATTERS[format](Number(value), run) : String(value);
  });
  return `${run.name(events.host[i])} ${text}`;
}

/**
 * Formats the identifier of a check for display.
 * @param {string} check
 */
export const formatCheckName = (check) => check.replaceAll("_", " ");

/**
 * Formats a number followed by a noun, adding `s` for the plural.
 * @param {number} number
 * @param {string} noun
 */
export const formatCount = (number, noun) => `${number.toLocaleString("en")} ${noun}${number === 1 ? "" : "s"}`;

/**
 * Capitalizes the first letter of a sentence, unless the sentence starts with the name of a node.
 * @param {string} text
 */
export const capitalizeSentence = (text) => (/^n\d/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1));

/**
 * Joins items as an English list, for example `n1, n4 and n5`.
 * @param {string[]} items
 */
export function formatList(items) {
  return items.length < 2 ? items.join("") : `${items.slice(0, -1).join(", ")} and ${items.at(-1)}`;
}

/** Compares names so that `n2` precedes `n10`. */
export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

/**
 * Formats how often something happened, for a count of at least two.
 * @param {number} count
 */
export const formatTimes = (count) => (count === 2 ? "twice" : `${count} times`);
