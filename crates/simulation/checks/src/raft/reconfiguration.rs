//! The rules that keep a cluster available while its members change (Raft dissertation, section 4.2).
//!
//! A correct Raft may omit them, so they are checked only if a scenario asks for them. Other faults can have the same
//! effects as their absence, so leaders and replication are examined only before the first such fault.

use super::violation;
use crate::leader_tenures::{LeaderTenure, tenures};
use crate::{Certificate, CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, LogPosition, Trace};
use std::ops::Range;
use std::time::Duration;

/// Parameters of the check.
#[derive(Debug, Clone, Copy)]
pub struct ReconfigurationParams {
    /// The time in which a healthy cluster completes a change and elects a leader.
    pub settle: Duration,
    /// The start of the first fault that is not a membership change, or else the end of the run.
    pub healthy_until: ScenarioTime,
}

/// The result of the check.
#[derive(Debug, Clone, PartialEq)]
pub struct ReconfigurationReport {
    /// The number of new configurations that stayed in effect for long enough to be examined.
    pub settled_changes: usize,
    /// The violation, if there is one.
    pub violation: Option<Violation>,
}

/// A configuration, and the event in which it first appears.
struct NewConfiguration<'a> {
    event: &'a Event,
    voters: HostSet,
    members: HostSet,
}

/// Checks the membership changes in a sorted trace. Examines none if the nodes report no roles.
pub fn check(trace: &Trace, params: &ReconfigurationParams) -> ReconfigurationReport {
    let has_roles = trace
        .events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Role { .. }));
    if !has_roles {
        return ReconfigurationReport {
            settled_changes: 0,
            violation: None,
        };
    }

    let configurations = list_configurations(trace);
    let leaders = tenures(trace);
    let mut settled_changes = 0;
    let mut violation = None;

    // The initial configuration is not a change.
    for (position, configuration) in configurations.iter().enumerate().skip(1) {
        let replaced_at = configurations
            .get(position + 1)
            .map_or(ScenarioTime::NEVER, |next| next.event.time);
        let settled_from = configuration.event.time + params.settle;
        let settled = settled_from..replaced_at.min(params.healthy_until);
        if settled.is_empty() {
            continue;
        }

        settled_changes += 1;
        violation = violation
            .or_else(|| check_leader(&leaders, configuration, &settled))
            .or_else(|| check_replication(trace, configuration, &settled, params.settle));
    }

    let violation = violation.or_else(|| check_promotions(trace, &configurations));
    ReconfigurationReport {
        settled_changes,
        violation,
    }
}

/// Returns the successive configurations. One counts only if its log position is higher than all before it.
fn list_configurations(trace: &Trace) -> Vec<NewConfiguration<'_>> {
    let mut configurations = Vec::new();
    let mut latest: Option<LogPosition> = None;

    for event in &trace.events {
        if let EventKind::Members {
            at,
            voters,
            joint,
            learners,
        } = event.kind
            && latest.is_none_or(|latest| latest < at)
        {
            latest = Some(at);
            let voters = voters.union(joint);
            configurations.push(NewConfiguration {
                event,
                voters,
                members: voters.union(learners),
            });
        }
    }
    configurations
}

/// Checks that one member leads throughout `settled`.
fn check_leader(
    leaders: &[LeaderTenure],
    configuration: &NewConfiguration,
    settled: &Range<ScenarioTime>,
) -> Option<Violation> {
    let is_current = |tenure: &&LeaderTenure| (tenure.from..tenure.until).contains(&settled.start);
    let Some(leader) = leaders.iter().find(is_current) else {
        return Some(configuration.violation(settled.start, &[], Disruption::NoLeader));
    };

    let node = leader.node;
    if !configuration.members.contains(node) {
        let problem = Disruption::RemovedLeader { node };
        return Some(configuration.violation(settled.start, &[node], problem));
    }
    if leader.until < settled.end {
        let problem = Disruption::DeposedLeader { node };
        return Some(configuration.violation(leader.until, &[node], problem));
    }
    None
}

