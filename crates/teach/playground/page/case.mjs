// The page of a diagnostic case. The student gathers evidence within a time budget, names the cause, and runs a fix.
// Progress is stored in the URL, and the engine reveals only the results of steps that the student has taken.

import { renderRequestChart } from "#report/request_chart.mjs";
import { createElement } from "#viewer/elements.mjs";
import { CHOICE_LETTERS, renderBullets, renderParagraphs, renderRequestChartHelp } from "./lesson_text.mjs";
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
  const clock = createElement(
    "p",
    { className: "clock", role: "status" },
    isOpen ? `${left} of ${caseData.minutes} minutes left.` : `${caseData.used} of ${caseData.minutes} minutes used.`,
  );
  const inquiries = caseData.inquiries.map((inquiry, at) =>
    renderInquiry(inquiry, at + 1, { progress, left, isOpen, step: advance }),
  );

  main.replaceChildren(
    createElement("h2", { textContent: caseData.title }),
    createElement(
      "section",
      { className: "text" },
      ...renderParagraphs(caseData.situation),
      createElement("p", { className: "symptom", textContent: caseData.symptom }),
    ),
    createElement(
      "section",
      {},
      createElement("h3", { textContent: "Evidence you can request" }),
      clock,
      createElement("ol", { className: "inquiries" }, ...inquiries),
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
      createElement(
        "section",
        { className: "moral text" },
        createElement("h3", { textContent: "Key points" }),
        ...renderParagraphs(caseData.outcome.takeaway),
      ),
      createElement(
        "p",
        {},
        createElement("a", {
          href: toCaseHash({ case: caseData.name, seed: progress.seed }),
          textContent: "Start again",
        }),
      ),
    );
  }

  main.append(
    createElement(
      "p",
      { className: "faint" },
      "On the command line: ",
      createElement("code", { textContent: caseData.command }),
      `. Seed ${caseData.seed}, target ${caseData.target}`,
      ...(caseData.outcome ? [", digest ", createElement("code", { textContent: caseData.outcome.digest })] : []),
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
  const item = createElement("li", {}, createElement("span", { textContent: question }));
  if (finding !== null) {
    item.append(createElement("p", { className: "finds", id: `finds-${number}`, tabIndex: -1, textContent: finding }));
    return item;
  }

  const cost = `${minutes} minutes`;
  if (!isOpen) return item;
  const button = createElement("button", { type: "button", textContent: `Request: ${cost}`, disabled: minutes > left });
  button.setAttribute("aria-label", `Request (${cost}): ${question}`);
  button.onclick = () =>
    advance({ ...progress, requested_evidence: [...progress.requested_evidence, number] }, `finds-${number}`);
  item.append(" ", button);
  if (minutes > left) item.append(createElement("span", { className: "faint", textContent: " not enough time left" }));
  return item;
}

/** @param {CaseResponse["requests"]} requests */
function renderRequestSection({ spans, until_us }) {
  return createElement(
    "section",
    {},
    createElement("h3", { textContent: "Trace one request" }),
    renderRequestChartHelp(),
    renderRequestChart(
      { name: "This case", description: "what each request was doing, and for how long", spans },
      until_us,
    ),
  );
}

/**
 * Renders the possible causes as a read-only list, shown until some evidence has been requested.
 * @param {string[]} causes
 */
function renderPossibleCauses(causes) {
  return createElement(
    "section",
    { id: "cause" },
    createElement("h3", { textContent: "What is the cause?" }),
    renderBullets(causes),
    createElement("p", { className: "note", textContent: "Request some evidence before you name the cause." }),
  );
}

/**
 * Renders a multiple-choice decision: a form or, once answered, the verdict.
 * @param {Decision} decision
 */
function renderDecision({ id, title, prompt, choices, verdict, ran: result, button, decide }) {
  const heading = createElement("h3", { textContent: title });
  const question = prompt ? [createElement("p", { className: "text", textContent: prompt })] : [];
  if (verdict) {
    const text = `${verdict.chosen}: ${verdict.is_correct ? "correct." : `incorrect. The answer is ${verdict.solution}.`}`;
    const lines = choices.map((text, at) => `${CHOICE_LETTERS[at]}) ${text}`);
    const section = createElement(
      "section",
      { id, tabIndex: -1 },
      heading,
      ...question,
      renderBullets(lines),
      createElement(
        "div",
        { className: `marked${verdict.is_correct ? " right" : ""}` },
        createElement("p", {}, createElement("b", { textContent: `You chose ${text}` })),
        createElement("p", { textContent: `${verdict.chosen}) ${verdict.explanation}` }),
        ...(result ? [createElement("p", { textContent: result })] : []),
      ),
    );
    section.setAttribute("aria-label", title);
    return section;
  }

  const inputs = choices.map((_, at) => createElement("input", { type: "radio", name: id, value: CHOICE_LETTERS[at] }));
  const lines = choices.map((text, at) =>
    createElement(
      "label",
      { className: "choice" },
      inputs[at],
      createElement("span", { textContent: `${CHOICE_LETTERS[at]}) ${text}` }),
    ),
  );
  const errorNote = createElement("p", {
    className: "note bad",
    role: "alert",
    hidden: true,
    textContent: "Choose one first.",
  });
  const form = createElement(
    "form",
    { id, className: "predict", tabIndex: -1, noValidate: true },
    heading,
    ...question,
    createElement("fieldset", {}, createElement("legend", { textContent: "Choose one" }), ...lines),
    createElement("p", { className: "row go" }, createElement("button", { type: "submit", textContent: button })),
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
