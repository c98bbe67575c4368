//! The workload and the messages of each service other than `lin-kv`.
//!
//! Services that store data use the workloads of [`schism_models::workloads`]. The modules here have those that store none.
//! Any response of such a service may contradict another, and a request may be repeated.

#[cfg(test)]
mod checker_tests;
mod echo;
mod leader_election;
mod unique_ids;

use crate::cluster::call_messages::CallMessages;
use crate::cluster::node_program::NodeService;
use schism_checks::history::{History, Operation};
use schism_checks::workload::HistoryReport;
use schism_checks::{Certificate, CheckName, Violation, format_seconds};
use schism_models::models::PnCounter;
use schism_models::workloads::{JsonWorkload, NamedWorkload};

/// The least amount that Maelstrom adds to a `pn-counter`.
const MIN_DELTA: i64 = -5;

/// Returns the workload and the messages of `service`, or `None` for `lin-kv`.
pub(crate) fn find_messages(service: NodeService) -> Option<CallMessages> {
    let counter = |min_amount| CallMessages {
        argument_field: "delta",
        ..CallMessages::new(PnCounter { min_amount }.eventual_workload())
    };

    Some(match service {
        NodeService::LinKv => return None,
        NodeService::Echo => CallMessages {
            argument_field: "echo",
            result_field: "echo",
            ..CallMessages::new(Box::new(echo::EchoWorkload))
        },
        NodeService::UniqueIds => CallMessages {
            result_field: "id",
            ..CallMessages::new(Box::new(unique_ids::UniqueIdsWorkload))
        },
        NodeService::Leader => CallMessages {
            result_field: "term",
            ..CallMessages::new(Box::new(leader_election::LeaderWorkload))
        },
        NodeService::Broadcast => CallMessages {
            workload: eventual_set(),
            argument_field: "message",
            result_field: "messages",
            update_type: Some("broadcast"),
        },
        NodeService::GSet => CallMessages {
            argument_field: "element",
            ..CallMessages::new(eventual_set())
        },
        NodeService::GCounter => counter(0),
        NodeService::PnCounter => counter(MIN_DELTA),
        model => CallMessages::new((named_workload(model.name()).linearizable)()),
    })
}

fn named_workload(name: &str) -> &'static NamedWorkload {
    NamedWorkload::find(name).expect("every other service should have the name of a model")
}

fn eventual_set() -> Box<dyn JsonWorkload> {
    let create = named_workload("set").eventual;
    create.expect("replicas can merge sets")()
}

/// Returns each acknowledged operation with its result, as JSON text.
fn results(history: &History) -> impl Iterator<Item = (&Operation, &str)> {
    let operations = history.operations.iter();
    operations.filter_map(|operation| Some((operation, operation.reply()?.text.as_deref()?)))
}

/// Describes the client and the time of the response.
fn describe_client(operation: &Operation) -> String {
    format!("client {} at {}", operation.client, format_seconds(operation.end))
}

/// Returns the report of a check that has found at most one `violation`.
fn to_report(violation: Option<Violation>) -> HistoryReport {
    HistoryReport::from_violations(violation.into_iter().collect())
}

/// Returns a violation that cites acknowledged `operations`.
fn service_violation(message: String, operations: &[&Operation]) -> Violation {
    let certificate = Certificate {
        finding: message.into(),
        operations: operations.iter().map(|operation| operation.id).collect(),
        at: operations.iter().map(|operation| operation.end).max(),
        ..Certificate::default()
    };
    Violation {
        check: CheckName::Service,
        certificate,
    }
}
