// The log of a single run: faults, the output of programs, attempts and violations. It follows the view's time and node.

import { buildElement } from "#viewer/elements.mjs";
import { formatCount, formatSeconds } from "#viewer/format.mjs";

/** @import { LogEntry } from "#json" */
/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** The number of entries that are shown on each side of the current one, and that "Earlier" and "Later" move by. */
const LOG_CONTEXT = 200;

/**
 * Returns the entries that concern `node` (or any, if it is null) and contain `query`, ignoring case.
 * @param {LogEntry[]} log
 * @param {{ node: number | null, query: string, hasAttempts: boolean }} filter
 */
export function filterLog(log, { node, query, hasAttempts }) {
  const wanted = query.trim().toLowerCase();
  return log.filter(
    (entry) =>
      (node === null || entry.host === null || entry.host === node) &&
      (hasAttempts || entry.kind !== "attempt") &&
      `${entry.source} ${entry.text}`.toLowerCase().includes(wanted),
  );
}

/**
 * Shows `log`, the entries of `run`, in `container`.
 * @param {HTMLElement} container
 * @param {LogEntry[]} log
 * @param {Run} run
 * @param {View} view
 */
export function setUpLog(container, log, run, view) {
  const query = buildElement("input", {
    type: "search",
    id: "log-query",
    autocomplete: "off",
    oninput: () => refilter(),
  });
  const attempts = buildElement("input", {
    type: "checkbox",
    id: "log-attempts",
    checked: true,
    onchange: () => refilter(),
  });
  const node = buildElement(
    "select",
    { id: "log-node", onchange: () => view.set({ node: Number(node.value) || null }) },
    buildElement("option", { value: "" }, "all"),
    run.nodes.map((id) => buildElement("option", { value: id }, run.name(id))),
  );
  const count = buildElement("span", { id: "log-count", "aria-live": "polite" });
  const lines = buildElement("div", {
    class: "log-lines",
    tabindex: "0",
    role: "region",
    "aria-label": "Entries of the log",
  });
  /**
   * @param {string} label
   * @param {number} by
   */
  const step = (label, by) =>
    buildElement("button", { type: "button", class: "link", onclick: () => show(current + by) }, label);
  /** @type {LogEntry[]} */
  let entries = [];
  let current = 0;

  /** @param {LogEntry} entry */
  const renderLine = (entry) =>
    buildElement(
      "div",
      {
        class: `log-line ${entry.kind}`,
        "aria-current": entry === entries[current] ? "time" : null,
        onclick: () => getSelection().isCollapsed && view.go(entry.t_ns / 1e6),
      },
      [formatSeconds(entry.t_ns / 1e6), entry.source, entry.text].map((text) => buildElement("span", {}, text)),
    );
  /** @param {number} index */
  const show = (index) => {
    current = Math.min(Math.max(index, 0), entries.length - 1);
    lines.replaceChildren(...entries.slice(Math.max(current - LOG_CONTEXT, 0), current + LOG_CONTEXT).map(renderLine));
    /** @type {HTMLElement | null} */
    const currentLine = lines.querySelector("[aria-current]");
    // The cause of an entry is above it.
    lines.scrollTop = (currentLine?.offsetTop ?? 0) - lines.clientHeight * 0.7;
  };
  const follow = () => show(entries.findLastIndex((entry) => entry.t_ns / 1e6 <= view.t));
  const refilter = () => {
    node.value = String(view.node ?? "");
    entries = filterLog(log, { node: view.node, query: query.value, hasAttempts: attempts.checked });
    count.textContent = `${entries.length.toLocaleString("en")} of ${formatCount(log.length, "line")}`;
    follow();
  };

  const controls = [
    buildElement("label", {}, "Search ", query),
    buildElement("label", {}, "Node ", node),
    buildElement("label", {}, attempts, " all attempts"),
    step("Earlier", -LOG_CONTEXT),
    step("Later", LOG_CONTEXT),
    count,
  ];
  container.replaceChildren(buildElement("h2", {}, "Log"), buildElement("div", { class: "bar" }, controls), lines);
  container.hidden = false;

  view.onChange((changed) => {
    if (changed.includes("node")) refilter();
    else if (!view.playing && (changed.includes("t") || changed.includes("playing"))) follow();
  });
  refilter();
}
