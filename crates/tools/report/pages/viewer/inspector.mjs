// The state inspector: tables below a timeline that show the nodes' state at the current time.
import { lowerBound } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatEvent, formatSeconds } from "#viewer/format.mjs";

/** @import { NodeState, Run } from "#viewer/types/model.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** Number of events listed around the current time. */
const EVENTS_SHOWN = 9;

/**
 * Renders the state of a run at the view's current time into `panel`.
 * @param {HTMLElement} panel
 * @param {Run} run
 * @param {View} view
 */
export function renderInspector(panel, run, view) {
  const states = [...run.replay.at(view.t).values()];
  const parts = [nodesTable(run, states, view), storesTable(run, states), eventsList(run, view)];
  panel.replaceChildren(buildElement("h3", {}, `State at ${formatSeconds(view.t)}`), ...parts);
}

/** @param {...string} names */
const tableHead = (...names) =>
  buildElement(
    "thead",
    {},
    buildElement(
      "tr",
      {},
      names.map((name) => buildElement("th", { scope: "col" }, name)),
    ),
  );

/**
 * @param {string} caption
 * @param {HTMLElement} header
 * @param {HTMLElement[]} rows
 * @param {string} [kind]
 */
function captionedTable(caption, header, rows, kind = "") {
  return buildElement(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": caption },
    buildElement(
      "table",
      { class: kind },
      buildElement("caption", {}, caption),
      header,
      buildElement("tbody", {}, rows),
    ),
  );
}

/**
 * @param {Run} run
 * @param {NodeState} state
 */
function rolesText(run, { up, paused, roles }) {
  if (!up) return "× crashed";
  const all = [...roles].map(([scope, { role, label, term }]) => {
    const of = scope === "all" ? "" : ` of ${run.sites[Number(scope)]?.name ?? scope}'s keys`;
    const name = label ?? role;
    return `${name}${of} (T${term})`;
  });
  return `${paused ? "‖ paused; " : ""}${all.join(", ") || "no role yet"}`;
}

/**
 * @param {Run} run
 * @param {NodeState[]} states
 * @param {View} view
 */
function nodesTable(run, states, view) {
  const raft = run.isRaft;
  /** @param {number | null} index */
  const position = (index) => (index === null || index === undefined ? "–" : String(index));
  const rows = states.map((state) => {
    const last = Math.max(state.log.length - 1, state.purged, state.applied ?? 0);
    const vote = state.vote?.candidate ? `n${state.vote.candidate} in T${state.vote.term}` : "–";
    const leader = state.leader === null ? "none" : run.name(state.leader);
    const cells = raft ? [vote, leader, position(last), position(state.committed), position(state.applied)] : [];
    return buildElement(
      "tr",
      { class: view.node === state.node ? "chosen" : null },
      buildElement("th", { scope: "row" }, run.name(state.node)),
      buildElement("td", {}, rolesText(run, state)),
      cells.map((cell) => buildElement("td", {}, cell)),
      buildElement("td", {}, diskText(state, raft)),
    );
  });

  const columns = raft ? ["voted for", "follows", "last entry", "committed", "applied"] : [];
  return captionedTable("Nodes", tableHead("node", "role", ...columns, "disk"), rows);
}

/**
 * Describes which of a node's data would survive a power loss, according to the recorded events.
 * @param {NodeState} state
 * @param {boolean} raft
 */
function diskText({ synced, lost, log }, raft) {
  const parts = [];
  if (synced !== null) {
    parts.push(raft && log.length ? `log durable up to entry ${log.length - 1}` : `synced at ${formatSeconds(synced)}`);
  }
  if (lost !== null) parts.push(`lost ${lost} unsynced writes`);
  return parts.join(", ") || "not recorded";
}

/**
 * Returns a table of every key's value at every node, and marks the rows in which running nodes differ. In Raft, a
 * difference may only mean that a node has applied fewer entries. Dual-primary has no log, so neither node can be said
 * to lag behind the other.
 * @param {Run} run
 * @param {NodeState[]} states
 */
