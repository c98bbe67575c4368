// The first section of the report of a failing run: the certificate of a violation, its explanation, and the history of its key.

import { buildElement } from "#viewer/elements.mjs";
import {
  formatCheckName,
  formatCount,
  formatList,
  formatOperation,
  formatResult,
  formatSeconds,
} from "#viewer/format.mjs";
import { certificateTime } from "#viewer/run_model.mjs";

/** @import { Certificate, Explanation, LogTable, Violation } from "#json" */
/** @import { Child } from "#viewer/types/dom.d.ts" */
/** @import { Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { SelectOperation } from "#viewer/types/timeline.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/** The number of operations that are shown on each side of a cited one, and that one click on a gap adds. */
const HISTORY_CONTEXT = 3;
const HISTORY_EXPANSION = 200;

/**
 * Returns the operations on the keys that `certificate` cites, in order of invocation, and the names of those keys.
 * @param {Run} run
 * @param {Certificate} certificate
 */
function citedHistory(run, certificate) {
  const cited = (certificate.operations ?? [])
    .map((id) => run.byId.get(id))
    .filter((operation) => operation !== undefined);
  // The operations of other models have no meaningful keys.
  if (cited.some(({ request }) => request)) return { operations: run.operations, subject: "the service" };
  const keys = [...new Set(cited.map(({ key }) => key))];
  return {
    operations: run.operations.filter(({ key }) => keys.includes(key)),
    subject: formatList(keys.map((key) => run.seat(key))),
  };
}

/**
 * Returns a table of the cited operations and their neighbours, with the faults that start between them.
 * @param {Run} run
 * @param {Certificate} certificate
 * @param {SelectOperation} onSelect
 */
function historyTable(run, certificate, onSelect) {
  const { operations, subject } = citedHistory(run, certificate);
  if (!operations.length) return null;

  const isCited = operations.map(({ id }) => certificate.operations.includes(id));
  const isShown = isCited.map((_, at) =>
    isCited.slice(Math.max(at - HISTORY_CONTEXT, 0), at + HISTORY_CONTEXT + 1).includes(true),
  );

  const body = buildElement("tbody");
  /**
   * @param {string} text
   * @param {() => void} onclick
   */
  const link = (text, onclick) => buildElement("button", { type: "button", class: "link", onclick }, text);
  /**
   * @param {string} kind
   * @param {Child} content
   */
  const wideRow = (kind, content) => buildElement("tr", { class: kind }, buildElement("td", { colspan: 6 }, content));
  /**
   * @param {Operation} operation
   * @param {number} at
   */
  const operationLine = (operation, at) =>
    buildElement(
      "tr",
      { class: isCited[at] ? "cited" : null },
      [
        [link(`#${operation.id}`, () => onSelect(operation)), isCited[at] ? " cited" : ""],
        operation.clientName,
        formatOperation(operation),
        formatSeconds(operation.start),
        formatSeconds(operation.end),
        formatResult(run, operation),
      ].map((cell) => buildElement("td", {}, cell)),
    );

  /** @param {number} from */
  const gapLine = (from) => {
    const next = isShown.indexOf(true, from);
    const until = next < 0 ? operations.length : next;
    return wideRow(
      "gap",
      link(formatCount(until - from, "more operation"), () => {
        // The first gap is expanded from its end, which is nearest to the cited operations.
        const start = from ? from : Math.max(until - HISTORY_EXPANSION, 0);
        isShown.fill(true, start, Math.min(start + HISTORY_EXPANSION, until));
        render();
      }),
    );
  };

  const render = () => {
    let faults = run.faults.toSorted((a, b) => a.from - b.from);
    body.replaceChildren(
      ...operations.flatMap((operation, at) => {
        if (!isShown[at]) return at === 0 || isShown[at - 1] ? [gapLine(at)] : [];
        const started = faults.filter(({ from }) => from <= operation.start);
        faults = faults.slice(started.length);
        // Of the faults before the first row, only those that are still active matter.
        const listed = started.filter(({ until }) => at > isShown.indexOf(true) || until > operation.start);
        return [...listed.map(({ text }) => wideRow("fault", `fault: ${text}`)), operationLine(operation, at)];
      }),
    );
  };
  render();

  const columns = ["operation", "client", "request", "from", "until", "result"].map((name) =>
    buildElement("th", { scope: "col" }, name),
  );
  return buildElement(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": "History" },
    buildElement(
      "table",
      { class: "history" },
      buildElement("caption", {}, `History of ${subject}`),
      buildElement("thead", {}, buildElement("tr", {}, columns)),
      body,
    ),
  );
}