/// Checks that every member stores an entry within `limit` of the first append in `settled`.
fn check_replication(
    trace: &Trace,
    configuration: &NewConfiguration,
    settled: &Range<ScenarioTime>,
    limit: Duration,
) -> Option<Violation> {
    let (first, index) = stored_indices(trace).find(|(event, _)| settled.contains(&event.time))?;
    let deadline = first.time + limit;
    if deadline > settled.end {
        return None;
    }

    let node = configuration
        .members
        .iter()
        .find(|node| last_stored_index(trace, *node, deadline) < index)?;

    let problem = Disruption::LaggingMember {
        node,
        index,
        holder: first.host,
        time: Seconds(first.time),
    };
    Some(configuration.violation(deadline, &[node, first.host], problem))
}

/// Checks that a node becomes a voter only once it has the entries that were committed before it joined.
fn check_promotions(trace: &Trace, configurations: &[NewConfiguration]) -> Option<Violation> {
    let mut commit_index_at_join = LiteMap::new_vec();

    for (old, new) in configurations.iter().zip(configurations.iter().skip(1)) {
        let now = new.event.time;
        for node in new.members.difference(old.members).iter() {
            commit_index_at_join.insert(node, commit_index(trace, now));
        }

        for node in new.voters.difference(old.voters).iter() {
            let Some(required) = commit_index_at_join.remove(&node) else {
                continue;
            };
            let stored = last_stored_index(trace, node, now);
            if stored < required {
                let finding = ReconfigurationViolation::EarlyPromotion {
                    node,
                    time: Seconds(now),
                    stored,
                    missed: required,
                };
                return Some(violation(
                    CheckName::Reconfiguration,
                    new.event,
                    &[node, new.event.host],
                    &[],
                    finding,
                ));
            }
        }
    }
    None
}

/// Returns each event that extends a log, with the new last index.
fn stored_indices(trace: &Trace) -> impl Iterator<Item = (&Event, u64)> {
    trace.events.iter().filter_map(|event| match event.kind {
        EventKind::Append { at, .. } | EventKind::SnapshotInstalled { upto: Some(at), .. } => Some((event, at.index)),
        _ => None,
    })
}

fn last_stored_index(trace: &Trace, node: HostId, time: ScenarioTime) -> u64 {
    let stored = stored_indices(trace).filter(|(event, _)| event.host == node && event.time <= time);
    stored.map(|(_, index)| index).max().unwrap_or(0)
}

/// Returns the highest index that any node committed before `time`.
fn commit_index(trace: &Trace, time: ScenarioTime) -> u64 {
    let commits = trace.events.iter().filter_map(|event| match event.kind {
        EventKind::Commit { upto } if event.time < time => Some(upto.index),
        _ => None,
    });
    commits.max().unwrap_or(0)
}

impl NewConfiguration<'_> {
    fn violation(&self, time: ScenarioTime, nodes: &[HostId], problem: Disruption) -> Violation {
        let finding = ReconfigurationViolation::Unsettled {
            members: self.members,
            since: Seconds(self.event.time),
            time: Seconds(time),
            problem,
        };
        let certificate = Certificate {
            finding: finding.into(),
            nodes: nodes.to_vec(),
            at: Some(time),
            ..Certificate::default()
        };
        Violation {
            check: CheckName::Reconfiguration,
            certificate,
        }
    }
}

/// A membership change that put availability at risk.
#[derive(Debug, thiserror::Error)]
enum ReconfigurationViolation {
    #[error(
        "{node} became a voter at {time} with entries up to index {stored}, although index {missed} was committed \
         before it joined (section 4.2.1)"
    )]
    EarlyPromotion {
        node: HostId,
        time: Seconds,
        stored: u64,
        missed: u64,
    },
    #[error("the members were {members} from {since}, but at {time}, {problem}")]
    Unsettled {
        members: HostSet,
        since: Seconds,
        time: Seconds,
        problem: Disruption,
    },
}

impl Finding for ReconfigurationViolation {}

