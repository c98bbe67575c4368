//! Converts the Raft state that a program reports into trace events. `schism_checks::raft::check_reported` relies on
//! their order: term and role come before the log, except in the first report of a process, which starts with the log
//! that the process recovered.

use super::abbreviation::abbreviate;
use super::event_journal::{RaftSummary, RejectedChange};
use schism_checks::CheckName;
use schism_trace::{EventKind, HostId, KeyScope, LogPosition, Role};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The maximum number of entries after the snapshot.
const MAX_LOG_ENTRIES: usize = 100_000;

/// A report that is incomplete or contradicts itself.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReportError {
    #[error("the first report of a process must have `role`, `term` and `voted_for`")]
    MissingElectionState,
    #[error("the first report of a process must have the whole log; leave out `log_from`")]
    PartialFirstLog,
    #[error("`{field}` names `{}`, which is not a node", abbreviate(name))]
    UnknownNode { field: &'static str, name: String },
    #[error("`log_from` is {from}, but must be from {min} to {max}")]
    LogFromOutOfRange { from: u64, min: u64, max: u64 },
    #[error("the log has more than {MAX_LOG_ENTRIES} entries after the snapshot")]
    LogTooLong,
    #[error("`log` has an entry of term 0; leave out the placeholder at index 0")]
    PlaceholderEntry,
    #[error(
        "the entry `{}` is neither a list that starts with its term nor an object with a `term`",
        abbreviate(entry)
    )]
    EntryWithoutTerm { entry: String },
    #[error("`commit_index` is {commit_index}, but the log ends at index {last_index}, counting from 1")]
    CommitBeyondLog { commit_index: u64, last_index: u64 },
    #[error("the log now ends at index {last_index}, although the node had committed index {commit_index}")]
    CommittedEntriesDeleted { commit_index: u64, last_index: u64 },
    #[error("`snapshot_index` {index} and `snapshot_term` {term} do not identify a log entry")]
    InvalidSnapshot { index: u64, term: u64 },
    #[error("`snapshot_index` went from {old} back to {new}, so an older snapshot has replaced a newer one")]
    OlderSnapshot { old: u64, new: u64 },
    #[error("it committed index {commit_index} as leader, without `next_index` and `match_index` for any follower")]
    MissingProgress { commit_index: u64 },
}

impl ReportError {
    /// Returns the change that breaks a rule of Raft, or `None` if the report may merely be malformed.
    pub(crate) fn rejected_change(&self) -> Option<RejectedChange> {
        let (check, rule) = match self {
            ReportError::CommittedEntriesDeleted { .. } => (
                CheckName::CommittedImmutable,
                "a node never deletes an entry that it has committed (Raft paper, sections 5.3 and 5.4)",
            ),
            ReportError::OlderSnapshot { .. } => (
                CheckName::Monotonic,
                "a snapshot never takes a node back to an earlier state (Raft paper, figures 2 and 13)",
            ),
            ReportError::MissingProgress { .. } => (
                CheckName::ReportedState,
                "a leader with a log reports `next_index` and `match_index`, which show the entries that it counts",
            ),
            _ => return None,
        };

        Some(RejectedChange {
            check,
            rule,
            description: self.to_string(),
        })
    }
}

/// The body of a `raft` action. A missing field is unchanged.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub(crate) struct RaftReport {
    role: Option<String>,
    term: Option<u64>,
    #[serde(default, deserialize_with = "deserialize_present")]
    voted_for: Option<Option<String>>,
    snapshot_index: Option<u64>,
    snapshot_term: Option<u64>,
    /// The index of the first entry in `log`. By default, it follows the snapshot.
    log_from: Option<u64>,
    log: Option<Vec<Entry>>,
    commit_index: Option<u64>,
    next_index: Option<BTreeMap<String, u64>>,
    match_index: Option<BTreeMap<String, u64>>,
}

impl RaftReport {
    /// Returns the term, unless it is unchanged.
    pub(crate) fn term(&self) -> Option<u64> {
        self.term
    }

    /// Returns the snapshot that the node has after this report.
    fn snapshot(&self, previous: SnapshotEnd) -> Result<SnapshotEnd, ReportError> {
        let index = self.snapshot_index.unwrap_or(previous.index);
        let term = self.snapshot_term.unwrap_or(previous.term);

        if index > u64::from(u32::MAX) || (index > 0 && term == 0) {
            return Err(ReportError::InvalidSnapshot { index, term });
        }
        if index < previous.index {
            return Err(ReportError::OlderSnapshot {
                old: previous.index,
                new: index,
            });
        }
        Ok(SnapshotEnd { index, term })
    }
}

