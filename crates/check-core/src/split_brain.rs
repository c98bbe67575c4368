//! Split-brain check: two nodes acknowledged conflicting operations while both acted as leader.
//!
//! The check runs only on keys that failed the linearizability check. It reports a violation only if it finds a
//! certificate, which consists of two acknowledged writes to the key such that:
//!
//! * The writes were acknowledged by two nodes that were leader of the same scope during overlapping periods.
//! * Neither node had applied the other's write when it acknowledged its own.
//!
//! Third-party nodes do not record what they apply. For them, the second condition is replaced by a stronger one: no
//! chain of messages could have informed either node of the other's write in time (see the `happened_before` module).
//! If they do not record acknowledgements either, the clients' responses take their place. If they report no roles, a
//! node acts as leader while it keeps acknowledging writes. The second write must then follow the first, because
//! leaderless systems legitimately accept concurrent writes at different nodes.
//!
//! A stale read alone violates linearizability but is not split-brain. Two nodes that both believe they are leader are
//! not split-brain either, if one of them acknowledges nothing.

use super::happened_before::HappenedBefore;
use super::leader_tenures::{LeaderTenure, tenures};
use super::{Certificate, CheckName, Finding, OperationNames, Seconds, Violation};
use crate::history::{History, Operation};
use schism_trace::kv::{Key, Op, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, KeyScope, MessageId, MessageKind, Trace};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A key whose history is not linearizable, with its witness.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NonLinearizableKey {
    /// The key that failed the linearizability check.
    pub key: Key,
    /// The IDs of the operations in the witness.
    pub operations: Vec<u32>,
}

/// The maximum number of operation pairs to examine per key. Far more than a typical run contains. Reaching
/// the limit cannot make a run pass, because the key has already failed the linearizability check.
const MAX_PAIRS: usize = 2_000_000;
/// The longest time between two writes of a node that reports no role, for it to count as leader in between.
const MAX_WRITE_GAP: Duration = Duration::from_secs(2);

/// The point in a trace at which a node acknowledged a request.
#[derive(Debug, Clone, Copy)]
struct AckEvent {
    node: HostId,
    term: u64,
    time: ScenarioTime,
    /// Index of the `Acknowledge` event in the trace.
    event: usize,
}

/// The acknowledgement of a write by a leader.
#[derive(Debug, Clone, Copy)]
struct Ack<'a> {
    operation: &'a Operation,
    node: HostId,
    term: u64,
    time: ScenarioTime,
    /// Index of the `Acknowledge` event in the trace.
    event: usize,
    tenure: LeaderTenure,
    is_in_witness: bool,
}

/// Returns at most one split-brain violation for each key in `suspects`. `trace` must be sorted.
pub fn check(
    history: &History,
    trace: &Trace,
    suspects: &[NonLinearizableKey],
    names: OperationNames,
) -> Vec<Violation> {
    if suspects.is_empty() {
        return Vec::new();
    }

    let log = ApplyLog::new(trace, suspects);
    let has_roles = trace
        .events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Role { .. }));
    let tenures = if has_roles {
        tenures(trace)
    } else {
        writing_periods(history, trace)
    };

    let find_violation = |suspect: &NonLinearizableKey| {
        let acks = collect_acks(history, trace, suspect, &tenures, &log);
        let (first, second) = find_conflicting_pair(&acks, &log, has_roles)?;
        Some(build_violation(first, second, trace, names))
    };
    suspects.iter().filter_map(find_violation).collect()
}

