// Charts of the tables in docs/results. They read the pages, so a chart cannot contradict its table.
import fs from "node:fs";
import * as Plot from "@observablehq/plot";
import { formatList } from "#viewer/format.mjs";
import { LIGHT_THEME as THEME } from "#viewer/theme.mjs";
import { renderFigure } from "./figure.mjs";

const CHARTS = { mutants: chartMutants, "replication-designs": chartDesigns };

/** Returns the contents of the files, by path. */
export function drawResults() {
  const files = new Map();
  for (const [name, chart] of Object.entries(CHARTS)) {
    files.set(`docs/images/results/${name}.svg`, renderFigure(chart(`docs/results/${name}.md`)));
  }
  return files;
}

/** Returns the cells of the table in a section of a page, row by row and without markup. Throws if there is none. */
function readCells(page, heading) {
  const sections = fs.readFileSync(page, "utf8").split(/^## /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`));
  const lines = section?.match(/^\|.*/gm);
  if (!lines) throw new Error(`${page} has no table under "${heading}"; update ${import.meta.filename}`);

  const [header, _separator, ...rows] = lines.map(splitRow);
  const columns = header.slice(1);
  return rows.flatMap(([row, ...texts]) => texts.map((text, index) => ({ row, column: columns[index], text })));
}

function splitRow(line) {
  const cells = line.replace(/[`*]/g, "").split("|").slice(1, -1);
  return cells.map((cell) => cell.trim());
}

/** Throws for any other text than a whole number, because Plot would silently omit its mark. */
function parseCount(text) {
  if (!/^\d+$/.test(text)) throw new Error(`a table has "${text}" instead of a number; update ${import.meta.filename}`);
  return Number(text);
}

function chartMutants(page) {
  const table = readCells(page, "Results");
  const fixedSchedules = table.filter(({ column }) => column === "fixed schedules");
  const cells = table.filter(({ column }) => column.startsWith("generated cases"));
  const seeds = cells[0].column.match(/\d+/g);

  const firstFailuresBySeed = seeds.map((_, index) => {
    const texts = cells.map(({ text }) => text.split(", ")[index]);
    return texts.filter((text) => text !== "none").map(parseCount);
  });
  const caseCounts = [...new Set(firstFailuresBySeed.flat())].sort((a, b) => a - b);
  const points = firstFailuresBySeed.flatMap((firstFailures, seed) =>
    caseCounts.map((cases) => ({ seed, cases, detected: firstFailures.filter((first) => first <= cases).length })),
  );

  const total = cells.length;
  const detectedByAnyTest = seeds.map((_, seed) => {
    const missed = cells.filter(
      ({ text }, row) => text.split(", ")[seed] === "none" && fixedSchedules[row].text === "none",
    );
    return total - missed.length;
  });
  const note = `all ${total} mutants; together with the fixed schedules, the properties detect ${formatList(detectedByAnyTest.map(String))}`;

  return {
    heading: "Mutants that the generated cases alone detect, one line per seed",
    height: 300,
    marginTop: 30,
    marginLeft: 50,
    y: { label: null, domain: [0, total], grid: true },
    x: {
      label: "cases run (logarithmic)",
      type: /** @type {const} */ ("log"),
      ticks: [1, 3, 10, 30, 100, 300, 1000],
      tickFormat: "d",
    },
    marks: [
      Plot.ruleY([total], { strokeDasharray: "4 4" }),
      Plot.text([note], { frameAnchor: "top-left", dy: -18 }),
      Plot.line(points, { x: "cases", y: "detected", z: "seed", curve: "step-after", stroke: THEME.accent }),
    ],
  };
}

function chartDesigns(page) {
  const availability = readCells(page, "Availability");
  const cells = readCells(page, "Anomalies").map(({ row, column, text }, index) => {
    const percentage = /^\d+ %/.exec(availability[index].text);
    return {
      row,
      column,
      served: percentage ? `${percentage[0]} served` : "not measured",
      ...summarizeAnomalies(text),
    };
  });
  const designs = new Set(cells.map(({ row }) => row));
  const scenarios = new Set(cells.map(({ column }) => column));

  const position = { x: "column", y: "row" };
  return {
    heading: "The worst anomaly and the availability of each design, by scenario",
    height: 30 + 48 * designs.size,
    marginLeft: 170,
    marginRight: 0,
    marginBottom: 0,
    padding: 0.05,
    x: { domain: scenarios },
    y: { domain: designs, label: null, tickSize: 0 },
    marks: [
      Plot.axisX({ anchor: "top", label: null, tickSize: 0 }),
      Plot.cell(cells, { ...position, fill: "background" }),
      Plot.text(cells, { ...position, text: "verdict", fill: "ink", fontWeight: "bold", fontSize: 13, dy: -9 }),
      Plot.text(cells, { ...position, text: "served", fill: "ink", fontSize: 13, dy: 9 }),
    ],
  };
}

/** Returns the label and colours for a cell such as `lost-write 9, stale-read 1`, which starts with the worst anomaly. */
function summarizeAnomalies(text) {
  const [first] = text.split(/[ ,]/);
  if (text === "safe") return { verdict: "safe", background: "#dcf1e7", ink: THEME.ink };
  if (["split-brain", "lost-write", "stale-read", "other-safety", "liveness"].includes(first)) {
    return { verdict: first, background: THEME.bad, ink: THEME.paper };
  }
  return { verdict: "inconclusive", background: THEME.line, ink: THEME.ink };
}
