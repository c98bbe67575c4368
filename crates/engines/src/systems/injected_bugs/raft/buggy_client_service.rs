//! Injected bugs in client request handling.

use crate::systems::injected_bugs::Bug;
use crate::systems::injected_bugs::raft::buggy_state_machine::BuggyStateMachine;
use crate::systems::injected_bugs::raft::stale_caches::ValueCache;
use openraft::ReadPolicy;
use openraft::rt::WatchReceiver;
use schism_core::host::{Host, lock};
use schism_core::kv::{Command, Key, Op, Response, Value};
use schism_core::systems::client_protocol::{ClientReply, ClientRequest};
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::trace::HostId;
use schism_core::trace::time::LocalTime;
use schism_kv::raft::client_requests::RaftClientService;
use schism_kv::raft::node::RaftClusterConfig;
use schism_kv::raft::state_types::{RaftAppliedState, RaftPersistentState};
use schism_kv::raft::type_config::{Entry, LogId, Raft, entry_command, host_id};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The lifetime of the cached leadership status, for [`Bug::StaleLeaderCache`].
const LEADER_CACHE_TTL: Duration = Duration::from_secs(2);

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
    pub machine: Arc<Mutex<RaftAppliedState>>,
    pub values: ValueCache,
}

/// A client request handler with an injected bug.
pub(crate) struct BuggyService {
    inner: RaftClientService<BuggyStateMachine>,
    host: Host,
    raft: Raft<BuggyStateMachine>,
    disk: Arc<Mutex<RaftPersistentState>>,
    machine: Arc<Mutex<RaftAppliedState>>,
    values: ValueCache,
    /// Per-key write locks, for [`Bug::CasUnderLeadersLock`].
    locks: RefCell<BTreeMap<Key, Rc<tokio::sync::Mutex<()>>>>,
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
        LocalState { disk, machine, values }: LocalState,
        config: &RaftClusterConfig,
        bug: Bug,
    ) -> BuggyService {
        BuggyService {
            inner,
            host,
            raft,
            disk,
            machine,
            values,
            locks: RefCell::default(),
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
            _ if self.bug == Bug::CasUnderLeadersLock => self.write_with_lock(command).await,
            _ => self.write(command).await,
        };
        Some(encode(&reply))
    }

    /// Performs a write while holding a local lock on the key. If a compare-and-set finds its expected value in the
    /// local state, it is proposed as an unconditional write.
    async fn write_with_lock(&self, command: Command) -> ClientReply {
        let key = command.op.key();
        let key_lock = self.locks.borrow_mut().entry(key).or_default().clone();
        let _guard = key_lock.lock().await;

        let op = match command.op {
            // Bug: after an election, the previous leader's writes may be logged but not yet applied.
            Op::Cas { expected, new, .. } if lock(&self.machine).store.get(key) == expected => {
                Op::Put { key, value: new }
            }
            op => op,
        };
        let reply = self.write(Command { op, ..command }).await;

        // An earlier attempt at this compare-and-set may have been proposed as an unconditional write. A retry then
        // gets the stored reply to that write, so convert the reply even if this attempt was not rewritten.
        if matches!(command.op, Op::Cas { .. }) {
            to_cas_reply(reply)
        } else {
            reply
        }
    }

    async fn write(&self, command: Command) -> ClientReply {
        match (self.bug, command.op) {
            (Bug::CasOutsideLog, Op::Cas { key, expected, new }) => {
                self.compare_then_put(command, key, expected, new).await
            }
            (Bug::UnknownCasAcknowledged, Op::Cas { .. }) => match self.inner.write(command).await {
                ClientReply::Unknown => self.inner.acknowledge(&command, Response::Swapped, self.current_term()),
                known => known,
            },
            (Bug::AcknowledgedBeforeCommit, Op::Put { .. } | Op::Delete { .. }) => {
                self.acknowledge_on_append(command).await
            }
            (Bug::AcknowledgedByIndex, Op::Put { .. } | Op::Delete { .. }) => self.acknowledge_by_index(command).await,
            (Bug::RefusedAfterAppend, _) => self.refuse_if_deposed(command).await,
            _ => self.inner.write(command).await,
        }
    }

    /// Compares with the local state instead of in the log, and then proposes an unconditional write.
    async fn compare_then_put(&self, command: Command, key: Key, expected: Option<Value>, new: Value) -> ClientReply {
        let found = lock(&self.machine).store.get(key);
        if let Some(term) = self.leader_term()
            && found != expected
        {
            return self.inner.acknowledge(&command, Response::Mismatch { found }, term);
        }

        let put = Command {
            op: Op::Put { key, value: new },
            ..command
        };
        to_cas_reply(self.inner.write(put).await)
    }

    async fn acknowledge_on_append(&self, command: Command) -> ClientReply {
        tokio::select! {
            biased;
            reply = self.inner.write(command) => reply,
            at = self.wait_for_append(command) => self.inner.acknowledge(&command, Response::Done, at.leader_id.term),
        }
    }

    async fn acknowledge_by_index(&self, command: Command) -> ClientReply {
        tokio::select! {
            biased;
            // The correct service reports a replaced entry as `Unknown`, which this pattern ignores.
            reply @ (ClientReply::Ok { .. } | ClientReply::Refused { .. }) = self.inner.write(command) => reply,
            Some(term) = self.wait_for_index_applied(command) => self.inner.acknowledge(&command, Response::Done, term),
            else => ClientReply::Unknown,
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

    /// Waits until `command` has been appended and an entry is applied at its log index, even if that entry is a
    /// different one. Returns the term in which this node appended the command.
    async fn wait_for_index_applied(&self, command: Command) -> Option<u64> {
        let LogId { leader_id, index } = self.wait_for_append(command).await;
        // Bug: another leader's entry may have replaced the command.
        self.raft
            .wait(None)
            .applied_index_at_least(Some(index), "write")
            .await
            .ok()?;
        Some(leader_id.term)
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
            Bug::StaleLeaderCache => self.read_unconfirmed(self.cached_leader_term(), command, key),
            Bug::ReadWithoutReadIndex => self.read_unconfirmed(self.leader_term(), command, key),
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

        if let Err(hint) = self.confirm_leadership().await {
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
        if let Err(hint) = self.confirm_leadership().await {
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

    /// Confirms leadership with a majority and waits for the read index to be applied, unless the injected bug skips a
    /// step. On failure, returns the leader hint as the error.
    async fn confirm_leadership(&self) -> Result<(), Option<HostId>> {
        match self.bug {
            // Bug: the read does not wait for any entry to be applied.
            Bug::ReadNotAwaited => self.confirm_without_read_index().await,
            // Bug: the read waits for the local commit index instead of the read index. At the start of its term, a
            // leader may not know its predecessor's commit index.
            Bug::ReadBeforeNoop => {
                let committed = lock(&self.disk).committed;
                self.confirm_without_read_index().await?;
                self.raft
                    .wait(None)
                    .applied_index_at_least(committed.map(|committed| committed.index), "read")
                    .await
                    .map_err(|_| None)?;
                Ok(())
            }
            _ => self.inner.confirm_leadership().await,
        }
    }

    /// Confirms leadership with a majority, and discards the read index. A failure carries no leader hint.
    async fn confirm_without_read_index(&self) -> Result<(), Option<HostId>> {
        self.raft
            .get_read_log_id(ReadPolicy::ReadIndex)
            .await
            .map_err(|_| None)?;
        Ok(())
    }

    /// Returns the cached leader term, which may be up to two seconds old.
    fn cached_leader_term(&self) -> Option<u64> {
        let now = self.host.local_time();
        let cached = self.cached_leadership.get();
        if now < cached.until {
            return cached.term;
        }

        let term = self.leader_term();
        let until = now + LEADER_CACHE_TTL;
        self.cached_leadership.set(CachedLeadership { until, term });
        term
    }

    /// Serves a read without confirmation if this node believes that it is leader.
    fn read_unconfirmed(&self, leader_term: Option<u64>, command: &Command, key: Key) -> ClientReply {
        if leader_term.is_some() {
            return self.inner.read_applied(command, key);
        }
        let leader = self.raft.metrics().borrow_watched().current_leader.map(host_id);
        ClientReply::Refused {
            hint: leader.filter(|node| *node != self.host.id()),
        }
    }
}

/// Converts the reply to an unconditional write into a successful compare-and-set reply.
fn to_cas_reply(reply: ClientReply) -> ClientReply {
    match reply {
        ClientReply::Ok {
            outcome: Response::Done,
            acknowledged_by,
            term,
        } => ClientReply::Ok {
            outcome: Response::Swapped,
            acknowledged_by,
            term,
        },
        other => other,
    }
}
