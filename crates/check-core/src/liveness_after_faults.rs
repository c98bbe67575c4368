//! Liveness check: within a bounded time after the last fault ends and all nodes are up, every client is served and the
//! replicas converge.
//!
//! A client is served if it invokes both a write and a get after the last fault, and both are acknowledged within the
//! time limit. The limit is measured from the client's first attempt at each kind of operation, so an idle client does
//! not cause a violation. Every client makes a final attempt at the end of the run.
//!
//! A lock need not be fair. If all writes are compare-and-sets, a rejection therefore counts once any has succeeded.

use super::{AnyFinding, Certificate, CheckName, Finding, Seconds, Violation, replica_convergence};
use crate::history::History;
use schism_trace::kv::Op;
use schism_trace::{HostSet, Trace};
use std::collections::BTreeMap;

/// Parameters of the liveness check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LivenessParams {
    /// The time at which the last fault had ended and all nodes were up, in nanoseconds.
    pub last_fault_end_ns: u64,
    /// The time allowed for recovery, in nanoseconds: ten times the maximum election timeout.
    pub limit_ns: u64,
    /// The number of clients, each of which must be served.
    pub clients: u32,
    /// Whether liveness is required, which is the case if the faults left a quorum with intact disks.
    pub required: bool,
    /// Whether a fault never ends. The replicas may then differ, and `history` should have only the clients that can
    /// reach a connected majority.
    pub has_permanent_fault: bool,
    /// The nodes that rightly refuse to run. Their states are not compared.
    pub excused: HostSet,
}

/// The result of the liveness check.
#[derive(Debug, Clone, PartialEq)]
pub struct LivenessReport {
    /// Whether every client was served in time and the replicas converged.
    pub live: bool,
    /// The violation, if liveness is required and does not hold.
    pub violation: Option<Violation>,
    /// The time from the end of the workload and the faults until every client had both a write and a get
    /// acknowledged, in nanoseconds. `None` if some client was never served.
    pub recovered_ns: Option<u64>,
}

/// A client's first attempt and first acknowledgement after the last fault, for one kind of operation.
#[derive(Debug, Clone, Copy, Default)]
struct ClientProgress {
    first_attempt_ns: Option<u64>,
    first_ack_ns: Option<u64>,
}

