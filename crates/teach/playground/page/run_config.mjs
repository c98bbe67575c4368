// The playground's run configuration: plain data, and pure functions that edit it. Does not touch the DOM.

/** @import { AddedWrite, FaultCatalogueEntry, PlannedFault } from "#json" */
/** @import { PlanResponse, PlaygroundRunConfig, Purchase, SiteConfig } from "#json" */
/** @import { FaultFields, RunRequest, ScheduledFault } from "./types/engine.d.ts" */
/** @import { FaultTemplate, RunConfig } from "./types/page.d.ts" */

/**
 * Returns the faults that a click on a link or node (`targetType`) can inject, as `{ label, fault(a, b) }`. `kinds` are
 * the fault kinds from the engine's catalogue. Faults that stop a node come first.
 * @param {FaultCatalogueEntry[]} kinds
 * @param {"link" | "node"} targetType
 * @returns {FaultTemplate[]}
 */
export function faultTemplates(kinds, targetType) {
  const order = ["stopped", "unavailable", "available"];
  /**
   * @param {unknown} template
   * @param {Record<string, string>} targets
   * @returns {unknown}
   */
  const instantiate = (template, targets) => {
    if (typeof template === "string") return targets[template] ?? template;
    if (Array.isArray(template)) return template.map((item) => instantiate(item, targets));
    if (template === null || typeof template !== "object") return template;
    return Object.fromEntries(Object.entries(template).map(([key, value]) => [key, instantiate(value, targets)]));
  };

  const sorted = [...kinds].sort((a, b) => order.indexOf(a.impact) - order.indexOf(b.impact));
  return sorted
    .flatMap((kind) => kind.clicks)
    .filter((click) => click.on === targetType)
    .map(({ label, fault, for_ms }) => ({
      label,
      fault: (a, b) => {
        const fields = /** @type {FaultFields} */ (instantiate(fault, { "{a}": a, "{b}": b }));
        return for_ms ? { ...fields, for_ms } : fields;
      },
    }));
}

/**
 * Returns the names of the fault kinds that stop a node. These have no effect on an already stopped node.
 * @param {FaultCatalogueEntry[]} kinds
 */
export const stoppingKinds = (kinds) =>
  new Set(kinds.filter(({ impact }) => impact === "stopped").map(({ name }) => name));

/**
 * Returns the kind of a fault in words.
 * @param {ScheduledFault} fault
 */
export const faultKindName = ({ fault }) => fault.replaceAll("_", " ");

/**
 * Returns a fault without the fields that the engine derived, in the form that the engine accepts.
 * @param {ScheduledFault} planned
 * @returns {ScheduledFault}
 */
export const withoutDerivedFields = ({ description, links, is_partition, nodes, origin, ...fault }) => fault;

/**
 * Creates a configuration from a scenario plan. Its `title` is null until the configuration is edited.
 * @param {PlanResponse} plan
 * @param {string} seed
 * @param {string} [toml]
 * @returns {RunConfig}
 */
export function createConfig(plan, seed, toml) {
  return {
    plan,
    toml,
    seed,
    sites: null,
    faults: null,
    purchases: null,
    writes: null,
    duration_ms: null,
    title: null,
    systems: [...plan.systems],
    fork: null,
  };
}

/**
 * Returns the faults of a configuration: the edited ones, or else the scenario's.
 * @param {RunConfig} config
 */
export const faultsOf = (config) => config.faults ?? config.plan.faults;

/**
 * Returns the configuration with the faults that its run executed, unless its faults were edited. Fault patterns react
 * to the run, so the plan does not list their faults, and a fork without them would differ before the fork point.
 * @param {RunConfig} config
 * @param {PlannedFault[]} faults
 */
export const withExecutedFaults = (config, faults) =>
  config.faults ? config : { ...config, plan: { ...config.plan, faults } };

/**
 * Returns the sites of a configuration: the edited ones, or else the scenario's.
 * @param {RunConfig} config
 */
export const sitesOf = (config) => config.sites ?? config.plan.sites;

/**
 * Returns the duration of a configuration in ms: the edited one, or else the scenario's.
 * @param {RunConfig} config
 */
