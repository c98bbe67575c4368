//! The `unique-ids` workload: all generated IDs must be distinct.

use super::{describe_client, results, service_violation, to_report};
use schism_checks::CheckName;
use schism_checks::history::{Access, Call, Reply};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_models::workloads::JsonWorkload;
use serde::de::Error;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

pub(crate) struct UniqueIdsWorkload;

fn generate() -> Call {
    Call::new("generate", Access::ReadAndUpdate, None)
}

impl Workload for UniqueIdsWorkload {
    fn property(&self) -> CheckName {
        CheckName::Service
    }

    fn request(&self, _: ScriptedOperation<'_>) -> Option<Call> {
        Some(generate())
    }

    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        let mut recipients = BTreeMap::new();
        let violation = results(input.history).find_map(|(operation, id)| {
            let earlier = recipients.insert(id, operation)?;
            let message = format!(
                "duplicate ID: {} received {id}, which {} had already received",
                describe_client(operation),
                describe_client(earlier)
            );
            Some(service_violation(message, &[earlier, operation]))
        });
        Ok(to_report(violation))
    }
}

impl JsonWorkload for UniqueIdsWorkload {
    fn examples(&self) -> Vec<Call> {
        vec![generate()]
    }

    fn decode(&self, _: &Call, result: &str) -> Result<Reply, serde_json::Error> {
        let id = canonical_text(serde_json::from_str(result)?);
        if id == "null" {
            return Err(Error::custom("an ID must not be null"));
        }
        Ok(Reply::new(Some(id)))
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
