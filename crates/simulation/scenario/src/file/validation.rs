//! Scenario validation. Each error has a location, a message and help text.

use crate::name_suggestions::allowed_names_help;
use crate::system_names::{BUG_PREFIX, is_injected_bug, is_program, is_system_file};
use crate::{
    AvailabilityBound, ClientBehaviour, RunInput, RunSettings, RunSpec, Scenario, ScenarioError, ScriptedOp,
    SiteConfig, SwarmConfig, SystemExpectation, TimingConfig, WorkloadConfig, size_limits,
};
use schism_faults::nemesis::Nemesis;
use schism_faults::schedule::{Fault, Target};
use schism_faults::schedule_validation::{ScheduleError, validate_message_chaos, validate_schedule as validate_faults};
use schism_faults::timeline::max_flap_transitions;
use schism_faults::topology::{ParsedTarget, Topology};
use std::collections::BTreeSet;
use std::fmt;

/// A segment of the path to a value in a TOML file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PathSegment {
    /// A field defined by the format.
    Field(&'static str),
    /// A user-defined key.
    Key(String),
    /// A list index.
    Index(usize),
}

impl fmt::Display for PathSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PathSegment::Field(name) => f.write_str(name),
            PathSegment::Key(name) => f.write_str(name),
            PathSegment::Index(index) => write!(f, "{index}"),
        }
    }
}

/// A validation error, with the path to the invalid value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ValidationError {
    pub(super) path: Vec<PathSegment>,
    pub(super) problem: String,
    pub(super) help: String,
}

type ValidationResult = Result<(), ValidationError>;

/// The upper limit for any duration: one day. This limit keeps nanosecond values from overflowing.
const DAY_MS: u64 = 86_400_000;

/// The exclusive upper bound of scripted values. Larger values are reserved for the probes that follow the script.
const SCRIPT_VALUES_END: u64 = 1 << 40;

/// The upper limit for operation weights, operation IDs and numbers of log entries. This limit keeps their sums from
/// overflowing.
const MAX_COUNT: u64 = 1_000_000_000;

macro_rules! path {
    ($($step:expr),*) => { vec![$(PathSegment::from($step)),*] };
}

impl From<&'static str> for PathSegment {
    fn from(field: &'static str) -> PathSegment {
        PathSegment::Field(field)
    }
}

impl From<usize> for PathSegment {
    fn from(index: usize) -> PathSegment {
        PathSegment::Index(index)
    }
}

impl From<String> for PathSegment {
    fn from(key: String) -> PathSegment {
        PathSegment::Key(key)
    }
}

fn invalid<T>(
    path: Vec<PathSegment>,
    problem: impl Into<String>,
    help: impl Into<String>,
) -> Result<T, ValidationError> {
    Err(ValidationError {
        path,
        problem: problem.into(),
        help: help.into(),
    })
}

/// Checks that `value` is at most `max`. `name` describes the value.
fn validate_at_most(path: Vec<PathSegment>, name: &str, value: u64, max: u64) -> ValidationResult {
    if value > max {
        return invalid(
            path,
            format!("{name} ({value}) is out of range"),
            format!("allowed: up to {max}"),
        );
    }
    Ok(())
}

fn validate_percentage(path: Vec<PathSegment>, percent: u64) -> ValidationResult {
    if percent > 100 {
        return invalid(
            path,
            format!("percentage ({percent}) is out of range"),
            "allowed: 0 to 100",
        );
    }
    Ok(())
}

impl ValidationError {
    fn without_location(self, scenario: &str) -> ScenarioError {
        ScenarioError::without_location(
            scenario,
            format!("`{}`: {}", join_path(&self.path), self.problem),
            self.help,
        )
    }
}

fn join_path(path: &[PathSegment]) -> String {
    let segments: Vec<String> = path.iter().map(PathSegment::to_string).collect();
    segments.join(".")
}

/// A way to run a scenario that makes its own faults and operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScenarioDriver {
    /// The scenario's field `enumerate`.
    EnumerateField,
    /// The option `--enumerate`, with which the user asks to replace the listed faults.
    EnumerateOption,
    /// The code of a scripted test.
    ScriptedTest,
}

impl Scenario {
    /// Returns the fields that are set, but that `driver` would not test.
    pub fn dropped_fields(&self, driver: ScenarioDriver) -> Vec<String> {
        self.dropped_paths(driver).iter().map(|path| join_path(path)).collect()
    }

    fn dropped_paths(&self, driver: ScenarioDriver) -> Vec<Vec<PathSegment>> {
        let has_own_faults = !self.faults.is_empty() && driver != ScenarioDriver::EnumerateOption;
        let mut fields = vec![
            (path!["faults"], has_own_faults),
            (path!["coverage"], !self.coverage.is_empty()),
            (path!["required_leader"], self.required_leader.is_some()),
        ];

        if driver == ScenarioDriver::ScriptedTest {
            fields.extend([
                (path!["workload"], self.workload != WorkloadConfig::default()),
                (path!["nemesis"], self.nemesis.is_some()),
                (path!["swarm"], self.swarm.is_some()),
                (path!["enumerate"], self.enumerate.is_some()),
                (path!["expect"], !self.settings.expect.is_empty()),
            ]);
        } else {
            fields.push((path!["workload", "script"], !self.workload.script.is_empty()));
            fields.push((path!["workload", "sale"], self.workload.sale));
            for (system, expectation) in &self.settings.expect {
                let has_bounds = !expectation.availability.is_empty();
                fields.push((path!["expect", system.clone(), "availability"], has_bounds));
            }
        }

        let set_fields = fields.into_iter().filter_map(|(path, is_set)| is_set.then_some(path));
        set_fields.collect()
    }

