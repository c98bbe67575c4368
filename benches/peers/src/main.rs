//! Compares schism's checker with others from crates.io on the same histories. Run `cargo run --release` in this
//! directory.
//!
//! Each measurement runs in its own process with a ten-second limit. The histories contain only reads and writes of
//! unique values, which all checkers support. The other checkers do not support keys, so they check one key at a time.
//!
//! `cargo run --release -- PROGRAM` adds a checker written in any language. PROGRAM reads the history from standard
//! input, in the JSON lines format of `schism check`, and prints its verdict and its fastest time in seconds, such as
//! `true 0.25`.

use schism_check::history::ColumnarHistory;
use schism_check::history::columnar::{CompletionType, OperationRow, RegisterCall};
use schism_check::linearizability::history_generator::{self, GeneratorConfig, OperationMix};
use schism_check::linearizability::{CheckOptions, check_columns};
use stateright::semantics::register::{Register, RegisterOp, RegisterRet};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester};
use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::register::{RegisterOperation, RegisterSpecification};

const TIME_LIMIT: Duration = Duration::from_secs(10);

/// The benchmark cases as (operations, clients, keys, has a stale read).
const CASES: [(usize, usize, usize, bool); 11] = [
    (100, 5, 1, false),
    (100, 5, 1, true),
    (1_000, 5, 1, false),
    (1_000, 10, 1, false),
    (1_000, 10, 1, true),
    (1_000, 50, 1, false),
    (10_000, 10, 1, false),
    (100_000, 10, 10, false),
    (100_000, 10, 10, true),
    (1_000_000, 50, 100, false),
    (1_000_000, 50, 100, true),
];

const CHECKERS: [&str; 3] = ["schism", "stateright", "todc-utils"];

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if let [checker, shape] = &arguments[..] {
        return measure(checker, shape.parse().expect("the argument is a row index"));
    }
    let checkers: Vec<&str> = CHECKERS.into_iter().chain(arguments.iter().map(String::as_str)).collect();
    println!("| operations / clients / keys | {} |", checkers.join(" | "));
    println!("|---|{}", "---|".repeat(checkers.len()));
    for (row, (operations, clients, keys, stale)) in CASES.into_iter().enumerate() {
        let times: Vec<Option<f64>> = checkers.iter().map(|checker| measure_in_subprocess(checker, row)).collect();
        let baseline = times[0];
        let cell = |time: &Option<f64>| match (time, baseline) {
            (None, _) => "> 10 s".to_owned(),
            (Some(time), Some(baseline)) if *time > baseline => {
                format!("{} ({:.0} x)", format_duration(*time), time / baseline)
            }
            (Some(time), _) => format_duration(*time),
        };
        let kind = if stale { "one stale read" } else { "valid" };
        let cells: Vec<String> = times.iter().map(cell).collect();
        println!("| {operations} / {clients} / {keys}, {kind} | {} |", cells.join(" | "));
    }
}

fn format_duration(seconds: f64) -> String {
    match seconds {
        _ if seconds < 1e-3 => format!("{:.0} us", seconds * 1e6),
        _ if seconds < 1.0 => format!("{:.1} ms", seconds * 1e3),
        _ => format!("{seconds:.1} s"),
    }
}

/// Runs a measurement in a subprocess. Returns `None` if it exceeds the time limit.
fn measure_in_subprocess(checker: &str, row: usize) -> Option<f64> {
    let built_in = CHECKERS.contains(&checker);
    let program = if built_in { std::env::current_exe().expect("the executable has a path") } else { checker.into() };
    let mut child = Command::new(program)
        .args(if built_in { vec![checker.to_owned(), row.to_string()] } else { Vec::new() })
        .stdin(if built_in { Stdio::null() } else { Stdio::piped() })
        .stdout(Stdio::piped())
        .stderr(if built_in { Stdio::null() } else { Stdio::inherit() })
        .spawn()
        .unwrap_or_else(|error| panic!("cannot start {checker}: {error}"));
    if let Some(mut input) = child.stdin.take() {
        let written = input.write_all(schism_check::history::formats::write_json(&generate_history(row)).as_bytes());
        written.unwrap_or_else(|error| panic!("cannot send the history to {checker}: {error}"));
    }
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
    let output = String::from_utf8_lossy(&output.stdout);
    let parsed = output.trim().split_once(' ').and_then(|(verdict, seconds)| Some((verdict, seconds.parse().ok()?)));
    let (verdict, seconds): (&str, f64) =
        parsed.unwrap_or_else(|| panic!("expected {checker} to print a verdict and a time in seconds, such as `true 0.25`, found {output:?}"));
    assert_eq!(verdict, (!CASES[row].3).to_string(), "{checker} returned the wrong verdict for row {row}");
    (seconds < TIME_LIMIT.as_secs_f64()).then_some(seconds)
}

