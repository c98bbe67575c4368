//! Tests of `#[schism::test]` on small services: correct services pass, and injected bugs are found and reported.
//!
//! The tests that must fail are marked `#[ignore]` and are run from here as subprocesses.

mod builtin_model;
mod eventual_consistency;
mod instrumentation;
mod replicated_store;
mod scripted_api;
mod second_leaders;
mod third_party_services;
mod timing_faults;
mod unsupported_code;

use crate::session_store::{ApplyResult, KvStore};
use schism::host::Host;
use schism::net::Stream;
use schism_models::models::KeyValue;
use schism_run::systems::SystemUnderTest;
use schism_run::{CompletedRun, RunOptions, execute_target};
use schism_scenario::Scenario;
use schism_service::{CallRequest, CallResult, Service, TestLocation, TestSettings, run_target_for_service};
use schism_trace::EventKind;
use schism_trace::kv::{Command, Op, Response};
use serde::{Serialize, de::DeserializeOwned};
use std::process::{Command as Process, Output};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// A bug injected into the server.
#[derive(Clone, Copy, PartialEq)]
enum InjectedBug {
    None,
    /// Loses its data when the process crashes.
    LosesData,
    /// Panics on one particular value.
    Panics,
    /// Exits the OS process that hosts the simulation.
    Exits,
    /// Writes its process ID to the trace. Hash map iteration order cannot be used as the source of nondeterminism
    /// here, because `interpose` makes it deterministic.
    LeaksPid,
    /// Spawns tasks directly on the tokio runtime, in an OS process shared with other runs.
    SpawnsOnRuntime,
}

/// A service with a single server on n1. n2 only redirects clients.
struct SingleServer {
    bug: InjectedBug,
    disk: Arc<Mutex<KvStore>>,
}

fn single_server(bug: InjectedBug) -> SingleServer {
    SingleServer {
        bug,
        disk: Arc::default(),
    }
}

async fn read_frame(stream: &mut Stream) -> Option<Vec<u8>> {
    let length = stream.read_u32().await.ok()?;
    let mut bytes = vec![0; length as usize];
    stream.read_exact(&mut bytes).await.ok()?;
    Some(bytes)
}

async fn write_frame(stream: &mut Stream, bytes: &[u8]) -> Option<()> {
    stream.write_u32(bytes.len() as u32).await.ok()?;
    stream.write_all(bytes).await.ok()
}

/// Sends a request to port 7 of `node` on a new connection, and waits for the response.
async fn send_request<R: DeserializeOwned>(client: &Host, node: &str, request: &impl Serialize) -> CallResult<R> {
    let mut stream = match client.connect(node, 7).await {
        Ok(stream) => stream,
        Err(error) => return error.into(),
    };

    write_frame(&mut stream, &postcard::to_vec(request).unwrap()).await;
    let Some(response) = read_frame(&mut stream).await else {
        return CallResult::Unknown;
    };
    CallResult::Ok(postcard::from_bytes(&response).unwrap())
}

/// Serves each connection to `port` in its own task, which replies to one request after another.
async fn serve<Q: DeserializeOwned, R: Serialize>(host: &Host, port: u16, respond: impl AsyncFn(Q) -> R + 'static) {
    let listener = host.listen(port).unwrap();
    let respond = Rc::new(respond);
    loop {
        let mut stream = listener.accept().await;
        let respond = respond.clone();
        host.spawn(async move {
            while let Some(request) = read_frame(&mut stream).await {
                let response = respond(postcard::from_bytes(&request).unwrap()).await;
                write_frame(&mut stream, &postcard::to_vec(&response).unwrap()).await;
            }
        });
    }
}

/// Runs one seed on the current thread, without the harness of `#[schism::test]`.
pub(crate) fn run_service(service: impl Service, scenario: &Scenario, seed: u64) -> CompletedRun {
    let spec = scenario.generate(seed).unwrap();
    let target = run_target_for_service("test", service, &spec.settings);
    execute_target(&spec, &target, &RunOptions::default()).unwrap()
}

