//! Tests of `#[schism::test]` on unmodified programs. They need Python, FUSE and user namespaces.
//!
//! The tests that must fail are marked `#[ignore]` and are run from here as subprocesses.

#![allow(clippy::disallowed_methods, reason = "the tests use real processes")]
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod etcd;
mod wall_clock;

use schism::prelude::*;
use schism_sim::host::lock;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The environment variable that selects the program of a failing test.
const CASE_VAR: &str = "TEST_CASE";

/// A counter on `n1`. Without a program, the nodes run in the test's process and use their files from another thread.
struct Server {
    program: Mutex<Option<Program>>,
}

/// Sends `amount` to the counter, and returns the text of its response.
async fn add(client: &Host, amount: u64) -> io::Result<String> {
    let mut stream = client.connect("n1", 80).await?;
    stream.write_all(amount.to_string().as_bytes()).await?;

    let mut total = String::new();
    stream.read_to_string(&mut total).await?;
    Ok(total)
}

impl Service for Server {
    type Model = Counter;

    fn model(&self) -> Counter {
        Counter
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let Some(program) = lock(&self.program).clone() else {
            let path = host.data_dir().join("file");
            return std::thread::spawn(|| std::fs::write(path, "")).join().unwrap().unwrap();
        };
        program.run(&host).await
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, CounterOp>) -> CallResult<Option<u64>> {
        let amount = match *call.op {
            CounterOp::Add(amount) => amount,
            CounterOp::Read => 0,
        };
        let response = match add(client, amount).await {
            Ok(response) => response,
            Err(error) => return error.into(),
        };

        match response.parse() {
            Ok(total) => CallResult::Ok(Some(total)),
            Err(_) => CallResult::Unknown,
        }
    }
}

impl SystemUnderTest for Server {}

fn server(program: Program) -> Server {
    Server {
        program: Mutex::new(Some(program)),
    }
}

fn python_counter(syncs: bool) -> Program {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/programs/counter.py");
    Program::new("python3")
        .args(["-I", "-S", script, "{address}", "{data}/log"])
        .env("SYNC", syncs.to_string())
        .file("config", "{{ {node} is {number} of {peers} }")
        .list("peers", "{node}={address}")
}

/// Returns a program that runs an ignored test of this executable.
fn rust_program(test: &str) -> Program {
    Program::new(std::env::current_exe().unwrap()).args(["--ignored", "--nocapture", "--exact", test])
}

/// Responds with the total of the Python counter, and then resets it.
#[test]
#[ignore = "a program that other tests run"]
fn rust_counter() {
    for stream in std::net::TcpListener::bind("0.0.0.0:80").unwrap().incoming() {
        let mut stream = stream.unwrap();
        stream.read_exact(&mut [0]).unwrap();
        write!(stream, "{}", std::fs::metadata("log").unwrap().len()).unwrap();
        std::fs::write("log", "").unwrap();
    }
}

#[test]
#[ignore = "a program that other tests run"]
fn panics_in_a_thread() {
    std::thread::spawn(|| panic!("lost the lease"));
    std::thread::sleep(Duration::from_secs(100));
}

async fn add_and_lose_power(cluster: &Cluster<Server>) -> Result<(), ClientError> {
    cluster.call_any(CounterOp::Add(3)).await?;
    cluster.power_off("n1");
    cluster.restart("n1");
    cluster.call_any(CounterOp::Read).await.map(drop)
}

#[schism::test(nodes = 2, seeds = 1, service = server(python_counter(true)))]
async fn synced_data_survives_a_power_loss(cluster: Cluster<Server>) -> Result<(), ClientError> {
    add_and_lose_power(&cluster).await
}

#[schism::test(nodes = 1, seeds = 1, service = server(python_counter(true)))]
async fn restart_can_use_another_binary(cluster: Cluster<Server>) -> Result<(), ClientError> {
    cluster.call_any(CounterOp::Add(3)).await?;

    *lock(&cluster.service().program) = Some(rust_program("rust_counter"));
    cluster.restart("n1");
    assert_eq!(cluster.call_any(CounterOp::Read).await?, Some(3));

    let mut stream = cluster.client_host().connect("n1", 80).await.unwrap();
    stream.write_all(b"0").await.unwrap();
    assert_eq!(
        stream.read_u8().await.unwrap(),
        b'0',
        "only the new binary resets the counter after each request"
    );
    Ok(())
}

fn selected_server() -> Server {
    let shell = |script: &str| Program::new("sh").args(["-c", script]);
    server(match std::env::var(CASE_VAR).unwrap().as_str() {
        "no sync" => python_counter(false),
        "sync" => python_counter(true),
        "signal" => shell("echo first; echo last; kill -SEGV $$"),
        "panic" => rust_program("panics_in_a_thread"),
        "placeholder" => shell("{port}"),
        "not started" => shell("no-such-command"),
        "missing" => Program::new("no-such-program"),
        "varies" => python_counter(true).file("log", ".".repeat(std::process::id() as usize % 10_000)),
        _ => {
            return Server {
                program: Mutex::new(None),
            };
        }
    })
}

