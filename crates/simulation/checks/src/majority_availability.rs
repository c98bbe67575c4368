//! Connected-majority check: while faults are active, a fully connected majority serves the clients that can reach it
//! within a bounded time.
//!
//! The property must hold regardless of the other nodes, such as a leader that can send heartbeats but cannot commit,
//! or a node that repeatedly rejoins with a higher term. Liveness after the last fault does not cover these cases, and
//! protocols differ in how they handle them. See Ng, Haridi and Carbone, "Omni-Paxos: Breaking the Barriers of Partial
//! Connectivity", EuroSys 2023.
//!
//! The check measures how long clients waited between consecutive acknowledgements. It ignores periods without pending
//! requests. It also ignores periods in which clients were redirected and contacted no node of the majority. Reads and
//! writes must each be served, so acknowledgements of one kind do not excuse requests of the other that keep failing.

use super::{Certificate, CheckName, Finding, Seconds, Violation};
use crate::history::{Access, History, Operation, Progress};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, MessageKind, Trace};
use std::time::Duration;
use tiny_sort::stable::sort;

/// The number of requests of one kind that must fail after the time limit. Fewer may have used stale connections, or
/// gone to a node outside the majority.
const MIN_LATE_FAILURES: usize = 5;

/// A majority of the voters that stayed fully connected during an interval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectedMajority {
    /// The nodes of the majority.
    pub nodes: HostSet,
    /// The client hosts that could reach all of these nodes.
    pub clients: HostSet,
    /// The start of the interval.
    pub from: ScenarioTime,
    /// The end of the interval.
    pub until: ScenarioTime,
}

/// Parameters of the connected-majority check.
#[derive(Debug, Clone, Copy)]
pub struct ConnectedMajorityParams<'a> {
    /// The majorities that stayed connected despite the faults.
    pub majorities: &'a [ConnectedMajority],
    /// The host of each client, indexed by client.
    pub client_hosts: &'a [HostId],
    /// The maximum time for which clients may wait without any of them being served.
    pub limit: Duration,
}

/// An interval in which no client was served.
#[derive(Debug, Clone, Copy, Default)]
struct Outage {
    from: ScenarioTime,
    until: ScenarioTime,
    /// The total time during which at least one client was waiting for a response.
    waited: Duration,
    /// The number of operations that were in flight.
    attempted: usize,
    /// The number of unanswered operations that started after the time limit and ended within the interval.
    late_failures: usize,
}

/// Returns a violation for the longest outage of a connected majority that exceeds the limit. Operations must be sorted
/// by start time.
pub fn check(history: &History, trace: &Trace, params: &ConnectedMajorityParams) -> Option<Violation> {
    let kinds = [RequestKind::Any, RequestKind::Write, RequestKind::Read];
    kinds
        .into_iter()
        .find_map(|kind| check_kind(history, trace, params, kind))
}

/// Returns the outages of the operations of one kind that exceed the limit, and for which `majority` is at fault.
fn excessive_outages(
    history: &History,
    trace: &Trace,
    params: &ConnectedMajorityParams,
    kind: RequestKind,
    majority: &ConnectedMajority,
) -> Vec<Outage> {
    let is_reachable = |client: u32| {
        let host = params.client_hosts.get(client as usize);
        host.is_some_and(|host| majority.clients.contains(*host))
    };
    let operations: Vec<&Operation> = operations_of_kind(history, kind)
        .filter(|operation| is_reachable(operation.client))
        .collect();

    let is_excessive = |outage: &Outage| {
        // Waiting time counts only for all operations together. A single kind must keep failing after the limit.
        let waited_too_long = matches!(kind, RequestKind::Any) && outage.waited > params.limit;
        waited_too_long || outage.late_failures >= MIN_LATE_FAILURES
    };
    // The majority is at fault only if a request reached it after the limit.
    let is_at_fault = |outage: &Outage| received_request(trace, majority, outage.from + params.limit, outage.until);

    let outages = find_outages(&operations, majority, params.limit);
    outages.into_iter().filter(is_excessive).filter(is_at_fault).collect()
}

