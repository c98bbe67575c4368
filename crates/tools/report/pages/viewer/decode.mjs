// Decodes the data embedded in the page, in the format written by viewer_data.rs and columnar_encoding/. Decoded times
// are in milliseconds.

/** @import { ColumnTable, EncodedColumn, EventData } from "#json" */
/** @import { Cell } from "#viewer/types/data.d.ts" */
/** @import { Events, Operation, Table } from "#viewer/types/model.d.ts" */

/**
 * Decompresses base64-encoded zlib data and returns it as text.
 * @param {string} base64
 */
export async function inflate(base64) {
  const packed = Uint8Array.from(atob(base64.trim()), (character) => character.charCodeAt(0));
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream("deflate"));
  return new Response(stream).text();
}

/**
 * Decodes a delta-encoded column. A null stays null and does not affect the running sum.
 * @param {(number | null)[]} deltas
 */
export function decodeDeltas(deltas) {
  /** @type {(number | null)[]} */
  const numbers = new Array(deltas.length);
  let last = 0;
  for (let i = 0; i < deltas.length; i++) {
    last += deltas[i] ?? 0;
    numbers[i] = deltas[i] === null ? null : last;
  }
  return numbers;
}

/** @param {EncodedColumn} column */
function decodeColumn(column) {
  if ("texts" in column) return column.texts.map((index) => (index === null ? null : column.dictionary[index]));
  return decodeDeltas("numbers" in column ? column.numbers : column.hashes);
}

/**
 * Decodes a columnar table. `get(name, row)` returns a cell, or null if the cell is empty.
 * @param {ColumnTable} raw
 * @returns {Table}
 */
export function decodeTable(raw) {
  /** @type {Table["columns"]} */
  const columns = {};
  for (const [name, column] of Object.entries(raw?.columns ?? {})) columns[name] = decodeColumn(column);
  return {
    rows: raw?.rows ?? 0,
    columns,
    get: (name, row) => /** @type {Cell<typeof name>} */ (columns[name]?.[row] ?? null),
  };
}

/**
 * Decodes the events of a run into parallel arrays: time, host, and row index in the table of the event's kind.
 * @param {EventData} raw
 * @returns {Events}
 */
export function decodeEvents(raw) {
  const scale = raw.unit_ns / 1e6;
  const count = raw.t.length;
  const t = new Float64Array(count);
  let last = 0;
  for (let i = 0; i < count; i++) {
    last += raw.t[i];
    t[i] = last * scale;
  }

  /** @type {Record<string, Table>} */
  const tables = {};
  for (const [name, table] of Object.entries(raw.tables)) tables[name] = decodeTable(table);

  const names = raw.kinds.map(({ name }) => name);
  const next = new Map(names.map((name) => [name, 0]));
  const row = new Uint32Array(count);
  for (let i = 0; i < count; i++) {
    const name = names[raw.kind[i]];
    row[i] = next.get(name);
    next.set(name, row[i] + 1);
  }

  return {
    count,
    t,
    host: Uint16Array.from(raw.host),
    row,
    names: [...new Set(names)],
    tables,
    name: (i) => names[raw.kind[i]],
    template: (i) => raw.kinds[raw.kind[i]].template,
    field: (i, field) => tables[names[raw.kind[i]]].get(field, row[i]),
  };
}

/**
 * Returns the request ID in a field of event `i`, formatted like an operation's `requestId`, or null if it is absent.
 * @param {Events} events
 * @param {number} i
 * @param {string} field
 */
export function requestIdOf(events, i, field) {
  const session = events.field(i, `${field}.session`);
  return session === null ? null : `p${session}#${events.field(i, `${field}.sequence`)}`;
}

/**
 * Returns the nodes in a bit set.
 * @param {number} bits
 */
export const decodeNodeSet = (bits) =>
  Array.from({ length: 53 }, (_, i) => i).filter((i) => Math.floor(bits / 2 ** i) % 2);

/**
 * Decodes the operations of a history, in invocation order.
 * @param {ColumnTable} raw
 * @returns {Operation[]}
 */
export function decodeOperations(raw) {
  const { rows, get } = decodeTable(raw);
  return Array.from({ length: rows }, (_, i) => ({
    id: get("id", i),
    client: get("client", i),
    requestId: `p${get("session", i)}#${get("sequence", i)}`,
    op: get("op", i),
    request: get("request", i),
    response: get("response", i),
    key: get("key", i),
    value: get("value", i),
    expected: get("expected", i),
    planned: get("planned_ns", i) / 1e6,
    start: get("start_ns", i) / 1e6,
    end: get("end_ns", i) === null ? null : get("end_ns", i) / 1e6,
    status: get("status", i),
    result: get("result", i),
    found: get("found", i),
    by: get("by", i),
    term: get("term", i),
    attempts: get("attempts", i),
  }));
}

/**
 * Returns the index of the first element of the sorted array `times` that is at least `t`.
 * @param {ArrayLike<number>} times
 * @param {number} t
 */
export function lowerBound(times, t) {
  let low = 0;
  let high = times.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (times[middle] < t) low = middle + 1;
    else high = middle;
  }
  return low;
}