/// Returns the periods in which a node acknowledged one write after another without a crash.
fn writing_periods(history: &History, trace: &Trace) -> Vec<LeaderTenure> {
    let crashes: Vec<_> = trace
        .events
        .iter()
        .filter(|event| event.kind == EventKind::Crash)
        .collect();

    let mut periods: Vec<LeaderTenure> = Vec::new();
    for write in history
        .operations
        .iter()
        .filter(|operation| operation.is_acknowledged_write())
    {
        let Some(by) = write.acknowledger() else { continue };
        let is_continued = |period: &LeaderTenure| {
            let gap = period.until..write.end;
            let has_crashed = |crash: &&Event| crash.host == by.node && gap.contains(&crash.time);
            write.end < period.until + MAX_WRITE_GAP && !crashes.iter().any(has_crashed)
        };

        // The write extends the latest period of its node, or starts a new one.
        match periods.iter_mut().rfind(|period| period.node == by.node) {
            Some(period) if is_continued(period) => period.until = period.until.max(write.end),
            _ => periods.push(LeaderTenure {
                node: by.node,
                scope: KeyScope::All,
                term: by.term,
                from: write.end,
                until: write.end,
            }),
        }
    }
    periods
}

/// Returns the acknowledgement that a client's response implies, as an entry of [`ApplyLog::acknowledged`]. Returns
/// `None` if the trace does not confirm that the node responded, because a client may follow redirects unnoticed.
fn implied_ack(operation: &Operation, trace: &Trace) -> Option<AckEvent> {
    let by = operation.acknowledger()?;
    let first = trace.events.partition_point(|event| event.time < operation.start);
    let end = trace.events.partition_point(|event| event.time <= operation.end);

    let has_responded = trace.events[first..end].iter().any(|event| {
        event.host == by.node && matches!(event.kind, EventKind::Send { to, .. } if to.index() > trace.nodes)
    });
    has_responded.then_some(AckEvent {
        node: by.node,
        term: by.term,
        time: operation.end,
        event: end,
    })
}

/// Counts the distinct operations in the split-brain certificates among `violations`.
pub fn count_conflicting_acks(violations: &[Violation]) -> u64 {
    let split = violations
        .iter()
        .filter(|violation| violation.check == CheckName::SplitBrain);
    let operations: BTreeSet<u32> = split
        .flat_map(|violation| &violation.certificate.operations)
        .copied()
        .collect();
    operations.len() as u64
}

/// The trace indices at which nodes acknowledged and applied commands on the suspect keys.
struct ApplyLog<'a> {
    /// The fallback for runs without `Apply` events.
    causality: Option<HappenedBefore<'a>>,
    acknowledged: BTreeMap<RequestId, Vec<AckEvent>>,
    applied: BTreeMap<(RequestId, HostId), usize>,
}

impl<'a> ApplyLog<'a> {
    /// Records where in `trace` each node acknowledged, and first applied, each command on a suspect key.
    fn new(trace: &'a Trace, suspects: &[NonLinearizableKey]) -> Self {
        let keys: BTreeSet<Key> = suspects.iter().map(|suspect| suspect.key).collect();
        let has_apply_events = trace
            .events
            .iter()
            .any(|event| matches!(event.kind, EventKind::Apply { .. }));
        let causality = (!has_apply_events).then(|| HappenedBefore::new(trace));
        let mut log = ApplyLog {
            causality,
            acknowledged: BTreeMap::new(),
            applied: BTreeMap::new(),
        };

        // The log index at which each command took effect. A snapshot at or after that index contains the command.
        let mut log_indices = BTreeMap::<RequestId, u64>::new();
        for (trace_index, event) in trace.events.iter().enumerate() {
            match event.kind {
                EventKind::SnapshotInstalled { upto: Some(upto), .. } => {
                    for (request_id, _) in log_indices.iter().filter(|(_, log_index)| **log_index <= upto.index) {
                        log.applied.entry((*request_id, event.host)).or_insert(trace_index);
                    }
                }
                EventKind::Acknowledge { request_id, key, term } if keys.contains(&key) => {
                    let acks = log.acknowledged.entry(request_id).or_default();
                    acks.push(AckEvent {
                        node: event.host,
                        term,
                        time: event.time,
                        event: trace_index,
                    });
                }
                EventKind::Apply { request_id, key, entry } if keys.contains(&key) => {
                    log.applied.entry((request_id, event.host)).or_insert(trace_index);
                    if let Some(entry) = entry {
                        log_indices.entry(request_id).or_insert(entry.index);
                    }
                }
                _ => {}
            }
        }
        log
    }

