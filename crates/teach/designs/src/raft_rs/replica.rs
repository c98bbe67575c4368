//! A raft-rs instance with its storage and `Ready` loop. State is persisted, sent and applied in the order required by
//! the `raft` 0.7 documentation ("Processing the Ready State").

use super::datagram_link::DatagramLink;
use super::durable_state::{Change, Disk, Machine, StoredSnapshot, StoredState};
use super::message_codec::{self, LeadersByTerm};
use super::peer_mailbox::{Mailbox, MessageClass, OutgoingMessage, ResponseBatch};
use super::storage::{EntryKind, Members, RaftRsStorage, SnapshotMetadata, StoredEntry, Vote};
use super::trace_recorder::{TraceRecorder, host_id};
use super::{RaftRsNodeConfig, RaftRsVariant};
use protobuf::Message as _;
use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType, Snapshot};
use raft::{INVALID_ID, RawNode, ReadState, Ready, SnapshotStatus, StateRole};
use schism_kv::kv::ApplyResult;
use schism_kv::simulation::protocol;
use schism_kv::simulation::sim_host::SimHost;
use schism_kv::storage::Storage;
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::kv::{Command, Value};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{EventKind, HostId, LogPosition, MessageKind};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// A result of the `Ready` loop that a request may be waiting for.
pub(crate) enum Completion {
    /// An applied command.
    Command {
        command: Command,
        result: ApplyResult,
        term: u64,
    },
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
    storage: Storage<SimHost, StoredState>,
    link: Option<Rc<DatagramLink>>,
    variant: RaftRsVariant,
    leaders: LeadersByTerm,
    pub recorder: TraceRecorder,
    tick: Duration,
    /// The number of ticks since the process started.
    ticks: usize,
    /// The election timeout, in ticks.
    timeout_ticks: usize,
    /// The state for which `timeout_ticks` was chosen, or `None` before the first choice.
    timeout_state: Option<ElectionState>,
    /// The tick until which the election timer is stopped, because this node has lost its quorum as the leader.
    timer_stopped_until: usize,
    /// The range of the election timeout, in ticks, including the leader lease.
    election_ticks: Range<usize>,
    snapshot_entries: u64,
    retained_entries: u64,
    completed: Vec<Completion>,
}

/// The term, role and leader. raft-rs resets its election timeout whenever one of them changes.
#[derive(Clone, Copy, PartialEq)]
struct ElectionState {
    term: u64,
    role: StateRole,
    leader: u64,
}

/// Returns the leaders of all terms that occur in a node's recovered state.
fn known_leaders(disk: &Disk, applied: Option<LogPosition>) -> LeadersByTerm {
    let in_log = disk.log.values().map(|entry| entry.at);
    let positions = in_log.chain(disk.purged).chain(snapshot_position(disk)).chain(applied);
    positions.map(|at| (at.term, at.leader)).collect()
}

/// Returns the position of the last entry in the stored snapshot.
fn snapshot_position(disk: &Disk) -> Option<LogPosition> {
    disk.snapshot.as_ref()?.meta.upto
}

impl Replica {
    /// Starts raft-rs on a node's recovered state.
    ///
    /// # Errors
    /// Returns an error if raft-rs rejects the configuration or the state.
    pub(crate) fn new(
        host: &Host,
        node_config: &RaftRsNodeConfig,
        state: RaftRsStorage,
        storage: Storage<SimHost, StoredState>,
        link: Option<Rc<DatagramLink>>,
    ) -> raft::Result<Replica> {
        let applied = lock(&state.machine).applied;
        let config = node_config.library_config(host.id(), applied.map_or(0, |at| at.index));
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, state.clone(), &logger)?;

        let disk = lock(&state.disk);
        let leaders = known_leaders(&disk, applied);
        let vote = disk.vote.unwrap_or_default();
        let mut recorder = TraceRecorder::new(host.clone(), vote.term, vote.candidate);
        recorder.record_startup(&node_config.initial_members, disk.last_position(), applied);
        // Unlike the paper, raft-rs keeps its commit index across restarts.
        if node_config.variant.follows_paper()
            && let Some(committed) = disk.log.get(&raw.raft.raft_log.committed)
        {
            recorder.record_commit(committed.at);
        }
        drop(disk);

