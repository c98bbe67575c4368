//! A wrapper that plants a defect in the built-in Raft store.

use crate::{Defect, GARBAGE, PERIOD};
use schism_kv::RAFT;
use schism_run::RunTarget;
use schism_run::systems::client_protocol::ClientReply;
use schism_run::systems::{AttemptFuture, Cluster, OperationAttempt, SystemProperties, SystemUnderTest};
use schism_scenario::RunSettings;
use schism_sim::disk::block_device::BlockDevice;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_trace::HostId;
use schism_trace::kv::{Command, Key, Op, RequestId, Response, Value};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[allow(clippy::arc_with_non_send_sync, reason = "`RunTarget` requires an `Arc`")]
pub(crate) fn create(settings: &RunSettings, defect: Defect) -> RunTarget {
    let target = RAFT.instantiate(settings);
    let canary = Canary {
        raft: target.cluster,
        defect,
        started: RefCell::default(),
        first_puts: RefCell::default(),
    };
    RunTarget {
        cluster: Arc::new(canary),
        ..target
    }
}

struct Canary {
    raft: Arc<dyn Cluster>,
    defect: Defect,
    started: RefCell<BTreeSet<HostId>>,
    /// The value of the first acknowledged put of each key.
    first_puts: RefCell<BTreeMap<Key, Value>>,
}

impl Canary {
    /// Returns the defect for every `PERIOD`th operation, and no defect for the others.
    fn defect_for(&self, attempt: &OperationAttempt<'_>) -> Defect {
        if u64::from(attempt.operation).is_multiple_of(PERIOD) {
            self.defect
        } else {
            Defect::None
        }
    }
}

/// Returns a command that executes `op` in a new session, which evades the deduplication of requests.
fn in_new_session(op: Op, attempt: &OperationAttempt<'_>) -> Command {
    let request_id = RequestId {
        session: GARBAGE + u64::from(attempt.operation),
        sequence: 1,
    };
    Command { request_id, op }
}

impl Cluster for Canary {
    fn properties(&self) -> SystemProperties {
        self.raft.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let is_first_start = self.started.borrow_mut().insert(host.id());
        let defect = self.defect;
        let raft = self.raft.clone();

        Box::pin(async move {
            match defect {
                Defect::DeadNode if host.id() == HostId(3) && !is_first_start => return std::future::pending().await,
                Defect::EmptyDisk if !is_first_start => host.disk().set_len(0).unwrap(),
                Defect::Crash if host.id() == HostId(2) && is_first_start => {
                    let _ = tokio::time::timeout(Duration::from_millis(400), raft.node_process(host)).await;
                    panic!("the planted crash");
                }
                _ => {}
            }
            raft.node_process(host).await;
        })
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let mut state = self.raft.node_state(node)?;
        if self.defect == Defect::Divergence && node == HostId(3) {
            state.extend(self.first_puts.borrow().clone());
        }
        Some(state)
    }

    /// Forwards the attempt to Raft. In every `PERIOD`th operation, the defect alters the request or the response.
    fn attempt<'a>(&'a self, mut attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            let op = attempt.command.op;
            let key = op.key();
            let first_put = self.first_puts.borrow().get(&key).copied();
            let defect = self.defect_for(&attempt);

            match (defect, op, first_put) {
                // The write is replaced by a read, and is acknowledged below all the same.
                (Defect::LostWrite, Op::Put { .. }, _) => attempt.command.op = Op::Get { key },
                // The key's first write is applied again before the read.
                (Defect::AppliedTwice, Op::Get { .. }, Some(value)) => {
                    let command = in_new_session(Op::Put { key, value }, &attempt);
                    self.raft.attempt(OperationAttempt { command, ..attempt }).await;
                }
                _ => {}
            }

            let mut reply = self.raft.attempt(attempt).await.reply;
            if let ClientReply::Ok { outcome, .. } = &mut reply {
                match (defect, op) {
                    (Defect::StaleRead, Op::Get { .. }) => *outcome = Response::Value(first_put),
                    (Defect::Garbage, Op::Get { .. }) => *outcome = Response::Value(Some(GARBAGE)),
                    (Defect::LostWrite, Op::Put { .. }) => *outcome = Response::Done,
                    // Remember the key's first value, which the defects use as an outdated one.
                    (_, Op::Put { value, .. }) if first_put.is_none() => {
                        self.first_puts.borrow_mut().insert(key, value);
                    }
                    _ => {}
                }
            }
            reply.into()
        })
    }
}

impl SystemUnderTest for Canary {}