/// The last entry that a snapshot covers. Index 0 means that there is no snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct SnapshotEnd {
    index: u64,
    term: u64,
}

/// Distinguishes a field that is `null` from one that is missing.
fn deserialize_present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<String>>, D::Error> {
    Option::deserialize(field).map(Some)
}

/// The properties of the cluster that are needed to interpret a report.
pub(crate) struct ReportContext<'a> {
    /// The node that reports.
    pub node: HostId,
    /// Returns the node with a given name.
    pub node_by_name: &'a dyn Fn(&str) -> Option<HostId>,
    /// Returns the leader of a term, if one has been elected.
    pub leader_of: &'a dyn Fn(u64) -> Option<HostId>,
    /// Whether a leader must report the indices of its followers. Without them, counting a wrong acknowledgement shows
    /// only in the rare run in which it commits an entry.
    pub requires_progress: bool,
}

impl ReportContext<'_> {
    fn resolve(&self, field: &'static str, name: String) -> Result<HostId, ReportError> {
        (self.node_by_name)(&name).ok_or(ReportError::UnknownNode { field, name })
    }

    fn resolve_keys(
        &self,
        field: &'static str,
        indices: BTreeMap<String, u64>,
    ) -> Result<BTreeMap<HostId, u64>, ReportError> {
        indices
            .into_iter()
            .map(|(name, index)| Ok((self.resolve(field, name)?, index)))
            .collect()
    }

    fn position(&self, term: u64, index: u64) -> LogPosition {
        // A new leader reports its role together with its first entry.
        LogPosition {
            term,
            leader: (self.leader_of)(term).unwrap_or(self.node),
            index,
        }
    }
}

/// A reported log.
#[derive(Debug, Default)]
pub(crate) struct ReportedLog {
    snapshot: SnapshotEnd,
    /// The entries after the snapshot.
    entries: Vec<Entry>,
}

impl ReportedLog {
    pub(crate) fn has_snapshot(&self) -> bool {
        self.snapshot.index > 0
    }

    fn last_index(&self) -> u64 {
        self.snapshot.index + self.entries.len() as u64
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        let offset = index.checked_sub(self.snapshot.index + 1)?;
        self.entries.get(offset as usize).copied()
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.snapshot.index {
            Some(self.snapshot.term)
        } else {
            self.entry(index).map(|entry| entry.term)
        }
    }

    fn position(&self, index: u64, context: &ReportContext) -> Option<LogPosition> {
        if index == 0 {
            return None;
        }
        Some(context.position(self.term_at(index)?, index))
    }

    /// Returns the ranges of indices whose entries have the same term, with that term.
    fn term_ranges(&self) -> Vec<(RangeInclusive<u64>, u64)> {
        let mut ranges = Vec::new();
        let mut first = self.snapshot.index + 1;
        for entries in self.entries.chunk_by(|a, b| a.term == b.term) {
            let next = first + entries.len() as u64;
            ranges.push((first..=next - 1, entries[0].term));
            first = next;
        }
        ranges
    }

    /// Replaces the snapshot, and returns `true` if it ends at an entry of this log.
    fn replace_snapshot(&mut self, snapshot: SnapshotEnd) -> bool {
        let is_compaction = self.term_at(snapshot.index) == Some(snapshot.term);

        // After a restart, the snapshot may be an older one. No entry follows that directly.
        let covered = snapshot.index.checked_sub(self.snapshot.index).unwrap_or(u64::MAX);
        self.entries.drain(..covered.min(self.entries.len() as u64) as usize);
        self.snapshot = snapshot;
        is_compaction
    }

    /// Replaces the entries from index `from` onwards. Returns the last index that is unchanged.
    fn replace_entries(&mut self, from: u64, entries: &[Entry]) -> Result<u64, ReportError> {
        let min = self.snapshot.index + 1;
        let max = self.last_index() + 1;
        if !(min..=max).contains(&from) {
            return Err(ReportError::LogFromOutOfRange { from, min, max });
        }
        let kept = (from - min) as usize;
        if kept + entries.len() > MAX_LOG_ENTRIES {
            return Err(ReportError::LogTooLong);
        }

        let unchanged = (from..)
            .zip(entries)
            .take_while(|(index, entry)| self.entry(*index) == Some(**entry))
            .count();
        self.entries.truncate(kept);
        self.entries.extend(entries);
        Ok(from - 1 + unchanged as u64)
    }