    /// Returns the recorded acknowledgements of `operation` or, if nodes record none, the one that its response
    /// implies.
    fn acks_of(&self, operation: &Operation, trace: &Trace) -> Vec<AckEvent> {
        if self.acknowledged.is_empty() {
            return implied_ack(operation, trace).into_iter().collect();
        }
        self.acknowledged
            .get(&operation.request_id)
            .cloned()
            .unwrap_or_default()
    }

    /// Returns `true` if the node that sent `ack` had already applied the write of `other` at that time. For
    /// third-party nodes, returns `true` if a chain of messages could have informed the node of that write.
    fn was_aware_of(&self, ack: &Ack, other: &Ack) -> bool {
        if let Some(causality) = &self.causality {
            return causality.has_causal_path(other.node, other.operation.start, ack.node, ack.event);
        }
        self.applied
            .get(&(other.operation.request_id, ack.node))
            .is_some_and(|applied| *applied < ack.event)
    }
}

/// Returns the acknowledgements of the writes to the suspect key in trace order, once for each tenure that covers them.
fn collect_acks<'a>(
    history: &'a History,
    trace: &Trace,
    suspect: &NonLinearizableKey,
    tenures: &[LeaderTenure],
    log: &ApplyLog,
) -> Vec<Ack<'a>> {
    let witness: BTreeSet<u32> = suspect.operations.iter().copied().collect();
    let mut acks = Vec::new();
    let writes = history
        .operations
        .iter()
        .filter(|operation| operation.key() == suspect.key && operation.is_acknowledged_write());

    for operation in writes {
        let responder = operation.acknowledger().map(|by| by.node);
        for ack in log.acks_of(operation, trace) {
            // If the client knows which node responded, only that node's acknowledgements count.
            if responder.is_some_and(|responder| responder != ack.node) {
                continue;
            }

            let covers =
                |tenure: &&LeaderTenure| tenure.node == ack.node && (tenure.from..=tenure.until).contains(&ack.time);
            acks.extend(tenures.iter().filter(covers).map(|tenure| Ack {
                operation,
                node: ack.node,
                term: ack.term,
                time: ack.time,
                event: ack.event,
                tenure: *tenure,
                is_in_witness: witness.contains(&operation.id),
            }));
        }
    }

    acks.sort_by_key(|ack| ack.event);
    acks
}

/// Returns whether two simultaneous leaders acknowledged `a` and then `b`, each unaware of the other's write.
fn are_conflicting(a: &Ack, b: &Ack, log: &ApplyLog, has_roles: bool) -> bool {
    let are_distinct = a.node != b.node && a.operation.id != b.operation.id;
    let tenures_overlap =
        a.tenure.scope == b.tenure.scope && a.tenure.from < b.tenure.until && b.tenure.from < a.tenure.until;
    // Leaderless systems legitimately accept concurrent writes at different nodes.
    let is_excused = !has_roles && b.operation.start <= a.operation.end;

    are_distinct && tenures_overlap && !is_excused && !log.was_aware_of(a, b) && !log.was_aware_of(b, a)
}

/// Returns the first conflicting pair, preferring pairs with more operations in the witness.
fn find_conflicting_pair<'a>(acks: &[Ack<'a>], log: &ApplyLog, has_roles: bool) -> Option<(Ack<'a>, Ack<'a>)> {
    let count_in_witness = |a: &Ack, b: &Ack| [a, b].iter().filter(|ack| ack.is_in_witness).count();

    for in_witness in [2, 1, 0] {
        let pairs = acks.iter().enumerate().flat_map(|(index, b)| {
            // Try the nearest earlier acknowledgement first, since conflicts are close in time.
            acks[..index].iter().rev().map(move |a| (a, b))
        });
        let candidates = pairs.filter(|(a, b)| count_in_witness(a, b) == in_witness);
        for (a, b) in candidates.take(MAX_PAIRS) {
            if are_conflicting(a, b, log, has_roles) {
                return Some((*a, *b));
            }
        }
    }
    None
}