impl Service for SingleServer {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    /// Serves a store from n1 alone, with the injected bug. The other nodes respond with `None`.
    async fn run_node(self: Arc<Self>, host: Host) {
        match self.bug {
            InjectedBug::SpawnsOnRuntime => spawn_drop_recorders(&host),
            InjectedBug::Exits => {
                eprintln!("no configuration");
                std::process::exit(3);
            }
            // The process ID differs between runs, and any event carries it into the trace.
            InjectedBug::LeaksPid => host.record(EventKind::Sync {
                writes: std::process::id(),
            }),
            _ => {}
        }

        let store = match self.bug {
            InjectedBug::LosesData => Arc::default(),
            _ => self.disk.clone(),
        };
        let is_leader = host.name() == "n1";
        let respond = async move |command: Command| {
            let hits_bug = self.bug == InjectedBug::Panics && command.op.written_value() == Some(60);
            assert!(!hits_bug, "sixty is too much");

            if !is_leader {
                return None;
            }
            Some(store.lock().unwrap().apply(&command))
        };
        let port = 7;
        serve(&host, port, respond).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let command = Command {
            request_id: call.request_id,
            op: *call.op,
        };
        match send_request(client, call.node, &command).await {
            CallResult::Ok(Some(ApplyResult::Fresh(outcome) | ApplyResult::Repeated(outcome))) => {
                CallResult::Ok(outcome)
            }
            CallResult::Ok(None) => CallResult::Refused {
                leader_hint: Some("n1".into()),
            },
            CallResult::Refused { leader_hint } => CallResult::Refused { leader_hint },
            _ => CallResult::Unknown,
        }
    }

    /// The store deduplicates commands by request ID.
    fn is_idempotent(&self, _op: &Op) -> bool {
        true
    }
}

impl SystemUnderTest for SingleServer {}

/// A guard that records an event when dropped, which exposes the order in which a crash drops tasks.
struct DropRecorder {
    host: Host,
    number: u32,
}

impl Drop for DropRecorder {
    fn drop(&mut self) {
        self.host.record(EventKind::Sync { writes: self.number });
    }
}

/// Spawns idle tasks directly on the tokio runtime, each of which holds a [`DropRecorder`].
pub(crate) fn spawn_drop_recorders(host: &Host) {
    for number in 0..40 {
        let guard = DropRecorder {
            host: host.clone(),
            number,
        };
        tokio::spawn(async move {
            std::future::pending::<()>().await;
            drop(guard);
        });
    }
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
fn durable_server_passes() -> SingleServer {
    single_server(InjectedBug::None)
}

#[schism::test(
    scenario = "tests/library/harness/crash-and-partition.toml",
    seeds = 4,
    isolation = "thread"
)]
fn durable_server_passes_with_thread_isolation() -> SingleServer {
    single_server(InjectedBug::None)
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 2)]
fn runtime_tasks_replay_with_process_isolation() -> SingleServer {
    single_server(InjectedBug::SpawnsOnRuntime)
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn loses_data() -> SingleServer {
    single_server(InjectedBug::LosesData)
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn panicking() -> SingleServer {
    single_server(InjectedBug::Panics)
}

#[schism::test(
    scenario = "tests/library/harness/crash-and-partition.toml",
    seeds = 4,
    isolation = "thread"
)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn panicking_on_a_thread() -> SingleServer {
    single_server(InjectedBug::Panics)
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn exiting() -> SingleServer {
    single_server(InjectedBug::Exits)
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn leaking_its_pid() -> SingleServer {
    single_server(InjectedBug::LeaksPid)
}

#[schism::test(
    scenario = "tests/library/harness/crash-and-partition.toml",
    seeds = 4,
    isolation = "thread"
)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn spawning_on_a_thread() -> SingleServer {
    single_server(InjectedBug::SpawnsOnRuntime)
}

#[schism::test(scenario = "tests/library/harness/between-nodes.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn ineffective() -> SingleServer {
    single_server(InjectedBug::None)
}

#[schism::test(scenario = "tests/library/harness/no-such-file.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn without_a_scenario() -> SingleServer {
    single_server(InjectedBug::None)
}

#[schism::test(scenario = "tests/library/harness/typo.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn with_a_typo() -> SingleServer {
    single_server(InjectedBug::None)
}

#[schism::test(scenario = "tests/library/harness/leader.toml", seeds = 1)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn without_leader_reports() -> SingleServer {
    single_server(InjectedBug::LosesData)
}

#[schism::test(scenario = "tests/library/harness/duplicated.toml", seeds = 1)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn duplicated() -> SingleServer {
    single_server(InjectedBug::None)
}

/// Like [`loses_data`], but with the package root in `PACKAGE_ROOT`, so that nothing is saved in the source tree.
#[test]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn relocated() {
    let manifest_dir: &str = std::env::var("PACKAGE_ROOT").unwrap().leak();
    let location = TestLocation {
        module: module_path!(),
        function: "relocated",
        package: env!("CARGO_PKG_NAME"),
        manifest_dir,
        file: file!(),
        features: &[],
    };
    let scenario = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/library/harness/crash-and-partition.toml"
    );
    TestSettings::new(location, scenario).run(|| single_server(InjectedBug::LosesData));
}

