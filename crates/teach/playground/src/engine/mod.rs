//! The playground engine: a single JSON request-response interface.
//!
//! [`Engine::handle_request`] takes a JSON request and returns a JSON response, without accessing files, clocks or the network.
//! The `playground` command serves it to a local browser. Built for WebAssembly, it runs in the browser itself.
//!
//! * `run_config`: the scenario that the page requests, and its limits.
//! * `site_edit`: the effect of another cluster size on the clients.
//! * `progress`: the progress and cancellation of a request.
//! * `error`: the reasons why a request is refused.

mod error;
mod progress;
mod run_config;
mod site_edit;

pub use progress::{RequestMonitor, RunProgress};
pub use run_config::{JsonSeed, MAX_REQUEST_BYTES};

use error::EngineError;
use run_config::{PlaygroundRunConfig, generate_for_raft};
use schism_faults::effect::TargetResolver;
use schism_faults::kinds::{FaultCatalogueEntry, FaultKind};
use schism_faults::schedule::Fault;
use schism_faults::topology::Topology;
use schism_report::compare::{UnmetExpectation, compare_while};
use schism_report::html::render_html_report_with_data;
use schism_report::html::viewer_data::{OutcomeSummary, encode_runs};
use schism_report::json_lines;
use schism_run::{RunOptions, System};
use schism_scenario::{RunInput, RunSpec, Scenario, SiteConfig};
use schism_trace::HostId;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::error::Error;
use std::io::{self, Write};

/// The names of the systems that the [`Extension`] adds. An engine without it also lists them.
const EXTENSION_SYSTEMS: [&str; 6] = [
    "primary-backup-async",
    "primary-backup-sync",
    "lease",
    "quorum",
    "raft-paper",
    "raft-paper-figure-8",
];

/// The parts of the engine that take minutes to compile.
pub trait Extension: Sync {
    /// Returns all systems of the catalogue, including the two stores.
    fn systems(&self) -> Vec<System>;

    /// Returns the JSON response to a JSON request about lessons or case studies.
    ///
    /// # Errors
    /// Returns a message for the user if the request is invalid, or if `monitor` stops it.
    fn handle(&self, request: &str, monitor: RequestMonitor<'_>) -> Result<String, Box<dyn Error>>;
}

/// A request to the playground engine.
pub struct EngineRequest {
    /// The request as it was received.
    pub(crate) json: String,
    kind: RequestKind,
}

#[derive(Deserialize)]
#[serde(tag = "request", rename_all = "snake_case", deny_unknown_fields)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) enum RequestKind {
    /// Lists the scenarios, systems and fault kinds.
    Catalogue,
    /// Describes the hosts and faults of a configuration without running it.
    Plan {
        /// The configuration to describe.
        config: PlaygroundRunConfig,
    },
    /// Runs several systems under the same schedule.
    Run {
        /// The configuration to run.
        config: PlaygroundRunConfig,
        /// The systems to run, in the order of the results.
        systems: Vec<String>,
    },

    // The extension parses the fields of these requests.
    #[cfg_attr(test, ts(skip))]
    Lessons,
    #[cfg_attr(test, ts(skip))]
    Lesson(IgnoredAny),
    #[cfg_attr(test, ts(skip))]
    Results(IgnoredAny),
    #[cfg_attr(test, ts(skip))]
    Answer(IgnoredAny),
    #[cfg_attr(test, ts(skip))]
    Case(IgnoredAny),
}

impl EngineRequest {
    /// Parses a JSON request.
    ///
    /// # Errors
    /// Returns an error if the request is malformed.
    pub fn parse(json: String) -> Result<EngineRequest, EngineError> {
        let kind = serde_json::from_str(&json).map_err(EngineError::MalformedRequest)?;
        Ok(EngineRequest { json, kind })
    }

    /// Returns `true` if handling this request requires a simulation.
    pub(crate) fn needs_simulation(&self) -> bool {
        !matches!(
            self.kind,
            RequestKind::Catalogue | RequestKind::Plan { .. } | RequestKind::Lessons
        )
    }

