//! What each node has done, and what it can know about the others from the messages that it has received.

use super::replication::committable_entries;
use crate::raft::replicas::{LeaderId, LogEnd, ReplicaSet, ReplicaState};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, LogPosition, MessageId, Role, Trace};
use std::collections::{BTreeMap, BTreeSet};

/// The observations about one process.
#[derive(Default)]
pub(super) struct Process {
    /// Whether the process has reported its term. Until then, log events describe what it recovered from disk.
    pub has_reported: bool,
    pub term: u64,
    pub vote: Option<HostId>,
    pub is_candidate: bool,
    /// The term in which the process is leader.
    pub leader_term: Option<u64>,
    pub commit_index: u64,
    /// The nodes that may have told the process of their vote for it in this term.
    pub voters: HostSet,
    /// The highest index that each node may have acknowledged to the process in this term.
    pub acknowledged: LiteMap<HostId, u64>,
    /// The highest term in which each node has sent a message that the process received.
    pub heard_terms: LiteMap<HostId, u64>,
    /// The term of the sender of the last message.
    pub last_heard_term: u64,
    /// The sender of the last message, if that was a node.
    pub last_sender: Option<HostId>,
    /// The terms of the entries that the process has deleted since the last message, by index.
    pub truncated_terms: BTreeMap<u64, u64>,
    /// The end of a snapshot that has replaced entries of the log since the last message.
    pub new_snapshot: Option<LogPosition>,
    /// The highest commit index of any sender.
    pub heard_commit: u64,
    /// The number of successive round trips in which the process, as leader, had a response from a higher term.
    pub outdated_rounds: u32,
    /// The time at which the process last became leader.
    pub elected_at: ScenarioTime,
    /// For each node, the time at which it sent the newest message that the process has received.
    heard_until: LiteMap<HostId, ScenarioTime>,
    /// For each node, the start of the newest round trip from the process to that node and back.
    round_trip_starts: LiteMap<HostId, ScenarioTime>,
}

impl Process {
    /// Records the facts of a message from `from` that hold regardless of the term of the process.
    fn hear(&mut self, from: HostId, facts: &MessageFacts) {
        raise(&mut self.heard_terms, from, facts.sender_term);
        raise(&mut self.heard_until, from, facts.sent_at);
        // A round trip started when the process sent the newest message that the sender had received.
        raise(&mut self.round_trip_starts, from, facts.heard_until);

        self.last_sender = Some(from);
        self.last_heard_term = facts.sender_term;
        self.heard_commit = self.heard_commit.max(facts.sender_commit);
    }

    /// Counts an outdated round if the process sent `request` as leader of its current term, and `response` comes from
    /// a higher term.
    fn count_outdated_round(&mut self, request: &MessageFacts, response: &MessageFacts) {
        if request.leader_term == Some(self.term) && response.sender_term > self.term {
            self.outdated_rounds = self.outdated_rounds.max(request.outdated_rounds + 1);
        }
    }

    /// Returns the latest time since which the process has started and completed round trips to `peers` other nodes.
    fn newest_round(&self, peers: usize) -> Option<ScenarioTime> {
        let starts = || self.round_trip_starts.values().copied();
        let is_complete = |round: &ScenarioTime| starts().filter(|start| start >= round).count() >= peers;
        starts().filter(is_complete).max()
    }
}

/// The past actions of a node, which a restart does not undo.
#[derive(Default)]
struct NodeRecord {
    votes: BTreeSet<LeaderId>,
    /// For each term, the length of the longest prefix that the node shared with that term's leader during the term.
    matched: BTreeMap<u64, u64>,
    /// The latest vote on which another node may depend.
    promised_vote: Option<LeaderId>,
    /// The entry at the node's latest matchIndex, unless the node has deleted it since.
    counted_entry: Option<LogPosition>,
    /// The entries that the node could have committed when it last crashed as leader. A commit is recorded only after
    /// a sync, so the node may recover one from its disk that the trace lacks.
    committable_at_crash: Vec<LogPosition>,
}

/// The most that a message can tell its receiver.
struct MessageFacts {
    sent_at: ScenarioTime,
    /// The time at which the receiver sent the newest message that the sender had received.
    heard_until: ScenarioTime,
    sender_term: u64,
    sender_commit: u64,
    /// The receiver's term when the message was sent, to which `has_voted` and `matched` refer.
    receiver_term: u64,
    has_voted: bool,
    matched: u64,
    /// The term in which the sender was leader.
    leader_term: Option<u64>,
    /// The sender's [`Process::outdated_rounds`].
    outdated_rounds: u32,
    cause: Option<MessageId>,
}

