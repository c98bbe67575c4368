// The log grid of the Raft view: one row per node and one column per index, as in figures 6 to 8 of the Raft paper.

import { buildElement } from "#viewer/elements.mjs";
import { formatOperation } from "#viewer/format.mjs";
import { isSameEntry } from "#viewer/node_state.mjs";
import { lastLogPosition, raftRoleOf } from "#viewer/raft_messages.mjs";
import { newestLeader } from "#viewer/raft_steps.mjs";
import { termColour } from "#viewer/theme.mjs";

/** @import { RaftNarrator } from "#viewer/raft_sentences.mjs" */
/** @import { RaftSteps } from "#viewer/raft_steps.mjs" */
/** @import { NodeState, NodeStates, Run } from "#viewer/types/model.d.ts" */
/** @import { LogCell, LogColumn, Step } from "#viewer/types/raft.d.ts" */

/** The number of columns that fit without scrolling. */
const LOG_GRID_COLUMNS = 13;

/**
 * Returns the state whose log the others are compared with: the newest leader's, unless a log holds an entry of a later
 * leader. Otherwise, it is that of the only candidate of the newest term if its log lets it win, or else the most
 * up-to-date one. Unless a rule was broken, this log has every committed entry.
 * @param {RaftNarrator} narrator
 * @param {NodeStates} states
 */
function referenceStateOf({ voters }, states) {
  const hasFixedVoters = voters?.length === states.size;
  /**
   * @param {{ term: number, leader?: number }} a
   * @param {{ term: number, leader?: number }} b
   */
  const compare = (a, b) => a.term - b.term || (a.leader ?? 0) - (b.leader ?? 0);
  /**
   * @param {NodeState} a
   * @param {NodeState} b
   */
  const compareLogs = (a, b) => compare(lastLogPosition(a), lastLogPosition(b)) || a.log.length - b.log.length;
  const all = [...states.values()].sort((a, b) => compareLogs(b, a));

  const leader = newestLeader(states);
  if (leader && compare({ term: leader.term, leader: leader.node }, lastLogPosition(all[0])) >= 0) return leader;

  const [candidate, rival] = all.filter(
    (state) => raftRoleOf(state) === "candidate" && all.every(({ term }) => term <= state.term),
  );
  const canWin =
    candidate && !rival && all.filter((voter) => compareLogs(candidate, voter) >= 0).length * 2 > all.length;
  return canWin && hasFixedVoters ? candidate : all[0];
}

/**
 * Returns the leader's `{ next, match }` for a follower, if it has reported them.
 * @param {NodeState} leader
 * @param {NodeState} state
 */
const progressOf = (leader, state) => (state === leader ? undefined : leader?.progress.get(state.node));

/**
 * Returns the CSS classes of the entry that a node has at `index`.
 * @param {NodeState} state
 * @param {number} index
 * @param {NodeState} reference
 * @param {boolean} wasCommitted
 */
function classifyEntry(state, index, reference, wasCommitted) {
  const entry = state.log[index];
  const other = reference.log[index];
  // A leader may send an entry before its own copy is durable, so only older entries beyond its log are extraneous.
  const referenceTerm = ["leader", "candidate"].includes(raftRoleOf(reference))
    ? reference.term
    : lastLogPosition(reference).term;
  const isDivergent = other ? !isSameEntry(entry, other) : index >= reference.log.length && entry.term < referenceTerm;
  const status = index <= (state.committed ?? -1) ? "committed" : wasCommitted ? "above-commit-index" : "uncommitted";
  if (!isDivergent) return ["entry", status];
  return status === "uncommitted" ? ["entry", status, "divergent"] : ["entry", "committed-divergent"];
}

/**
 * Returns the columns of the grid after `step` as `{ first, last, cells }`, which together cover every index. A cell is
 * `{ term, classes }`. If the logs are too long, consecutive indexes whose cells look the same share a column, starting
 * with the oldest.
 * @param {RaftSteps} model
 * @param {Step} step
 * @param {NodeStates} states
 */
export function layoutLogColumns({ run: { events }, narrator }, step, states) {
  const rows = [...states.values()];
  const reference = referenceStateOf(narrator, states);
  const leader = newestLeader(states);
  const appended = new Set(
    step.events.filter((i) => events.name(i) === "append").map((i) => events.field(i, "at.index")),
  );

  /**
   * @param {NodeState} state
   * @param {number} index
   */
  const cellAt = (state, index) => {
    const entry = state.log[index];
    const progress = progressOf(leader, state);
    /** @type {(string | false)[]} */
    const marks = [progress?.next === index && "next", index > 0 && progress?.match === index && "match"];
    /**
     * @param {number | null} term
     * @param {...(string | false)} classes
     */
    const cell = (term, ...classes) => ({ term, classes: [...classes, ...marks].filter((name) => name !== false) });
    if (state.purged > 0 && index <= state.purged) return cell(null, "snapshot");
    if (!entry) return cell(null, index < state.log.length && "unknown");
    return cell(
      entry.term,
      ...classifyEntry(state, index, reference, narrator.wasCommitted(index, entry, step)),
      state.node === step.node && appended.has(index) && "new",
    );
  };

  const firstIndex = narrator.isOpenraft ? 0 : 1;
  const end = Math.max(firstIndex + LOG_GRID_COLUMNS - 1, ...rows.map(({ log }) => log.length));
  /** @type {LogColumn[]} */
  const groups = [];
  for (let index = firstIndex; index <= end; index++) {
    const cells = rows.map((state) => cellAt(state, index));
    const group = groups.at(-1);
    const looksTheSame = group?.cells.every(
      ({ term, classes }, row) => term === cells[row].term && classes.join() === cells[row].classes.join(),
    );
    if (looksTheSame) group.last = index;
    else groups.push({ first: index, last: index, cells });
  }
  return splitNewestColumns(groups);
}

