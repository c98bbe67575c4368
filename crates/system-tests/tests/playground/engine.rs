//! Tests of the requests that need only the two stores.

use crate::ENGINE;
use crate::requests::{error_message, send};
use schism_faults::kinds::FaultKind;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_playground::engine::{EngineRequest, RequestMonitor};
use schism_report::compare::compare;
use schism_report::event_format::first_difference;
use schism_run::{RunOptions, generate};
use schism_scenario::{Recording, RunInput, Scenario};
use serde_json::{Value, json};

fn run(config: Value) -> Value {
    send(&json!({"request": "run", "config": config, "systems": ["raft", "dual-primary"]}))
}

/// Returns the file that the page saves for `config`. It is the same for every system, so only the fastest one runs.
fn saved_toml(config: &Value) -> String {
    let response = send(&json!({"request": "run", "config": config, "systems": ["dual-primary"]}));
    assert_eq!(response["kind"], "ran", "{response}");
    response["toml"].as_str().unwrap().to_owned()
}

fn saved_input(config: &Value) -> RunInput {
    RunInput::parse("saved.toml", &saved_toml(config), None).unwrap()
}

/// Asserts that under both stores, the first event that differs between two configurations is at `expected_ms`.
fn assert_diverges_at(original: &Value, fork: &Value, expected_ms: u64) {
    let simulate = |config: &Value| {
        let seed = config["seed"].as_u64().unwrap();
        compare(saved_input(config), &[RAFT, DUAL_PRIMARY], seed, &RunOptions::default())
            .unwrap()
            .runs
    };

    for (original, fork) in simulate(original).iter().zip(&simulate(fork)) {
        let index = first_difference(&original.trace, &fork.trace).expect("the runs should differ");
        let time = original.trace.events[index].time.min(fork.trace.events[index].time);
        assert_eq!(time.as_millis(), expected_ms, "{}", fork.outcome.system);
    }
}

