//! Liveness check: within a bounded time after the last fault ends and all nodes are up, every client is served and the
//! replicas converge.
//!
//! A client is served if it invokes both a write and a get after the last fault, and both are acknowledged within the
//! time limit. The limit is measured from the client's first attempt at each kind of operation, so an idle client does
//! not cause a violation. Every client makes a final attempt at the end of the run.
//!
//! A lock need not be fair. If all writes are compare-and-sets, a rejection therefore counts once any has succeeded.

use super::{Certificate, CheckName, Finding, Seconds, Violation, replica_convergence};
use crate::history::{Access, History, Operation};
use schism_trace::kv::Op;
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{HostSet, Trace};
use std::collections::BTreeMap;
use std::time::Duration;

/// Who must recover, which depends on whether a fault never ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecoveryScope {
    /// No fault was scheduled. Every client must be served.
    NoFaults,
    /// All faults have ended. Every client must be served.
    Cluster,
    /// A fault never ends, and the history has only the clients that can reach a connected majority.
    MajorityClients,
    /// A fault never ends, but every client must be served.
    AllClients,
}

/// Parameters of the liveness check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LivenessParams {
    /// The time at which the last fault had ended and all nodes were up.
    pub last_fault_end: ScenarioTime,
    /// The time allowed for recovery: ten times the maximum election timeout.
    pub limit: Duration,
    /// The number of clients, each of which must be served.
    pub clients: u32,
    /// Whether liveness is required, which is the case if the faults left a quorum with intact disks.
    pub required: bool,
    /// Who must recover.
    pub scope: RecoveryScope,
    /// The nodes whose states must converge.
    pub replicas: HostSet,
}

/// The result of the liveness check.
#[derive(Debug, Clone, PartialEq)]
pub struct LivenessReport {
    /// Whether every client was served in time and the replicas converged.
    pub live: bool,
    /// The violation, if liveness is required and does not hold.
    pub violation: Option<Violation>,
    /// The time from the end of the workload and the faults until every client had both a write and a get
    /// acknowledged. `None` if some client was never served.
    pub recovered: Option<Duration>,
}

/// A client's first attempt and first acknowledgement after the last fault, for one kind of operation.
#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    first_attempt: Option<ScenarioTime>,
    first_ack: Option<ScenarioTime>,
}

impl Progress {
    /// Records an operation, and the time at which it was served, if it was.
    fn record(&mut self, start: ScenarioTime, served_at: Option<ScenarioTime>) {
        let earliest = |known: Option<ScenarioTime>, new: ScenarioTime| Some(known.map_or(new, |known| known.min(new)));
        self.first_attempt = earliest(self.first_attempt, start);
        if let Some(served_at) = served_at {
            self.first_ack = earliest(self.first_ack, served_at);
        }
    }

    fn is_served_within(&self, limit: Duration) -> bool {
        match (self.first_attempt, self.first_ack) {
            (Some(attempt), Some(ack)) => ack <= attempt + limit,
            _ => false,
        }
    }
}

/// The progress of one client after the last fault.
#[derive(Debug, Clone, Copy, Default)]
struct ClientProgress {
    writes: Progress,
    gets: Progress,
}

/// Checks liveness; `trace` is used only for the replicas' final states.
pub fn check(history: &History, trace: &Trace, params: &LivenessParams) -> LivenessReport {
    let clients = progress_by_client(history, params.last_fault_end);
    let failure = match check_clients(&clients, params) {
        Some(finding) => Some(Violation {
            check: CheckName::Liveness,
            certificate: Certificate {
                finding: finding.into(),
                ..Certificate::default()
            },
        }),
        None => replica_convergence::check(trace, params.replicas),
    };

    let mut report = LivenessReport {
        live: failure.is_none(),
        violation: None,
        recovered: recovery_time(&clients, params),
    };
    if params.required
        && let Some(mut violation) = failure
    {
        violation.certificate.at = Some(params.last_fault_end + params.limit);
        report.violation = Some(violation);
    }
    report
}

/// Returns the progress from `since` on of every client that has invoked an operation at any time.
fn progress_by_client(history: &History, since: ScenarioTime) -> BTreeMap<u32, ClientProgress> {
    let first_grant = first_lock_grant(history, since);

    let mut clients: BTreeMap<u32, ClientProgress> = BTreeMap::new();
    for operation in &history.operations {
        let client = clients.entry(operation.client).or_default();
        if operation.start < since {
            continue;
        }

        let is_get = matches!(operation.op, Op::Get { .. });
        let progress = if is_get { &mut client.gets } else { &mut client.writes };
        progress.record(operation.start, served_at(operation, first_grant));
    }
    clients
}

/// Returns the time from which `operation` counts as served, if it does.
fn served_at(operation: &Operation, first_grant: Option<ScenarioTime>) -> Option<ScenarioTime> {
    if operation.outcome().is_none() {
        None
    } else if operation.is_served() {
        Some(operation.end)
    } else {
        // A lock need not be fair, so a rejection counts once any client has been granted the lock.
        first_grant.map(|first_grant| operation.end.max(first_grant))
    }
}

