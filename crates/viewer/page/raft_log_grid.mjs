// The log grid of the Raft view: one row per node and one column per index, as in figures 6 to 8 of the Raft paper.
import { formatOperation } from "./format.mjs";
import { buildElement } from "./inspector.mjs";
import { isSameEntry } from "./node_state.mjs";
import { lastLogPosition } from "./raft_messages.mjs";
import { newestLeader } from "./raft_steps.mjs";

/** The number of columns that fit without scrolling. */
const LOG_GRID_COLUMNS = 13;
/** The number of colours that raft.css defines for terms. */
const TERM_COLOURS = 8;

/** Returns the CSS colour of a term. */
export const raftTermColour = (term) => `var(--raft-term${term % TERM_COLOURS})`;

/** Returns the state whose log the others are compared with: the newest leader's, or else the most up-to-date. */
export function referenceLogOf(states) {
  const byRecency = (a, b) => lastLogPosition(b).term - lastLogPosition(a).term || b.log.length - a.log.length;
  return newestLeader(states) ?? [...states.values()].sort(byRecency)[0];
}

/** Returns the term of a node's cell, and the CSS classes that give its status. */
function logCellAt(state, index, reference, leader, appended) {
  const [entry, other] = [state.log[index], reference.log[index]];
  const progress = state === leader ? null : leader?.progress.get(state.node);
  const marks = [progress?.next === index && "next", index > 0 && progress?.match === index && "match"];
  const cell = (term, ...classes) => ({ term, classes: [...classes, ...marks].filter(Boolean).join(" ") });
  if (state.purged > 0 && index <= state.purged) return cell(null, "snapshot");
  if (!entry) return cell(null, index < state.log.length && "unknown");
  // A leader may send an entry before its own copy is durable, so only older entries beyond its log are extraneous.
  const isDivergent = other ? !isSameEntry(entry, other) : index >= reference.log.length && entry.term < (leader?.term ?? lastLogPosition(reference).term);
  return cell(entry.term, "entry", index <= (state.committed ?? -1) && "committed", isDivergent && "divergent", appended.has(`${state.node} ${index}`) && "new");
}

/**
 * Returns the columns of the grid as `{ first, last, cells }`, which together cover every index. If the logs are too
 * long, consecutive indexes whose cells look the same share a column, starting with the oldest. `appended` holds
 * `"node index"` for each entry to highlight.
 */
export function layoutLogColumns(states, firstIndex, appended = new Set()) {
  const [rows, reference, leader] = [[...states.values()], referenceLogOf(states), newestLeader(states)];
  const end = Math.max(firstIndex + LOG_GRID_COLUMNS - 1, ...rows.map(({ log }) => log.length));
  const groups = [];
  for (let index = firstIndex; index <= end; index++) {
    const cells = rows.map((state) => logCellAt(state, index, reference, leader, appended));
    const group = groups.at(-1);
    if (group?.cells.every(({ term, classes }, row) => term === cells[row].term && classes === cells[row].classes)) group.last = index;
    else groups.push({ first: index, last: index, cells });
  }
  let spare = Math.max(0, LOG_GRID_COLUMNS - groups.length);
  return groups.reverse().flatMap(({ first, last, cells }) => {
    const singles = Math.min(spare, last - first);
    spare -= singles;
    return [...Array.from({ length: singles }, (_, i) => ({ first: last - i, last: last - i, cells })), { first, last: last - singles, cells }];
  }).reverse();
}

/** Builds the grid for the states after `step`. */
export function buildLogGrid({ run, narrator }, step, states) {
  if (!narrator.hasLog) return buildElement("p", { class: "raft-absent" }, "Log: not reported.");
  const { events } = run;
  const appended = new Set(step.events.filter((i) => events.name(i) === "append").map((i) => `${step.node} ${events.field(i, "at.index")}`));
  const columns = layoutLogColumns(states, narrator.isOpenraft ? 0 : 1, appended);
  const leader = newestLeader(states);
  const heading = (text, name = "") => buildElement("th", { scope: "col", class: name }, text);
  const rows = [...states.values()].map((state, row) => {
    const progress = state === leader ? null : leader?.progress.get(state.node);
    return buildElement("tr", { class: `${state.node === step.node ? "acting" : ""} ${state.up ? "" : "down"}` },
      buildElement("th", { scope: "row" }, run.name(state.node)),
      columns.map((column) => buildLogCell(run, state, column, column.cells[row])),
      [["commit", state.committed], ["next", progress?.next], ["match", progress?.match]].map(([name, index]) => buildElement("td", { class: `raft-${name}` }, String(index ?? "\u2013"))));
  });
  const indexes = columns.map(({ first, last }) => (first === last ? heading(String(first), last > 999 ? "range" : "") : heading(`${first}\u2013\n${last}`, "range")));
  return buildElement("table", {},
    buildElement("thead", {}, buildElement("tr", {}, heading("index", "raft-corner"), indexes, ["commit", "next", "match"].map((name) => heading(`${name}\nIndex`, `raft-${name}`)))),
    buildElement("tbody", {}, rows));
}

function buildLogCell(run, state, { first, last }, { term, classes }) {
  const operation = first === last && run.byRequestId.get(state.log[first]?.requestId);
  const status = classes.split(" ").filter((name) => ["committed", "divergent", "snapshot"].includes(name));
  const title = [...(term === null ? [] : [`term ${term}`]), ...status, ...(operation && term !== null ? [formatOperation(operation)] : [])].join(", ");
  const text = term ?? (classes.includes("unknown") ? "?" : "");
  return buildElement("td", { class: `raft-cell ${classes} ${first === last ? "" : "range"}`, title: title || null, style: term === null ? "" : `--term: ${raftTermColour(term)}` },
    buildElement("span", {}, String(text)));
}

/** Builds the legend of the grid. */
export function buildLogLegend({ run, narrator }, states) {
  const key = (classes, text, content = "") => buildElement("li", {}, buildElement("i", { class: `raft-cell ${classes}`, "aria-hidden": "true" }, buildElement("span", {}, content)), text);
  const [reference, leader] = [run.name(referenceLogOf(states).node), newestLeader(states)];
  const absent = [["vote", "votes"], ["election_timer", "election timers"], ["progress", "nextIndex and matchIndex"], ["commit", "commit indexes"]]
    .filter(([name]) => !run.events.names.includes(name) && (narrator.hasLog || name === "vote" || name === "election_timer")).map(([, text]) => text);
  const logKeys = [
    key("entry committed", "committed, term 1", "1"), key("entry", "not known to be committed", "1"),
    key("entry divergent", `conflicts with ${reference}, ${leader ? "the leader" : "the most up-to-date log"}`, "1"),
    [...states.values()].some(({ purged }) => purged) ? key("snapshot", "in a snapshot") : null,
    ...(leader?.progress.size ? [key("next", `${reference}'s nextIndex`), key("match", "matchIndex")] : []),
  ];
  return buildElement("ul", { class: "raft-legend", "aria-label": "Legend" }, narrator.hasLog ? logKeys : [], absent.length ? buildElement("li", {}, `Not reported: ${absent.join(", ")}.`) : null);
}