#[test]
fn catalogue_lists_every_scenario_with_its_faults() {
    let catalogue = send(&json!({"request": "catalogue"}));
    assert_eq!(catalogue["kind"], "catalogue");

    let scenarios = catalogue["scenarios"].as_array().unwrap();
    assert_eq!(scenarios.len(), schism_scenario::built_in_sources().len());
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
    let response = run(json!({"scenario": "split-brain", "seed": "7", "faults": faults}));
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
    let plan = send(&json!({"request": "plan", "config": {"scenario": "split-brain", "seed": 1, "faults": faults}}));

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

#[test]
fn fork_matches_original_until_changed_fault() {
    let isolate = json!({"at_ms": 6000, "for_ms": 5000, "fault": "isolate", "target": "n2"});
    let crash = json!({"at_ms": 9000, "for_ms": 3000, "fault": "crash", "target": "n1"});
    let base = json!({"scenario": "split-brain", "seed": 3, "faults": [isolate]});
    let fork = json!({"scenario": "split-brain", "seed": 3, "faults": [isolate, crash]});

    assert_diverges_at(&base, &fork, 9000);
}

#[test]
fn invalid_requests_return_error_messages() {
    assert!(error_message(json!({"request": "what"})).contains("catalogue"));

    let config = |scenario: &str| json!({"scenario": scenario, "seed": 1});
    let run_request = |config: Value, systems: Value| json!({"request": "run", "config": config, "systems": systems});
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

    let page = run(config)["html"].as_str().unwrap().to_owned();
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
    let toml = saved_toml(&json!({"scenario": "split-brain", "seed": 7, "faults": []}));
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

    let request = EngineRequest::parse(request.to_string()).unwrap();
    let monitor = RequestMonitor {
        should_continue: &should_continue,
        on_progress: &|_| (),
    };
    let response = ENGINE.handle_monitored(&request, monitor);
    assert!(response.contains("\"refused\""), "{response}");
    assert!(response.contains("stopped"), "{response}");
    assert_eq!(steps.get(), 100);
}

#[test]
fn builtin_scenarios_are_within_limits() {
    for (name, text) in schism_scenario::built_in_sources() {
        for config in [json!({"scenario": name, "seed": 1}), json!({"toml": text, "seed": 1})] {
            let plan = send(&json!({"request": "plan", "config": config}));
            assert_eq!(plan["kind"], "plan", "{name}: {plan}");
        }
    }
}

/// A manual purchase does not affect earlier events.
#[test]
fn manual_purchase_is_added_to_the_script() {
    // The scenario has seats 0 to 5 and four purchases. Two of them precede the added purchase.
    let valid_seat = 2;
    let unknown_seat = 6;
    let with_purchase_of = |seat: u32| {
        let purchase = json!({"at_ms": 8100, "client": 5, "key": seat});
        json!({"scenario": "seat-14c", "seed": 7, "purchases": [purchase]})
    };

    let original = json!({"scenario": "seat-14c", "seed": 7});
    assert_diverges_at(&original, &with_purchase_of(valid_seat), 8100);

    let response = run(with_purchase_of(valid_seat));
    let saved = Recording::parse("saved.toml", response["toml"].as_str().unwrap()).unwrap();
    let script = saved.spec.script;
    assert_eq!(script.len(), 5);
    let added = &script[2];
    assert_eq!(added.client, 5);
    assert_eq!(added.at_us, 8_100_000);

    let rejected = run(with_purchase_of(unknown_seat));
    assert!(
        rejected["message"].as_str().unwrap().contains("unknown seat 6"),
        "{rejected}"
    );
}

#[test]
fn purchases_stay_at_their_site_when_the_number_of_clients_changes() {
    let buyers = |west: u16, east: u16| -> Vec<String> {
        let sites =
            json!([{"name": "west", "nodes": 2, "clients": west}, {"name": "east", "nodes": 3, "clients": east}]);
        let config = json!({"scenario": "seat-14c", "seed": 7, "sites": sites});
        let spec = generate(saved_input(&config), RAFT, 7).unwrap();

        let names = &spec.settings.names.clients;
        let describe = |client: u32| format!("{client} {}", names[client as usize]);
        spec.script.iter().map(|op| describe(op.client)).collect()
    };

    assert_eq!(buyers(6, 3), ["0 Cem", "2 Ana", "8 Ben", "6 Dua"]);
    assert_eq!(buyers(2, 1), ["0 Cem", "1 Eva", "2 Dua", "2 Dua"]);
    assert_eq!(buyers(0, 3), ["2 Ben", "0 Dua"]);
}

#[test]
fn purchases_require_a_ticket_sale() {
    let config = json!({"scenario": "split-brain", "seed": 7, "purchases": []});
    assert!(run(config)["message"].as_str().unwrap().contains("not a ticket sale"));
}

/// Returns a configuration of `raft-basics` with an added write at each of the `times`.
fn with_writes_at_ms(times: &[u64]) -> Value {
    let writes: Vec<Value> = times.iter().map(|at_ms| json!({"at_ms": at_ms, "client": 0})).collect();
    json!({"scenario": "raft-basics", "seed": 1, "writes": writes})
}

/// An added write does not affect earlier events, including those of an earlier added write.
#[test]
fn added_write_forks_the_run_at_its_time() {
    let fork = with_writes_at_ms(&[8_000, 13_000]);
    assert_diverges_at(&with_writes_at_ms(&[8_000]), &fork, 13_000);

    let response = run(fork);
    let saved = Recording::parse("saved.toml", response["toml"].as_str().unwrap()).unwrap();
    let scenario = schism_scenario::load("raft-basics").unwrap();
    assert_eq!(saved.spec.script.len(), scenario.workload.script.len() + 2);
}

#[test]
fn writes_are_rejected_if_too_late_too_many_or_in_a_sale() {
    let error = |config: Value| run(config)["message"].as_str().unwrap().to_owned();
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
    let (_, split_brain) = schism_scenario::built_in_sources()[0];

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

    let flapping = json!([{"at_ms": 0, "fault": "flapping", "groups": [["east"], ["west"]], "down_ms": 1, "up_ms": 1}]);
    let message = plan_error(json!({"scenario": "split-brain", "seed": 1, "faults": flapping}));
    assert!(message.contains("flapping link"), "{message}");

    let sites = json!([{"name": "east", "nodes": 12, "clients": 2}, {"name": "west", "nodes": 2, "clients": 2}]);
    let message = plan_error(json!({"scenario": "split-brain", "seed": 1, "sites": sites}));
    assert!(message.contains("nodes"), "{message}");
}
