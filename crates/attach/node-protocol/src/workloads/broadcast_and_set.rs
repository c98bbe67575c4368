//! The `broadcast` and `g-set` workloads. A read may contain only elements that were added, and each node's final read
//! must contain all acknowledged elements.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, check_eventual_consistency};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, ResponseError, response_field};
use schism_models::models::{self, SetOp, SetResponse};
use schism_trace::kv::Response;
use serde_json::{Value, json};

/// A grow-only set workload, parameterized by its message field names.
pub(crate) struct SetWorkload {
    /// The type of the request that adds an element.
    add_type: &'static str,
    /// The request field that holds the element.
    element_field: &'static str,
    /// The field of a read response that holds all elements.
    elements_field: &'static str,
}

/// The `broadcast` workload.
pub(crate) const BROADCAST: SetWorkload = SetWorkload {
    add_type: "broadcast",
    element_field: "message",
    elements_field: "messages",
};
/// The `g-set` workload.
pub(crate) const G_SET: SetWorkload = SetWorkload {
    add_type: "add",
    element_field: "element",
    elements_field: "value",
};

impl NodeWorkload for SetWorkload {
    fn request(&self, invocation: ClientInvocation) -> Value {
        match invocation.op.written_value() {
            Some(value) => json!({ "type": self.add_type, self.element_field: value }),
            None => json!({ "type": "read" }),
        }
    }

    /// Maelstrom sends each element once, so a node may keep its elements in a list.
    fn is_idempotent(&self, request: &Value) -> bool {
        request["type"] == "read"
    }

    fn parse_response(
        &self,
        _: ClientInvocation,
        request: &Value,
        response: &Value,
    ) -> Result<Response, ResponseError> {
        if request["type"] != "read" {
            return Ok(Response::Done);
        }

        // Maelstrom accepts `null` for an empty list, which is how Go encodes one.
        response_field::<Option<Vec<u64>>>(response, self.elements_field)?;
        Ok(Response::Value(None))
    }

    fn is_eventually_consistent(&self) -> bool {
        true
    }
}

impl CheckedWorkload for SetWorkload {
    fn check(&self, calls: &[RecordedCall], context: &CheckContext) -> Vec<Violation> {
        // As in Maelstrom, an element may be read even if its add failed.
        let parse_call = |call: &RecordedCall| match call.request_field(self.element_field).as_u64() {
            Some(element) => Some((
                SetOp::Add(element),
                call.is_acknowledged().then_some(SetResponse::Added),
            )),
            None => {
                let elements: Option<Vec<u64>> = call.response(self.elements_field)?;
                Some((SetOp::Read, Some(SetResponse::Elements(elements.unwrap_or_default()))))
            }
        };
        check_eventual_consistency(calls, context, parse_call, |history, final_reads| {
            models::Set.check_eventual(history, final_reads)
        })
    }
}
