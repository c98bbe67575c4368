// The viewer's controls: search, filters, playback, keyboard shortcuts and theme.
import { lowerBound } from "#viewer/decode.mjs";
import { formatCount, formatEvent, formatOperation, formatResult, formatSeconds } from "#viewer/format.mjs";
import { buildElement, isEventVisible } from "#viewer/inspector.mjs";
import { Player } from "#viewer/playback.mjs";

/** Maximum number of search results listed. The rest are only counted. */
const MAX_SEARCH_RESULTS = 40;

/** Searches all runs and returns the matches in time order, as `{ run, t, label, operation?, node? }`. */
export function searchRuns(runs, text) {
  const query = text.trim().toLowerCase();
  if (!query) return [];
  const id = /^#?(\d+)$/.exec(query);
  const key = /^k(\d+)$/.exec(query);
  const found = [];
  for (const run of runs) {
    const isNamed = ({ seat, clientName }) => [seat, clientName].some((name) => name.toLowerCase() === query);
    if (id || key || run.operations.some(isNamed)) {
      const isMatch = id
        ? ({ id: item, value }) => [item, value].includes(Number(id[1]))
        : key
          ? (operation) => operation.key === Number(key[1])
          : isNamed;
      for (const operation of run.operations.filter(isMatch)) {
        found.push({
          run,
          t: operation.start,
          operation,
          label: `#${operation.id} ${formatOperation(operation)} of ${operation.clientName}: ${formatResult(run, operation)}`,
        });
      }
      continue;
    }
    const node = run.nodes.find((item) => run.name(item).toLowerCase() === query);
    if (node) {
      for (const span of run.roles.filter((role) => role.node === node && role.role !== "follower")) {
        found.push({ run, t: span.from, node, label: formatEvent(run, span.event) });
      }
      found.push({ run, t: 0, node, label: `${run.name(node)} at the start of the run` });
      continue;
    }
    const kind = query.replaceAll(" ", "_");
    const matches = /^m\d+\.\d+$/.test(query)
      ? (message) => message.id === query
      : (message) => message.type.toLowerCase().startsWith(kind) || message.delivery === kind;
    for (const message of run.messages.filter(matches)) {
      found.push({ run, t: message.sent, message, label: formatMessage(run, message) });
    }
    if (!run.events.names.includes(kind)) continue;
    for (let i = 0; i < run.events.count; i++)
      if (run.events.name(i) === kind)
        found.push({ run, t: run.events.t[i], host: run.events.host[i], label: formatEvent(run, i) });
  }
  return found.sort((a, b) => a.t - b.t);
}

/** Formats a message and its delivery status. */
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

