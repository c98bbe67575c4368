//! JSON Lines output. Each object has `"schema":1` and a `kind`, and the summary comes last.

use schism_run::RunOutcome;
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
    serde_json::to_string(&JsonLine {
        schema: SCHEMA_VERSION,
        kind,
        content,
    })
    .expect("output types should serialize to JSON")
}

/// Serializes the outcome of a run as one line of JSON.
pub fn outcome_to_json_line(outcome: &RunOutcome) -> String {
    to_json_line("outcome", outcome)
}