    /// Validates a scenario that was created or modified in memory.
    ///
    /// # Errors
    /// Returns an error that names the first invalid field.
    pub fn validate(&self) -> Result<(), ScenarioError> {
        validate_scenario(self).map_err(|error| error.without_location(&self.settings.name))
    }
}

impl RunSpec {
    /// Validates a run that was created or modified in memory.
    ///
    /// # Errors
    /// Returns an error that names the first invalid field.
    pub fn validate(&self) -> Result<(), ScenarioError> {
        validate_spec(self).map_err(|error| error.without_location(&self.settings.name))
    }
}

impl RunSettings {
    /// Validates settings that were created or modified in memory.
    ///
    /// # Errors
    /// Returns an error that names the first invalid field.
    pub fn validate(&self) -> Result<(), ScenarioError> {
        validate_settings(self).map_err(|error| error.without_location(&self.name))
    }
}

/// Validates the contents of a file. If `systems` is given, it may name only those systems.
pub(super) fn validate_input(input: &RunInput, systems: Option<&[&str]>) -> ValidationResult {
    for system in input.settings().expect.keys() {
        validate_system_name(path!["expect", system.clone()], system, systems)?;
    }

    match input {
        RunInput::Scenario(scenario) if !scenario.settings.hosts.is_empty() => invalid(
            path!["hosts"],
            "a scenario cannot describe the hosts",
            "move these fields to the top of the system file",
        ),
        RunInput::Scenario(scenario) => {
            validate_scenario(scenario)?;
            validate_enumeration(scenario)?;
            validate_sampled_fields(scenario)
        }
        RunInput::Recording(recording) => {
            validate_system_name(path!["explicit", "system"], &recording.system, systems)?;
            validate_spec(&recording.spec)
        }
    }
}

fn validate_scenario(scenario: &Scenario) -> ValidationResult {
    validate_settings(&scenario.settings)?;
    validate_keys(scenario.workload.keys, &scenario.settings)?;
    validate_workload(scenario)?;
    validate_client_behaviour(scenario)?;
    validate_listed_operations(scenario)?;

    let topology = scenario.settings.topology();
    let duration_ms = scenario.settings.timing.duration_ms;
    validate_schedule(&scenario.faults, &topology, duration_ms)
        .or_else(|error| invalid(path!["faults", error.fault, error.field], error.problem, error.help))?;

    if let Some(leader) = &scenario.required_leader {
        if scenario.swarm.is_some() {
            return invalid(
                path!["required_leader"],
                "swarm testing chooses its own nodes",
                "remove `required_leader`",
            );
        }
        validate_required_leader(path!["required_leader"], leader, &topology)?;
    }

    if let Some(swarm) = &scenario.swarm {
        validate_swarm(swarm)?;
    }
    if let Some(nemesis) = &scenario.nemesis {
        validate_nemesis(nemesis, &topology, duration_ms)?;
    }
    Ok(())
}

/// Rejects what a file asks to be tested, but its own enumeration would leave out.
fn validate_enumeration(scenario: &Scenario) -> ValidationResult {
    if scenario.enumerate.is_none() {
        return Ok(());
    }

    let Some(path) = scenario
        .dropped_paths(ScenarioDriver::EnumerateField)
        .into_iter()
        .next()
    else {
        return Ok(());
    };
    let field = path.last().expect("a path has a segment");
    let problem = format!("`{field}` has no effect with `enumerate`, which chooses the sites, faults and operations");
    invalid(path, problem, "remove one of them")
}

/// Rejects what a file asks to be tested, but its own swarm would replace.
fn validate_sampled_fields(scenario: &Scenario) -> ValidationResult {
    let Some(swarm) = &scenario.swarm else { return Ok(()) };

    for (index, site) in scenario.settings.sites.iter().enumerate() {
        if site.witness || site.standby {
            let field = if site.witness { "witness" } else { "standby" };
            let problem = format!("`{field}` has no effect with `swarm`, which chooses the sites");
            return invalid(path!["sites", index, field], problem, "remove one of them");
        }
    }

    let has_own_range = swarm.snapshot_entries != SwarmConfig::default().snapshot_entries;
    if has_own_range && scenario.settings.snapshot_entries.is_some() {
        let problem = "this range has no effect with a fixed `snapshot_entries`";
        return invalid(path!["swarm", "snapshot_entries"], problem, "remove one of them");
    }

    if swarm.adaptive && scenario.workload.clients != ClientBehaviour::default() {
        let problem = "`clients` has no effect with `swarm.adaptive`, which chooses their behaviour";
        return invalid(path!["workload", "clients"], problem, "remove one of them");
    }
    if swarm.adaptive {
        validate_adaptive_limits(swarm, scenario.nemesis.as_ref())?;
    }
    Ok(())
}

