//! Our checker beside others from crates.io, on the same histories: `cargo run --release` in this folder.
//!
//! Each measurement runs in a process of its own, with a limit of ten seconds. Histories have unique values, reads and
//! writes only, which all of the checkers can handle. The others have no notion of keys, so they get several keys one
//! by one.
//!
//! `cargo run --release -- PROGRAM` adds a checker in any language. PROGRAM reads the history from its standard input,
//! as the JSON lines of `schism check`, and prints its verdict and the seconds of its quickest check: `true 0.25`.

use schism_check::history::Columns;
use schism_check::history::columns::{Call, Ending, Row};
use schism_check::linearizability::generate::{Mix, Shape, generate};
use schism_check::linearizability::{Options, check_columns};
use stateright::semantics::register::{Register, RegisterOp, RegisterRet};
use stateright::semantics::{ConsistencyTester, LinearizabilityTester};
use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use todc_utils::linearizability::WGLChecker;
use todc_utils::linearizability::history::{Action, History};
use todc_utils::specifications::register::{RegisterOperation, RegisterSpecification};

const LIMIT: Duration = Duration::from_secs(10);

/// Operations, clients, keys, and whether a read is stale.
const SHAPES: [(usize, usize, usize, bool); 11] = [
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
        return measure(checker, shape.parse().expect("a row of the table"));
    }
    let checkers: Vec<&str> = CHECKERS.into_iter().chain(arguments.iter().map(String::as_str)).collect();
    println!("| operations / clients / keys | {} |", checkers.join(" | "));
    println!("|---|{}", "---|".repeat(checkers.len()));
    for (row, (operations, clients, keys, stale)) in SHAPES.into_iter().enumerate() {
        let times: Vec<Option<f64>> = checkers.iter().map(|checker| child(checker, row)).collect();
        let ours = times[0];
        let cell = |time: &Option<f64>| match (time, ours) {
            (None, _) => "> 10 s".to_owned(),
            (Some(time), Some(ours)) if *time > ours => format!("{} ({:.0} x)", text(*time), time / ours),
            (Some(time), _) => text(*time),
        };
        let kind = if stale { "one stale read" } else { "valid" };
        let cells: Vec<String> = times.iter().map(cell).collect();
        println!("| {operations} / {clients} / {keys}, {kind} | {} |", cells.join(" | "));
    }
}

fn text(seconds: f64) -> String {
    match seconds {
        _ if seconds < 1e-3 => format!("{:.0} us", seconds * 1e6),
        _ if seconds < 1.0 => format!("{:.1} ms", seconds * 1e3),
        _ => format!("{seconds:.1} s"),
    }
}

