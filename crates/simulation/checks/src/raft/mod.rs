//! Raft invariants, checked on the events recorded at the boundary between the protocol and its storage.
//!
//! The check makes one pass over the trace. Each property sees every event together with the cluster state *before*
//! that event, and reports only its first violation, since later ones are usually consequences. The evidence is what
//! nodes wrote and applied, and the role and configuration that they act on. A trace without Raft events has no
//! violations. [`check_reported`] checks the state that external programs report instead.
//!
//! Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (USENIX ATC 2014), figure 3.
//! TLA+ names are from Ongaro's `raft.tla`.

mod commit_quorum;
mod committed_immutable;
mod current_term_commit;
mod effective_membership;
mod election_safety;
mod exactly_once;
mod leader_completeness;
mod log_durability;
mod log_matching;
mod monotonic;
mod read_index;
pub mod reconfiguration;
mod replicas;
mod reported;
mod snapshot_agreement;
mod state_machine_safety;
mod storage_contract;

use super::{CheckName, Finding, Violation};
use replicas::{LeaderId, ReplicaSet};
use schism_trace::{Event, EventKind, HostId, Trace};
use tiny_sort::stable::sort_by_key;

pub use reported::{ReportOptions, check_reported};

/// A Raft property that is checked one event at a time.
trait Property {
    /// Returns the violation that `event` causes, if any, given the cluster state just before it.
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation>;
}

/// Checks all Raft invariants on a sorted trace, and returns at most one violation per property. Takes O(e log n) time
/// for `e` events and `n` log entries.
pub fn check(trace: &Trace) -> Vec<Violation> {
    let mut properties: Vec<Box<dyn Property>> = vec![
        Box::new(election_safety::ElectionSafety::default()),
        Box::new(log_matching::LogMatching::default()),
        Box::new(leader_completeness::LeaderCompleteness::default()),
        Box::new(state_machine_safety::StateMachineSafety::default()),
        Box::new(committed_immutable::CommittedImmutable::default()),
        Box::new(monotonic::Monotonic::default()),
        Box::new(commit_quorum::CommitQuorum::default()),
        Box::new(log_durability::LogDurability::default()),
        Box::new(exactly_once::ExactlyOnce::default()),
        Box::new(read_index::ReadIndex::default()),
        Box::new(snapshot_agreement::SnapshotAgreement::new(&trace.states)),
        Box::new(storage_contract::StorageContract),
    ];

    let mut cluster = ReplicaSet::default();
    let mut violations = Vec::new();
    for event in trace.events.iter().filter(|event| is_raft_event(&event.kind)) {
        // A property is dropped after its first violation.
        properties.retain_mut(|property| match property.observe(event, &cluster) {
            Some(violation) => {
                violations.push(violation);
                false
            }
            None => true,
        });
        cluster.apply(event);
    }

    let has_membership_violation = violations
        .iter()
        .any(|violation| violation.check == CheckName::Membership);
    if !has_membership_violation && let Some(violation) = effective_membership::check(trace) {
        violations.push(violation);
    }

    sort_by_key(&mut violations, |violation: &Violation| violation.check);
    violations
}

/// Returns `true` if any property uses this kind of event. Most events in a trace are messages, which no property uses.
fn is_raft_event(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Vote { .. }
            | EventKind::Append { .. }
            | EventKind::Truncate { .. }
            | EventKind::Purge { .. }
            | EventKind::Commit { .. }
            | EventKind::ApplyEntry { .. }
            | EventKind::SnapshotBuilt { .. }
            | EventKind::SnapshotInstalled { .. }
            | EventKind::Restored { .. }
            | EventKind::FoundLog { .. }
            | EventKind::SurvivingLog { .. }
            | EventKind::SurvivingState { .. }
            | EventKind::State { .. }
            | EventKind::Role { .. }
            | EventKind::Invoke { .. }
            | EventKind::LocalRead { .. }
            | EventKind::Acknowledge { .. }
            | EventKind::Members { .. }
            | EventKind::Misread { .. }
            | EventKind::Apply { .. }
            | EventKind::Wipe
            | EventKind::Crash
            | EventKind::Start
    )
}

/// Creates a violation that occurred at `event`.
fn violation(check: CheckName, event: &Event, nodes: &[HostId], terms: &[u64], finding: impl Finding) -> Violation {
    let mut violation = Violation::from_event(check, event, nodes, terms, finding);
    violation.certificate.is_latent = matches!(
        event.kind,
        EventKind::SurvivingLog { .. } | EventKind::SurvivingState { .. }
    );
    violation
}

