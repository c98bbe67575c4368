//! Bug of the answers that clients get.

use crate::systems::planted::Bug;
use crate::systems::planted::raft::caches::Values;
use openraft::EntryPayload;
use schism::host::{Host, lock};
use schism::kv::{Command, Key, Op, Response};
use schism::systems::message::{decode, encode};
use schism::systems::protocol::{Reply, Request};
use schism::systems::raft::durable::{Disk, Machine};
use schism::systems::raft::node::Setup;
use schism::systems::raft::service::Service;
use schism::systems::raft::sessions::AppendedCommands;
use schism::systems::raft::types::{Entry, Raft, host_id};
use schism::trace::HostId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long a node caches whether it leads, with [`Bug::StaleLeaderCache`].
const REMEMBERED: Duration = Duration::from_secs(2);

/// Answers clients on one node, with bugs.
pub(crate) struct BuggedService {
    inner: Service,
    host: Host,
    raft: Raft,
    disk: Arc<Mutex<Disk>>,
    machine: Arc<Mutex<Machine>>,
    values: Values,
    /// Held by the write of a key, with [`Bug::CasUnderLeadersLock`].
    locks: RefCell<BTreeMap<Key, Rc<tokio::sync::Mutex<()>>>>,
    appended: AppendedCommands,
    /// How long a follower that has heard from a leader elects no other one.
    lease: Duration,
    /// Until when reads are answered without a majority, by this host's clock, and in which term this node leads until
    /// then, if it does.
    known: Cell<(u64, Option<u64>)>,
    bugs: Bug,
}

impl BuggedService {
    /// The service `inner` of the node `raft`, with bugs.
    pub(crate) fn new(
        inner: Service,
        host: Host,
        raft: Raft,
        (disk, machine, values): (Arc<Mutex<Disk>>, Arc<Mutex<Machine>>, Values),
        appended: AppendedCommands,
        setup: &Setup,
        bugs: Bug,
    ) -> BuggedService {
        let lease = Duration::from_millis(setup.config.election_timeout_max);
        let (locks, known) = Default::default();
        BuggedService { inner, host, raft, disk, machine, values, locks, appended, lease, known, bugs }
    }

    /// Answers one encoded [`Request`]; `None` when it cannot be decoded.
    pub(crate) async fn answer(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let Request { command } = decode(payload)?;
        let reply = match command.op {
            Op::Get { key } => self.read(&command, key).await,
            _ if self.bugs == Bug::CasUnderLeadersLock => self.write_alone(command).await,
            _ => self.write(command).await,
        };
        Some(encode(&reply))
    }

    /// Writes while no other write of the key is under way on this node. A compare-and-set whose comparison holds is then
    /// proposed as a plain write.
    async fn write_alone(&self, command: Command) -> Reply {
        let key = command.op.key();
        let lock_of_key = self.locks.borrow_mut().entry(key).or_default().clone();
        let _alone = lock_of_key.lock().await;
        let op = match command.op {
            // The bug: after an election, writes of the last leader may be in the log and not applied yet.
            Op::Cas { expected, new, .. } if lock(&self.machine).store.get(key) == expected => {
                Op::Put { key, value: new }
            }
            op => op,
        };
        let reply = self.write(Command { op, ..command }).await;
        // Also a retry that is proposed as it came may be answered as the plain write before it was.
        if matches!(command.op, Op::Cas { .. }) { swapped(reply) } else { reply }
    }

    async fn write(&self, command: Command) -> Reply {
        match command.op {
            Op::Cas { key, expected, new } if self.bugs == Bug::CasOutsideLog => {
                let found = lock(&self.machine).store.get(key);
                match self.leads() {
                    Some(term) if found != expected => {
                        return self.inner.acknowledge(&command, Response::Mismatch { found }, term);
                    }
                    _ => {}
                }
                let put = Command { op: Op::Put { key, value: new }, ..command };
                swapped(self.inner.write(put).await)
            }
            Op::Cas { .. } if self.bugs == Bug::UnknownCasAcknowledged => match self.inner.write(command).await {
                Reply::Unknown => {
                    let term = self.raft.metrics().borrow().current_term;
                    self.inner.acknowledge(&command, Response::Swapped, term)
                }
                known => known,
            },
            Op::Put { .. } | Op::Delete { .. } if self.bugs == Bug::AcknowledgedBeforeCommit => {
                tokio::select! {
                    biased;
                    reply = self.inner.write(command) => reply,
                    term = self.appended(command) => self.inner.acknowledge(&command, Response::Done, term),
                }
            }
            Op::Put { .. } | Op::Delete { .. } if self.bugs == Bug::AcknowledgedByIndex => {
                tokio::select! {
                    biased;
                    // Of an entry that was replaced it says that the outcome is unknown.
                    reply @ (Reply::Ok { .. } | Reply::Refused { .. }) = self.inner.write(command) => reply,
                    Some(term) = self.applied_there(command) => self.inner.acknowledge(&command, Response::Done, term),
                    else => Reply::Unknown,
                }
            }
            _ => self.inner.write(command).await,
        }
    }

