//! The scenario, seed and edits that the playground page submits for a run.

use super::error::EngineError;
use super::site_edit::replace_sites;
use schism_faults::schedule::Fault;
use schism_faults::timeline::max_flap_transitions;
use schism_kv::RAFT;
use schism_run::{System, generate};
use schism_scenario::{Recording, Requirements, RunInput, RunSettings, RunSpec, Scenario, ScriptedOp, SiteConfig};
use schism_trace::HostId;
use schism_trace::kv::{Key, Op};
use schism_trace::rng::seed_range::{SeedError, parse_seed};
use serde::Deserialize;

/// Limits per request, chosen so that a browser tab or a teacher's laptop finishes a run in seconds.
mod limits {
    /// The maximum simulated duration in heartbeat intervals, which determine the cost of a run with few operations.
    pub(crate) const MAX_HEARTBEATS: u64 = 3600;
    /// The bounds on the maximum simulated duration, whatever the heartbeat interval.
    pub(crate) const MAX_DURATION_RANGE_MS: (u64, u64) = (120_000, 3_600_000);
    pub(crate) const MAX_OPERATIONS: u32 = 10_000;
    pub(crate) const MAX_NODES: usize = 9;
    pub(crate) const MAX_CLIENTS: usize = 100;
    pub(crate) const MAX_FAULTS: usize = 200;
    /// The maximum number of writes that are added to a scenario.
    pub(crate) const MAX_WRITES: usize = 200;
    /// The maximum number of systems in one comparison.
    pub(crate) const MAX_SYSTEMS: usize = 7;
    /// The maximum number of keys. Every node stores all keys, and each key's history is checked separately.
    pub(crate) const MAX_KEYS: u32 = 1_000;
    /// The maximum number of faults that target individual messages.
    pub(crate) const MAX_MESSAGE_FAULTS: usize = 10_000;
    /// The maximum election timeout. A run may wait for up to ten election timeouts before it gives up.
    pub(crate) const MAX_ELECTION_TIMEOUT_MS: u64 = 30_000;
    /// The maximum number of state changes of flapping links.
    pub(crate) const MAX_FLAPS: u64 = 10_000;
}

/// The maximum size of a request, in bytes. The largest request holds a recording with the maximum number of
/// operations, faults and message faults, and a long description.
pub const MAX_REQUEST_BYTES: usize =
    64 * (limits::MAX_OPERATIONS as usize + limits::MAX_MESSAGE_FAULTS) + 512 * limits::MAX_FAULTS + (64 << 10);

const EDITED_SUFFIX: &str = "-changed";
/// The file name shown in errors for scenario text that comes from the page.
const SOURCE_NAME: &str = "the playground";

/// The configuration of a playground run: a scenario, a seed and optional edits.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub(crate) struct PlaygroundRunConfig {
    /// The name of a built-in scenario.
    scenario: Option<String>,
    /// The contents of a scenario file, as an alternative to `scenario`.
    toml: Option<String>,
    /// The seed of the run.
    seed: JsonSeed,
    /// Sites that replace those of the scenario.
    #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>"))]
    sites: Option<Vec<SiteConfig>>,
    /// Faults that replace the scenario's faults and nemesis.
    #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>"))]
    faults: Option<Vec<Fault>>,
    /// Additional purchases. Valid only for a sale workload.
    purchases: Option<Vec<Purchase>>,
    /// Additional writes. Not valid for a sale workload.
    writes: Option<Vec<AddedWrite>>,
    /// A duration that replaces that of the scenario. The operations keep their times.
    duration_ms: Option<u64>,
}

/// A request to write a new value to the first key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct AddedWrite {
    /// The simulated time of the request.
    at_ms: u64,
    /// The index of the client.
    client: u32,
    /// The node that receives the first attempt.
    #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>", optional))]
    node: Option<HostId>,
}

/// A request to buy a seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Purchase {
    /// The simulated time of the request.
    at_ms: u64,
    /// The index of the client.
    client: u32,
    /// The index of the seat.
    key: u32,
}

/// A seed in JSON. Strings are accepted because JavaScript integers are exact only up to 2^53.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(untagged)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum JsonSeed {
    /// A JSON number.
    Number(u64),
    /// A string in any format that the command line accepts.
    Text(String),
}

