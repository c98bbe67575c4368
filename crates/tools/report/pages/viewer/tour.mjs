// The guided tour: a short sequence of stops that explains what happened in the runs.

import { summarizeRuns, systemTitle } from "#viewer/cluster_scene.mjs";
import {
  capitalizeSentence,
  formatCheckName,
  formatClientOperation,
  formatCount,
  formatList,
  formatResult,
  formatSeconds,
} from "#viewer/format.mjs";
import { certificateTime } from "#viewer/run_model.mjs";
import { isSold, SALE_WAIT_THRESHOLD_MS } from "#viewer/seat_sale.mjs";

/** @import { Certificate, Violation } from "#json" */
/** @import { Fault, MinorityOutage, Operation, Run, Stall } from "#viewer/types/model.d.ts" */
/** @import { TourStop } from "#viewer/types/timeline.d.ts" */

/** The largest number of purchases at which the tour of a sale stops. */
const MAX_PURCHASE_STOPS = 4;

/**
 * Returns the stops of the tour.
 * @param {Run[]} runs
 * @returns {TourStop[]}
 */
export function buildTour(runs) {
  const fault = mainFault(runs);
  const stops = runs[0].scene?.featured ? saleStops(runs, fault) : checkerStops(runs, fault);
  return stops.map((stop, index) => ({
    ...stop,
    operations: stop.operations ?? [],
    nodes: stop.nodes ?? [],
    number: index + 1,
  }));
}

/**
 * Returns the stops that explain the results of the checks.
 * @param {Run[]} runs
 * @param {Fault | null} fault
 * @returns {Omit<TourStop, "number">[]}
 */
function checkerStops(runs, fault) {
  const unsafeRun = runs.find((run) => run.safetyViolations.length);
  const stops = [
    fault && faultStop(runs, fault),
    ...runs.map(splitBrainStop),
    unsafeRun && conflictStop(unsafeRun),
    unsafeRun && lostWriteStop(unsafeRun),
    ...runs.flatMap((run) => run.stalls.map((span) => stallStop(run, span))),
    ...runs.map((run) => minorityOutageStop(run, runs)),
    ...runs.map((run) => (run === unsafeRun ? null : electionStop(run, fault))),
    fault && recoveryStop(runs, fault),
  ];
  return stops.filter(Boolean);
}

/**
 * Returns the stops that follow the featured seat of a sale, in time order.
 * @param {Run[]} runs
 * @param {Fault | null} fault
 */
function saleStops(runs, fault) {
  const { purchases, until } = runs[0].scene.featured;
  const soldFirst = [...purchases.filter(isSold), ...purchases];
  const ids = [...new Set(soldFirst.map(({ id }) => id))].slice(0, MAX_PURCHASE_STOPS);

  /** @type {(Omit<TourStop, "number"> | null)[]} */
  const stops = [
    fault && faultStop(runs, fault),
    ...ids.map((id) => purchaseStop(runs, id)),
    concurrentLeadersStop(runs),
    { title: "The outcome", text: summarizeRuns("", runs), system: null, ...windowOf(until, purchases) },
  ];
  return stops.filter(Boolean).sort((a, b) => a.t - b.t);
}

/**
 * Returns the stop at which every system has answered a purchase, or has kept its customer waiting.
 * @param {Run[]} allRuns
 * @param {number} id
 * @returns {Omit<TourStop, "number">}
 */
function purchaseStop(allRuns, id) {
  const runs = allRuns.filter(({ byId }) => byId.has(id));
  const purchases = runs.map(({ byId }) => byId.get(id));
  const t = Math.max(
    ...purchases.map(({ status, start, end }) => (status === "ok" ? end : start + SALE_WAIT_THRESHOLD_MS)),
  );

  const [{ clientName, seat }] = purchases;
  const results = purchases.map(
    (purchase, at) => `${systemTitle(runs[at])} gives ${isSold(purchase) ? "a" : "no"} receipt.`,
  );
  return {
    title: `${clientName} wants ${seat}`,
    text: `${clientName} asks for seat ${seat}. ${results.join(" ")}`,
    system: null,
    operations: [id],
    ...windowOf(t, purchases),
  };
}

/**
 * Returns the stop at which the last of the systems first has several leaders, or null if none ever has.
 * @param {Run[]} runs
 * @returns {Omit<TourStop, "number"> | null}
 */
function concurrentLeadersStop(runs) {
  const starts = runs.flatMap(({ overlaps }) => overlaps.slice(0, 1)).map(({ from }) => from);
  if (!starts.length) return null;

  const t = Math.max(...starts);
  const sentences = runs.flatMap((run) => {
    const overlap = run.overlaps.find(({ from, until }) => from <= t && t < until);
    return overlap
      ? [`${systemTitle(run)}: ${formatList(overlap.nodes.map(run.name))} act as ${run.leaderLabel}.`]
      : [];
  });
  return {
    title: "More than one leader",
    text: sentences.join(" "),
    system: null,
    t,
    ...withMargin(Math.min(...starts), t),
  };
}

