//! The `leader` workload, which is not part of Maelstrom: leaders report their term, and each term has at most one
//! leader.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, service_violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, response_field};
use schism::kv::Response;
use schism::trace::HostId;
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

    fn parse_response(&self, _: ClientInvocation, _: &Value, response: &Value) -> Result<Response, String> {
        response_field::<u64>(response, "term").map(|_| Response::Value(None))
    }
}

impl CheckedWorkload for LeaderWorkload {
    /// Checks that a node reports its role before it responds as leader, and that no two nodes are leader in the same
    /// term.
    fn check(&self, calls: &[RecordedCall], CheckContext { leaders, .. }: &CheckContext) -> Vec<Violation> {
        let responses = || {
            calls
                .iter()
                .filter_map(|call| Some((call, call.response::<u64>("term")?, call.node()?)))
        };
        let has_reported = |term: u64, node: HostId| leaders.get(&term).is_some_and(|nodes| nodes.contains(&node));
        for (call, term, node) in responses() {
            let contradiction = match call.operation.acknowledger() {
                _ if !has_reported(term, node) => "had not reported becoming leader".to_owned(),
                Some(by) if by.term > term => format!("had reported term {}", by.term),
                _ => continue,
            };
            let message = format!(
                "{} received a response in which {node} claimed to be leader of term {term}, but {node} {contradiction}",
                call.describe_client()
            );
            return vec![service_violation(message, &[call])];
        }
        let Some((term, nodes)) = leaders.iter().find(|(_, nodes)| nodes.len() > 1) else {
            return Vec::new();
        };
        let names: Vec<String> = nodes.iter().map(HostId::to_string).collect();
        let served: BTreeMap<HostId, &RecordedCall> = responses()
            .filter(|(_, response_term, _)| response_term == term)
            .map(|(call, _, node)| (node, call))
            .collect();
        let message = format!("{} were leaders in the same term ({term})", names.join(" and "));
        vec![service_violation(message, &served.into_values().collect::<Vec<_>>())]
    }
}