    fn needs_extension(&self) -> bool {
        match &self.kind {
            RequestKind::Catalogue | RequestKind::Plan { .. } => false,
            RequestKind::Run { systems, .. } => systems.iter().any(|name| EXTENSION_SYSTEMS.contains(&name.as_str())),
            RequestKind::Lessons
            | RequestKind::Lesson(_)
            | RequestKind::Results(_)
            | RequestKind::Answer(_)
            | RequestKind::Case(_) => true,
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct ErrorResponse<'a> {
    message: &'a str,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct CatalogueResponse {
    version: &'static str,
    target: &'static str,
    scenarios: Vec<PlanResponse>,
    systems: Vec<&'static str>,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    kinds: Vec<FaultCatalogueEntry>,
}

/// A description of a configuration that has not been run.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct PlanResponse {
    scenario: String,
    title: String,
    description: String,
    duration_ms: u64,
    operations: u32,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    sites: Vec<SiteConfig>,
    nodes: Vec<String>,
    faults: Vec<PlannedFault>,
    systems: Vec<&'static str>,
}

/// A fault with its description and the links and nodes that it affects.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct PlannedFault {
    #[serde(flatten)]
    #[cfg_attr(test, ts(skip))]
    fault: Fault,
    description: String,
    /// The links that the fault affects, as distinct pairs of node names. Targets that are given as a role, such as the
    /// leader, are omitted because they are resolved only during the run.
    links: BTreeSet<[String; 2]>,
    is_partition: bool,
    /// The affected nodes.
    nodes: Vec<String>,
}

impl PlannedFault {
    fn new(fault: Fault, topology: &Topology) -> PlannedFault {
        let effect = fault.kind.effect(&TargetResolver {
            topology,
            role_holders: Default::default(),
        });
        let name = |host: HostId| topology.host_name(host).to_owned();
        let is_node = |host: HostId| topology.all_nodes().contains(host);

        let mut links = BTreeSet::new();
        for (from, to) in effect.links() {
            if is_node(from) && is_node(to) {
                links.insert([name(from.min(to)), name(from.max(to))]);
            }
        }
        let nodes = effect.nodes().iter().map(name).collect();

        // To the page, a fault without a duration lasts until the end of the run.
        let for_ms = fault.for_ms.or(fault.kind.default_duration_ms());
        PlannedFault {
            description: fault.to_string(),
            is_partition: fault.kind.is_partition(),
            fault: Fault { for_ms, ..fault },
            links,
            nodes,
        }
    }
}

/// The response to a run request.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct RunResponse<'a> {
    /// The build target of the engine. Digests can differ between targets.
    target: &'static str,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    outcomes: Vec<OutcomeSummary<'a>>,
    as_expected: bool,
    #[cfg_attr(test, ts(as = "Vec<String>"))]
    unexpected: &'a [UnmetExpectation],
    /// The file name under which to save `toml`, which `command` runs.
    file: String,
    toml: String,
    command: String,
    /// The faults that the runs executed. Unlike the plan, these include the faults of patterns and the times at which
    /// triggers fired. A fork must start from them to reproduce the original run.
    faults: Vec<PlannedFault>,
    /// The runs, as [`encode_runs`] encodes them. The page draws its diagrams from these.
    viewer_data: String,
    /// The standalone report, which the page shows in a frame.
    html: String,
}

/// The handler of the page's requests. It keeps no state between them.
#[derive(Clone, Copy)]
pub struct Engine {
    extension: Option<&'static dyn Extension>,
}

impl Engine {
    /// The engine for Raft and dual-primary, which refuses the requests that need the [`Extension`].
    pub const STORES_ONLY: Engine = Engine { extension: None };

    /// Returns an engine that handles all requests.
    pub const fn with_extension(extension: &'static dyn Extension) -> Engine {
        Engine {
            extension: Some(extension),
        }
    }