function storesTable(run, states) {
  const keys = [...new Set(states.flatMap(({ store }) => [...store.keys()]))].sort((a, b) => a - b);
  if (!keys.length) return buildElement("p", { class: "faint" }, "No node has reported a stored value.");

  const rows = keys.map((key) => {
    const values = states.map(({ store }) => store.get(key) ?? null);
    const differ = new Set(values.filter((_, i) => states[i].up)).size > 1;
    const behind = run.isRaft ? nodesBehind(states, key) : [];
    const difference = behind.length ? `${behind.map(run.name).join(", ")} behind` : "≠";
    return buildElement(
      "tr",
      { class: differ && !behind.length ? "differ" : null },
      buildElement("th", { scope: "row" }, run.seat(key)),
      values.map((value, i) =>
        buildElement("td", { class: states[i].up ? null : "faint" }, value === null ? "–" : String(run.buyerOf(value))),
      ),
      buildElement("td", {}, differ ? difference : "="),
    );
  });

  return captionedTable(
    "Stores: the value of each key at each node",
    tableHead("key", ...states.map(({ node }) => run.name(node)), ""),
    rows,
    "grid",
  );
}

/**
 * Returns the running nodes whose value of `key` is older than that of the running node that has applied the most.
 * @param {NodeState[]} states
 * @param {number} key
 */
export function nodesBehind(states, key) {
  const running = states.filter(({ up }) => up).sort((a, b) => (b.applied ?? 0) - (a.applied ?? 0));
  const [newest] = running;
  return running
    .filter(({ applied, store }) => (applied ?? 0) < newest.applied && store.get(key) !== newest.store.get(key))
    .map(({ node }) => node)
    .sort((a, b) => a - b);
}

/**
 * Returns a list of the visible events around the current time, with the number of hidden ones.
 * @param {Run} run
 * @param {View} view
 */
function eventsList(run, view) {
  const { events } = run;
  const now = lowerBound(events.t, view.t + 1e-9) - 1;
  /** @param {number} i */
  const shows = (i) => isEventVisible(run, view, i);
  const before = [];
  const after = [];
  let hidden = 0;
  for (let i = now; i >= 0 && before.length < EVENTS_SHOWN - 3; i--) {
    if (shows(i)) before.unshift(i);
    else hidden++;
  }
  for (let i = now + 1; i < events.count && after.length < 3; i++) {
    if (shows(i)) after.push(i);
    else hidden++;
  }

  /** @param {number} i */
  const item = (i) =>
    buildElement(
      "li",
      { class: i > now ? "later" : events.t[i] === view.t ? "now" : null },
      buildElement(
        "button",
        { type: "button", class: "link", onclick: () => view.go(events.t[i]) },
        formatSeconds(events.t[i]),
      ),
      ` ${formatEvent(run, i)}`,
    );
  const note = hidden ? ` (${hidden.toLocaleString("en")} more in this interval are hidden by the filters)` : "";
  return buildElement(
    "div",
    { class: "events" },
    buildElement("h4", {}, `Previous and next events${note}`),
    buildElement("ol", {}, [...before, ...after].map(item)),
  );
}

const MESSAGE_EVENT_KINDS = new Set(["send", "deliver", "discard", "drop", "delay", "hold", "duplicate"]);
/** Event kinds that mainly serve the checkers and are hidden by default. */
const DETAIL_EVENT_KINDS = new Set(["sync", "final"]);

/**
 * Returns whether event `i` passes the view's filters.
 * @param {Run} run
 * @param {View} view
 * @param {number} i
 */
export function isEventVisible(run, view, i) {
  const { events } = run;
  const name = events.name(i);
  if (MESSAGE_EVENT_KINDS.has(name)) {
    const message = messageOfEvent(run, i);
    if (!message) return true;
    return (view.routine || !message.isRoutine) && !view.kinds.has(message.type);
  }

  if (DETAIL_EVENT_KINDS.has(name) && !view.routine) return false;
  if (view.node !== null && run.nodes.includes(events.host[i]) && events.host[i] !== view.node) return false;
  const key = events.field(i, "key");
  if (view.key !== null && key !== null && key !== view.key) return false;
  const operation = run.byId.get(events.field(i, "operation"));
  return (
    !operation ||
    ((view.key === null || operation.key === view.key) && (view.client === null || operation.client === view.client))
  );
}

/**
 * Returns the message that event `i` refers to, or null.
 * @param {Run} run
 * @param {number} i
 */
export function messageOfEvent(run, i) {
  return (
    run.messageById.get(`m${run.events.field(i, "message.host")}.${run.events.field(i, "message.number")}`) ?? null
  );
}
