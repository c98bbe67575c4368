// Charts for a lesson's evidence and claims: bars over time, bars in tables, and predictions against measurements. The
// Rust side decides which columns are numeric and what their units are.

import { buildElement, createSvgElement } from "#viewer/elements.mjs";

/** @import { ChartSeries, CheckedClaim, EvidenceChart, VariantRunView } from "#json" */

/** @typedef {{ claim: string, variant: string, value: number }} Prediction */

/**
 * Formats a value with three significant digits, or a percentage with one decimal. Matches the Rust formatting of
 * claims.
 * @param {number} value
 * @param {string} unit
 */
export function formatQuantity(value, unit) {
  const size = Math.abs(value);
  const decimals = unit === "%" ? 1 : size >= 99.95 ? 0 : size >= 9.995 ? 1 : 2;
  return `${value.toFixed(decimals)} ${unit}`.trimEnd();
}

/**
 * Formats a value compactly, for labels.
 * @param {number} value
 */
const formatCompact = (value) => String(Number(value.toPrecision(3)));

/**
 * Returns the upper end of a scale that starts at 0. For percentages it is at least 100.
 * @param {(number | null)[]} values
 * @param {string} unit
 */
function scaleMax(values, unit) {
  const max = values.filter((value) => Number.isFinite(value)).reduce((max, value) => Math.max(max, value), 0);
  return unit === "%" ? Math.max(100, max) : max || 1;
}

/**
 * Renders one table of evidence as a figure, with bars for its numeric columns.
 * @param {EvidenceChart} evidence
 */
export function renderEvidenceChart(evidence) {
  const figure = buildElement("figure", { class: "chart" }, buildElement("figcaption", {}, `${evidence.title}.`));
  if (evidence.is_timeline && evidence.series.length) {
    const charts = buildElement(
      "div",
      { class: "many" },
      evidence.series.map((series) => renderTimeSeries(series, evidence)),
    );
    const summary = buildElement("summary", {}, "Show as a table");
    figure.append(charts, buildElement("details", {}, summary, renderTable(evidence, [])));
  } else {
    figure.append(renderTable(evidence, evidence.series));
  }
  return figure;
}

const CHART_WIDTH = 300;
const CHART_HEIGHT = 120;

/**
 * Renders one numeric column as a bar chart, with the first column on the x axis.
 * @param {ChartSeries} series
 * @param {EvidenceChart} chart
 */
function renderTimeSeries(series, { x_axis_name: xAxis, labels }) {
  const { name, unit, values } = series;
  const max = scaleMax(values, unit);
  const left = 4;
  const right = CHART_WIDTH - 4;
  const upper = 22;
  const lower = CHART_HEIGHT - 18;
  const step = (right - left) / labels.length;
  /** @param {number} value */
  const y = (value) => lower - ((lower - upper) * value) / max;

  const title = `${name}${unit ? `, ${unit}` : ""}`;
  const svg = createSvgElement("svg", {
    viewBox: `0 0 ${CHART_WIDTH} ${CHART_HEIGHT}`,
    role: "img",
    "aria-label": `${title}, by ${xAxis}: see the table`,
  });
  svg.append(createSvgElement("line", { class: "axis", x1: left, x2: right, y1: lower + 0.5, y2: lower + 0.5 }));

  const skip = Math.ceil(labels.length / 10);
  values.forEach((value, at) => {
    const middle = left + (at + 0.5) * step;
    if (value !== null) {
      const height = Math.max(lower - y(value), value === 0 ? 0 : 1);
      svg.append(
        createSvgElement("rect", {
          class: "bar",
          x: middle - step * 0.36,
          width: step * 0.72,
          y: lower - height,
          height,
        }),
      );
    }
    const label = value === null ? "\u2013" : formatCompact(value);
    if (at % skip === 0) {
      svg.append(
        createSvgElement(
          "text",
          { class: value === null ? "none" : "value", x: middle, y: (value === null ? lower : y(value)) - 4 },
          label,
        ),
      );
      svg.append(createSvgElement("text", { class: "tick", x: middle, y: CHART_HEIGHT - 4 }, labels[at]));
    }
  });
  return buildElement("div", { class: "one" }, buildElement("h4", {}, title), svg);
}

/**
 * Renders the data of a chart as a table that scrolls, also by keyboard. The cells of `series` have bars.
 * @param {EvidenceChart} evidence
 * @param {ChartSeries[]} series
 */
function renderTable({ title, table: { header, rows } }, series) {
  const column = new Map(series.map((item) => [header.indexOf(item.name, 1), item]));
  const max = new Map(series.map((item) => [item, scaleMax(valuesInUnit(series, item.unit), item.unit)]));
  /**
   * @param {number} row
   * @param {number} at
   */
  const cell = (row, at) => {
    const td = buildElement("td", {}, rows[row][at]);
    const item = column.get(at);
    if (item) td.append(renderInlineBar((item.values[row] ?? 0) / max.get(item)));
    return td;
  };

  const head = buildElement(
    "tr",
    {},
    header.map((text) => buildElement("th", { scope: "col" }, text)),
  );
  const body = rows.map(([label], row) =>
    buildElement(
      "tr",
      {},
      buildElement("th", { scope: "row" }, label),
      header.slice(1).map((_, at) => cell(row, at + 1)),
    ),
  );
  const table = buildElement("table", { class: series.length > 0 && "barred" });
  table.append(buildElement("thead", {}, head), buildElement("tbody", {}, body));
  return buildElement("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": title }, table);
}