#[cfg(test)]
mod testing {
    //! Helpers for building traces with one event per millisecond.

    use super::*;
    use schism_trace::time::ScenarioTime;
    use schism_trace::{HostSet, LogPosition};

    pub(crate) const NOBODY: u16 = 0;
    pub(crate) const N1: u16 = 1;
    pub(crate) const N2: u16 = 2;
    pub(crate) const N3: u16 = 3;
    pub(crate) const N4: u16 = 4;
    pub(crate) const N5: u16 = 5;
    pub(crate) const TERM_0: u64 = 0;
    pub(crate) const TERM_1: u64 = 1;
    pub(crate) const TERM_2: u64 = 2;
    pub(crate) const TERM_3: u64 = 3;

    /// Returns the ID of node `n`.
    pub(crate) fn n(n: u16) -> HostId {
        HostId(n)
    }

    /// Returns the position `index`, created by `leader` in `term`.
    pub(crate) fn at(term: u64, leader: u16, index: u64) -> LogPosition {
        LogPosition {
            term,
            leader: n(leader),
            index,
        }
    }

    /// Creates an event for a saved vote for a candidate.
    pub(crate) fn vote(term: u64, candidate: u16) -> EventKind {
        EventKind::Vote {
            term,
            candidate: n(candidate),
            committed: false,
        }
    }

    /// Creates an event for a saved vote for a leader that the node knows to be elected.
    pub(crate) fn committed_vote(term: u64, leader: u16) -> EventKind {
        EventKind::Vote {
            term,
            candidate: n(leader),
            committed: true,
        }
    }

    /// Creates an event for an installed snapshot that ends at `upto`.
    pub(crate) fn snapshot_installed(upto: LogPosition) -> EventKind {
        let upto = Some(upto);
        EventKind::SnapshotInstalled { upto, payload: 0 }
    }

    /// Creates an event for a built snapshot that ends at `upto`, and whose content is not offered for comparison.
    pub(crate) fn snapshot_built(upto: LogPosition) -> EventKind {
        let upto = Some(upto);
        EventKind::SnapshotBuilt { upto, payload: None }
    }

    /// Creates an event for a recovered log that ends at `last`.
    pub(crate) fn found_log(last: LogPosition) -> EventKind {
        let last = Some(last);
        EventKind::FoundLog { last }
    }

    /// Creates an event for an appended entry.
    pub(crate) fn append(at: LogPosition, payload: u64) -> EventKind {
        EventKind::Append {
            at,
            payload,
            command: None,
        }
    }

    /// Creates an event for an applied entry.
    pub(crate) fn apply(at: LogPosition, payload: u64) -> EventKind {
        EventKind::ApplyEntry {
            at,
            payload,
            command: None,
        }
    }

    /// Creates an event for the initial configuration, or for one that n1 appended in term 1.
    pub(crate) fn members(index: u64, voters: &[u16], joint: &[u16]) -> EventKind {
        let set = |nodes: &[u16]| nodes.iter().map(|node| n(*node)).collect();
        let at = if index == 0 { at(0, 0, 0) } else { at(1, 1, index) };
        EventKind::Members {
            at,
            voters: set(voters),
            joint: set(joint),
            learners: HostSet::EMPTY,
        }
    }

    /// Creates a trace from `(node, event kind)` pairs.
    pub(crate) fn trace(steps: &[(u16, EventKind)]) -> Trace {
        let timed = (1..).zip(steps).map(|(ms, (host, kind))| (ms, *host, *kind));
        crate::test_trace_in(ScenarioTime::from_millis, 5, timed)
    }