impl JsonSeed {
    /// Returns the seed as an integer.
    ///
    /// # Errors
    /// Returns an error if the string is not a valid seed.
    pub fn to_u64(&self) -> Result<u64, SeedError> {
        match self {
            JsonSeed::Number(seed) => Ok(*seed),
            JsonSeed::Text(text) => parse_seed(text),
        }
    }
}

impl PlaygroundRunConfig {
    /// Returns the seed.
    ///
    /// # Errors
    /// Returns an error if the seed is invalid.
    pub(crate) fn seed(&self) -> Result<u64, EngineError> {
        Ok(self.seed.to_u64()?)
    }

    /// Returns `true` unless this is an unmodified built-in scenario.
    pub(crate) fn is_custom(&self) -> bool {
        self.toml.is_some() || self.is_edited()
    }

    fn is_edited(&self) -> bool {
        self.sites.is_some()
            || self.faults.is_some()
            || self.purchases.is_some()
            || self.writes.is_some()
            || self.duration_ms.is_some()
    }

    fn unedited_input(&self) -> Result<RunInput, EngineError> {
        match (&self.scenario, &self.toml) {
            // Accept only names: a path would let a browser read local files.
            (Some(name), None) => match schism_scenario::find_built_in(name) {
                Some(scenario) => Ok(scenario.into()),
                None => Err(EngineError::UnknownScenario { name: name.clone() }),
            },
            (None, Some(text)) => Ok(RunInput::parse(SOURCE_NAME, text, None)?),
            _ => Err(EngineError::NotOneScenario),
        }
    }

    /// Returns the scenario with the edits applied. An edited scenario gets a title that lists the edits, and loses its
    /// description and expectations.
    ///
    /// # Errors
    /// Returns an error if the scenario is unknown, invalid or too large.
    pub(crate) fn input(&self) -> Result<RunInput, EngineError> {
        let mut input = self.unedited_input()?;
        input.settings_mut().prefer_fast();
        if self.is_edited() {
            input = self.apply_edits(input)?;
        }

        check_limits(&input)?;
        Ok(input)
    }

    /// Returns whether the edits can be written as a change to `scenario`. They cannot if the script changes, or if the
    /// faults come from a swarm or an enumeration.
    fn edits_fit_in(&self, scenario: &Scenario) -> bool {
        let changes_script = self.duration_ms.is_some() || self.purchases.is_some() || self.writes.is_some();
        !changes_script && scenario.swarm.is_none() && scenario.enumerate.is_none()
    }

    /// Applies all edits. The result is a scenario if possible, which makes a more readable file, or else a recording.
    fn apply_edits(&self, mut input: RunInput) -> Result<RunInput, EngineError> {
        if let Some(sites) = &self.sites {
            check_cluster_size(sites)?;
        }

        self.describe_edits(input.settings_mut());
        if let RunInput::Scenario(scenario) = &mut input {
            self.edit_scenario(scenario)?;
            if self.edits_fit_in(scenario) {
                if let Some(faults) = &self.faults {
                    scenario.faults.clone_from(faults);
                }
                scenario.validate()?;
                return Ok(input);
            }
        }

        let mut spec = generate_for_raft(input, self.seed()?)?;
        self.edit_run(&mut spec)?;
        Ok(Recording::without_result(spec, RAFT.name()).into())
    }

    /// Applies the edits on which the generated faults and operations depend.
    fn edit_scenario(&self, scenario: &mut Scenario) -> Result<(), EngineError> {
        scenario.coverage.clear();
        scenario.required_leader = None;

        if let Some(sites) = &self.sites {
            // The sites replace those that the seed would sample, but its faults keep their times.
            if scenario.swarm.is_some() {
                let spec = generate_for_raft(scenario.clone().into(), self.seed()?)?;
                *scenario = Scenario {
                    faults: spec.faults,
                    ..Scenario::new(spec.settings, scenario.workload.clone())
                };
            }

            let clients = replace_sites(&mut scenario.settings, sites);
            let script = &mut scenario.workload.script;
            script.retain_mut(|op| clients.reassign(&mut op.client));
        }

        // A swarm draws its nemesis and its settings from one random stream, so it keeps both.
        if self.faults.is_some() && scenario.swarm.is_none() {
            scenario.faults.clear();
            scenario.nemesis = None;
        }
        Ok(())
    }

