//! Split-brain check: two nodes act as leader for the same keys at the same time, and each acknowledges a write without
//! knowing of the other's.
//!
//! The certificate consists of those two writes. Both nodes must be running leaders when the later one is acknowledged,
//! and the earlier one must belong to the same tenure. A write that a node loses by crashing or pausing is therefore only
//! a lost write. In addition, one of these must hold:
//!
//! * Both nodes were also leader when the earlier write was acknowledged. This counts only if the nodes record what they
//!   apply and acknowledge. Other nodes may forward requests or lead different keys without reporting it.
//! * The writes have the same key, whose history is not linearizable.
//!
//! A node knows of a write once it has applied it. If nodes do not record that, the condition is stronger: no chain of
//! messages could have informed either node of the other's write in time (see the `happened_before` module). If they do
//! not record acknowledgements either, the clients' responses take their place.
//!
//! A system without leaders has no split-brain. If the nodes report no roles, the run must show in another way that
//! they differ: some of them refuse, redirect or forward all writes. A node then acts as leader while it keeps
//! acknowledging writes itself, and the second write must follow the first.
//!
//! A stale read alone violates linearizability but is not split-brain. Two nodes that both believe they are leader are
//! not split-brain either, if one of them acknowledges nothing.

use super::forwarding::is_handled_alone;
use super::happened_before::HappenedBefore;
use super::leader_tenures::{self, LeaderOverlap, LeaderPair, LeaderTenure};
use super::{Certificate, CheckName, Finding, OperationNames, Seconds, Violation};
use crate::history::{History, Operation};
use schism_trace::kv::{Key, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, KeyScope, MessageId, MessageKind, Trace};
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tiny_sort::stable::{sort, sort_by_key};

/// Parameters of the split-brain check.
pub struct SplitBrainParams<'a> {
    /// The keys whose history is not linearizable.
    pub non_linearizable_keys: &'a BTreeSet<Key>,
    /// Returns whether a key may belong to a scope.
    pub is_in_scope: &'a dyn Fn(Key, KeyScope) -> bool,
    /// Whether the responses show that only some nodes accept writes.
    pub rejects_writes_at_followers: bool,
    /// The names of the operations in certificates.
    pub names: OperationNames,
}

/// The result of the split-brain check.
#[derive(Debug, Default)]
pub struct SplitBrainReport {
    /// The first pair of writes for each key, in order of time. If no key has one, the first pair on different keys.
    pub violations: Vec<Violation>,
    /// Each split-brain, from its second write until one of the nodes stops acting as leader.
    pub periods: Vec<LeaderOverlap>,
    /// The total time during which two nodes both served writes as leader for the same keys.
    ///
    /// In the time that two leaders share, each serves writes from the completion of its first one until the invocation
    /// of its last one. A deposed Raft leader therefore never adds to the total. It may still respond to an old write, but
    /// it cannot commit a write that was invoked after the new leader's first acknowledgement.
    pub two_writers: Duration,
    /// Whether a history is not linearizable, and nothing shows which nodes are leaders, if any.
    pub are_leaders_unknown: bool,
}

/// The longest time between two writes of a node that reports no role, for it to count as leader in between.
const MAX_WRITE_GAP: Duration = Duration::from_secs(2);

/// The number of writes that a node must have passed on to count as a follower. Fewer may coincide with other messages.
const MIN_FORWARDED_WRITES: usize = 3;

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
}

/// Two acknowledgements that prove a split-brain, in trace order.
#[derive(Clone, Copy)]
struct Conflict<'a> {
    leaders: LeaderPair,
    first: Ack<'a>,
    second: Ack<'a>,
}