    /// Handles a JSON request and returns the JSON response.
    ///
    /// The response has a `kind` such as `catalogue`, `plan` or `ran`. If the request fails, the kind is `refused` and
    /// `message` holds the error.
    pub fn handle_request(self, request: &str) -> String {
        self.handle_with_progress(request, &|_| ())
    }

    /// Handles a JSON request as a program does: writes a line to standard output for each [`RunProgress`], and then
    /// one with the response.
    ///
    /// # Errors
    /// Returns an error if standard output fails.
    pub fn print_response(self, request: &str) -> io::Result<()> {
        let response = self.handle_with_progress(request, &|progress| {
            // If this write fails, so does that of the response.
            let _ = writeln!(io::stdout(), "{}", progress.to_json_line());
        });
        writeln!(io::stdout(), "{response}")
    }

    fn handle_with_progress(self, request: &str, on_progress: &dyn Fn(RunProgress)) -> String {
        let monitor = RequestMonitor {
            should_continue: &|| true,
            on_progress,
        };
        match EngineRequest::parse(request.to_owned()) {
            Ok(request) => self.handle_monitored(&request, monitor),
            Err(error) => error_response(&error.to_string()),
        }
    }

    /// Returns `true` if this engine has only the stores, and `name` is not one of them.
    pub(crate) fn lacks_system(self, name: &str) -> bool {
        self.extension.is_none() && schism_kv::SYSTEMS.iter().all(|system| system.name() != name)
    }

    /// Returns `false` if `request` needs the extension, and this engine lacks it.
    pub(crate) fn can_handle(self, request: &EngineRequest) -> bool {
        self.extension.is_some() || !request.needs_extension()
    }

    /// Handles a parsed request, which `monitor` can follow and cancel.
    pub fn handle_monitored(self, request: &EngineRequest, monitor: RequestMonitor<'_>) -> String {
        self.dispatch(request, monitor)
            .unwrap_or_else(|error| error_response(&error.to_string()))
    }

    fn dispatch(self, request: &EngineRequest, monitor: RequestMonitor<'_>) -> Result<String, EngineError> {
        let available = match self.extension {
            Some(extension) => extension.systems(),
            None if request.needs_extension() => return Err(EngineError::NoExtension),
            None => schism_kv::SYSTEMS.to_vec(),
        };
        System::register(available.clone());

        match &request.kind {
            RequestKind::Catalogue => Ok(json_lines::to_json_line("catalogue", catalogue())),
            RequestKind::Plan { config } => {
                let seed = config.seed()?;
                let spec = generate_for_raft(config.input()?, seed)?;
                Ok(json_lines::to_json_line("plan", plan(spec)))
            }
            RequestKind::Run { config, systems } => {
                let systems = run_config::parse_systems(systems, &available)?;
                run_systems(config, &systems, monitor.should_continue)
            }
            RequestKind::Lessons
            | RequestKind::Lesson(_)
            | RequestKind::Results(_)
            | RequestKind::Answer(_)
            | RequestKind::Case(_) => {
                let extension = self.extension.ok_or(EngineError::NoExtension)?;
                extension.handle(&request.json, monitor).map_err(EngineError::Extension)
            }
        }
    }
}

/// Returns the JSON error response for `message`.
pub(crate) fn error_response(message: &str) -> String {
    json_lines::to_json_line("refused", ErrorResponse { message })
}

/// Returns the names of the systems that the page offers.
fn system_names() -> Vec<&'static str> {
    let stores = schism_kv::SYSTEMS.into_iter().map(System::name);
    stores.chain(EXTENSION_SYSTEMS).collect()
}

/// Returns a description of the build target.
pub fn build_target() -> &'static str {
    if cfg!(target_family = "wasm") {
        "WebAssembly"
    } else {
        "native code"
    }
}

fn catalogue() -> CatalogueResponse {
    CatalogueResponse {
        version: env!("CARGO_PKG_VERSION"),
        target: build_target(),
        scenarios: schism_scenario::built_in_scenarios()
            .into_iter()
            .map(plan_built_in)
            .collect(),
        systems: system_names(),
        kinds: FaultKind::catalogue(),
    }
}