    fn edit_run(&self, spec: &mut RunSpec) -> Result<(), EngineError> {
        spec.requirements = Requirements::for_listed_faults();
        spec.skipped_faults.clear();

        if let Some(duration_ms) = self.duration_ms {
            spec.settings.timing.duration_ms = duration_ms;
        }
        if let Some(sites) = &self.sites {
            let clients = replace_sites(&mut spec.settings, sites);
            spec.script.retain_mut(|op| clients.reassign(&mut op.client));
        }
        if let Some(faults) = &self.faults {
            spec.faults.clone_from(faults);
        }
        if let Some(purchases) = &self.purchases {
            add_purchases(spec, purchases)?;
        }
        if let Some(writes) = &self.writes {
            add_writes(spec, writes)?;
        }

        spec.validate()?;
        Ok(())
    }

    /// Replaces the name, title, description and expectations, which describe the original scenario.
    fn describe_edits(&self, settings: &mut RunSettings) {
        settings.expect.clear();
        settings.description.clear();

        let possible_edits = [
            (self.sites.is_some(), "another cluster"),
            (self.faults.is_some(), "other faults"),
            (self.purchases.is_some(), "more customers"),
            (self.writes.is_some(), "more writes"),
            (self.duration_ms.is_some(), "another duration"),
        ];
        let changed: Vec<&str> = possible_edits
            .into_iter()
            .filter(|(is_edited, _)| *is_edited)
            .map(|(_, label)| label)
            .collect();

        let base = settings
            .name
            .strip_suffix(EDITED_SUFFIX)
            .unwrap_or(&settings.name)
            .to_owned();
        settings.title = format!("{base} with {}", changed.join(" and "));
        settings.name = base + EDITED_SUFFIX;
    }
}

/// Returns the run that Raft has for `seed`. Plans and edits refer to that one.
///
/// # Errors
/// Returns an error if the scenario is too large, or cannot be run.
pub(super) fn generate_for_raft(input: RunInput, seed: u64) -> Result<RunSpec, EngineError> {
    check_limits(&input)?;
    Ok(generate(input, RAFT, seed)?)
}

/// Adds `purchases` to a sale. Operation IDs are assigned in time order, so the run is unchanged up to the first new
/// purchase.
fn add_purchases(spec: &mut RunSpec, purchases: &[Purchase]) -> Result<(), EngineError> {
    let workload = spec.workload;
    if !workload.sale {
        let scenario = spec.settings.name.clone();
        return Err(EngineError::PurchasesWithoutSale { scenario });
    }
    if let Some(purchase) = purchases.iter().find(|purchase| purchase.key >= workload.keys) {
        return Err(EngineError::UnknownSeat {
            seat: purchase.key,
            last: workload.keys - 1,
        });
    }

    let placeholder_id = 0;
    for added in purchases {
        let at_us = added.at_ms.saturating_mul(1000);
        spec.script.push(ScriptedOp::purchase(
            placeholder_id,
            added.client,
            at_us,
            Key(added.key),
        ));
    }

    spec.script.sort_by_key(|op| op.at_us);
    for (op, id) in spec.script.iter_mut().zip(1..) {
        *op = ScriptedOp::purchase(id, op.client, op.at_us, op.op.key());
    }
    Ok(())
}

/// Adds `writes` to the script. Only later operations are renumbered, so the run is unchanged up to
/// the first new write.
fn add_writes(spec: &mut RunSpec, writes: &[AddedWrite]) -> Result<(), EngineError> {
    if spec.workload.sale {
        let scenario = spec.settings.name.clone();
        return Err(EngineError::WritesInSale { scenario });
    }
    if writes.len() > limits::MAX_WRITES {
        return Err(EngineError::TooManyWrites {
            count: writes.len(),
            max: limits::MAX_WRITES,
        });
    }

    let script = &mut spec.script;
    for &AddedWrite { at_ms, client, node } in writes {
        let at_us = at_ms.saturating_mul(1000);
        let position = script.partition_point(|op| op.at_us <= at_us);
        let id = script[..position].last().map_or(1, |previous| previous.id + 1);
        for later in &mut script[position..] {
            later.id += 1;
        }

        // Write a value that no other operation writes.
        let highest_value = script.iter().filter_map(|op| op.op.written_value()).max();
        let value = highest_value.unwrap_or(0) + 1;
        let op = Op::Put { key: Key(0), value };
        script.insert(
            position,
            ScriptedOp {
                id,
                client,
                at_us,
                op,
                fixed_expectation: false,
                node,
            },
        );
    }
    Ok(())
}

