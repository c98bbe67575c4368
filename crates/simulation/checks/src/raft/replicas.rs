//! Cluster state reconstructed from trace events: each node's log, vote and positions, and the entries known to be
//! committed. Logs and votes survive a crash, so a restart resets only volatile state.

use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, LogPosition};
use std::collections::BTreeMap;
use std::fmt;

/// The identity of a leader. IDs are totally ordered, so two leaders may share a term if they are elected in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LeaderId {
    /// The term in which the leader was elected.
    pub term: u64,
    /// The leader's node.
    pub node: HostId,
}

impl LeaderId {
    /// Returns the position of this leader's entry at `index`.
    pub(crate) fn position(self, index: u64) -> LogPosition {
        LogPosition {
            term: self.term,
            leader: self.node,
            index,
        }
    }
}

impl fmt::Display for LeaderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of term {}", self.node, self.term)
    }
}

impl From<LogPosition> for LeaderId {
    fn from(at: LogPosition) -> Self {
        LeaderId {
            term: at.term,
            node: at.leader,
        }
    }
}

/// Formats the position of an entry, for example as `index 7 from n1 of term 2`.
pub(crate) fn format_entry(at: LogPosition) -> String {
    format!("index {} from {}", at.index, LeaderId::from(at))
}

/// A saved vote. Votes are ordered by leader ID, and a committed vote follows the same uncommitted one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SavedVote {
    pub leader: LeaderId,
    /// Whether the node knows that the leader was elected.
    pub committed: bool,
}

impl SavedVote {
    pub(crate) fn new(term: u64, candidate: HostId, committed: bool) -> SavedVote {
        let leader = LeaderId { term, node: candidate };
        SavedVote { leader, committed }
    }
}

/// The term and index of the last entry of a log, ordered as voters compare logs. Both are 0 for an empty log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogEnd {
    pub term: u64,
    pub index: u64,
}

/// A log entry without its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogEntry {
    /// The leader that created the entry.
    pub leader: LeaderId,
    /// The hash of the payload.
    pub payload: u64,
}

/// The state of one node, reconstructed from its events.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReplicaState {
    /// The log entries, by index.
    pub log: BTreeMap<u64, LogEntry>,
    /// The last position that a purge or an installed snapshot covers.
    pub covered: Option<LogPosition>,
    /// The last saved vote.
    pub vote: Option<SavedVote>,
    /// The commit index known to the current incarnation.
    pub commit: Option<u64>,
    /// The last index of the log that the node recovered at its most recent start. The value is lowered when entries
    /// are truncated or overwritten. The recovered log may hold entries whose append was never recorded.
    pub recovered_index: Option<u64>,
    /// The highest index that this node has contributed to [`ReplicaSet::committed`], across incarnations.
    pub reported: u64,
}

impl ReplicaState {
    /// Returns the leader of the node's vote, if the node knows that this leader was elected.
    pub(crate) fn elected_leader(&self) -> Option<LeaderId> {
        let vote = self.vote?;
        vote.committed.then_some(vote.leader)
    }

    /// Returns the leader of the entry at `index`, if the entry is in the log or is the last one covered by a snapshot
    /// or purge.
    pub(crate) fn leader_at(&self, index: u64) -> Option<LeaderId> {
        let covered = self
            .covered
            .filter(|covered| covered.index == index)
            .map(LeaderId::from);
        self.log.get(&index).map(|entry| entry.leader).or(covered)
    }

    /// Returns whether the node may hold an entry at `index` that the trace does not show. This can happen if an append
    /// was in flight when the node crashed.
    pub(crate) fn may_hold(&self, index: u64) -> bool {
        !self.log.contains_key(&index) && self.recovered_index.is_some_and(|found| index <= found)
    }

    /// Returns whether the node has, or may have, the entry at `at` in its log or snapshot.
    pub(crate) fn holds(&self, at: LogPosition) -> bool {
        match self.leader_at(at.index) {
            Some(leader) => leader == at.into(),
            None => self.covers(at.index) || self.may_hold(at.index),
        }
    }

    /// Returns whether a snapshot or a purge covers `index`.
    pub(crate) fn covers(&self, index: u64) -> bool {
        self.covered.is_some_and(|covered| index <= covered.index)
    }

