//! Commit quorum: a committed entry is durable on a majority of every active configuration.
//!
//! An entry is committed once its leader has replicated it to a majority of the servers, or to a majority of each
//! configuration during joint consensus (Raft paper, sections 5.3, 5.4.2 and 6). The check runs when the first node,
//! the leader, learns of a commit. Earlier entries are covered by log matching.
//!
//! The check uses the appends that were recorded as durable, and the leader's newest configuration. Which
//! configurations count depends on the implementation:
//!
//! * If configurations take effect when appended (as in the Raft paper), all configurations in the leader's log count.
//! * If they take effect when applied (as in etcd's raft and its descendants), only those that the leader has applied
//!   count.
//! * A node that writes its log asynchronously (as in openraft 0.10) uses a configuration before that configuration is
//!   durable.
//!
//! A node may crash after syncing entries but before recording the event for them. A restarted node is therefore
//! assumed to hold every entry up to the end of the log that it recovered.

mod quorum_overlap;

use super::replicas::{ReplicaState, SavedVote};
use super::{LeaderId, Property, ReplicaSet, current_term_commit, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::{Event, EventKind, HostId, HostSet, LogPosition};
use std::collections::BTreeMap;
use std::ops::RangeBounds;

/// A membership configuration and the nodes on which it may be active.
struct ConfigurationEntry {
    /// The leader that created the configuration entry.
    leader: LeaderId,
    /// The sets of voters. A joint configuration has several, which may take more than one event to report.
    voters: Vec<HostSet>,
    /// The nodes that have applied the entry, or `None` if configurations take effect when appended.
    applied: Option<HostSet>,
    /// The nodes that have appended the entry, durably or not, and have not lost it since.
    appended: HostSet,
}

impl ConfigurationEntry {
    /// Merges another node's or a later `report` of the same entry into this one.
    fn merge(&mut self, report: ConfigurationEntry) {
        for set in report.voters {
            if !self.voters.contains(&set) {
                self.voters.push(set);
            }
        }

        // A single report before the entry is applied shows that configurations take effect when appended.
        self.applied = match (self.applied, report.applied) {
            (Some(known), Some(reported)) => Some(known.union(reported)),
            _ => None,
        };
        self.appended = self.appended.union(report.appended);
    }
}

/// The nodes that hold an entry, and a set of voters in which they are not a majority.
struct MissingQuorum {
    holders: HostSet,
    voters: HostSet,
}

/// Checker for the commit quorum invariant.
#[derive(Default)]
pub(crate) struct CommitQuorum {
    /// The configurations, by the index of their entry.
    configurations: BTreeMap<u64, Vec<ConfigurationEntry>>,
    hosts: HostSet,
    /// The entry that each node applied last.
    applied: LiteMap<HostId, LogPosition>,
    /// The last entry of its own term that each former leader could have committed when it was deposed. openraft may
    /// pass such a commit to its storage only in a later term.
    committable: LiteMap<HostId, LogPosition>,
    /// The nodes that have not recorded a vote since they started. They may have synced one just before a crash.
    unknown_votes: HostSet,
    /// The last state of each disk that was wiped. A response that its node had sent by then still counts.
    wiped: Vec<(HostId, ReplicaState)>,
}

impl CommitQuorum {
    /// Returns the nodes whose disk satisfies `condition`, or did so before it was wiped.
    fn nodes_where(&self, cluster: &ReplicaSet, condition: impl Fn(&ReplicaState) -> bool) -> HostSet {
        let current = self.hosts.iter().map(|host| (host, cluster.node(host)));
        let wiped = self.wiped.iter().map(|(host, replica)| (*host, replica));
        current
            .chain(wiped)
            .filter(|(_, replica)| condition(replica))
            .map(|(host, _)| host)
            .collect()
    }

    /// Returns the newest configuration in the log or snapshot of `host`, and its index.
    fn active_configuration(&self, host: HostId, cluster: &ReplicaSet) -> Option<(u64, &ConfigurationEntry)> {
        let node = cluster.node(host);
        self.configurations.iter().rev().find_map(|(index, candidates)| {
            let is_active = |known: &&ConfigurationEntry| match node.leader_at(*index) {
                Some(own) => own == known.leader && known.applied.is_none_or(|nodes| nodes.contains(host)),
                // The initial configuration may have no log entry.
                None if *index == 0 || known.appended.contains(host) => true,
                None => {
                    let committed = cluster.committed.get(index);
                    node.covers(*index) && committed.is_none_or(|entry| entry.leader == known.leader)
                }
            };
            candidates.iter().find(is_active).map(|known| (*index, known))
        })
    }

    /// Returns the quorum that the entry at `at` lacks in the active configuration of `host`, if it lacks one.
    fn missing_quorum(&self, host: HostId, at: LogPosition, cluster: &ReplicaSet) -> Option<MissingQuorum> {
        let (_, ConfigurationEntry { voters, .. }) = self.active_configuration(host, cluster)?;
        let holders = self.nodes_where(cluster, |replica| replica.holds(at));
        let voters = find_without_majority(voters, holders)?;
        Some(MissingQuorum { holders, voters })
    }

    /// If `host` is a leader, returns the last entry of its term that a quorum holds.
    fn last_committable(&self, host: HostId, cluster: &ReplicaSet) -> Option<LogPosition> {
        let node = cluster.node(host);
        let leader = node.elected_leader().filter(|leader| leader.node == host)?;
        self.active_configuration(host, cluster)?;

        let own = node.log.iter().rev().take_while(|(_, entry)| entry.leader == leader);
        own.map(|(&index, _)| leader.position(index))
            .find(|at| self.missing_quorum(host, *at, cluster).is_none())
    }

    /// Records that `host` reported the configuration entry at `at`, and merges that with earlier reports of the entry.
    fn record_configuration(&mut self, host: HostId, at: LogPosition, voters: Vec<HostSet>) {
        // A node that activates configurations on append reports them before it applies them.
        let host_set = HostSet::singleton(host);
        let is_applied = self.applied.get(&host) == Some(&at);
        let report = ConfigurationEntry {
            leader: at.into(),
            voters,
            applied: is_applied.then_some(host_set),
            appended: if is_applied { HostSet::EMPTY } else { host_set },
        };

        let candidates = self.configurations.entry(at.index).or_default();
        match candidates.iter_mut().find(|known| known.leader == report.leader) {
            Some(known) => known.merge(report),
            None => candidates.push(report),
        }
    }

    /// Removes `host` from the `appended` set of each configuration in the given index range. Durable copies of those
    /// configurations still count.
    fn forget_appended(&mut self, host: HostId, range: impl RangeBounds<u64>) {
        for known in self.configurations.range_mut(range).flat_map(|(_, known)| known) {
            known.appended = known.appended.difference(HostSet::singleton(host));
        }
    }

    /// Records that `host` restarted with entries applied only up to `upto`. The node must apply any later
    /// configurations again.
    fn restore(&mut self, host: HostId, upto: Option<LogPosition>) {
        let lost = upto.map_or(0, |upto| upto.index + 1)..;
        for known in self.configurations.range_mut(lost).flat_map(|(_, known)| known) {
            known.applied = known.applied.map(|nodes| nodes.difference(HostSet::singleton(host)));
        }
    }

    /// Records a vote, and checks the election if the node saved the vote as its winner.
    fn observe_vote(&mut self, event: &Event, vote: SavedVote, before: &ReplicaSet) -> Option<Violation> {
        if let Some(at) = self.last_committable(event.host, before) {
            self.committable.insert(event.host, at);
        }
        self.unknown_votes = self.unknown_votes.difference(HostSet::singleton(event.host));

        if !vote.committed || vote.leader.node != event.host {
            return None;
        }
        self.check_election(event, vote.leader, before)
            .or_else(|| self.check_winner_is_voter(event, vote.leader, before))
    }

    /// Checks that a node that is the first to commit up to `upto` may do so.
    fn check_commit(&self, event: &Event, upto: LogPosition, before: &ReplicaSet) -> Option<Violation> {
        let is_already_committed = before.last_committed().is_some_and(|known| known.index >= upto.index);
        if is_already_committed {
            return None;
        }

        if let Some(MissingQuorum { holders, voters }) = self.missing_quorum(event.host, upto, before) {
            let finding = MinorityCommit {
                node: event.host,
                index: upto.index,
                time: Seconds(event.time),
                holders,
                voters,
            };
            return Some(violation(
                CheckName::CommitQuorum,
                event,
                &[event.host],
                &[upto.term],
                finding,
            ));
        }

        // A former leader may record a commit of its own term only in a later term.
        let committable_when_deposed = self.committable.get(&event.host);
        let is_recorded_late =
            committable_when_deposed.is_some_and(|last| last.term == upto.term && last.index >= upto.index);
        if is_recorded_late {
            return None;
        }
        current_term_commit::check(event, upto, before)
    }
}

impl Property for CommitQuorum {
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
        self.hosts.insert(event.host);

        match event.kind {
            EventKind::Members { at, voters, joint, .. } => {
                let voters: Vec<HostSet> = [voters, joint].into_iter().filter(|set| !set.is_empty()).collect();
                let violation = self.check_configuration_change(event, at, &voters, before);
                self.record_configuration(event.host, at, voters);
                return violation;
            }
            EventKind::Vote {
                term,
                candidate,
                committed,
            } => return self.observe_vote(event, SavedVote::new(term, candidate, committed), before),
            EventKind::Commit { upto } => return self.check_commit(event, upto, before),
            EventKind::ApplyEntry { at, .. } => {
                self.applied.insert(event.host, at);
            }
            EventKind::Restored { upto } => self.restore(event.host, upto),
            EventKind::FoundLog { last } => {
                // The node may have synced a vote just before it crashed, without recording it.
                self.unknown_votes.insert(event.host);
                let first_lost = last.map_or(0, |last| last.index + 1);
                self.forget_appended(event.host, first_lost..);
            }
            // A response that the node sent before the wipe still counts.
            EventKind::Wipe => self.wiped.push((event.host, before.node(event.host).clone())),
            EventKind::Truncate { from } => self.forget_appended(event.host, from..),
            EventKind::SnapshotInstalled { upto: Some(upto), .. } => self.forget_appended(event.host, ..=upto.index),
            _ => {}
        }
        None
    }
}