    /// Applies the first report of a process, and returns the events that describe what has survived its restart.
    fn recover(&mut self, report: &RaftReport, context: &ReportContext) -> Result<Vec<EventKind>, ReportError> {
        let snapshot = report.snapshot(SnapshotEnd::default())?;
        let first_index = snapshot.index + 1;
        if report.log_from.is_some_and(|from| from != first_index) {
            return Err(ReportError::PartialFirstLog);
        }

        let mut events = Vec::new();
        if snapshot != self.snapshot || snapshot.index > 0 {
            self.replace_snapshot(snapshot);
            let upto = self.position(snapshot.index, context);
            events.push(EventKind::Restored { upto });
        }

        let unchanged = self.replace_entries(first_index, report.log.as_deref().unwrap_or_default())?;
        let last = self.position(unchanged, context);
        events.push(EventKind::FoundLog { last });
        events.extend(self.appends_after(unchanged, context));
        Ok(events)
    }

    /// Applies a report other than the first of its process. A new snapshot that ends at an entry of this log is a
    /// compaction, and any other has been installed.
    fn update(&mut self, report: &RaftReport, context: &ReportContext) -> Result<LogChanges, ReportError> {
        let snapshot = report.snapshot(self.snapshot)?;
        let mut changes = LogChanges::default();
        if snapshot != self.snapshot {
            let is_compaction = self.replace_snapshot(snapshot);
            let snapshot_end = self.position(snapshot.index, context);
            if is_compaction && let Some(upto) = snapshot_end {
                // Unlike the purge, this event precedes the saves, so it can trigger a fault that interrupts them.
                changes.events.push(EventKind::SnapshotBuilt {
                    upto: snapshot_end,
                    payload: None,
                });
                changes.purge = Some(EventKind::Purge { upto });
            } else {
                changes.events.push(EventKind::SnapshotInstalled {
                    upto: snapshot_end,
                    payload: 0,
                });
            }
        }

        if let Some(entries) = &report.log {
            let old_last = self.last_index();
            let replaced_from = report.log_from.unwrap_or(snapshot.index + 1);
            let last_unchanged = self.replace_entries(replaced_from, entries)?;
            if last_unchanged < old_last {
                // The truncation comes first: entries that conflict with a snapshot must be gone when it is installed.
                let truncation = EventKind::Truncate {
                    from: last_unchanged + 1,
                };
                changes.events.insert(0, truncation);
            }
            changes.events.extend(self.appends_after(last_unchanged, context));
        }
        Ok(changes)
    }

    /// Returns an `Append` event for each entry after the index `last`.
    fn appends_after(&self, last: u64, context: &ReportContext) -> impl Iterator<Item = EventKind> {
        let entries = &self.entries[(last - self.snapshot.index) as usize..];
        (last + 1..).zip(entries).map(|(index, entry)| EventKind::Append {
            at: context.position(entry.term, index),
            payload: entry.hash,
            command: None,
        })
    }
}

/// The effect of one report on a log.
#[derive(Default)]
struct LogChanges {
    /// The changes that precede a commit.
    events: Vec<EventKind>,
    /// The compaction that follows it.
    purge: Option<EventKind>,
}

/// A log entry, reduced while it is parsed so that a large report takes little memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
struct Entry {
    term: u64,
    hash: u64,
}

impl TryFrom<Value> for Entry {
    type Error = ReportError;

    fn try_from(entry: Value) -> Result<Entry, ReportError> {
        let term = entry
            .get(0)
            .or_else(|| entry.get("term"))
            .or_else(|| entry.get("Term"))
            .and_then(Value::as_u64);

        let text = entry.to_string();
        match term {
            Some(term @ 1..) => Ok(Entry {
                term,
                hash: schism_trace::rng::hash_bytes(0, text.as_bytes()),
            }),
            Some(0) => Err(ReportError::PlaceholderEntry),
            None => Err(ReportError::EntryWithoutTerm { entry: text }),
        }
    }
}

/// The state that one process has reported, apart from its log, which is compared across restarts.
#[derive(Debug, Default)]
pub(crate) struct ReportedState {
    /// The role as the program names it, or `None` before the first report.
    pub role: Option<String>,
    term: u64,
    voted_for: Option<HostId>,
    commit_index: u64,
    next_index: BTreeMap<HostId, u64>,
    match_index: BTreeMap<HostId, u64>,
    /// The last `Progress` event for each follower in this term.
    progress: BTreeMap<HostId, EventKind>,
}

