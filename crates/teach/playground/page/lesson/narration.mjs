// The text of a slide and of the takeaway.
import { attachUnits, renderParagraphs } from "#lesson/text.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { RelatedLesson, ResultsResponse } from "#json" */
/** @import { StorySite } from "#lesson/types.d.ts" */
/** @import { Slide } from "#slides/types.d.ts" */

/**
 * Renders the heading, the answer if the heading is a question, and the narration.
 * @param {Slide} slide
 */
export function renderNarration({ heading, question, text }) {
  const narration = buildElement("p", {}, attachUnits(text));
  if (!question) return [buildElement("h2", {}, attachUnits(heading)), narration];

  const answer = buildElement("h2", {}, attachUnits(`Answer: ${question.choices[question.answer]}`));
  return [buildElement("p", { class: "prompt" }, attachUnits(heading)), answer, narration];
}

/**
 * Renders the takeaway and the related lessons. Without a `site`, those are named instead of linked.
 * @param {ResultsResponse} results
 * @param {StorySite | undefined} site
 */
export function renderTakeaway({ takeaway, see_also: related }, site) {
  const elements = [buildElement("h2", {}, "Takeaway"), ...renderParagraphs(takeaway)];
  if (!related.length) return elements;

  /** @param {RelatedLesson} link */
  const renderItem = ({ lesson, topic }) => {
    if (site) return buildElement("li", {}, buildElement("a", { href: site.linkTo(lesson) }, topic));
    return buildElement("li", {}, `${topic} (`, buildElement("code", {}, lesson), ")");
  };
  const list = buildElement("ul", {}, related.map(renderItem));
  return [...elements, buildElement("div", { class: "related" }, buildElement("b", {}, "Related lessons"), list)];
}
