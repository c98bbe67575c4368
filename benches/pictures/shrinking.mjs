// The failure of docs/guides/replay-and-shrink.md, before and after `shrink`.
import path from "node:path";
import * as Plot from "@observablehq/plot";
import { formatCount, formatOperation } from "#viewer/format.mjs";
import { buildRun } from "#viewer/run_model.mjs";
import { LIGHT_THEME as THEME } from "#viewer/theme.mjs";
import { pagesDir } from "../../crates/cli/tests/page/pages.mjs";
import { runForPage, runSchism } from "./command.mjs";
import { renderFigure } from "./figure.mjs";

const VIOLATION = { exitCode: 1 };
const MARGIN_LEFT = 125;

/** Returns the contents of the file, by path. */
export function drawShrinking() {
  const failure = path.join(pagesDir, "failure.toml");
  const small = path.join(pagesDir, "small.toml");

  const before = runForPage(["run", "chaos", "--system", "dual-primary", "--seed", "1", "--out", failure], VIOLATION);
  runSchism(["shrink", failure, "--out", small]);
  const after = runForPage(["replay", small], VIOLATION);

  const figure = renderFigure(chartFaults(decodeRun(before)), chartSplitBrain(decodeRun(after)));
  return new Map([["docs/images/shrinking/before-and-after.svg", figure]]);
}

const decodeRun = (page) => buildRun(page, page.systems[0], 0);

const describeSize = (run) => `${formatCount(run.faults.length, "fault")} on ${formatCount(run.nodes.length, "node")}`;

const timeAxis = (endMs) => ({ label: null, domain: [0, endMs], clamp: true, tickFormat: (ms) => `${ms / 1000} s` });

const markFaults = (run) => Plot.barX(run.faults, { x1: "from", x2: "until", y: "kind", fill: THEME.faint });

function chartFaults(run) {
  const kinds = new Set(run.faults.map(({ kind }) => kind));
  return {
    heading: `Before: ${describeSize(run)}`,
    height: 36 + 20 * kinds.size,
    marginLeft: MARGIN_LEFT,
    marginBottom: 32,
    x: timeAxis(run.end),
    y: { label: null, domain: kinds, tickSize: 0, padding: 0.3, grid: true },
    marks: [markFaults(run)],
  };
}

/** Shows the faults, the operations that the violation cites, and the leaders that acknowledged them. */
function chartSplitBrain(run) {
  const { certificate } = run.outcome.violations.find(({ check }) => check === "split_brain");
  const operations = certificate.operations.map((id) => run.byId.get(id));
  const tenures = operations.map(({ by, term }) => run.tenures.find((span) => span.node === by && span.term === term));
  const lanes = new Set([...run.faults.map(({ kind }) => kind), ...tenures.map(({ node }) => run.name(node))]);

  const leaderLane = ({ node }) => run.name(node);
  const describeOperation = (operation) => `acknowledges ${formatOperation(operation)}`;
  const acknowledgement = { x: "end", y: ({ by }) => run.name(by), fill: THEME.bad };
  /** @type {Plot.TextOptions} */
  const insideBar = { x: "from", textAnchor: "start", dx: 16, fill: THEME.paper };

  return {
    heading: `After: ${describeSize(run)}, and the ${formatCount(operations.length, "operation")} that show the split-brain`,
    height: 36 + 54 * lanes.size,
    marginLeft: MARGIN_LEFT,
    marginBottom: 24,
    x: timeAxis(run.end),
    y: { label: null, domain: lanes, tickSize: 0, paddingInner: 0.55, paddingOuter: 0.15 },
    marks: [
      markFaults(run),
      Plot.text(run.faults, { ...insideBar, y: "kind", text: "text" }),
      Plot.barX(tenures, { x1: "from", x2: "until", y: leaderLane, fill: THEME.accent }),
      Plot.text(tenures, { ...insideBar, y: leaderLane, text: () => "leader" }),
      Plot.dot(operations, { ...acknowledgement, r: 6, stroke: THEME.paper }),
      Plot.text(operations, { ...acknowledgement, text: describeOperation, fontWeight: "bold", dy: -25 }),
    ],
  };
}
