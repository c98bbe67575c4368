//! The `echo` workload: every response must contain the value that was sent.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, service_violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, ResponseError, response_field};
use schism_trace::kv::Response;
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

    fn parse_response(&self, _: ClientInvocation, _: &Value, response: &Value) -> Result<Response, ResponseError> {
        response_field::<Value>(response, "echo").map(|_| Response::Done)
    }
}

impl CheckedWorkload for EchoWorkload {
    fn check(&self, calls: &[RecordedCall], _: &CheckContext) -> Vec<Violation> {
        for call in calls {
            let sent = call.request_field("echo");
            if let Some(echoed) = call.response::<Value>("echo")
                && echoed != *sent
            {
                let message = format!("{} sent {sent} but received {echoed}", call.describe_client());
                return vec![service_violation(message, &[call])];
            }
        }
        Vec::new()
    }
}