/// Returns a violation for the longest excessive outage of the operations of one kind.
fn check_kind(
    history: &History,
    trace: &Trace,
    params: &ConnectedMajorityParams,
    kind: RequestKind,
) -> Option<Violation> {
    let mut excessive = Vec::new();
    for majority in params.majorities {
        for outage in excessive_outages(history, trace, params, kind, majority) {
            excessive.push((majority.nodes, outage));
        }
    }

    let (nodes, outage) = excessive.into_iter().max_by_key(|(_, outage)| outage.waited)?;
    let certificate = Certificate {
        finding: UnavailableMajority { nodes, outage, kind }.into(),
        nodes: nodes.iter().collect(),
        since: Some(outage.from),
        at: Some(outage.until),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::ConnectedMajority,
        certificate,
    })
}

fn operations_of_kind(history: &History, kind: RequestKind) -> impl Iterator<Item = &Operation> {
    // A write that is turned down shows nothing about writes, unless any may be, as with a lock.
    let has_unconditional_writes = history
        .operations
        .iter()
        .any(|operation| operation.access() == Access::Update);

    history.operations.iter().filter(move |operation| match kind {
        RequestKind::Write if has_unconditional_writes && operation.progress() == Some(Progress::Contended) => false,
        RequestKind::Write => operation.op.is_write(),
        RequestKind::Read => !operation.op.is_write(),
        RequestKind::Any => true,
    })
}

/// Returns the gaps longer than `limit` between consecutive acknowledgements while `majority` was connected.
fn find_outages(operations: &[&Operation], majority: &ConnectedMajority, limit: Duration) -> Vec<Outage> {
    let ConnectedMajority { from, until, .. } = *majority;
    let acked = operations
        .iter()
        .filter(|operation| operation.outcome().is_some())
        .map(|operation| operation.end);
    let mut boundaries: Vec<ScenarioTime> = acked
        .filter(|time| (from..until).contains(time))
        .chain([from, until])
        .collect();
    sort(&mut boundaries);

    boundaries
        .windows(2)
        .filter(|gap| gap[1] - gap[0] > limit)
        .map(|gap| measure_outage(operations, gap[0], gap[1], limit))
        .collect()
}

/// Measures how `operations`, which are sorted by start time, fared in an interval without acknowledgements.
fn measure_outage(operations: &[&Operation], from: ScenarioTime, until: ScenarioTime, limit: Duration) -> Outage {
    let in_flight = || {
        operations
            .iter()
            .copied()
            .filter(|operation| operation.start < until && operation.end > from)
    };
    // No operation is acknowledged in the interval, so one that ends within it has failed.
    let is_late_failure = |operation: &&Operation| operation.start > from + limit && operation.end < until;

    Outage {
        from,
        until,
        waited: waiting_time(in_flight(), from, until),
        attempted: in_flight().count(),
        late_failures: in_flight().filter(is_late_failure).count(),
    }
}

/// Returns the time between `from` and `until` during which at least one of the sorted `operations` was in flight.
fn waiting_time<'a>(
    operations: impl Iterator<Item = &'a Operation>,
    from: ScenarioTime,
    until: ScenarioTime,
) -> Duration {
    let mut waited = Duration::ZERO;
    let mut counted_until = from;
    for operation in operations {
        let wait_start = operation.start.max(counted_until);
        let wait_end = operation.end.min(until);
        waited += wait_end - wait_start;
        counted_until = counted_until.max(wait_end);
    }
    waited
}

/// Returns `true` if a node of `majority` received a client request in the given interval.
fn received_request(trace: &Trace, majority: &ConnectedMajority, since: ScenarioTime, until: ScenarioTime) -> bool {
    let at = |time: ScenarioTime| trace.events.partition_point(|event| event.time < time);
    trace.events[at(since)..at(until)].iter().any(|event| {
        let EventKind::Deliver { from, class, .. } = event.kind else {
            return false;
        };
        class != MessageKind::Members && majority.clients.contains(from) && majority.nodes.contains(event.host)
    })
}

