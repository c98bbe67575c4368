// The headline of the playground: a prediction question or the run's title, and the outcome at the end. It also says what
// can be clicked. It does not narrate the run, because the captions do.
import { choiceLetter } from "#slides/presentation.mjs";
import { summarizeRuns, systemTitle } from "#viewer/cluster_scene.mjs";
import { buildElement } from "#viewer/elements.mjs";

/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { View } from "#viewer/view.mjs" */

/**
 * Returns whether the prediction question applies: two sales are compared, and a partition starts after `t`.
 * @param {Run[]} runs
 * @param {number} t
 */
export const canAsk = (runs, t) =>
  runs.length === 2 &&
  runs.every(({ scene }) => scene.featured) &&
  runs[0].faults.some(({ is_partition: isPartition, from }) => isPartition && from > t);

/**
 * Fills `container` with the headline, which follows the time of `view`. If `onGuess` is given, the headline asks for a
 * prediction until time moves. Returns the commands of the choices by their keys.
 * @param {HTMLElement} container
 * @param {{ title: string, runs: Run[], view: View, endTime: number, onGuess: (() => void) | null }} options
 */
export function renderHeadline(container, { title, runs, view, endTime, onGuess }) {
  const heading = buildElement("h1");
  const vote = buildElement("div", { class: "vote", role: "group", "aria-label": "Your prediction" });
  const invitation = buildElement("p", { class: "invitation" }, describeActions(runs[0]));
  container.replaceChildren(heading, buildElement("div", { class: "prompts" }, vote, invitation));

  const choices = onGuess ? [...runs.map(systemTitle), "Both", "Neither"] : [];
  /** @type {string | null} */
  let guess = null;
  const buttons = choices.map((choice, index) => {
    const onclick = () => {
      guess = choice;
      onGuess();
    };
    return buildElement(
      "button",
      { type: "button", onclick },
      buildElement("b", {}, choiceLetter(index)),
      ` ${choice}`,
    );
  });

  const update = () => {
    const isFinished = view.t >= Math.min(endTime, view.end);
    const topic = onGuess ? questionAt(runs[0], view.t) : title;
    heading.textContent = isFinished ? summarizeRuns(title, runs) : topic;

    const grade = isFinished ? ` That was ${guess === findAnswer(runs) ? "correct" : "incorrect"}.` : "";
    vote.textContent = guess && `You predicted: ${guess}.${grade}`;
  };
  view.onChange((changed) => (changed.includes("t") || changed.includes("playing")) && update());
  update();

  if (onGuess) heading.prepend("The network is about to be partitioned. ");
  vote.append(...buttons);
  return Object.fromEntries(
    buttons.map((button, index) => [choiceLetter(index).toLowerCase(), () => button.isConnected && button.click()]),
  );
}

/** @type {(run: Run, t: number) => string} */
function questionAt({ faults, scene }, t) {
  if (faults.some(({ until }) => until > t)) return "Which system will sell a seat twice?";
  return `The partition has healed. Who has seat ${scene.featured.purchases[0].seat}?`;
}

/**
 * Returns the correct choice.
 * @param {Run[]} runs
 */
function findAnswer(runs) {
  const doubleSellers = runs.filter(({ scene }) => scene.sale.doubleSales.length > 0);
  if (doubleSellers.length === 1) return systemTitle(doubleSellers[0]);
  return doubleSellers.length ? "Both" : "Neither";
}

/** @param {Run} run */
function describeActions({ scene }) {
  const verb = matchMedia("(pointer: coarse)").matches ? "Tap" : "Click";
  const targets = scene.featured ? "a server, link, partition or customer" : "a server, link or partition";
  return `${verb} ${targets}.`;
}
