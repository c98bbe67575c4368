//! Processes that end because of a power loss, a disk error or a failed start, and the verdicts on them.

use crate::harness::run_service;
use crate::session_store::{ApplyResult, KvStore};
use schism::host::BlockDevice;
use schism::prelude::*;
use schism_checks::CheckName;
use schism_run::CompletedRun;
use schism_scenario::Scenario;
use schism_trace::EventKind;
use schism_trace::kv::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[derive(Clone, Copy, PartialEq)]
enum Reaction {
    /// Claims to be the leader, sends a datagram and panics.
    Panic,
    /// Carries on, and panics half a second later.
    PanicLater,
    Exit,
    /// Exits if the disk is not empty at the start.
    ExitOnRestart,
    /// Panics if the disk is not empty at the start.
    PanicOnRestart,
    /// Panics in a task of `tokio::spawn` if the disk is not empty at the start.
    PanicInTaskOnRestart,
    /// Binds a socket of turmoil if the disk is not empty at the start.
    UseTurmoilOnRestart,
}

/// A service whose nodes sync their disks in a loop. Clients are served without the nodes.
struct SyncLoop {
    reaction: Reaction,
    store: Mutex<KvStore>,
}

impl Service for SyncLoop {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    /// Writes and syncs until the disk fails, and then reacts as configured.
    async fn run_node(self: Arc<Self>, host: Host) {
        let disk = host.disk();
        let is_restart = matches!(disk.is_empty(), Ok(false));
        match self.reaction {
            Reaction::ExitOnRestart if is_restart => host.exit("bad header"),
            Reaction::PanicOnRestart if is_restart => panic!("bad header"),
            Reaction::PanicInTaskOnRestart if is_restart => panic_in_task().await,
            Reaction::UseTurmoilOnRestart if is_restart => drop(turmoil::net::TcpListener::bind("0.0.0.0:80").await),
            _ => {}
        }

        let error = loop {
            host.sleep(Duration::from_millis(50)).await;
            if let Err(error) = disk.write(0, b"x").and_then(|()| disk.sync_data()) {
                break error;
            }
        };

        match self.reaction {
            Reaction::Exit => host.exit(error),
            Reaction::PanicLater => host.sleep(Duration::from_millis(500)).await,
            _ => {}
        }

        // Cause three arbitrary events. If the error was a power loss, none of them may appear in the trace.
        host.record_role(Role::Leader, KeyScope::All, 1);
        host.bind_datagram_socket(None).unwrap().send(b"x", (host.id(), 1));
        panic!("fsync failed");
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let command = Command {
            request_id: call.request_id,
            op: *call.op,
        };
        match self.store.lock().unwrap().apply(&command) {
            ApplyResult::Fresh(response) => CallResult::Ok(response),
            _ => CallResult::Unknown,
        }
    }
}

impl SystemUnderTest for SyncLoop {}

#[expect(clippy::disallowed_methods, reason = "services use it")]
async fn panic_in_task() {
    tokio::spawn(async { panic!("bad header") }).await.unwrap();
}

/// Runs the service with one fault of `n1`, which lasts from 1 s to 3.5 s.
fn run(reaction: Reaction, fault: &str) -> CompletedRun {
    let text = format!(
        r#"version = 1
name = "stops"
title = "A node stops"
sites = [{{ name = "a", nodes = 1, clients = 1 }}]
timing = {{ duration_ms = 6000 }}
workload = {{ operations = 20 }}
faults = [{{ at_ms = 1000, for_ms = 2500, target = "n1", {fault} }}]"#
    );
    let scenario = Scenario::parse("stops", &text).unwrap();

    let store = Mutex::default();
    run_service(SyncLoop { reaction, store }, &scenario, 1)
}

fn count(run: &CompletedRun, is_counted: fn(&EventKind) -> bool) -> usize {
    run.trace.events.iter().filter(|event| is_counted(&event.kind)).count()
}

/// Returns the only violation of a run.
fn violation(run: &CompletedRun) -> (CheckName, String) {
    let [violation] = &run.outcome.violations[..] else {
        panic!("{:?}", run.outcome.violations)
    };
    (violation.check, violation.certificate.to_string())
}

#[test]
fn code_after_a_power_loss_has_no_effect() {
    for reaction in [Reaction::Panic, Reaction::Exit] {
        let run = run(reaction, r#"fault = "power_loss", at_operation = 2"#);
        assert_eq!(run.outcome.violations, []);

        let is_effect = |kind: &_| matches!(kind, EventKind::Role { .. } | EventKind::Send { .. } | EventKind::Panic);
        assert_eq!(count(&run, is_effect), 0);
        assert_eq!(count(&run, |kind| *kind == EventKind::Start), 2);
    }
}

#[test]
fn node_that_stops_on_a_disk_error_is_restarted_and_passes() {
    for reaction in [Reaction::Panic, Reaction::Exit] {
        let run = run(reaction, r#"fault = "disk_errors""#);
        assert_eq!(run.outcome.violations, []);
        // Without the back-off, there would be one more start.
        assert_eq!(count(&run, |kind| *kind == EventKind::Start), 3);
    }
}

#[test]
fn panic_long_after_a_disk_error_fails_and_names_the_remedy() {
    let run = run(Reaction::PanicLater, r#"fault = "disk_errors", at_operation = 2"#);
    let (check, explanation) = violation(&run);
    assert_eq!(check, CheckName::Panic, "{explanation}");
    assert!(explanation.ends_with("call `host.exit(error)`"), "{explanation}");
}

#[test]
fn node_that_cannot_start_is_reported_with_its_error() {
    for (reaction, expected) in [
        (Reaction::ExitOnRestart, CheckName::Liveness),
        (Reaction::PanicOnRestart, CheckName::Panic),
        (Reaction::PanicInTaskOnRestart, CheckName::Panic),
    ] {
        let run = run(reaction, r#"fault = "crash""#);
        let (check, explanation) = violation(&run);
        assert_eq!(check, expected);
        assert!(explanation.starts_with("n1 cannot start: "), "{explanation}");
        assert!(explanation.contains("bad header"), "{explanation}");
    }
}

#[test]
fn use_of_turmoil_sockets_names_the_remedy() {
    let (_, explanation) = violation(&run(Reaction::UseTurmoilOnRestart, r#"fault = "crash""#));
    assert!(explanation.contains("use `schism::net` instead"), "{explanation}");
}