/// An outage of a connected majority.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} formed a connected majority from {:.3} to {} but served none of the {} {kind} that their clients \
     attempted",
    format_nodes(*.nodes),
    .outage.from.as_secs_f64(),
    Seconds(.outage.until),
    .outage.attempted
)]
struct UnavailableMajority {
    nodes: HostSet,
    outage: Outage,
    kind: RequestKind,
}

impl Finding for UnavailableMajority {
    fn symptom(&self) -> String {
        format!("no {} are served", self.kind)
    }
}

/// The operations that are checked together.
#[derive(Debug, Clone, Copy, strum::Display)]
enum RequestKind {
    #[strum(to_string = "operations")]
    Any,
    #[strum(to_string = "writes")]
    Write,
    #[strum(to_string = "reads")]
    Read,
}

fn format_nodes(nodes: HostSet) -> String {
    let mut names: Vec<String> = nodes.iter().map(|node| node.to_string()).collect();
    let last = names.pop().unwrap_or_default();
    if names.is_empty() {
        last
    } else {
        format!("{} and {last}", names.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::OperationStatus;
    use schism_trace::MessageId;
    use schism_trace::kv::{Key, Op, Response};
    use std::ops::Range;

    const CLIENTS: HostId = HostId(6);
    const UNREACHABLE_CLIENTS: HostId = HostId(7);
    const REACHABLE_CLIENT: u32 = 0;
    const UNREACHABLE_CLIENT: u32 = 1;
    const MAJORITY_NODE: HostId = HostId(3);
    const MINORITY_NODE: HostId = HostId(5);
    const LIMIT: Duration = Duration::from_secs(7);
    const ACKED: OperationStatus = OperationStatus::Ok {
        outcome: Response::Done,
        by: None,
    };
    const TIMED_OUT: OperationStatus = OperationStatus::Info;

    /// Creates an operation of `client` with start and end times in seconds.
    fn operation(client: u32, seconds: Range<f64>, status: OperationStatus) -> Operation {
        let at = |secs| ScenarioTime::ZERO + Duration::from_secs_f64(secs);
        Operation::new(
            client,
            Op::Get { key: Key(1) },
            at(seconds.start)..at(seconds.end),
            status,
        )
    }

    /// Creates consecutive unacknowledged operations of client 0, each lasting two seconds.
    fn timed_out(seconds: Range<u32>) -> Vec<Operation> {
        seconds
            .step_by(2)
            .map(|s| operation(REACHABLE_CLIENT, f64::from(s)..f64::from(s) + 2.0, TIMED_OUT))
            .collect()
    }

    /// Runs the check on a trace in which n2, n3 and n4 are connected from 8 s to 28 s, and clients send a request to
    /// `target` every second. Client 0 can reach the majority and client 1 cannot.
    fn run_check(operations: &[Operation], target: HostId) -> Option<Certificate> {
        let request = |second: u64| {
            let message = MessageId {
                host: CLIENTS,
                number: second as u32,
            };
            let kind = EventKind::Deliver {
                from: CLIENTS,
                message,
                class: MessageKind::Request,
            };
            (second, target.0, kind)
        };
        let node_count = 5;
        let trace = crate::test_trace_in(ScenarioTime::from_secs, node_count, (0..40).map(request));

        let mut history = History {
            operations: operations.to_vec(),
        };
        history.sort();

        let majorities = &[ConnectedMajority {
            nodes: [2, 3, 4].map(HostId).into_iter().collect(),
            clients: HostSet::singleton(CLIENTS),
            from: ScenarioTime::from_secs(8),
            until: ScenarioTime::from_secs(28),
        }];
        let params = ConnectedMajorityParams {
            majorities,
            client_hosts: &[CLIENTS, UNREACHABLE_CLIENTS],
            limit: LIMIT,
        };
        check(&history, &trace, &params).map(|violation| violation.certificate)
    }

    #[test]
    fn outage_reports_majority_and_interval() {
        let certificate = run_check(&timed_out(8..28), MAJORITY_NODE).unwrap();
        assert_eq!(
            certificate.to_string(),
            "n2, n3 and n4 formed a connected majority from 8.000 to 28.000 s but served none of the 10 operations \
             that their clients attempted"
        );
        assert_eq!(certificate.nodes, [2, 3, 4].map(HostId));
        assert_eq!(certificate.since, Some(ScenarioTime::from_secs(8)));
        assert_eq!(certificate.at, Some(ScenarioTime::from_secs(28)));
    }

    /// The majority is connected from 8 s to 28 s, and the limit is 7 s. All other requests in that time fail.
    #[test]
    fn acknowledgements_within_limit_prevent_violation() {
        let outage_despite = |acked: &[Operation]| run_check(&[&timed_out(8..28)[..], acked].concat(), MAJORITY_NODE);

        let first = operation(REACHABLE_CLIENT, 14.5..14.6, ACKED);
        assert_eq!(
            outage_despite(std::slice::from_ref(&first)).unwrap().since,
            Some(ScenarioTime::from_millis(14600)),
            "13.4 s pass without another acknowledgement"
        );

        let second = operation(REACHABLE_CLIENT, 21.4..21.5, ACKED);
        assert_eq!(outage_despite(&[first, second]), None);

        let elsewhere = operation(UNREACHABLE_CLIENT, 14.5..14.6, ACKED);
        assert_eq!(
            outage_despite(&[elsewhere]).unwrap().since,
            Some(ScenarioTime::from_secs(8)),
            "clients that cannot reach the majority are ignored"
        );
    }

    /// Checks one brief write and one brief read in each second in which the majority is connected.
    fn symptom(write_status_at: fn(u32) -> OperationStatus, read_status: OperationStatus) -> Option<String> {
        let mut operations = Vec::new();
        for second in 8..28u32 {
            let interval = f64::from(second) + 0.1..f64::from(second) + 0.2;
            let read = operation(REACHABLE_CLIENT, interval, read_status);
            let write = Operation {
                op: Op::Put {
                    key: Key(1),
                    value: u64::from(second),
                },
                status: write_status_at(second),
                ..read.clone()
            };
            operations.extend([write, read]);
        }
        run_check(&operations, MAJORITY_NODE).map(|certificate| certificate.finding.symptom())
    }

    #[test]
    fn reads_do_not_hide_an_outage_of_writes() {
        assert_eq!(symptom(|_| TIMED_OUT, ACKED).unwrap(), "no writes are served");
        assert_eq!(symptom(|_| ACKED, TIMED_OUT).unwrap(), "no reads are served");
        assert_eq!(symptom(|_| TIMED_OUT, TIMED_OUT).unwrap(), "no operations are served");
        assert_eq!(
            symptom(|second| if second == 18 { ACKED } else { TIMED_OUT }, ACKED),
            None,
            "too few writes fail after the limit"
        );
    }

    /// The majority is connected from 8 s to 28 s, and clients may wait for 7 s in total.
    #[test]
    fn time_without_requests_is_not_an_outage() {
        assert_eq!(
            run_check(&timed_out(8..14), MAJORITY_NODE),
            None,
            "clients waited for only 6 of 20 seconds"
        );
        assert!(
            run_check(&[timed_out(8..12), timed_out(20..24)].concat(), MAJORITY_NODE).is_some(),
            "clients waited for 8 seconds"
        );
        assert_eq!(
            run_check(&timed_out(8..28), MINORITY_NODE),
            None,
            "clients contacted only a node outside the majority"
        );
        assert_eq!(
            run_check(&timed_out(28..40), MAJORITY_NODE),
            None,
            "the requests came after the interval"
        );
    }
}
