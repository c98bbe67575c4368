// Decodes the data embedded in the page, in the format written by data.rs and columns.rs. Decoded times are in
// milliseconds.

/** Decompresses base64-encoded zlib data and returns it as text. */
export async function inflate(base64) {
  const packed = Uint8Array.from(atob(base64.trim()), (character) => character.charCodeAt(0));
  const stream = new Blob([packed]).stream().pipeThrough(new DecompressionStream("deflate"));
  return new Response(stream).text();
}

/** Decodes a delta-encoded column. A null stays null and does not affect the running sum. */
export function decodeDeltas(deltas) {
  const numbers = new Array(deltas.length);
  let last = 0;
  for (let i = 0; i < deltas.length; i++) {
    numbers[i] = deltas[i] === null ? null : (last += deltas[i]);
  }
  return numbers;
}

function decodeColumn(column) {
  if (column.texts) return column.texts.map((index) => (index === null ? null : column.dictionary[index]));
  return decodeDeltas(column.numbers ?? column.hashes);
}

/** Decodes a columnar table. `get(name, row)` returns a cell, or null if the cell is empty. */
export function decodeTable(raw) {
  const columns = {};
  for (const [name, column] of Object.entries(raw?.columns ?? {})) columns[name] = decodeColumn(column);
  return {
    rows: raw?.rows ?? 0,
    columns,
    get: (name, row) => columns[name]?.[row] ?? null,
  };
}

/** Decodes the events of a run into parallel arrays: time, host, and row index in the table of the event's kind. */
export function decodeEvents(raw) {
  const scale = raw.unit_ns / 1e6;
  const count = raw.t.length;
  const t = new Float64Array(count);
  let last = 0;
  for (let i = 0; i < count; i++) t[i] = (last += raw.t[i]) * scale;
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
    /** Returns the kind of event `i`. */
    name: (i) => names[raw.kind[i]],
    /** Returns the description template of event `i`, in which `{field}` is a placeholder. */
    template: (i) => raw.kinds[raw.kind[i]].template,
    /** Returns a field of event `i`, or null if the event has no such field. */
    field: (i, field) => tables[names[raw.kind[i]]].get(field, row[i]),
  };
}

/**
 * Returns the request ID in a field of event `i`, formatted like an operation's `requestId`, or null if it is absent.
 */
export function requestIdOf(events, i, field) {
  const session = events.field(i, `${field}.session`);
  return session === null ? null : `p${session}#${events.field(i, `${field}.sequence`)}`;
}

/** Returns the nodes in a bit set. */
export const decodeNodeSet = (bits) =>
  Array.from({ length: 53 }, (_, i) => i).filter((i) => Math.floor(bits / 2 ** i) % 2);

/** Decodes the operations of a history, in invocation order. */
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

/** Returns the index of the first element of the sorted array `times` that is at least `t`. */
export function lowerBound(times, t) {
  let low = 0;
  let height = times.length;
  while (low < height) {
    const middle = (low + height) >> 1;
    if (times[middle] < t) low = middle + 1;
    else height = middle;
  }
  return low;
}