/// Returns a set of `voters` in which `nodes` are not a majority, if there is one.
fn find_without_majority(voters: &[HostSet], nodes: HostSet) -> Option<HostSet> {
    voters.iter().copied().find(|set| !nodes.is_majority_of(*set))
}

/// A commit of an entry that no quorum holds.
#[derive(Debug, thiserror::Error)]
#[error(
    "{node} committed index {index} at {time}, but the entry is durable on {}, which is not a majority of \
     {voters}",
    if .holders.is_empty() { "no node".to_owned() } else { .holders.to_string() }
)]
struct MinorityCommit {
    node: HostId,
    index: u64,
    time: Seconds,
    holders: HostSet,
    voters: HostSet,
}

impl Finding for MinorityCommit {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    type Step = (u16, EventKind);

    /// Returns the position of an entry that n1 created in term 1.
    fn entry(index: u64) -> LogPosition {
        at(TERM_1, N1, index)
    }

    /// Creates the event for appending [`entry`], with its index as its payload.
    fn append_entry(index: u64) -> EventKind {
        append(entry(index), index)
    }

    fn commit(upto: LogPosition) -> EventKind {
        EventKind::Commit { upto }
    }

    fn initial_voters(voters: &[u16]) -> EventKind {
        members(0, voters, &[])
    }

