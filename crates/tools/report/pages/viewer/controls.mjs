// The viewer's controls: search, filters, player and theme.
import { lowerBound } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { formatClientOperation, formatCount, formatEvent, formatResult, formatSeconds } from "#viewer/format.mjs";
import { isEventVisible } from "#viewer/inspector.mjs";
import { Playback } from "#viewer/playback.mjs";

/** @import { Message, Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { SearchMatch, SelectOperation } from "#viewer/types/timeline.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** Maximum number of search results listed. The rest are only counted. */
const MAX_SEARCH_RESULTS = 40;

/**
 * Searches all runs and returns the matches in time order, as `{ run, t, label, operation?, node? }`.
 * @param {Run[]} runs
 * @param {string} text
 */
export function searchRuns(runs, text) {
  const query = text.trim().toLowerCase();
  if (!query) return [];

  const found = runs.flatMap((run) => searchRun(run, query));
  return found.sort((a, b) => a.t - b.t);
}

/**
 * @param {Run} run
 * @param {string} query
 * @returns {SearchMatch[]}
 */
function searchRun(run, query) {
  const operations = searchOperations(run, query);
  if (operations) {
    return operations.map((operation) => ({
      run,
      t: operation.start,
      operation,
      label: `#${operation.id} ${formatClientOperation(operation)}: ${formatResult(run, operation)}`,
    }));
  }

  const node = run.nodes.find((item) => run.name(item).toLowerCase() === query);
  if (node) {
    const spans = run.roles.filter((role) => role.node === node && role.role !== "follower");
    const roles = spans.map((span) => ({ run, t: span.from, node, label: formatEvent(run, span.event) }));
    return [...roles, { run, t: 0, node, label: `${run.name(node)} at the start of the run` }];
  }

  return searchMessagesAndEvents(run, query);
}

/**
 * Returns the operations with an ID, value, key or client, or null if `query` is none of these.
 * @param {Run} run
 * @param {string} query
 */
function searchOperations(run, query) {
  const id = /^#?(\d+)$/.exec(query);
  if (id) return run.operations.filter((operation) => [operation.id, operation.value].includes(Number(id[1])));

  const key = /^k(\d+)$/.exec(query);
  if (key) return run.operations.filter((operation) => operation.key === Number(key[1]));

  const named = run.operations.filter(({ seat, clientName }) =>
    [seat, clientName].some((name) => name.toLowerCase() === query),
  );
  return named.length ? named : null;
}

/**
 * @param {Run} run
 * @param {string} query
 */
function searchMessagesAndEvents(run, query) {
  const kind = query.replaceAll(" ", "_");
  const isMessageId = /^m\d+\.\d+$/.test(query);
  const messages = run.messages.filter(({ id, type, delivery }) =>
    isMessageId ? id === query : type.toLowerCase().startsWith(kind) || delivery === kind,
  );
  /** @type {SearchMatch[]} */
  const found = messages.map((message) => ({ run, t: message.sent, message, label: formatMessage(run, message) }));
  if (!run.events.names.includes(kind)) return found;

  for (let i = 0; i < run.events.count; i++) {
    if (run.events.name(i) === kind) {
      found.push({ run, t: run.events.t[i], host: run.events.host[i], label: formatEvent(run, i) });
    }
  }
  return found;
}

/**
 * Formats a message and its delivery status.
 * @param {Run} run
 * @param {Message} message
 */
export function formatMessage(run, message) {
  const statuses = {
    delivered: `delivered after ${Math.round(message.end - message.sent)} ms`,
    dropped: `dropped (${message.reason})`,
    discarded: "discarded: it arrived after the call had ended",
    open: "still in flight at the end of the run",
  };
  const notes = [
    message.held ? "held" : "",
    message.delay ? `delayed by ${Math.round(message.delay)} ms` : "",
    message.copies > 1 ? "duplicated" : "",
    message.isRoutine ? "no effect" : "",
  ];
  return [
    `${message.type} ${message.id} from ${run.name(message.from)} to ${run.name(message.to)}: ${statuses[message.delivery]}`,
    ...notes.filter(Boolean),
  ].join(", ");
}