/// Returns the request and the response that belong to `ack`, if they were recorded.
fn request_and_response(trace: &Trace, ack: &Ack) -> Vec<MessageId> {
    let (before, after) = trace.events.split_at(ack.event);

    // The response is the node's first reply after the acknowledgement, and the request is its cause.
    for event in after.iter().filter(|event| event.host == ack.node) {
        if let EventKind::Send {
            message,
            class: MessageKind::RequestReply,
            cause,
            ..
        } = event.kind
        {
            return cause.into_iter().chain([message]).collect();
        }
    }

    // Without a response, name the last request that the node received.
    for event in before.iter().rev().filter(|event| event.host == ack.node) {
        if let EventKind::Deliver {
            message,
            class: MessageKind::Request,
            ..
        } = event.kind
        {
            return vec![message];
        }
    }
    Vec::new()
}

/// Describes two conflicting writes, and the period in which both of their nodes were leader.
fn build_violation(a: Ack, b: Ack, trace: &Trace, names: OperationNames) -> Violation {
    let from = a.tenure.from.max(b.tenure.from);
    let until = a.tenure.until.min(b.tenure.until);
    let write = |ack: &Ack| LeaderWrite {
        node: ack.node,
        term: ack.term,
        client: ack.operation.client,
        op: ack.operation.op,
        names,
        time: Seconds(ack.time),
    };
    let finding = SplitBrain {
        first: write(&a),
        second: write(&b),
        key: a.operation.key(),
        since: Seconds(from),
        until: Seconds(until),
    };

    let certificate = Certificate {
        finding: finding.into(),
        operations: vec![a.operation.id, b.operation.id],
        nodes: vec![a.node, b.node],
        terms: vec![a.term, b.term],
        messages: [request_and_response(trace, &a), request_and_response(trace, &b)].concat(),
        at: Some(b.time),
        ..Certificate::default()
    };
    Violation {
        check: CheckName::SplitBrain,
        certificate,
    }
}

/// Two writes that different leaders acknowledged without knowing of each other.
#[derive(Debug, thiserror::Error)]
#[error(
    "{first} and {second}; both acted as leader for {key} from {since} to {until}, and neither knew of the \
     other's operation"
)]
struct SplitBrain {
    first: LeaderWrite,
    second: LeaderWrite,
    key: Key,
    since: Seconds,
    until: Seconds,
}

impl Finding for SplitBrain {}