impl ReportedState {
    /// Applies a report to this state and `log`, and returns the events that describe the changes.
    ///
    /// # Errors
    /// Returns an error if the report is incomplete or contradicts itself.
    pub(crate) fn apply(
        &mut self,
        mut report: RaftReport,
        log: &mut ReportedLog,
        context: &ReportContext,
    ) -> Result<Vec<EventKind>, ReportError> {
        let is_first = self.role.is_none();
        let has_election_state = report.role.is_some() && report.term.is_some() && report.voted_for.is_some();
        if is_first && !has_election_state {
            return Err(ReportError::MissingElectionState);
        }

        let election_events = self.update_election_state(&mut report, context)?;

        // A process recovers its log before it takes a role.
        if is_first {
            let mut events = log.recover(&report, context)?;
            events.extend(election_events);
            self.update_replication(report, log, context, &mut events)?;
            return Ok(events);
        }

        // Afterwards, the role changes before the log.
        let mut log_changes = log.update(&report, context)?;
        let mut events = election_events;
        events.extend(log_changes.events);

        // A compaction follows the commit that allows it. Without such a commit, it is the compaction that is checked.
        if report.commit_index.unwrap_or(self.commit_index) < log.snapshot.index {
            events.extend(log_changes.purge.take());
        }
        self.update_replication(report, log, context, &mut events)?;
        events.extend(log_changes.purge);
        Ok(events)
    }

    /// Returns the state with `log`, or `None` before the first report.
    pub(crate) fn summarize(&self, log: &ReportedLog) -> Option<RaftSummary> {
        let if_leader = |indices: &BTreeMap<HostId, u64>| {
            if self.is_leader() {
                indices.clone()
            } else {
                BTreeMap::new()
            }
        };
        Some(RaftSummary {
            role: abbreviate(self.role.as_ref()?),
            is_leader: self.is_leader(),
            term: self.term,
            voted_for: self.voted_for,
            commit_index: self.commit_index,
            snapshot_index: log.snapshot.index,
            snapshot_term: log.snapshot.term,
            log: log.term_ranges(),
            next_index: if_leader(&self.next_index),
            match_index: if_leader(&self.match_index),
        })
    }

    /// Takes the followers' indices and the commit index from a report, and adds the events for their changes.
    fn update_replication(
        &mut self,
        report: RaftReport,
        log: &ReportedLog,
        context: &ReportContext,
        events: &mut Vec<EventKind>,
    ) -> Result<(), ReportError> {
        let old_commit = self.commit_index;
        self.update_commit_index(&report, log)?;
        self.update_progress(report, context, events)?;

        let has_committed_as_leader = self.is_leader() && self.commit_index > old_commit;
        if context.requires_progress && has_committed_as_leader && self.progress.is_empty() {
            return Err(ReportError::MissingProgress {
                commit_index: self.commit_index,
            });
        }

        if self.commit_index != old_commit
            && let Some(upto) = log.position(self.commit_index, context)
        {
            events.push(EventKind::Commit { upto });
        }
        Ok(())
    }

    fn update_commit_index(&mut self, report: &RaftReport, log: &ReportedLog) -> Result<(), ReportError> {
        if self.commit_index > log.last_index() {
            return Err(ReportError::CommittedEntriesDeleted {
                commit_index: self.commit_index,
                last_index: log.last_index(),
            });
        }

        // A snapshot holds only committed entries.
        self.commit_index = report.commit_index.unwrap_or(self.commit_index).max(log.snapshot.index);
        if self.commit_index > log.last_index() {
            return Err(ReportError::CommitBeyondLog {
                commit_index: self.commit_index,
                last_index: log.last_index(),
            });
        }
        Ok(())
    }

    fn vote_event(&self, node: HostId) -> EventKind {
        EventKind::Vote {
            term: self.term,
            candidate: self.voted_for.unwrap_or(HostId::WORLD),
            committed: self.is_leader() && self.voted_for == Some(node),
        }
    }

    /// Returns the term, and the node's vote in it.
    pub(crate) fn vote(&self) -> (u64, Option<HostId>) {
        (self.term, self.voted_for)
    }

    /// Returns the role, or `None` before the first report.
    pub(crate) fn parsed_role(&self) -> Option<Role> {
        self.role.as_deref().map(parse_role)
    }

    fn is_leader(&self) -> bool {
        self.parsed_role() == Some(Role::Leader)
    }

    /// Returns whether the node has reported that it is a follower or candidate.
    pub(crate) fn may_campaign(&self) -> bool {
        self.role.is_some() && !self.is_leader()
    }