/// A problem that remained after a configuration should have settled.
#[derive(Debug, thiserror::Error)]
enum Disruption {
    #[error("the cluster had no leader (section 4.2.3)")]
    NoLeader,
    #[error("{node} had not stepped down (section 4.2.2)")]
    RemovedLeader { node: HostId },
    #[error("{node} was deposed without a fault (section 4.2.3)")]
    DeposedLeader { node: HostId },
    #[error("{node} still lacked index {index}, which {holder} had at {time} (section 4.2.1)")]
    LaggingMember {
        node: HostId,
        index: u64,
        holder: HostId,
        time: Seconds,
    },
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{KeyScope, Role};

    type Step = (u64, u16, EventKind);

    const PARAMS: ReconfigurationParams = ReconfigurationParams {
        settle: Duration::from_nanos(10),
        healthy_until: ScenarioTime::from_nanos(100),
    };

    fn position(index: u64) -> LogPosition {
        LogPosition {
            term: 1,
            leader: HostId(1),
            index,
        }
    }

    fn voters(index: u64, nodes: &[u16]) -> EventKind {
        let voters = nodes.iter().copied().map(HostId).collect();
        EventKind::Members {
            at: position(index),
            voters,
            joint: HostSet::EMPTY,
            learners: HostSet::EMPTY,
        }
    }

    fn role(role: Role) -> EventKind {
        EventKind::Role {
            role,
            scope: KeyScope::All,
            term: 1,
        }
    }

    fn append(index: u64) -> EventKind {
        EventKind::Append {
            at: position(index),
            payload: 0,
            command: None,
        }
    }

    /// Checks a run in which n1 removes n3 at time 10, and `steps` follow. A fault starts at time 100.
    fn problem_after(steps: &[Step]) -> Option<String> {
        let start = [
            (0, 1, voters(0, &[1, 2, 3])),
            (1, 1, role(Role::Leader)),
            (10, 1, voters(1, &[1, 2])),
        ];
        let end = [(200, 1, EventKind::Final { state: 0 })];
        let trace = crate::test_trace(3, [&start, steps, &end].concat());

        let report = check(&trace, &PARAMS);
        assert!(report.settled_changes > 0);
        report.violation.map(|violation| violation.certificate.to_string())
    }

    #[test]
    fn removed_leader_must_step_down() {
        let removal = (30, 1, voters(2, &[2]));
        assert!(problem_after(&[removal]).unwrap().contains("n1 had not stepped down"));

        let step_down = (31, 1, role(Role::Follower));
        assert!(problem_after(&[removal, step_down]).unwrap().contains("no leader"));
        assert_eq!(problem_after(&[removal, step_down, (39, 2, role(Role::Leader))]), None);
    }

    #[test]
    fn cluster_that_reports_no_roles_is_not_examined() {
        let trace = crate::test_trace(3, vec![(0, 1, voters(0, &[1, 2, 3])), (10, 1, voters(1, &[1, 2]))]);
        let report = check(&trace, &PARAMS);
        assert_eq!(
            report,
            ReconfigurationReport {
                settled_changes: 0,
                violation: None
            }
        );
    }

    #[test]
    fn only_a_fault_may_depose_the_leader() {
        assert!(
            problem_after(&[(99, 1, role(Role::Follower))])
                .unwrap()
                .contains("n1 was deposed")
        );
        assert_eq!(problem_after(&[(100, 1, role(Role::Follower))]), None);
    }

    #[test]
    fn every_member_must_receive_entries() {
        assert!(
            problem_after(&[(30, 1, append(2))])
                .unwrap()
                .contains("n2 still lacked index 2")
        );
        assert_eq!(problem_after(&[(30, 1, append(2)), (35, 2, append(2))]), None);
    }

    #[test]
    fn new_voter_must_have_caught_up() {
        let commit = (110, 1, EventKind::Commit { upto: position(5) });
        let promotion = (130, 1, voters(6, &[1, 2, 3]));
        assert!(
            problem_after(&[commit, (120, 3, append(4)), promotion])
                .unwrap()
                .contains("n3 became a voter")
        );
        assert_eq!(problem_after(&[commit, (120, 3, append(5)), promotion]), None);
    }
}
