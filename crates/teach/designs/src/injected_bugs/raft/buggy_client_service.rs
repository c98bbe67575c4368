//! Injected bugs in client request handling.

use crate::injected_bugs::Bug;
use crate::injected_bugs::raft::buggy_state_machine::BuggyStateMachine;
use crate::injected_bugs::raft::stale_caches::ValueCache;
use openraft::rt::WatchReceiver;
use schism_kv::raft::client_requests::RaftClientService;
use schism_kv::raft::node::RaftClusterConfig;
use schism_kv::raft::state_types::RaftPersistentState;
use schism_kv::raft::type_config::{Entry, LogId, Raft, entry_command, host_id};
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_sim::host::{Host, lock};
use schism_trace::kv::{Command, Key, Op, Response};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::time::LocalTime;
use std::cell::Cell;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A node's cached knowledge of whether it is leader.
#[derive(Clone, Copy, Default)]
struct CachedLeadership {
    /// The expiry time.
    until: LocalTime,
    /// The term, or `None` if this node is not leader.
    term: Option<u64>,
}

/// The parts of a node's state that the bugs read directly.
pub(crate) struct LocalState {
    pub disk: Arc<Mutex<RaftPersistentState>>,
    pub values: ValueCache,
}

/// A client request handler with an injected bug.
pub(crate) struct BuggyService {
    inner: RaftClientService<BuggyStateMachine>,
    host: Host,
    raft: Raft<BuggyStateMachine>,
    disk: Arc<Mutex<RaftPersistentState>>,
    values: ValueCache,
    /// The lease duration. After hearing from the current leader, a follower does not vote for another node for this
    /// long.
    lease: Duration,
    cached_leadership: Cell<CachedLeadership>,
    bug: Bug,
}

impl BuggyService {
    /// Wraps the service `inner` of the node `raft` and injects `bug`.
    pub(crate) fn new(
        inner: RaftClientService<BuggyStateMachine>,
        host: Host,
        raft: Raft<BuggyStateMachine>,
        LocalState { disk, values }: LocalState,
        config: &RaftClusterConfig,
        bug: Bug,
    ) -> BuggyService {
        BuggyService {
            inner,
            host,
            raft,
            disk,
            values,
            lease: Duration::from_millis(config.config.election_timeout_max),
            cached_leadership: Cell::default(),
            bug,
        }
    }

    /// Handles an encoded [`ClientRequest`]. Returns `None` if the payload cannot be decoded.
    pub(crate) async fn handle_request(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let ClientRequest { command } = decode(payload)?;
        let reply = match command.op {
            Op::Get { key } => self.read(&command, key).await,
            _ => self.write(command).await,
        };
        Some(encode(&reply))
    }

    async fn write(&self, command: Command) -> ClientReply {
        match (self.bug, command.op) {
            (Bug::AcknowledgedBeforeCommit, Op::Put { .. } | Op::Delete { .. }) => {
                self.acknowledge_on_append(command).await
            }
            (Bug::RefusedAfterAppend, _) => self.refuse_if_deposed(command).await,
            _ => self.inner.write(command).await,
        }
    }

    async fn acknowledge_on_append(&self, command: Command) -> ClientReply {
        tokio::select! {
            biased;
            reply = self.inner.write(command) => reply,
            at = self.wait_for_append(command) => self.inner.acknowledge(&command, Response::Done, at.leader_id.term),
        }
    }

    async fn refuse_if_deposed(&self, command: Command) -> ClientReply {
        let result = self.raft.client_write(command).await;
        match result.as_ref().err().and_then(|error| error.forward_to_leader()) {
            // Bug: the error for a discarded entry names the leader too.
            Some(forward) => ClientReply::Refused {
                hint: forward.leader_id.map(host_id),
            },
            None => self.inner.reply_to_write(&command, result),
        }
    }

    /// Waits until this node is leader and has appended `command`. Returns the ID of the entry.
    async fn wait_for_append(&self, command: Command) -> LogId {
        let is_command = |entry: &&Entry| entry_command(entry) == Some(command);
        loop {
            let appended = lock(&self.disk)
                .log
                .values()
                .rfind(is_command)
                .map(|entry| entry.log_id);
            match appended {
                Some(log_id) if self.leader_term().is_some() => return log_id,
                _ => self.host.sleep(Duration::from_millis(1)).await,
            }
        }
    }

    fn current_term(&self) -> u64 {
        self.raft.metrics().borrow_watched().current_term
    }

    /// Returns the current term if this node believes that it is leader.
    fn leader_term(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.state.is_leader().then_some(metrics.current_term)
    }

    async fn read(&self, command: &Command, key: Key) -> ClientReply {
        match self.bug {
            Bug::ReadWithoutReadIndex => self.read_unconfirmed(command, key),
            Bug::LeaseRead | Bug::LeaseFromAnswer => self.read_with_lease(command, key).await,
            _ => self.read_confirmed(command, key).await,
        }
    }

    /// Serves a read locally while the lease lasts. Otherwise, confirms leadership, which starts a new lease.
    async fn read_with_lease(&self, command: &Command, key: Key) -> ClientReply {
        let requested_at = self.host.local_time();
        let cached = self.cached_leadership.get();
        if requested_at < cached.until && cached.term == self.leader_term() {
            return self.inner.read_applied(command, key);
        }

        if let Err(hint) = self.inner.confirm_leadership().await {
            return ClientReply::Refused { hint };
        }

        let lease_start = if self.bug == Bug::LeaseFromAnswer {
            // Bug: the lease starts when the response arrives. The followers started their timers earlier, when they
            // received the request, so they can elect another leader before the lease expires.
            self.host.local_time()
        } else {
            requested_at
        };
        self.cached_leadership.set(CachedLeadership {
            until: lease_start + self.lease,
            term: self.leader_term(),
        });
        self.inner.read_applied(command, key)
    }

    async fn read_confirmed(&self, command: &Command, key: Key) -> ClientReply {
        if let Err(hint) = self.inner.confirm_leadership().await {
            return ClientReply::Refused { hint };
        }

        if self.bug == Bug::ValueCacheKept
            && let Some(value) = self.values.get(key)
        {
            return self
                .inner
                .acknowledge(command, Response::Value(value), self.current_term());
        }
        self.inner.read_applied(command, key)
    }

    /// Serves a read without confirmation if this node believes that it is leader.
    fn read_unconfirmed(&self, command: &Command, key: Key) -> ClientReply {
        if self.leader_term().is_some() {
            return self.inner.read_applied(command, key);
        }
        let leader = self.raft.metrics().borrow_watched().current_leader.map(host_id);
        ClientReply::Refused {
            hint: leader.filter(|node| *node != self.host.id()),
        }
    }
}
