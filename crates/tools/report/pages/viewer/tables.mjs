// The contents of the timelines as tables, for screen readers, printing and exact values.

import { buildElement } from "#viewer/elements.mjs";
import {
  capitalizeSentence,
  formatCheckName,
  formatCount,
  formatList,
  formatOperation,
  formatResult,
  formatSeconds,
} from "#viewer/format.mjs";

/** @import { Child } from "#viewer/types/dom.d.ts" */
/** @import { MinorityOutage, Operation, Run } from "#viewer/types/model.d.ts" */
/** @import { SelectOperation } from "#viewer/types/timeline.d.ts" */

/**
 * Renders the tables of all runs into `container`. `onSelect` is called with the operation that the user clicks.
 * @param {HTMLElement} container
 * @param {Run[]} runs
 * @param {SelectOperation} onSelect
 */
export function renderTables(container, runs, onSelect) {
  container.replaceChildren(
    collapsibleSection("Faults", faultsTable(runs[0])),
    ...runs.map((run) => collapsibleSection(`${run.system}: leaders over time`, rolesTable(run))),
    ...runs
      .filter((run) => run.evidence.size)
      .map((run) =>
        collapsibleSection(`${run.system}: operations that witness a violation`, evidenceTable(run, onSelect)),
      ),
    ...runs.flatMap((run) =>
      run.minorityOutages
        .filter(({ operations }) => operations.length)
        .map((outage) =>
          collapsibleSection(
            `${run.system}: operations not served during the ${outage.fault.name} from ${formatSeconds(outage.fault.from)}`,
            minorityOutageTable(run, outage, onSelect),
          ),
        ),
    ),
  );
}

/**
 * @param {string} title
 * @param {...Child} content
 */
const collapsibleSection = (title, ...content) =>
  buildElement("details", {}, buildElement("summary", {}, title), content);
/** @param {...string} names */
const headRow = (...names) =>
  buildElement(
    "thead",
    {},
    buildElement(
      "tr",
      {},
      names.map((name) => buildElement("th", { scope: "col" }, name)),
    ),
  );
/** @param {...Child} cells */
const tableRow = (...cells) =>
  buildElement(
    "tr",
    {},
    cells.map((cell) => buildElement("td", {}, cell)),
  );
/**
 * @param {HTMLElement} header
 * @param {HTMLElement[]} rows
 */
const scrollableTable = (header, rows) =>
  buildElement(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": "Table" },
    buildElement("table", {}, header, buildElement("tbody", {}, rows)),
  );

/** @param {Run} run */
function faultsTable(run) {
  if (!run.faults.length) return buildElement("p", {}, "No faults were injected.");
  return scrollableTable(
    headRow("fault", "from", "until", "target"),
    run.faults.map((fault) =>
      tableRow(
        fault.text.replace(/, from .*$/, ""),
        formatSeconds(fault.from),
        formatSeconds(fault.until),
        fault.host === null ? "" : run.name(fault.host),
      ),
    ),
  );
}

/** @param {Run} run */
function rolesTable(run) {
  return scrollableTable(
    headRow("node", "keys", "term", "from", "until"),
    run.tenures.map((span) =>
      tableRow(
        run.name(span.node),
        span.scope === "all" ? "all" : `${run.sites[Number(span.scope)]?.name ?? span.scope}'s`,
        String(span.term),
        formatSeconds(span.from),
        formatSeconds(span.until),
      ),
    ),
  );
}

/**
 * @param {Operation} operation
 * @param {SelectOperation} onSelect
 */
const operationButton = (operation, onSelect) =>
  buildElement("button", { type: "button", class: "link", onclick: () => onSelect(operation) }, `#${operation.id}`);

/**
 * @param {Run} run
 * @param {Operation} operation
 * @param {SelectOperation} onSelect
 * @param {...Child} more
 */
function operationRow(run, operation, onSelect, ...more) {
  return tableRow(
    operationButton(operation, onSelect),
    operation.clientName,
    formatOperation(operation),
    formatSeconds(operation.start),
    formatSeconds(operation.end),
    formatResult(run, operation),
    ...more,
  );
}

/**
 * @param {Run} run
 * @param {SelectOperation} onSelect
 */
function evidenceTable(run, onSelect) {
  const ids = [...run.evidence.keys()].sort((a, b) => a - b);
  return scrollableTable(
    headRow("operation", "client", "request", "from", "until", "result", "violation"),
    ids.flatMap((id) => {
      const operation = run.byId.get(id);
      if (!operation) return [];
      const checks = formatList([...new Set(run.evidence.get(id).map(({ check }) => formatCheckName(check)))]);
      return [operationRow(run, operation, onSelect, checks)];
    }),
  );
}

/**
 * Returns an explanation of why the clients of a minority were not served.
 * @param {Run} run
 * @param {MinorityOutage} outage
 */
function explainMinorityOutage(run, { minority, voters, votes, sites, sent, acknowledged, fault }) {
  return (
    `${formatList(sites.map(capitalizeSentence))} can reach only ${formatList(minority.map(run.name))} during the ${fault.name}. ` +
    `That is ${votes} of ${voters} voters, and a commit needs a quorum (a majority) of ${Math.floor(voters / 2) + 1}, as does an election. ` +
    `The clients there sent ${formatCount(sent, "operation")} in that time, with ${acknowledged} acknowledged before the fault ended.` +
    (run.safetyViolations.length ? "" : " The clients waited, but none received an incorrect response.")
  );
}

/**
 * @param {Run} run
 * @param {MinorityOutage} outage
 * @param {SelectOperation} onSelect
 */
function minorityOutageTable(run, outage, onSelect) {
  return buildElement(
    "div",
    {},
    buildElement("p", {}, explainMinorityOutage(run, outage)),
    scrollableTable(
      headRow("operation", "client", "request", "from", "until", "result"),
      outage.operations.map((operation) => operationRow(run, operation, onSelect)),
    ),
  );
}

/**
 * Returns notes that explain which operations a Raft minority could not serve, and why.
 * @param {Run} run
 * @param {SelectOperation} onSelect
 */
export function renderMinorityOutageNotes(run, onSelect) {
  return run.minorityOutages
    .filter(({ sent }) => sent)
    .map((outage) => {
      const { operations } = outage;
      const shown = operations.slice(0, 8);
      const rest = operations.length - shown.length;
      return buildElement(
        "details",
        { class: "refusal", open: run.minorityOutages.filter(({ sent }) => sent).length < 2 },
        buildElement(
          "summary",
          {},
          `Why ${formatList(outage.sites)} ${outage.sites.length > 1 ? "were" : "was"} not served from ${formatSeconds(outage.fault.from)}: no quorum with ${outage.votes} of ${outage.voters} voters`,
        ),
        buildElement("p", {}, explainMinorityOutage(run, outage)),
        operations.length
          ? buildElement(
              "p",
              {},
              `${formatCount(operations.length, "operation")} in flight on this side received no acknowledgement: `,
              shown.flatMap((operation, i) => [
                i ? ", " : "",
                operationButton(operation, onSelect),
                ` ${formatOperation(operation)}`,
              ]),
              rest > 0 ? ` and ${rest} more (in the tables below).` : ".",
            )
          : null,
      );
    });
}
