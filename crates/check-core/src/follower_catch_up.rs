//! Catch-up check: in an idle, fault-free cluster, every member applies all committed entries within a bounded time.
//!
//! A leader must send a lagging follower its missing entries even if no new entry is ever proposed (Raft paper, section
//! 5.3: the leader retries indefinitely). A buggy leader might send them only when a new entry arrives. The final
//! writes of a run supply such an entry, so the final replica states cannot reveal this bug. This check therefore
//! examines the idle period before those writes.

use super::{Certificate, CheckName, Finding, Seconds, Violation, members_at};
use crate::history::History;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::collections::BTreeMap;
use std::time::Duration;

/// Parameters of the catch-up check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CatchUpParams {
    /// The time by which the last fault had ended and all nodes were up.
    pub last_fault_end: ScenarioTime,
    /// The time allowed for a member to catch up: ten times the maximum election timeout.
    pub limit: Duration,
    /// Whether the property is required, which is the case if every fault ends.
    pub required: bool,
    /// The nodes that rightly refuse to run.
    pub excused: HostSet,
}

/// Returns a violation if a member is still behind after the time limit.
///
/// Returns `None` if the nodes do not replicate a log or the run has no sufficiently long idle period.
pub fn check(history: &History, trace: &Trace, params: &CatchUpParams) -> Option<Violation> {
    if !params.required {
        return None;
    }

    let from = first_idle_period(history, trace, params)?;
    let until = from + params.limit;
    let committed = ReplicationProgress::at(trace, from).committed?;
    let ReplicationProgress { applied, .. } = ReplicationProgress::at(trace, until);

    let mut members = members_at(trace, until).filter(|node| !params.excused.contains(*node));
    let node = members.find(|node| applied.get(node).is_none_or(|at| *at < committed))?;

    let finding = LaggingMember {
        node,
        applied: applied.get(&node).copied(),
        until: Seconds(until),
        committed,
        since: Seconds(from),
    };
    let certificate = Certificate {
        finding: finding.into(),
        nodes: vec![node],
        at: Some(until),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::CatchUp,
        certificate,
    })
}

/// Returns the start of the first idle period that lasts at least `limit`.
pub fn first_idle_period(history: &History, trace: &Trace, params: &CatchUpParams) -> Option<ScenarioTime> {
    let mut operations: Vec<(ScenarioTime, ScenarioTime)> = history
        .operations
        .iter()
        .map(|operation| (operation.start, operation.end))
        .collect();
    operations.sort_unstable();

    // The end of the trace closes the last idle period.
    let trace_end = trace.events.last()?.time;
    let mut busy_until = params.last_fault_end;
    for (start, end) in operations.into_iter().chain([(trace_end, trace_end)]) {
        // An operation that never completes keeps the cluster busy forever.
        if start >= busy_until + params.limit {
            return Some(busy_until);
        }
        busy_until = busy_until.max(end);
    }
    None
}

/// The replication progress of the cluster at a point in time.
#[derive(Default)]
struct ReplicationProgress {
    /// The highest index that any node knows to be committed.
    committed: Option<u64>,
    /// The last index that each node applied.
    applied: BTreeMap<HostId, u64>,
}

impl ReplicationProgress {
    fn at(trace: &Trace, instant: ScenarioTime) -> ReplicationProgress {
        let mut progress = ReplicationProgress::default();
        for event in trace.events.iter().take_while(|event| event.time <= instant) {
            match event.kind {
                EventKind::Commit { upto } => progress.committed = progress.committed.max(Some(upto.index)),
                EventKind::ApplyEntry { at, .. } => {
                    progress.applied.insert(event.host, at.index);
                }
                EventKind::SnapshotInstalled { upto, .. } | EventKind::Restored { upto } => {
                    match upto {
                        Some(upto) => progress.applied.insert(event.host, upto.index),
                        None => progress.applied.remove(&event.host),
                    };
                }
                _ => {}
            }
        }
        progress
    }
}

/// A member that stayed behind throughout an idle period.
#[derive(Debug, thiserror::Error)]
#[error(
    "{node} did not catch up: it had applied {} at {until}, although index {committed} was committed by {since} \
     and there were no requests or faults in between",
    .applied.map_or("nothing".to_owned(), |index| format!("index {index}"))
)]
struct LaggingMember {
    node: HostId,
    applied: Option<u64>,
    until: Seconds,
    committed: u64,
    since: Seconds,
}