fn generate_history(row: usize) -> ColumnarHistory {
    let (operations, clients, keys, stale) = CASES[row];
    history_generator::generate_history(
        GeneratorConfig {
            operations,
            clients,
            keys,
            unknown_ppm: 0,
            mix: OperationMix::ReadWrite,
            values: None,
            stale,
        },
        1,
    )
}

/// Prints the verdict and the fastest of several check times, in seconds.
fn measure(checker: &str, row: usize) {
    let columns = generate_history(row);
    let (mut verdict, mut fastest) = (false, f64::INFINITY);
    let started = Instant::now();
    for _ in 0..20 {
        let (linearizable, seconds) = match checker {
            "schism" => check_schism(&columns),
            "stateright" => check_stateright(&columns),
            _ => check_todc(&columns),
        };
        verdict = linearizable;
        fastest = fastest.min(seconds);
        if started.elapsed() > Duration::from_secs(2) {
            break;
        }
    }
    println!("{verdict} {fastest}");
}

fn check_schism(columns: &ColumnarHistory) -> (bool, f64) {
    let started = Instant::now();
    let report = check_columns(columns, CheckOptions { record_linearizations: false, ..CheckOptions::default() });
    (report.is_linearizable() == Some(true), started.elapsed().as_secs_f64())
}

/// Returns the invocations and completions of each key in time order. The flag is `true` for a completion.
fn events_by_key(columns: &ColumnarHistory) -> Vec<Vec<(bool, OperationRow)>> {
    let mut keys: BTreeMap<u32, Vec<(u64, bool, OperationRow)>> = BTreeMap::new();
    for row in columns.rows().filter(|row| row.completion == CompletionType::Ok) {
        let events = keys.entry(row.key).or_default();
        events.push((row.start_ns, false, row));
        events.push((row.end_ns, true, row));
    }
    let in_order = |mut events: Vec<(u64, bool, OperationRow)>| {
        events.sort_by_key(|(at, completes, row)| (*at, *completes, row.id));
        events.into_iter().map(|(_, completes, row)| (completes, row)).collect()
    };
    keys.into_values().map(in_order).collect()
}

fn check_stateright(columns: &ColumnarHistory) -> (bool, f64) {
    let keys = events_by_key(columns);
    let started = Instant::now();
    let check = |events: &Vec<(bool, OperationRow)>| {
        let mut tester = LinearizabilityTester::new(Register(0u64));
        for (completes, row) in events {
            let result = match (row.call, completes) {
                (RegisterCall::Get(_), false) => tester.on_invoke(row.client, RegisterOp::Read),
                (RegisterCall::Put(value), false) => tester.on_invoke(row.client, RegisterOp::Write(value)),
                (RegisterCall::Get(value), true) => {
                    tester.on_return(row.client, RegisterRet::ReadOk(value.unwrap_or(0)))
                }
                _ => tester.on_return(row.client, RegisterRet::WriteOk),
            };
            result.expect("a client runs one operation at a time");
        }
        tester.is_consistent()
    };
    (keys.iter().all(check), started.elapsed().as_secs_f64())
}

fn check_todc(columns: &ColumnarHistory) -> (bool, f64) {
    let keys = events_by_key(columns);
    let started = Instant::now();
    let check = |events: &Vec<(bool, OperationRow)>| {
        let action = |(completes, row): &(bool, OperationRow)| {
            let operation = match (row.call, completes) {
                (RegisterCall::Get(_), false) => RegisterOperation::Read(None),
                (RegisterCall::Get(value), true) => RegisterOperation::Read(Some(value.unwrap_or(0))),
                (RegisterCall::Put(value), _) => RegisterOperation::Write(value),
                _ => unreachable!("reads and writes only"),
            };
            let action = if *completes { Action::Response(operation) } else { Action::Call(operation) };
            (row.client as usize, action)
        };
        let history = History::from_actions(events.iter().map(action).collect());
        WGLChecker::<RegisterSpecification<u64>>::is_linearizable(history)
    };
    (keys.iter().all(check), started.elapsed().as_secs_f64())
}