/// Finds the split-brains of a run. `trace` must be sorted.
pub fn check(history: &History, trace: &Trace, params: &SplitBrainParams) -> SplitBrainReport {
    let has_roles = trace
        .events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Role { .. }));
    let mut report = SplitBrainReport::default();
    let tenures = if has_roles {
        leader_tenures::running_tenures(trace)
    } else if params.non_linearizable_keys.is_empty() {
        Vec::new()
    } else if let Some(writes) = writes_of_leaders(history, trace, params.rejects_writes_at_followers) {
        writing_periods(&writes, trace)
    } else {
        report.are_leaders_unknown = true;
        Vec::new()
    };

    // Most runs do not need this.
    let log = LazyCell::new(|| ApplyLog::new(trace));
    let mut writing_times = Vec::new();
    let mut by_key: BTreeMap<Key, Conflict> = BTreeMap::new();
    let mut earliest_conflict = None;

    for leaders in leader_tenures::pairs(tenures) {
        let has_responded = |tenure: LeaderTenure| {
            let mut writes = history.operations.iter().filter(|write| is_write_of(write, &tenure));
            writes.any(|write| write.end >= leaders.from)
        };
        if params.non_linearizable_keys.is_empty() && !(has_responded(leaders.older) && has_responded(leaders.newer)) {
            continue;
        }

        let search = ConflictSearch {
            leaders,
            acks: collect_acks(history, trace, leaders, &log, params),
            log: &log,
            has_roles,
        };
        if has_roles {
            writing_times.extend(search.time_with_two_writers());
        }

        let conflicts = search.find_conflicts(params.non_linearizable_keys);
        let Some(&start) = conflicts.iter().min_by_key(|conflict| conflict.second.event) else {
            continue;
        };
        report.periods.push(LeaderOverlap {
            from: start.second.time,
            until: leaders.until,
            nodes: [leaders.older.node, leaders.newer.node].into_iter().collect(),
        });

        earliest_conflict.get_or_insert(start);
        for conflict in conflicts.into_iter().filter(Conflict::has_one_key) {
            by_key.entry(conflict.first.operation.key()).or_insert(conflict);
        }
    }

    // Two writes to one key show the harm best.
    let mut conflicts: Vec<Conflict> = by_key.into_values().collect();
    if conflicts.is_empty() {
        conflicts.extend(earliest_conflict);
    }
    sort_by_key(&mut conflicts, |conflict| conflict.second.event);

    for conflict in conflicts {
        report.violations.push(build_violation(conflict, trace, params.names));
    }
    report.two_writers = measure_union(writing_times);
    report
}

/// Returns the time that at least one of `periods` covers.
fn measure_union(mut periods: Vec<Range<ScenarioTime>>) -> Duration {
    sort_by_key(&mut periods, |period| period.start);

    let mut total = Duration::ZERO;
    let mut covered_until = ScenarioTime::ZERO;
    for period in periods {
        let start = period.start.max(covered_until);
        if start < period.end {
            total += period.end - start;
            covered_until = period.end;
        }
    }
    total
}

/// Returns whether `operation` is a write that the node of `tenure` may have acknowledged in it.
fn is_write_of(operation: &Operation, tenure: &LeaderTenure) -> bool {
    operation.is_acknowledged_write()
        && operation.acknowledger().is_none_or(|by| by.node == tenure.node)
        && operation.start <= tenure.until
        && operation.end >= tenure.from
}

/// Returns the writes that nodes without roles have acknowledged as leaders, or `None` if the run does not show that
/// the system has leaders. With `only_leaders_acknowledge`, these are all writes. `trace` must be sorted.
pub fn writes_of_leaders<'a>(
    history: &'a History,
    trace: &Trace,
    only_leaders_acknowledge: bool,
) -> Option<Vec<&'a Operation>> {
    let writes = history
        .operations
        .iter()
        .filter(|operation| operation.is_acknowledged_write());
    if only_leaders_acknowledge {
        Some(writes.collect())
    } else if has_forwarding_followers(history, trace) {
        Some(writes.filter(|write| is_handled_alone(write, trace)).collect())
    } else {
        None
    }
}

/// Returns `true` if, before the first fault, one node handled a write alone while another never did. In a system without
/// leaders, all nodes consult their peers, or none does.
fn has_forwarding_followers(history: &History, trace: &Trace) -> bool {
    let mut events = trace.events.iter();
    let first_fault = events.find(|event| matches!(event.kind, EventKind::FaultStart { .. }));
    let healthy_until = first_fault.map_or(ScenarioTime::NEVER, |event| event.time);

    let mut forwarded: BTreeMap<HostId, usize> = BTreeMap::new();
    let mut writers = BTreeSet::new();
    for write in &history.operations {
        // The messages of the warm-up all have time 0, so they cannot be attributed to an operation.
        let is_timed = ScenarioTime::ZERO < write.start && write.end < healthy_until;
        let Some(by) = write.acknowledger() else { continue };
        if !is_timed || !write.is_acknowledged_write() {
            continue;
        }

        if is_handled_alone(write, trace) {
            writers.insert(by.node);
        } else {
            *forwarded.entry(by.node).or_default() += 1;
        }
    }

    let is_follower = |(node, count): (&HostId, &usize)| *count >= MIN_FORWARDED_WRITES && !writers.contains(node);
    !writers.is_empty() && forwarded.iter().any(is_follower)
}

