//! The `leader` workload, which is not part of Maelstrom: leaders report their term, and each term has at most one
//! leader.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, service_violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, ResponseError, response_field};
use schism_trace::HostId;
use schism_trace::kv::Response;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The `leader` workload and its checker.
pub(crate) struct LeaderWorkload;

impl NodeWorkload for LeaderWorkload {
    fn request(&self, _: ClientInvocation) -> Value {
        json!({ "type": "leader" })
    }

    fn is_idempotent(&self, _: &Value) -> bool {
        true
    }

    fn parse_response(&self, _: ClientInvocation, _: &Value, response: &Value) -> Result<Response, ResponseError> {
        response_field::<u64>(response, "term").map(|_| Response::Value(None))
    }
}

impl CheckedWorkload for LeaderWorkload {
    /// Checks that a node reports its role before it responds as leader, and that no two nodes are leader in the same
    /// term.
    fn check(&self, calls: &[RecordedCall], context: &CheckContext) -> Vec<Violation> {
        let contradiction = calls.iter().find_map(|call| contradicted_claim(call, context));
        let violation = contradiction.or_else(|| shared_term(calls, context));
        violation.into_iter().collect()
    }
}

/// Returns a violation if a node has responded as the leader of a term, although its reported roles say otherwise.
fn contradicted_claim(call: &RecordedCall, context: &CheckContext) -> Option<Violation> {
    let term: u64 = call.response("term")?;
    let node = call.node()?;

    let has_reported = context.leaders.get(&term).is_some_and(|nodes| nodes.contains(&node));
    let contradiction = if has_reported {
        let later = call.operation.acknowledger().filter(|by| by.term > term)?;
        format!("had reported term {}", later.term)
    } else {
        "had not reported becoming leader".to_owned()
    };

    let message = format!(
        "{} received a response in which {node} claimed to be leader of term {term}, but {node} {contradiction}",
        call.describe_client()
    );
    Some(service_violation(message, &[call]))
}

/// Returns a violation for the first term with several leaders. It cites the last response of each in that term.
fn shared_term(calls: &[RecordedCall], context: &CheckContext) -> Option<Violation> {
    let (term, nodes) = context.leaders.iter().find(|(_, nodes)| nodes.len() > 1)?;
    let served: BTreeMap<HostId, &RecordedCall> = calls
        .iter()
        .filter(|call| call.response("term") == Some(*term))
        .filter_map(|call| Some((call.node()?, call)))
        .collect();

    let names: Vec<String> = nodes.iter().map(HostId::to_string).collect();
    let message = format!("{} were leaders in the same term ({term})", names.join(" and "));
    Some(service_violation(message, &served.into_values().collect::<Vec<_>>()))
}