/// Returns the time of the first successful write from `since` on, if each of these writes depends on the state and so may
/// be turned down.
fn first_lock_grant(history: &History, since: ScenarioTime) -> Option<ScenarioTime> {
    let writes = history
        .operations
        .iter()
        .filter(|operation| operation.start >= since && operation.op.is_write());
    let are_all_conditional = writes.clone().all(|write| write.access() == Access::ReadAndUpdate);
    if !are_all_conditional {
        return None;
    }

    let grants = writes.filter(|write| write.is_acknowledged_write());
    grants.map(|grant| grant.end).min()
}

/// Returns a violation unless every client had a write and a get acknowledged in time.
fn check_clients(clients: &BTreeMap<u32, ClientProgress>, params: &LivenessParams) -> Option<LivenessViolation> {
    let is_served = |client: &ClientProgress| {
        client.writes.is_served_within(params.limit) && client.gets.is_served_within(params.limit)
    };
    let unserved: Vec<u32> = clients
        .iter()
        .filter(|(_, progress)| !is_served(progress))
        .map(|(client, _)| *client)
        .collect();
    // A client that never invoked an operation has no entry.
    let inactive = (params.clients as usize).saturating_sub(clients.len());

    match unserved.first() {
        Some(&client) => Some(LivenessViolation::UnservedClients {
            count: unserved.len() + inactive,
            clients: params.clients.max(clients.len() as u32),
            client,
            params: *params,
        }),
        None if inactive > 0 => Some(LivenessViolation::InactiveClients {
            count: inactive,
            clients: params.clients,
        }),
        None => None,
    }
}

/// Computes [`LivenessReport::recovered`].
fn recovery_time(clients: &BTreeMap<u32, ClientProgress>, params: &LivenessParams) -> Option<Duration> {
    if clients.is_empty() || clients.len() < params.clients as usize {
        return None;
    }

    let mut last_ack = ScenarioTime::ZERO;
    for client in clients.values() {
        let write_ack = client.writes.first_ack?;
        let get_ack = client.gets.first_ack?;
        last_ack = last_ack.max(write_ack).max(get_ack);
    }
    Some(last_ack - params.last_fault_end)
}

/// A failure to serve clients after the faults.
#[derive(Debug, thiserror::Error)]
enum LivenessViolation {
    #[error(
        "{count} of {clients} clients, including client {client}, did not have each kind of request acknowledged \
         within {:.1} s, although {} {}",
        .params.limit.decimal_secs(),
        describe_circumstances(.params),
        Seconds(.params.last_fault_end)
    )]
    UnservedClients {
        count: usize,
        clients: u32,
        client: u32,
        params: LivenessParams,
    },
    #[error("{count} of {clients} clients never invoked an operation")]
    InactiveClients { count: usize, clients: u32 },
}

impl Finding for LivenessViolation {
    fn symptom(&self) -> String {
        match self {
            LivenessViolation::UnservedClients { .. } => "clients are not served".to_owned(),
            LivenessViolation::InactiveClients { .. } => String::new(),
        }
    }
}