/**
 * Returns a table of the steps that led to a violation. A click on a time moves the view there.
 * @param {Explanation} explanation
 * @param {View} view
 */
function stepsTable({ steps, omitted }, view) {
  const rows = steps.map(({ t_ns, actor, text, is_evidence }) => {
    const time = buildElement(
      "button",
      { type: "button", class: "link", onclick: () => view.go(t_ns / 1e6) },
      formatSeconds(t_ns / 1e6),
    );
    const cells = [time, actor, text].map((cell) => buildElement("td", {}, cell));
    return buildElement("tr", { class: is_evidence ? "evidence" : null }, cells);
  });

  const caption = omitted ? `What led to it, after ${omitted}` : "What led to it";
  return buildElement(
    "table",
    { class: "steps" },
    buildElement("caption", {}, caption),
    buildElement("tbody", {}, rows),
  );
}

/**
 * Returns a table with the log of each node in a column.
 * @param {LogTable} table
 */
function nodeLogsTable({ caption, rows: [names, ...rows] }) {
  const head = buildElement(
    "tr",
    {},
    names.map((name) => buildElement("th", { scope: "col" }, name)),
  );
  const body = rows.map(([heading, ...cells]) =>
    buildElement(
      "tr",
      {},
      buildElement("th", { scope: "row" }, heading),
      cells.map((cell) => buildElement("td", {}, cell)),
    ),
  );

  const table = buildElement(
    "table",
    { class: "logs" },
    buildElement("caption", {}, caption),
    buildElement("thead", {}, head),
    buildElement("tbody", {}, body),
  );
  return buildElement("div", { class: "scroll", tabindex: "0", role: "region", "aria-label": "Logs" }, table);
}

/**
 * Returns the rule, steps and logs that `replay` also prints.
 * @param {Explanation} explanation
 * @param {View} view
 */
function explanationSection(explanation, view) {
  const rule = buildElement("p", { class: "broken-rule" }, buildElement("b", {}, "Rule: "), explanation.rule);
  const steps = explanation.steps.length ? stepsTable(explanation, view) : "";
  const logs = explanation.logs ? nodeLogsTable(explanation.logs) : "";
  return buildElement("div", {}, rule, buildElement("div", { class: "cause" }, steps, logs));
}

/**
 * Shows the most specific violation of `run` and its `explanation` in `container`, with a menu of the other violations.
 * `onSelect` receives a clicked operation.
 * @param {HTMLElement} container
 * @param {Run} run
 * @param {Explanation} explanation
 * @param {View} view
 * @param {SelectOperation} onSelect
 */
export function setUpCertificate(container, run, explanation, view, onSelect) {
  const violations = run.outcome.violations.map((violation) => ({
    ...violation,
    t: certificateTime(run, violation.certificate),
  }));
  /** @param {Violation & { t: number }} violation */
  const title = ({ check, t }) => `${formatCheckName(check)} at ${formatSeconds(t)}`;

  const heading = buildElement("h2");
  const details = buildElement("div");
  /** @param {Violation & { t: number }} violation */
  const show = (violation) => {
    heading.textContent = `\u2717 ${run.system} fails the check ${title(violation)}`;
    details.replaceChildren(
      buildElement("p", { class: "explanation" }, violation.certificate.explanation),
      violation === violations[0] ? explanationSection(explanation, view) : "",
      historyTable(run, violation.certificate, onSelect) ?? "",
    );
  };

  const onchange = () => {
    const violation = violations[select.selectedIndex];
    show(violation);
    view.go(violation.t);
  };
  const options = violations.map((violation) => buildElement("option", {}, title(violation)));
  const select = buildElement("select", { onchange }, options);
  const menu = buildElement(
    "label",
    { hidden: violations.length < 2 },
    `${formatCount(violations.length, "violation")} `,
    select,
  );

  show(violations[0]);
  container.replaceChildren(buildElement("div", { class: "heading" }, heading, menu), details);
  container.hidden = false;
}
