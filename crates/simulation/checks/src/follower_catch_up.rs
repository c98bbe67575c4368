//! Catch-up check: in an idle, fault-free cluster, every member applies all committed entries within a bounded time.
//!
//! A leader must send a lagging follower its missing entries even if no new entry is ever proposed (Raft paper, section
//! 5.3: the leader retries indefinitely). A buggy leader might send them only when a new entry arrives. The final
//! writes of a run supply such an entry, so the final replica states cannot reveal this bug. This check therefore
//! examines the idle period before those writes.

use super::{Certificate, CheckName, Finding, Seconds, Violation, members_at};
use crate::history::History;
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::time::Duration;
use tiny_sort::stable::sort;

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
    let has_caught_up = |node: &HostId| applied.get(node).is_some_and(|index| *index >= committed);
    let node = members.find(|node| !has_caught_up(node))?;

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
    sort(&mut operations);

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
    applied: LiteMap<HostId, u64>,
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
    use crate::test_steps::{N1, N2, N3, at_ns};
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

    fn entry(index: u64) -> LogPosition {
        LogPosition {
            term: 1,
            leader: N1,
            index,
        }
    }

    /// Checks three nodes. Entry 2 is committed at time 90 and applied by n1 and n2. Clients send requests at
    /// `request_times`. Each takes 5 ns, except for one sent at [`NEVER_ENDS`].
    fn certificate(
        extra_events: &[(u64, u16, EventKind)],
        request_times: &[u64],
        params: &CatchUpParams,
    ) -> Option<Certificate> {
        let mut steps = vec![
            at_ns(80, N3, apply(1)),
            at_ns(90, N1, EventKind::Commit { upto: entry(2) }),
            at_ns(91, N1, apply(2)),
            at_ns(92, N2, apply(2)),
        ];
        steps.extend_from_slice(extra_events);
        steps.push(at_ns(400, N1, EventKind::Final { state: 1 }));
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
            at: entry(index),
            payload: 0,
            command: None,
        }
    }

    /// In the base trace, entry 2 is committed, and only n3 has not applied it. The limit expires at 150 ns.
    #[test]
    fn member_lagging_in_idle_cluster_is_reported() {
        let behind = Some(vec![N3]);
        assert_eq!(lagging_nodes(&[], &[], &PARAMS), behind);

        let request_times = [120, 200];
        assert_eq!(
            lagging_nodes(&[], &request_times, &PARAMS),
            behind,
            "the idle period after the first request should be checked"
        );

        assert_eq!(
            lagging_nodes(&[at_ns(160, N3, apply(2))], &[], &PARAMS),
            behind,
            "the member caught up after the limit"
        );

        let restarted = [
            at_ns(110, N2, EventKind::Restored { upto: Some(entry(1)) }),
            at_ns(111, N3, apply(2)),
        ];
        assert_eq!(
            lagging_nodes(&restarted, &[], &PARAMS),
            Some(vec![N2]),
            "a restart may lose applied state"
        );
    }

    #[test]
    fn certificate_names_applied_and_committed_index() {
        let Certificate { finding, at, .. } = certificate(&[], &[], &PARAMS).unwrap();
        let explanation = finding.to_string();
        assert!(
            explanation.starts_with("n3 did not catch up: it had applied index 1 at"),
            "{explanation}"
        );
        assert!(explanation.contains("although index 2"), "{explanation}");
        assert_eq!(at, Some(PARAMS.last_fault_end + PARAMS.limit));
    }

    /// In the base trace, entry 2 is committed, and only n3 has not applied it. The limit expires at 150 ns.
    #[test]
    fn no_violation_if_member_catches_up() {
        assert_eq!(lagging_nodes(&[at_ns(140, N3, apply(2))], &[], &PARAMS), None);

        let installed = EventKind::SnapshotInstalled {
            upto: Some(entry(2)),
            payload: 0,
        };
        assert_eq!(lagging_nodes(&[at_ns(140, N3, installed)], &[], &PARAMS), None);
    }

    #[test]
    fn lag_is_allowed_if_cluster_is_never_idle_or_check_is_optional() {
        // The requests are 40 ns apart, and the limit is 50 ns.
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

    /// In the base trace, n3 never applies the committed entry. That is a violation only while n3 is a member.
    #[test]
    fn removed_node_need_not_catch_up() {
        let without_n3: HostSet = [N1, N2].into_iter().collect();
        let with_n3: HostSet = [N1, N2, N3].into_iter().collect();
        let members = |position, voters| EventKind::Members {
            at: position,
            voters,
            joint: HostSet::default(),
            learners: HostSet::default(),
        };
        let lagging_after = |events: &[_]| lagging_nodes(events, &[], &PARAMS);

        let removal = at_ns(70, N1, members(entry(2), without_n3));
        assert_eq!(lagging_after(&[removal]), None);

        // A node may learn of the older configuration after the newer one.
        let older_configuration = at_ns(75, N2, members(entry(1), with_n3));
        assert_eq!(lagging_after(&[removal, older_configuration]), None);

        let removed_and_added_again = [
            at_ns(70, N1, members(entry(1), without_n3)),
            at_ns(75, N1, members(entry(2), with_n3)),
        ];
        assert_eq!(lagging_after(&removed_and_added_again), Some(vec![N3]));
    }
}
