//! Canaries: each plants one known defect in an otherwise correct system, which must then fail with default settings.
//!
//! If a canary passes, a check is missing: fix the check, and do not tune the scenario or the seed. These tests need
//! Python and user namespaces.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod models;
mod raft;
mod recordings;
mod service;

use schism_checks::CheckName::{self, *};
use schism_checks::Verdict;
use schism_run::{PropertyTable, RunError, RunOptions, RunTarget, execute_target};
use serde_json::Value as Json;
use std::path::Path;
use std::process::ExitStatus;
use strum::VariantArray;

/// The directory of the programs and their system files.
const DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/canaries");
/// The number of seeds that a cell may use, starting with the default. In some seeds, the faults do not expose a defect.
const SEEDS: u64 = 8;
/// A value that no client writes.
const GARBAGE: u64 = 987_654_321;
/// A defect in an operation occurs once in this many opportunities.
const PERIOD: u64 = 5;

/// `store.py` describes each defect, and uses the same names.
#[derive(Debug, Clone, Copy, PartialEq, strum::VariantArray)]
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

#[derive(Debug, Clone, Copy, PartialEq, strum::VariantArray)]
enum Model {
    KeyValue,
    Queue,
    Set,
    Lock,
    Counter,
    Log,
    EventualSet,
    EventualCounter,
}

impl Model {
    /// Returns the systems of this model that get every defect. `models` has a few defects for all the others.
    fn systems(self) -> &'static [Kind] {
        use Kind::*;
        match self {
            Model::KeyValue => &[
                SystemFile("http"),
                SystemFile("redis"),
                SystemFile("kv"),
                NodeProgram("lin-kv"),
                InProcess,
                Raft,
            ],
            Model::Queue => &[SystemFile("queue"), InProcess],
            Model::Lock => &[SystemFile("lock"), InProcess],
            Model::EventualSet => &[NodeProgram("g-set")],
            Model::Set | Model::Counter | Model::Log | Model::EventualCounter => &[InProcess],
        }
    }
}

impl Defect {
    /// Returns the models to which this defect applies.
    ///
    /// A set may return stale reads, and a queue or a lock has no pure reads. In a queue or a set, a lost write is a
    /// dropped item. A lock holds no values, and a grant that it loses is a double grant.
    fn models(self) -> &'static [Model] {
        match self {
            Defect::None | Defect::DeadNode | Defect::Divergence | Defect::Crash | Defect::EmptyDisk => Model::VARIANTS,
            Defect::StaleRead | Defect::LostWrite => &[Model::KeyValue],
            Defect::Garbage => &[Model::KeyValue, Model::Queue, Model::EventualSet],
            Defect::AppliedTwice => &[
                Model::KeyValue,
                Model::Queue,
                Model::EventualSet,
                Model::Counter,
                Model::Log,
            ],
            Defect::DoubleGrant => &[Model::Lock],
            Defect::DroppedItem => &[
                Model::Queue,
                Model::Set,
                Model::Counter,
                Model::Log,
                Model::EventualSet,
                Model::EventualCounter,
            ],
        }
    }

    /// Returns the properties of which this defect must violate at least one.
    fn expected_violations(self) -> &'static [CheckName] {
        match self {
            Defect::None => &[],
            Defect::StaleRead | Defect::LostWrite => &[Linearizability],
            Defect::Garbage => &[Linearizability, ValidResponse, Service],
            Defect::AppliedTwice => &[Linearizability, Service],
            Defect::DroppedItem => &[Linearizability, LostWrite],
            Defect::DoubleGrant => &[Linearizability, LeaseExclusivity],
            Defect::DeadNode => &[Liveness, CatchUp, Convergence],
            Defect::Divergence => &[Linearizability, LeaseExclusivity, Convergence],
            Defect::Crash => &[Panic],
            Defect::EmptyDisk => &[Linearizability, LeaseExclusivity, LostWrite, LogDurability],
        }
    }
}

/// One defect in one system.
#[derive(Debug, Clone, Copy)]
struct Cell {
    kind: Kind,
    model: Model,
    defect: Defect,
}

impl Cell {
    fn new(kind: Kind, model: Model, defect: Defect) -> Cell {
        Cell { kind, model, defect }
    }
}

