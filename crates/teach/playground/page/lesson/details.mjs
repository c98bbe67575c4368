// What a reader may look up beside the story: the background and evidence before the run, and the claims after it.
import { renderCommand } from "#lesson/sliders.mjs";
import { renderBullets, renderParagraphs } from "#lesson/text.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { CheckedClaim, EvidenceTable, LessonResponse, ResultsResponse } from "#json" */
/** @import { Slide } from "#slides/types.d.ts" */

/** A dialog that covers the story. */
export class DetailsDialog {
  element = buildElement("dialog", { class: "details", "aria-labelledby": "details-title", closedby: "any" });

  /**
   * Shows what a student needs in order to answer.
   * @param {LessonResponse} lesson
   * @param {Slide[]} introduction
   */
  openBackground({ background, evidence }, introduction) {
    const narration = introduction.map(({ heading, text }) =>
      buildElement("p", {}, buildElement("b", {}, `${heading}. `), text),
    );
    this.#open("Background and evidence", [
      ...narration,
      ...renderParagraphs(background),
      ...evidence.map(renderTable),
    ]);
  }

  /**
   * Shows how the conclusion is tested.
   * @param {ResultsResponse} results
   */
  openClaims(results) {
    const { claims, variants, assumptions, modelled, presentation, seed, target, digest } = results;
    const holding = claims.filter(({ holds }) => holds).length;
    const sections = variants.map(({ name, description, evidence }) =>
      buildElement(
        "section",
        {},
        buildElement("h3", {}, `${name}: ${description}`),
        renderClaims(claims.filter(({ variant }) => variant === name)),
        evidence.length
          ? buildElement("details", {}, buildElement("summary", {}, "Evidence"), evidence.map(renderTable))
          : null,
      ),
    );

    this.#open("Claims and evidence", [
      ...renderParagraphs([
        `A claim compares a prediction from theory with the run's measurement. ${holding} of ${claims.length} claims hold.`,
        ...presentation.notices,
      ]),
      ...sections,
      buildElement("h3", {}, "Assumptions"),
      renderBullets(assumptions),
      buildElement("h3", {}, "Modelled rather than executed"),
      renderBullets(modelled),
      buildElement("p", {}, "In a terminal: ", renderCommand(results)),
      buildElement("p", {}, `Seed ${seed}, target ${target}, digest `, buildElement("code", {}, digest), "."),
    ]);
  }

  /**
   * @param {string} title
   * @param {HTMLElement[]} content
   */
  #open(title, content) {
    const close = buildElement("button", { type: "button", onclick: () => this.element.close() }, "Close");
    const heading = buildElement("h2", { id: "details-title" }, title);
    this.element.replaceChildren(buildElement("div", { class: "details-head" }, heading, close), ...content);
    this.element.showModal();
  }
}

/** @param {CheckedClaim[]} claims */
function renderClaims(claims) {
  if (!claims.length) return null;
  const header = ["claim", "predicted", "measured", "tolerance", "holds", "reason for the prediction"];
  return renderTable({ title: "Claims", header, rows: claims.map(toRow) });
}

/**
 * A claim with a statement is true or false, where 0 means false, and has no tolerance.
 * @param {CheckedClaim} claim
 */
function toRow({ name, statement, predicted, measured, tolerance, unit, holds, rationale }) {
  /** @param {number} value */
  const format = (value) => {
    if (statement) return value === 0 ? "no" : "yes";
    const number = value.toLocaleString("en-US", { maximumFractionDigits: Math.abs(value) < 10 ? 2 : 1 });
    return `${number}\u00a0${unit}`.trim();
  };
  return [
    statement ?? name,
    format(predicted),
    measured === null ? "none" : format(measured),
    statement ? "" : format(tolerance),
    holds ? "yes" : "NO",
    rationale,
  ];
}

/** @param {EvidenceTable} table */
function renderTable({ title, header, rows }) {
  const headerCells = header.map((name) => buildElement(name ? "th" : "td", {}, name));
  /** @param {string[]} cells */
  const renderRow = (cells) =>
    buildElement(
      "tr",
      {},
      cells.map((cell) => buildElement("td", {}, cell)),
    );

  const table = buildElement(
    "table",
    {},
    buildElement("caption", {}, title),
    buildElement("thead", {}, buildElement("tr", {}, headerCells)),
    buildElement("tbody", {}, rows.map(renderRow)),
  );
  return buildElement("div", { class: "table", role: "group", "aria-label": title, tabindex: 0 }, table);
}
