//! The `unique-ids` workload: all generated IDs must be distinct.

use super::{CheckContext, CheckedWorkload, RecordedCall, Violation, service_violation};
use crate::cluster::workload_trait::{ClientInvocation, NodeWorkload, ResponseError, response_field};
use schism_trace::kv::Response;
use serde_json::value::RawValue;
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

    fn parse_response(&self, _: ClientInvocation, _: &Value, response: &Value) -> Result<Response, ResponseError> {
        match response_field(response, "id")? {
            Value::Null => Err(ResponseError::NullId),
            _ => Ok(Response::Done),
        }
    }
}

impl CheckedWorkload for UniqueIdsWorkload {
    fn check(&self, calls: &[RecordedCall], _: &CheckContext) -> Vec<Violation> {
        let mut seen: BTreeMap<String, &RecordedCall> = BTreeMap::new();
        for call in calls {
            let Some(id) = call.response::<Box<RawValue>>("id") else {
                continue;
            };
            let id = canonical_text(&id);

            if let Some(earlier) = seen.get(&id) {
                let message = format!(
                    "duplicate ID: {} received {id}, which {} had already received",
                    call.describe_client(),
                    earlier.describe_client()
                );
                return vec![service_violation(message, &[earlier, call])];
            }
            seen.insert(id, call);
        }
        Vec::new()
    }
}

/// Formats a JSON value without whitespace and with sorted keys. Numbers are kept as written, because parsing would
/// round integers of more than 64 bits.
fn canonical_text(value: &RawValue) -> String {
    let text = value.get();
    if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text) {
        format!(
            "[{}]",
            items.into_iter().map(canonical_text).collect::<Vec<_>>().join(",")
        )
    } else if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text) {
        let fields = fields
            .iter()
            .map(|(name, value)| format!("{name:?}:{}", canonical_text(value)));
        format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
    } else {
        text.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_text_ignores_layout_and_keeps_large_integers() {
        let id = RawValue::from_string(r#"{"t": [1, 36893488147419103233], "n": "a b"}"#.to_owned()).unwrap();
        assert_eq!(canonical_text(&id), r#"{"n":"a b","t":[1,36893488147419103233]}"#);
    }
}
