//! The state of one node, and the effect of each event on it.

use schism_trace::kv::RequestId;
use schism_trace::{EventKind, HostId, HostSet, KeyScope, LogPosition, Role};

/// The state of one node, as in figure 2 of the Raft paper.
#[derive(Debug, Clone, Default)]
pub struct NodeState {
    /// The term of the last role that the node reported.
    pub term: u64,
    /// The last vote that the node saved on its current disk.
    pub vote: Option<ReportedVote>,
    /// The last commit index that the node reported, even if it has crashed since.
    pub last_commit_index: u64,
    /// The index of the last entry that a snapshot has replaced.
    pub snapshot_index: Option<u64>,
    /// The last configuration that the node reported in its log, even if it has lost that entry since.
    pub members: Option<Configuration>,
    /// What the node loses in a crash.
    pub process: Incarnation,
    /// The entries in the order of their indices. There is a gap where the node has installed a snapshot.
    log: Vec<ReportedEntry>,
    /// Whether the node is down after a crash, as opposed to running or not yet started.
    is_crashed: bool,
}

/// What a node has reported since its last crash.
#[derive(Debug, Clone, Default)]
pub struct Incarnation {
    /// Whether the process has started. It may be paused.
    pub is_running: bool,
    /// Whether the process is paused. It keeps its roles, but cannot act on them.
    pub is_paused: bool,
    /// The voters by which the process counts votes and replicas.
    pub voters: Option<HostSet>,
    /// The commit index that the process knows.
    pub commit_index: Option<u64>,
    /// The index of the last entry in the state machine.
    pub applied_index: Option<u64>,
    /// The last report for each scope, in the order in which they were made.
    pub roles: Vec<RoleClaim>,
}

/// A role that a node believes it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoleClaim {
    /// The role.
    pub role: Role,
    /// The keys to which the role applies.
    pub scope: KeyScope,
    /// The term or epoch.
    pub term: u64,
}

/// A saved vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedVote {
    /// The term.
    pub term: u64,
    /// The candidate, or `None` if the node has not voted in this term.
    pub candidate: Option<HostId>,
}

/// An entry of a node's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReportedEntry {
    /// The index, and the leader that created the entry.
    pub at: LogPosition,
    /// The hash of the payload.
    pub payload: u64,
    /// The client command in the entry, if there is one and the system can identify it.
    pub command: Option<RequestId>,
}

/// The members of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Configuration {
    /// The voters.
    pub voters: HostSet,
    /// The second set of voters, which is empty unless the configuration is joint.
    pub joint: HostSet,
    /// The nodes that receive entries and do not vote.
    pub learners: HostSet,
}

impl NodeState {
    /// Returns the role, or `None` after a crash. The leader of any shard is a leader, and a node that reports no role is
    /// a follower.
    pub fn role(&self) -> Option<Role> {
        let has_role = |role| self.process.roles.iter().any(|report| report.role == role);
        if self.is_crashed {
            None
        } else if has_role(Role::Leader) {
            Some(Role::Leader)
        } else if has_role(Role::Candidate) {
            Some(Role::Candidate)
        } else {
            Some(Role::Follower)
        }
    }