/// The observations about all nodes.
#[derive(Default)]
pub(super) struct Observations {
    pub nodes: HostSet,
    /// The leader of each term.
    pub leaders: BTreeMap<u64, HostId>,
    /// The end of each candidate's log at the start of its campaign.
    pub campaigns: BTreeMap<LeaderId, LogEnd>,
    /// The time at which each entry was first appended.
    pub created_at: BTreeMap<LogPosition, ScenarioTime>,
    /// The time at which the newest committed entry was first appended.
    pub newest_committed: ScenarioTime,
    /// The start of the newest round of messages from a leader to a majority and back.
    pub newest_round: ScenarioTime,
    processes: Vec<Process>,
    records: Vec<NodeRecord>,
    /// The log with which each former leader ended its term.
    final_logs: BTreeMap<u64, ReplicaState>,
    messages: BTreeMap<MessageId, MessageFacts>,
}

impl Observations {
    pub(super) fn new(trace: &Trace) -> Observations {
        Observations {
            nodes: trace.node_ids().collect(),
            processes: (0..=trace.nodes).map(|_| Process::default()).collect(),
            records: (0..=trace.nodes).map(|_| NodeRecord::default()).collect(),
            ..Observations::default()
        }
    }

    /// Returns the current process of `node` or, if it has not reported yet, what is left of the previous one.
    pub(super) fn node(&self, node: HostId) -> &Process {
        &self.processes[node.index()]
    }

    pub(super) fn promised_vote(&self, node: HostId) -> Option<LeaderId> {
        self.records[node.index()].promised_vote
    }

    pub(super) fn counted_entry(&self, node: HostId) -> Option<LogPosition> {
        self.records[node.index()].counted_entry
    }

    pub(super) fn was_committable_at_crash(&self, node: HostId, entry: LogPosition) -> bool {
        self.records[node.index()].committable_at_crash.contains(&entry)
    }

    pub(super) fn is_majority(&self, nodes: HostSet) -> bool {
        nodes.len() * 2 > self.nodes.len()
    }

    /// Returns `node` and the nodes that may have responded to a message that it sent at `since` or later.
    pub(super) fn responders(&self, node: HostId, since: ScenarioTime) -> HostSet {
        let recent = self
            .node(node)
            .round_trip_starts
            .iter()
            .filter(|(_, start)| **start >= since);
        recent.map(|(peer, _)| *peer).chain([node]).collect()
    }

    /// Returns the log that the leader of `term` has, or had when its term ended.
    pub(super) fn leader_log<'a>(&'a self, term: u64, cluster: &'a ReplicaSet) -> Option<&'a ReplicaState> {
        let leader = *self.leaders.get(&term)?;
        if self.node(leader).leader_term == Some(term) {
            Some(cluster.node(leader))
        } else {
            self.final_logs.get(&term)
        }
    }

    /// Applies an event of a node, given the cluster state just before it.
    pub(super) fn apply(&mut self, event: &Event, before: &ReplicaSet) {
        let host = event.host;
        if event.kind == EventKind::Crash && self.node(host).leader_term.is_some() {
            self.records[host.index()].committable_at_crash = committable_entries(event, before, self);
        }
        if matches!(event.kind, EventKind::Role { .. } | EventKind::Crash) {
            self.end_leadership(host, before);
        }

        let process = &mut self.processes[host.index()];
        match event.kind {
            EventKind::Vote { term, candidate, .. } => self.record_vote(host, term, candidate, before),
            EventKind::Role { role, term, .. } => self.record_role(event, role, term, before),
            EventKind::Append { at, .. } => {
                self.created_at.entry(at).or_insert(event.time);
            }
            EventKind::Commit { upto } => {
                process.commit_index = upto.index;
                let created_at = self.created_at.get(&upto).copied().unwrap_or(event.time);
                self.newest_committed = self.newest_committed.max(created_at);
            }
            EventKind::Send { to, message, cause, .. } if process.has_reported && self.nodes.contains(to) => {
                let facts = self.record_send(event, to, cause, before);
                self.messages.insert(message, facts);
            }
            EventKind::SnapshotBuilt { upto, .. } => process.new_snapshot = upto,
            EventKind::Truncate { from } => {
                let deleted = before.node(host).log.range(from..);
                process.truncated_terms.clear();
                for (index, entry) in deleted {
                    process.truncated_terms.insert(*index, entry.leader.term);
                }
                self.records[host.index()]
                    .counted_entry
                    .take_if(|entry| entry.index >= from);
            }
            EventKind::Progress {
                follower, match_index, ..
            } => self.record_progress(host, follower, match_index, before),
            EventKind::Deliver { message, .. } => {
                process.last_sender = None;
                process.new_snapshot = None;
                process.truncated_terms.clear();
                self.record_delivery(host, message);
            }
            EventKind::Crash => {
                *process = Process {
                    term: process.term,
                    ..Process::default()
                }
            }
            EventKind::Wipe => {
                let record = &mut self.records[host.index()];
                record.promised_vote = None;
                record.counted_entry = None;
            }
            _ => {}
        }
    }

    /// If `host` is a leader, ends its leadership and keeps its final log.
    fn end_leadership(&mut self, host: HostId, before: &ReplicaSet) {
        let ended_term = self.processes[host.index()].leader_term.take();
        if let Some(term) = ended_term {
            self.final_logs.insert(term, before.node(host).clone());
        }
    }