/**
 * Returns the longest partition or, if there is none, the longest fault.
 * @param {Run[]} runs
 */
function mainFault(runs) {
  const faults = runs[0]?.faults ?? [];
  const partitions = faults.filter((fault) => fault.is_partition && fault.links.length);
  /** @param {Fault[]} list */
  const longest = (list) =>
    list.reduce((best, fault) => (!best || fault.until - fault.from > best.until - best.from ? fault : best), null);
  return longest(partitions) ?? longest(faults);
}

/**
 * @param {number} from
 * @param {number} until
 * @param {number} [fraction]
 */
const withMargin = (from, until, fraction = 0.25) => {
  const margin = Math.max(40, (until - from) * fraction);
  return { from: from - margin, until: until + margin };
};

/**
 * @param {Run[]} runs
 * @param {Fault} fault
 * @returns {Omit<TourStop, "number">}
 */
function faultStop(runs, fault) {
  // A role such as `@leader` can refer to a different node in each system.
  const hosts = runs.flatMap(({ faults, name, system }) =>
    faults[fault.index].host === null
      ? []
      : [`${name(faults[fault.index].host)}${runs.length > 1 ? ` in ${system}` : ""}`],
  );
  const host = hosts.length ? ` (${fault.target} is ${formatList(hosts)})` : "";
  const more = runs[0].faults.length - 1;
  const others = more ? ` It is the longest of ${runs[0].faults.length} faults.` : "";
  const same = runs.length > 1 ? " Every system gets the same faults and the same clients." : "";
  return {
    title: fault.is_partition ? "The partition" : "The fault",
    text: `${capitalizeSentence(fault.text)}${host}.${others}${same}`,
    system: null,
    t: fault.from,
    ...withMargin(fault.from, fault.until, 0.15),
  };
}

/** @param {Run} run */
function splitBrainStop(run) {
  if (!run.splitBrains.length) return null;
  const overlap = run.splitBrains.reduce((best, span) =>
    span.until - span.from > best.until - best.from ? span : best,
  );
  return {
    title: "Split-brain",
    text:
      `From ${formatSeconds(overlap.from)} to ${formatSeconds(overlap.until)}, ${formatList(overlap.nodes.map(run.name))} act as ${run.leaderLabel} for ` +
      "the same keys, and each has acknowledged a write without knowing of the other's. In the timeline, a red bar joins them.",
    system: run.index,
    t: overlap.from,
    ...withMargin(overlap.from, overlap.until, 0.15),
    nodes: overlap.nodes,
  };
}

/**
 * Returns the stop for the highest-ranked safety violation other than a lost write.
 * @param {Run} run
 */
function conflictStop(run) {
  const found = run.outcome.violations
    .map((violation, at) => ({ ...violation, safe: !run.safetyChecks[at] }))
    .filter(({ safe, check }) => !safe && check !== "lost_write")
    .sort((a, b) => rankOf(a.check) - rankOf(b.check))[0];
  if (!found) return null;
  const { certificate, check } = found;
  const operations = operationsOf(run, certificate);
  const split = check === "split_brain";
  return {
    title: split ? "Conflicting operations" : `The violation: ${formatCheckName(check)}`,
    text: `${capitalizeSentence(certificate.explanation.replace(/\.$/, ""))}.${split ? " A line joins the two acknowledgements." : ""}`,
    system: run.index,
    ...windowOf(certificateTime(run, certificate), operations),
    operations: certificate.operations ?? [],
    nodes: certificate.nodes ?? [],
  };
}

const CHECK_PRIORITY = ["split_brain", "linearizability"];
/** @param {string} check */
const rankOf = (check) => (CHECK_PRIORITY.includes(check) ? CHECK_PRIORITY.indexOf(check) : CHECK_PRIORITY.length);
/**
 * @param {Run} run
 * @param {Certificate} certificate
 */
const operationsOf = (run, certificate) => (certificate.operations ?? []).map((id) => run.byId.get(id)).filter(Boolean);

/**
 * Returns the time `t` and a time range that contains it and `operations`.
 * @param {number} t
 * @param {Operation[]} operations
 */
function windowOf(t, operations) {
  const times = operations.flatMap(({ start, end }) => [start, end]).concat(t);
  const first = times.reduce((a, b) => Math.min(a, b));
  const last = times.reduce((a, b) => Math.max(a, b));
  return { t, ...withMargin(first, last, 0.35) };
}

/**
 * Returns the tour stop for a lost write. If several writes were lost, picks the one whose loss showed up soonest.
 * @param {Run} run
 */
