//! The playground engine: a single JSON request-response interface.
//!
//! [`handle_request`] takes a JSON request and returns a JSON response, without accessing files, clocks or the network.
//! The `playground` command serves it to a local browser. Built for WebAssembly, it runs in the browser itself.
//!
//! * [`run_config`]: the scenario that the page requests, and its limits.
//! * `fork_divergence`: finds where two runs diverge.
//! * [`lesson_api`]: lessons before and after an answer.
//! * `case_study_api`: case studies in progress.
//! * `error`: the reasons why a request is refused.
//! * `http_server` (feature `cli`): the HTTP server.
//!
//! `engine.rs` is the WebAssembly entry point, and `page/` contains the web page.

mod case_study_api;
mod error;
mod fork_divergence;
#[cfg(feature = "cli")]
pub(crate) mod http_server;
pub mod lesson_api;
pub mod run_config;

use crate::lessons::raft_script::{classroom_system_names, classroom_systems};
use crate::report::case_study_view::CaseStudySteps;
use error::EngineError;
use fork_divergence::Divergence;
use run_config::{JsonSeed, PlaygroundRunConfig, generate_for_raft};
use schism::fault::kinds::{FaultCatalogueEntry, FaultKind};
use schism::run::System;
use schism::run::{RunOptions, RunOutcome, SystemComparison, compare_while};
use schism::scenario::{self, RunInput, RunSpec, Scenario, SiteConfig};
use schism::trace::HostId;
use schism_core::compare::UnmetExpectation;
use schism_core::fault::effect::TargetResolver;
use schism_core::fault::schedule::Fault;
use schism_core::fault::topology::Topology;
use schism_core::report::html::render_html_report_with_data;
use schism_core::report::html::viewer_data::encode_runs;
use schism_core::report::json_lines;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A request to the playground engine.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(tag = "request", rename_all = "snake_case", deny_unknown_fields)]
pub enum EngineRequest {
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
        /// The configuration from which this one was forked. If set, the response reports where each run diverges from
        /// the original.
        fork_of: Option<Box<PlaygroundRunConfig>>,
    },
    /// Lists the lessons and case studies.
    Lessons,
    /// Returns a lesson's text, evidence and questions.
    Lesson {
        /// The lesson and its seed.
        #[serde(flatten)]
        run: lesson_api::LessonRequest,
    },
    /// Runs a lesson and grades the answers.
    Answer {
        /// The lesson and its seed.
        #[serde(flatten)]
        run: lesson_api::LessonRequest,
        /// One answer per question.
        answer: Vec<String>,
    },
    /// Returns the state of a case study.
    Case {
        /// The name of the case study.
        case: String,
        /// The seed of the run.
        seed: Option<JsonSeed>,
        /// The evidence requested and the choices made so far.
        #[serde(flatten)]
        steps: CaseStudySteps,
    },
}

impl EngineRequest {
    /// Returns `true` if handling this request requires a simulation.
    pub(crate) fn needs_simulation(&self) -> bool {
        !matches!(
            self,
            EngineRequest::Catalogue | EngineRequest::Plan { .. } | EngineRequest::Lessons
        )
    }
}

#[derive(Serialize)]
struct ErrorResponse<'a> {
    message: &'a str,
}

#[derive(Serialize)]
struct CatalogueResponse {
    version: &'static str,
    target: &'static str,
    scenarios: Vec<PlanResponse>,
    systems: Vec<&'static str>,
    kinds: Vec<FaultCatalogueEntry>,
}

/// A description of a configuration that has not been run.
#[derive(Serialize)]
struct PlanResponse {
    scenario: String,
    title: String,
    description: String,
    duration_ms: u64,
    operations: u32,
    sites: Vec<SiteConfig>,
    nodes: Vec<String>,
    faults: Vec<PlannedFault>,
    systems: Vec<&'static str>,
}

/// A fault with its description and the links and nodes that it affects.
#[derive(Serialize)]
struct PlannedFault {
    #[serde(flatten)]
    fault: Fault,
    description: String,
    /// The links that the fault affects, as distinct pairs of node names. Targets that are given as a role, such as the
    /// leader, are omitted because they are resolved only during the run.
    links: BTreeSet<[String; 2]>,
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