    fn record_role(&mut self, event: &Event, role: Role, term: u64, before: &ReplicaSet) {
        let host = event.host;
        let process = &mut self.processes[host.index()];
        process.is_candidate = role == Role::Candidate;
        if role == Role::Leader {
            process.leader_term = Some(term);
            process.elected_at = event.time;
            self.leaders.insert(term, host);
        } else if role == Role::Candidate {
            let candidate = LeaderId { term, node: host };
            self.campaigns.insert(candidate, before.node(host).log_end());
        }
    }

    fn record_vote(&mut self, host: HostId, term: u64, candidate: HostId, before: &ReplicaSet) {
        let old_term = self.node(host).term;
        if term != old_term {
            // An acknowledgement may be sent after the term has ended.
            self.record_match(host, old_term, before);

            let process = &mut self.processes[host.index()];
            process.voters = HostSet::EMPTY;
            process.acknowledged.clear();
            process.outdated_rounds = 0;
        }

        let process = &mut self.processes[host.index()];
        process.has_reported = true;
        process.term = term;
        process.vote = (candidate != HostId::WORLD).then_some(candidate);
        self.records[host.index()]
            .votes
            .insert(LeaderId { term, node: candidate });
    }

    fn record_progress(&mut self, leader: HostId, follower: HostId, match_index: u64, cluster: &ReplicaSet) {
        // In a later term, the follower may have replaced the entry.
        if self.node(follower).term != self.node(leader).term {
            return;
        }
        if let Some(creator) = cluster.node(follower).leader_at(match_index) {
            self.records[follower.index()].counted_entry = Some(creator.position(match_index));
        }
    }

    fn record_match(&mut self, host: HostId, term: u64, cluster: &ReplicaSet) {
        if let Some(leader_log) = self.leader_log(term, cluster) {
            let length = cluster.common_prefix(cluster.node(host), leader_log);
            let matched = self.records[host.index()].matched.entry(term).or_default();
            *matched = length.max(*matched);
        }
    }

    /// Records what a node commits itself to by sending a message, and returns the most that the message can reveal.
    fn record_send(
        &mut self,
        event: &Event,
        to: HostId,
        cause: Option<MessageId>,
        cluster: &ReplicaSet,
    ) -> MessageFacts {
        let from = event.host;
        let receiver_term = self.node(to).term;
        let is_to_own_leader = self.node(from).term == receiver_term && self.node(to).leader_term.is_some();
        if is_to_own_leader {
            // The message may acknowledge every entry that the two logs share.
            self.record_match(from, receiver_term, cluster);
        }

        self.record_promised_vote(from, to);

        let sender = &self.processes[from.index()];
        let record = &self.records[from.index()];
        MessageFacts {
            sent_at: event.time,
            heard_until: sender.heard_until.get(&to).copied().unwrap_or(ScenarioTime::ZERO),
            sender_term: sender.term,
            sender_commit: sender.commit_index,
            receiver_term,
            has_voted: record.votes.contains(&LeaderId {
                term: receiver_term,
                node: to,
            }),
            matched: record.matched.get(&receiver_term).copied().unwrap_or(0),
            leader_term: sender.leader_term,
            outdated_rounds: sender.outdated_rounds,
            cause,
        }
    }

    /// Records the vote of `from` on which other nodes may depend once it has sent a message to `to`: a leader's vote
    /// for itself, or a vote for `to` in an undecided election.
    fn record_promised_vote(&mut self, from: HostId, to: HostId) {
        let sender = &self.processes[from.index()];
        let record = &mut self.records[from.index()];
        let term = sender.term;
        if sender.leader_term.is_some() {
            record.promised_vote = Some(LeaderId { term, node: from });
        } else if sender.vote == Some(to) && !self.leaders.contains_key(&sender.term) {
            record.promised_vote = Some(LeaderId { term, node: to });
        }
    }

    /// Adds the facts of `message` to what `host` can know about its sender.
    fn record_delivery(&mut self, host: HostId, message: MessageId) {
        let Some(facts) = self.messages.get(&message) else {
            return;
        };
        let process = &mut self.processes[host.index()];
        let from = message.host;
        process.hear(from, facts);

        // With the leader itself, half of the nodes make a majority.
        if process.leader_term.is_some()
            && let Some(round) = process.newest_round(self.nodes.len() / 2)
        {
            self.newest_round = self.newest_round.max(round);
        }

        // The remaining facts apply only to the term that the receiver had when the message was sent.
        if facts.receiver_term != process.term {
            return;
        }
        if facts.has_voted {
            process.voters.insert(from);
        }
        raise(&mut process.acknowledged, from, facts.matched);

        // The message is a response if one that `host` sent has caused it.
        if let Some(cause) = facts.cause
            && cause.host == host
            && let Some(request) = self.messages.get(&cause)
        {
            process.count_outdated_round(request, facts);
        }
    }
}

/// Raises the entry of `node` to at least `value`.
fn raise<T: Copy + Default + Ord>(values: &mut LiteMap<HostId, T>, node: HostId, value: T) {
    let known = values.entry(node).or_default();
    *known = value.max(*known);
}