/// The reason why a cell has the wrong result.
#[derive(Debug, thiserror::Error)]
enum CellError {
    #[error("the expected violations are {expected:?}, but got {table:?}")]
    WrongProperties {
        expected: &'static [CheckName],
        table: PropertyTable,
    },
    #[error("{status}\n{output}")]
    WrongExitCode { status: ExitStatus, output: String },
    #[error(transparent)]
    Run(#[from] RunError),
}

#[test]
fn sample_of_defects_is_detected() {
    assert_cells([
        Cell::new(Kind::SystemFile("http"), Model::KeyValue, Defect::DeadNode),
        Cell::new(Kind::SystemFile("kv"), Model::KeyValue, Defect::None),
        Cell::new(Kind::NodeProgram("g-set"), Model::EventualSet, Defect::DroppedItem),
        Cell::new(Kind::InProcess, Model::Lock, Defect::None),
        Cell::new(Kind::InProcess, Model::Lock, Defect::DoubleGrant),
        Cell::new(Kind::Raft, Model::KeyValue, Defect::StaleRead),
    ]);
}

#[test]
#[ignore = "slow; run by `.ci/full canaries`"]
fn every_system_passes_only_without_a_defect() {
    let mut cells = Vec::new();
    for &defect in Defect::VARIANTS {
        for &model in defect.models() {
            cells.extend(model.systems().iter().map(|&kind| Cell::new(kind, model, defect)));
        }
    }
    assert_cells(cells);
}

/// Runs the cells, and reports all that have the wrong result.
fn assert_cells(cells: impl IntoIterator<Item = Cell>) {
    let mut failures = Vec::new();
    for cell in cells {
        if let Err(problem) = check_cell(cell) {
            failures.push(format!("{cell:?}: {problem}"));
        }
    }

    assert!(
        failures.is_empty(),
        "{} cells have the wrong result:\n\n{}",
        failures.len(),
        failures.join("\n\n")
    );
}

/// Runs seeds until one has the right result. A violation without a defect is wrong in any seed.
fn check_cell(cell: Cell) -> Result<(), CellError> {
    let expected = cell.defect.expected_violations();
    let mut table = PropertyTable::default();
    for seed in 0..SEEDS {
        table = run_cell(cell, seed)?;
        match (cell.defect, table.verdict()) {
            (Defect::None, Verdict::Pass) => return Ok(()),
            (Defect::None, Verdict::Violation) => break,
            _ if expected.iter().any(|check| table.has_held(*check) == Some(false)) => return Ok(()),
            _ => {}
        }
    }
    Err(CellError::WrongProperties { expected, table })
}

fn run_cell(Cell { kind, model, defect }: Cell, seed: u64) -> Result<PropertyTable, CellError> {
    let mut scenario = schism_scenario::load("service").unwrap();
    // A target serves only one run, so it cannot be measured first.
    scenario.swarm = None;
    let spec = scenario.generate(seed).unwrap();

    let run = |target: RunTarget| {
        let run = execute_target(&spec, &target, &RunOptions::default())?;
        Ok(run.outcome.properties)
    };
    let run_system = |system: String| run_command(Path::new(DIR), "service", &system, seed);
    match kind {
        Kind::SystemFile(name) => run_system(format!("{name}.toml:defect={defect:?}")),
        Kind::NodeProgram(name) => run_system(format!("nodes/{name}:python3 -BES node.py {defect:?} {name}")),
        Kind::InProcess => run(service::create(&spec.settings, model, defect)),
        Kind::Raft => run(raft::create(&spec.settings, defect)),
    }
}

/// Runs `system` with the complete executable in `dir`. Returns its properties, if they agree with the exit code.
fn run_command(dir: &Path, scenario: &str, system: &str, seed: u64) -> Result<PropertyTable, CellError> {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_schism"));
    command.current_dir(dir);
    command.args(["run", scenario, "--system", system, "--no-record", "--format", "json"]);
    let output = command
        .env("SCHISM_SEED", seed.to_string())
        .env_remove("SCHISM_LOG")
        .output()
        .unwrap();

    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    // If the output has no outcome, an empty table is compared with the exit code.
    let outcome: Json = serde_json::from_str(stdout.lines().next().unwrap_or_default()).unwrap_or_default();
    let table = serde_json::from_value::<PropertyTable>(outcome["properties"].clone()).unwrap_or_default();

    match (table.verdict(), output.status.code()) {
        (Verdict::Pass, Some(0)) | (Verdict::Violation, Some(1)) | (Verdict::Inconclusive, Some(2)) => Ok(table),
        _ => Err(CellError::WrongExitCode {
            status: output.status,
            output: format!("{stdout}{stderr}"),
        }),
    }
}
