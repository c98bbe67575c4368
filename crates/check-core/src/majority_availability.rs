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
use crate::history::{History, Operation};
use schism_trace::kv::Op;
use schism_trace::{EventKind, HostId, HostSet, MessageKind, Trace};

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
    /// The start of the interval, in nanoseconds.
    pub from_ns: u64,
    /// The end of the interval, in nanoseconds.
    pub until_ns: u64,
}

/// Parameters of the connected-majority check.
#[derive(Debug, Clone, Copy)]
pub struct ConnectedMajorityParams<'a> {
    /// The majorities that stayed connected despite the faults.
    pub majorities: &'a [ConnectedMajority],
    /// The host of each client, indexed by client.
    pub client_hosts: &'a [HostId],
    /// The maximum time for which clients may wait without any of them being served, in nanoseconds.
    pub limit_ns: u64,
}

/// An interval in which no client was served.
#[derive(Debug, Clone, Copy, Default)]
struct Outage {
    from_ns: u64,
    until_ns: u64,
    /// The total time during which at least one client was waiting for a response.
    waited_ns: u64,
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

/// Checks the operations of one kind.
fn check_kind(
    history: &History,
    trace: &Trace,
    params: &ConnectedMajorityParams,
    kind: RequestKind,
) -> Option<Violation> {
    // A cas that is rejected shows nothing about writes, unless there are no others, as for a lock.
    let has_puts = history
        .operations
        .iter()
        .any(|operation| matches!(operation.op, Op::Put { .. }));
    let is_selected = |operation: &&Operation| match kind {
        RequestKind::Write if has_puts && operation.outcome().is_some() => operation.is_acknowledged_write(),
        RequestKind::Write => operation.op.is_write(),
        RequestKind::Read => !operation.op.is_write(),
        RequestKind::Any => true,
    };
    let outages = params.majorities.iter().flat_map(|majority| {
        let is_from_reachable_client = |operation: &&Operation| {
            let client_host = params.client_hosts.get(operation.client as usize);
            client_host.is_some_and(|client_host| majority.clients.contains(*client_host))
        };
        let operations = Vec::from_iter(
            history
                .operations
                .iter()
                .filter(is_selected)
                .filter(is_from_reachable_client),
        );
        let outages = find_outages(&operations, majority, params.limit_ns);
        outages.into_iter().map(move |outage| (majority, outage))
    });
    let is_excessive = |outage: &Outage| {
        outage.late_failures >= MIN_LATE_FAILURES
            || matches!(kind, RequestKind::Any) && outage.waited_ns > params.limit_ns
    };
    let candidates = outages
        .filter(|(_, outage)| is_excessive(outage))
        .filter(|(majority, outage)| {
            received_request(trace, majority, outage.from_ns + params.limit_ns, outage.until_ns)
        });
    let (majority, outage) = candidates.max_by_key(|(_, outage)| outage.waited_ns)?;
    let nodes: Vec<HostId> = majority.nodes.iter().collect();
    let finding = UnavailableMajority {
        nodes: majority.nodes,
        outage,
        kind,
    };
    let (since_ns, at_ns) = (Some(outage.from_ns), Some(outage.until_ns));

    let certificate = Certificate {
        finding: finding.into(),
        nodes,
        since_ns,
        at_ns,
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::ConnectedMajority,
        certificate,
    })
}

/// Returns the gaps longer than `limit_ns` between consecutive acknowledgements while `majority` was connected.
fn find_outages(operations: &[&Operation], majority: &ConnectedMajority, limit_ns: u64) -> Vec<Outage> {
    let (from_ns, until_ns) = (majority.from_ns, majority.until_ns);
    let acked = operations
        .iter()
        .filter(|operation| operation.outcome().is_some())
        .map(|operation| operation.end_ns);
    let mut boundaries: Vec<u64> = acked
        .filter(|ns| (from_ns..until_ns).contains(ns))
        .chain([from_ns, until_ns])
        .collect();
    boundaries.sort_unstable();
    let measure_outage = |boundaries: &[u64]| {
        let mut outage = Outage {
            from_ns: boundaries[0],
            until_ns: boundaries[1],
            ..Outage::default()
        };
        let mut counted_ns = outage.from_ns;
        let overlaps_gap =
            |operation: &&&Operation| operation.start_ns < boundaries[1] && operation.end_ns > boundaries[0];
        for operation in operations.iter().filter(overlaps_gap) {
            let until_ns = operation.end_ns.min(boundaries[1]);
            outage.waited_ns += until_ns.saturating_sub(operation.start_ns.max(counted_ns));
            counted_ns = counted_ns.max(until_ns);
            outage.attempted += 1;
            let is_late = operation.start_ns > outage.from_ns + limit_ns && operation.end_ns < outage.until_ns;
            outage.late_failures += usize::from(is_late);
        }
        outage
    };
    boundaries
        .windows(2)
        .filter(|boundaries| boundaries[1] - boundaries[0] > limit_ns)
        .map(measure_outage)
        .collect()
}