        // List each affected link between two nodes once, regardless of its direction.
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
            fault: Fault { for_ms, ..fault },
            links,
            nodes,
        }
    }
}

/// The response to a run request.
#[derive(Serialize)]
struct RunResponse<'a> {
    /// The build target of the engine. Digests can differ between targets.
    target: &'static str,
    outcomes: Vec<&'a RunOutcome>,
    as_expected: bool,
    unexpected: &'a [UnmetExpectation],
    /// The file name under which to save `toml`, which `command` runs.
    file: String,
    toml: String,
    command: String,
    divergences: Vec<Divergence>,
    /// The faults that the runs executed. Unlike the plan, these include the faults of patterns and the times at which
    /// triggers fired. A fork must start from them to reproduce the original run.
    faults: Vec<PlannedFault>,
    /// The runs, as [`encode_runs`] encodes them. The page draws its diagrams from these.
    viewer_data: String,
    /// The standalone report, which the page shows in a frame.
    html: String,
}

/// Handles a JSON [`EngineRequest`] and returns the JSON response.
///
/// The response has a `kind` such as `catalogue`, `plan` or `ran`. If the request fails, the kind is `refused` and
/// `message` holds the error.
pub fn handle_request(request: &str) -> String {
    match parse_request(request) {
        Ok(request) => handle_cancellable(&request, &|| true),
        Err(error) => error_response(&error.to_string()),
    }
}

/// Parses a JSON request.
///
/// # Errors
/// Returns an error if the request is malformed.
pub(crate) fn parse_request(request: &str) -> Result<EngineRequest, EngineError> {
    serde_json::from_str(request).map_err(EngineError::MalformedRequest)
}

/// Handles a parsed request. Calls `should_continue` before each simulation step. If that call returns `false`, stops
/// and returns an error response.
pub(crate) fn handle_cancellable(request: &EngineRequest, should_continue: &dyn Fn() -> bool) -> String {
    dispatch(request, should_continue).unwrap_or_else(|error| error_response(&error.to_string()))
}

/// Returns the JSON error response for `message`.
pub(crate) fn error_response(message: &str) -> String {
    json_lines::to_json_line("refused", ErrorResponse { message })
}

fn dispatch(request: &EngineRequest, should_continue: &dyn Fn() -> bool) -> Result<String, EngineError> {
    System::register(classroom_systems());

    match request {
        EngineRequest::Catalogue => Ok(json_lines::to_json_line("catalogue", catalogue())),
        EngineRequest::Plan { config } => {
            let seed = config.seed()?;
            let spec = generate_for_raft(config.input()?, seed)?;
            Ok(json_lines::to_json_line("plan", plan(spec)))
        }
        EngineRequest::Run {
            config,
            systems,
            fork_of,
        } => run_systems(config, systems, fork_of.as_deref(), should_continue),
        EngineRequest::Lessons => Ok(lesson_api::list()),
        EngineRequest::Lesson { run } => lesson_api::questions(run, should_continue),
        EngineRequest::Case { case, seed, steps } => case_study_api::case_study_state(case, seed.as_ref(), steps),
        EngineRequest::Answer { run, answer } => lesson_api::grade(run, answer, should_continue),
    }
}

/// Returns a description of the build target.
fn build_target() -> &'static str {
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
        scenarios: scenario::built_in_scenarios().into_iter().map(plan_built_in).collect(),
        systems: classroom_system_names(),
        kinds: FaultKind::catalogue(),
    }
}