/**
 * Gives the newest indexes of `groups` columns of their own, as far as the grid has room.
 * @param {LogColumn[]} groups
 */
function splitNewestColumns(groups) {
  let spare = Math.max(0, LOG_GRID_COLUMNS - groups.length);
  const columns = [];
  for (const { first, last, cells } of groups.toReversed()) {
    const singles = Math.min(spare, last - first);
    spare -= singles;
    for (let i = 0; i < singles; i++) columns.push({ first: last - i, last: last - i, cells });
    columns.push({ first, last: last - singles, cells });
  }
  return columns.reverse();
}

/**
 * Returns what the classes of the cells mean, in the order of the legend.
 * @param {RaftSteps} model
 * @param {NodeStates} states
 * @returns {Record<string, string>}
 */
function describeCellClasses({ run, narrator }, states) {
  const reference = referenceStateOf(narrator, states);
  const leader = newestLeader(states);
  const otherRole = raftRoleOf(reference) === "candidate" ? "the candidate" : "the most up-to-date log";
  const conflict = `conflicts with ${run.name(reference.node)}, ${reference === leader ? "the leader" : otherRole}`;
  return {
    "committed-divergent": `was committed, but ${conflict}`,
    committed: "committed",
    "above-commit-index": "committed, but above this node's commitIndex",
    uncommitted: "not committed",
    divergent: conflict,
    snapshot: "in a snapshot",
    next: `${run.name(leader?.node)}'s nextIndex`,
    match: `${run.name(leader?.node)}'s matchIndex`,
  };
}

/**
 * Builds the grid from the `columns` and `states` after `step`.
 * @param {RaftSteps} model
 * @param {Step} step
 * @param {NodeStates} states
 * @param {LogColumn[]} columns
 */
export function buildLogGrid(model, step, states, columns) {
  const { run, narrator } = model;
  if (!narrator.hasLog) return buildElement("p", { class: "raft-hint" }, "No log entries were reported.");

  const meanings = describeCellClasses(model, states);
  const leader = newestLeader(states);
  /**
   * @param {string} text
   * @param {string} [name]
   */
  const heading = (text, name = "") => buildElement("th", { scope: "col", class: name }, text);
  const rows = [...states.values()].map((state, row) => {
    const progress = progressOf(leader, state);
    // commitIndex starts at 0, except in openraft, which has an entry at that index.
    const commitIndex = state.committed ?? (state.up && !narrator.isOpenraft ? 0 : null);
    return buildElement(
      "tr",
      { class: `${state.node === step.node ? "acting" : ""} ${state.up ? "" : "down"}` },
      buildElement("th", { scope: "row" }, run.name(state.node)),
      columns.map((column) => buildLogCell(run, state, column, column.cells[row], meanings)),
      [
        ["commit", commitIndex],
        ["next", progress?.next],
        ["match", progress?.match],
      ].map(([name, index]) => buildElement("td", { class: `raft-${name}` }, String(index ?? "\u2013"))),
    );
  });

  const indexes = columns.map(({ first, last }) =>
    first === last ? heading(String(first), last > 999 ? "range" : "") : heading(`${first}\u2013\n${last}`, "range"),
  );
  return buildElement(
    "table",
    {},
    buildElement(
      "thead",
      {},
      buildElement(
        "tr",
        {},
        heading("index", "raft-corner"),
        indexes,
        ["commit", "next", "match"].map((name) => heading(`${name}\nIndex`, `raft-${name}`)),
      ),
    ),
    buildElement("tbody", {}, rows),
  );
}

/**
 * @param {Run} run
 * @param {NodeState} state
 * @param {LogColumn} column
 * @param {LogCell} cell
 * @param {Record<string, string>} meanings
 */
function buildLogCell(run, state, { first, last }, { term, classes }, meanings) {
  const operation = first === last && run.byRequestId.get(state.log[first]?.requestId);
  const title = [
    term !== null && `term ${term}`,
    ...classes.map((name) => meanings[name]),
    term !== null && operation && formatOperation(operation),
  ]
    .filter(Boolean)
    .join("; ");
  const text = term ?? (classes.includes("unknown") ? "?" : "");
  return buildElement(
    "td",
    {
      class: `raft-cell ${classes.join(" ")} ${first === last ? "" : "range"}`,
      title: title || null,
      style: term === null ? "" : `--term: ${termColour(term)}`,
    },
    buildElement("span", {}, String(text)),
  );
}

/**
 * Builds the items of the legend for the kinds of cell that occur in `columns`.
 * @param {RaftSteps} model
 * @param {NodeStates} states
 * @param {LogColumn[]} columns
 */
export function buildLogKeys(model, states, columns) {
  const cells = columns.flatMap((column) => column.cells);
  const keys = Object.entries(describeCellClasses(model, states)).flatMap(([name, meaning]) => {
    const example = cells.find(({ classes }) => classes.includes(name));
    if (!example) return [];
    const isEntry = !["snapshot", "next", "match"].includes(name);
    const attributes = {
      class: `raft-cell ${name} ${isEntry ? "entry" : ""}`,
      style: isEntry ? `--term: ${termColour(example.term)}` : "",
      "aria-hidden": "true",
    };
    const sample = buildElement("i", attributes, buildElement("span", {}, isEntry ? String(example.term) : ""));
    return [buildElement("li", {}, sample, meaning)];
  });
  return cells.some(({ term }) => term !== null) ? [buildElement("li", {}, "Entries show their term."), ...keys] : keys;
}
