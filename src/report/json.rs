//! JSON lines: one object a line, each with `"schema":1` and a `kind`, the summary last.

use crate::run::Outcome;
use serde::Serialize;

/// The version of the output format.
pub const SCHEMA: u32 = 1;

/// One line: the fields of `content` under a kind and the schema version.
#[derive(Serialize)]
struct Line<'a, T: Serialize> {
    schema: u32,
    kind: &'a str,
    #[serde(flatten)]
    content: T,
}

/// One object as a line of JSON, without its newline. `content` must serialize as a map.
pub fn line<T: Serialize>(kind: &str, content: T) -> String {
    // A map with string keys and plain numbers cannot fail to serialize.
    serde_json::to_string(&Line { schema: SCHEMA, kind, content }).expect("output types serialize as JSON")
}

/// The line of one run.
pub fn outcome(outcome: &Outcome) -> String {
    line("outcome", outcome)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::sample;
    use serde_json::Value;

    #[test]
    fn an_outcome_reads_back() {
        let run = sample::run(&sample::scenario(), "dual-primary", 7);
        let text = outcome(&run.outcome);
        let value: Value = serde_json::from_str(&text).unwrap();
        assert_eq!((value["schema"].as_u64(), value["kind"].as_str()), (Some(1), Some("outcome")));
        assert_eq!(value["violations"][0]["check"], "split_brain");
        assert_eq!(serde_json::from_str::<Outcome>(&text).unwrap(), run.outcome);
    }
}