    /// Waits until this node, which has appended a command as leader, has applied an entry at its index. Returns the term in
    /// which it led.
    async fn applied_there(&self, command: Command) -> Option<u64> {
        let term = self.appended(command).await;
        let is_it = |entry: &&Entry| matches!(&entry.payload, EntryPayload::Normal(found) if found.tag == command.tag);
        let index = lock(&self.disk).log.values().rev().find(is_it)?.log_id.index;
        // The bug: by now another leader's entry may be there.
        self.raft.wait(None).applied_index_at_least(Some(index), "write").await.ok()?;
        Some(term)
    }

    /// Waits until a command is in this node's log, while it leads. Returns the term in which it led.
    async fn appended(&self, command: Command) -> u64 {
        loop {
            match self.leads() {
                Some(term) if self.appended.contains(command.tag) => return term,
                _ => self.host.sleep(Duration::from_millis(1)).await,
            }
        }
    }

    /// The term in which this node believes that it leads.
    fn leads(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.state.is_leader().then_some(metrics.current_term)
    }

    async fn read(&self, command: &Command, key: Key) -> Reply {
        if self.bugs == Bug::StaleLeaderCache {
            return self.read_believing(self.cached_leads(), command, key);
        }
        if self.bugs == Bug::ReadWithoutReadIndex {
            return self.read_believing(self.leads(), command, key);
        }
        let is_leasing = self.bugs == Bug::LeaseRead || self.bugs == Bug::LeaseFromAnswer;
        let asked_ns = self.host.local_ns();
        let (until_ns, known) = self.known.get();
        if is_leasing && asked_ns < until_ns && known == self.leads() {
            return self.inner.read_applied(command, key);
        }
        if let Err(hint) = self.confirm_leadership().await {
            return Reply::Refused { hint };
        }
        if is_leasing {
            // The bug: the majority's promise counts from when it was asked at the latest, and may be over before the answer.
            let from_ns = if self.bugs == Bug::LeaseFromAnswer { self.host.local_ns() } else { asked_ns };
            self.known.set((from_ns + self.lease.as_nanos() as u64, self.leads()));
        }
        match self.values.get(key) {
            Some(value) if self.bugs == Bug::ValueCacheKept => {
                let term = self.raft.metrics().borrow().current_term;
                self.inner.acknowledge(command, Response::Value(value), term)
            }
            _ => self.inner.read_applied(command, key),
        }
    }

    /// Has a majority confirm that this node leads, and waits until it has applied what it must show; with some of the bugs
    /// less than that. The error is the node to ask instead, if known.
    async fn confirm_leadership(&self) -> Result<(), Option<HostId>> {
        let (awaited, own_term) = (self.bugs != Bug::ReadNotAwaited, self.bugs != Bug::ReadBeforeNoop);
        if awaited && own_term {
            return self.inner.confirm_leadership().await;
        }
        // The bug: at the start of its term a leader may not know how much its predecessor had committed.
        let known = lock(&self.disk).committed;
        self.raft.get_read_log_id().await.map_err(|_| None)?;
        if awaited {
            self.raft
                .wait(None)
                .applied_index_at_least(known.map(|known| known.index), "read")
                .await
                .map_err(|_| None)?;
        }
        Ok(())
    }

    /// In which term this node leads, as it was up to two seconds ago.
    fn cached_leads(&self) -> Option<u64> {
        let now_ns = self.host.local_ns();
        let (until_ns, known) = self.known.get();
        if now_ns < until_ns {
            return known;
        }
        let leads = self.leads();
        self.known.set((now_ns + REMEMBERED.as_nanos() as u64, leads));
        leads
    }

    /// Reads without asking a majority, if this node believes that it leads.
    fn read_believing(&self, leads: Option<u64>, command: &Command, key: Key) -> Reply {
        if leads.is_some() {
            return self.inner.read_applied(command, key);
        }
        let leader = self.raft.metrics().borrow().current_leader.map(host_id);
        Reply::Refused { hint: leader.filter(|node| *node != self.host.id()) }
    }
}

/// The answer to a plain write that stands in for a compare-and-set.
fn swapped(reply: Reply) -> Reply {
    match reply {
        Reply::Ok { outcome: Response::Done, acknowledged_by, term } => {
            Reply::Ok { outcome: Response::Swapped, acknowledged_by, term }
        }
        other => other,
    }
}