/// Rejects the limits that an adaptive swarm takes from the system instead.
fn validate_adaptive_limits(swarm: &SwarmConfig, nemesis: Option<&Nemesis>) -> ValidationResult {
    const CLOCKS: &str = "remove it, and state the bound in the system's `assumptions`";
    const DURATIONS: &str = "remove it; durations are scaled to the system's measurements";

    let usual = SwarmConfig::default();
    let usual_ranges = Nemesis::default().ranges;
    let ranges = nemesis.map_or(&usual_ranges, |nemesis| &nemesis.ranges);
    let limits = [
        (
            path!["swarm", "max_drift_ppm"],
            swarm.max_drift_ppm != usual.max_drift_ppm,
            CLOCKS,
        ),
        (
            path!["swarm", "max_offset_ms"],
            swarm.max_offset_ms != usual.max_offset_ms,
            CLOCKS,
        ),
        (
            path!["swarm", "max_stall_ms"],
            swarm.max_stall_ms != usual.max_stall_ms,
            DURATIONS,
        ),
        (
            path!["swarm", "max_fault_ms"],
            swarm.max_fault_ms != usual.max_fault_ms,
            DURATIONS,
        ),
        (
            path!["nemesis", "ranges", "drift_ppm"],
            ranges.drift_ppm != usual_ranges.drift_ppm,
            CLOCKS,
        ),
        (
            path!["nemesis", "ranges", "offset_ms"],
            ranges.offset_ms != usual_ranges.offset_ms,
            CLOCKS,
        ),
    ];

    match limits.into_iter().find(|(_, is_set, _)| *is_set) {
        Some((path, _, help)) => invalid(path, "this limit has no effect with `swarm.adaptive`", help),
        None => Ok(()),
    }
}

fn validate_swarm(swarm: &SwarmConfig) -> ValidationResult {
    swarm
        .validate()
        .or_else(|error| invalid(path!["swarm", error.field], error.to_string(), error.help()))
}

pub(super) fn validate_settings(settings: &RunSettings) -> ValidationResult {
    validate_name_and_title(settings)?;
    validate_sites(settings)?;
    validate_hosts(settings)?;
    validate_timing(settings)?;
    validate_latency(settings)?;
    validate_storage(settings)?;
    validate_message_chaos(&settings.messages)
        .or_else(|error| invalid(path!["messages", error.field], error.problem, error.help))?;

    for (system, expectation) in &settings.expect {
        validate_expectation(system, expectation, Some(&settings.sites))?;
    }
    Ok(())
}

fn validate_hosts(settings: &RunSettings) -> ValidationResult {
    let nodes = settings.topology().node_count;
    let min_nodes = settings.hosts.min_nodes();
    if nodes < min_nodes.into() {
        let stateless = &settings.hosts.stateless_nodes;
        return invalid(
            path!["sites"],
            format!("the system declares `stateless_nodes = {stateless:?}`, but the scenario has {nodes} nodes"),
            format!("use a scenario with at least {min_nodes} nodes"),
        );
    }
    Ok(())
}

fn validate_name_and_title(settings: &RunSettings) -> ValidationResult {
    if !is_name(&settings.name) {
        return invalid(
            path!["name"],
            format!("invalid scenario name `{}`", settings.name),
            NAME_HELP,
        );
    }

    if settings.title.chars().count() > size_limits::MAX_TITLE_CHARS {
        let problem = format!("title is too long ({} characters)", settings.title.chars().count());
        return invalid(
            path!["title"],
            problem,
            format!(
                "allowed: up to {} characters; put longer text in `description`",
                size_limits::MAX_TITLE_CHARS
            ),
        );
    }

    if settings.title.trim().is_empty() || settings.title.contains('\n') {
        return invalid(
            path!["title"],
            "the title must be a single non-empty line",
            "summarize the scenario in one line",
        );
    }
    Ok(())
}

fn validate_storage(settings: &RunSettings) -> ValidationResult {
    if settings.snapshot_entries == Some(0) {
        return invalid(
            path!["snapshot_entries"],
            "the snapshot interval must not be zero",
            "allowed: 1 or more",
        );
    }
    if settings.entries_per_message == Some(0) {
        return invalid(
            path!["entries_per_message"],
            "a message must have room for an entry",
            "allowed: 1 or more",
        );
    }

    for (field, count) in [
        ("snapshot_entries", settings.snapshot_entries),
        ("retained_entries", settings.retained_entries),
        ("entries_per_message", settings.entries_per_message),
    ] {
        validate_at_most(path![field], "number of entries", count.unwrap_or(0), MAX_COUNT)?;
    }

    if settings.disk_bytes.is_some_and(|bytes| bytes < 512) {
        return invalid(path!["disk_bytes"], "the disk is too small", "allowed: 512 or more");
    }
    Ok(())
}

const NAME_HELP: &str = "allowed: up to 64 lower-case letters, digits and hyphens, starting with a letter";

fn is_name(name: &str) -> bool {
    name.len() <= size_limits::MAX_NAME_CHARS
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name
            .chars()
            .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
}

