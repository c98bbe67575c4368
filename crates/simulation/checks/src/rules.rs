//! The rule that each check enforces, and the order in which violations are reported.

use crate::CheckName::{self, *};
use crate::Violation;
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use tiny_sort::stable::sort_by_key;

/// The kinds of violation, from the one that says most about its cause to the one that says least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Specificity {
    /// A node broke an invariant or an assertion.
    Invariant,
    SplitBrain,
    LostWrite,
    /// The history has no valid explanation.
    History,
    /// The known cause of a lack of progress.
    Obstruction,
    /// Certain nodes did not make progress.
    Progress,
    /// Clients were not served.
    Unavailability,
}

/// Groups `violations` by check, and moves the check that is closest to their cause to the front.
///
/// A broken invariant explains what the clients saw, and a wrong result says more than a missing one. Of two similar
/// checks, the one that failed first comes first, because the other is usually its consequence.
pub fn sort_most_specific_first(violations: &mut [Violation]) {
    // The first violation of each check determines its rank.
    let mut ranks = LiteMap::new_vec();
    for (position, Violation { check, certificate }) in violations.iter().enumerate() {
        let specificity = if certificate.finding.explains_lack_of_progress() {
            Specificity::Obstruction
        } else {
            check.specificity()
        };
        let time = certificate.at.unwrap_or(ScenarioTime::NEVER);
        ranks.entry(*check).or_insert((specificity, time, position));
    }

    sort_by_key(violations, |violation| ranks[&violation.check]);
}

impl CheckName {
    fn specificity(self) -> Specificity {
        match self {
            ElectionSafety | LogMatching | LeaderCompleteness | StateMachineSafety | CommittedImmutable | Monotonic
            | CommitQuorum | LogDurability | ExactlyOnce | ReadIndex | SnapshotAgreement | StorageContract
            | Membership | ReportedState | LeaseExclusivity | VersionQuorum | Panic | Assertion | ValidResponse
            | Determinism => Specificity::Invariant,
            SplitBrain => Specificity::SplitBrain,
            LostWrite => Specificity::LostWrite,
            Linearizability | Service => Specificity::History,
            Reconfiguration | CatchUp | Convergence => Specificity::Progress,
            Liveness | ConnectedMajority | FaultCoverage => Specificity::Unavailability,
        }
    }

