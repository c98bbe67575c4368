//! Converts the Raft state that a program reports into trace events. `schism::check::raft::check_reported` relies on
//! their order: term and role come before the log, except in the first report of a process, which starts with the log
//! that the process recovered.

use super::abbreviation::abbreviate;
use schism::trace::{EventKind, HostId, KeyScope, LogPosition, Role};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::BTreeMap;

/// The maximum number of entries after the snapshot.
const MAX_LOG_ENTRIES: usize = 100_000;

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
    election_timer: Option<String>,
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
}

impl ReportContext<'_> {
    fn resolve(&self, field: &str, name: &str) -> Result<HostId, String> {
        (self.node_by_name)(name).ok_or_else(|| format!("`{field}` names `{}`, which is not a node", abbreviate(name)))
    }

    fn resolve_keys(&self, field: &str, indices: BTreeMap<String, u64>) -> Result<BTreeMap<HostId, u64>, String> {
        indices
            .into_iter()
            .map(|(name, index)| Ok((self.resolve(field, &name)?, index)))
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
    snapshot_index: u64,
    snapshot_term: u64,
    /// The entries after the snapshot.
    entries: Vec<Entry>,
}

impl ReportedLog {
    fn last_index(&self) -> u64 {
        self.snapshot_index + self.entries.len() as u64
    }

    fn entry(&self, index: u64) -> Option<Entry> {
        self.entries
            .get(index.checked_sub(self.snapshot_index + 1)? as usize)
            .copied()
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.snapshot_index {
            Some(self.snapshot_term)
        } else {
            self.entry(index).map(|entry| entry.term)
        }
    }

    fn position(&self, index: u64, context: &ReportContext) -> Option<LogPosition> {
        self.term_at(index)
            .filter(|_| index > 0)
            .map(|term| context.position(term, index))
    }

    /// Replaces the snapshot, and returns `true` if it ends at an entry of this log.
    fn replace_snapshot(&mut self, index: u64, term: u64) -> bool {
        let is_compaction = self.term_at(index) == Some(term);
        let covered = index.checked_sub(self.snapshot_index).unwrap_or(u64::MAX);
        self.entries.drain(..covered.min(self.entries.len() as u64) as usize);
        (self.snapshot_index, self.snapshot_term) = (index, term);
        is_compaction
    }

    /// Replaces the entries from index `from` onwards. Returns the last index that is unchanged.
    fn replace_entries(&mut self, from: u64, entries: &[Entry]) -> Result<u64, String> {
        let allowed = self.snapshot_index + 1..=self.last_index() + 1;
        if !allowed.contains(&from) {
            return Err(format!(
                "`log_from` is {from}, but must be from {} to {}",
                allowed.start(),
                allowed.end()
            ));
        }
        let kept = (from - allowed.start()) as usize;
        if kept + entries.len() > MAX_LOG_ENTRIES {
            return Err(format!(
                "the log has more than {MAX_LOG_ENTRIES} entries after the snapshot"
            ));
        }
        let unchanged = (from..)
            .zip(entries)
            .take_while(|(index, entry)| self.entry(*index) == Some(**entry))
            .count();
        self.entries.truncate(kept);
        self.entries.extend(entries);
        Ok(from - 1 + unchanged as u64)
    }
}

/// A log entry, reduced while it is parsed so that a large report takes little memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Value")]
struct Entry {
    term: u64,
    hash: u64,
}

impl TryFrom<Value> for Entry {
    type Error = String;

    fn try_from(entry: Value) -> Result<Entry, String> {
        let term = entry
            .get(0)
            .or_else(|| entry.get("term"))
            .or_else(|| entry.get("Term"))
            .and_then(Value::as_u64);
        let text = entry.to_string();
        match term {
            Some(term @ 1..) => Ok(Entry {
                term,
                hash: schism::rng::hash_bytes(0, text.as_bytes()),
            }),
            Some(0) => Err("`log` has an entry of term 0; leave out the placeholder at index 0".to_owned()),
            None => Err(format!(
                "the entry `{}` is neither a list that starts with its term nor an object with a `term`",
                abbreviate(&text)
            )),
        }
    }
}