/// Returns `true` if a node of `majority` received a client request in the given interval.
fn received_request(trace: &Trace, majority: &ConnectedMajority, from_ns: u64, until_ns: u64) -> bool {
    let at = |ns: u64| trace.events.partition_point(|event| event.t_ns < ns);
    trace.events[at(from_ns)..at(until_ns)].iter().any(|event| {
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
    .outage.from_ns as f64 / 1e9,
    Seconds(.outage.until_ns),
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
    use schism_trace::kv::{Key, Op, RequestId, Response};
    use schism_trace::{Event, MessageId};

    const CLIENTS: HostId = HostId(6);
    const UNREACHABLE_CLIENTS: HostId = HostId(7);
    const LIMIT_NS: u64 = 7_000_000_000;

    /// Creates an operation of `client` with start and end times in seconds.
    fn operation(client: u32, from_s: f64, until_s: f64, is_acked: bool) -> Operation {
        let status = if is_acked {
            OperationStatus::Ok {
                outcome: Response::Done,
                by: None,
            }
        } else {
            OperationStatus::Info
        };
        let (start_ns, end_ns) = ((from_s * 1e9) as u64, (until_s * 1e9) as u64);
        let (request_id, op) = (
            RequestId {
                session: 0,
                sequence: 0,
            },
            Op::Get { key: Key(1) },
        );
        Operation {
            id: 0,
            client,
            request_id,
            op,
            planned_ns: start_ns,
            start_ns,
            end_ns,
            status,
            attempts: 1,
        }
    }

    /// Creates consecutive unacknowledged operations of client 0, each lasting two seconds.
    fn timed_out(from_s: u32, until_s: u32) -> Vec<Operation> {
        (from_s..until_s)
            .step_by(2)
            .map(|s| operation(0, s.into(), f64::from(s) + 2.0, false))
            .collect()
    }

    /// Runs the check on a trace in which n2, n3 and n4 are connected from 8 s to 28 s, and clients send a request to
    /// `target` every second. Client 0 can reach the majority and client 1 cannot.
    fn run_check(operations: &[Operation], target: HostId) -> Option<Certificate> {
        let request = |s: u64| {
            let message = MessageId {
                host: CLIENTS,
                number: s as u32,
            };
            let kind = EventKind::Deliver {
                from: CLIENTS,
                message,
                class: MessageKind::Request,
            };
            Event {
                t_ns: s * 1_000_000_000,
                host: target,
                seq: 0,
                kind,
            }
        };
        let trace = Trace {
            nodes: 5,
            events: (0..40).map(request).collect(),
            ..Trace::default()
        };
        let nodes = [2, 3, 4].map(HostId).into_iter().collect();
        let (clients, from_ns, until_ns) = (HostSet::singleton(CLIENTS), 8_000_000_000, 28_000_000_000);
        let majorities = &[ConnectedMajority {
            nodes,
            clients,
            from_ns,
            until_ns,
        }];
        let mut history = History {
            operations: operations.to_vec(),
        };
        history.sort();
        let params = ConnectedMajorityParams {
            majorities,
            client_hosts: &[CLIENTS, UNREACHABLE_CLIENTS],
            limit_ns: LIMIT_NS,
        };
        check(&history, &trace, &params).map(|violation| violation.certificate)
    }

    #[test]
    fn outage_reports_majority_and_interval() {
        let certificate = run_check(&timed_out(8, 28), HostId(3)).unwrap();
        assert_eq!(
            certificate.to_string(),
            "n2, n3 and n4 formed a connected majority from 8.000 to 28.000 s but served none of the 10 operations \
             that their clients attempted"
        );
        assert_eq!(certificate.nodes, [2, 3, 4].map(HostId));
        assert_eq!(
            (certificate.since_ns, certificate.at_ns),
            (Some(8_000_000_000), Some(28_000_000_000))
        );
    }

    #[test]
    fn acknowledgements_within_limit_prevent_violation() {
        let with = |operation| {
            run_check(&[timed_out(8, 28), vec![operation]].concat(), HostId(3)).map(|certificate| certificate.since_ns)
        };
        assert_eq!(
            with(operation(0, 14.5, 14.6, true)),
            Some(Some(14_600_000_000)),
            "13.4 s pass without another acknowledgement"
        );
        let served = [operation(0, 14.5, 14.6, true), operation(0, 21.4, 21.5, true)];
        assert_eq!(
            run_check(&[timed_out(8, 28), served.to_vec()].concat(), HostId(3)),
            None
        );
        assert_eq!(
            with(operation(1, 14.5, 14.6, true)),
            Some(Some(8_000_000_000)),
            "clients that cannot reach the majority are ignored"
        );
    }

    #[test]
    fn reads_do_not_hide_an_outage_of_writes() {
        let brief = |s: u32, is_acked| operation(0, f64::from(s) + 0.1, f64::from(s) + 0.2, is_acked);
        let put = |s, is_acked| Operation {
            op: Op::Put {
                key: Key(1),
                value: s as u64,
            },
            ..brief(s, is_acked)
        };
        let symptom = |write: &dyn Fn(u32) -> Operation, is_read_acked| {
            let operations = Vec::from_iter((8..28).flat_map(|s| [write(s), brief(s, is_read_acked)]));
            run_check(&operations, HostId(3)).map(|certificate| certificate.finding.symptom())
        };
        assert_eq!(symptom(&|s| put(s, false), true).unwrap(), "no writes are served");
        assert_eq!(symptom(&|s| put(s, true), false).unwrap(), "no reads are served");
        assert_eq!(symptom(&|s| put(s, false), false).unwrap(), "no operations are served");
        assert_eq!(
            symptom(&|s| put(s, s == 18), true),
            None,
            "too few writes fail after the limit"
        );
    }

    #[test]
    fn time_without_requests_is_not_an_outage() {
        assert_eq!(
            run_check(&timed_out(8, 14), HostId(3)),
            None,
            "clients waited for only 6 of 20 seconds"
        );
        assert!(
            run_check(&[timed_out(8, 12), timed_out(20, 24)].concat(), HostId(3)).is_some(),
            "clients waited for 8 seconds"
        );
        assert_eq!(
            run_check(&timed_out(8, 28), HostId(5)),
            None,
            "clients contacted only a node outside the majority"
        );
        assert_eq!(
            run_check(&timed_out(28, 40), HostId(3)),
            None,
            "the requests came after the interval"
        );
    }
}