    /// Returns `leader`, `candidate`, `follower` or `crashed`.
    pub fn role_name(&self) -> &'static str {
        match self.role() {
            Some(Role::Leader) => "leader",
            Some(Role::Candidate) => "candidate",
            Some(Role::Follower) => "follower",
            None => "crashed",
        }
    }

    /// Returns whether the node considers itself the leader of any keys.
    pub fn is_leader(&self) -> bool {
        self.role() == Some(Role::Leader)
    }

    /// Returns the role that the process reported last for `scope`.
    pub fn role_in(&self, scope: KeyScope) -> Option<Role> {
        let report = self.process.roles.iter().find(|report| report.scope == scope)?;
        Some(report.role)
    }

    /// Returns `votedFor`.
    pub fn voted_for(&self) -> Option<HostId> {
        self.vote?.candidate
    }

    /// Returns the entries that the node has appended and kept, including those that a snapshot has replaced since.
    pub fn log(&self) -> &[ReportedEntry] {
        &self.log
    }

    /// Returns the entries that no snapshot has replaced.
    pub fn log_after_snapshot(&self) -> &[ReportedEntry] {
        let first_index = self.snapshot_index.map_or(0, |index| index + 1);
        &self.log[self.count_entries_before(first_index)..]
    }

    /// Returns the term of each entry of [`NodeState::log`].
    pub fn log_terms(&self) -> Vec<u64> {
        self.log.iter().map(|entry| entry.at.term).collect()
    }

    /// Returns the entry of [`NodeState::log`] at `index`.
    pub fn entry(&self, index: u64) -> Option<&ReportedEntry> {
        let entry = self.log.get(self.count_entries_before(index))?;
        (entry.at.index == index).then_some(entry)
    }

    /// Returns the last index of the log or the snapshot, or 0 if the node has neither.
    pub fn last_index(&self) -> u64 {
        let last_entry = self.log.last().map(|entry| entry.at.index);
        last_entry.max(self.snapshot_index).unwrap_or(0)
    }

    /// Applies the next event of this node.
    pub fn apply(&mut self, event: &EventKind) {
        match *event {
            EventKind::Start => {
                self.is_crashed = false;
                self.process.is_running = true;
            }
            EventKind::Crash => {
                self.is_crashed = true;
                self.process = Incarnation::default();
            }
            EventKind::Pause => self.process.is_paused = true,
            EventKind::Resume => self.process.is_paused = false,

            EventKind::Role { role, scope, term } => {
                self.process.roles.retain(|report| report.scope != scope);
                self.process.roles.push(RoleClaim { role, scope, term });
                self.term = term;
            }
            EventKind::Vote { term, candidate, .. } => {
                let candidate = (candidate != HostId::WORLD).then_some(candidate);
                self.vote = Some(ReportedVote { term, candidate });
            }
            EventKind::Members {
                voters,
                joint,
                learners,
                ..
            } => {
                self.members = Some(Configuration {
                    voters,
                    joint,
                    learners,
                });
            }
            EventKind::EffectiveMembers { voters, .. } => self.process.voters = Some(voters),

            EventKind::Append { at, payload, command } => self.append(ReportedEntry { at, payload, command }),
            EventKind::Truncate { from } => self.truncate(from),
            // The node has lost the entries that it had not synced.
            EventKind::FoundLog { last } => self.truncate(last.map_or(0, |last| last.index) + 1),
            EventKind::Purge { upto } => self.snapshot_index = self.snapshot_index.max(Some(upto.index)),
            EventKind::Wipe => {
                self.vote = None;
                self.snapshot_index = None;
                self.log.clear();
            }

            EventKind::Commit { upto } => {
                self.process.commit_index = Some(upto.index);
                self.last_commit_index = upto.index;
            }
            EventKind::ApplyEntry { at, .. } => self.process.applied_index = Some(at.index),
            EventKind::Restored { upto } => self.process.applied_index = upto.map(|upto| upto.index),
            EventKind::SnapshotInstalled { upto, .. } => {
                let index = upto.map(|upto| upto.index);
                self.process.applied_index = index;
                self.snapshot_index = self.snapshot_index.max(index);
            }
            _ => {}
        }
    }

    fn append(&mut self, entry: ReportedEntry) {
        let is_repeated = self
            .entry(entry.at.index)
            .is_some_and(|stored| stored.at == entry.at && stored.payload == entry.payload);
        if is_repeated {
            return;
        }

        // Overwriting an entry also discards all later ones.
        self.truncate(entry.at.index);
        self.log.push(entry);
    }

    fn truncate(&mut self, from: u64) {
        self.log.truncate(self.count_entries_before(from));
    }

    fn count_entries_before(&self, index: u64) -> usize {
        self.log.partition_point(|entry| entry.at.index < index)
    }
}