fn plan(spec: RunSpec) -> PlanResponse {
    let topology = spec.settings.topology();
    let systems_with_expectation = classroom_system_names()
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

/// Runs `config` on each system, and returns the results as a JSON line. With `fork_of`, also reports where each run
/// diverges from the run of that configuration.
fn run_systems(
    config: &PlaygroundRunConfig,
    systems: &[String],
    fork_of: Option<&PlaygroundRunConfig>,
    should_continue: &dyn Fn() -> bool,
) -> Result<String, EngineError> {
    let scenario = config.input()?;
    let seed = config.seed()?;
    let systems = run_config::parse_systems(systems)?;

    let comparison = compare_systems(&scenario, &systems, seed, should_continue)?;
    let divergences = match fork_of {
        Some(base) => {
            let original = compare_base(base, &systems, seed, should_continue)?;
            fork_divergence::find_divergences(&original.runs, &comparison.runs)
        }
        None => Vec::new(),
    };

    let file = format!("{}.toml", scenario.settings().name);
    // An unmodified built-in scenario can be referenced by name.
    let scenario_arg = if config.is_custom() {
        file.as_str()
    } else {
        scenario.settings().name.as_str()
    };
    let command = compare_command(scenario_arg, &scenario, &systems, seed);

    let executed = &comparison.runs[0].plan;
    let viewer_data = encode_runs(&comparison.runs, Some(&comparison));
    let response = RunResponse {
        faults: executed
            .faults()
            .iter()
            .map(|fault| PlannedFault::new(fault.clone(), &executed.spec.topology))
            .collect(),
        target: build_target(),
        outcomes: comparison.runs.iter().map(|run| &run.outcome).collect(),
        as_expected: comparison.as_expected,
        unexpected: &comparison.unexpected,
        toml: format!("# {command}\n{}", scenario.to_toml()),
        html: render_html_report_with_data(&comparison.runs, Some(&comparison), &command, &viewer_data),
        viewer_data,
        file,
        command,
        divergences,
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

fn compare_systems(
    input: &RunInput,
    systems: &[System],
    seed: u64,
    should_continue: &dyn Fn() -> bool,
) -> Result<SystemComparison, EngineError> {
    let options = RunOptions::default().with_message_descriptions(true);
    Ok(compare_while(input, systems, seed, &options, should_continue)?)
}

fn compare_base(
    base: &PlaygroundRunConfig,
    systems: &[System],
    seed: u64,
    should_continue: &dyn Fn() -> bool,
) -> Result<SystemComparison, EngineError> {
    if base.seed()? != seed {
        return Err(EngineError::ForkWithOtherSeed);
    }
    compare_systems(&base.input()?, systems, seed, should_continue)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::run::compare;
    use schism_core::scenario::Recording;
    use schism_kv::{DUAL_PRIMARY, RAFT};
    use serde_json::{Value, json};

    pub(super) fn send(request: &Value) -> Value {
        serde_json::from_str(&handle_request(&request.to_string())).expect("the response is valid JSON")
    }

    /// Sends a request that must be refused, and returns the reason.
    pub(super) fn error_message(request: Value) -> String {
        let response = send(&request);
        assert_eq!(response["kind"], "refused", "{response}");
        response["message"].as_str().unwrap().to_owned()
    }

    fn run(config: Value, fork_of: Option<Value>) -> Value {
        send(&json!({"request": "run", "config": config, "systems": ["raft", "dual-primary"], "fork_of": fork_of}))
    }

    #[test]
    fn catalogue_lists_every_scenario_with_its_faults() {
        let catalogue = send(&json!({"request": "catalogue"}));
        assert_eq!(catalogue["kind"], "catalogue");

        let scenarios = catalogue["scenarios"].as_array().unwrap();
        assert_eq!(scenarios.len(), scenario::built_in_sources().len());
        assert_eq!(scenarios[0]["faults"][0]["fault"], "partition");
        assert!(
            scenarios[0]["faults"][0]["description"]
                .as_str()
                .unwrap()
                .starts_with("partition east | west")
        );
        assert!(catalogue["systems"].as_array().unwrap().contains(&json!("raft")));
    }

    /// A run configured in the browser replays with the same digest from its saved file.
    #[test]
    fn saved_run_replays_identically() {
        let faults = json!([{"at_ms": 5000, "for_ms": 4000, "fault": "crash", "target": "n1"}]);
        let response = run(json!({"scenario": "split-brain", "seed": "7", "faults": faults}), None);
        assert_eq!(response["kind"], "ran", "{response}");

        let saved = Scenario::parse("saved.toml", response["toml"].as_str().unwrap()).unwrap();
        assert_eq!(saved.faults.len(), 1);
        let replayed = compare(saved, &[RAFT, DUAL_PRIMARY], 7, &RunOptions::default()).unwrap();
        for (run, outcome) in replayed.runs.iter().zip(response["outcomes"].as_array().unwrap()) {
            assert_eq!(outcome["digest"], json!(run.outcome.digest), "{}", run.outcome.system);
        }

        assert!(response["html"].as_str().unwrap().starts_with("<!doctype html>"));
        assert_eq!(
            response["command"],
            "schism compare split-brain-changed.toml --seed 7 --sim fast --systems raft,dual-primary"
        );
    }

    #[test]
    fn plan_lists_affected_links_and_nodes() {
        let faults = json!([
            {"at_ms": 1, "fault": "isolate", "target": "n5", "from_clients": true},
            {"at_ms": 2, "fault": "full_disk", "target": "west.nodes"},
            {"at_ms": 3, "fault": "crash", "target": "@leader"},
        ]);
        let plan =
            send(&json!({"request": "plan", "config": {"scenario": "split-brain", "seed": 1, "faults": faults}}));

        let field = |fault: usize, name: &str| plan["faults"][fault][name].clone();
        assert_eq!(
            field(0, "links"),
            json!([["n1", "n5"], ["n2", "n5"], ["n3", "n5"], ["n4", "n5"]])
        );
        assert_eq!(field(0, "nodes"), json!([]));
        assert_eq!(field(1, "links"), json!([]));
        assert_eq!(field(1, "nodes"), json!(["n1", "n2"]));
        assert_eq!(field(2, "nodes"), json!([]), "the leader is unknown before the run");
        assert_eq!(field(2, "links"), json!([]), "the leader is unknown before the run");
    }

    #[test]
    fn catalogue_describes_every_fault_kind() {
        let catalogue = send(&json!({"request": "catalogue"}));
        let kinds = catalogue["kinds"].as_array().unwrap();
        let names: Vec<&str> = kinds.iter().map(|kind| kind["name"].as_str().unwrap()).collect();
        assert_eq!(names, FaultKind::NAMES);

        let latency = &kinds[names.iter().position(|name| *name == "latency").unwrap()];
        let description = "extra one-way delay of each message, in milliseconds";
        assert_eq!(
            latency["fields"][2],
            json!({"name": "extra_ms", "description": description})
        );
        let fault = json!({"fault": "latency", "a": ["{a}"], "b": ["{b}"], "extra_ms": 100});
        assert_eq!(
            latency["clicks"],
            json!([{"on": "link", "label": "add 100 ms latency", "fault": fault}])
        );
    }

    /// The page takes its fault menu from the catalogue and hard-codes no fault kind.
    #[test]
    fn page_hard_codes_no_fault_kind() {
        let page = [
            include_str!("page/run_config.mjs"),
            include_str!("page/main.mjs"),
            include_str!("page/network_diagram.mjs"),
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

    #[test]
    fn fork_matches_original_until_changed_fault() {
        let isolate = json!({"at_ms": 6000, "for_ms": 5000, "fault": "isolate", "target": "n2"});
        let crash = json!({"at_ms": 9000, "for_ms": 3000, "fault": "crash", "target": "n1"});
        let base = json!({"scenario": "split-brain", "seed": 3, "faults": [isolate]});
        let fork = json!({"scenario": "split-brain", "seed": 3, "faults": [isolate, crash]});

        let response = run(fork, Some(base.clone()));
        for divergence in response["divergences"].as_array().unwrap() {
            assert_eq!(divergence["at_ns"], 9_000_000_000_u64, "{divergence}");
            assert!(divergence["shared_events"].as_u64().unwrap() > 1000);
        }

        let same = run(base.clone(), Some(base));
        assert_eq!(same["divergences"][0]["at_ns"], Value::Null);
    }

    #[test]
    fn invalid_requests_return_error_messages() {
        assert!(error_message(json!({"request": "what"})).contains("catalogue"));

        let config = |scenario: &str| json!({"scenario": scenario, "seed": 1});
        let run_request =
            |config: Value, systems: Value| json!({"request": "run", "config": config, "systems": systems});
        assert!(error_message(run_request(config("split-brian"), json!(["raft"]))).contains("split-brain"));
        assert!(error_message(run_request(config("split-brain"), json!(["paxos"]))).contains("dual-primary"));
        assert!(error_message(run_request(config("split-brain"), json!([]))).contains("at least one system"));

        let mut config = config("split-brain");
        config["faults"] = json!([{"at_ms": 1, "fault": "crash", "target": "n9"}]);
        assert!(error_message(run_request(config.clone(), json!(["raft"]))).contains("n9"));

        config["faults"] = json!([{"at_ms": 1, "fault": "crash", "target": "n1", "ponies": 1}]);
        assert!(error_message(run_request(config, json!(["raft"]))).contains("ponies"));

        let text = "version = 1\nname = \"x\"\n";
        assert!(error_message(json!({"request": "plan", "config": {"toml": text, "seed": 1}})).contains("title"));
    }

    /// The title, description and expectations apply only to the original faults.
    #[test]
    fn edited_scenario_gets_new_title_and_no_expectations() {
        let faults = json!([{"at_ms": 5000, "for_ms": 4000, "fault": "crash", "target": "n1"}]);
        let config = json!({"scenario": "split-brain", "seed": 7, "faults": faults});
        let plan = send(&json!({"request": "plan", "config": config}));
        assert_eq!(plan["title"], "split-brain with other faults");
        assert_eq!(plan["description"], "");

        let page = run(config, None)["html"].as_str().unwrap().to_owned();
        assert!(
            !page.contains("twelve seconds"),
            "the original description must be dropped"
        );
        assert!(
            !page.contains("as expected"),
            "the original expectations must be dropped"
        );
        assert!(!page.contains("Not as expected"));
    }

    #[test]
    fn editing_a_saved_scenario_does_not_repeat_the_name_suffix() {
        let sites = json!([{"name": "east", "nodes": 3, "clients": 1}]);
        let first =
            PlaygroundRunConfig::deserialize(json!({"scenario": "split-brain", "seed": 7, "faults": []})).unwrap();
        let toml = first.input().unwrap().to_toml();
        let plan = send(&json!({"request": "plan", "config": {"toml": toml, "seed": 7, "sites": sites, "faults": []}}));
        assert_eq!(plan["scenario"], "split-brain-changed");
        assert_eq!(plan["title"], "split-brain with another cluster and other faults");
    }

    #[test]
    fn cancelled_run_stops_at_next_step() {
        let request = json!({"request": "run", "config": {"scenario": "split-brain", "seed": 1}, "systems": ["raft"]});
        let steps = std::cell::Cell::new(0);
        let should_continue = || {
            steps.set(steps.get() + 1);
            steps.get() < 100
        };

        let response = handle_cancellable(&parse_request(&request.to_string()).unwrap(), &should_continue);
        assert!(response.contains("\"refused\""), "{response}");
        assert!(response.contains("stopped"), "{response}");
        assert_eq!(steps.get(), 100);
    }

    #[test]
    fn builtin_scenarios_are_within_limits() {
        for (name, text) in scenario::built_in_sources() {
            for config in [json!({"scenario": name, "seed": 1}), json!({"toml": text, "seed": 1})] {
                let plan = send(&json!({"request": "plan", "config": config}));
                assert_eq!(plan["kind"], "plan", "{name}: {plan}");
            }
        }
    }

    /// A manual purchase does not affect earlier events.
    #[test]
    fn manual_purchase_is_added_to_the_script() {
        // The scenario has 12 purchases of seats 0 to 5. Four of them precede the added purchase.
        let valid_seat = 2;
        let unknown_seat = 6;
        let with_purchase_of = |seat: u32| {
            let purchase = json!({"at_ms": 8100, "client": 5, "key": seat});
            json!({"scenario": "seat-14c", "seed": 7, "purchases": [purchase]})
        };

        let fork_of = json!({"scenario": "seat-14c", "seed": 7});
        let response = run(with_purchase_of(valid_seat), Some(fork_of));
        assert_eq!(response["kind"], "ran", "{response}");
        for divergence in response["divergences"].as_array().unwrap() {
            assert_eq!(divergence["at_ns"], 8_100_000_000_u64, "{divergence}");
        }

        let saved = Recording::parse("saved.toml", response["toml"].as_str().unwrap()).unwrap();
        let script = saved.spec.script;
        assert_eq!(script.len(), 13);
        let added = &script[4];
        assert_eq!(added.client, 5);
        assert_eq!(added.at_us, 8_100_000);

        let rejected = run(with_purchase_of(unknown_seat), None);
        assert!(
            rejected["message"].as_str().unwrap().contains("unknown seat 6"),
            "{rejected}"
        );
    }

    #[test]
    fn purchases_require_a_ticket_sale() {
        let config = json!({"scenario": "split-brain", "seed": 7, "purchases": []});
        assert!(
            run(config, None)["message"]
                .as_str()
                .unwrap()
                .contains("not a ticket sale")
        );
    }

    /// Returns a configuration of `raft-basics` with an added write at each of the `times`.
    fn with_writes_at_ms(times: &[u64]) -> Value {
        let writes: Vec<Value> = times.iter().map(|at_ms| json!({"at_ms": at_ms, "client": 0})).collect();
        json!({"scenario": "raft-basics", "seed": 1, "writes": writes})
    }

    /// An added write does not affect earlier events, including those of an earlier added write.
    #[test]
    fn added_write_forks_the_run_at_its_time() {
        let fork_of = with_writes_at_ms(&[9_000]);
        let response = run(with_writes_at_ms(&[9_000, 13_000]), Some(fork_of));
        assert_eq!(
            response["divergences"][0]["at_ns"], 13_000_000_000_u64,
            "{}",
            response["message"]
        );

        let saved = Recording::parse("saved.toml", response["toml"].as_str().unwrap()).unwrap();
        let scenario = schism_core::scenario::load("raft-basics").unwrap();
        assert_eq!(saved.spec.script.len(), scenario.workload.operations as usize + 2);
    }

    #[test]
    fn writes_are_rejected_if_too_late_too_many_or_in_a_sale() {
        let error = |config: Value| run(config, None)["message"].as_str().unwrap().to_owned();
        assert!(error(with_writes_at_ms(&[99_000])).contains("after the end of the run"));
        assert!(error(with_writes_at_ms(&[1; 201])).contains("limit of 200"));
        assert!(error(json!({"scenario": "seat-14c", "seed": 7, "writes": []})).contains("add purchases instead"));
    }

    /// Inserts `line` after `table_header`, in place of the lines that set the same key.
    fn with_setting(toml: &str, table_header: &str, line: &str) -> String {
        let name = line.split('=').next().unwrap();
        let retained: String = toml
            .lines()
            .filter(|retained| !retained.starts_with(name))
            .map(|retained| format!("{retained}\n"))
            .collect();

        let (top, rest) = retained.split_once(table_header).unwrap();
        format!("{top}{table_header}\n{line}\n{rest}")
    }

    #[test]
    fn oversized_scenarios_are_rejected() {
        let plan_error = |config: Value| error_message(json!({"request": "plan", "config": config}));
        let (_, split_brain) = scenario::built_in_sources()[0];

        // Prefix the duration with the digit 9.
        let long = split_brain.replacen("duration_ms = ", "duration_ms = 9", 1);
        assert_ne!(long, split_brain);
        let message = plan_error(json!({"toml": long, "seed": 1}));
        assert!(message.contains("seconds"), "{message}");

        for (line, table, expected) in [
            ("keys = 4294967295", "[workload]", "keys"),
            ("operations = 4294967295", "[workload]", "operations"),
            ("election_max_ms = 86400000", "[timing]", "election timeout"),
            ("nemesis = { faults = 4000000000 }", "version = 1", "faults"),
        ] {
            let toml = with_setting(split_brain, table, line);
            let message = plan_error(json!({"toml": toml, "seed": 1}));
            assert!(message.contains(expected), "{line}: {message}");
        }

        let flapping =
            json!([{"at_ms": 0, "fault": "flapping", "groups": [["east"], ["west"]], "down_ms": 1, "up_ms": 1}]);
        let message = plan_error(json!({"scenario": "split-brain", "seed": 1, "faults": flapping}));
        assert!(message.contains("flapping link"), "{message}");

        let sites = json!([{"name": "east", "nodes": 12, "clients": 2}, {"name": "west", "nodes": 2, "clients": 2}]);
        let message = plan_error(json!({"scenario": "split-brain", "seed": 1, "sites": sites}));
        assert!(message.contains("nodes"), "{message}");
    }
}