/// Runs one of the ignored tests as `cargo test` would.
fn run(name: &str, variables: &[(&str, &str)]) -> Output {
    let mut process = Process::new(std::env::current_exe().unwrap());
    process.args(["--include-ignored", "--exact", &format!("harness::{name}")]);
    for variable in ["SEED", "SEEDS", "REPLAY", "SAVE", "HTML", "SHRINK", "JOBS"] {
        process.env_remove(format!("SCHISM_{variable}"));
    }
    process.env_remove("CI").env_remove("NEXTEST").env_remove("RUST_LOG");
    process.envs(variables.iter().copied()).output().unwrap()
}

/// Runs a test that must fail and returns the output lines that libtest captured.
fn failure_output(name: &str, variables: &[(&str, &str)]) -> Vec<String> {
    let output = run(name, variables);
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success(), "{name} should fail: {text}");

    let (_, rest) = text
        .split_once("stdout ----\n")
        .unwrap_or_else(|| panic!("{name} printed nothing: {text}"));
    let lines: Vec<String> = rest
        .lines()
        .take_while(|line| !line.is_empty())
        .map(str::to_owned)
        .collect();
    assert!(lines.len() <= 22, "{} lines: {lines:#?}", lines.len());
    lines
}

/// Returns the rest of the first line that starts with `label`.
#[track_caller]
fn text_after<'a>(lines: &'a [String], label: &str) -> &'a str {
    match lines.iter().find_map(|line| line.strip_prefix(label)) {
        Some(text) => text,
        None => panic!("no line starts with `{label}`: {lines:#?}"),
    }
}

#[track_caller]
fn assert_any_line(lines: &[String], is_expected: impl Fn(&String) -> bool) {
    assert!(lines.iter().any(is_expected), "{lines:#?}");
}

/// Undoes the wrapping and indentation of `text`.
fn unwrapped(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ")
}

/// Finds the line that starts with `label`, and returns the name and value of the environment variable that its command
/// sets.
fn env_assignment(lines: &[String], label: &str) -> (String, String) {
    let line = text_after(lines, label);

    // The features that follow depend on the packages under test.
    let (_, flags) = line
        .split_once("cargo test -p schism-system-tests --test library ")
        .expect(line);
    assert!(flags.contains("-- --include-ignored --exact harness::"), "{line}");

    let assignment = line.split_whitespace().next().unwrap();
    let (name, value) = assignment.split_once('=').unwrap();
    (name.to_owned(), value.to_owned())
}

#[test]
fn bug_is_found_shrunk_and_replayed() {
    let first_report = failure_output("loses_data", &[]);
    assert!(first_report[0].starts_with("harness::loses_data failed with seed 0 (1 of 4): lost_write"));
    assert_any_line(&first_report, |line| line.starts_with("minimized to 1 of 3 faults"));
    assert_any_line(&first_report, |line| line.contains("n1") && line.contains("without it"));

    for label in ["reproduce:", "minimized:"] {
        let (name, value) = env_assignment(&first_report, label);
        let replayed = failure_output("loses_data", &[(&name, &value), ("SCHISM_SHRINK", "0")]);
        assert!(replayed[0].contains("linearizability"), "{replayed:#?}");

        // The same run passes on a server without the bug.
        let fixed = run("durable_server_passes", &[(&name, &value)]);
        assert!(fixed.status.success(), "{fixed:?}");
    }
}