/// Checks that `name` is one of `systems`, a program or a system file. Without `systems`, every name is valid.
fn validate_system_name(path: Vec<PathSegment>, name: &str, systems: Option<&[&str]>) -> ValidationResult {
    let Some(systems) = systems else {
        return Ok(());
    };

    let is_allowed_bug = is_injected_bug(name) && systems.contains(&BUG_PREFIX);
    if systems.contains(&name) || is_allowed_bug || is_program(name) || is_system_file(name) {
        return Ok(());
    }
    invalid(
        path,
        format!("unknown system `{name}`"),
        allowed_names_help(name, systems.to_vec()),
    )
}

/// Validates the size of a schedule and each of its faults.
fn validate_schedule(schedule: &[Fault], topology: &Topology, duration_ms: u64) -> Result<(), ScheduleError> {
    let limit_error = |blamed_index: usize, problem: String, max: u64| {
        let Fault { at_ms, kind, .. } = &schedule[blamed_index];
        Err(ScheduleError {
            fault: blamed_index,
            kind: kind.name(),
            at_ms: *at_ms,
            field: "fault",
            problem,
            help: format!("allowed: {max}"),
        })
    };

    if schedule.len() > size_limits::MAX_FAULTS {
        let first_excess_index = size_limits::MAX_FAULTS;
        return limit_error(
            first_excess_index,
            format!("too many faults ({})", schedule.len()),
            size_limits::MAX_FAULTS as u64,
        );
    }

    let flaps = max_flap_transitions(schedule, duration_ms);
    if flaps > size_limits::MAX_FLAPS
        && let Some(first) = schedule.iter().position(|fault| fault.kind.flap_intervals().is_some())
    {
        let problem = format!("flapping faults would change the link state too many times ({flaps})");
        return limit_error(first, problem, size_limits::MAX_FLAPS);
    }

    validate_faults(schedule, topology, duration_ms)
}

fn validate_sites(settings: &RunSettings) -> ValidationResult {
    let sites = &settings.sites;
    let mut names = BTreeSet::new();
    for (index, site) in sites.iter().enumerate() {
        validate_site_name(index, &site.name, &names)?;
        validate_site_roles(index, site)?;
        names.insert(site.name.as_str());
    }

    validate_total_hosts(sites)?;
    validate_total_clients(sites)
}

fn validate_site_name(index: usize, name: &str, earlier_names: &BTreeSet<&str>) -> ValidationResult {
    let path = path!["sites", index, "name"];

    let looks_like_a_node = name.strip_prefix('n').is_some_and(|rest| rest.parse::<u32>().is_ok());
    if !is_name(name) || looks_like_a_node || name == "world" {
        let help = format!("{NAME_HELP}; `world` and node names such as `n1` are reserved");
        return invalid(path, format!("invalid site name `{name}`"), help);
    }

    if earlier_names.contains(name) {
        return invalid(
            path,
            format!("duplicate site name `{name}`"),
            "give each site a unique name",
        );
    }
    Ok(())
}

fn validate_site_roles(index: usize, site: &SiteConfig) -> ValidationResult {
    let field_path = |field| path!["sites", index, field];

    if site.nodes == 0 && site.clients == 0 {
        return invalid(
            field_path("nodes"),
            "site has no nodes and no clients",
            "add either, or remove the site",
        );
    }
    if site.witness && site.standby {
        return invalid(
            field_path("standby"),
            "a witness site cannot be a standby",
            "allowed: `witness` or `standby`, not both",
        );
    }
    if site.witness && site.clients > 0 {
        return invalid(
            field_path("clients"),
            "a witness site cannot have clients",
            "allowed: 0, or `witness = false`",
        );
    }
    Ok(())
}

fn validate_total_hosts(sites: &[SiteConfig]) -> ValidationResult {
    if !sites.is_empty() && sites.iter().all(|site| site.nodes == 0) {
        return invalid(path!["sites", 0, "nodes"], "no site has nodes", "allowed: 1 or more");
    }

    let has_active_site = sites
        .iter()
        .any(|site| site.nodes > 0 && !site.witness && !site.standby);
    if !has_active_site {
        let help = "remove `standby` or `witness` from at least one site";
        return invalid(path!["sites"], "every site is a witness or a standby", help);
    }

    let nodes: usize = sites.iter().map(|site| usize::from(site.nodes)).sum();
    let client_hosts = sites.iter().filter(|site| site.clients > 0).count();
    let hosts = nodes + client_hosts;
    if hosts >= Topology::MAX_HOSTS {
        let help = format!("allowed: {} nodes and client hosts in total", Topology::MAX_HOSTS - 1);
        return invalid(path!["sites"], format!("too many hosts ({hosts})"), help);
    }
    Ok(())
}

fn validate_total_clients(sites: &[SiteConfig]) -> ValidationResult {
    let clients: usize = sites.iter().map(|site| usize::from(site.clients)).sum();
    if clients > size_limits::MAX_CLIENTS {
        let help = format!("allowed: {} in total", size_limits::MAX_CLIENTS);
        return invalid(path!["sites"], format!("too many clients ({clients})"), help);
    }
    if clients == 0 {
        return invalid(
            path!["sites"],
            "no site has clients",
            "set `clients = 1` on at least one site",
        );
    }
    Ok(())
}