impl Finding for LaggingMember {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Operation, OperationStatus};
    use schism_trace::kv::{Key, Op};
    use schism_trace::{HostSet, LogPosition};

    const PARAMS: CatchUpParams = CatchUpParams {
        last_fault_end: ScenarioTime::from_nanos(100),
        limit: Duration::from_nanos(50),
        required: true,
        excused: HostSet::EMPTY,
    };

    /// The start time, in nanoseconds, that marks an operation as never completing.
    const NEVER_ENDS: u64 = 101;

    fn at(index: u64) -> LogPosition {
        LogPosition {
            term: 1,
            leader: HostId(1),
            index,
        }
    }

    /// Checks three nodes. Entry 2 is committed at time 90 and applied by n1 and n2. Clients send requests at
    /// `request_times`.
    fn certificate(
        extra_events: &[(u64, u16, EventKind)],
        request_times: &[u64],
        params: &CatchUpParams,
    ) -> Option<Certificate> {
        let mut steps = vec![
            (80, 3, apply(1)),
            (90, 1, EventKind::Commit { upto: at(2) }),
            (91, 1, apply(2)),
            (92, 2, apply(2)),
        ];
        steps.extend_from_slice(extra_events);
        steps.push((400, 1, EventKind::Final { state: 1 }));
        steps.sort_by_key(|(time, ..)| *time);
        let trace = crate::test_trace(3, steps);

        let operation = |&nanos: &u64| {
            let start = ScenarioTime::from_nanos(nanos);
            let end = if nanos == NEVER_ENDS {
                ScenarioTime::NEVER
            } else {
                start + Duration::from_nanos(5)
            };
            Operation::new(0, Op::Get { key: Key(1) }, start..end, OperationStatus::Info)
        };
        let operations = request_times.iter().map(operation).collect();

        check(&History { operations }, &trace, params).map(|violation| violation.certificate)
    }

    /// Returns the nodes that are behind.
    fn lagging_nodes(
        extra_events: &[(u64, u16, EventKind)],
        request_times: &[u64],
        params: &CatchUpParams,
    ) -> Option<Vec<HostId>> {
        certificate(extra_events, request_times, params).map(|certificate| certificate.nodes)
    }

    fn apply(index: u64) -> EventKind {
        EventKind::ApplyEntry {
            at: at(index),
            payload: 0,
            command: None,
        }
    }

    #[test]
    fn member_lagging_in_idle_cluster_is_reported() {
        let behind = Some(vec![HostId(3)]);
        assert_eq!(lagging_nodes(&[], &[], &PARAMS), behind);
        assert_eq!(
            lagging_nodes(&[], &[120, 200], &PARAMS),
            behind,
            "the idle period after the first request should be checked"
        );
        assert_eq!(
            lagging_nodes(&[(160, 3, apply(2))], &[], &PARAMS),
            behind,
            "the member caught up after the limit"
        );

        let restarted = [(110, 2, EventKind::Restored { upto: Some(at(1)) }), (111, 3, apply(2))];
        assert_eq!(
            lagging_nodes(&restarted, &[], &PARAMS),
            Some(vec![HostId(2)]),
            "a restart may lose applied state"
        );

        let Certificate { finding, at, .. } = certificate(&[], &[], &PARAMS).unwrap();
        let explanation = finding.to_string();
        assert!(
            explanation.starts_with("n3 did not catch up: it had applied index 1 at"),
            "{explanation}"
        );
        assert!(explanation.contains("although index 2"), "{explanation}");
        assert_eq!(at, Some(PARAMS.last_fault_end + PARAMS.limit));
    }

    #[test]
    fn no_violation_if_member_catches_up_or_cluster_is_never_idle() {
        assert_eq!(lagging_nodes(&[(140, 3, apply(2))], &[], &PARAMS), None);

        let installed = EventKind::SnapshotInstalled {
            upto: Some(at(2)),
            payload: 0,
        };
        assert_eq!(lagging_nodes(&[(140, 3, installed)], &[], &PARAMS), None);

        let continuous: Vec<u64> = (100..400).step_by(40).collect();
        assert_eq!(
            lagging_nodes(&[], &continuous, &PARAMS),
            None,
            "the cluster is never idle for long enough"
        );

        let optional = CatchUpParams {
            required: false,
            ..PARAMS
        };
        assert_eq!(lagging_nodes(&[], &[], &optional), None);

        assert_eq!(
            lagging_nodes(&[], &[NEVER_ENDS], &PARAMS),
            None,
            "a pending operation may still take effect"
        );
    }

    #[test]
    fn removed_node_need_not_catch_up() {
        let two = HostSet::singleton(HostId(1)).union(HostSet::singleton(HostId(2)));
        let members = |index, voters| EventKind::Members {
            at: at(index),
            voters,
            joint: HostSet::default(),
            learners: HostSet::default(),
        };
        assert_eq!(lagging_nodes(&[(70, 1, members(2, two))], &[], &PARAMS), None);

        // A node may learn of the older configuration after the newer one.
        let three = two.union(HostSet::singleton(HostId(3)));
        assert_eq!(
            lagging_nodes(&[(70, 1, members(2, two)), (75, 2, members(1, three))], &[], &PARAMS),
            None
        );
        assert_eq!(
            lagging_nodes(&[(70, 1, members(1, two)), (75, 1, members(2, three))], &[], &PARAMS),
            Some(vec![HostId(3)])
        );
    }
}
