// The actions available on a node or link at a given time. Each action edits the run configuration, so that the run
// forks at that time.
import { faultKindName, faultsOf, faultTemplates, stoppingKinds, withFault, withFaultEnd } from "./run_config.mjs";

/** @import { Run } from "#viewer/types/model.d.ts" */
/** @import { DiagramTarget } from "#viewer/types/cluster_diagram.d.ts" */
/** @import { FaultCatalogueEntry } from "#json" */
/** @import { FaultFields, ScheduledFault } from "./types/engine.d.ts" */
/** @import { ConfigEdit, EditAction, RunConfig } from "./types/page.d.ts" */

const LEADER = "@leader";

/**
 * Returns the faults that are active on a node or link at time `ms`, with their indexes in the configuration.
 * @param {RunConfig} config
 * @param {Run} run
 * @param {DiagramTarget} target
 * @param {number} ms
 */
export function activeFaultsOn(config, run, { node, link }, ms) {
  const names = link?.map(run.name).sort().join(" ");
  /**
   * @param {ScheduledFault} fault
   * @param {number} index
   */
  const affects = (fault, index) =>
    link
      ? (fault.links ?? []).some((ends) => [...ends].sort().join(" ") === names)
      : // The run records the node to which a role such as `@leader` resolved.
        (fault.nodes ?? []).includes(run.name(node)) ||
        (fault.target?.startsWith("@") && run.faults[index]?.host === node);
  /** @param {ScheduledFault} fault */
  const isActive = ({ at_ms, for_ms }) => at_ms < ms && ms < at_ms + (for_ms ?? Infinity);
  return faultsOf(config).flatMap((fault, index) =>
    isActive(fault) && affects(fault, index) ? [{ fault, index }] : [],
  );
}

/**
 * Returns the actions available on a node (`{ node }`) or link (`{ link: [a, b] }`) at time `ms`, as `{ label, edit }`.
 * An action ends an active fault or injects a new one. `kinds` are the fault kinds from the engine's catalogue.
 * @param {RunConfig} config
 * @param {Run} run
 * @param {DiagramTarget} target
 * @param {number} ms
 * @param {FaultCatalogueEntry[]} kinds
 * @returns {EditAction[]}
 */
export function availableActions(config, run, target, ms, kinds) {
  const stoppingKindNames = stoppingKinds(kinds);
  /** @param {ScheduledFault} fault */
  const isStop = ({ fault }) => stoppingKindNames.has(fault);
  const active = activeFaultsOn(config, run, target, ms);
  /** @type {EditAction[]} */
  const repairs = active.map(({ fault, index }) => ({
    label: isStop(fault)
      ? "restart it"
      : target.link
        ? `heal it: end the ${faultKindName(fault)}`
        : `end the ${faultKindName(fault)}`,
    edit: (now) => withFaultEnd(now, index, ms),
  }));
  if (active.some(({ fault }) => isStop(fault))) return repairs;

  const targets = target.link ? target.link.map(run.name) : [run.name(target.node)];
  /** @type {(label: string, fault: FaultFields) => EditAction} */
  const injection = (label, fault) => ({
    label,
    edit: (now) => withFault(now, { at_ms: ms, ...fault }, stoppingKindNames),
  });
  const templates = faultTemplates(kinds, target.link ? "link" : "node");
  const injections = templates.map((template) => injection(template.label, template.fault(...targets)));
  if (!target.link) return [...repairs, ...injections];

  // A link that is already partitioned cannot be partitioned again.
  if (active.length) return repairs;

  const sites = target.link.map((node) => run.sites[run.siteOfHost.get(node)]?.name);
  if (sites[0] === sites[1]) return injections;

  const sitePartition = injection(`partition ${sites[0]} from ${sites[1]}`, templates[0].fault(...sites));
  return injections.toSpliced(1, 0, sitePartition);
}

/**
 * Returns the edit that crashes whichever node is the leader at time `ms`.
 * @param {number} ms
 * @param {FaultCatalogueEntry[]} kinds
 * @returns {ConfigEdit}
 */
export function crashLeader(ms, kinds) {
  const [crash] = faultTemplates(kinds, "node");
  return (config) => withFault(config, { at_ms: ms, ...crash.fault(LEADER) }, stoppingKinds(kinds));
}
