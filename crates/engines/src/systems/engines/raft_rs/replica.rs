//! A raft-rs instance with its storage and `Ready` loop. State is persisted, sent and applied in the order required by
//! the `raft` 0.7 documentation ("Processing the Ready State").

use super::RaftRsNodeConfig;
use super::behaviour_overrides::RaftRsHooks;
use super::message_codec::{self, LeadersByTerm};
use super::storage::{
    Change, Effects, EntryKind, Members, RaftRsStorage, SnapshotMetadata, StoredEntry, StoredSnapshot, Vote,
};
use super::trace_recorder::{TraceRecorder, host_id};
use crate::systems::engines::datagram_link::DatagramLink;
use crate::systems::engines::peer_mailbox::{Mailbox, OutgoingMessage, ResponseBatch};
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType, Snapshot};
use raft::{RawNode, ReadState, SnapshotStatus, StateRole};
use schism_core::host::{Host, lock};
use schism_core::kv::{Command, Value};
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::trace::{EventKind, HostId, LogPosition, MessageKind};
use schism_kv::kv::{ApplyResult, DEFAULT_MAX_SESSIONS};
use schism_kv::storage::bootstrap::Incarnation;
use schism_kv::storage::write_queue::WriteQueue;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// A result of the `Ready` loop that a request may be waiting for.
pub(crate) enum Completion {
    /// An applied command, with its result and term.
    Command(Command, ApplyResult, u64),
    /// An applied membership change, with the ID assigned by its proposer.
    Members(Option<u64>),
    /// A confirmed read, which may be served once its index is applied.
    Read(ReadState),
}

/// A raft-rs instance and its storage.
pub(crate) struct Replica {
    host: Host,
    pub raw: RawNode<RaftRsStorage>,
    pub state: RaftRsStorage,
    queue: WriteQueue<Change>,
    link: Option<Rc<DatagramLink>>,
    hooks: RaftRsHooks,
    leaders: LeadersByTerm,
    pub recorder: TraceRecorder,
    tick: Duration,
    /// The number of ticks since the process started.
    ticks: usize,
    /// The election timeout in ticks, preceded by the term, role and leader at the time it was chosen.
    election_timeout: (ElectionState, usize),
    /// The minimum and maximum election timeout, in ticks, including the leader lease.
    election_ticks: (usize, usize),
    snapshot_entries: u64,
    retained_entries: u64,
    completed: Vec<Completion>,
}

/// The term, role and leader. raft-rs resets its election timeout whenever one of them changes.
type ElectionState = (u64, StateRole, u64);