/// One of the writes of a [`SplitBrain`].
#[derive(Debug, thiserror::Error)]
#[error("{node} (term {term}) acknowledged client {client}'s {} at {time}", .names.format(*.op))]
struct LeaderWrite {
    node: HostId,
    term: u64,
    client: u32,
    op: Op,
    names: OperationNames,
    time: Seconds,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, OperationStatus};
    use schism_trace::kv::{Op, Response};
    use schism_trace::{KeyScope, LogPosition, Role};

    const KEY: Key = Key(3);
    const N1: u16 = 1;
    const N2: u16 = 2;
    const CLIENT: HostId = HostId(9);
    const SHARD: u16 = 0;
    const OTHER_SHARD: u16 = 1;
    const TERM_0: u64 = 0;
    const TERM_1: u64 = 1;
    const WRITE_1: u32 = 1;
    const WRITE_2: u32 = 2;

    fn request_id(id: u32) -> RequestId {
        RequestId {
            session: u64::from(id),
            sequence: 1,
        }
    }

    fn operation(id: u32, node: u16, op: Op, outcome: Response) -> Operation {
        let by = Some(Acknowledger {
            node: HostId(node),
            term: 0,
        });
        Operation {
            request_id: request_id(id),
            ..Operation::new(
                id,
                op,
                crate::test_interval(0..100),
                OperationStatus::Ok { outcome, by },
            )
        }
    }

    fn put(id: u32, node: u16) -> Operation {
        operation(
            id,
            node,
            Op::Put {
                key: KEY,
                value: u64::from(id),
            },
            Response::Done,
        )
    }

    fn leader(shard: u16, term: u64) -> EventKind {
        EventKind::Role {
            role: Role::Leader,
            scope: KeyScope::Shard(shard),
            term,
        }
    }

    fn follower(shard: u16) -> EventKind {
        EventKind::Role {
            role: Role::Follower,
            scope: KeyScope::Shard(shard),
            term: 0,
        }
    }

    fn apply(id: u32) -> EventKind {
        EventKind::Apply {
            request_id: request_id(id),
            key: KEY,
            entry: None,
        }
    }

    fn acknowledge(id: u32) -> EventKind {
        EventKind::Acknowledge {
            request_id: request_id(id),
            key: KEY,
            term: 0,
        }
    }

    /// Runs the check on steps that are one millisecond apart.
    fn certificates(operations: &[Operation], steps: &[(u16, EventKind)]) -> Vec<Certificate> {
        let timed: Vec<_> = (0..).zip(steps).map(|(ms, (host, kind))| (ms, *host, *kind)).collect();
        certificates_at(operations, &timed)
    }

    /// Runs the check on steps with explicit times in milliseconds.
    fn certificates_at(operations: &[Operation], steps: &[(u64, u16, EventKind)]) -> Vec<Certificate> {
        let trace = crate::test_trace_in(ScenarioTime::from_millis, 2, steps.iter().copied());
        let history = History {
            operations: operations.to_vec(),
        };
        let suspect = NonLinearizableKey {
            key: KEY,
            operations: vec![1, 2],
        };
        check(&history, &trace, &[suspect], OperationNames::PutGet)
            .into_iter()
            .map(|violation| violation.certificate)
            .collect()
    }

    fn position_of(steps: &[(u16, EventKind)], step: (u16, EventKind)) -> usize {
        steps.iter().position(|other| *other == step).unwrap()
    }

    /// Returns steps in which n1 and n2 both lead one shard, and each applies and acknowledges only its own write.
    fn fork() -> Vec<(u16, EventKind)> {
        vec![
            (N1, leader(SHARD, TERM_0)),
            (N2, leader(SHARD, TERM_1)),
            (N1, apply(WRITE_1)),
            (N1, acknowledge(WRITE_1)),
            (N2, apply(WRITE_2)),
            (N2, acknowledge(WRITE_2)),
        ]
    }

    #[test]
    fn concurrent_leaders_with_conflicting_writes_are_reported() {
        let request = MessageId {
            host: CLIENT,
            number: 4,
        };
        let reply = MessageId {
            host: HostId(1),
            number: 8,
        };
        let send = EventKind::Send {
            to: CLIENT,
            message: reply,
            class: MessageKind::RequestReply,
            cause: Some(request),
            payload: 0,
        };

        // Two leaders each acknowledge their own write, and n1 also replies. The steps are 1 ms apart.
        let mut steps = fork();
        let first_ack = position_of(&steps, (N1, acknowledge(WRITE_1)));
        steps.insert(first_ack + 1, (N1, send));

        let found = certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps);

        assert_eq!(found.len(), 1);
        assert_eq!(found[0].operations, [WRITE_1, WRITE_2]);
        assert_eq!(found[0].nodes, [HostId(1), HostId(2)]);
        assert_eq!(found[0].messages, [request, reply]);
        assert_eq!(found[0].terms, [0, 0]);
        assert_eq!(found[0].at, Some(ScenarioTime::from_millis(6)));
        assert_eq!(
            found[0].to_string(),
            "n1 (term 0) acknowledged client 1's put k3=1 at 0.003 s and n2 (term 0) acknowledged client 2's put \
             k3=2 at 0.006 s; both acted as leader for k3 from 0.001 s to 0.006 s, and neither knew of the \
             other's operation"
        );
        assert_eq!(count_conflicting_acks(&duplicated_violation(&steps)), 2);
    }

    #[test]
    fn certificate_names_request_if_no_reply_was_recorded() {
        let request = MessageId {
            host: CLIENT,
            number: 4,
        };
        let deliver = EventKind::Deliver {
            from: CLIENT,
            message: request,
            class: MessageKind::Request,
        };
        let mut steps = fork();
        steps.insert(2, (N1, deliver));

        assert_eq!(
            certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps)[0].messages,
            [request]
        );
    }

    #[test]
    fn acknowledgement_after_tenure_is_not_split_brain() {
        let mut steps = fork();
        steps.insert(4, (N2, follower(SHARD)));
        assert!(certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps).is_empty());
    }

    #[test]
    fn instantaneous_handover_is_not_split_brain() {
        let handed_over = |ends_ms| {
            let steps = [
                (0, N1, leader(SHARD, TERM_0)),
                (1, N1, apply(WRITE_1)),
                (1, N1, acknowledge(WRITE_1)),
                (4, N2, leader(SHARD, TERM_1)),
                (ends_ms, N1, follower(SHARD)),
                (6, N2, apply(WRITE_2)),
                (6, N2, acknowledge(WRITE_2)),
            ];
            certificates_at(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps).len()
        };

        assert_eq!(handed_over(4), 0);
        assert_eq!(handed_over(5), 1);
    }

    /// Returns the same violation twice, to test that its operations are counted once.
    fn duplicated_violation(steps: &[(u16, EventKind)]) -> Vec<Violation> {
        let certificate = certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], steps).remove(0);
        let violation = Violation {
            check: CheckName::SplitBrain,
            certificate,
        };
        vec![violation.clone(), violation]
    }

    #[test]
    fn stale_read_alone_is_not_split_brain() {
        let get = operation(2, 2, Op::Get { key: KEY }, Response::Value(None));
        assert!(certificates(&[put(WRITE_1, N1), get], &fork()).is_empty());

        let missed = operation(
            2,
            2,
            Op::Cas {
                key: KEY,
                expected: None,
                new: 5,
            },
            Response::Mismatch { found: Some(9) },
        );
        assert!(certificates(&[put(WRITE_1, N1), missed], &fork()).is_empty());
    }

    #[test]
    fn applied_write_is_not_a_conflict() {
        let mut steps = fork();
        steps.insert(4, (N2, apply(WRITE_1)));
        assert!(certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps).is_empty());

        let mut late = fork();
        late.push((N2, apply(WRITE_1)));
        assert_eq!(
            certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &late).len(),
            1,
            "applied only after acknowledging"
        );
    }

    #[test]
    fn causal_path_is_not_a_conflict_without_apply_events() {
        // Two leaders each acknowledge their own write, and exchange no messages.
        let mut steps = fork();
        steps.retain(|(_, kind)| !matches!(kind, EventKind::Apply { .. }));
        assert_eq!(certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps).len(), 1);

        // A message between the two acknowledgements may have told n2 of n1's write.
        let message = MessageId {
            host: HostId(1),
            number: 1,
        };
        let class = MessageKind::Other;
        let send = EventKind::Send {
            to: HostId(2),
            message,
            class,
            cause: None,
            payload: 0,
        };
        let deliver = EventKind::Deliver {
            from: HostId(1),
            message,
            class,
        };
        let first_ack = position_of(&steps, (N1, acknowledge(WRITE_1)));
        steps.insert(first_ack + 1, (N1, send));
        steps.insert(first_ack + 2, (N2, deliver));

        assert!(certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps).is_empty());
    }

    #[test]
    fn write_received_by_snapshot_is_not_a_conflict() {
        let at = |index| LogPosition {
            term: 1,
            leader: HostId(1),
            index,
        };
        let apply_at_index_7 = EventKind::Apply {
            request_id: request_id(WRITE_1),
            key: KEY,
            entry: Some(at(7)),
        };
        let violations_with_snapshot = |upto| {
            let install = EventKind::SnapshotInstalled {
                upto: Some(at(upto)),
                payload: 0,
            };

            // Both nodes lead. n2 installs the snapshot after n1 has applied its write, and before its own write.
            let mut steps = fork();
            let applied = position_of(&steps, (N1, apply(WRITE_1)));
            steps[applied] = (N1, apply_at_index_7);
            steps.insert(applied + 1, (N2, install));
            certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &steps).len()
        };

        assert_eq!(violations_with_snapshot(7), 0);
        assert_eq!(violations_with_snapshot(6), 1);
    }

    #[test]
    fn tenures_must_overlap() {
        let handed_over = [
            (N1, leader(SHARD, TERM_0)),
            (N1, apply(WRITE_1)),
            (N1, acknowledge(WRITE_1)),
            (N1, follower(SHARD)),
            (N2, leader(SHARD, TERM_1)),
            (N2, apply(WRITE_2)),
            (N2, acknowledge(WRITE_2)),
        ];
        assert!(certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &handed_over).is_empty());

        let start_ms = 0;
        let handover_ms = 5;
        let at_one_instant = [
            (start_ms, N2, leader(SHARD, TERM_1)),
            (handover_ms, N1, leader(SHARD, TERM_0)),
            (handover_ms, N1, apply(WRITE_1)),
            (handover_ms, N1, acknowledge(WRITE_1)),
            (handover_ms, N2, apply(WRITE_2)),
            (handover_ms, N2, acknowledge(WRITE_2)),
            (handover_ms, N2, follower(SHARD)),
        ];
        assert!(
            certificates_at(&[put(WRITE_1, N1), put(WRITE_2, N2)], &at_one_instant).is_empty(),
            "one tenure ends as the other starts"
        );
    }

    #[test]
    fn leaders_of_different_shards_do_not_conflict() {
        let mut other_shard = fork();
        let election = position_of(&other_shard, (N2, leader(SHARD, TERM_1)));
        other_shard[election] = (N2, leader(OTHER_SHARD, TERM_1));
        assert!(certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &other_shard).is_empty());
    }

    #[test]
    fn both_leaders_must_acknowledge_a_write() {
        let mut without_ack = fork();
        without_ack.retain(|step| *step != (N2, acknowledge(WRITE_2)));
        assert!(
            certificates(&[put(WRITE_1, N1), put(WRITE_2, N2)], &without_ack).is_empty(),
            "n2 acknowledged nothing"
        );
    }

    #[test]
    fn pairs_in_the_witness_are_preferred() {
        // The witness holds only `WRITE_1` and `WRITE_2`. Two other writes conflict before them.
        const OTHER_1: u32 = 7;
        const OTHER_2: u32 = 8;
        let other_writes = [
            (N1, apply(OTHER_1)),
            (N1, acknowledge(OTHER_1)),
            (N2, apply(OTHER_2)),
            (N2, acknowledge(OTHER_2)),
        ];
        let mut steps = fork();
        let first_write = position_of(&steps, (N1, apply(WRITE_1)));
        steps.splice(first_write..first_write, other_writes);

        let reported_pair = |witness_writes: &[Operation]| {
            let mut operations = vec![put(OTHER_1, N1), put(OTHER_2, N2)];
            operations.extend_from_slice(witness_writes);
            certificates(&operations, &steps).remove(0).operations
        };

        assert_eq!(reported_pair(&[put(WRITE_1, N1), put(WRITE_2, N2)]), [WRITE_1, WRITE_2]);
        assert!(reported_pair(&[put(WRITE_1, N1)]).contains(&WRITE_1));
        assert_eq!(reported_pair(&[]), [OTHER_1, OTHER_2]);
    }
}
