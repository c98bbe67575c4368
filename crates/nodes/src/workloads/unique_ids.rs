//! The `unique-ids` workload: all generated IDs must be distinct.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, service_violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, response_field};
use schism::kv::Response;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The `unique-ids` workload and its checker.
pub(crate) struct UniqueIdsWorkload;

impl NodeWorkload for UniqueIdsWorkload {
    fn request(&self, _: ClientInvocation) -> Value {
        json!({ "type": "generate" })
    }

    /// A retry is safe because an unused ID does no harm.
    fn is_idempotent(&self, _: &Value) -> bool {
        true
    }

    fn parse_response(&self, _: ClientInvocation, _: &Value, response: &Value) -> Result<Response, String> {
        match response_field(response, "id")? {
            Value::Null => Err("has a null `id`".to_owned()),
            _ => Ok(Response::Done),
        }
    }
}

impl CheckedWorkload for UniqueIdsWorkload {
    fn check(&self, calls: &[RecordedCall], _: &CheckContext) -> Vec<Violation> {
        let mut seen: BTreeMap<String, &RecordedCall> = BTreeMap::new();
        let duplicate = calls.iter().find_map(|call| {
            let id = call.response::<Value>("id")?.to_string();
            let earlier = seen.insert(id.clone(), call)?;
            Some(service_violation(
                format!(
                    "duplicate ID: {} received {id}, which {} had already received",
                    call.describe_client(),
                    earlier.describe_client()
                ),
                &[earlier, call],
            ))
        });
        duplicate.into_iter().collect()
    }
}
