// The page of a diagnostic case. The student gathers evidence within a time budget, names the cause, and runs a fix.
// Progress is stored in the URL, and the engine reveals only the results of steps that the student has taken.

import { renderBullets, renderChoice, renderParagraphs } from "#lesson/text.mjs";
import { choiceLetter } from "#slides/presentation.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { decodeRequests, renderWaterfall } from "#viewer/waterfall.mjs";
import { toCaseHash } from "./lesson_url.mjs";

/** @import { CaseResponse, InquiryView } from "#json" */
/** @import { CaseProgress } from "./types/engine.d.ts" */
/** @import { AdvanceCase, Decision } from "./types/page.d.ts" */

/**
 * Renders a case at its current progress. `advance(progress, focusId)` loads and renders the next step.
 * @param {HTMLElement} main
 * @param {CaseProgress} progress
 * @param {CaseResponse} caseData
 * @param {AdvanceCase} advance
 */
export function renderCase(main, progress, caseData, advance) {
  document.title = `${caseData.title}: a case`;
  const left = caseData.minutes - caseData.used;
  const isOpen = caseData.cause === null;
  const clock = buildElement(
    "p",
    { class: "clock", role: "status" },
    isOpen ? `${left} of ${caseData.minutes} minutes left.` : `${caseData.used} of ${caseData.minutes} minutes used.`,
  );
  const inquiries = caseData.inquiries.map((inquiry, at) =>
    renderInquiry(inquiry, at + 1, { progress, left, isOpen, step: advance }),
  );

  main.replaceChildren(
    buildElement("h2", {}, caseData.title),
    buildElement(
      "section",
      { class: "text" },
      renderParagraphs(caseData.situation),
      buildElement("p", { class: "symptom" }, caseData.symptom),
    ),
    buildElement(
      "section",
      {},
      buildElement("h3", {}, "Evidence you can request"),
      clock,
      buildElement("ol", { class: "inquiries" }, inquiries),
    ),
  );
  if (caseData.requests) main.append(renderRequestSection(caseData.requests));

  main.append(
    caseData.used === 0
      ? renderPossibleCauses(caseData.causes)
      : renderDecision({
          id: "cause",
          title: "What is the cause?",
          choices: caseData.causes,
          verdict: caseData.cause,
          button: "This is the cause",
          decide: (cause) => advance({ ...progress, cause }, "cause"),
        }),
  );
  if (caseData.fix) {
    main.append(
      renderDecision({
        id: "fix",
        title: "How do you fix it?",
        prompt: caseData.fix.prompt,
        choices: caseData.fix.choices,
        verdict: caseData.outcome?.verdict,
        ran: caseData.outcome?.ran,
        button: "Apply the fix and run",
        decide: (fix) => advance({ ...progress, fix: fix }, "fix"),
      }),
    );
  }
  if (caseData.outcome) {
    main.append(
      buildElement(
        "section",
        { class: "moral text" },
        buildElement("h3", {}, "Key points"),
        renderParagraphs(caseData.outcome.takeaway),
      ),
      buildElement(
        "p",
        {},
        buildElement("a", { href: toCaseHash({ case: caseData.name, seed: progress.seed }) }, "Start again"),
      ),
    );
  }

  main.append(
    buildElement(
      "p",
      { class: "faint" },
      "On the command line: ",
      buildElement("code", {}, caseData.command),
      `. Seed ${caseData.seed}, target ${caseData.target}`,
      caseData.outcome ? [", digest ", buildElement("code", {}, caseData.outcome.digest)] : [],
      ".",
    ),
  );
}

/**
 * Renders one inquiry. Shows its finding if it has been requested, and otherwise a button with its cost in minutes.
 * @param {InquiryView} view
 * @param {number} number
 * @param {{ progress: CaseProgress, left: number, isOpen: boolean, step: AdvanceCase }} context
 */
function renderInquiry(
  { prompt: question, minutes, finds: finding },
  number,
  { progress, left, isOpen, step: advance },
) {
  const item = buildElement("li", {}, buildElement("span", {}, question));
  if (finding !== null) {
    item.append(buildElement("p", { class: "finds", id: `finds-${number}`, tabindex: -1 }, finding));
    return item;
  }

  const cost = `${minutes} minutes`;
  if (!isOpen) return item;
  const button = buildElement("button", { type: "button", disabled: minutes > left }, `Request: ${cost}`);
  button.setAttribute("aria-label", `Request (${cost}): ${question}`);
  button.onclick = () =>
    advance({ ...progress, requested_evidence: [...progress.requested_evidence, number] }, `finds-${number}`);
  item.append(" ", button);
  if (minutes > left) item.append(buildElement("span", { class: "faint" }, " not enough time left"));
  return item;
}

/** @param {CaseResponse["requests"]} requests */
function renderRequestSection(requests) {
  const waterfalls = decodeRequests(requests).map((request) => {
    const name = request.served ? "The median successful request" : "The slowest failed request";
    return buildElement("div", { class: "life" }, renderWaterfall(request, name));
  });
  return buildElement("section", {}, buildElement("h3", {}, "Traced requests"), waterfalls);
}

/**
 * Renders the possible causes as a read-only list, shown until some evidence has been requested.
 * @param {string[]} causes
 */
function renderPossibleCauses(causes) {
  return buildElement(
    "section",
    { id: "cause" },
    buildElement("h3", {}, "What is the cause?"),
    renderBullets(causes),
    buildElement("p", { class: "note" }, "Request some evidence before you name the cause."),
  );
}

/**
 * Renders a multiple-choice decision: a form or, once answered, the verdict.
 * @param {Decision} decision
 */
function renderDecision({ id, title, prompt, choices, verdict, ran: result, button, decide }) {
  const heading = buildElement("h3", {}, title);
  const question = prompt ? buildElement("p", { class: "text" }, prompt) : null;
  if (verdict) {
    const text = `${verdict.chosen}: ${verdict.is_correct ? "correct." : `incorrect. The answer is ${verdict.solution}.`}`;
    const lines = choices.map((text, at) => `${choiceLetter(at)}) ${text}`);
    return buildElement(
      "section",
      { id, tabindex: -1, "aria-label": title },
      heading,
      question,
      renderBullets(lines),
      buildElement(
        "div",
        { class: `marked${verdict.is_correct ? " right" : ""}` },
        buildElement("p", {}, buildElement("b", {}, `You chose ${text}`)),
        buildElement("p", {}, `${verdict.chosen}) ${verdict.explanation}`),
        result ? buildElement("p", {}, result) : null,
      ),
    );
  }

  const lines = choices.map((text, at) => renderChoice(id, text, at));
  const inputs = lines.map((line) => line.querySelector("input"));
  const errorNote = buildElement("p", { class: "note bad", role: "alert", hidden: true }, "Choose one first.");
  const form = buildElement(
    "form",
    { id, class: "predict", tabindex: -1, novalidate: true },
    heading,
    question,
    buildElement("fieldset", {}, buildElement("legend", {}, "Choose one"), lines),
    buildElement("p", { class: "row go" }, buildElement("button", { type: "submit" }, button)),
    errorNote,
  );

  form.onsubmit = (event) => {
    event.preventDefault();
    const chosen = inputs.find(({ checked }) => checked)?.value;
    errorNote.hidden = Boolean(chosen);
    if (chosen) decide(chosen);
    else inputs[0].focus();
  };
  return form;
}