#[schism::test(nodes = 2, seeds = 1, service = selected_server())]
#[ignore = "expected to fail; run as a subprocess by other tests"]
async fn scripted(cluster: Cluster<Server>) -> Result<(), ClientError> {
    cluster.sleep(Duration::from_millis(500)).await;
    match std::env::var(CASE_VAR).unwrap().as_str() {
        "no sync" | "varies" => add_and_lose_power(&cluster).await,
        _ => Ok(()),
    }
}

#[schism::test]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn generated() -> Server {
    selected_server()
}

#[schism::test(scenario = "tests/programs/power-loss.toml")]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn power_loss() -> Server {
    selected_server()
}

/// Runs `test` with the given environment variables, and returns whether it passed and what it printed.
fn run(test: &str, variables: &[(&str, &str)]) -> (bool, String) {
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command
        .args(["--include-ignored", "--nocapture", "--exact", test])
        .envs(variables.iter().copied());
    let output = command.env_remove("SCHISM_SEEDS").output().unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn failures_of_a_program_are_reported() {
    for (case, check, evidence) in [
        ("no sync", "linearizability", "Read"),
        ("signal", "panic", "(SIGSEGV); its last output:\n    first\n    last"),
        ("panic", "panic", "\n    lost the lease\n"),
    ] {
        let (passed, report) = run("scripted", &[(CASE_VAR, case)]);
        assert!(!passed, "{report}");
        assert!(
            report.contains(&format!("failed with seed 0 (1 of 1): {check}")),
            "{report}"
        );
        assert!(report.contains(evidence), "{report}");
    }
}

#[test]
fn limits_are_not_verdicts() {
    // Runs another test of this file, in which `case` selects the problem.
    let assert_not_run = |test: &str, case: &str, reason: &str| {
        let (passed, report) = run(test, &[(CASE_VAR, case)]);
        let report = report.replace('\n', " ");
        assert!(!passed, "{report}");
        assert!(report.starts_with(&format!("{test} could not be run")), "{report}");
        assert!(report.contains(reason), "{report}");
    };

    assert_not_run(
        "generated",
        "missing",
        "could not start: program `no-such-program` not found",
    );
    assert_not_run("generated", "not started", "no-such-command: ");
    assert_not_run(
        "generated",
        "placeholder",
        "unknown placeholder {port}; expected one of: address, data, dir, election_ms",
    );
    assert_not_run(
        "generated",
        "thread",
        "used its data directory, so the run cannot be repeated; use `std::fs`",
    );
    assert_not_run(
        "scripted",
        "varies",
        "a limit of the simulator and not a verdict on the program",
    );
}

#[test]
fn single_seed_shows_labelled_output() {
    let (passed, output) = run("synced_data_survives_a_power_loss", &[("SCHISM_SEED", "0")]);
    let line = output
        .lines()
        .find(|line| line.starts_with("[n2 0."))
        .unwrap_or_default();
    assert!(passed, "{output}");
    assert!(
        line.ends_with(" s] serving with { n2 is 2 of n1=10.0.0.1,n2=10.0.0.2 }"),
        "{output}"
    );
}

/// Like [`run`] for [`power_loss`], but undoes the wrapping of the report.
fn run_power_loss(case: &str, variable: (&str, &str)) -> (bool, String) {
    let (passed, report) = run("power_loss", &[(CASE_VAR, case), ("SCHISM_SHRINK", "20"), variable]);
    (passed, report.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// Replays the text of a recording with the counter that syncs.
fn replay_without_bug(recording: &str) -> (bool, String) {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let file = dir.path().join("recording.toml");
    std::fs::write(&file, recording).unwrap();
    run_power_loss("sync", ("SCHISM_REPLAY", file.to_str().unwrap()))
}

/// Returns the part of `text` between `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: char) -> &'a str {
    let (_, rest) = text.split_once(start).expect(text);
    rest.split(end).next().unwrap()
}

#[test]
fn vanished_failure_does_not_pass_with_the_same_executable_and_programs() {
    let (_, report) = run_power_loss("no sync", ("SCHISM_SEED", "0"));
    let saved = between(&report, "SCHISM_REPLAY=", ' ');
    let recording = std::fs::read_to_string(saved).unwrap();

    let (passed, report) = replay_without_bug(&recording);
    assert!(!passed, "{report}");
    assert!(
        report.contains("no recorded file of the system has changed"),
        "{report}"
    );

    let hash = between(&recording, "test_executable = \"", '"');
    let from_other_executable = recording.replace(hash, &"0".repeat(hash.len()));
    let (passed, report) = replay_without_bug(&from_other_executable);
    assert!(passed, "{report}");
    assert!(report.contains("20 of 20 other schedules passed"), "{report}");
}