/**
 * Sets up the search box. `reveal(run, match)` scrolls a match into view.
 * @param {View} view
 * @param {Run[]} runs
 * @param {SelectOperation} onSelect
 * @param {(run: Run, match: SearchMatch) => void} reveal
 */
export function setUpSearch(view, runs, onSelect, reveal) {
  const input = /** @type {HTMLInputElement} */ (document.getElementById("search"));
  const results = document.getElementById("results");

  /** @param {SearchMatch} match */
  const choose = (match) => {
    // Hide the list, which would cover the match.
    results.hidden = true;
    if (match.operation) return onSelect(match.operation);
    view.go(match.t, match.node ? { node: match.node } : {});
    reveal(match.run, match);
  };
  /** @param {SearchMatch} match */
  const buildItem = (match) => {
    const link = buildElement(
      "button",
      { type: "button", class: "link", onclick: () => choose(match) },
      formatSeconds(match.t),
    );
    return buildElement("li", {}, link, runs.length > 1 ? ` ${match.run.system}: ` : " ", match.label);
  };
  const search = () => {
    const found = searchRuns(runs, input.value);
    results.hidden = !input.value.trim();
    const items = found.slice(0, MAX_SEARCH_RESULTS).map(buildItem);
    const rest = found.length - items.length;
    const note = found.length
      ? `${formatCount(found.length, "match").replace("matchs", "matches")}${rest > 0 ? `, the first ${MAX_SEARCH_RESULTS} listed` : ""}`
      : "No matches. Try #341, k0, n4, vote, dropped, crash or m4.17.";
    results.replaceChildren(buildElement("p", {}, note), buildElement("ul", {}, items));
  };

  input.addEventListener("input", search);
  input.addEventListener("focus", search);
  input.addEventListener("keydown", (event) => {
    if (event.key === "Enter" && !results.hidden) results.querySelector("button")?.click();
    else if (event.key === "Enter") search();
    if (event.key === "Escape") {
      input.value = "";
      search();
      input.blur();
    }
  });
}

/**
 * Sets up the filters for keys, clients and message kinds.
 * @param {View} view
 * @param {Run[]} runs
 */
export function setUpFilters(view, runs) {
  const container = document.getElementById("filters");
  /** @type {Map<string, number>} */
  const tally = new Map();
  for (const run of runs) for (const { type: kind } of run.messages) tally.set(kind, (tally.get(kind) ?? 0) + 1);
  const kinds = [...tally.keys()].sort();

  /** @param {string} kind */
  const box = (kind) => {
    const input = buildElement("input", { type: "checkbox", checked: true, "data-kind": kind });
    input.addEventListener("change", () => {
      const hidden = new Set(view.kinds);
      if (input.checked) hidden.delete(kind);
      else hidden.add(kind);
      view.set({ kinds: hidden });
    });
    return buildElement("label", {}, input, ` ${kind.replaceAll("_", " ")} (${tally.get(kind).toLocaleString("en")})`);
  };
  /**
   * @param {"key" | "client"} name
   * @param {number[]} values
   * @param {(value: number) => string} format
   */
  const dropdown = (name, values, format) => {
    const options = values.map((value) => buildElement("option", { value }, format(value)));
    const select = buildElement("select", {}, buildElement("option", { value: "" }, "all"), options);
    select.addEventListener("change", () => view.set({ [name]: select.value === "" ? null : Number(select.value) }));
    return buildElement("label", {}, `${name} `, select);
  };
  /** @param {(operation: Operation) => number} pick */
  const numbers = (pick) => [...new Set(runs.flatMap((run) => run.operations.map(pick)))].sort((a, b) => a - b);

  container.replaceChildren(
    buildElement(
      "fieldset",
      {},
      buildElement("legend", {}, "Operations"),
      dropdown(
        "key",
        numbers((operation) => operation.key),
        runs[0].seat,
      ),
      dropdown(
        "client",
        numbers((operation) => operation.client),
        runs[0].clientName,
      ),
    ),
    buildElement("fieldset", {}, buildElement("legend", {}, "Message kinds"), kinds.map(box)),
  );
}

/**
 * Sets up the player, whose Back and Next move between the stops of the tour, and the viewer's own keys.
 * @param {View} view
 * @param {Run[]} runs
 * @param {(index: number) => void} showStop
 */