/// The state that one process has reported, apart from its log, which is compared across restarts.
#[derive(Debug, Default)]
pub(crate) struct ReportedState {
    /// The role as the program names it, or `None` before the first report.
    pub role: Option<String>,
    /// The name of the election timer.
    pub election_timer: Option<String>,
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
    ) -> Result<Vec<EventKind>, String> {
        let is_first = self.role.is_none();
        if is_first && (report.role.is_none() || report.term.is_none() || report.voted_for.is_none()) {
            return Err("the first report of a process must have `role`, `term` and `voted_for`".to_owned());
        }
        let old_commit = self.commit_index;
        let election = self.update_election_state(&mut report, context)?;
        let (changes, purge) = update_log(log, &report, is_first, context)?;
        let mut events = if is_first {
            [changes, election]
        } else {
            [election, changes]
        }
        .concat();
        // A snapshot holds only committed entries.
        self.commit_index = report.commit_index.unwrap_or(old_commit).max(log.snapshot_index);
        if self.commit_index > log.last_index() {
            return Err(format!(
                "`commit_index` is {}, but the log ends at index {}; the first entry has index 1, and a node commits \
                 only entries that it has (Raft paper, figure 2)",
                self.commit_index,
                log.last_index()
            ));
        }
        self.update_progress(report, context, &mut events)?;
        if self.commit_index != old_commit {
            events.extend(
                log.position(self.commit_index, context)
                    .map(|upto| EventKind::Commit { upto }),
            );
        }
        events.extend(purge);
        Ok(events)
    }

    fn is_leader(&self) -> bool {
        self.role.as_deref().map(parse_role) == Some(Role::Leader)
    }

    fn update_election_state(
        &mut self,
        report: &mut RaftReport,
        context: &ReportContext,
    ) -> Result<Vec<EventKind>, String> {
        let vote = |state: &ReportedState| EventKind::Vote {
            term: state.term,
            candidate: state.voted_for.unwrap_or(HostId::WORLD),
            committed: state.is_leader() && state.voted_for == Some(context.node),
        };
        let (old_vote, old_role, old_term) = (vote(self), self.role.clone(), self.term);
        self.term = report.term.unwrap_or(self.term);
        self.role = report.role.take().or(self.role.take());
        self.election_timer = report.election_timer.take().or(self.election_timer.take());
        if let Some(name) = report.voted_for.take() {
            let name = name.filter(|name| !name.is_empty());
            self.voted_for = name.map(|name| context.resolve("voted_for", &name)).transpose()?;
        }
        let mut events = Vec::from_iter((old_role.is_none() || vote(self) != old_vote).then(|| vote(self)));
        if (&self.role, self.term) != (&old_role, old_term) {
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

    fn update_progress(
        &mut self,
        report: RaftReport,
        context: &ReportContext,
        events: &mut Vec<EventKind>,
    ) -> Result<(), String> {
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
            events.extend((self.progress.insert(follower, event) != Some(event)).then_some(event));
        }
        Ok(())
    }
}

