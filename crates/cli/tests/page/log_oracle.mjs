// Checks the logs of a cluster diagram against a replay of the raw events that shares no code with the diagram.
import assert from "node:assert/strict";
import { requestIdOf } from "#viewer/decode.mjs";

/** The log of every node according to the events so far. */
export class LogOracle {
  constructor(events, nodes) {
    this.events = events;
    this.nodes = new Map(
      nodes.map((node) => [node, { log: [], deleted: [], writes: [], commit: 0, applied: 0, covered: 0 }]),
    );
    this.allWrites = [];
  }

  apply(i) {
    const { events } = this;
    const node = this.nodes.get(events.host[i]);
    const field = (name) => events.field(i, name);
    const setTerm = (position) => {
      const index = field(`${position}.index`);
      if (index !== null) node.log[index] = { ...node.log[index], index, term: field(`${position}.term`) };
    };

    switch (node && events.name(i)) {
      case "append": {
        const entry = {
          index: field("at.index"),
          term: field("at.term"),
          requestId: requestIdOf(events, i, "command"),
        };
        if (node.log[entry.index]?.term !== entry.term) node.deleted.push(...node.log.splice(entry.index).flat());
        node.log[entry.index] = entry;
        break;
      }
      case "truncate":
        node.deleted.push(...node.log.splice(field("from")).flat());
        break;
      case "found_log":
        node.log.splice((field("last.index") ?? -1) + 1);
        setTerm("last");
        break;
      case "purge":
      case "snapshot_installed":
        node.covered = Math.max(node.covered, field("upto.index"));
        setTerm("upto");
        break;
      case "commit":
        node.commit = field("upto.index");
        break;
      case "apply_entry":
      case "restored":
        node.applied = field("at.index") ?? field("upto.index");
        break;
      case "crash":
        node.commit = 0;
        break;
      case "wipe":
        Object.assign(node, { log: [], writes: [], commit: 0, applied: 0, covered: 0 });
        break;
      case "apply":
        node.writes.push(requestIdOf(events, i, "request_id"));
        this.allWrites.push(node.writes.at(-1));
        break;
    }
  }

  holders = ({ requestId }) =>
    [...this.nodes.values()].filter(({ log }) => log.some((entry) => entry.requestId === requestId));
  writeOrder = ({ requestId }) => this.allWrites.indexOf(requestId);
}

/** Returns the `state` of everything that a node may show. */
function entriesOf({ log, deleted, writes, commit, applied, covered }, run) {
  if (run.isRaft) {
    const known = Math.max(commit, applied, covered);
    const stored = log
      .filter(({ index }) => index > 0)
      .map((entry) => ({ ...entry, state: entry.index <= known ? "committed" : "uncommitted" }));
    return [...deleted.map((entry) => ({ ...entry, state: "deleted" })), ...stored];
  }

  const keyOf = (requestId) => run.byRequestId.get(requestId).key;
  return writes.map((requestId) => {
    const last = writes.findLast((other) => keyOf(other) === keyOf(requestId));
    return { requestId, state: last === requestId ? "committed" : "deleted" };
  });
}

function checkCells(drawn, entries, context) {
  for (const { index, term, state } of drawn) {
    const isSame = (entry) => entry.index === index && entry.term === term && entry.state === state;
    assert.ok(entries.findLast(isSame), `${state} entry ${index} of term ${term} on ${context}`);
  }

  const lastIndex = (log) => log.findLast(({ state }) => state !== "deleted")?.index;
  assert.equal(lastIndex(drawn), lastIndex(entries), context);
}

function checkPurchases(drawn, entries, run, context) {
  const shown = drawn.map(({ text, state }) => `${text} ${state}`);
  const allowed = [];
  for (const { requestId, state } of entries) {
    const { buyer, seat, key, result } = run.byRequestId.get(requestId) ?? {};
    const text = result === "mismatch" ? `${buyer}: taken ${state}` : `${seat} ${buyer} ${state}`;
    allowed.push(text);
    if (buyer && key === run.scene.featured.key) assert.ok(shown.includes(text), `no ${text} on ${context}`);
  }
  for (const text of shown) assert.ok(allowed.includes(text), `${text} on ${context}`);
}

/** Asserts that each drawn entry is in the trace, and that the newest one, or each for the featured seat, is drawn. */
export function checkDrawnLogs(oracle, run, diagram, context) {
  for (const { id, name, log } of diagram.sites.flatMap(({ nodes }) => nodes)) {
    const node = oracle.nodes.get(id);
    if (run.scene.featured) checkPurchases(log, entriesOf(node, run), run, `${name}, ${context}`);
    else if (run.isRaft) checkCells(log, entriesOf(node, run), `${name}, ${context}`);
  }
}