fn validate_required_leader(path: Vec<PathSegment>, target: &Target, topology: &Topology) -> ValidationResult {
    match topology.parse_target(target) {
        Ok(ParsedTarget::Hosts(hosts)) if !hosts.intersection(topology.all_nodes()).is_empty() => Ok(()),
        _ => invalid(
            path,
            format!("`{}` is not a node or site", target.0),
            format!("allowed: n1 to n{}, or the name of a site", topology.node_count),
        ),
    }
}

fn validate_timing(settings: &RunSettings) -> ValidationResult {
    let timing = &settings.timing;
    let field_path = |field| path!["timing", field];
    let durations = [
        ("tick_ms", Some(timing.tick_ms)),
        ("duration_ms", Some(timing.duration_ms)),
        ("heartbeat_ms", Some(timing.heartbeat_ms)),
        ("election_min_ms", Some(timing.election_min_ms)),
        ("election_max_ms", Some(timing.election_max_ms)),
        ("takeover_after_ms", timing.takeover_after_ms),
        ("failover_ms", timing.failover_ms),
        ("response_ms", timing.response_ms),
        ("attempt_timeout_ms", Some(timing.attempt_timeout_ms)),
        ("operation_timeout_ms", Some(timing.operation_timeout_ms)),
        ("late_refusal_ms", timing.late_refusal_ms),
    ];

    for (field, ms) in durations {
        let Some(ms) = ms else { continue };
        if !(1..=DAY_MS).contains(&ms) {
            return invalid(
                field_path(field),
                format!("{ms} ms is out of range"),
                format!("allowed: 1 to {DAY_MS} (one day)"),
            );
        }
    }

    validate_timeout_order(timing)
}

fn validate_timeout_order(timing: &TimingConfig) -> ValidationResult {
    let field_path = |field| path!["timing", field];

    if timing.heartbeat_ms >= timing.election_min_ms {
        let problem = format!(
            "the heartbeat interval ({} ms) must be less than the minimum election timeout ({} ms)",
            timing.heartbeat_ms, timing.election_min_ms
        );
        let help = "allowed: below `election_min_ms`, typically a third of it or less";
        return invalid(field_path("heartbeat_ms"), problem, help);
    }

    if timing.election_min_ms >= timing.election_max_ms {
        let problem = format!(
            "the maximum election timeout ({} ms) must be greater than the minimum",
            timing.election_max_ms
        );
        let help = format!("allowed: above `election_min_ms`, which is {}", timing.election_min_ms);
        return invalid(field_path("election_max_ms"), problem, help);
    }

    if timing.attempt_timeout_ms > timing.operation_timeout_ms {
        let help = format!(
            "allowed: up to `operation_timeout_ms`, which is {}",
            timing.operation_timeout_ms
        );
        return invalid(
            field_path("attempt_timeout_ms"),
            "the attempt timeout exceeds the operation timeout",
            help,
        );
    }
    Ok(())
}

fn validate_latency(settings: &RunSettings) -> ValidationResult {
    validate_latency_pairs(settings)?;

    let latency = &settings.latency;
    validate_latency_range(path!["latency", "local_ms"], latency.local_ms)?;
    validate_latency_range(path!["latency", "wan_ms"], latency.wan_ms)?;
    for (index, between) in latency.between.iter().enumerate() {
        validate_latency_range(path!["latency", "between", index, "ms"], between.ms)?;
    }
    Ok(())
}

/// Checks that each entry of `latency.between` names two different sites, and that no pair is listed twice.
fn validate_latency_pairs(settings: &RunSettings) -> ValidationResult {
    let site_names: Vec<&str> = settings.sites.iter().map(|site| site.name.as_str()).collect();
    let mut pairs = BTreeSet::new();

    for (index, between) in settings.latency.between.iter().enumerate() {
        for (field, name) in [("a", &between.a), ("b", &between.b)] {
            if !site_names.contains(&name.as_str()) {
                let help = allowed_names_help(name, site_names);
                return invalid(
                    path!["latency", "between", index, field],
                    format!("unknown site `{name}`"),
                    help,
                );
            }
        }

        if between.a == between.b {
            let help = "allowed: two different sites; use `local_ms` for the latency within a site";
            return invalid(
                path!["latency", "between", index, "b"],
                "`a` and `b` are the same site",
                help,
            );
        }

        let is_new_pair = pairs.insert(BTreeSet::from([&between.a, &between.b]));
        if !is_new_pair {
            let problem = format!("duplicate latency between `{}` and `{}`", between.a, between.b);
            return invalid(
                path!["latency", "between", index],
                problem,
                "list each pair once; the latency applies in both directions",
            );
        }
    }
    Ok(())
}

fn validate_latency_range(path: Vec<PathSegment>, ms: u64) -> ValidationResult {
    if !(1..=DAY_MS).contains(&ms) {
        let help = format!("allowed: 1 to {DAY_MS}; messages cannot be delivered instantly");
        return invalid(path, format!("a latency of {ms} ms is out of range"), help);
    }
    Ok(())
}