impl Replica {
    /// Starts raft-rs on a node's recovered state.
    ///
    /// # Errors
    /// Returns an error if raft-rs rejects the configuration or the state.
    pub(crate) fn new(
        host: &Host,
        node_config: &RaftRsNodeConfig,
        state: RaftRsStorage,
        queue: WriteQueue<Change>,
        link: Option<Rc<DatagramLink>>,
    ) -> raft::Result<Replica> {
        let applied = lock(&state.machine).applied;
        let config = node_config.library_config(host.id(), applied.map_or(0, |at| at.index));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, state.clone(), &logger)?;
        let (leaders, last, vote) = {
            let disk = lock(&state.disk);
            let upto = disk.snapshot.as_ref().and_then(|snapshot| snapshot.meta.upto);
            let known = disk
                .log
                .values()
                .map(|entry| entry.at)
                .chain(disk.purged)
                .chain(upto)
                .chain(applied);
            (
                known.map(|at| (at.term, at.leader)).collect(),
                disk.last_position(),
                disk.vote.unwrap_or_default(),
            )
        };
        let recorder = TraceRecorder::new(host.clone(), vote.term, vote.candidate);
        recorder.record_startup(&node_config.initial_members, last, applied);
        let election_timeout = ((u64::MAX, StateRole::Follower, 0), 0);
        let (host, hooks) = (host.clone(), node_config.hooks);
        let mut replica = Replica {
            host,
            raw,
            state,
            queue,
            link,
            hooks,
            leaders,
            recorder,
            tick: node_config.tick,
            ticks: 0,
            election_timeout,
            election_ticks: (config.min_election_tick, config.max_election_tick),
            snapshot_entries: node_config.snapshot_entries,
            retained_entries: node_config.retained_entries,
            completed: Vec::new(),
        };
        // Unlike the paper, raft-rs keeps its commit index across restarts.
        let committed = lock(&replica.state.disk)
            .log
            .get(&replica.raw.raft.raft_log.committed)
            .map(|entry| entry.at);
        if let Some(upto) = committed.filter(|_| hooks.follows_paper) {
            replica.recorder.record_commit(upto);
        }
        // As on openraft, the first node starts the first election, so that a scenario has the same leader on both.
        let is_first = node_config.initial_members.voters.first() == Some(&config.id);
        if vote.term == 0 && hooks.follows_paper {
            // In the paper, only a timeout starts an election, so the first node gets the shortest one.
            let (min, max) = replica.election_ticks;
            let late_ticks = max - 1 - replica.host.random_below((max - min).div_ceil(2) as u64) as usize;
            replica.election_timeout = ((0, StateRole::Follower, 0), if is_first { min } else { late_ticks });
        } else if vote.term == 0 && is_first && !replica.is_joining() {
            replica.raw.campaign()?;
        }
        replica.after_step();
        Ok(replica)
    }

    /// Returns the ID of this node's host.
    pub(crate) fn host_id(&self) -> HostId {
        self.host.id()
    }

    /// Returns `true` if this node is leader.
    pub(crate) fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns `true` if this node has a new disk and has not caught up with a leader yet. It then takes no part in
    /// elections, because it knows only outdated configurations, in which it may form a majority with other such nodes.
    pub(crate) fn is_joining(&self) -> bool {
        lock(&self.state.disk).incarnation != Some(Incarnation::Founder)
    }

    /// Handles a message while [`Replica::is_joining`]. Returns whether to pass it to raft-rs.
    fn admit_while_joining(&mut self, message: &Message) -> bool {
        match message.msg_type {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote | MessageType::MsgTimeoutNow => false,
            // Unlike a heartbeat, an append has the leader's own commit index.
            MessageType::MsgAppend
                if message.term >= self.raw.raft.term && self.raw.raft.raft_log.committed >= message.commit =>
            {
                // Here, a node keeps its ID, so it now takes the place of the founding member.
                lock(&self.state.disk).incarnation = Some(Incarnation::Founder);
                self.enqueue(Change::Incarnation(Incarnation::Founder));
                true
            }
            _ => true,
        }
    }

    /// Returns the node to which a rejected client should be redirected. Returns `None` if this node has been removed
    /// from the cluster, because its last known leader may also have been removed.
    pub(crate) fn leader_hint(&self) -> Option<HostId> {
        let (own_id, leader) = (self.raw.raft.id, self.raw.raft.leader_id);
        let is_member = self.raw.raft.prs().get(own_id).is_some();
        (is_member && leader != 0 && leader != own_id).then(|| host_id(leader))
    }

    /// Returns the index of the last applied entry.
    pub(crate) fn applied_index(&self) -> u64 {
        lock(&self.state.machine).applied.map_or(0, |at| at.index)
    }

    /// Handles a message from a peer. raft-rs ignores obsolete messages.
    ///
    /// # Panics
    /// Panics if the disk has lost entries that this node acknowledged, which raft-rs cannot handle.
    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        if let Some(message) = message_codec::decode_message(bytes, &mut self.leaders) {
            if self.is_joining() && !self.admit_while_joining(&message) {
                return;
            }

            let has_lost_entries = message.commit > self.raw.raft.raft_log.last_index();
            assert!(
                !has_lost_entries || !message_codec::is_heartbeat(&message),
                "the local log has lost committed entry {}, which this node had acknowledged",
                message.commit
            );
            let _ = self.raw.step(message);
            self.after_step();
        }
    }

    /// Advances the clock by one tick.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        if !self.is_joining() {
            self.raw.tick();
        }
        self.after_step();
    }

    /// Reports the result of a call to `peer` to raft-rs.
    pub(crate) fn report_call_result(&mut self, peer: HostId, is_snapshot: bool, has_response: bool) {
        let peer = u64::from(peer.0);
        match (is_snapshot, has_response) {
            (true, true) => self.raw.report_snapshot(peer, SnapshotStatus::Finish),
            (true, false) => self.raw.report_snapshot(peer, SnapshotStatus::Failure),
            (false, false) => self.raw.report_unreachable(peer),
            (false, true) => {}
        }
    }

    /// Overrides the election timeout and records the role. Must be called after every step of raft-rs.
    ///
    /// raft-rs samples a timeout from its own unseeded generator whenever the term, role or leader changes
    /// (`Raft::reset`). This method replaces that timeout with a sample from the host's seeded stream. Comparing
    /// timeouts would not reliably detect a reset, because the generator may return the same value twice.
    pub(crate) fn after_step(&mut self) {
        let raft = &mut self.raw.raft;
        let key = (raft.term, raft.state, raft.leader_id);
        if key != self.election_timeout.0 {
            let (min, max) = self.election_ticks;
            let is_first = self.election_timeout.1 == 0;
            self.election_timeout.0 = key;
            if is_first || !self.hooks.has_fixed_election_timeout {
                self.election_timeout.1 = min + self.host.random_below((max - min) as u64) as usize;
            }
        }
        raft.set_randomized_election_timeout(self.election_timeout.1);
        // As on openraft, a node that knows no leader has no lease to wait for.
        if raft.check_quorum && raft.leader_id == raft::INVALID_ID {
            raft.election_elapsed = raft.election_elapsed.max(raft.election_timeout());
        }
        if raft.state == StateRole::Leader {
            self.leaders.insert(raft.term, self.host.id());
        }
        self.recorder.record_role(raft.state, raft.term);
        if self.hooks.follows_paper {
            self.recorder.record_election_timer(raft, self.ticks, self.tick);
        }
    }

    /// Runs the `Ready` loop until raft-rs has no more work, and returns the completions.
    ///
    /// # Errors
    /// Returns an error if a disk operation fails. The process must then exit.
    pub(crate) async fn process_ready(
        &mut self,
        mailbox: &Rc<Mailbox>,
        batch: &mut ResponseBatch,
    ) -> io::Result<Vec<Completion>> {
        while self.raw.has_ready() {
            let mut ready = self.raw.ready();
            let mut messages = ready.take_messages();
            // A leader may send entries while it writes them (Raft dissertation, section 10.2.1). The paper's does not.
            if !self.hooks.follows_paper {
                self.send_messages(std::mem::take(&mut messages), mailbox, batch);
            }
            self.completed
                .extend(ready.take_read_states().into_iter().map(Completion::Read));
            if !ready.snapshot().is_empty() {
                self.install_snapshot(ready.snapshot()).await?;
            }
            let committed = ready.take_committed_entries();
            let (from, appended) = self.append(ready.take_entries());
            let hard_state = ready
                .hs()
                .map(|hard_state| (hard_state.term, hard_state.vote, hard_state.commit));
            if let Some((term, candidate, _)) = hard_state {
                self.enqueue(Change::Vote(Vote { term, candidate }));
                lock(&self.state.disk).vote = Some(Vote { term, candidate });
            }
            // Record the truncation before syncing: a power loss may keep the new entries, which replace the old ones.
            from.into_iter().for_each(|from| self.recorder.record_truncate(from));
            if ready.must_sync() {
                self.sync().await?;
            }
            self.recorder.record_append(&appended);
            self.record_votes(hard_state);
            self.commit(hard_state.map(|(_, _, commit)| commit));
            self.apply(committed);
            messages.extend(ready.take_persisted_messages());
            self.send_messages(messages, mailbox, batch);
            let mut light = self.raw.advance_append(ready);
            self.commit(light.commit_index());
            self.send_messages(light.take_messages(), mailbox, batch);
            self.apply(light.take_committed_entries());
            self.raw.advance_apply();
            self.after_step();
            self.compact().await?;
        }
        if self.hooks.follows_paper {
            self.recorder.record_progress(&self.raw.raft);
        }
        Ok(std::mem::take(&mut self.completed))
    }

    /// Waits until all changes are durable.
    async fn sync(&self) -> io::Result<()> {
        if self.hooks.waits_for_disk {
            return self.queue.flushed().await;
        }
        self.queue.flush(|_| ());
        Ok(())
    }

    fn enqueue(&self, change: Change) {
        self.queue.push(change);
    }

    fn send_messages(&mut self, mut messages: Vec<Message>, mailbox: &Rc<Mailbox>, batch: &mut ResponseBatch) {
        if self.hooks.follows_paper {
            // raft-rs broadcasts in the order of a hash map, which differs on 32-bit platforms such as WebAssembly.
            messages.sort_by_key(|message| message.to);
        }
        for message in messages {
            let (kind, is_response) = message_codec::classify(&message);
            let (to, bytes) = (
                host_id(message.to),
                message_codec::encode_message(&message, &self.leaders),
            );
            let fields = self
                .host
                .sim_state()
                .describes_messages()
                .then(|| message_codec::fields_to_json(&message));
            let message = OutgoingMessage {
                to,
                kind,
                is_response,
                bytes,
                fields,
            };
            let Some(link) = &self.link else {
                batch.send(mailbox, message);
                continue;
            };
            link.send(message);
            // raft-rs sends nothing more until it is told the outcome. If the datagram is lost, the follower rejects
            // the next entry and is sent the snapshot again.
            if kind == MessageKind::InstallSnapshot {
                self.raw.report_snapshot(to.0.into(), SnapshotStatus::Finish);
            }
        }
    }

    /// Records the node's vote and known leader once they are durable. A node that follows the paper records exactly
    /// its `votedFor`, which is [`HostId::WORLD`] until it votes.
    fn record_votes(&mut self, hard_state: Option<(u64, u64, u64)>) {
        if let Some((term, candidate, _)) =
            hard_state.filter(|(_, candidate, _)| *candidate != 0 || self.hooks.follows_paper)
        {
            self.recorder.record_vote(term, host_id(candidate), false);
        }
        let raft = &self.raw.raft;
        if raft.leader_id != 0 && !self.hooks.follows_paper {
            self.recorder.record_vote(raft.term, host_id(raft.leader_id), true);
        }
    }

    /// Appends `entries`, replacing any conflicting suffix. Returns the truncation index, if any, and the stored
    /// entries.
    fn append(&mut self, entries: Vec<Entry>) -> (Option<u64>, Vec<StoredEntry>) {
        let entries: Vec<StoredEntry> = entries.into_iter().map(|entry| self.to_stored_entry(entry)).collect();
        let Some(first) = entries.first().map(|entry| entry.at.index) else {
            return (None, entries);
        };
        let mut disk = lock(&self.state.disk);
        let conflict = disk
            .log
            .last_key_value()
            .is_some_and(|(last, _)| *last >= first)
            .then_some(first);
        if conflict.is_some() {
            disk.log.split_off(&first);
            self.enqueue(Change::Truncate(first));
        }
        disk.log
            .extend(entries.iter().map(|entry| (entry.at.index, entry.clone())));
        self.enqueue(Change::Append(entries.clone()));
        (conflict, entries)
    }

    fn to_stored_entry(&self, entry: Entry) -> StoredEntry {
        let leader = self.leaders.get(&entry.term).copied().unwrap_or(HostId(0));
        let at = LogPosition {
            term: entry.term,
            leader,
            index: entry.index,
        };
        let kind = match entry.get_entry_type() {
            EntryType::EntryNormal => EntryKind::Normal,
            EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => EntryKind::Members,
        };
        StoredEntry {
            at,
            kind,
            data: entry.data.to_vec(),
        }
    }

    /// Stores and records the commit index. The index need not be durable, because a leader serves no read until it has
    /// committed an entry in its own term.
    fn commit(&mut self, index: Option<u64>) {
        let mut disk = lock(&self.state.disk);
        let Some(upto) = index.and_then(|index| disk.log.get(&index)).map(|entry| entry.at) else {
            return;
        };
        disk.committed = Some(upto);
        self.enqueue(Change::Committed(Some(upto)));
        self.recorder.record_commit(upto);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        if entries.is_empty() {
            return;
        }
        let mut effects = Effects::default();
        for entry in entries {
            let logged = lock(&self.state.disk).log.get(&entry.index).cloned();
            let stored = logged.unwrap_or_else(|| self.to_stored_entry(entry));
            let applied = {
                let mut machine = lock(&self.state.machine);
                stored
                    .command()
                    .iter()
                    .for_each(|command| (self.hooks.before_apply)(&mut machine, command));
                machine.apply(stored.clone(), DEFAULT_MAX_SESSIONS, &mut effects)
            };
            self.recorder.record_apply(&stored, applied);
            if let (Some(command), Some(applied)) = (stored.command(), applied) {
                self.completed
                    .push(Completion::Command(command, applied, stored.at.term));
            }
            if stored.kind == EntryKind::Members {
                self.apply_membership_change(&stored, &mut effects);
            }
        }
        // Do not wait for this write: if it is lost, the entries are reapplied from the log.
        self.enqueue(Change::Apply(effects));
    }

    fn apply_membership_change(&mut self, entry: &StoredEntry, effects: &mut Effects) {
        let change = ConfChangeV2::parse_from_bytes(&entry.data).unwrap_or_default();
        // raft-rs rejects a change that is invalid in the current configuration. The membership then stays unchanged.
        if let Ok(conf) = self.raw.apply_conf_change(&change) {
            let members = Members::from(&conf);
            let own_id = self.raw.raft.id;
            // raft-rs leaves it to the application to make a removed leader step down.
            let is_removed = !members.voters.contains(&own_id) && !members.outgoing.contains(&own_id);
            if self.is_leader() && is_removed {
                let term = self.raw.raft.term;
                self.raw.raft.become_follower(term, raft::INVALID_ID);
                self.after_step();
            }
            self.recorder.record_members(entry.at, &members);

            let mut machine = lock(&self.state.machine);
            if members.voters != machine.membership.voters || members.outgoing != machine.membership.outgoing {
                self.host.record(EventKind::VotersChanged);
            }
            machine.set_membership(members, effects);
        }
        self.completed.push(Completion::Members(decode(&change.context)));
    }

    /// Replaces the entire state with a snapshot from a peer.
    async fn install_snapshot(&mut self, snapshot: &Snapshot) -> io::Result<()> {
        let stored = {
            let meta = snapshot.get_metadata();
            let leader = self.leaders.get(&meta.term).copied().unwrap_or(HostId(0));
            let upto = LogPosition {
                term: meta.term,
                leader,
                index: meta.index,
            };
            let meta = SnapshotMetadata {
                upto: Some(upto),
                members: meta.get_conf_state().into(),
            };
            StoredSnapshot {
                meta,
                data: snapshot.data.to_vec(),
            }
        };
        let machine = stored.decode_state().map_err(io::Error::other)?;
        let upto = stored
            .meta
            .upto
            .expect("the snapshot position should have been set above");
        let has_later_entries = {
            let mut disk = lock(&self.state.disk);
            let has_later_entries = disk.log.keys().next_back().is_some_and(|last| *last > upto.index);
            disk.log.clear();
            (disk.purged, disk.committed, disk.snapshot) = (Some(upto), Some(upto), Some(stored.clone()));
            has_later_entries
        };
        *lock(&self.state.machine) = machine.clone();
        self.enqueue(Change::Truncate(upto.index + 1));
        self.enqueue(Change::Purge(upto));
        self.enqueue(Change::Committed(Some(upto)));
        self.enqueue(Change::ReplaceState(Box::new(machine)));
        self.enqueue(Change::Snapshot(stored.clone()));
        self.queue.flushed().await?;
        if has_later_entries {
            self.recorder.record_truncate(upto.index + 1);
        }
        self.recorder.record_snapshot_installed(Some(upto), &stored.data);
        self.recorder.record_purge(upto);
        Ok(())
    }

    /// Builds a snapshot and purges the log if enough entries have been applied since the last snapshot.
    async fn compact(&mut self) -> io::Result<()> {
        let (snapshot_index, purged_index) = {
            let disk = lock(&self.state.disk);
            let upto = disk.snapshot.as_ref().and_then(|snapshot| snapshot.meta.upto);
            (
                upto.map_or(0, |upto| upto.index),
                disk.purged.map_or(0, |purged| purged.index),
            )
        };
        if self.applied_index() < snapshot_index + self.snapshot_entries {
            return Ok(());
        }
        let stored = (self.hooks.snapshot)(&lock(&self.state.machine)).map_err(io::Error::other)?;
        let purge_upto = stored
            .meta
            .upto
            .map_or(0, |upto| upto.index)
            .saturating_sub(self.retained_entries);
        let purged = {
            let mut disk = lock(&self.state.disk);
            disk.snapshot = Some(stored.clone());
            let purged = disk
                .log
                .get(&purge_upto)
                .map(|entry| entry.at)
                .filter(|at| at.index > purged_index);
            if let Some(purged) = purged {
                disk.log = disk.log.split_off(&(purge_upto + 1));
                disk.purged = Some(purged);
            }
            purged
        };
        self.enqueue(Change::Snapshot(stored.clone()));
        purged
            .into_iter()
            .for_each(|purged| self.enqueue(Change::Purge(purged)));
        self.queue.flushed().await?;
        self.recorder.record_snapshot_built(stored.meta.upto, &stored.data);
        purged.into_iter().for_each(|purged| self.recorder.record_purge(purged));
        Ok(())
    }

    /// Returns the value of `command`'s key in the local state machine.
    pub(crate) fn read_value(&self, command: &Command) -> Option<Value> {
        lock(&self.state.machine).store.get(command.op.key())
    }

    /// Proposes `command`.
    ///
    /// # Errors
    /// Returns an error if raft-rs drops the proposal.
    pub(crate) fn propose(&mut self, command: &Command) -> raft::Result<()> {
        let proposed = self.raw.propose(Vec::new(), encode(command));
        self.after_step();
        proposed
    }

    /// Returns the ID under which a read was passed to raft-rs.
    pub(crate) fn read_id(read: &ReadState) -> u64 {
        decode(&read.request_ctx).unwrap_or(0)
    }
}