    fn voters_at(position: LogPosition, voters: &[u16]) -> EventKind {
        let voters = voters.iter().map(|node| n(*node)).collect();
        EventKind::Members {
            at: position,
            voters,
            joint: HostSet::EMPTY,
            learners: HostSet::EMPTY,
        }
    }

    /// Returns the checks that are violated if `phases` run one after another.
    fn violated_in(phases: &[&[Step]]) -> Vec<CheckName> {
        violated(&phases.concat())
    }

    /// Returns whether n1 may commit index 2 when only the nodes in `holders` have stored the log. The log has a
    /// configuration at index 1 and a normal entry at index 2.
    fn committed_on(holders: &[u16], voters: &[u16], joint: &[u16]) -> bool {
        let mut steps = Vec::new();
        for holder in holders {
            steps.extend([(*holder, append_entry(1)), (*holder, members(1, voters, joint))]);
            steps.push((*holder, append_entry(2)));
        }
        steps.push((N1, EventKind::Commit { upto: entry(2) }));
        !violated(&steps).contains(&CheckName::CommitQuorum)
    }

    #[test]
    fn commit_may_be_recorded_in_a_later_term_if_the_quorum_preceded_it() {
        let violated_by = |[first, second]: [(u16, EventKind); 2]| {
            violated(&[
                (N1, initial_voters(&[N1, N2, N3])),
                (N3, vote(TERM_1, N1)),
                (N1, committed_vote(TERM_1, N1)),
                (N1, append_entry(1)),
                first,
                second,
                (N3, vote(TERM_3, N1)),
                (N1, committed_vote(TERM_3, N1)),
                (N1, EventKind::Commit { upto: entry(1) }),
            ])
        };
        let replicated = (N2, append_entry(1));
        let deposed = (N1, vote(TERM_2, N3));

        assert_eq!(violated_by([replicated, deposed]), []);
        assert_eq!(violated_by([deposed, replicated]), [CheckName::CommitQuorum]);
    }