    /// Returns the rule that a violation of this check has broken, with its source if it has one.
    ///
    /// The Raft paper is Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm (Extended
    /// Version)", and the dissertation is Ongaro, "Consensus: Bridging Theory and Practice", both of 2014.
    pub fn rule(self) -> &'static str {
        match self {
            Linearizability => {
                "Each operation takes effect at one instant between its request and its response, and a refused one \
                 never does (Herlihy and Wing 1990; Raft paper, section 8)."
            }
            LostWrite => {
                "An acknowledged write stays in effect until a later write replaces it (Raft paper, sections 5.3 \
                 and 8)."
            }
            SplitBrain => {
                "Two nodes that act as leader at the same time never both acknowledge writes without knowing of \
                 each other's (Raft paper, sections 5.2 and 5.3)."
            }
            Liveness => {
                "Once a majority runs and can communicate, every client is served (Raft paper, sections 2 and 5.6)."
            }
            Convergence => {
                "Once the faults have ended, all replicas reach the same state (Raft paper, sections 2 and 5.3)."
            }
            ElectionSafety => {
                "A node leads only after a majority has saved a vote for it, and only until it accepts a later \
                 leader (Raft paper, section 5.2)."
            }
            LogMatching => {
                "Logs that share an entry are identical up to it. A follower accepts entries only after a matching \
                 one, and deletes those that conflict (Raft paper, sections 5.3 and 7)."
            }
            LeaderCompleteness => {
                "A leader has every committed entry. A node votes only for a candidate whose last entry has a later \
                 term than its own, or the same term and at least the same index (Raft paper, section 5.4.1)."
            }
            StateMachineSafety => {
                "All nodes apply the same committed entries, in order, and so reach the same states (Raft paper, \
                 sections 2 and 5.4.3)."
            }
            CommittedImmutable => {
                "A committed entry is never deleted or replaced, and a node applies only committed entries (Raft \
                 paper, sections 5.3 and 5.4)."
            }
            Monotonic => {
                "A node makes its term and vote durable before it responds. Its term, commit index and applied \
                 index never decrease (Raft paper, figure 2)."
            }
            CommitQuorum => {
                "A leader commits an entry only when it, or a later one, is of the leader's own term and is durable \
                 on a majority of each set of voters (Raft paper, sections 5.3, 5.4.2 and 6)."
            }
            LogDurability => {
                "A node makes each change of its log or snapshot durable before it responds, and finds it after a \
                 restart (Raft paper, figure 2 and section 7)."
            }
            ExactlyOnce => {
                "A command takes effect once, however often its client retries it (Raft paper, section 8; \
                 dissertation, section 6.3)."
            }
            ReadIndex => {
                "Before it serves a read, a leader commits an entry of its own term, has a majority confirm that it \
                 still leads, and applies what was committed (Raft paper, section 8; dissertation, section 6.4)."
            }
            LeaseExclusivity => "A lease has at most one holder at a time (Gray and Cheriton 1989).",
            SnapshotAgreement => {
                "The same entries lead to the same state, including the sessions and the membership, in memory, on \
                 disk and in a snapshot (Raft paper, sections 2 and 7)."
            }
            Panic => "A process does not panic, crash or exit, unless a fault explains it.",
            Service => "The responses of a service conform to its model.",
            CatchUp => "A leader retries until every member has all committed entries (Raft paper, section 5.3).",
            StorageContract => {
                "Storage returns the vote, log and membership that were written to it (Raft paper, figure 2 and \
                 section 7)."
            }
            VersionQuorum => {
                "A version is durable on a majority before a client sees it (Attiya, Bar-Noy and Dolev 1995)."
            }
            ConnectedMajority => {
                "A majority that stays connected serves the clients that can reach it (Raft paper, sections 2 and \
                 5.2)."
            }
            Assertion => "The assertions of the test and of the system hold.",
            ReportedState => {
                "A node reports its Raft state, and responds to a write only after its entry is committed (Raft \
                 paper, section 5.3)."
            }
            ValidResponse => "A response is well formed, and holds only values that clients write.",
            FaultCoverage => "The faults take effect where clients can observe them.",
            Determinism => "A node responds to the same events in the same way.",
            Membership => {
                "A node uses the latest configuration in its log or snapshot, only voters campaign, and a leader \
                 makes one change at a time, with overlapping majorities (Raft paper, section 6; dissertation, \
                 chapter 4)."
            }
            Reconfiguration => {
                "A new node catches up before it votes, a removed leader steps down, and a removed node does not \
                 depose the leader (Raft paper, section 6; dissertation, section 4.2)."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Certificate;

    #[test]
    fn earliest_invariant_precedes_its_consequences() {
        let failed_at_ns = |check, time_ns| Violation {
            check,
            certificate: Certificate {
                at: Some(ScenarioTime::from_nanos(time_ns)),
                ..Certificate::default()
            },
        };
        let mut violations = [
            failed_at_ns(Liveness, 1),
            failed_at_ns(Linearizability, 2),
            failed_at_ns(LostWrite, 3),
            failed_at_ns(Panic, 9),
            failed_at_ns(LeaderCompleteness, 8),
            failed_at_ns(SplitBrain, 4),
        ];

        sort_most_specific_first(&mut violations);

        // The two invariants come first, in order of time. The others follow from the most specific to the least.
        let expected = [
            LeaderCompleteness,
            Panic,
            SplitBrain,
            LostWrite,
            Linearizability,
            Liveness,
        ];
        assert_eq!(violations.map(|violation| violation.check), expected);
    }
}