    /// Returns the end of the log, or of the snapshot if no entry follows it.
    pub(crate) fn log_end(&self) -> LogEnd {
        match (self.log.last_key_value(), self.covered) {
            (Some((&index, entry)), _) => LogEnd {
                term: entry.leader.term,
                index,
            },
            (None, Some(LogPosition { term, index, .. })) => LogEnd { term, index },
            (None, None) => LogEnd::default(),
        }
    }

    fn append(&mut self, at: LogPosition, payload: u64) {
        let entry = LogEntry {
            leader: at.into(),
            payload,
        };

        // Overwriting an entry also discards all later entries.
        let is_within_log = self.log.last_key_value().is_some_and(|(last, _)| *last >= at.index);
        if is_within_log && self.log.get(&at.index) != Some(&entry) {
            self.log.split_off(&at.index);
        }

        self.log.insert(at.index, entry);
        self.recovered_index = self.recovered_index.map(|found| found.min(at.index));
    }

    /// Discards the entries from index `from` onwards, including recovered ones that the trace does not show.
    fn truncate(&mut self, from: u64) {
        self.log.split_off(&from);
        let last_kept = from.saturating_sub(1);
        self.recovered_index = self.recovered_index.map(|recovered| recovered.min(last_kept));
    }

    /// Records that the node recovered a log that ends at `last`, and has lost any later entries.
    fn recover_log(&mut self, last: Option<LogPosition>) {
        let end = last.map_or(0, |last| last.index);
        self.log.split_off(&(end + 1));
        self.recovered_index = Some(end);
    }

    fn cover(&mut self, upto: LogPosition) {
        if !self.covers(upto.index) {
            self.covered = Some(upto);
        }
        self.log = self.log.split_off(&(upto.index + 1));
    }
}

/// An entry known to be committed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommittedEntry {
    /// The leader that created the entry.
    pub leader: LeaderId,
    /// The hash of the payload, or `None` if the entry is known only as the last entry of a snapshot.
    pub payload: Option<u64>,
    /// An upper bound on the ID of the leader that committed the entry. This is the lowest vote that any node held at
    /// the time it learned of the commit, or `None` if none of those nodes had voted.
    pub committed_under: Option<LeaderId>,
    /// The first node to learn of the commit.
    pub reported_by: HostId,
    /// The time at which that node learned of the commit.
    pub at: ScenarioTime,
}

/// The state of all nodes, and the entries that any node knows to be committed.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReplicaSet {
    nodes: Vec<ReplicaState>,
    empty_node: ReplicaState,
    /// Committed entries by index. The first report for an index is kept.
    pub committed: BTreeMap<u64, CommittedEntry>,
}

impl ReplicaSet {
    /// Returns the state of `host`.
    pub(crate) fn node(&self, host: HostId) -> &ReplicaState {
        self.nodes.get(host.index()).unwrap_or(&self.empty_node)
    }

    /// Returns the highest entry known to be committed.
    pub(crate) fn last_committed(&self) -> Option<LogPosition> {
        let (&index, entry) = self.committed.last_key_value()?;
        Some(entry.leader.position(index))
    }

    /// Returns the term of the entry that `replica` has at `index`, in its log or as a committed entry in its snapshot.
    pub(crate) fn term_at(&self, replica: &ReplicaState, index: u64) -> Option<u64> {
        match replica.leader_at(index) {
            Some(leader) => Some(leader.term),
            None if replica.covers(index) => self.committed.get(&index).map(|entry| entry.leader.term),
            None => None,
        }
    }

    /// Returns whether `replica` has an entry with the index and term of `at`.
    pub(crate) fn holds(&self, replica: &ReplicaState, at: LogPosition) -> bool {
        self.term_at(replica, at.index)
            .map_or(replica.covers(at.index), |term| term == at.term)
    }

    /// Returns the number of entries that two replicas share, given that log matching holds.
    pub(crate) fn common_prefix(&self, a: &ReplicaState, b: &ReplicaState) -> u64 {
        let shorter = a.log_end().index.min(b.log_end().index);
        (1..=shorter)
            .rfind(|index| self.term_at(a, *index) == self.term_at(b, *index))
            .unwrap_or(0)
    }

    /// Sets the snapshot with which `host` restarted, which may be older than the one that it had in memory.
    pub(crate) fn restore_snapshot(&mut self, host: HostId, upto: Option<LogPosition>) {
        let node = &mut self.nodes[host.index()];
        node.covered = None;
        if let Some(upto) = upto {
            node.cover(upto);
        }
    }