    #[test]
    fn configuration_that_was_in_flight_at_a_crash_counts_if_it_is_recovered() {
        let is_violated = |recovered| {
            let next = at(TERM_2, N1, recovered + 1);
            let steps = [
                (N1, initial_voters(&[N1, N2])),
                (N1, voters_at(entry(1), &[N1])),
                (N1, found_log(entry(recovered))),
                (N1, append(next, 2)),
                (N1, EventKind::Commit { upto: next }),
            ];
            violated(&steps).contains(&CheckName::CommitQuorum)
        };

        assert!(is_violated(0));
        assert!(!is_violated(1));
    }

    #[test]
    fn acknowledgement_counts_after_its_sender_has_lost_its_disk() {
        let appended = append_entry(1);
        let commit = EventKind::Commit { upto: entry(1) };
        let initial = initial_voters(&[N1, N2, N3]);

        assert_eq!(
            violated(&[
                (N1, initial),
                (N1, appended),
                (N2, appended),
                (N2, EventKind::Wipe),
                (N1, commit)
            ]),
            []
        );
        assert_eq!(
            violated(&[(N1, initial), (N1, appended), (N2, EventKind::Wipe), (N1, commit)]),
            [CheckName::CommitQuorum]
        );
    }

    #[test]
    fn majority_is_necessary_and_sufficient() {
        assert!(committed_on(&[N1, N2, N3], &[N1, N2, N3, N4, N5], &[]));
        assert!(!committed_on(&[N1, N2], &[N1, N2, N3, N4, N5], &[]));
        assert!(
            !committed_on(&[N1, N2], &[N1, N2, N3, N4], &[]),
            "half is not a majority"
        );
        assert!(
            !committed_on(&[N1, N4, N5], &[N1, N2, N3], &[]),
            "non-voters do not count"
        );
    }

    #[test]
    fn joint_configurations_need_two_majorities() {
        assert!(committed_on(&[N1, N2, N4], &[N1, N2, N3], &[N1, N4, N5]));
        assert!(!committed_on(&[N1, N2], &[N1, N2, N3], &[N1, N4, N5]));
        assert!(!committed_on(&[N1, N4, N5], &[N1, N2, N3], &[N1, N4, N5]));
    }

    /// Models raft-rs. Entry 1 is a joint configuration whose quorum needs n2, but only n1, n3 and n4 store entry 2.
    /// n1 may therefore commit entry 2 only while it has not applied entry 1.
    #[test]
    fn apply_time_configuration_binds_only_nodes_that_applied_it() {
        let mut log = vec![(N1, initial_voters(&[N1, N2, N3, N4]))];
        for holder in [N1, N3, N4] {
            log.extend([(holder, append_entry(1)), (holder, append_entry(2))]);
        }
        let joint = members(1, &[N1, N2], &[N1, N2, N3, N4]);
        let applies_joint = |node| [(node, apply(entry(1), 1)), (node, joint)];
        let final_commit = [(N1, commit(entry(2)))];

        log.extend(applies_joint(N2));
        assert_eq!(
            violated_in(&[&log, &final_commit]),
            [],
            "n2 has applied the configuration, but n1 has not"
        );

        log.push((N1, commit(entry(1))));
        log.extend(applies_joint(N1));
        assert_eq!(violated_in(&[&log, &final_commit]), [CheckName::CommitQuorum]);

        let commit_after_restart = |applied| {
            let restart = [
                (N1, EventKind::Crash),
                (N1, EventKind::Start),
                (N1, EventKind::Restored { upto: applied }),
                (N1, found_log(entry(2))),
            ];
            violated_in(&[&log, &restart, &final_commit])
        };
        assert_eq!(commit_after_restart(None), [], "n1 must apply the configuration again");
        assert_eq!(
            commit_after_restart(Some(entry(1))),
            [CheckName::CommitQuorum],
            "the restored state includes the configuration"
        );
    }

    /// Returns steps in which two leaders append different configurations at index 2.
    fn conflicting_configurations() -> [Step; 4] {
        let lost = entry(2);
        let surviving = at(TERM_2, N3, 2);
        [
            (N1, append(lost, 1)),
            (N1, voters_at(lost, &[N4, N5])),
            (N3, append(surviving, 2)),
            (N3, voters_at(surviving, &[N2, N3])),
        ]
    }

    #[test]
    fn conflicting_configurations_resolve_to_local_entry() {
        let surviving = at(TERM_2, N3, 2);
        assert_eq!(
            violated_in(&[&conflicting_configurations(), &[(N3, commit(surviving))]]),
            [CheckName::CommitQuorum],
            "n3 uses its local configuration, and n2 lacks the entry"
        );
    }