fn plan(spec: RunSpec) -> PlanResponse {
    let topology = spec.settings.topology();
    let systems_with_expectation = system_names()
        .into_iter()
        .filter(|name| spec.settings.expect.contains_key(*name));

    PlanResponse {
        scenario: spec.settings.name.clone(),
        title: spec.settings.title.clone(),
        description: spec.settings.description.clone(),
        duration_ms: spec.settings.timing.duration_ms,
        operations: spec.script.len() as u32,
        sites: spec.settings.sites.clone(),
        nodes: topology
            .node_ids()
            .map(|node| topology.host_name(node).to_owned())
            .collect(),
        faults: spec
            .faults
            .into_iter()
            .map(|fault| PlannedFault::new(fault, &topology))
            .collect(),
        systems: systems_with_expectation.collect(),
    }
}

/// Returns the plan of seed 0, which runs an adaptive scenario as it is written and so needs no measurement.
fn plan_built_in(mut scenario: Scenario) -> PlanResponse {
    scenario.swarm.take_if(|swarm| swarm.adaptive);
    plan(scenario.generate(0).expect("built-in scenarios should be valid"))
}

/// Runs `config` on each system, and returns the results as a JSON line.
fn run_systems(
    config: &PlaygroundRunConfig,
    systems: &[System],
    should_continue: &dyn Fn() -> bool,
) -> Result<String, EngineError> {
    let scenario = config.input()?;
    let seed = config.seed()?;
    let options = RunOptions::default().with_message_descriptions(true);
    let comparison = compare_while(&scenario, systems, seed, &options, should_continue)?;

    let file = format!("{}.toml", scenario.settings().name);
    // An unmodified built-in scenario can be referenced by name.
    let scenario_arg = if config.is_custom() {
        file.as_str()
    } else {
        scenario.settings().name.as_str()
    };
    let command = compare_command(scenario_arg, &scenario, systems, seed);

    let executed = &comparison.runs[0].plan;
    let viewer_data = encode_runs(&comparison.runs, Some(&comparison));
    let response = RunResponse {
        faults: executed
            .faults()
            .iter()
            .map(|fault| PlannedFault::new(fault.clone(), &executed.spec.topology))
            .collect(),
        target: build_target(),
        outcomes: comparison
            .runs
            .iter()
            .map(|run| OutcomeSummary::new(&run.outcome))
            .collect(),
        as_expected: comparison.as_expected,
        unexpected: &comparison.unexpected,
        toml: format!("# {command}\n{}", scenario.to_toml()),
        html: render_html_report_with_data(&comparison.runs, Some(&comparison), &command, viewer_data.clone()),
        viewer_data,
        file,
        command,
    };
    Ok(json_lines::to_json_line("ran", response))
}

/// Returns the command line that repeats a comparison. `scenario_arg` is the name or the file of `scenario`.
fn compare_command(scenario_arg: &str, scenario: &RunInput, systems: &[System], seed: u64) -> String {
    let names: Vec<&str> = systems.iter().map(|system| system.name()).collect();
    format!(
        "schism compare {scenario_arg} --seed {seed} --sim {} --systems {}",
        scenario.settings().simulator(),
        names.join(",")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page takes its fault menu from the catalogue and hard-codes no fault kind.
    #[test]
    fn page_hard_codes_no_fault_kind() {
        let page = [
            include_str!("../../page/run_config.mjs"),
            include_str!("../../page/main.mjs"),
        ];
        // The exceptions are also the names of two fields and of two buttons.
        for name in FaultKind::NAMES
            .iter()
            .filter(|name| !["command", "messages", "reset", "stop"].contains(name))
        {
            assert!(
                page.iter().all(|module| !module.contains(&format!("\"{name}\""))),
                "the page hard-codes {name}"
            );
        }
    }
}