export function setUpPlayer(view, runs, showStop) {
  /** @param {number} index */
  const goToStop = (index) => {
    playback.stop();
    showStop(index);
  };
  /** @param {number} direction */
  const step = (direction) => {
    const events = runs.map((run) => adjacentEvent(run, view, direction)).filter(Boolean);
    const [next] = events.sort((a, b) => direction * (a.t - b.t));
    if (!next) return;

    playback.seek(next.t);
    const system = runs.length > 1 ? `${next.run.system}: ` : "";
    document.getElementById("said").textContent = `${formatSeconds(next.t)} ${system}${formatEvent(next.run, next.i)}`;
  };
  const playback = new Playback(document.querySelector("footer"), {
    back: () => goToStop(view.stop - 1),
    next: () => goToStop((view.stop ?? -1) + 1),
    step,
    keys: {
      ...Object.fromEntries(view.tour.map((_, index) => [index + 1, () => goToStop(index)])),
      ...setUpViewCommands(view),
    },
  });

  const showPosition = () => {
    playback.bar.back.disabled = !view.stop;
    playback.bar.next.disabled = (view.stop ?? -1) === view.tour.length - 1;
  };
  view.onChange(showPosition);
  showPosition();

  const speedMenu = /** @type {HTMLSelectElement} */ (document.getElementById("speed"));
  speedMenu.onchange = () => view.set({ speed: Number(speedMenu.value) || null });
  return playback;
}

/**
 * Returns the nearest visible event after or before the current time, or null.
 * @param {Run} run
 * @param {View} view
 * @param {number} direction
 */
function adjacentEvent(run, view, direction) {
  const { events } = run;
  let i = direction > 0 ? lowerBound(events.t, view.t + 1e-6) : lowerBound(events.t, view.t - 1e-6) - 1;
  for (; i >= 0 && i < events.count; i += direction) {
    if (isEventVisible(run, view, i)) return { run, i, t: events.t[i] };
  }
  return null;
}

/**
 * Connects the buttons above the timelines, and returns the commands by their keys.
 * @param {View} view
 */
function setUpViewCommands(view) {
  const keys = {
    "+": () => view.zoom(0.6),
    "=": () => view.zoom(0.6),
    "-": () => view.zoom(1 / 0.6),
    0: () => view.show(0, view.end),
    a: () => view.pan(-0.15),
    d: () => view.pan(0.15),
    h: () => document.getElementById("routine").click(),
    t: () => document.getElementById("theme").click(),
    "/": () => document.getElementById("search").focus(),
    "?": () => document.querySelector("dialog").showModal(),
    Escape: () => view.set({ operation: null, node: null, stop: null }),
  };
  document.getElementById("in").onclick = keys["+"];
  document.getElementById("out").onclick = keys["-"];
  document.getElementById("all").onclick = keys[0];
  document.getElementById("keys").onclick = keys["?"];
  return keys;
}

/**
 * Sets up the light/dark switch, which defaults to the system preference. The choice is not stored.
 * @param {() => void} redraw
 */
export function setUpTheme(redraw) {
  const button = document.getElementById("theme");
  const dark = matchMedia("(prefers-color-scheme: dark)");
  const isDark = () => (document.documentElement.dataset.theme ?? (dark.matches ? "dark" : "light")) === "dark";
  const updateLabel = () => (button.textContent = isDark() ? "Light" : "Dark");

  button.addEventListener("click", () => {
    document.documentElement.dataset.theme = isDark() ? "light" : "dark";
    updateLabel();
    redraw();
  });
  dark.addEventListener("change", () => {
    updateLabel();
    redraw();
  });
  updateLabel();
}

/** Sets up the button that copies the command to the clipboard. */
export function setUpCopyButton() {
  const button = document.getElementById("copy");
  button.addEventListener("click", async () => {
    const text = document.getElementById("command").textContent;
    try {
      await navigator.clipboard.writeText(text);
      button.textContent = "Copied";
    } catch {
      // A page opened from disk may lack clipboard permission, so select the text for manual copying.
      getSelection().selectAllChildren(document.getElementById("command"));
      button.textContent = "Selected";
    }
    setTimeout(() => (button.textContent = "Copy"), 1500);
  });
}