#[test]
fn saved_regression_is_replayed_before_the_seeds() {
    let dir = tempfile::tempdir().unwrap();
    let root = ("PACKAGE_ROOT", dir.path().to_str().unwrap());

    let first = failure_output("relocated", &[root, ("SCHISM_SAVE", "1"), ("SCHISM_SHRINK", "0")]);
    let saved = text_after(&first, "saved:");

    let second = failure_output("relocated", &[root]).join(" ");
    assert!(second.contains("failed on regression"), "{second}");
    assert!(second.contains(saved.trim()), "{second}");

    // The package has this test, a namesake in a module that is not compiled, and another crate.
    for (file, text) in [
        ("Cargo.toml", ""),
        (file!(), "fn relocated() {}"),
        ("tests/library/disabled.rs", "fn relocated() {}"),
        ("tests/other.rs", ""),
    ] {
        let path = dir.path().join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    let regressions = dir.path().join("sims/regressions");
    let file = regressions.join(std::path::Path::new(saved.trim()).file_name().unwrap());
    let recording = std::fs::read_to_string(&file).unwrap();
    for (test, is_missing) in [
        ("library::harness::old_name", true),
        ("library::old_module::relocated", true),
        ("library::harness::old_module::relocated", true),
        ("old_crate::harness::relocated", true),
        ("library::disabled::relocated", false),
        ("other::relocated", false),
    ] {
        std::fs::write(&file, recording.replace("library::harness::relocated", test)).unwrap();
        let report = failure_output("relocated", &[root, ("SCHISM_SHRINK", "0")]).join(" ");
        assert_eq!(
            unwrapped(&report).contains("no test replays"),
            is_missing,
            "{test}: {report}"
        );
    }
}

#[test]
fn failing_run_writes_html_report_on_request() {
    let lines = failure_output("loses_data", &[("SCHISM_HTML", "1"), ("SCHISM_SHRINK", "0")]);
    let path = text_after(&lines, "report:    ");

    let html = std::fs::read_to_string(path).unwrap();
    assert!(html.contains("data-verdict=\"violation\""));
    assert!(html.contains("SCHISM_SEED=0 cargo test"));
    std::fs::remove_file(path).unwrap();
}

#[test]
fn panic_is_reported_and_shrunk() {
    for name in ["panicking", "panicking_on_a_thread"] {
        let lines = failure_output(name, &[]);
        assert!(lines[0].contains("panic"), "{lines:#?}");
        assert_any_line(&lines, |line| {
            line.starts_with("minimized to 0 of 3 faults, 1 of 100 operations")
        });
        assert!(unwrapped(&lines.join(" ")).contains("sixty is too much"), "{lines:#?}");
    }
}

#[test]
fn process_exit_is_reported_with_status_and_stderr_tail() {
    let lines = failure_output("exiting", &[("SCHISM_SHRINK", "0")]);
    assert!(lines[0].ends_with("panic"), "{lines:#?}");
    assert!(lines[1].contains("called `std::process::exit` (exit "), "{lines:#?}");
    assert!(lines[1].contains(": 3)"), "{lines:#?}");
    assert!(
        lines[2].ends_with("`host.exit`; its last output: no configuration"),
        "{lines:#?}"
    );
}

#[test]
fn nondeterministic_run_is_reported() {
    for name in ["leaking_its_pid", "spawning_on_a_thread"] {
        let lines = failure_output(name, &[]);
        assert!(lines[0].contains("is not deterministic"), "{lines:#?}");

        // The report shows both versions of the first differing event.
        let all = lines.join(" ");
        assert!(all.contains("s n1 syncs"), "{all}");
        assert!(all.contains("`, found `"), "{all}");
    }
}

#[test]
fn fault_without_effect_is_inconclusive() {
    let lines = failure_output("ineffective", &[]);
    assert!(
        lines[0].contains("inconclusive: no failures, but 4 of 4 seeds were inconclusive"),
        "{lines:#?}"
    );
    assert!(lines[1].contains("nothing was sent between nodes"), "{lines:#?}");
}

#[test]
fn duplication_alone_has_no_effect_on_streams() {
    let lines = failure_output("duplicated", &[]).join(" ");
    assert!(lines.contains("duplication has no effect on byte streams"), "{lines}");
}

#[test]
fn leader_fault_targets_writing_node_if_no_leader_is_reported() {
    let lines = failure_output("without_leader_reports", &[("SCHISM_SHRINK", "0")]);
    assert!(lines[0].contains("linearizability"), "{lines:#?}");
}

#[test]
fn missing_scenario_is_named() {
    let no_scenario = failure_output("without_a_scenario", &[]);
    assert!(no_scenario.join(" ").contains("no-such-file.toml"), "{no_scenario:#?}");
}

#[test]
fn typo_in_a_scenario_is_marked_and_a_fix_is_suggested() {
    let typo = failure_output("with_a_typo", &[]);
    let [_headline, message, source_line, marker, help, ..] = &typo[..] else {
        panic!("{typo:#?}")
    };
    assert!(
        message.contains("typo.toml:6:12: unknown field `duraton_ms`"),
        "{typo:#?}"
    );
    assert!(source_line.starts_with("6 | timing"), "{typo:#?}");
    assert!(marker.ends_with("           ^^^^^^^^^^"), "{typo:#?}");
    assert!(help.starts_with("help: did you mean `duration_ms`?"), "{typo:#?}");
}

#[test]
fn invalid_environment_variables_are_explained() {
    let budget = failure_output("loses_data", &[("SCHISM_SHRINK", "lots")]);
    let expected = "invalid SCHISM_SHRINK value `lots`: expected a budget in simulated seconds";
    assert!(budget.join(" ").contains(expected), "{budget:#?}");

    let no_number = failure_output("loses_data", &[("SCHISM_SEEDS", "many")]);
    assert!(
        no_number.join(" ").contains("`many` is not a range of seeds"),
        "{no_number:#?}"
    );
}