/// Returns the periods in which a node acknowledged one of `writes` after another, without a crash or a pause.
fn writing_periods(writes: &[&Operation], trace: &Trace) -> Vec<LeaderTenure> {
    let stops: Vec<_> = trace
        .events
        .iter()
        .filter(|event| matches!(event.kind, EventKind::Crash | EventKind::Pause))
        .collect();

    let mut periods: Vec<LeaderTenure> = Vec::new();
    for write in writes {
        let Some(by) = write.acknowledger() else { continue };
        let is_continued = |period: &LeaderTenure| {
            let gap = period.until..write.end;
            let has_stopped = |stop: &&Event| stop.host == by.node && gap.contains(&stop.time);
            write.end < period.until + MAX_WRITE_GAP && !stops.iter().any(has_stopped)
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
    let mut operations: Vec<u32> = split
        .flat_map(|violation| &violation.certificate.operations)
        .copied()
        .collect();
    sort(&mut operations);
    operations.dedup();
    operations.len() as u64
}

/// The trace indices at which nodes acknowledged and applied commands.
struct ApplyLog<'a> {
    /// The fallback for runs without `Apply` events.
    causality: Option<HappenedBefore<'a>>,
    acknowledged: BTreeMap<RequestId, Vec<AckEvent>>,
    applied: BTreeMap<(RequestId, HostId), usize>,
}

impl<'a> ApplyLog<'a> {
    /// Records where in `trace` each node acknowledged, and first applied, each command.
    fn new(trace: &'a Trace) -> Self {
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
                EventKind::Acknowledge { request_id, term, .. } => {
                    let acks = log.acknowledged.entry(request_id).or_default();
                    acks.push(AckEvent {
                        node: event.host,
                        term,
                        time: event.time,
                        event: trace_index,
                    });
                }
                EventKind::Apply { request_id, entry, .. } => {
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

    /// Returns whether the nodes record both what they apply and what they acknowledge.
    fn is_complete(&self) -> bool {
        !self.applied.is_empty() && !self.acknowledged.is_empty()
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

/// Returns the writes to their keys that `leaders` acknowledged in their tenures, up to the end of the time that they
/// share. The result is in trace order.
fn collect_acks<'a>(
    history: &'a History,
    trace: &Trace,
    leaders: LeaderPair,
    log: &ApplyLog,
    params: &SplitBrainParams,
) -> Vec<Ack<'a>> {
    let mut acks = Vec::new();
    for tenure in [leaders.older, leaders.newer] {
        let is_own =
            |write: &&Operation| is_write_of(write, &tenure) && (params.is_in_scope)(write.key(), tenure.scope);
        for operation in history.operations.iter().filter(is_own) {
            for AckEvent {
                node,
                term,
                time,
                event,
            } in log.acks_of(operation, trace)
            {
                if node == tenure.node && (tenure.from..=leaders.until).contains(&time) {
                    acks.push(Ack {
                        operation,
                        node,
                        term,
                        time,
                        event,
                    });
                }
            }
        }
    }

    sort_by_key(&mut acks, |ack| ack.event);
    acks
}

/// The search for conflicts between the writes of two leaders.
struct ConflictSearch<'a, 'log> {
    leaders: LeaderPair,
    /// See [`collect_acks`].
    acks: Vec<Ack<'a>>,
    log: &'log ApplyLog<'log>,
    has_roles: bool,
}

impl<'a> ConflictSearch<'a, '_> {
    /// Returns the acknowledgements of the time in which both nodes were leader.
    fn shared_acks(&self) -> &[Ack<'a>] {
        &self.acks[self.acks.partition_point(|ack| ack.time < self.leaders.from)..]
    }

    /// Returns the first conflict on each key, and the first on any keys.
    fn find_conflicts(&self, non_linearizable_keys: &BTreeSet<Key>) -> Vec<Conflict<'a>> {
        let mut by_key: BTreeMap<Key, Vec<Ack>> = BTreeMap::new();
        for ack in &self.acks {
            let key = ack.operation.key();
            if non_linearizable_keys.contains(&key) || (self.log.is_complete() && self.leaders.covers(ack.time)) {
                by_key.entry(key).or_default().push(*ack);
            }
        }

        let mut conflicts: Vec<Conflict> = by_key.values().filter_map(|acks| self.first_conflict(acks)).collect();
        if self.has_roles && self.log.is_complete() {
            conflicts.extend(self.first_conflict(self.shared_acks()));
        }
        conflicts
    }

    fn first_conflict(&self, acks: &[Ack<'a>]) -> Option<Conflict<'a>> {
        let seconds = acks.iter().enumerate().filter(|(_, ack)| self.leaders.covers(ack.time));
        for (index, &second) in seconds {
            // The latest write is the least likely to be known.
            let mut earlier = acks[..index].iter().rev();
            if let Some(&first) = earlier.find(|first| self.are_conflicting(first, &second)) {
                return Some(Conflict {
                    leaders: self.leaders,
                    first,
                    second,
                });
            }
        }
        None
    }

    /// Returns whether the two leaders acknowledged `a` and then `b`, each unaware of the other's write.
    fn are_conflicting(&self, a: &Ack, b: &Ack) -> bool {
        let are_distinct = a.node != b.node && a.operation.id != b.operation.id;
        // Without roles, concurrent writes at different nodes may only be a handover.
        let is_ordered = self.has_roles || b.operation.start > a.operation.end;

        are_distinct && is_ordered && !self.log.was_aware_of(a, b) && !self.log.was_aware_of(b, a)
    }

    /// Returns the period that counts for [`SplitBrainReport::two_writers`]. It may be empty.
    fn time_with_two_writers(&self) -> Option<Range<ScenarioTime>> {
        let time_as_writer = |node: HostId| {
            let own = self.shared_acks().iter().filter(|ack| ack.node == node);
            let first_end = own.clone().map(|ack| ack.operation.end).min()?;
            let last_start = own.map(|ack| ack.operation.start).max()?;
            Some(first_end..last_start)
        };

        let older = time_as_writer(self.leaders.older.node)?;
        let newer = time_as_writer(self.leaders.newer.node)?;
        Some(older.start.max(newer.start)..older.end.min(newer.end))
    }
}

impl Conflict<'_> {
    fn has_one_key(&self) -> bool {
        self.first.operation.key() == self.second.operation.key()
    }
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
fn build_violation(conflict: Conflict, trace: &Trace, names: OperationNames) -> Violation {
    let Conflict { leaders, first, second } = conflict;
    // A system without terms reports 0.
    let has_terms = first.term > 0 || second.term > 0;
    let write = |ack: &Ack| LeaderWrite {
        node: ack.node,
        term: has_terms.then_some(ack.term),
        client: ack.operation.client,
        key: ack.operation.key(),
        request: names.describe(ack.operation),
        time: Seconds(ack.time),
    };
    let finding = SplitBrain {
        first: write(&first),
        second: write(&second),
        since: Seconds(leaders.from),
        until: Seconds(leaders.until),
    };

    let certificate = Certificate {
        finding: finding.into(),
        operations: vec![first.operation.id, second.operation.id],
        nodes: vec![first.node, second.node],
        terms: vec![first.term, second.term],
        messages: [
            request_and_response(trace, &first),
            request_and_response(trace, &second),
        ]
        .concat(),
        at: Some(second.time),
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
    "{first} and {second}; both acted as leader for {} from {since} to {until}, and neither knew of the other's \
     operation",
    format_keys(.first.key, .second.key)
)]
struct SplitBrain {
    first: LeaderWrite,
    second: LeaderWrite,
    since: Seconds,
    until: Seconds,
}

impl Finding for SplitBrain {}

fn format_keys(first: Key, second: Key) -> String {
    if first == second {
        first.to_string()
    } else {
        format!("{first} and {second}")
    }
}

fn format_term(term: Option<u64>) -> String {
    term.map_or_else(String::new, |term| format!(" (term {term})"))
}

/// One of the writes of a [`SplitBrain`].
#[derive(Debug, thiserror::Error)]
#[error("{node}{} acknowledged client {client}'s {request} at {time}", format_term(*.term))]
struct LeaderWrite {
    node: HostId,
    term: Option<u64>,
    client: u32,
    key: Key,
    request: String,
    time: Seconds,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, OperationStatus};
    use schism_trace::kv::{Op, Response};
    use schism_trace::{KeyScope, LogPosition, Role};

    const KEY: Key = Key(3);
    const OTHER_KEY: Key = Key(4);
    const FOREIGN_KEY: Key = Key(5);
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
                ScenarioTime::ZERO..ScenarioTime::from_millis(100),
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
        let violations = report(operations, steps, &[KEY]).violations;
        violations.into_iter().map(|violation| violation.certificate).collect()
    }

    /// Runs the check on a store whose shard is `SHARD` for all keys but `FOREIGN_KEY`.
    fn report(operations: &[Operation], steps: &[(u64, u16, EventKind)], wrong_keys: &[Key]) -> SplitBrainReport {
        let trace = crate::test_trace_in(ScenarioTime::from_millis, 2, steps.iter().copied());
        let history = History {
            operations: operations.to_vec(),
        };
        let params = SplitBrainParams {
            non_linearizable_keys: &wrong_keys.iter().copied().collect(),
            is_in_scope: &|key, scope| (key == FOREIGN_KEY) != (scope == KeyScope::Shard(SHARD)),
            rejects_writes_at_followers: false,
            names: OperationNames::PutGet,
        };
        check(&history, &trace, &params)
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
            "n1 acknowledged client 1's put k3=1 at 0.003 s and n2 acknowledged client 2's put \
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

    /// Returns steps in which n1 acknowledges a write, n2 takes over at 4 ms and acknowledges another at 6 ms.
    fn takeover_with(step: (u64, u16, EventKind)) -> Vec<(u64, u16, EventKind)> {
        let mut steps = vec![
            (0, N1, leader(SHARD, TERM_0)),
            (1, N1, apply(WRITE_1)),
            (1, N1, acknowledge(WRITE_1)),
            (4, N2, leader(SHARD, TERM_1)),
            (6, N2, apply(WRITE_2)),
            (6, N2, acknowledge(WRITE_2)),
            step,
        ];
        steps.sort_by_key(|(time_ms, ..)| *time_ms);
        steps
    }

    #[test]
    fn both_nodes_must_act_as_leader_at_the_second_write() {
        let writes = [put(WRITE_1, N1), put(WRITE_2, N2)];
        for end in [follower(SHARD), EventKind::Crash, EventKind::Pause] {
            let count = |end_ms| certificates_at(&writes, &takeover_with((end_ms, N1, end))).len();
            assert_eq!([count(2), count(4), count(5), count(7)], [0, 0, 0, 1], "{end:?}");
        }
    }

    #[test]
    fn split_brain_lasts_from_the_second_write_until_a_leader_stops() {
        let steps = takeover_with((9, N1, follower(SHARD)));
        let period = LeaderOverlap {
            from: ScenarioTime::from_millis(6),
            until: ScenarioTime::from_millis(9),
            nodes: [HostId(N1), HostId(N2)].into_iter().collect(),
        };

        let writes = [put(WRITE_1, N1), put(WRITE_2, N2)];
        assert_eq!(report(&writes, &steps, &[KEY]).periods, [period]);
        assert_eq!(report(&writes, &steps, &[]).periods, [], "only n2 wrote while both led");
    }

    #[test]
    fn recorded_writes_of_two_leaders_need_no_wrong_result() {
        let find = |second_key, is_recorded: fn(&EventKind) -> bool| {
            let mut steps: Vec<_> = (0..).zip(fork()).map(|(ms, (node, kind))| (ms, node, kind)).collect();
            steps.retain(|(.., kind)| is_recorded(kind));
            let mut second = put(WRITE_2, N2);
            second.op = second.op.with_key(second_key);
            report(&[put(WRITE_1, N1), second], &steps, &[]).violations
        };

        assert_eq!(find(KEY, |_| true).len(), 1);
        let text = find(OTHER_KEY, |_| true)[0].certificate.to_string();
        assert!(text.contains("both acted as leader for k3 and k4"), "{text}");

        assert_eq!(find(FOREIGN_KEY, |_| true), [], "n2 alone leads that key");
        assert_eq!(find(KEY, |kind| !matches!(kind, EventKind::Apply { .. })), []);
    }

    #[test]
    fn two_writers_count_only_while_both_accept_new_writes() {
        let measure = |writes: &[(u16, u64, u64)]| {
            let mut steps = vec![(10, N1, leader(SHARD, TERM_0)), (20, N2, leader(SHARD, TERM_1))];
            let mut operations = Vec::new();
            for (id, &(node, start_ms, end_ms)) in (0..).zip(writes) {
                steps.push((end_ms, node, acknowledge(id)));
                operations.push(Operation {
                    start: ScenarioTime::from_millis(start_ms),
                    end: ScenarioTime::from_millis(end_ms),
                    ..put(id, node)
                });
            }
            report(&operations, &steps, &[]).two_writers.as_millis()
        };

        // A node is a writer from its first response to its last invocation: n1 from 22 to 70, n2 from 30 to 80.
        assert_eq!(
            measure(&[(N1, 21, 22), (N2, 29, 30), (N1, 70, 71), (N2, 80, 81)]),
            70 - 30
        );
        assert_eq!(
            measure(&[(N1, 21, 22), (N2, 29, 30), (N1, 25, 71), (N2, 80, 81)]),
            0,
            "n1 only responds late to an old write"
        );
        assert_eq!(measure(&[(N2, 29, 30), (N2, 80, 81)]), 0, "n1 acknowledges no writes");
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
}