    /// At index 2, n1 has appended the voters n4 and n5, and n3 the voters n2 and n3. The entry of n3 survives.
    #[test]
    fn conflicting_configurations_resolve_to_committed_entry_after_snapshot() {
        let append_at = |position: LogPosition| append(position, position.index);
        let surviving = at(TERM_2, N3, 2);
        let last = at(TERM_2, N3, 3);
        let n3_commits = [
            (N2, append_at(surviving)),
            (N3, append_at(last)),
            (N2, append_at(last)),
            (N3, commit(last)),
        ];

        // A node installs a snapshot that covers the configuration, then commits an entry of the next term.
        let next = at(TERM_3, N2, 4);
        let commit_after_snapshot = |node| {
            let after = [
                (node, snapshot_installed(last)),
                (N2, append_at(next)),
                (N3, append_at(next)),
                (node, commit(next)),
            ];
            violated_in(&[&conflicting_configurations(), &n3_commits, &after])
        };
        assert_eq!(
            commit_after_snapshot(N2),
            [],
            "n2 uses the committed configuration, which excludes n4 and n5"
        );
        assert_eq!(
            commit_after_snapshot(N1),
            [],
            "the snapshot replaced the configuration that n1 had appended"
        );
    }

    /// Models openraft 0.10: n1 adds n4 and n5 before the configuration entry is durable on its own disk.
    #[test]
    fn appended_configuration_is_active_before_it_is_durable() {
        let initial = [
            (N1, initial_voters(&[N1, N2, N3])),
            (N2, append_entry(1)),
            (N3, append_entry(1)),
        ];
        let five_voters = (N1, voters_at(entry(2), &[N1, N2, N3, N4, N5]));
        let final_commit = [(N1, commit(entry(1)))];
        let is_sound = |between: &[Step]| violated_in(&[&initial, between, &final_commit]).is_empty();

        assert!(is_sound(&[]));
        assert!(!is_sound(&[five_voters]), "two of five is not a majority");
        assert!(
            is_sound(&[five_voters, (N1, EventKind::Truncate { from: 2 })]),
            "the configuration was truncated"
        );

        let restart = [
            (N1, EventKind::Crash),
            (N1, EventKind::Start),
            (N1, EventKind::FoundLog { last: None }),
        ];
        assert!(
            is_sound(&[&[five_voters][..], &restart].concat()),
            "the configuration was never durable"
        );
    }

    /// n1 commits entry 2, which needs a copy on n2. n2 never records an append of it, but may find it after a restart.
    #[test]
    fn recovered_entries_count_until_overwritten() {
        let configuration = voters_at(entry(1), &[N1, N2, N3]);
        let setup = [
            (N1, append_entry(1)),
            (N1, configuration),
            (N2, append_entry(1)),
            (N2, configuration),
        ];
        let n2_recovers = |last| [(N2, EventKind::Crash), (N2, EventKind::Start), (N2, found_log(last))];
        let n1_commits = [(N1, append_entry(2)), (N1, commit(entry(2)))];

        assert_eq!(violated_in(&[&setup, &n2_recovers(entry(2)), &n1_commits]), []);
        assert_eq!(
            violated_in(&[&setup, &n2_recovers(entry(1)), &n1_commits]),
            [CheckName::CommitQuorum]
        );

        let n2_truncates = [(N2, EventKind::Truncate { from: 2 })];
        assert_eq!(
            violated_in(&[&setup, &n2_recovers(entry(2)), &n2_truncates, &n1_commits]),
            [CheckName::CommitQuorum]
        );
    }

    #[test]
    fn node_uses_newest_configuration_in_its_log_or_snapshot() {
        // Only one of the three initial voters holds entry 1.
        let initial = [(N1, initial_voters(&[N1, N2, N3])), (N1, append_entry(1))];
        let n1_commits = [(N1, commit(entry(1)))];
        assert_eq!(violated_in(&[&initial, &n1_commits]), [CheckName::CommitQuorum]);

        // n2 holds it too, followed by a configuration that n1 lacks.
        let on_n2 = [
            (N2, append_entry(1)),
            (N2, append_entry(2)),
            (N2, voters_at(entry(2), &[N4, N5])),
        ];
        assert_eq!(
            violated_in(&[&initial, &on_n2, &n1_commits]),
            [],
            "n1 does not know about n4 and n5"
        );

        // A snapshot gives n1 that configuration, in which n1 and n2 are not voters.
        let commit_after_snapshot = [
            (N1, snapshot_installed(entry(3))),
            (N1, append_entry(4)),
            (N2, append_entry(4)),
            (N1, commit(entry(4))),
        ];
        assert_eq!(
            violated_in(&[&initial, &on_n2, &commit_after_snapshot]),
            [CheckName::CommitQuorum]
        );
    }
}
