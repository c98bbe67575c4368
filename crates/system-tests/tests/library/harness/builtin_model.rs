//! Tests a service against a built-in model, so that only the service needs to be written.

use super::{assert_any_line, failure_output, run_service, send_request, serve};
use schism::prelude::*;
use schism_checks::Verdict;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// An append-only log service on n1.
struct LogService {
    log: Arc<Mutex<Vec<u64>>>,
    durability: Durability,
}

/// The durability with which the log is stored.
#[derive(Clone, Copy, PartialEq)]
enum Durability {
    Durable,
    /// In memory only, so a crash loses it.
    Volatile,
    /// Replaced non-atomically, in two steps that are 2 ms apart.
    NonAtomic,
}

impl Service for LogService {
    type Model = Log;

    fn model(&self) -> Log {
        Log
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let log = if self.durability == Durability::Volatile {
            Arc::default()
        } else {
            self.log.clone()
        };
        let task_host = host.clone();
        let request_lock = tokio::sync::Mutex::new(());

        let respond = async move |op: LogOp| {
            let _guard = request_lock.lock().await;
            if self.durability == Durability::NonAtomic {
                let old = std::mem::take(&mut *log.lock().unwrap());
                task_host.sleep(Duration::from_millis(2)).await;
                *log.lock().unwrap() = old;
            }
            apply(&mut log.lock().unwrap(), op)
        };
        serve(&host, 7, respond).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, LogOp>) -> CallResult<LogResponse> {
        if call.node != "n1" {
            return CallResult::Refused {
                leader_hint: Some("n1".into()),
            };
        }
        send_request(client, call.node, call.op).await
    }
}

impl SystemUnderTest for LogService {}

fn apply(log: &mut Vec<u64>, op: LogOp) -> LogResponse {
    match op {
        LogOp::Append(record) => {
            log.push(record);
            LogResponse::Appended(Some(log.len() as u64 - 1))
        }
        LogOp::Read { from } => LogResponse::Records(log.iter().skip(from as usize).copied().collect()),
    }
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
fn durable_log_passes() -> LogService {
    LogService {
        log: Arc::default(),
        durability: Durability::Durable,
    }
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by another test"]
fn loses_records() -> LogService {
    LogService {
        log: Arc::default(),
        durability: Durability::Volatile,
    }
}

#[test]
fn lost_record_is_reported_and_shrunk_result_is_reused() {
    let first = failure_output("builtin_model::loses_records", &[]);
    assert!(first[2].contains(" was lost: client "), "{first:#?}");
    let marked: Vec<&String> = first.iter().filter(|line| line.starts_with("> client ")).collect();
    assert_eq!(marked.len(), 2, "{first:#?}");
    assert!(marked[0].contains("Append"), "{first:#?}");

    let second = failure_output("builtin_model::loses_records", &[]);
    assert_any_line(&second, |line| {
        line.contains("(cached from an earlier run; still fails)")
    });
    assert_any_line(&second, |line| marked.contains(&line));
}

#[test]
fn default_scenario_hits_two_millisecond_window() {
    let mut scenario = schism_scenario::load("service").unwrap();
    // A target serves only one run, so it cannot be measured first.
    scenario.swarm = None;

    let fails = |durability, seed| {
        let service = LogService {
            log: Arc::default(),
            durability,
        };
        run_service(service, &scenario, seed).outcome.verdict == Verdict::Violation
    };

    assert!((0..20).any(|seed| fails(Durability::NonAtomic, seed)));
    assert!(!(0..5).any(|seed| fails(Durability::Durable, seed)));
}