/** Sets up the search box. `reveal(run, match)` scrolls a match into view. */
export function setUpSearch(view, runs, onSelect, reveal) {
  const input = document.getElementById("search");
  const results = document.getElementById("results");
  const search = () => {
    const found = searchRuns(runs, input.value);
    results.hidden = !input.value.trim();
    const items = found.slice(0, MAX_SEARCH_RESULTS).map((match) =>
      buildElement(
        "li",
        {},
        buildElement(
          "button",
          {
            type: "button",
            class: "link",
            onclick: () => {
              // Hide the list, which would cover the match.
              results.hidden = true;
              if (match.operation) return onSelect(match.operation);
              view.go(match.t, match.node ? { node: match.node } : {});
              reveal(match.run, match);
            },
          },
          formatSeconds(match.t),
        ),
        runs.length > 1 ? ` ${match.run.system}: ` : " ",
        match.label,
      ),
    );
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

/** Sets up the filters for keys, clients and message kinds. */
export function setUpFilters(view, runs) {
  const container = document.getElementById("filters");
  const tally = new Map();
  for (const run of runs) for (const { type: kind } of run.messages) tally.set(kind, (tally.get(kind) ?? 0) + 1);
  const kinds = [...tally.keys()].sort();
  const box = (kind) =>
    buildElement(
      "label",
      {},
      buildElement("input", {
        type: "checkbox",
        checked: true,
        "data-kind": kind,
        onchange: (event) => {
          const hidden = new Set(view.kinds);
          event.target.checked ? hidden.delete(kind) : hidden.add(kind);
          view.set({ kinds: hidden });
        },
      }),
      ` ${kind.replaceAll("_", " ")} (${tally.get(kind).toLocaleString("en")})`,
    );
  const dropdown = (label, name, values, format) =>
    buildElement(
      "label",
      {},
      `${label} `,
      buildElement(
        "select",
        {
          onchange: (event) => view.set({ [name]: event.target.value === "" ? null : Number(event.target.value) }),
        },
        buildElement("option", { value: "" }, "all"),
        values.map((value) => buildElement("option", { value }, format(value))),
      ),
    );
  const numbers = (pick) => [...new Set(runs.flatMap((run) => run.operations.map(pick)))].sort((a, b) => a - b);
  container.replaceChildren(
    buildElement(
      "fieldset",
      {},
      buildElement("legend", {}, "Operations"),
      dropdown(
        "key",
        "key",
        numbers((operation) => operation.key),
        runs[0].seat,
      ),
      dropdown(
        "client",
        "client",
        numbers((operation) => operation.client),
        runs[0].clientName,
      ),
    ),
    buildElement("fieldset", {}, buildElement("legend", {}, "Message kinds"), kinds.map(box)),
  );
}

/**
 * Sets up the playback controls. Returns the `player` and two functions: `toggle` plays or pauses, and `step` seeks to
 * the next or previous visible event.
 */
export function setUpPlayback(view, runs, overview) {
  const [play, slider, speedMenu, status] = ["play", "time", "speed", "said"].map((id) => document.getElementById(id));
  slider.max = String(Math.ceil(view.end));
  const player = new Player(view, overview, () => {
    play.textContent = player.playing ? "Pause" : "Play";
    play.setAttribute("aria-pressed", String(player.playing));
  });
  const toggle = () => player.toggle();
  const step = (direction) => {
    const next = runs
      .map((run) => adjacentEvent(run, view, direction))
      .filter(Boolean)
      .sort((a, b) => direction * (a.t - b.t))[0];
    if (!next) return;
    view.go(next.t);
    status.textContent = `${formatSeconds(next.t)} ${runs.length > 1 ? `${next.run.system}: ` : ""}${formatEvent(next.run, next.i)}`;
  };
  play.addEventListener("click", toggle);
  speedMenu.addEventListener("change", () => view.set({ speed: speedMenu.value ? Number(speedMenu.value) : null }));
  slider.addEventListener("input", () => view.go(Number(slider.value)));
  document.getElementById("back").addEventListener("click", () => step(-1));
  document.getElementById("forward").addEventListener("click", () => step(1));
  view.onChange(() => {
    slider.value = String(Math.round(view.t));
    slider.setAttribute("aria-valuetext", formatSeconds(view.t));
    document.getElementById("now").textContent = formatSeconds(view.t);
  });
  return { toggle, step, player };
}

/** Returns the nearest visible event after or before the current time, or null. */
function adjacentEvent(run, view, direction) {
  const { events } = run;
  let i = direction > 0 ? lowerBound(events.t, view.t + 1e-6) : lowerBound(events.t, view.t - 1e-6) - 1;
  for (; i >= 0 && i < events.count; i += direction)
    if (isEventVisible(run, view, i)) return { run, i, t: events.t[i] };
  return null;
}

/** Sets up the keyboard shortcuts. */
export function setUpKeys(view, { toggle, step }, tour) {
  const help = document.getElementById("help");
  const keys = {
    " ": toggle,
    ArrowRight: () => step(1),
    ArrowLeft: () => step(-1),
    "+": () => view.zoom(0.6),
    "=": () => view.zoom(0.6),
    "-": () => view.zoom(1 / 0.6),
    a: () => view.pan(-0.15),
    d: () => view.pan(0.15),
    0: () => view.show(0, view.end),
    n: () => tour.go((view.stop ?? -1) + 1),
    p: () => tour.go((view.stop ?? 1) - 1),
    h: () => document.getElementById("routine").click(),
    t: () => document.getElementById("theme").click(),
    "/": () => document.getElementById("search").focus(),
    "?": () => help.showModal(),
    Escape: () => view.set({ operation: null, node: null, stop: null }),
  };
  document.addEventListener("keydown", (event) => {
    const typing = event.target.closest("input:not([type=checkbox]), select, textarea, dialog[open]");
    if (typing || event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.key === " " && event.target.closest("button, summary, input")) return;
    const number = /^[1-9]$/.test(event.key) ? Number(event.key) : null;
    const act = number ? () => tour.go(number - 1) : keys[event.key];
    if (!act) return;
    event.preventDefault();
    act();
  });
  document.getElementById("keys").addEventListener("click", () => help.showModal());
}

/** Sets up the light/dark switch, which defaults to the system preference. The choice is not stored. */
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