    /// Returns the checks that the events violate.
    pub(crate) fn violated(steps: &[(u16, EventKind)]) -> Vec<CheckName> {
        check(&trace(steps))
            .into_iter()
            .map(|violation| violation.check)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::testing::*;
    use super::*;

    #[test]
    fn trace_without_raft_events_has_no_violations() {
        assert!(check(&Trace::default()).is_empty());

        let restart = [(N1, EventKind::Start), (N1, EventKind::Crash), (N1, EventKind::Start)];
        assert_eq!(violated(&restart), []);
    }

    /// Covers two elections, replication, replacement of a conflicting suffix, a snapshot, a crash and a re-apply.
    #[test]
    fn correct_run_with_elections_and_crash_passes() {
        let first = at(TERM_1, N1, 1);
        let abandoned = at(TERM_1, N1, 2);
        let second = at(TERM_2, N2, 2);
        let third = at(TERM_2, N2, 3);
        let first_payload = 10;
        let abandoned_payload = 20;
        let second_payload = 21;
        let third_payload = 30;

        let steps = [
            // n1 is elected and commits the first entry on n1 and n2. n3 does not receive it.
            (N1, vote(TERM_1, N1)),
            (N2, vote(TERM_1, N1)),
            (N1, committed_vote(TERM_1, N1)),
            (N1, append(first, first_payload)),
            (N2, append(first, first_payload)),
            (N1, EventKind::Commit { upto: first }),
            (N1, apply(first, first_payload)),
            // n1 appends an entry locally and is partitioned.
            (N1, append(abandoned, abandoned_payload)),
            // n2 takes over, and commits another entry at that index on n2 and n3.
            (N2, vote(TERM_2, N2)),
            (N3, vote(TERM_2, N2)),
            (N2, committed_vote(TERM_2, N2)),
            (N3, append(first, first_payload)),
            (N2, append(second, second_payload)),
            (N3, append(second, second_payload)),
            (N3, committed_vote(TERM_2, N2)),
            (N2, EventKind::Commit { upto: second }),
            // n1 rejoins, and its conflicting suffix is replaced.
            (N1, committed_vote(TERM_2, N2)),
            (N1, EventKind::Truncate { from: abandoned.index }),
            (N1, append(second, second_payload)),
            // Every node applies the log up to the second entry.
            (N1, EventKind::Commit { upto: second }),
            (N1, apply(second, second_payload)),
            (N2, apply(first, first_payload)),
            (N2, EventKind::Commit { upto: second }),
            (N2, apply(second, second_payload)),
            (N3, apply(first, first_payload)),
            (N3, EventKind::Commit { upto: second }),
            (N3, apply(second, second_payload)),
            // n2 takes a snapshot, purges its log, crashes, and reapplies the entry after the snapshot.
            (N2, snapshot_built(first)),
            (N2, EventKind::Purge { upto: first }),
            (N2, EventKind::Crash),
            (N2, EventKind::Start),
            (N2, apply(second, second_payload)),
            // n2 resumes as the same leader.
            (N1, append(third, third_payload)),
            (N2, append(third, third_payload)),
            (N3, append(third, third_payload)),
            (N2, EventKind::Commit { upto: third }),
            (N2, apply(third, third_payload)),
        ];

        assert_eq!(violated(&steps), []);
    }

    #[test]
    fn latent_violations_are_marked() {
        let saved_vote = (N1, vote(TERM_2, N2));
        let saved_entry = (N1, append(at(TERM_1, N1, 1), 1));

        // A loss is latent if it would happen only in a power loss.
        let would_lose_both = EventKind::SurvivingLog {
            term: 1,
            candidate: n(1),
            last: None,
        };
        let lost_entry = EventKind::FoundLog { last: None };
        let lost_vote = vote(TERM_1, N1);

        for (loss, is_latent) in [(would_lose_both, true), (lost_entry, false), (lost_vote, false)] {
            let violations = check(&trace(&[saved_vote, saved_entry, (N1, loss)]));
            assert!(!violations.is_empty());
            assert!(
                violations
                    .iter()
                    .all(|violation| violation.certificate.is_latent == is_latent),
                "{violations:?}"
            );
        }
    }

    #[test]
    fn applied_entries_and_votes_are_checked_without_appends() {
        let position = at(TERM_0, NOBODY, 1);
        let apply_entry = apply(position, 10);
        let apply_other_payload = apply(position, 11);
        assert_eq!(violated(&[(N1, apply_entry), (N2, apply_entry)]), []);

        let divergence_then_lower_vote = [
            (N1, apply_entry),
            (N2, apply_other_payload),
            (N1, vote(TERM_2, N1)),
            (N1, vote(TERM_1, N2)),
        ];
        assert_eq!(
            violated(&divergence_then_lower_vote),
            [
                CheckName::StateMachineSafety,
                CheckName::CommittedImmutable,
                CheckName::Monotonic
            ]
        );
    }
}