/// Checks that `count`, the field `field` of the workload, is between 1 and `max`.
fn validate_workload_count(field: &'static str, count: u32, max: u32) -> ValidationResult {
    if !(1..=max).contains(&count) {
        let problem = format!("number of {field} ({count}) is out of range");
        return invalid(path!["workload", field], problem, format!("allowed: 1 to {max}"));
    }
    Ok(())
}

/// Validates the number of keys, and the display names.
fn validate_keys(keys: u32, settings: &RunSettings) -> ValidationResult {
    validate_workload_count("keys", keys, size_limits::MAX_KEYS)?;

    let clients: u64 = settings.sites.iter().map(|site| u64::from(site.clients)).sum();
    if clients * u64::from(keys) > size_limits::MAX_CLIENT_KEY_PAIRS {
        let help = format!("allowed: 1 to {}", size_limits::MAX_CLIENT_KEY_PAIRS / clients);
        return invalid(
            path!["workload", "keys"],
            format!("too many keys ({keys}) for {clients} clients"),
            help,
        );
    }

    validate_display_names("clients", &settings.names.clients, clients)?;
    validate_display_names("keys", &settings.names.keys, keys.into())
}

/// Validates the list `field` of the table `names`, which may have up to `max` entries.
fn validate_display_names(field: &'static str, names: &[String], max: u64) -> ValidationResult {
    if names.len() as u64 > max {
        let problem = format!("too many names ({}) for {max} {field}", names.len());
        return invalid(path!["names", field], problem, format!("allowed: up to {max}"));
    }

    let is_bad = |name: &String| name.trim().is_empty() || name.chars().count() > size_limits::MAX_DISPLAY_NAME_CHARS;
    if let Some(index) = names.iter().position(is_bad) {
        let help = format!("allowed: 1 to {} characters", size_limits::MAX_DISPLAY_NAME_CHARS);
        return invalid(path!["names", field, index], "display name is empty or too long", help);
    }
    Ok(())
}

fn validate_workload(scenario: &Scenario) -> ValidationResult {
    let workload = &scenario.workload;
    let field_path = |field| path!["workload", field];
    validate_workload_count("operations", workload.operations, size_limits::MAX_OPERATIONS)?;

    let weights = [
        ("get", workload.get),
        ("put", workload.put),
        ("delete", workload.delete),
        ("cas", workload.cas),
    ];
    for (field, weight) in weights {
        validate_at_most(field_path(field), "weight", weight.into(), MAX_COUNT)?;
    }
    if weights.iter().all(|(_, weight)| *weight == 0) {
        let help = "give at least one of `get`, `put`, `delete`, `cas` a weight above 0";
        return invalid(path!["workload"], "all operation weights are zero", help);
    }

    if workload.start_ms >= scenario.settings.timing.duration_ms {
        let help = format!(
            "allowed: below `timing.duration_ms`, which is {}",
            scenario.settings.timing.duration_ms
        );
        return invalid(
            field_path("start_ms"),
            "the workload starts after the end of the run",
            help,
        );
    }
    Ok(())
}

fn validate_nemesis(nemesis: &Nemesis, topology: &Topology, duration_ms: u64) -> ValidationResult {
    let field_path = |field| path!["nemesis", field];
    let generates_nothing = nemesis.faults == 0 && nemesis.patterns.is_empty() && nemesis.failover_ms == 0;
    if nemesis.faults > 1000 || generates_nothing {
        let problem = format!("number of faults ({}) is out of range", nemesis.faults);
        return invalid(
            field_path("faults"),
            problem,
            "allowed: 1 to 1000; omit `[nemesis]` to generate no faults",
        );
    }

    if nemesis
        .patterns
        .iter()
        .any(|pattern| topology.member_nodes().len() < pattern.min_nodes())
    {
        return invalid(
            field_path("patterns"),
            "patterns need at least three nodes that are members",
            "add nodes, or remove `patterns`",
        );
    }

    validate_nemesis_end(nemesis, duration_ms)?;
    validate_fault_durations(nemesis)?;
    validate_percentage(field_path("triggered_percent"), nemesis.triggered_percent)?;
    validate_percentage(field_path("correlated_percent"), nemesis.correlated_percent)?;
    validate_percentage(field_path("torn_percent"), nemesis.torn_percent)?;
    validate_nemesis_kinds(nemesis, topology)
}

/// Checks that the faults of `nemesis` end within the run.
fn validate_nemesis_end(nemesis: &Nemesis, duration_ms: u64) -> ValidationResult {
    let field_path = |field| path!["nemesis", field];

    if nemesis.until_ms > duration_ms {
        let help = format!("allowed: up to `timing.duration_ms`, which is {duration_ms}");
        return invalid(
            field_path("until_ms"),
            "faults would continue after the end of the run",
            help,
        );
    }

    if nemesis.failover_ms > duration_ms - nemesis.until_ms {
        let help = format!(
            "allowed: up to `timing.duration_ms` - `until_ms`, which is {}",
            duration_ms - nemesis.until_ms
        );
        return invalid(
            field_path("failover_ms"),
            "the leader would remain isolated after the end of the run",
            help,
        );
    }
    Ok(())
}