/// Measures in a process of its own, which is stopped at the limit.
fn child(checker: &str, row: usize) -> Option<f64> {
    let built_in = CHECKERS.contains(&checker);
    let program = if built_in { std::env::current_exe().expect("this program has a path") } else { checker.into() };
    let mut child = Command::new(program)
        .args(if built_in { vec![checker.to_owned(), row.to_string()] } else { Vec::new() })
        .stdin(if built_in { Stdio::null() } else { Stdio::piped() })
        .stdout(Stdio::piped())
        .stderr(if built_in { Stdio::null() } else { Stdio::inherit() })
        .spawn()
        .unwrap_or_else(|error| panic!("{checker} does not start: {error}"));
    if let Some(mut input) = child.stdin.take() {
        let written = input.write_all(schism_check::history::formats::write_json(&history_of(row)).as_bytes());
        written.unwrap_or_else(|error| panic!("{checker} does not read the history: {error}"));
    }
    // Generating the history is not measured, but takes time as well.
    let deadline = Instant::now() + LIMIT + Duration::from_secs(5);
    while child.try_wait().expect("the child is ours").is_none() {
        if Instant::now() > deadline {
            child.kill().expect("the child is ours");
            child.wait().expect("the child is ours");
            return None;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    let output = child.wait_with_output().expect("the child is ours");
    let output = String::from_utf8_lossy(&output.stdout);
    let answer = output.trim().split_once(' ').and_then(|(verdict, seconds)| Some((verdict, seconds.parse().ok()?)));
    let (verdict, seconds): (&str, f64) =
        answer.unwrap_or_else(|| panic!("{checker} must print a verdict and seconds (true 0.25), not {output:?}"));
    assert_eq!(verdict, (!SHAPES[row].3).to_string(), "{checker} is wrong about row {row}");
    (seconds < LIMIT.as_secs_f64()).then_some(seconds)
}

fn history_of(row: usize) -> Columns {
    let (operations, clients, keys, stale) = SHAPES[row];
    generate(Shape { operations, clients, keys, unknown_ppm: 0, mix: Mix::ReadWrite, values: None, stale }, 1)
}

/// Prints the verdict, and how long one check takes, in seconds: the minimum of several.
fn measure(checker: &str, row: usize) {
    let columns = history_of(row);
    let (mut verdict, mut least) = (false, f64::INFINITY);
    let begun = Instant::now();
    for _ in 0..20 {
        let (linearizable, seconds) = match checker {
            "schism" => ours(&columns),
            "stateright" => stateright(&columns),
            _ => todc(&columns),
        };
        verdict = linearizable;
        least = least.min(seconds);
        if begun.elapsed() > Duration::from_secs(2) {
            break;
        }
    }
    println!("{verdict} {least}");
}

fn ours(columns: &Columns) -> (bool, f64) {
    let started = Instant::now();
    let report = check_columns(columns, Options { orders: false, ..Options::default() });
    (report.linearizable() == Some(true), started.elapsed().as_secs_f64())
}

/// Each key's events: (time, completion, row), in order.
fn events(columns: &Columns) -> Vec<Vec<(bool, Row)>> {
    let mut keys: BTreeMap<u32, Vec<(u64, bool, Row)>> = BTreeMap::new();
    for row in columns.rows().filter(|row| row.ending == Ending::Ok) {
        let events = keys.entry(row.key).or_default();
        events.push((row.start_ns, false, row));
        events.push((row.end_ns, true, row));
    }
    let in_order = |mut events: Vec<(u64, bool, Row)>| {
        events.sort_by_key(|(at, completes, row)| (*at, *completes, row.id));
        events.into_iter().map(|(_, completes, row)| (completes, row)).collect()
    };
    keys.into_values().map(in_order).collect()
}

fn stateright(columns: &Columns) -> (bool, f64) {
    let keys = events(columns);
    let started = Instant::now();
    let check = |events: &Vec<(bool, Row)>| {
        let mut tester = LinearizabilityTester::new(Register(0u64));
        for (completes, row) in events {
            let done = match (row.call, completes) {
                (Call::Get(_), false) => tester.on_invoke(row.client, RegisterOp::Read),
                (Call::Put(value), false) => tester.on_invoke(row.client, RegisterOp::Write(value)),
                (Call::Get(value), true) => tester.on_return(row.client, RegisterRet::ReadOk(value.unwrap_or(0))),
                _ => tester.on_return(row.client, RegisterRet::WriteOk),
            };
            done.expect("a client runs one operation at a time");
        }
        tester.is_consistent()
    };
    (keys.iter().all(check), started.elapsed().as_secs_f64())
}

fn todc(columns: &Columns) -> (bool, f64) {
    let keys = events(columns);
    let started = Instant::now();
    let check = |events: &Vec<(bool, Row)>| {
        let action = |(completes, row): &(bool, Row)| {
            let operation = match (row.call, completes) {
                (Call::Get(_), false) => RegisterOperation::Read(None),
                (Call::Get(value), true) => RegisterOperation::Read(Some(value.unwrap_or(0))),
                (Call::Put(value), _) => RegisterOperation::Write(value),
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
