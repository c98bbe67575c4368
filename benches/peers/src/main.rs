//! Compares schism's checker with others from crates.io on the same histories. Run `cargo run --release` in this
//! directory.
//!
//! Each measurement runs in its own process with a ten-second limit. The histories contain only reads and writes of
//! unique values, which all checkers support. The other checkers do not support keys, so they check one key at a time.
//!
//! `cargo run --release -- PROGRAM` adds a checker written in any language. PROGRAM reads the history from standard
//! input, in the JSON lines format of `schism check`, and prints its verdict and its fastest time in seconds, such as
//! `true 0.25`.

use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{CompletionType, OperationRow, RegisterCall};
use schism_checks::linearizability::history_generator::{self, GeneratorConfig, OperationMix};
use schism_checks::linearizability::{CheckOptions, check_columns};
use schism_trace::time::ScenarioTime;
use stateright::semantics::register::{Register, RegisterOp, RegisterRet};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester};
use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::register::{RegisterOperation, RegisterSpecification};

const TIME_LIMIT: Duration = Duration::from_secs(10);

/// The shape of a generated history.
#[derive(Clone, Copy)]
struct Case {
    operations: usize,
    clients: usize,
    keys: usize,
    has_stale_read: bool,
}

impl Case {
    const fn new(operations: usize, clients: usize, keys: usize) -> Case {
        Case {
            operations,
            clients,
            keys,
            has_stale_read: false,
        }
    }

    const fn with_stale_read(self) -> Case {
        Case {
            has_stale_read: true,
            ..self
        }
    }
}

const CASES: [Case; 11] = [
    Case::new(100, 5, 1),
    Case::new(100, 5, 1).with_stale_read(),
    Case::new(1_000, 5, 1),
    Case::new(1_000, 10, 1),
    Case::new(1_000, 10, 1).with_stale_read(),
    Case::new(1_000, 50, 1),
    Case::new(10_000, 10, 1),
    Case::new(100_000, 10, 10),
    Case::new(100_000, 10, 10).with_stale_read(),
    Case::new(1_000_000, 50, 100),
    Case::new(1_000_000, 50, 100).with_stale_read(),
];

const CHECKERS: [&str; 3] = ["schism", "stateright", "todc-utils"];

/// A checker's verdict, and the time that it took.
struct Measurement {
    is_linearizable: bool,
    seconds: f64,
}

