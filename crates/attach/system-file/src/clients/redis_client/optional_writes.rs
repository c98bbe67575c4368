//! Finds out whether a store has `DEL` and `EVAL`, by trying them before the first write. A command that the system
//! file declares as missing is never sent.
//!
//! The wording of an error says nothing reliable. A command therefore counts as missing if it fails twice, the second time
//! between two successful `SET`s.

use super::{RedisClient, TRIAL_KEY};
use crate::clients::{StoreError, StoreInvocation, StoreOutcome, StoreRequest};
use crate::spec::{OptionalOperation, RedisConfig};
use schism_trace::kv::{Op, Response};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Mutex;

/// The operations of a trial. In a store that has both commands, they leave no key behind.
const DELETE: Op = Op::Delete { key: TRIAL_KEY };
const CAS: Op = Op::Cas {
    key: TRIAL_KEY,
    expected: Some(2),
    new: 3,
};
const PUT: Op = Op::Put {
    key: TRIAL_KEY,
    value: 1,
};
const GET: Op = Op::Get { key: TRIAL_KEY };

/// The way in which a store shows that it lacks a command.
#[derive(Debug, thiserror::Error)]
enum CommandFailure {
    #[error("failed ({0:.100})")]
    Error(String),
    #[error("got a reply of another form")]
    UnexpectedReply,
    #[error("got no reply")]
    NoReply,
    #[error("is acknowledged like an unknown command, and has no effect")]
    NoEffect,
}

type Support = Result<(), CommandFailure>;

/// The result for each operation that was tried.
type TrialResult = BTreeMap<OptionalOperation, Support>;

/// What the clients of a run know about `DEL` and `EVAL`.
pub(super) struct OptionalWrites {
    declared_missing: BTreeSet<OptionalOperation>,
    result: OnceCell<TrialResult>,
    /// Held during a trial.
    trial_lock: Arc<Mutex<()>>,
}

/// Returns the kind of `op`, unless every store has it.
fn optional_kind(op: Op) -> Option<OptionalOperation> {
    match op {
        Op::Get { .. } | Op::Put { .. } => None,
        Op::Delete { .. } => Some(OptionalOperation::Delete),
        Op::Cas { .. } => Some(OptionalOperation::Cas),
    }
}

impl OptionalWrites {
    pub(super) fn new(config: &RedisConfig) -> OptionalWrites {
        OptionalWrites {
            declared_missing: config.missing_operations.clone(),
            result: OnceCell::new(),
            trial_lock: Arc::default(),
        }
    }

    fn support(&self, kind: OptionalOperation) -> Option<&Support> {
        self.result.get()?.get(&kind)
    }

    /// Returns `true` if the store is known to have the command for `op`.
    pub(super) fn supports(&self, op: Op) -> bool {
        optional_kind(op).is_none_or(|kind| matches!(self.support(kind), Some(Ok(()))))
    }

    /// Explains why clients replace `op`, unless they do not or the system file asks for it.
    pub(super) fn describe_undeclared_lack(&self, op: Op) -> Option<String> {
        let kind = optional_kind(op).filter(|kind| !self.declared_missing.contains(kind))?;
        let (command, replacement) = match kind {
            OptionalOperation::Cas => ("EVAL", "SET"),
            OptionalOperation::Delete => ("DEL", "GET"),
        };

        match self.support(kind) {
            Some(Ok(())) => None,
            Some(Err(failure)) => Some(format!(
                "clients sent {replacement} instead, because {command} {failure}; if the store has no {command}, add \
                 \"{}\" to `missing_operations` in [protocol]",
                op.kind()
            )),
            None => Some(format!(
                "{command} could not be tried, because no SET of {TRIAL_KEY} succeeded"
            )),
        }
    }
}

impl RedisClient {
    /// Tries the commands on the node of `write`, unless the result is known. Refuses `write` if that has taken so long
    /// that it might time out with an unknown outcome.
    pub(super) async fn detect_optional_writes(&self, write: &StoreInvocation<'_>) -> Result<(), StoreError> {
        let shared = &self.optional_writes;
        if shared.result.get().is_some() {
            return Ok(());
        }

        // A trial can take longer than an attempt, so it has its own task.
        if let Ok(guard) = shared.trial_lock.clone().try_lock_owned() {
            let trial = Trial {
                client: RedisClient::new(self.hosts.clone(), self.config.clone(), None, self.nodes),
                origin: with_op(write, PUT),
            };
            let shared = shared.clone();
            self.hosts.spawn(Box::pin(async move {
                if let Some(result) = trial.run().await {
                    shared.result.get_or_init(|| result);
                }
                drop(guard);
            }));
        }

        let started_at = tokio::time::Instant::now();
        drop(shared.trial_lock.lock().await);
        if started_at.elapsed() > write.timeout / 2 {
            return Err(write.fail(StoreError::Refused, "not sent while DEL and EVAL were being tried"));
        }
        Ok(())
    }
}

fn with_op(origin: &StoreInvocation<'_>, op: Op) -> StoreInvocation<'static> {
    let request = StoreRequest::KeyValue(op);
    StoreInvocation::new(
        origin.client_index,
        origin.client_host,
        origin.node,
        request,
        origin.timeout,
    )
}

struct Trial {
    /// A client with its own connections, on which a surplus reply cannot reach the workload.
    client: RedisClient,
    /// The invocation whose host, node and timeout the trial uses.
    origin: StoreInvocation<'static>,
}

impl Trial {
    /// Returns `None` if the node does not accept writes at present.
    async fn run(&self) -> Option<TrialResult> {
        let mut result = TrialResult::new();
        for (kind, op) in [(OptionalOperation::Cas, CAS), (OptionalOperation::Delete, DELETE)] {
            if !self.client.config.missing_operations.contains(&kind) {
                result.insert(kind, self.try_command(op).await?);
            }
        }

        // Some servers acknowledge every command. For any other, a `DEL` without an effect is for the checks to find.
        let cas = result.get(&OptionalOperation::Cas);
        let acknowledges_anything = matches!(cas, Some(Err(CommandFailure::UnexpectedReply)));
        if acknowledges_anything
            && let Some(delete @ Ok(())) = result.get_mut(&OptionalOperation::Delete)
            && self.send(GET).await.ok()? != StoreOutcome::KeyValue(Response::Value(None))
        {
            *delete = Err(CommandFailure::NoEffect);
        }
        Some(result)
    }

    async fn try_command(&self, op: Op) -> Option<Support> {
        if self.send(op).await.is_ok() {
            return Some(Ok(()));
        }

        self.send(PUT).await.ok()?;
        let support = self.send(op).await.map(drop);
        if support.is_err() {
            self.send(PUT).await.ok()?;
        }
        Some(support)
    }

    async fn send(&self, op: Op) -> Result<StoreOutcome, CommandFailure> {
        let invocation = with_op(&self.origin, op);
        let result = tokio::time::timeout(invocation.timeout, self.client.execute(&invocation)).await;
        // A server may close the connection after any reply to an unknown command.
        self.client.connections.borrow_mut().clear();

        match result {
            Ok(Ok(response)) => Ok(response.outcome),
            Ok(Err(StoreError::Invalid(_))) => Err(CommandFailure::UnexpectedReply),
            Ok(Err(_)) => Err(CommandFailure::Error(invocation.error.take().unwrap_or_default())),
            Err(_) => Err(CommandFailure::NoReply),
        }
    }
}