    /// Returns the entries that `host` reports as committed for the first time when it commits up to `upto`.
    ///
    /// Each item is a position with its payload hash, in ascending order of index. Entries that the node no longer
    /// holds are omitted. The entry at `upto` is an exception, because `upto` identifies its leader.
    pub(crate) fn newly_committed(
        &self,
        host: HostId,
        upto: LogPosition,
    ) -> impl Iterator<Item = (LogPosition, Option<u64>)> {
        let node = self.node(host);
        let from = (node.reported + 1).min(upto.index);
        let known = node
            .log
            .range(from..upto.index)
            .map(|(index, entry)| (entry.leader.position(*index), Some(entry.payload)));

        let leader = LeaderId::from(upto);
        let payload = node
            .log
            .get(&upto.index)
            .filter(|entry| entry.leader == leader)
            .map(|entry| entry.payload);
        known.chain([(upto, payload)])
    }

    /// Applies an event to the cluster's state.
    pub(crate) fn apply(&mut self, event: &Event) {
        let index = event.host.index();
        if self.nodes.len() <= index {
            self.nodes.resize_with(index + 1, ReplicaState::default);
        }

        let node = &mut self.nodes[index];
        match event.kind {
            EventKind::Commit { upto } => self.commit(event, upto),
            EventKind::ApplyEntry { at, payload, .. } => self.record_committed(event, at, Some(payload)),
            EventKind::SnapshotInstalled { upto: Some(upto), .. } => {
                node.cover(upto);
                node.reported = node.reported.max(upto.index);
                self.record_committed(event, upto, None);
            }
            EventKind::Vote {
                term,
                candidate,
                committed,
            } => node.vote = Some(SavedVote::new(term, candidate, committed)),
            EventKind::Append { at, payload, .. } => node.append(at, payload),
            EventKind::Truncate { from } => node.truncate(from),
            EventKind::FoundLog { last } => node.recover_log(last),
            EventKind::Purge { upto } => node.cover(upto),
            EventKind::Start => node.commit = None,
            // The node is not to blame for what it has lost, but the consequences for the cluster are still checked.
            EventKind::Wipe => *node = ReplicaState::default(),
            _ => {}
        }
    }

    fn commit(&mut self, event: &Event, upto: LogPosition) {
        let newly_committed: Vec<_> = self.newly_committed(event.host, upto).collect();
        for (at, payload) in newly_committed {
            self.record_committed(event, at, payload);
        }

        let node = &mut self.nodes[event.host.index()];
        node.commit = node.commit.max(Some(upto.index));
        node.reported = node.reported.max(upto.index);
    }

    /// Records that the host of `event` knows the entry at `at` to be committed.
    fn record_committed(&mut self, event: &Event, at: LogPosition, payload: Option<u64>) {
        let leader = LeaderId::from(at);
        let committed_under = self.node(event.host).vote.map(|vote| vote.leader);
        let new = CommittedEntry {
            leader,
            payload,
            committed_under,
            reported_by: event.host,
            at: event.time,
        };

        let known = self.committed.entry(at.index).or_insert(new);
        if known.leader == leader {
            known.payload = known.payload.or(payload);
            known.committed_under = match (known.committed_under, committed_under) {
                (Some(a), Some(b)) => Some(a.min(b)),
                (a, b) => a.or(b),
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    #[test]
    fn entries_already_reported_are_not_newly_committed() {
        let mut cluster = ReplicaSet::default();
        let position = |index| at(TERM_1, N1, index);
        let steps = [
            (N1, append(position(1), 1)),
            (N1, append(position(2), 2)),
            (N1, append(position(3), 3)),
            (N1, EventKind::Commit { upto: position(1) }),
        ];
        for event in &trace(&steps).events {
            cluster.apply(event);
        }

        let newly_committed: Vec<_> = cluster.newly_committed(n(1), position(3)).collect();
        assert_eq!(newly_committed, [(position(2), Some(2)), (position(3), Some(3))]);
    }

    #[test]
    fn leader_id_is_displayed_with_its_term() {
        let leader = LeaderId { term: 1, node: n(1) };
        assert_eq!(leader.to_string(), "n1 of term 1");
    }
}