    /// Takes the term, role and vote from a report, and returns the events for their changes.
    fn update_election_state(
        &mut self,
        report: &mut RaftReport,
        context: &ReportContext,
    ) -> Result<Vec<EventKind>, ReportError> {
        let old_vote = self.vote_event(context.node);
        let old_role = self.role.clone();
        let old_term = self.term;

        self.take_election_fields(report, context)?;

        let mut events = Vec::new();
        let vote = self.vote_event(context.node);
        let is_first_report = old_role.is_none();
        if is_first_report || vote != old_vote {
            events.push(vote);
        }
        if self.role != old_role || self.term != old_term {
            let role = parse_role(self.role.as_deref().unwrap_or_default());
            events.push(EventKind::Role {
                role,
                scope: KeyScope::All,
                term: self.term,
            });
            self.progress.clear();
        }
        Ok(events)
    }

    /// Copies the fields that a report includes. A `voted_for` that is null or empty clears the vote.
    fn take_election_fields(&mut self, report: &mut RaftReport, context: &ReportContext) -> Result<(), ReportError> {
        self.term = report.term.unwrap_or(self.term);
        if let Some(role) = report.role.take() {
            self.role = Some(role);
        }
        if let Some(candidate) = report.voted_for.take() {
            self.voted_for = match candidate {
                Some(name) if !name.is_empty() => Some(context.resolve("voted_for", name)?),
                _ => None,
            };
        }
        Ok(())
    }

    /// Takes the indices of the followers from a report. A leader adds an event for each follower whose indices are new.
    fn update_progress(
        &mut self,
        report: RaftReport,
        context: &ReportContext,
        events: &mut Vec<EventKind>,
    ) -> Result<(), ReportError> {
        if let Some(indices) = report.next_index {
            self.next_index = context.resolve_keys("next_index", indices)?;
        }
        if let Some(indices) = report.match_index {
            self.match_index = context.resolve_keys("match_index", indices)?;
        }

        if !self.is_leader() {
            return Ok(());
        }
        for (&follower, &match_index) in self.match_index.iter().filter(|(node, _)| **node != context.node) {
            let Some(&next_index) = self.next_index.get(&follower) else {
                continue;
            };
            let event = EventKind::Progress {
                follower,
                next_index,
                match_index,
            };
            let previous = self.progress.insert(follower, event);
            if previous != Some(event) {
                events.push(event);
            }
        }
        Ok(())
    }
}

