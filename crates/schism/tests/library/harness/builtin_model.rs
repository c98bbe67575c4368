//! Tests a service against a built-in model, so that only the service needs to be written.

use super::{failure_output, read_frame, send_request, write_frame};
use schism::prelude::*;
use schism::run::{RunOptions, Verdict, run_target};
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
        let log = if self.durability == Durability::Volatile { Arc::default() } else { self.log.clone() };
        let (durability, request_lock) = (self.durability, Arc::new(tokio::sync::Mutex::new(())));
        let listener = host.listen(7).unwrap();
        loop {
            let (mut stream, log, request_lock, task_host) =
                (listener.accept().await, log.clone(), request_lock.clone(), host.clone());
            host.spawn(async move {
                while let Some(request) = read_frame(&mut stream).await {
                    let _guard = request_lock.lock().await;
                    if durability == Durability::NonAtomic {
                        let old = std::mem::take(&mut *log.lock().unwrap());
                        task_host.sleep(Duration::from_millis(2)).await;
                        *log.lock().unwrap() = old;
                    }
                    let response = apply(&mut log.lock().unwrap(), postcard::from_bytes(&request).unwrap());
                    write_frame(&mut stream, &postcard::to_stdvec(&response).unwrap()).await;
                }
            });
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, LogOp>) -> CallResult<LogResponse> {
        if call.node != "n1" {
            return CallResult::Refused { leader_hint: Some("n1".into()) };
        }
        send_request(client, call.node, call.op).await
    }
}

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
    LogService { log: Arc::default(), durability: Durability::Durable }
}

#[schism::test(scenario = "tests/library/harness/crash-and-partition.toml", seeds = 4)]
#[ignore = "expected to fail; run as a subprocess by another test"]
fn loses_records() -> LogService {
    LogService { log: Arc::default(), durability: Durability::Volatile }
}

#[test]
fn lost_record_is_reported_and_shrunk_result_is_reused() {
    let first = failure_output("builtin_model::loses_records", &[]);
    assert!(first[2].contains(" was lost: client "), "{first:#?}");
    let marked: Vec<&String> = first.iter().filter(|line| line.starts_with("> client ")).collect();
    assert!(marked.len() == 2 && marked[0].contains("Append"), "{first:#?}");
    let second = failure_output("builtin_model::loses_records", &[]);
    assert!(second.iter().any(|line| line.contains("(cached from an earlier run; still fails)")), "{second:#?}");
    assert!(second.iter().any(|line| marked.contains(&line)), "{second:#?}");
}

#[test]
fn default_scenario_hits_two_millisecond_window() {
    let scenario = schism::scenario::load("service").unwrap();
    let verdict = |durability, seed| {
        let target = schism::harness::run_target_for_service(
            "records",
            LogService { log: Arc::default(), durability },
            &scenario,
        );
        run_target(&scenario, &target, seed, &RunOptions::default()).unwrap().outcome.verdict
    };
    let fails = |durability, seeds: u64| (0..seeds).any(|seed| verdict(durability, seed) == Verdict::Violation);
    assert!(fails(Durability::NonAtomic, 20) && !fails(Durability::Durable, 5));
}
