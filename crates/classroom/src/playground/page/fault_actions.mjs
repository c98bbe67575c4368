// The actions available on a node or link at a given time. Each action edits the run configuration, so that the run
// forks at that time.
import { faultsOf, faultTemplates, stoppingKinds, withFault, withFaultEnd } from "./run_config.mjs";

const LEADER = "@leader";

/** Returns the faults that are active on a node or link at time `ms`, with their indexes in the configuration. */
export function activeFaultsOn(config, run, { node, link }, ms) {
  const names = link?.map(run.name).sort().join(" ");
  const affects = (fault, index) =>
    link
      ? (fault.links ?? []).some((ends) => [...ends].sort().join(" ") === names)
      : // The run records the node to which a role such as `@leader` resolved.
        (fault.nodes ?? []).includes(run.name(node)) ||
        (fault.target?.startsWith("@") && run.faults[index]?.host === node);
  const isActive = ({ at_ms, for_ms }) => at_ms < ms && ms < at_ms + (for_ms ?? Infinity);
  return faultsOf(config).flatMap((fault, index) =>
    isActive(fault) && affects(fault, index) ? [{ fault, index }] : [],
  );
}

/**
 * Returns the actions available on a node (`{ node }`) or link (`{ link: [a, b] }`) at time `ms`, as `{ label, edit }`.
 * An action ends an active fault or injects a new one. `kinds` are the fault kinds from the engine's catalogue.
 */
export function availableActions(config, run, target, ms, kinds) {
  const stoppingKindNames = stoppingKinds(kinds);
  const isStop = ({ fault }) => stoppingKindNames.has(fault);
  const active = activeFaultsOn(config, run, target, ms);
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
  const injection =
    (label, ...ends) =>
    (template) => ({
      label,
      edit: (now) => withFault(now, { at_ms: ms, ...template.fault(...ends) }, stoppingKindNames),
    });
  const injections = faultTemplates(kinds, target.link ? "link" : "node").map((template) =>
    injection(template.label, ...targets)(template),
  );
  const sites = target.link ? target.link.map((node) => run.sites[run.siteOfHost.get(node)]?.name) : [];
  const sitePartitions =
    sites.length && sites[0] !== sites[1]
      ? [injection(`partition ${sites[0]} from ${sites[1]}`, ...sites)(faultTemplates(kinds, "link")[0])]
      : [];
  // A link that is already partitioned cannot be partitioned again.
  return active.length
    ? [...repairs, ...(target.link ? [] : injections)]
    : [...injections.slice(0, 1), ...sitePartitions, ...injections.slice(1)];
}

/** Returns the action that crashes whichever node is the leader at time `ms`. */
export function crashLeaderAction(ms, kinds) {
  const [first] = faultTemplates(kinds, "node");
  return {
    label: first.label,
    edit: (now) => withFault(now, { at_ms: ms, ...first.fault(LEADER) }, stoppingKinds(kinds)),
  };
}

const faultKindName = ({ fault }) => fault.replaceAll("_", " ");