/// Converts a role name reported by a node to a [`Role`]. Unrecognized names are treated as follower.
pub(crate) fn parse_role(name: &str) -> Role {
    match name.to_ascii_lowercase().as_str() {
        "leader" | "primary" | "master" | "coordinator" | "active" => Role::Leader,
        "candidate" | "precandidate" | "pre-candidate" | "pre_candidate" => Role::Candidate,
        _ => Role::Follower,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: &str = r#"{"role":"follower","term":2,"voted_for":null,"log":[[1,"a"],[1,"b"],[2,"c"]]}"#;

    /// Applies the reports of n1, each list in a new process, and summarizes the events of the last report.
    fn last_events(processes: &[&[&str]]) -> Result<String, Box<dyn std::error::Error>> {
        let node_by_name = |name: &str| name.strip_prefix('n')?.parse().ok().map(HostId);
        let context = ReportContext {
            node: HostId(1),
            node_by_name: &node_by_name,
            leader_of: &|_| None,
            requires_progress: true,
        };

        let mut log = ReportedLog::default();
        let mut events = Vec::new();
        for reports in processes {
            let mut state = ReportedState::default();
            for report in *reports {
                let report = serde_json::from_str(report)?;
                events = state.apply(report, &mut log, &context)?;
            }
        }
        Ok(events.iter().map(summarize).collect::<Vec<_>>().join(", "))
    }

    fn error_message(processes: &[&[&str]]) -> String {
        last_events(processes).unwrap_err().to_string()
    }

    fn summarize(event: &EventKind) -> String {
        match *event {
            EventKind::Vote { term, candidate, .. } => format!("vote {term}/{}", candidate.0),
            EventKind::Role { role, .. } => format!("{role:?}"),
            EventKind::Append { at, .. } => format!("append {}", at.index),
            EventKind::Truncate { from } => format!("truncate {from}"),
            EventKind::Commit { upto } => format!("commit {}", upto.index),
            EventKind::Purge { upto } => format!("purge {}", upto.index),
            EventKind::SnapshotInstalled { upto, .. } => format!("install {}", upto.map_or(0, |at| at.index)),
            EventKind::SnapshotBuilt { .. } => "build".to_owned(),
            EventKind::FoundLog { last } => format!("found {}", last.map_or(0, |at| at.index)),
            EventKind::Progress {
                follower, match_index, ..
            } => format!("match {follower} {match_index}"),
            other => panic!("unexpected {other:?}"),
        }
    }

    #[test]
    fn only_changes_become_events() {
        // Each report follows `START`, in which n1 is a follower in term 2. Its entries 1 to 3 have the terms 1, 1 and
        // 2.
        for (report, expected) in [
            (START, ""),
            // A vote is summarized as term/candidate. The role is recorded again in each term.
            (r#"{"term":3,"voted_for":"n2"}"#, "vote 3/2, Follower"),
            // Entry 2 is unchanged, and entry 3 is replaced.
            (
                r#"{"log_from":2,"log":[[1,"b"],{"term":3}],"commit_index":2}"#,
                "truncate 3, append 3, commit 2",
            ),
            // A snapshot that matches entry 2 is a compaction.
            (
                r#"{"snapshot_index":2,"snapshot_term":1,"commit_index":2}"#,
                "build, commit 2, purge 2",
            ),
            (r#"{"snapshot_index":2,"snapshot_term":1}"#, "build, purge 2, commit 2"),
            // One that has another term was installed.
            (
                r#"{"snapshot_index":2,"snapshot_term":2,"log":[]}"#,
                "truncate 3, install 2, commit 2",
            ),
            // Only a leader's indices count, and only those for other nodes.
            (r#"{"next_index":{"n2":4},"match_index":{"n2":1}}"#, ""),
            (
                r#"{"role":"Leader","next_index":{"n1":4,"n2":4},"match_index":{"n1":3,"n2":1}}"#,
                "Leader, match n2 1",
            ),
        ] {
            assert_eq!(last_events(&[&[START, report]]).unwrap(), expected, "{report}");
        }
    }

    #[test]
    fn first_report_after_a_restart_shows_what_survived() {
        // Each inner list holds the reports of one process. `START` is a follower in term 2, with three entries.
        // `found N` means that N entries have survived, and `vote T/0` that the node has not voted in term T.
        assert_eq!(
            last_events(&[&[START], &[START]]).unwrap(),
            "found 3, vote 2/0, Follower"
        );

        let empty = r#"{"role":"follower","term":0,"voted_for":null}"#;
        assert_eq!(
            last_events(&[&[START], &[empty]]).unwrap(),
            "found 0, vote 0/0, Follower"
        );

        // Entry 3 was replaced before the restart, so the old entry 3 counts as appended again.
        let replaced = r#"{"log_from":3,"log":[[3,"d"]]}"#;
        assert_eq!(
            last_events(&[&[START, replaced], &[START]]).unwrap(),
            "found 2, append 3, vote 2/0, Follower"
        );

        // A first report cannot build on the log of the previous process.
        let inherited = r#"{"role":"follower","term":2,"voted_for":null,"log_from":4,"log":[]}"#;
        assert!(error_message(&[&[START], &[inherited]]).contains("the whole log"));
    }

    #[test]
    fn invalid_reports_are_rejected_with_a_reason() {
        assert!(error_message(&[&[r#"{"role":"follower","term":0}"#]]).contains("`voted_for`"));

        let deleted = error_message(&[&[START, r#"{"commit_index":2}"#, r#"{"log":[]}"#]]);
        assert!(deleted.contains("had committed index 2"));

        let long = serde_json::json!({ "log_from": 2, "log": vec![[1]; MAX_LOG_ENTRIES] }).to_string();
        assert!(error_message(&[&[START, &long]]).contains("more than 100000 entries"));

        for (report, expected) in [
            (r#"{"voted_for":"me"}"#, "`me`, which is not a node"),
            (r#"{"log":[[0,null]]}"#, "placeholder"),
            (r#"{"log":["a"]}"#, "starts with its term"),
            (r#"{"log_from":5,"log":[]}"#, "must be from 1 to 4"),
            (r#"{"commit_index":4}"#, "the log ends at index 3"),
            (r#"{"snapshot_index":2}"#, "`snapshot_term` 0"),
            (r#"{"role":"leader","commit_index":3}"#, "without `next_index`"),
        ] {
            let error = error_message(&[&[START, report]]);
            assert!(error.contains(expected), "{report}: {error}");
        }
    }
}
