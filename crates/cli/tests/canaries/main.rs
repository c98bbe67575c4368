//! Canaries: each plants one known defect in an otherwise correct system, which must then fail with default settings.
//!
//! If a canary passes, a check is missing: fix the check, and do not tune the scenario or the seed. These tests need
//! Python and user namespaces.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod raft;
mod recordings;
mod service;

use schism::check::CheckName::{self, *};
use schism::run::{PropertyTable, RunOptions, RunTarget, Verdict, execute_target};
use serde_json::Value as Json;

/// The number of seeds that a cell may use, starting with the default. In some seeds, the faults do not expose a defect.
const SEEDS: u64 = 8;
/// A value that no client writes.
const GARBAGE: u64 = 987_654_321;
/// A defect in an operation occurs once in this many opportunities.
const PERIOD: u64 = 5;

/// `store.py` describes each defect, and uses the same names.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Defect {
    None,
    StaleRead,
    LostWrite,
    Garbage,
    AppliedTwice,
    DoubleGrant,
    DroppedItem,
    DeadNode,
    Divergence,
    Crash,
    EmptyDisk,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    SystemFile(&'static str),
    NodeProgram(&'static str),
    InProcess,
    Raft,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Model {
    KeyValue,
    Queue,
    Set,
    Lock,
}

/// Each defect, the models to which it applies, and the properties of which it must violate at least one.
///
/// The other cells are inapplicable. A set may return stale reads, and a queue or a lock has no pure reads. In a queue or
/// a set, a lost write is a dropped item. A lock holds no values, and a grant that it loses is a double grant.
const DEFECTS: [(Defect, &[Model], &[CheckName]); 11] = {
    use Model::{KeyValue, Lock, Queue, Set};
    const ALL: &[Model] = &[KeyValue, Queue, Set, Lock];
    [
        (Defect::None, ALL, &[]),
        (Defect::StaleRead, &[KeyValue], &[Linearizability]),
        (Defect::LostWrite, &[KeyValue], &[Linearizability]),
        (
            Defect::Garbage,
            &[KeyValue, Queue, Set],
            &[Linearizability, ValidResponse, Service],
        ),
        (
            Defect::AppliedTwice,
            &[KeyValue, Queue, Set],
            &[Linearizability, Service],
        ),
        (Defect::DoubleGrant, &[Lock], &[Linearizability, LeaseExclusivity]),
        (Defect::DroppedItem, &[Queue, Set], &[Linearizability, Service]),
        (Defect::DeadNode, ALL, &[Liveness, CatchUp, Convergence]),
        (
            Defect::Divergence,
            ALL,
            &[Linearizability, LeaseExclusivity, Service, Convergence],
        ),
        (Defect::Crash, ALL, &[Panic]),
        (
            Defect::EmptyDisk,
            ALL,
            &[Linearizability, LeaseExclusivity, Service, LogDurability],
        ),
    ]
};

#[test]
fn sample_of_defects_is_detected() {
    assert_cells([
        (Kind::SystemFile("http"), Model::KeyValue, Defect::DeadNode),
        (Kind::NodeProgram("g-set"), Model::Set, Defect::DroppedItem),
        (Kind::InProcess, Model::Lock, Defect::None),
        (Kind::InProcess, Model::Lock, Defect::DoubleGrant),
        (Kind::Raft, Model::KeyValue, Defect::StaleRead),
    ]);
}

#[test]
#[ignore = "slow; run by `.ci/full canaries`"]
fn every_system_passes_only_without_a_defect() {
    use {Kind::*, Model::*};
    let systems: [(Model, &[Kind]); 4] = [
        (
            KeyValue,
            &[
                SystemFile("http"),
                SystemFile("redis"),
                SystemFile("kv"),
                NodeProgram("lin-kv"),
                InProcess,
                Raft,
            ],
        ),
        (Queue, &[SystemFile("queue"), InProcess]),
        (Lock, &[SystemFile("lock"), InProcess]),
        (Set, &[NodeProgram("g-set")]),
    ];
    let mut cells = Vec::new();
    for (defect, models, _) in DEFECTS {
        for (model, kinds) in systems.into_iter().filter(|(model, _)| models.contains(model)) {
            cells.extend(kinds.iter().map(|kind| (*kind, model, defect)));
        }
    }
    assert_cells(cells);
}

/// Runs the cells, and reports all that have the wrong result.
fn assert_cells(cells: impl IntoIterator<Item = (Kind, Model, Defect)>) {
    let failure = |cell: (Kind, Model, Defect)| check_cell(cell).err().map(|problem| format!("{cell:?}: {problem}"));
    let failures: Vec<String> = cells.into_iter().filter_map(failure).collect();
    assert!(
        failures.is_empty(),
        "{} cells have the wrong result:\n\n{}",
        failures.len(),
        failures.join("\n\n")
    );
}

/// Runs seeds until one has the right result. A violation without a defect is wrong in any seed.
fn check_cell(cell @ (.., defect): (Kind, Model, Defect)) -> Result<(), String> {
    let expected = DEFECTS.into_iter().find(|row| row.0 == defect).unwrap().2;
    let mut table = PropertyTable::default();
    for seed in 0..SEEDS {
        table = run_cell(cell, seed)?;
        match (defect, table.verdict()) {
            (Defect::None, Verdict::Pass) => return Ok(()),
            (Defect::None, Verdict::Violation) => break,
            _ if expected.iter().any(|check| table.has_held(*check) == Some(false)) => return Ok(()),
            _ => {}
        }
    }
    Err(format!("the expected violations are {expected:?}, but got {table:?}"))
}

fn run_cell((kind, model, defect): (Kind, Model, Defect), seed: u64) -> Result<PropertyTable, String> {
    let mut scenario = schism::scenario::load("service").unwrap();
    // A target serves only one run, so it cannot be measured first.
    scenario.swarm = None;
    let spec = scenario.generate(seed).unwrap();

    let run = |target: RunTarget| {
        let result = execute_target(&spec, &target, &RunOptions::default());
        result
            .map(|run| run.outcome.properties)
            .map_err(|error| error.to_string())
    };
    match kind {
        Kind::SystemFile(name) => run_command(&format!("{name}.toml:defect={defect:?}"), seed),
        Kind::NodeProgram(name) => run_command(&format!("nodes/{name}:python3 -BES node.py {defect:?}"), seed),
        Kind::InProcess => run(service::create(&spec.settings, model, defect)),
        Kind::Raft => run(raft::create(&spec.settings, defect)),
    }
}

/// Runs `system` with the complete executable. Returns its properties, if they agree with the exit code.
fn run_command(system: &str, seed: u64) -> Result<PropertyTable, String> {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_schism"));
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/canaries"));
    command.args(["run", "service", "--system", system, "--no-record", "--format", "json"]);
    let output = command
        .env("SCHISM_SEED", seed.to_string())
        .env_remove("SCHISM_LOG")
        .output()
        .unwrap();
    let (stdout, stderr) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    let outcome: Json = serde_json::from_str(stdout.lines().next().unwrap_or_default()).unwrap_or_default();
    let table = serde_json::from_value::<PropertyTable>(outcome["properties"].clone()).unwrap_or_default();
    match (table.verdict(), output.status.code()) {
        (Verdict::Pass, Some(0)) | (Verdict::Violation, Some(1)) | (Verdict::Inconclusive, Some(2)) => Ok(table),
        _ => Err(format!("{}\n{stdout}{stderr}", output.status)),
    }
}