impl Measurement {
    fn parse(output: &str) -> Option<Measurement> {
        let (verdict, seconds) = output.trim().split_once(' ')?;
        Some(Measurement {
            is_linearizable: verdict.parse().ok()?,
            seconds: seconds.parse().ok()?,
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Invocation,
    Completion,
}

/// The start or the end of an operation.
struct Event {
    at: ScenarioTime,
    phase: Phase,
    row: OperationRow,
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();

    // `spawn_built_in` starts this executable again, with two arguments, for a single measurement.
    if let [checker, row] = &arguments[..] {
        return measure(checker, row.parse().expect("the argument is a row index"));
    }

    let checkers: Vec<&str> = CHECKERS
        .into_iter()
        .chain(arguments.iter().map(String::as_str))
        .collect();
    println!("| operations / clients / keys | {} |", checkers.join(" | "));
    println!("|---|{}", "---|".repeat(checkers.len()));

    for (row, case) in CASES.into_iter().enumerate() {
        let mut times = Vec::new();
        for checker in &checkers {
            times.push(measure_in_subprocess(checker, row));
        }
        let schism_time = times[0];
        let cells: Vec<String> = times.iter().map(|time| format_cell(*time, schism_time)).collect();

        let Case {
            operations,
            clients,
            keys,
            has_stale_read,
        } = case;
        let kind = if has_stale_read { "one stale read" } else { "valid" };
        println!("| {operations} / {clients} / {keys}, {kind} | {} |", cells.join(" | "));
    }
}

fn format_cell(time: Option<f64>, baseline: Option<f64>) -> String {
    let Some(time) = time else { return "> 10 s".to_owned() };
    match baseline {
        Some(baseline) if time > baseline => format!("{} ({:.0} x)", format_duration(time), time / baseline),
        _ => format_duration(time),
    }
}

fn format_duration(seconds: f64) -> String {
    if seconds < 1e-3 {
        format!("{:.0} us", seconds * 1e6)
    } else if seconds < 1.0 {
        format!("{:.1} ms", seconds * 1e3)
    } else {
        format!("{seconds:.1} s")
    }
}

/// Runs a measurement in a subprocess. Returns `None` if it exceeds the time limit.
fn measure_in_subprocess(checker: &str, row: usize) -> Option<f64> {
    let child = if CHECKERS.contains(&checker) {
        spawn_built_in(checker, row)
    } else {
        spawn_external(checker, row)
    };
    let output = wait_for_output(child)?;

    let Some(Measurement {
        is_linearizable,
        seconds,
    }) = Measurement::parse(&output)
    else {
        panic!("expected {checker} to print a verdict and a time in seconds, such as `true 0.25`, found {output:?}");
    };
    assert_eq!(
        is_linearizable, !CASES[row].has_stale_read,
        "{checker} returned the wrong verdict for row {row}"
    );
    (seconds < TIME_LIMIT.as_secs_f64()).then_some(seconds)
}

/// Starts this executable, which generates the history itself.
fn spawn_built_in(checker: &str, row: usize) -> Child {
    Command::new(std::env::current_exe().expect("the executable has a path"))
        .arg(checker)
        .arg(row.to_string())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {checker}: {error}"))
}

/// Starts the program `checker`, and sends it the history.
fn spawn_external(checker: &str, row: usize) -> Child {
    let mut child = Command::new(checker)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {checker}: {error}"));

    let json = schism_models::history::formats::write_json(&generate_history(row));
    let mut input = child.stdin.take().expect("the standard input is piped");
    input
        .write_all(json.as_bytes())
        .unwrap_or_else(|error| panic!("cannot send the history to {checker}: {error}"));
    child
}

/// Returns the standard output of `child`, or kills it and returns `None` if it runs for too long.
fn wait_for_output(mut child: Child) -> Option<String> {
    // Allow extra time for generating the history, which is not measured.
    let deadline = Instant::now() + TIME_LIMIT + Duration::from_secs(5);
    while child.try_wait().expect("cannot wait for the subprocess").is_none() {
        if Instant::now() > deadline {
            child.kill().expect("cannot kill the subprocess");
            child.wait().expect("cannot wait for the subprocess");
            return None;
        }
        std::thread::sleep(Duration::from_millis(5));
    }

    let output = child.wait_with_output().expect("cannot wait for the subprocess");
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn generate_history(row: usize) -> ColumnarHistory {
    let case = CASES[row];
    let config = GeneratorConfig {
        operations: case.operations,
        clients: case.clients,
        keys: case.keys,
        unknown_ppm: 0,
        mix: OperationMix::ReadWrite,
        values: None,
        stale: case.has_stale_read,
    };
    history_generator::generate_history(config, 1)
}

/// Prints the verdict and the fastest of several check times, in seconds.
fn measure(checker: &str, row: usize) {
    const MAX_REPETITIONS: usize = 20;
    const REPETITION_PERIOD: Duration = Duration::from_secs(2);

    let columns = generate_history(row);
    let mut verdict = false;
    let mut fastest = f64::INFINITY;

    let started = Instant::now();
    for _ in 0..MAX_REPETITIONS {
        let measurement = match checker {
            "schism" => check_schism(&columns),
            "stateright" => check_each_key(&columns, check_stateright),
            _ => check_each_key(&columns, check_todc),
        };
        verdict = measurement.is_linearizable;
        fastest = fastest.min(measurement.seconds);
        if started.elapsed() > REPETITION_PERIOD {
            break;
        }
    }

    println!("{verdict} {fastest}");
}

fn check_schism(columns: &ColumnarHistory) -> Measurement {
    let options = CheckOptions {
        record_linearizations: false,
        ..CheckOptions::default()
    };

    let started = Instant::now();
    let report = check_columns(columns, options);
    Measurement {
        is_linearizable: report.is_linearizable() == Some(true),
        seconds: started.elapsed().as_secs_f64(),
    }
}

/// Measures `check` on one key after another. Splitting the history is not measured.
fn check_each_key(columns: &ColumnarHistory, check: fn(&[Event]) -> bool) -> Measurement {
    let keys = events_by_key(columns);

    let started = Instant::now();
    let is_linearizable = keys.values().all(|events| check(events));
    Measurement {
        is_linearizable,
        seconds: started.elapsed().as_secs_f64(),
    }
}

/// Returns the invocations and completions of each key in time order.
fn events_by_key(columns: &ColumnarHistory) -> BTreeMap<u32, Vec<Event>> {
    let mut keys: BTreeMap<u32, Vec<Event>> = BTreeMap::new();
    for row in columns.rows().filter(|row| row.completion == CompletionType::Ok) {
        let events = keys.entry(row.key).or_default();
        events.push(Event {
            at: row.start,
            phase: Phase::Invocation,
            row,
        });
        events.push(Event {
            at: row.end,
            phase: Phase::Completion,
            row,
        });
    }

    for events in keys.values_mut() {
        events.sort_by_key(|event| (event.at, event.phase, event.row.id));
    }
    keys
}

fn check_stateright(events: &[Event]) -> bool {
    let mut tester = LinearizabilityTester::new(Register(0u64));
    for Event { phase, row, .. } in events {
        let result = match (row.call, phase) {
            (RegisterCall::Get(_), Phase::Invocation) => tester.on_invoke(row.client, RegisterOp::Read),
            (RegisterCall::Put(value), Phase::Invocation) => tester.on_invoke(row.client, RegisterOp::Write(value)),
            (RegisterCall::Get(value), Phase::Completion) => {
                tester.on_return(row.client, RegisterRet::ReadOk(value.unwrap_or(0)))
            }
            _ => tester.on_return(row.client, RegisterRet::WriteOk),
        };
        result.expect("a client runs one operation at a time");
    }
    tester.is_consistent()
}

fn check_todc(events: &[Event]) -> bool {
    let mut actions = Vec::with_capacity(events.len());
    for Event { phase, row, .. } in events {
        let operation = match (row.call, phase) {
            (RegisterCall::Get(_), Phase::Invocation) => RegisterOperation::Read(None),
            (RegisterCall::Get(value), Phase::Completion) => RegisterOperation::Read(Some(value.unwrap_or(0))),
            (RegisterCall::Put(value), _) => RegisterOperation::Write(value),
            _ => unreachable!("reads and writes only"),
        };
        let action = match phase {
            Phase::Invocation => Action::Call(operation),
            Phase::Completion => Action::Response(operation),
        };
        actions.push((row.client as usize, action));
    }

    WGLChecker::<RegisterSpecification<u64>>::is_linearizable(History::from_actions(actions))
}
