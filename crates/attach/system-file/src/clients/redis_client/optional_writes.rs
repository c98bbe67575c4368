//! Finds out whether a store has `DEL` and `EVAL`, by trying them before the first write.
//!
//! The wording of an error says nothing reliable. A command therefore counts as missing if it fails twice, the second time
//! between two successful `SET`s.

use super::{RedisClient, TRIAL_KEY};
use crate::clients::{StoreError, StoreInvocation, StoreOutcome, StoreRequest};
use schism_trace::kv::{Op, Response};
use std::cell::OnceCell;
use std::collections::BTreeMap;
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

struct TrialResult {
    delete: Support,
    cas: Support,
}

/// What the clients of a run know about `DEL` and `EVAL`.
#[derive(Default)]
pub(super) struct OptionalWrites {
    result: OnceCell<TrialResult>,
    /// Held during a trial.
    trial_lock: Arc<Mutex<()>>,
}

impl OptionalWrites {
    /// Returns `true` if the store is known to have the command for `op`.
    pub(super) fn supports(&self, op: Op) -> bool {
        match op {
            Op::Get { .. } | Op::Put { .. } => true,
            Op::Delete { .. } => self.result.get().is_some_and(|result| result.delete.is_ok()),
            Op::Cas { .. } => self.result.get().is_some_and(|result| result.cas.is_ok()),
        }
    }

    /// Returns the operations that clients have replaced, each with the reason.
    pub(super) fn describe_missing(&self) -> BTreeMap<String, String> {
        let Some(result) = self.result.get() else {
            let reason = format!("its command could not be tried, because no SET of {TRIAL_KEY} succeeded");
            return ["cas", "delete"].map(|name| (name.to_owned(), reason.clone())).into();
        };

        let mut missing = BTreeMap::new();
        if let Err(failure) = &result.delete {
            missing.insert(
                "delete".to_owned(),
                format!("clients sent GET instead, because DEL {failure}"),
            );
        }
        if let Err(failure) = &result.cas {
            missing.insert(
                "cas".to_owned(),
                format!("clients sent SET instead, because EVAL {failure}"),
            );
        }
        missing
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
                client: RedisClient::new(self.hosts.clone(), self.port, self.sentinel_port, None, self.nodes),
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
        let cas = self.try_command(CAS).await?;
        let mut delete = self.try_command(DELETE).await?;

        // Some servers acknowledge every command. For any other, a `DEL` without an effect is for the checks to find.
        let acknowledges_anything = matches!(cas, Err(CommandFailure::UnexpectedReply));
        if acknowledges_anything
            && delete.is_ok()
            && self.send(GET).await.ok()? != StoreOutcome::KeyValue(Response::Value(None))
        {
            delete = Err(CommandFailure::NoEffect);
        }
        Some(TrialResult { delete, cas })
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