export const durationOf = (config) => config.duration_ms ?? config.plan.duration_ms;

/**
 * Returns whether a configuration differs from its scenario. If it does, the scenario's title, description and
 * expectations no longer apply.
 * @param {RunConfig} config
 */
export const isEdited = (config) =>
  [config.sites, config.faults, config.purchases, config.writes, config.duration_ms].some((edit) => edit !== null);

/**
 * @param {ScheduledFault} a
 * @param {ScheduledFault} b
 */
const byStartTime = (a, b) => a.at_ms - b.at_ms;
/** @param {ScheduledFault} planned */
const endOf = ({ at_ms, for_ms }) => (for_ms === undefined || for_ms === null ? Infinity : at_ms + for_ms);
/**
 * @param {ScheduledFault} a
 * @param {ScheduledFault} b
 * @param {Set<string>} stoppingKindNames
 */
const hasSameEffect = (a, b, stoppingKindNames) => {
  /** @param {ScheduledFault} fault */
  const effectKey = (fault) => {
    const { at_ms, for_ms, ...fields } = withoutDerivedFields(fault);
    return JSON.stringify(Object.entries(fields).sort());
  };
  // A role is resolved during the run, and may refer to a different node each time.
  if (isRole(a.target) || isRole(b.target)) return false;
  return stoppingKindNames.has(a.fault) && stoppingKindNames.has(b.fault)
    ? a.target === b.target
    : effectKey(a) === effectKey(b);
};
/** @param {string | undefined} target */
const isRole = (target) => target?.startsWith("@") ?? false;

/**
 * Returns an existing fault that has the same effect as `fault` and overlaps it in time, if there is one.
 * @param {RunConfig} config
 * @param {ScheduledFault} fault
 * @param {Set<string>} stoppingKindNames
 */
function findOverlappingFault(config, fault, stoppingKindNames) {
  return faultsOf(config).find(
    (other) =>
      hasSameEffect(fault, other, stoppingKindNames) && fault.at_ms < endOf(other) && other.at_ms < endOf(fault),
  );
}

/**
 * Returns the configuration with `fault` added. `stoppingKindNames` is the result of `stoppingKinds`.
 *
 * @param {RunConfig} config
 * @param {ScheduledFault} fault
 * @param {Set<string>} stoppingKindNames
 * @throws {Error} If the fault overlaps one with the same effect.
 */
export function withFault(config, fault, stoppingKindNames) {
  const other = findOverlappingFault(config, fault, stoppingKindNames);
  if (other) {
    const until = endOf(other) === Infinity ? "the end" : formatShortSeconds(endOf(other));
    const conflict = stoppingKindNames.has(fault.fault)
      ? `${fault.target} is already stopped`
      : "the same fault is already active";
    throw new Error(
      `${conflict} from ${formatShortSeconds(other.at_ms)} to ${until} (${faultKindName(other)}): remove that fault or choose another time`,
    );
  }
  return { ...config, faults: [...faultsOf(config).map(withoutDerivedFields), fault].sort(byStartTime) };
}

/**
 * Returns the configuration with a purchase, `{ at_ms, client, key }`, added.
 * @param {RunConfig} config
 * @param {Purchase} purchase
 */
export const withPurchase = (config, purchase) => ({ ...config, purchases: [...(config.purchases ?? []), purchase] });

/**
 * Returns the seat that the user bought last, unless that was before the first fault. Featuring that seat would hide the
 * sales during the fault.
 * @param {RunConfig} config
 */
export function seatToFeature(config) {
  const purchase = config.purchases?.at(-1);
  const firstFaultMs = faultsOf(config)[0]?.at_ms ?? 0;
  return purchase && purchase.at_ms >= firstFaultMs ? purchase.key : undefined;
}

/**
 * Returns the configuration with a write, `{ at_ms, client, node }`, added. Keeps the faults, which may depend on the writes.
 * @param {RunConfig} config
 * @param {AddedWrite} write
 */
export function withWrite(config, write) {
  return {
    ...config,
    faults: faultsOf(config).length ? faultsOf(config) : config.faults,
    writes: [...(config.writes ?? []), write],
  };
}