/**
 * Returns all values in one unit. They share a scale so that columns can be compared.
 * @param {ChartSeries[]} series
 * @param {string} unit
 */
const valuesInUnit = (series, unit) => series.filter((item) => item.unit === unit).flatMap((item) => item.values);

/** @param {number} fraction */
function renderInlineBar(fraction) {
  const svg = createSvgElement("svg", {
    class: "inline",
    viewBox: "0 0 100 6",
    preserveAspectRatio: "none",
    "aria-hidden": "true",
  });
  svg.append(
    createSvgElement("rect", { class: "ground", width: 100, height: 6 }),
    createSvgElement("rect", { class: "bar", width: Math.max(0, Math.min(100, 100 * fraction)), height: 6 }),
  );
  return svg;
}

/**
 * Renders predictions against measurements, with a section per claim and a row per variant. `studentPredictions` holds
 * `{ claim, variant, value }` objects.
 * @param {CheckedClaim[]} all
 * @param {VariantRunView[]} variants
 * @param {Prediction[]} [studentPredictions]
 */
export function renderClaims(all, variants, studentPredictions = []) {
  const names = [...new Set(all.map(({ name }) => name))];
  const block = buildElement("div", { class: "claims" }, renderClaimsLegend(studentPredictions.length > 0));
  for (const name of names) {
    const group = all.filter((claim) => claim.name === name);
    const unit = group[0].unit;
    const predictions = studentPredictions.filter(({ claim }) => claim === name);
    const max = scaleMax(
      [
        ...group.flatMap(({ predicted, tolerance, measured }) => [predicted + tolerance, measured]),
        ...predictions.map(({ value }) => value),
      ],
      unit,
    );
    const lines = variants.flatMap((variant) =>
      group
        .filter((claim) => claim.variant === variant.name)
        .map((claim) =>
          renderClaimRow(
            claim,
            variant,
            max,
            predictions.find((item) => item.variant === variant.name),
          ),
        ),
    );
    block.append(
      buildElement("section", { class: "claim" }, buildElement("h4", {}, group[0].statement ?? name), lines),
    );
  }
  return block;
}

/** @param {boolean} hasStudentPredictions */
function renderClaimsLegend(hasStudentPredictions) {
  /** @param {...SVGElement} content */
  const symbol = (...content) =>
    createSvgElement("svg", { class: "sign", viewBox: "0 0 24 14", "aria-hidden": "true" }, ...content);
  const items = [
    [
      symbol(
        createSvgElement("rect", { class: "band", width: 24, height: 14 }),
        createSvgElement("line", { class: "predicted", x1: 12, x2: 12, y1: 0, y2: 14 }),
      ),
      "predicted from the parameters, with tolerance",
    ],
    [symbol(createSvgElement("rect", { class: "bar", y: 4, width: 24, height: 6 })), "measured"],
  ];
  if (hasStudentPredictions) {
    items.push([symbol(createSvgElement("path", { class: "own", d: "M12 1 18 7 12 13 6 7z" })), "your prediction"]);
  }
  return buildElement(
    "ul",
    { class: "legend" },
    items.map(([svg, text]) => buildElement("li", {}, svg, ` ${text}`)),
  );
}

/**
 * @param {CheckedClaim} claim
 * @param {VariantRunView} variant
 * @param {number} max
 * @param {Prediction | undefined} prediction
 */
function renderClaimRow(claim, variant, max, prediction) {
  const { statement, predicted, measured, tolerance, unit, holds, rationale: explanation } = claim;
  /** @param {number} value */
  const format = (value) => (statement ? (value ? "yes" : "no") : formatQuantity(value, unit));
  /** @param {number} value */
  const x = (value) => (CHART_WIDTH * Math.min(Math.max(value, 0), max)) / max;

  const svg = createSvgElement("svg", { viewBox: `-6 0 ${CHART_WIDTH + 12} 20`, "aria-hidden": "true" });
  const from = x(predicted - tolerance);
  const until = x(predicted + tolerance);
  svg.append(createSvgElement("rect", { class: "ground", width: CHART_WIDTH, y: 7, height: 6 }));
  svg.append(createSvgElement("rect", { class: "band", x: from, width: Math.max(until - from, 1), y: 1, height: 18 }));
  if (measured !== null) {
    svg.append(createSvgElement("rect", { class: "bar", width: Math.max(x(measured), 1), y: 7, height: 6 }));
  }
  svg.append(createSvgElement("line", { class: "predicted", x1: x(predicted), x2: x(predicted), y1: 1, y2: 19 }));
  if (prediction) {
    svg.append(
      createSvgElement("path", {
        class: "own",
        transform: `translate(${x(prediction.value)} 10)`,
        d: "M0 -7 6 0 0 7 -6 0z",
      }),
    );
  }

  const found = measured === null ? "nothing was measured" : `measured ${format(measured)}`;
  const text = `predicted ${format(predicted)}, ${found}${prediction ? `, you predicted ${formatQuantity(prediction.value, unit)}` : ""}`;
  const verdict = buildElement("b", { class: holds ? "good" : "bad" }, holds ? "holds" : "does not hold");
  return buildElement(
    "div",
    { class: `variant${variant.naive ? " naive" : ""}` },
    buildElement("p", {}, buildElement("b", {}, variant.name), `: ${text} \u2013 `, verdict),
    svg,
    buildElement("p", { class: "faint" }, explanation),
  );
}