        let mut replica = Replica {
            host: host.clone(),
            raw,
            state,
            storage,
            link,
            variant: node_config.variant,
            leaders,
            recorder,
            tick: node_config.tick,
            ticks: 0,
            timeout_ticks: 0,
            timeout_state: None,
            timer_stopped_until: 0,
            election_ticks: config.min_election_tick..config.max_election_tick,
            snapshot_entries: node_config.snapshot_entries,
            retained_entries: node_config.retained_entries,
            completed: Vec::new(),
        };
        let is_before_first_election = vote.term == 0;
        if is_before_first_election {
            replica.prepare_first_election(&node_config.initial_members)?;
        }
        replica.after_step();
        Ok(replica)
    }

    /// Makes the first of the `members` start the first election, as on openraft, so that a scenario has the same
    /// leader on both.
    fn prepare_first_election(&mut self, members: &Members) -> raft::Result<()> {
        let is_first = members.voters.first() == Some(&self.raw.raft.id);

        if self.variant.follows_paper() {
            // In the paper, only a timeout starts an election, so the first node gets the shortest one. The others get
            // one from the upper half of the range.
            let half = self.election_ticks.len().div_ceil(2);
            let longest_ticks = self.election_ticks.end - 1;
            let late_ticks = longest_ticks - self.host.random_below(half as u64) as usize;
            self.timeout_ticks = if is_first {
                self.election_ticks.start
            } else {
                late_ticks
            };

            // Mark the timeout as sampled for the initial state, so that `override_election_timeout` keeps it.
            self.timeout_state = Some(ElectionState {
                term: 0,
                role: StateRole::Follower,
                leader: INVALID_ID,
            });
        } else if is_first && !self.is_joining() {
            self.raw.campaign()?;
        }
        Ok(())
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
        lock(&self.state.disk).is_joining
    }

    /// Ends [`Replica::is_joining`] if `message` shows that this node has committed as much as the leader.
    fn join_if_caught_up(&mut self, message: &Message) {
        let raft = &self.raw.raft;
        // Unlike a heartbeat, an append has the leader's own commit index.
        let is_current_append = message.msg_type == MessageType::MsgAppend && message.term >= raft.term;

        if is_current_append && raft.raft_log.committed >= message.commit {
            // Here, a node keeps its ID, so it now takes the place of the founding member.
            lock(&self.state.disk).is_joining = false;
            self.enqueue(Change::Joined);
        }
    }

    /// Returns the node to which a rejected client should be redirected. Returns `None` if this node has been removed
    /// from the cluster, because its last known leader may also have been removed.
    pub(crate) fn leader_hint(&self) -> Option<HostId> {
        let raft = &self.raw.raft;
        let is_member = raft.prs().get(raft.id).is_some();
        let knows_other_leader = raft.leader_id != INVALID_ID && raft.leader_id != raft.id;
        (is_member && knows_other_leader).then(|| host_id(raft.leader_id))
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
        let Some(message) = message_codec::decode_message(bytes, &mut self.leaders) else {
            return;
        };
        if self.is_joining() {
            match message.msg_type {
                // A joining node takes no part in elections.
                MessageType::MsgRequestVote | MessageType::MsgRequestPreVote | MessageType::MsgTimeoutNow => return,
                _ => self.join_if_caught_up(&message),
            }
        }

        let has_lost_entries =
            message_codec::is_heartbeat(&message) && message.commit > self.raw.raft.raft_log.last_index();
        assert!(
            !has_lost_entries,
            "the local log has lost committed entry {}, which this node had acknowledged",
            message.commit
        );

        let _ = self.raw.step(message);
        self.after_step();
    }

    /// Advances the clock by one tick.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        let is_timer_stopped = self.ticks < self.timer_stopped_until && self.raw.raft.leader_id == INVALID_ID;
        if !self.is_joining() && !is_timer_stopped {
            self.raw.tick();
        }
        self.after_step();
    }

    /// Reports the result of a call to `peer` to raft-rs.
    pub(crate) fn report_call_result(&mut self, peer: HostId, kind: MessageKind, has_response: bool) {
        let peer = u64::from(peer.0);
        match kind {
            MessageKind::InstallSnapshot if has_response => self.raw.report_snapshot(peer, SnapshotStatus::Finish),
            MessageKind::InstallSnapshot => self.raw.report_snapshot(peer, SnapshotStatus::Failure),
            _ if has_response => {}
            _ => self.raw.report_unreachable(peer),
        }
    }

    /// Overrides the election timeout and records the role. Must be called after every step of raft-rs.
    pub(crate) fn after_step(&mut self) {
        self.override_election_timeout();

        let raft = &self.raw.raft;
        if raft.state == StateRole::Leader {
            self.leaders.insert(raft.term, self.host.id());
        }
        self.recorder.record_role(raft.state, raft.term);
        if self.variant.follows_paper() {
            self.recorder.record_election_timer(raft, self.ticks, self.tick);
        }
    }

    /// raft-rs samples a timeout from its own unseeded generator whenever the term, role or leader changes
    /// (`Raft::reset`). This method replaces that timeout with a sample from the host's seeded stream. Comparing
    /// timeouts would not reliably detect a reset, because the generator may return the same value twice.
    fn override_election_timeout(&mut self) {
        let raft = &mut self.raw.raft;
        let state = ElectionState {
            term: raft.term,
            role: raft.state,
            leader: raft.leader_id,
        };
        if self.timeout_state != Some(state) {
            // A leader that steps down lets the others campaign first. If it gets their votes but not their responses to
            // its appends, it could otherwise win every election.
            let was_leader =
                |previous: ElectionState| previous.role == StateRole::Leader && previous.term == state.term;
            if self.timeout_state.is_some_and(was_leader) {
                self.timer_stopped_until = self.ticks + self.election_ticks.end;
            }

            let offset = self.host.random_below(self.election_ticks.len() as u64);
            self.timeout_ticks = self.election_ticks.start + offset as usize;
            self.timeout_state = Some(state);
        }
        raft.set_randomized_election_timeout(self.timeout_ticks);

        // As on openraft, a node that knows no leader has no lease to wait for.
        if raft.check_quorum && raft.leader_id == INVALID_ID {
            raft.election_elapsed = raft.election_elapsed.max(raft.election_timeout());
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
            self.process_next_ready(mailbox, batch).await?;
            self.after_step();
            self.compact().await?;
        }

        if self.variant.follows_paper() {
            self.recorder.record_progress(&self.raw.raft);
        }
        Ok(std::mem::take(&mut self.completed))
    }

    /// Stores, applies and sends the contents of one `Ready`, and then whatever storing it has made possible.
    async fn process_next_ready(&mut self, mailbox: &Rc<Mailbox>, batch: &mut ResponseBatch) -> io::Result<()> {
        let mut ready = self.raw.ready();

        // A leader may send entries while it writes them (Raft dissertation, section 10.2.1). The paper's does not.
        let mut held_messages = Vec::new();
        if self.variant.follows_paper() {
            held_messages = ready.take_messages();
        } else {
            self.send_messages(ready.take_messages(), mailbox, batch);
        }
        for read in ready.take_read_states() {
            self.completed.push(Completion::Read(read));
        }

        self.persist(&mut ready).await?;
        self.apply(ready.take_committed_entries());
        held_messages.extend(ready.take_persisted_messages());
        self.send_messages(held_messages, mailbox, batch);

        // Once raft-rs knows that the entries are stored, it may commit and send more.
        let mut light = self.raw.advance_append(ready);
        if let Some(index) = light.commit_index() {
            self.commit(index);
        }
        self.send_messages(light.take_messages(), mailbox, batch);
        self.apply(light.take_committed_entries());
        self.raw.advance_apply();
        Ok(())
    }

    /// Stores the snapshot, entries, vote and commit index of `ready`, and records them in the trace.
    async fn persist(&mut self, ready: &mut Ready) -> io::Result<()> {
        if !ready.snapshot().is_empty() {
            self.install_snapshot(ready.snapshot()).await?;
        }

        let entries = ready.take_entries();
        let entries: Vec<StoredEntry> = entries.into_iter().map(|entry| self.to_stored_entry(entry)).collect();
        let truncated_from = self.append(&entries);

        let vote = ready.hs().map(|hard_state| Vote {
            term: hard_state.term,
            candidate: hard_state.vote,
        });
        if let Some(vote) = vote {
            self.enqueue(Change::Vote(vote));
            lock(&self.state.disk).vote = Some(vote);
        }

        // Record the truncation before syncing: a power loss may keep the new entries, which replace the old ones.
        if let Some(from) = truncated_from {
            self.recorder.record_truncate(from);
        }
        if ready.must_sync() {
            self.storage.flushed().await?;
        }

        self.recorder.record_append(&entries);
        self.record_votes(vote);
        if let Some(hard_state) = ready.hs() {
            self.commit(hard_state.commit);
        }
        Ok(())
    }

    fn enqueue(&self, change: Change) {
        self.storage.update(change);
    }

    /// Sends the messages as datagrams if the node has a link for them, and otherwise through `batch`.
    fn send_messages(&mut self, mut messages: Vec<Message>, mailbox: &Rc<Mailbox>, batch: &mut ResponseBatch) {
        if self.variant.follows_paper() {
            // raft-rs broadcasts in the order of a hash map, which differs on 32-bit platforms such as WebAssembly.
            messages.sort_by_key(|message| message.to);
        }

        for message in messages {
            let outgoing = self.to_outgoing(&message);
            let Some(link) = &self.link else {
                batch.send(mailbox, outgoing);
                continue;
            };

            let is_snapshot = outgoing.class == MessageClass::Request(MessageKind::InstallSnapshot);
            link.send(outgoing);
            // raft-rs sends nothing more until it is told the outcome. If the datagram is lost, the follower rejects
            // the next entry and is sent the snapshot again.
            if is_snapshot {
                self.raw.report_snapshot(message.to, SnapshotStatus::Finish);
            }
        }
    }

    fn to_outgoing(&self, message: &Message) -> OutgoingMessage {
        let is_described = self.host.sim_state().describes_messages();
        OutgoingMessage {
            to: host_id(message.to),
            class: message_codec::classify(message),
            bytes: message_codec::encode_message(message, &self.leaders),
            fields: is_described.then(|| message_codec::fields_to_json(message)),
        }
    }

    /// Records the node's vote and known leader once they are durable. A node that follows the paper records exactly
    /// its `votedFor`, which is [`HostId::WORLD`] until it votes.
    fn record_votes(&mut self, vote: Option<Vote>) {
        if let Some(Vote { term, candidate }) = vote
            && (candidate != INVALID_ID || self.variant.follows_paper())
        {
            self.recorder.record_vote(term, host_id(candidate));
        }

        let raft = &self.raw.raft;
        if raft.leader_id != INVALID_ID && !self.variant.follows_paper() {
            self.recorder.record_leader(raft.term, host_id(raft.leader_id));
        }
        self.recorder.record_role(raft.state, raft.term);
    }

    /// Appends `entries`, replacing any conflicting suffix. Returns the index at which that suffix started.
    fn append(&mut self, entries: &[StoredEntry]) -> Option<u64> {
        let first = entries.first()?.at.index;
        let mut disk = lock(&self.state.disk);

        let has_conflict = disk.log.last_key_value().is_some_and(|(last, _)| *last >= first);
        if has_conflict {
            disk.log.split_off(&first);
            self.enqueue(Change::Truncate(first));
        }

        for entry in entries {
            disk.log.insert(entry.at.index, entry.clone());
        }
        self.enqueue(Change::Append(entries.to_vec()));
        has_conflict.then_some(first)
    }

    /// Returns a log position with the leader of `term`, if that is known.
    fn position(&self, term: u64, index: u64) -> LogPosition {
        let leader = self.leaders.get(&term).copied().unwrap_or(HostId(0));
        LogPosition { term, leader, index }
    }

    fn to_stored_entry(&self, entry: Entry) -> StoredEntry {
        let at = self.position(entry.term, entry.index);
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
    fn commit(&mut self, index: u64) {
        let mut disk = lock(&self.state.disk);
        let Some(entry) = disk.log.get(&index) else { return };
        let upto = entry.at;

        disk.committed = Some(upto);
        self.enqueue(Change::Committed(upto));
        self.recorder.record_commit(upto);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            let logged = lock(&self.state.disk).log.get(&entry.index).cloned();
            let stored = logged.unwrap_or_else(|| self.to_stored_entry(entry));
            self.apply_entry(&stored);
        }
    }

    fn apply_entry(&mut self, entry: &StoredEntry) {
        let result = lock(&self.state.machine).apply(entry);
        // Do not wait for this write: if it is lost, the entry is applied again from the log.
        self.enqueue(Change::Apply(entry.clone()));
        self.recorder.record_apply(entry, result.as_ref());

        if let (Some(command), Some(result)) = (entry.command(), result) {
            let term = entry.at.term;
            self.completed.push(Completion::Command { command, result, term });
        }
        if entry.kind == EntryKind::Members {
            self.apply_membership_change(entry);
        }
    }

    fn apply_membership_change(&mut self, entry: &StoredEntry) {
        let change = ConfChangeV2::parse_from_bytes(&entry.data).unwrap_or_default();

        // raft-rs rejects a change that is invalid in the current configuration. The membership then stays unchanged.
        if let Ok(conf) = self.raw.apply_conf_change(&change) {
            let members = Members::from(&conf);
            self.step_down_if_removed(&members);
            self.recorder.record_members(entry.at, &members);

            let mut machine = lock(&self.state.machine);
            if members.voters != machine.membership.voters || members.outgoing != machine.membership.outgoing {
                self.host.record(EventKind::VotersChanged);
            }
            machine.membership = members.clone();
            self.enqueue(Change::Members(members));
        }

        self.completed.push(Completion::Members(decode(&change.context)));
    }

    /// raft-rs leaves it to the application to make a removed leader step down.
    fn step_down_if_removed(&mut self, members: &Members) {
        let own_id = self.raw.raft.id;
        let is_removed = !members.voters.contains(&own_id) && !members.outgoing.contains(&own_id);
        if self.is_leader() && is_removed {
            let term = self.raw.raft.term;
            self.raw.raft.become_follower(term, INVALID_ID);
            self.after_step();
        }
    }

    /// Replaces the entire state with a snapshot from a peer.
    async fn install_snapshot(&mut self, snapshot: &Snapshot) -> io::Result<()> {
        let meta = snapshot.get_metadata();
        let upto = self.position(meta.term, meta.index);
        let stored = StoredSnapshot {
            meta: SnapshotMetadata {
                upto: Some(upto),
                members: meta.get_conf_state().into(),
            },
            data: snapshot.data.to_vec(),
        };
        let machine: Machine =
            decode(&stored.data).ok_or_else(|| io::Error::other("the snapshot cannot be decoded"))?;

        // Replace the state in memory. The whole log is dropped, including any entries after the snapshot.
        let has_later_entries = {
            let mut disk = lock(&self.state.disk);
            let has_later_entries = disk.log.keys().next_back().is_some_and(|last| *last > upto.index);
            disk.log.clear();
            disk.purged = Some(upto);
            disk.committed = Some(upto);
            disk.snapshot = Some(stored.clone());
            has_later_entries
        };
        *lock(&self.state.machine) = machine.clone();

        // Make the same changes on the disk.
        self.enqueue(Change::Truncate(upto.index + 1));
        self.enqueue(Change::Purge(upto));
        self.enqueue(Change::Committed(upto));
        self.enqueue(Change::ReplaceMachine(machine));
        self.enqueue(Change::Snapshot(stored.clone()));
        self.storage.flushed().await?;

        if has_later_entries {
            self.recorder.record_truncate(upto.index + 1);
        }
        self.recorder.record_snapshot_installed(Some(upto), &stored.data);
        self.recorder.record_purge(upto);
        Ok(())
    }

    /// Builds a snapshot and purges the log if enough entries have been applied since the last snapshot.
    async fn compact(&mut self) -> io::Result<()> {
        let snapshot_index = snapshot_position(&lock(&self.state.disk)).map_or(0, |upto| upto.index);
        if self.applied_index() < snapshot_index + self.snapshot_entries {
            return Ok(());
        }

        let stored = lock(&self.state.machine).snapshot();
        lock(&self.state.disk).snapshot = Some(stored.clone());
        self.enqueue(Change::Snapshot(stored.clone()));

        let covered_index = stored.meta.upto.map_or(0, |upto| upto.index);
        let purged = self.purge(covered_index.saturating_sub(self.retained_entries));
        self.storage.flushed().await?;

        self.recorder.record_snapshot_built(stored.meta.upto, &stored.data);
        if let Some(upto) = purged {
            self.recorder.record_purge(upto);
        }
        Ok(())
    }

    /// Removes the entries up to and including `index`. Returns the position of the last, if there were any.
    fn purge(&mut self, index: u64) -> Option<LogPosition> {
        let mut disk = lock(&self.state.disk);
        let upto = disk.log.get(&index)?.at;
        let purged_index = disk.purged.map_or(0, |purged| purged.index);
        if upto.index <= purged_index {
            return None;
        }

        disk.log = disk.log.split_off(&(index + 1));
        disk.purged = Some(upto);
        self.enqueue(Change::Purge(upto));
        Some(upto)
    }

    /// Returns the value of `command`'s key in the local state machine.
    pub(crate) fn read_value(&self, command: &Command) -> Option<Value> {
        let key = protocol::from_key(command.op.key());
        lock(&self.state.machine)
            .store
            .values()
            .get(&key)
            .map(protocol::to_value)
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
