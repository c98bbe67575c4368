// The headline of a sale. It shows a prediction question before playback, the active faults during playback, and the
// outcome at the end. All text is derived from the displayed runs, so it stays correct after a fork.
import { networkClaims, renderClaim, stoppedNodeClaims } from "#viewer/captions.mjs";
import { clusterAt, summarizeRuns, systemTitle } from "#viewer/cluster_scene.mjs";
import { buildElement } from "#viewer/elements.mjs";
import { capitalizeSentence, formatList } from "#viewer/format.mjs";

/** @import { Run } from "#viewer/types/model.d.ts" */

/**
 * Returns whether the prediction question applies: two sales are compared, and a partition starts after `t`.
 * @param {Run[]} runs
 * @param {number} t
 */
const canAsk = (runs, t) =>
  runs.length === 2 &&
  runs.every(({ scene }) => scene.featured) &&
  runs[0].faults.some(({ is_partition: isPartition, from }) => isPartition && from > t);

/**
 * The headline above the cluster diagrams. If the scenario is not a sale, the headline shows its title until the end.
 * `onGuess()` is called when the user makes a prediction.
 */
export class Headline {
  /** @param {() => void} onGuess */
  constructor(onGuess) {
    this.onGuess = onGuess;
    this.text = buildElement("h1");
    this.choices = buildElement("div", { class: "vote", role: "group", "aria-label": "Your prediction" });
    this.container = buildElement("div", {}, this.text, this.choices);
    /** @type {Run[]} */
    this.runs = [];
  }

  /**
   * Shows the headline for new runs, with the prediction question if `isAsking` is set and the question applies.
   * @param {Run[]} runs
   * @param {string} title
   * @param {{ endTime: number, t: number, isAsking: boolean }} options
   */
  show(runs, title, { endTime, t, isAsking }) {
    const options = [...runs.map(systemTitle), "Both", "Neither"];
    this.runs = runs;
    this.title = title;
    this.endTime = endTime;
    this.options = options;
    /** @type {number | null} */
    this.guess = null;
    this.isAsking = isAsking && canAsk(runs, t);
    this.invitation = buyingInstructions(runs[0]);

    this.choices.replaceChildren(
      ...(this.isAsking
        ? options.map((text, index) =>
            buildElement(
              "button",
              { type: "button", onclick: () => this.choose(index) },
              buildElement("kbd", {}, String(index + 1)),
              ` ${text}`,
            ),
          )
        : []),
    );
    this.follow(t);
  }

  /** @param {number} index */
  choose(index) {
    if (!this.isAsking || !this.options[index]) return;
    this.guess = index;
    this.isAsking = false;
    this.onGuess();
  }

  /**
   * Dismisses the question when the user starts playback without answering.
   * @param {number} t
   */
  skip(t) {
    if (!this.isAsking) return;
    this.isAsking = false;
    this.follow(t);
  }

  /** @param {number} t */
  follow(t) {
    const isFinished = t >= this.endTime;
    if (this.isAsking) {
      this.setText(this.text, "The network is about to be partitioned. Which system will sell a seat twice?");
      return;
    }

    const isSale = this.runs.every(({ scene }) => scene.featured);
    if (isFinished) this.setText(this.text, summarizeRuns(this.title, this.runs));
    else this.setText(this.text, isSale ? describeFaultsAt(this.runs, t) : this.title);
    this.setText(this.choices, `${this.describeGuess(isFinished)}${isFinished ? "" : this.invitation}`);
  }

  /**
   * Returns the user's prediction and, once playback has finished, whether it was correct.
   * @param {boolean} isFinished
   */
  describeGuess(isFinished) {
    if (this.guess === null) return "";
    const soldTwice = this.runs.map(({ scene }) => scene.sale.doubleSales.length > 0);
    const correct = soldTwice.every(Boolean) ? 2 : soldTwice.some(Boolean) ? soldTwice.indexOf(true) : 3;
    return `You predicted: ${this.options[this.guess]}.${isFinished ? ` That was ${this.guess === correct ? "correct" : "incorrect"}.` : ""} `;
  }

  /**
   * @param {HTMLElement} element
   * @param {string} text
   */
  setText(element, text) {
    if (element.textContent !== text) element.textContent = text;
  }
}

/**
 * Returns instructions for buying a seat, either by clicking a customer or by pressing a site's initial letter.
 * @param {Run} run
 */
function buyingInstructions({ scene, sites }) {
  const letters = sites.filter(({ clients }) => clients.length).map(({ name }) => name[0].toUpperCase());
  const instruction = matchMedia("(pointer: coarse)").matches
    ? "Tap a customer"
    : `Click a customer, or press ${letters.join(" or ")}`;
  return scene.featured ? `Want a seat yourself? ${instruction}.` : "";
}

/**
 * Returns a sentence if both of two systems have two leaders at time `t`.
 * @param {Run[]} runs
 * @param {number} t
 */
function describeLeadersAt(runs, t) {
  /** @param {Run} run */
  const hasTwoLeaders = (run) => {
    const states = [...clusterAt(run, t).states.values()];
    return states.filter(({ leaderFraction, stop }) => leaderFraction === 1 && !stop).length === 2;
  };
  return runs.length === 2 && runs.every(hasTwoLeaders) ? ["Both systems have two leaders."] : [];
}

/**
 * Returns a short description of the faults that are active at time `t`. A fault on a role can affect a different node
 * in each run, so only sentences that hold for all runs are used.
 * @param {Run[]} runs
 * @param {number} t
 */
function describeFaultsAt(runs, t) {
  const [first, ...others] = runs
    .map((run) => clusterAt(run, t))
    .map((cluster) =>
      [...networkClaims(cluster), ...stoppedNodeClaims(cluster)].map((claim) => renderClaim(claim, cluster.run).text),
    );
  const common = first.filter((text) => others.every((texts) => texts.includes(text)));
  if (common.length) return [...common, ...describeLeadersAt(runs, t)].join(" ");

  const [{ faults, sites, scene }] = runs;
  const active = faults.filter(({ from, until }) => from <= t && t < until);
  if (active.length) {
    return `${active.length > 1 ? "Active faults" : "Active fault"}: ${formatList(active.map(({ name }) => name))}.`;
  }
  if (faults.length && faults.every(({ until }) => until <= t)) {
    return `All faults have ended. Who has seat ${scene.featured.purchases[0].seat}?`;
  }
  const sellers = sites.filter(({ clients }) => clients.length).map(({ name }) => name);
  return `${capitalizeSentence(formatList(sellers))} ${sellers.length > 1 ? "sell the same" : "sells"} seats.`;
}