fn describe_circumstances(params: &LivenessParams) -> &'static str {
    match params.scope {
        RecoveryScope::NoFaults => "no fault was scheduled and the workload had ended by",
        RecoveryScope::Cluster => "the last scheduled fault had ended by",
        RecoveryScope::MajorityClients => "they could reach a connected majority from",
        RecoveryScope::AllClients => "the scenario requires that despite the remaining faults, from",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::OperationStatus;
    use schism_trace::kv::{Key, Response};
    use schism_trace::{EventKind, HostId};
    use std::ops::Range;

    const PARAMS: LivenessParams = LivenessParams {
        last_fault_end: ScenarioTime::from_nanos(100),
        limit: Duration::from_nanos(50),
        clients: 2,
        required: true,
        scope: RecoveryScope::Cluster,
        replicas: HostSet::singleton(HostId(1)).union(HostSet::singleton(HostId(2))),
    };

    const KEY: Key = Key(1);
    const CLIENT_0: u32 = 0;
    const CLIENT_1: u32 = 1;

    /// The final states of the two replicas.
    const EQUAL_STATES: [u64; 2] = [7, 7];
    const DIVERGED_STATES: [u64; 2] = [7, 8];

    fn acknowledged(client: u32, op: Op, nanos: Range<u64>, outcome: Response) -> Operation {
        Operation::new(
            client,
            op,
            crate::test_interval(nanos),
            OperationStatus::Ok { outcome, by: None },
        )
    }

    fn put(client: u32, nanos: Range<u64>) -> Operation {
        let value = nanos.start;
        acknowledged(client, Op::Put { key: KEY, value }, nanos, Response::Done)
    }

    fn get(client: u32, nanos: Range<u64>) -> Operation {
        acknowledged(client, Op::Get { key: KEY }, nanos, Response::Value(None))
    }

    fn timed_out(operation: Operation) -> Operation {
        Operation {
            status: OperationStatus::Info,
            ..operation
        }
    }

    fn served(client: u32) -> [Operation; 2] {
        [put(client, 120..130), get(client, 130..140)]
    }

    fn run_check(operations: &[Operation], states: [u64; 2], params: &LivenessParams) -> LivenessReport {
        let finals = (1..)
            .zip(states)
            .map(|(node, state)| (500, node, EventKind::Final { state }));
        let operations = operations.to_vec();
        check(&History { operations }, &crate::test_trace(2, finals), params)
    }

    /// The last fault ends at 100 ns, and the limit is 50 ns. A `served` client completes a put and a get by 140 ns.
    #[test]
    fn served_clients_and_equal_replicas_are_live() {
        let report = run_check(&[served(CLIENT_0), served(CLIENT_1)].concat(), EQUAL_STATES, &PARAMS);
        assert_eq!(
            report,
            LivenessReport {
                live: true,
                violation: None,
                recovered: Some(Duration::from_nanos(40))
            }
        );

        let retried = [
            &[timed_out(put(CLIENT_0, 101..119))][..],
            &served(CLIENT_0),
            &served(CLIENT_1),
        ]
        .concat();
        assert!(
            run_check(&retried, EQUAL_STATES, &PARAMS).live,
            "a failed attempt is allowed if another succeeds in time"
        );

        let idle = [put(CLIENT_0, 400..410), get(CLIENT_0, 410..420)];
        assert!(
            run_check(&[idle, served(CLIENT_1)].concat(), EQUAL_STATES, &PARAMS).live,
            "the limit runs from the client's first attempt"
        );

        let at_limit = [put(CLIENT_0, 100..150), get(CLIENT_0, 100..110)];
        assert!(
            run_check(&[at_limit, served(CLIENT_1)].concat(), EQUAL_STATES, &PARAMS).live,
            "both bounds are inclusive"
        );
    }

    /// The last fault ends at 100 ns. Both clients then need a put and a get, each within 50 ns of its first attempt.
    #[test]
    fn client_not_served_in_time_is_a_violation() {
        let late_write = [
            timed_out(put(CLIENT_0, 101..119)),
            put(CLIENT_0, 140..160),
            get(CLIENT_0, 120..130),
        ];
        let timely_put = || put(CLIENT_1, 120..130);
        let with_client_0_served = |others: &[Operation]| [&served(CLIENT_0)[..], others].concat();
        let cases = [
            ("only one kind", with_client_0_served(&[timely_put()])),
            ("late write", [&late_write[..], &served(CLIENT_1)].concat()),
            (
                "unacknowledged get",
                with_client_0_served(&[timely_put(), timed_out(get(CLIENT_1, 120..130))]),
            ),
            (
                "before the fault ended",
                with_client_0_served(&[timely_put(), get(CLIENT_1, 99..130)]),
            ),
            ("client without operations", with_client_0_served(&[])),
        ];

        for (name, operations) in cases {
            let report = run_check(&operations, EQUAL_STATES, &PARAMS);
            assert!(!report.live, "{name}");
            assert!(report.violation.is_some(), "{name}");
        }
    }

    #[test]
    fn diverged_replicas_are_a_violation_only_if_liveness_is_required() {
        let operations = [served(CLIENT_0), served(CLIENT_1)].concat();
        assert!(run_check(&operations, DIVERGED_STATES, &PARAMS).violation.is_some());

        let optional = LivenessParams {
            required: false,
            ..PARAMS
        };
        let report = run_check(&operations, DIVERGED_STATES, &optional);
        assert!(!report.live);
        assert!(report.violation.is_none());
    }

    #[test]
    fn certificate_counts_unserved_clients() {
        let params = LivenessParams {
            last_fault_end: ScenarioTime::from_secs(3),
            limit: Duration::from_secs(2),
            clients: 5,
            ..PARAMS
        };
        let operations = [timed_out(put(1, 4_000_000_000..4_000_000_001)), put(2, 0..1)];

        let Certificate { finding, at, .. } = run_check(&operations, EQUAL_STATES, &params)
            .violation
            .unwrap()
            .certificate;
        let explanation = finding.to_string();
        assert_eq!(
            explanation,
            "5 of 5 clients, including client 1, did not have each kind of request acknowledged within 2.0 s, \
             although the last scheduled fault had ended by 3.000 s"
        );
        assert_eq!(at, Some(ScenarioTime::from_secs(5)));
    }

    #[test]
    fn lock_must_be_granted_to_some_client() {
        let cas = Op::Cas {
            key: KEY,
            expected: None,
            new: 1,
        };
        let acquire = |client, outcome| acknowledged(client, cas, 110..120, outcome);

        for (outcome, is_live) in [(Response::Swapped, true), (Response::Unmatched, false)] {
            let reads = [0, 1].map(|client| get(client, 100..105));
            let operations = [&reads[..], &[acquire(0, outcome), acquire(1, Response::Unmatched)]].concat();
            assert_eq!(check(&History { operations }, &Trace::default(), &PARAMS).live, is_live);
        }
    }
}
