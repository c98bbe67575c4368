//! JSON Lines output. Each object has `"schema":1` and a `kind`, and the summary comes last.

use crate::run::RunOutcome;
use serde::Serialize;

/// The version of the output format.
pub const SCHEMA_VERSION: u32 = 1;

/// An output record: the schema version, the kind, and the fields of `content`.
#[derive(Serialize)]
struct JsonLine<'a, T: Serialize> {
    schema: u32,
    kind: &'a str,
    #[serde(flatten)]
    content: T,
}

/// Serializes `content` as one line of JSON, without a trailing newline.
///
/// # Panics
/// Panics if `content` does not serialize as a JSON object.
pub fn to_json_line<T: Serialize>(kind: &str, content: T) -> String {
    // A map with string keys and plain numbers cannot fail to serialize.
    serde_json::to_string(&JsonLine { schema: SCHEMA_VERSION, kind, content })
        .expect("output types should serialize to JSON")
}

/// Serializes the outcome of a run as one line of JSON.
pub fn outcome_to_json_line(outcome: &RunOutcome) -> String {
    to_json_line("outcome", outcome)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::test_fixtures;
    use serde_json::Value;

    #[test]
    fn outcome_round_trips_through_json() {
        let run = test_fixtures::failing_run();
        let text = outcome_to_json_line(&run.outcome);
        let value: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((value["schema"].as_u64(), value["kind"].as_str()), (Some(1), Some("outcome")));
        assert_eq!(value["violations"][0]["check"], "split_brain");
        assert_eq!(serde_json::from_str::<RunOutcome>(&text).unwrap(), run.outcome);
    }
}