/// Checks liveness; `trace` is used only for the replicas' final states.
pub fn check(history: &History, trace: &Trace, params: &LivenessParams) -> LivenessReport {
    let mut clients: BTreeMap<u32, [ClientProgress; 2]> = BTreeMap::new();
    let writes = || {
        history
            .operations
            .iter()
            .filter(|operation| operation.start_ns >= params.last_fault_end_ns && operation.op.is_write())
    };
    let is_lock = writes().all(|write| matches!(write.op, Op::Cas { .. }));
    let grant_ns = writes()
        .filter(|write| is_lock && write.is_acknowledged_write())
        .map(|write| write.end_ns)
        .min();
    for operation in &history.operations {
        let clients = clients.entry(operation.client).or_default();
        if operation.start_ns < params.last_fault_end_ns {
            continue;
        }
        let is_get = matches!(operation.op, Op::Get { .. });
        let progress = &mut clients[usize::from(is_get)];
        let earliest = |known: Option<u64>, new: u64| Some(known.map_or(new, |known| known.min(new)));
        progress.first_attempt_ns = earliest(progress.first_attempt_ns, operation.start_ns);
        if is_get && operation.outcome().is_some() || operation.is_acknowledged_write() {
            progress.first_ack_ns = earliest(progress.first_ack_ns, operation.end_ns);
        } else if let Some(grant_ns) = grant_ns.filter(|_| operation.outcome().is_some()) {
            progress.first_ack_ns = earliest(progress.first_ack_ns, operation.end_ns.max(grant_ns));
        }
    }
    let in_time = |progress: &ClientProgress| {
        progress
            .first_attempt_ns
            .zip(progress.first_ack_ns)
            .is_some_and(|(attempted, acked)| acked <= attempted + params.limit_ns)
    };
    let unserved: Vec<u32> = clients
        .iter()
        .filter(|(_, clients)| !clients.iter().all(in_time))
        .map(|(client, _)| *client)
        .collect();
    let inactive = (params.clients as usize).saturating_sub(clients.len());

    let finding = match (unserved.first(), inactive) {
        (Some(&client), _) => Some(AnyFinding::from(LivenessViolation::UnservedClients {
            count: unserved.len() + inactive,
            clients: params.clients.max(clients.len() as u32),
            client,
            params: *params,
        })),
        (None, 1..) => Some(
            LivenessViolation::InactiveClients {
                count: inactive,
                clients: params.clients,
            }
            .into(),
        ),
        (None, 0) if params.has_permanent_fault => None,
        (None, 0) => replica_convergence::check(trace, params.excused).map(|diverged| diverged.certificate.finding),
    };

    let acks = clients.values().flatten().map(|progress| progress.first_ack_ns);
    let last_ack = acks
        .collect::<Option<Vec<u64>>>()
        .and_then(|acks| acks.into_iter().max());
    let recovered_ns = last_ack
        .filter(|_| inactive == 0)
        .map(|ack| ack - params.last_fault_end_ns);
    let live = finding.is_none();
    if !params.required {
        return LivenessReport {
            live,
            violation: None,
            recovered_ns,
        };
    }

    let violation = finding.map(|finding| Violation {
        check: if unserved.is_empty() && inactive == 0 {
            CheckName::Convergence
        } else {
            CheckName::Liveness
        },
        certificate: Certificate {
            finding,
            at_ns: Some(params.last_fault_end_ns + params.limit_ns),
            ..Certificate::default()
        },
    });
    LivenessReport {
        live,
        violation,
        recovered_ns,
    }
}

/// A failure to serve clients after the faults.
#[derive(Debug, thiserror::Error)]
enum LivenessViolation {
    #[error(
        "{count} of {clients} clients, including client {client}, did not have each kind of request acknowledged \
         within {:.1} s, although {} {}",
        .params.limit_ns as f64 / 1e9,
        describe_circumstances(.params),
        Seconds(.params.last_fault_end_ns)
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
    if params.has_permanent_fault {
        "they could reach a connected majority from"
    } else {
        "the last scheduled fault had ended by"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Operation, OperationStatus};
    use schism_trace::kv::{Key, RequestId, Response};
    use schism_trace::{Event, EventKind, HostId};

    const PARAMS: LivenessParams = LivenessParams {
        last_fault_end_ns: 100,
        limit_ns: 50,
        clients: 2,
        required: true,
        has_permanent_fault: false,
        excused: HostSet::EMPTY,
    };

