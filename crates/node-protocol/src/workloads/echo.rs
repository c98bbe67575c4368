//! The `echo` workload: every response must contain the value that was sent.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, service_violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, response_field};
use schism::kv::Response;
use serde_json::{Value, json};

/// The `echo` workload and its checker.
pub(crate) struct EchoWorkload;

impl NodeWorkload for EchoWorkload {
    fn request(&self, invocation: ClientInvocation) -> Value {
        json!({ "type": "echo", "echo": format!("Please echo {}", invocation.operation) })
    }

    fn is_idempotent(&self, _: &Value) -> bool {
        true
    }

    fn parse_response(&self, _: ClientInvocation, _: &Value, response: &Value) -> Result<Response, String> {
        response_field::<Value>(response, "echo").map(|_| Response::Done)
    }
}

impl CheckedWorkload for EchoWorkload {
    fn check(&self, calls: &[RecordedCall], _: &CheckContext) -> Vec<Violation> {
        let check_call = |call: &RecordedCall| {
            let echoed: Value = call
                .response("echo")
                .filter(|echoed| echoed != call.request_field("echo"))?;
            Some(service_violation(
                format!(
                    "{} sent {} but received {echoed}",
                    call.describe_client(),
                    call.request_field("echo")
                ),
                &[call],
            ))
        };
        calls.iter().find_map(check_call).into_iter().collect()
    }
}
