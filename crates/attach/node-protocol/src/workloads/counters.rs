//! The `g-counter` and `pn-counter` workloads. Every read must be a sum of deltas that may have been added, and each
//! node's final read must include all acknowledged deltas.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, check_eventual_consistency};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, ResponseError, response_field};
use schism_models::models::{PnCounter, PnCounterOp};
use schism_trace::kv::Response;
use serde_json::{Value, json};

/// The workload for a replicated counter.
pub(crate) struct CounterWorkload {
    /// Whether deltas may be negative.
    pub allows_decrement: bool,
}

impl NodeWorkload for CounterWorkload {
    fn request(&self, invocation: ClientInvocation) -> Value {
        match invocation.op.written_value() {
            Some(value) if self.allows_decrement => json!({ "type": "add", "delta": (value % 11) as i64 - 5 }),
            Some(value) => json!({ "type": "add", "delta": value % 5 }),
            None => json!({ "type": "read" }),
        }
    }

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

        response_field::<i64>(response, "value")?;
        Ok(Response::Value(None))
    }

    fn is_eventually_consistent(&self) -> bool {
        true
    }
}

impl CheckedWorkload for CounterWorkload {
    fn check(&self, calls: &[RecordedCall], context: &CheckContext) -> Vec<Violation> {
        let parse_call = |call: &RecordedCall| match call.request_field("delta").as_i64() {
            Some(_) if !call.may_have_taken_effect() => None,
            Some(delta) => Some((PnCounterOp::Add(delta), call.is_acknowledged().then_some(None))),
            None => Some((PnCounterOp::Read, Some(Some(call.response("value")?)))),
        };
        check_eventual_consistency(calls, context, parse_call, |history, final_reads| {
            PnCounter.check_eventual(history, final_reads)
        })
    }
}