/// Checks that each fault of `nemesis` fits between its `start_ms` and its `until_ms`.
fn validate_fault_durations(nemesis: &Nemesis) -> ValidationResult {
    let field_path = |field| path!["nemesis", field];

    if nemesis.min_ms == 0 || nemesis.min_ms > nemesis.max_ms {
        let help = format!("allowed: 1 to `max_ms`, which is {}", nemesis.max_ms);
        return invalid(
            field_path("min_ms"),
            format!("minimum fault duration ({} ms) is out of range", nemesis.min_ms),
            help,
        );
    }

    let window = nemesis.until_ms.saturating_sub(nemesis.start_ms);
    if nemesis.max_ms > window {
        let problem = format!(
            "maximum fault duration ({} ms) exceeds the time from `start_ms` to `until_ms`",
            nemesis.max_ms
        );
        return invalid(
            field_path("max_ms"),
            problem,
            format!("allowed: up to `until_ms` - `start_ms`, which is {window}"),
        );
    }

    if let Err(error) = nemesis.ranges.validate(window) {
        return invalid(path!["nemesis", "ranges", error.field], error.problem, error.help);
    }
    Ok(())
}

/// Checks that the faults of `nemesis` can be generated for `topology`.
fn validate_nemesis_kinds(nemesis: &Nemesis, topology: &Topology) -> ValidationResult {
    let possible = Nemesis::possible_kinds(topology);
    for (index, kind) in nemesis.kinds.iter().enumerate() {
        if !possible.contains(kind) {
            let problem = format!("cannot generate fault `{kind}` for this topology");
            let help = allowed_names_help(kind.name(), possible.iter().map(|kind| kind.name()).collect());
            return invalid(path!["nemesis", "kinds", index], problem, help);
        }
    }

    if topology.node_count == 1 && nemesis.faults > 0 {
        return invalid(
            path!["nemesis"],
            "cannot generate faults for a single node",
            "remove `[nemesis]`",
        );
    }
    Ok(())
}

/// Validates the entry `system` of an `expect` table. Site names are checked only if `sites` is given.
pub(crate) fn validate_expectation(
    system: &str,
    expectation: &SystemExpectation,
    sites: Option<&[SiteConfig]>,
) -> ValidationResult {
    if let Some(tolerance) = &expectation.tolerate {
        let field_path = |field: &'static str| path!["expect", system.to_string(), "tolerate", field];
        validate_percentage(field_path("unavailable_percent"), tolerance.unavailable_percent)?;
        validate_percentage(field_path("inconclusive_percent"), tolerance.inconclusive_percent)?;
    }

    for (index, bound) in expectation.availability.iter().enumerate() {
        let field_path = |field: &'static str| path!["expect", system.to_string(), "availability", index, field];
        if let Some(sites) = sites {
            validate_client_site(field_path("site"), &bound.site, sites)?;
        }
        validate_availability(field_path, bound)?;
    }
    Ok(())
}

fn validate_client_site(path: Vec<PathSegment>, name: &str, sites: &[SiteConfig]) -> ValidationResult {
    let client_sites: Vec<&str> = sites
        .iter()
        .filter(|site| site.clients > 0)
        .map(|site| site.name.as_str())
        .collect();
    if !client_sites.contains(&name) {
        let problem = format!("site `{name}` does not exist or has no clients");
        return invalid(path, problem, allowed_names_help(name, client_sites));
    }
    Ok(())
}