function lostWriteStop(run) {
  const lost = run.outcome.violations.filter(({ check }) => check === "lost_write");
  if (!lost.length) return null;
  /** @param {Violation} violation */
  const span = ({ certificate }) => {
    const [write, witness] = operationsOf(run, certificate);
    return witness.end - write.start;
  };
  const { certificate } = lost.reduce((best, found) => (span(found) < span(best) ? found : best));
  const operations = operationsOf(run, certificate);
  return {
    title: "A lost write",
    text: `${capitalizeSentence(certificate.explanation)}.${lost.length > 1 ? ` In total, ${formatCount(lost.length, "acknowledged write")} were lost.` : ""}`,
    system: run.index,
    ...windowOf(certificateTime(run, certificate), operations),
    operations: certificate.operations ?? [],
    nodes: certificate.nodes ?? [],
  };
}

/**
 * @param {Run} run
 * @param {Stall} stall
 */
function stallStop(run, { from, until, nodes, sentence }) {
  return {
    title: `${run.system} is unavailable`,
    text: `${sentence}. In the timeline, an ochre bar joins these nodes.`,
    system: run.index,
    t: from,
    ...withMargin(from, until, 0.1),
    nodes,
  };
}

/**
 * @param {Run} run
 * @param {Run[]} runs
 */
function minorityOutageStop(run, runs) {
  const outage = run.minorityOutages
    .filter(({ sent }) => sent)
    .reduce((best, found) => (!best || found.sent > best.sent ? found : best), null);
  if (!outage) return null;
  const first = outage.operations[0];
  const example = first
    ? ` For example, #${first.id}, ${formatClientOperation(first)}: ${formatResult(run, first)}.`
    : "";
  const { fault } = outage;
  const until = Math.min(fault.until, fault.from + 2600);
  return {
    title: `Why ${runs.filter(({ isRaft }) => isRaft).length > 1 ? run.system : "Raft"} was unavailable`,
    text: `${explainMinorityOutage(run, outage)}${example}`,
    system: run.index,
    // By then, the cluster diagram shows that the clients wait.
    t: (fault.from + until) / 2,
    ...withMargin(fault.from, until, 0.1),
    operations: outage.operations.map(({ id }) => id),
    nodes: outage.minority,
  };
}

/**
 * Returns an explanation of why the clients of a minority were not served.
 * @param {Run} run
 * @param {MinorityOutage} outage
 */
export function explainMinorityOutage(run, { minority, voters, votes, sites, sent, acknowledged, fault }) {
  return (
    `${formatList(sites.map(capitalizeSentence))} can reach only ${formatList(minority.map(run.name))} during the ${fault.name}. ` +
    `That is ${votes} of ${voters} voters, and a commit needs a quorum (a majority) of ${Math.floor(voters / 2) + 1}, as does an election. ` +
    `The clients there sent ${formatCount(sent, "operation")} in that time, with ${acknowledged} acknowledged before the fault ended.` +
    (run.safetyViolations.length ? "" : " The clients waited, but none received an incorrect response.")
  );
}

/**
 * Returns the stop for the first leader change after the fault starts.
 * @param {Run} run
 * @param {Fault} fault
 */
function electionStop(run, fault) {
  const leaders = run.tenures.filter(({ scope }) => scope === "all");
  const change = leaders.find(
    (span, i) => i > 0 && span.node !== leaders[i - 1].node && (!fault || span.from >= fault.from),
  );
  if (!change) return null;
  return {
    title: run.index === 0 && run.isRaft ? "Leader change" : `Leader change in ${run.system}`,
    text:
      `${run.system}: at ${formatSeconds(change.from)} ${run.name(change.node)} becomes leader in term ${change.term}${run.isRaft ? ", elected by a majority" : ""}. ` +
      "In the timeline, the colour of a role bar shows the term.",
    system: run.index,
    t: change.from,
    ...withMargin(change.from - 400, change.from + 200),
    nodes: [change.node],
  };
}

/**
 * @param {Run[]} runs
 * @param {Fault} fault
 * @returns {Omit<TourStop, "number">}
 */
function recoveryStop(runs, fault) {
  const lines = runs.map(({ system, outcome }) => {
    const recovery =
      outcome.recovered_ms === null
        ? "did not recover at every site in time"
        : "served every client at the end of the run";
    const lost = outcome.lost_acked_writes
      ? `, and ${formatCount(outcome.lost_acked_writes, "acknowledged write")} had been lost`
      : ", and no acknowledged write was lost";
    return `${system} ${recovery}${lost}.`;
  });
  const last = runs[0].faults.reduce((last, { until }) => Math.max(last, until), fault.until);
  return {
    title: "After the last fault",
    text: lines.join(" "),
    system: null,
    t: last,
    ...withMargin(last - 200, last + 800),
  };
}