    /// Creates a put of `client` if `write` is set, and a get otherwise.
    fn operation(client: u32, write: bool, start_ns: u64, end_ns: u64, acked: bool) -> Operation {
        let key = Key(1);
        let (op, outcome) = if write {
            (Op::Put { key, value: start_ns }, Response::Done)
        } else {
            (Op::Get { key }, Response::Value(None))
        };
        let status = if acked {
            OperationStatus::Ok { outcome, by: None }
        } else {
            OperationStatus::Info
        };
        let request_id = RequestId {
            session: 0,
            sequence: 0,
        };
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

    fn served(client: u32) -> [Operation; 2] {
        [
            operation(client, true, 120, 130, true),
            operation(client, false, 130, 140, true),
        ]
    }

    fn run_check(operations: &[Operation], states: [u64; 2], params: &LivenessParams) -> LivenessReport {
        let finals = states.iter().enumerate().map(|(index, state)| Event {
            t_ns: 500,
            host: HostId(index as u16 + 1),
            seq: 0,
            kind: EventKind::Final { state: *state },
        });
        let trace = Trace {
            names: Vec::new(),
            nodes: 2,
            events: finals.collect(),
            ..Trace::default()
        };
        check(
            &History {
                operations: operations.to_vec(),
            },
            &trace,
            params,
        )
    }

    #[test]
    fn served_clients_and_equal_replicas_are_live() {
        let report = run_check(&[served(0), served(1)].concat(), [7, 7], &PARAMS);
        assert_eq!(
            report,
            LivenessReport {
                live: true,
                violation: None,
                recovered_ns: Some(40)
            }
        );
        let retried = [&[operation(0, true, 101, 119, false)][..], &served(0), &served(1)].concat();
        assert!(
            run_check(&retried, [7, 7], &PARAMS).live,
            "a failed attempt is allowed if another succeeds in time"
        );
        let idle = [operation(0, true, 400, 410, true), operation(0, false, 410, 420, true)];
        assert!(
            run_check(&[idle, served(1)].concat(), [7, 7], &PARAMS).live,
            "the limit runs from the client's first attempt"
        );
        let at_limit = [operation(0, true, 100, 150, true), operation(0, false, 100, 110, true)];
        assert!(
            run_check(&[at_limit, served(1)].concat(), [7, 7], &PARAMS).live,
            "both bounds are inclusive"
        );
    }

    #[test]
    fn client_not_served_in_time_is_a_violation() {
        let late = [operation(0, true, 101, 119, false), operation(0, true, 140, 160, true)];
        let late = [&late[..], &[operation(0, false, 120, 130, true)], &served(1)].concat();
        let cases = [
            (
                "only one kind",
                [&served(0)[..], &[operation(1, true, 120, 130, true)]].concat(),
            ),
            ("late write", late),
            (
                "unacknowledged get",
                [&served(0)[..], &served(1)[..1], &[operation(1, false, 120, 130, false)]].concat(),
            ),
            (
                "before the fault ended",
                [&served(0)[..], &served(1)[..1], &[operation(1, false, 99, 130, true)]].concat(),
            ),
            ("client without operations", served(0).to_vec()),
        ];
        for (name, operations) in cases {
            let report = run_check(&operations, [7, 7], &PARAMS);
            assert!(!report.live && report.violation.is_some(), "{name}");
        }
    }

    #[test]
    fn diverged_replicas_are_a_violation_only_if_liveness_is_required() {
        let operations = [served(0), served(1)].concat();
        assert!(run_check(&operations, [7, 8], &PARAMS).violation.is_some());
        let report = run_check(
            &operations,
            [7, 8],
            &LivenessParams {
                required: false,
                ..PARAMS
            },
        );
        assert!(!report.live && report.violation.is_none());
    }

    #[test]
    fn certificate_counts_unserved_clients() {
        let params = LivenessParams {
            last_fault_end_ns: 3_000_000_000,
            limit_ns: 2_000_000_000,
            clients: 5,
            ..PARAMS
        };
        let operations = [
            operation(1, true, 4_000_000_000, 4_000_000_001, false),
            operation(2, true, 0, 1, true),
        ];
        let Certificate { finding, at_ns, .. } = run_check(&operations, [7, 7], &params).violation.unwrap().certificate;
        let explanation = finding.to_string();
        assert_eq!(
            explanation,
            "5 of 5 clients, including client 1, did not have each kind of request acknowledged within 2.0 s, \
             although the last scheduled fault had ended by 3.000 s"
        );
        assert_eq!(at_ns, Some(5_000_000_000));
    }

    #[test]
    fn lock_must_be_granted_to_some_client() {
        let acquire = |client, outcome| Operation {
            op: Op::Cas {
                key: Key(1),
                expected: None,
                new: 1,
            },
            status: OperationStatus::Ok { outcome, by: None },
            ..operation(client, true, 110, 120, true)
        };
        for (outcome, is_live) in [(Response::Swapped, true), (Response::Unmatched, false)] {
            let reads = [0, 1].map(|client| operation(client, false, 100, 105, true));
            let operations = [&reads[..], &[acquire(0, outcome), acquire(1, Response::Unmatched)]].concat();
            assert_eq!(check(&History { operations }, &Trace::default(), &PARAMS).live, is_live);
        }
    }
}