/**
 * Returns the configuration with the scenario's duration added to the run, and to the faults that end with it.
 * @param {RunConfig} config
 */
export function withLaterEnd(config) {
  const endMs = durationOf(config);
  const extraMs = config.plan.duration_ms;
  /**
   * @param {ScheduledFault} fault
   * @returns {ScheduledFault}
   */
  const extend = (fault) =>
    endOf(fault) === endMs ? { ...fault, for_ms: fault.for_ms + extraMs, description: undefined } : fault;
  return { ...config, duration_ms: endMs + extraMs, faults: config.faults?.map(extend) ?? null };
}

/**
 * Returns the configuration without the fault at `index`.
 * @param {RunConfig} config
 * @param {number} index
 */
export const withoutFault = (config, index) => ({
  ...config,
  faults: faultsOf(config).map(withoutDerivedFields).toSpliced(index, 1),
});

/**
 * Returns the configuration with the fault at `index` ending at `at_ms`.
 * @param {RunConfig} config
 * @param {number} index
 * @param {number} at_ms
 */
export function withFaultEnd(config, index, at_ms) {
  const faults = faultsOf(config).map(withoutDerivedFields);
  const fault = faults[index];
  return { ...config, faults: faults.with(index, { ...fault, for_ms: at_ms - fault.at_ms }) };
}

/**
 * Returns the partitions that are active at `at_ms`.
 * @param {RunConfig} config
 * @param {number} at_ms
 */
export const partitionsAt = (config, at_ms) =>
  faultsOf(config).filter((fault) => fault.is_partition && fault.at_ms <= at_ms && at_ms < endOf(fault));

/**
 * Returns the configuration in which the partitions that are active at `at_ms` end then. One that would start at that
 * time is removed.
 * @param {RunConfig} config
 * @param {number} at_ms
 */
export function withHealedPartition(config, at_ms) {
  // Start with the last, because a removal changes the indexes that follow it.
  let healed = config;
  for (const fault of partitionsAt(config, at_ms).toReversed()) {
    const index = faultsOf(config).indexOf(fault);
    healed = fault.at_ms === at_ms ? withoutFault(healed, index) : withFaultEnd(healed, index, at_ms);
  }
  return healed;
}

/**
 * Returns the configuration with a different number of nodes or clients at the site `index`. Its run numbers its
 * hosts differently, so it has no added purchases or writes.
 * @param {RunConfig} config
 * @param {number} index
 * @param {Partial<SiteConfig>} change
 * @returns {RunConfig}
 */
export function withSite(config, index, change) {
  const sites = sitesOf(config).map((site, other) => (other === index ? { ...site, ...change } : site));
  return { ...config, sites, purchases: null, writes: null };
}

/**
 * Converts a configuration to the form that the engine accepts.
 * @param {RunConfig} config
 */
export function toEngineConfig(config) {
  /** @type {PlaygroundRunConfig} */
  const result = { seed: config.seed };
  if (config.toml) result.toml = config.toml;
  else result.scenario = config.plan.scenario;
  if (config.sites) result.sites = config.sites;
  if (config.faults) result.faults = config.faults.map(withoutDerivedFields);
  if (config.purchases) result.purchases = config.purchases;
  if (config.writes) result.writes = config.writes;
  if (config.duration_ms) result.duration_ms = config.duration_ms;
  return result;
}

/**
 * Builds the engine request that runs a configuration.
 * @param {RunConfig} config
 * @returns {RunRequest}
 */
export function buildRunRequest(config) {
  return { request: "run", config: toEngineConfig(config), systems: config.systems };
}

/**
 * Returns a fork of the configuration, whose run will be the same until `at_ms`.
 * @param {RunConfig} config
 * @param {number} at_ms
 */
export const forkConfig = (config, at_ms) => ({ ...config, fork: { at_ms, original: buildRunRequest(config) } });

/**
 * Formats milliseconds as seconds, without trailing zeros.
 * @param {number} ms
 */
export const formatShortSeconds = (ms) => `${(ms / 1000).toFixed(3).replace(/\.?0+$/, "")} s`;