fn check_limits(input: &RunInput) -> Result<(), EngineError> {
    match input {
        RunInput::Scenario(scenario) => {
            let generated = scenario.nemesis.as_ref().map_or(0, |nemesis| nemesis.faults as usize);
            let counts = Counts {
                operations: scenario.workload.operations.into(),
                keys: scenario.workload.keys,
                faults: scenario.faults.len() + generated,
                message_faults: 0,
            };
            check_sizes(&scenario.settings, &scenario.faults, counts)
        }
        RunInput::Recording(recording) => {
            let spec = &recording.spec;
            let counts = Counts {
                operations: spec.script.len() as u64,
                keys: spec.workload.keys,
                faults: spec.faults.len(),
                message_faults: spec.message_faults.as_ref().map_or(0, Vec::len),
            };
            check_sizes(&spec.settings, &spec.faults, counts)
        }
    }
}

/// The sizes that a scenario states, and that a recording lists.
struct Counts {
    operations: u64,
    keys: u32,
    faults: usize,
    message_faults: usize,
}

fn check_sizes(settings: &RunSettings, schedule: &[Fault], counts: Counts) -> Result<(), EngineError> {
    let timing = &settings.timing;
    let (low_ms, high_ms) = limits::MAX_DURATION_RANGE_MS;
    let max_duration_ms = (limits::MAX_HEARTBEATS * timing.heartbeat_ms).clamp(low_ms, high_ms);
    check_size("simulated seconds", timing.duration_ms / 1000, max_duration_ms / 1000)?;
    check_size("operations", counts.operations, limits::MAX_OPERATIONS.into())?;

    check_cluster_size(&settings.sites)?;
    check_size("faults", counts.faults as u64, limits::MAX_FAULTS as u64)?;
    check_size("keys", counts.keys.into(), limits::MAX_KEYS.into())?;
    check_size(
        "message faults",
        counts.message_faults as u64,
        limits::MAX_MESSAGE_FAULTS as u64,
    )?;
    check_size(
        "seconds of election timeout",
        timing.election_max_ms / 1000,
        limits::MAX_ELECTION_TIMEOUT_MS / 1000,
    )?;

    let flaps = max_flap_transitions(schedule, timing.duration_ms);
    check_size("flapping link transitions", flaps, limits::MAX_FLAPS)
}

fn check_cluster_size(sites: &[SiteConfig]) -> Result<(), EngineError> {
    let nodes = sites.iter().map(|site| u64::from(site.nodes)).sum();
    let clients = sites.iter().map(|site| u64::from(site.clients)).sum();
    check_size("nodes", nodes, limits::MAX_NODES as u64)?;
    check_size("clients", clients, limits::MAX_CLIENTS as u64)
}

fn check_size(unit: &'static str, size: u64, max: u64) -> Result<(), EngineError> {
    if size > max {
        return Err(EngineError::TooLarge { size, unit, max });
    }
    Ok(())
}

/// Looks up `names` among the `available` systems.
///
/// # Errors
/// Returns an error if the list is empty, too long, or contains an unknown name.
pub(crate) fn parse_systems(names: &[String], available: &[System]) -> Result<Vec<System>, EngineError> {
    if names.is_empty() {
        return Err(EngineError::NoSystems);
    }
    if names.len() > limits::MAX_SYSTEMS {
        return Err(EngineError::TooManySystems {
            count: names.len(),
            max: limits::MAX_SYSTEMS,
        });
    }

    let parse = |name: &String| {
        let known = available.iter().copied().find(|system| system.name() == name);
        known.ok_or_else(|| EngineError::UnknownSystem { name: name.clone() })
    };
    names.iter().map(parse).collect()
}