/// Applies a report to `log`. Returns the changes that precede a commit, and the compaction that follows it.
fn update_log(
    log: &mut ReportedLog,
    report: &RaftReport,
    is_first: bool,
    context: &ReportContext,
) -> Result<(Vec<EventKind>, Option<EventKind>), String> {
    let old_snapshot = (log.snapshot_index, log.snapshot_term);
    let default = if is_first { (0, 0) } else { old_snapshot };
    let (index, term) = (
        report.snapshot_index.unwrap_or(default.0),
        report.snapshot_term.unwrap_or(default.1),
    );
    if index > u64::from(u32::MAX) || index > 0 && term == 0 {
        return Err(format!(
            "`snapshot_index` {index} and `snapshot_term` {term} do not identify a log entry"
        ));
    }
    if index < default.0 {
        return Err(format!(
            "`snapshot_index` went from {} back to {index}; a node must ignore an older snapshot (Raft paper, \
             figure 13)",
            default.0
        ));
    }
    if is_first && report.log_from.is_some_and(|from| from != index + 1) {
        return Err("the first report of a process must have the whole log; leave out `log_from`".to_owned());
    }
    let (mut events, mut purge) = (Vec::new(), None);
    if (index, term) != old_snapshot || is_first && index > 0 {
        let is_compaction = log.replace_snapshot(index, term);
        match log.position(index, context) {
            upto if is_first => events.push(EventKind::Restored { upto }),
            Some(upto) if is_compaction => purge = Some(EventKind::Purge { upto }),
            upto => events.push(EventKind::SnapshotInstalled { upto, payload: 0 }),
        }
    }
    let old_last = log.last_index();
    let unchanged = match report.log.as_deref().or(is_first.then_some(&[])) {
        Some(entries) => log.replace_entries(report.log_from.unwrap_or(index + 1), entries)?,
        None => old_last,
    };
    if is_first {
        events.push(EventKind::FoundLog {
            last: log.position(unchanged, context),
        });
    } else if unchanged < old_last {
        // Entries that conflict with a snapshot must be gone when it is installed, and one report shows both at once.
        events.insert(0, EventKind::Truncate { from: unchanged + 1 });
    }
    let appended = (unchanged + 1..).zip(&log.entries[(unchanged - index) as usize..]);
    events.extend(
        appended.map(|(index, &Entry { term, hash: payload })| EventKind::Append {
            at: context.position(term, index),
            payload,
            command: None,
        }),
    );
    Ok((events, purge))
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
    fn last_events(processes: &[&[&str]]) -> Result<String, String> {
        let node_by_name = |name: &str| name.strip_prefix('n')?.parse().ok().map(HostId);
        let context = ReportContext {
            node: HostId(1),
            node_by_name: &node_by_name,
            leader_of: &|_| None,
        };
        let (mut log, mut events) = (ReportedLog::default(), Vec::new());
        for reports in processes {
            let mut state = ReportedState::default();
            for report in *reports {
                let report = serde_json::from_str(report).map_err(|error| error.to_string())?;
                events = state.apply(report, &mut log, &context)?;
            }
        }
        let summarize = |event: &EventKind| match *event {
            EventKind::Vote { term, candidate, .. } => format!("vote {term}/{}", candidate.0),
            EventKind::Role { role, .. } => format!("{role:?}"),
            EventKind::Append { at, .. } => format!("append {}", at.index),
            EventKind::Truncate { from } => format!("truncate {from}"),
            EventKind::Commit { upto } => format!("commit {}", upto.index),
            EventKind::Purge { upto } => format!("purge {}", upto.index),
            EventKind::SnapshotInstalled { upto, .. } => format!("install {}", upto.map_or(0, |at| at.index)),
            EventKind::FoundLog { last } => format!("found {}", last.map_or(0, |at| at.index)),
            EventKind::Progress {
                follower, match_index, ..
            } => format!("match {follower} {match_index}"),
            other => panic!("unexpected {other:?}"),
        };
        Ok(events.iter().map(summarize).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn only_changes_become_events() {
        for (report, expected) in [
            (START, ""),
            (r#"{"term":3,"voted_for":"n2"}"#, "vote 3/2, Follower"),
            (
                r#"{"log_from":2,"log":[[1,"b"],{"term":3}],"commit_index":2}"#,
                "truncate 3, append 3, commit 2",
            ),
            (r#"{"snapshot_index":2,"snapshot_term":1}"#, "commit 2, purge 2"),
            (
                r#"{"snapshot_index":2,"snapshot_term":2,"log":[]}"#,
                "truncate 3, install 2, commit 2",
            ),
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
        let empty = r#"{"role":"follower","term":0,"voted_for":null}"#;
        assert_eq!(
            last_events(&[&[START], &[START]]).unwrap(),
            "found 3, vote 2/0, Follower"
        );
        assert_eq!(
            last_events(&[&[START], &[empty]]).unwrap(),
            "found 0, vote 0/0, Follower"
        );
        let replaced = r#"{"log_from":3,"log":[[3,"d"]]}"#;
        assert_eq!(
            last_events(&[&[START, replaced], &[START]]).unwrap(),
            "found 2, append 3, vote 2/0, Follower"
        );
        let inherited = r#"{"role":"follower","term":2,"voted_for":null,"log_from":4,"log":[]}"#;
        assert!(
            last_events(&[&[START], &[inherited]])
                .unwrap_err()
                .contains("the whole log")
        );
    }

    #[test]
    fn invalid_reports_are_rejected_with_a_reason() {
        assert!(
            last_events(&[&[r#"{"role":"follower","term":0}"#]])
                .unwrap_err()
                .contains("`voted_for`")
        );
        let long = serde_json::json!({ "log_from": 2, "log": vec![[1]; MAX_LOG_ENTRIES] }).to_string();
        assert!(
            last_events(&[&[START, &long]])
                .unwrap_err()
                .contains("more than 100000 entries")
        );
        for (report, expected) in [
            (r#"{"voted_for":"me"}"#, "`me`, which is not a node"),
            (r#"{"log":[[0,null]]}"#, "placeholder"),
            (r#"{"log":["a"]}"#, "starts with its term"),
            (r#"{"log_from":5,"log":[]}"#, "must be from 1 to 4"),
            (r#"{"commit_index":4}"#, "the log ends at index 3"),
            (r#"{"snapshot_index":2}"#, "`snapshot_term` 0"),
        ] {
            let error = last_events(&[&[START, report]]).unwrap_err();
            assert!(error.contains(expected), "{report}: {error}");
        }
    }
}
