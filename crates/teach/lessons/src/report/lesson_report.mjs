// Entry point of a lesson's HTML report: decodes the embedded data and draws the charts.

import { renderClaims, renderEvidenceChart } from "#report/evidence_charts.mjs";
import { renderRequestChart } from "#report/request_chart.mjs";
import { inflate } from "#viewer/decode.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { LessonRunsView } from "#json" */

async function start() {
  /** @type {LessonRunsView} */
  const report = JSON.parse(await inflate(document.getElementById("data").textContent));
  document.getElementById("claims").replaceChildren(renderClaims(report.claims, report.variants));
  document
    .getElementById("lives")
    .replaceChildren(...report.variants.map((variant) => renderRequestChart(variant, report.until_us)));
  const evidence = report.variants.map(({ name, description, evidence: tables }) =>
    buildElement(
      "details",
      {},
      buildElement("summary", {}, `${name}: ${description}`),
      tables.map(renderEvidenceChart),
    ),
  );
  if (evidence.length > 0) evidence[0].open = true;
  document.getElementById("evidence").replaceChildren(...evidence);
  document.documentElement.dataset.ready = "true";
}

start().catch((error) => {
  const failed = document.getElementById("failed");
  failed.hidden = false;
  failed.textContent = `Cannot draw the charts: ${error.message}`;
});