fn validate_availability(
    field_path: impl Fn(&'static str) -> Vec<PathSegment>,
    bound: &AvailabilityBound,
) -> ValidationResult {
    for (field, fraction) in [("at_least", bound.at_least), ("at_most", bound.at_most)] {
        if fraction.is_some_and(|fraction| !(0.0..=1.0).contains(&fraction)) {
            return invalid(
                field_path(field),
                "availability is out of range",
                "allowed: a fraction from 0.0 to 1.0",
            );
        }
    }

    match (bound.at_least, bound.at_most) {
        (None, None) => invalid(
            field_path("site"),
            "availability bound has neither a minimum nor a maximum",
            "set `at_least`, `at_most` or both",
        ),
        (Some(min), Some(max)) if min > max => {
            let help = format!("allowed: {min} (`at_least`) to 1.0");
            invalid(field_path("at_most"), "`at_most` is less than `at_least`", help)
        }
        _ => Ok(()),
    }
}

/// Validates a run. The paths of errors are those of a recording.
fn validate_spec(spec: &RunSpec) -> ValidationResult {
    validate_settings(&spec.settings)?;
    validate_keys(spec.workload.keys, &spec.settings)?;

    let topology = spec.settings.topology();
    if let Some(leader) = &spec.requirements.required_leader {
        validate_required_leader(path!["requirements", "required_leader"], leader, &topology)?;
    }
    validate_schedule(&spec.faults, &topology, spec.settings.timing.duration_ms).or_else(|error| {
        invalid(
            path!["explicit", "schedule", error.fault, error.field],
            error.problem,
            error.help,
        )
    })?;

    let message_faults = spec.message_faults.as_deref().unwrap_or_default();
    validate_row_count("script", spec.script.len(), size_limits::MAX_OPERATIONS as usize)?;
    validate_row_count("message_faults", message_faults.len(), size_limits::MAX_MESSAGE_FAULTS)?;

    for (index, fault) in message_faults.iter().enumerate() {
        validate_at_most(
            path!["explicit", "message_faults", index],
            "delay in microseconds",
            fault.us,
            DAY_MS * 1000,
        )?;
    }
    validate_script(&spec.script, &spec.settings, "explicit")
}

fn validate_row_count(field: &'static str, size: usize, max: usize) -> ValidationResult {
    if size > max {
        return invalid(
            path!["explicit", field],
            format!("too many rows ({size})"),
            format!("allowed: {max}"),
        );
    }
    Ok(())
}

/// Validates `workload.clients`.
fn validate_client_behaviour(scenario: &Scenario) -> ValidationResult {
    let workload = &scenario.workload;
    validate_at_most(
        path!["workload", "clients", "quiet_ms"],
        "duration",
        workload.clients.quiet_ms,
        DAY_MS,
    )?;

    if workload.clients.cold_keys >= workload.keys {
        let help = format!("allowed: 0 to {}; or raise `workload.keys`", workload.keys - 1);
        return invalid(
            path!["workload", "clients", "cold_keys"],
            "all keys would be cold",
            help,
        );
    }
    Ok(())
}

/// Validates `workload.script`.
fn validate_listed_operations(scenario: &Scenario) -> ValidationResult {
    let workload = &scenario.workload;

    let mut script = Vec::new();
    for (index, listed) in workload.script.iter().enumerate() {
        let scripted = listed.to_scripted(index).or_else(|field| {
            let help = "`op` is `get k1`, `put k1=2`, `delete k1`, `cas k1 2->3`, `cas k1 absent->3` or `cas k1 ?->3`, \
                        and `node` is a name such as `n1`";
            invalid(
                path!["workload", "script", index, field],
                format!("invalid `{field}`"),
                help,
            )
        })?;

        let key = scripted.op.key();
        if key.0 >= workload.keys {
            let help = format!("allowed: k0 to k{}; or raise `workload.keys`", workload.keys - 1);
            return invalid(
                path!["workload", "script", index, "op"],
                format!("unknown key {key}"),
                help,
            );
        }
        script.push(scripted);
    }
    validate_script(&script, &scenario.settings, "workload")
}

/// Validates the operations in the field `script` of `table`.
fn validate_script(script: &[ScriptedOp], settings: &RunSettings, table: &'static str) -> ValidationResult {
    let nodes = settings.topology().node_count;
    let clients = settings.client_sites().len();
    let end_us = settings.timing.duration_ms * 1000;

    let mut written = BTreeSet::new();
    let mut previous: Option<&ScriptedOp> = None;
    for (index, op) in script.iter().enumerate() {
        let row_path = || path![table, "script", index];
        validate_identifiers(row_path, op, nodes, clients)?;

        if op.at_us >= end_us {
            let help = match table {
                "workload" => format!("allowed: below {} milliseconds", settings.timing.duration_ms),
                _ => format!("allowed: below {end_us} microseconds"),
            };
            return invalid(row_path(), "operation is scheduled after the end of the run", help);
        }
        let is_in_order = previous.is_none_or(|previous| previous.id < op.id && previous.at_us <= op.at_us);
        if !is_in_order {
            return invalid(
                row_path(),
                "operation is out of order",
                "IDs must increase and times must not decrease",
            );
        }
        previous = Some(op);

        if let Some(value) = op.op.written_value() {
            validate_written_value(row_path, value, &mut written)?;
        }
    }
    Ok(())
}

/// Checks that the ID, the key, the client and the node of `op` are in range.
fn validate_identifiers(
    row_path: impl Fn() -> Vec<PathSegment>,
    op: &ScriptedOp,
    nodes: usize,
    clients: usize,
) -> ValidationResult {
    validate_at_most(row_path(), "operation ID", op.id.into(), MAX_COUNT)?;
    validate_at_most(row_path(), "key", op.op.key().0.into(), size_limits::MAX_KEYS.into())?;

    if op.client as usize >= clients {
        let problem = format!("unknown client {}", op.client);
        return invalid(row_path(), problem, format!("allowed: 0 to {}", clients - 1));
    }

    if let Some(node) = op.node
        && !(1..=nodes).contains(&node.index())
    {
        return invalid(
            row_path(),
            format!("unknown node `n{}`", node.0),
            format!("allowed: n1 to n{nodes}"),
        );
    }
    Ok(())
}

/// Checks that a script may write `value`, and adds it to the values that are `written`.
fn validate_written_value(
    row_path: impl Fn() -> Vec<PathSegment>,
    value: u64,
    written: &mut BTreeSet<u64>,
) -> ValidationResult {
    if !(1..SCRIPT_VALUES_END).contains(&value) {
        let help = format!(
            "allowed: 1 to {}; larger values are reserved for probes",
            SCRIPT_VALUES_END - 1
        );
        return invalid(row_path(), format!("the value {value} is out of range"), help);
    }

    let is_new = written.insert(value);
    if !is_new {
        let help = "written values must be unique so that each read identifies the write that it observed";
        return invalid(row_path(), format!("the value {value} is written twice"), help);
    }
    Ok(())
}
