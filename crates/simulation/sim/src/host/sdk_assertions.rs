//! The assertions that programs make with an Antithesis SDK.
//!
//! Outside Antithesis, an SDK appends one JSON object per line to the file that `ANTITHESIS_SDK_LOCAL_OUTPUT` names
//! (protocol 1.1.0). A process writes only the first true and the first false evaluation of each assertion.

use crate::executor::process_table::{NodePanic, PanicOrigin};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The assertions of all programs of a run.
#[derive(Debug, Clone, Default)]
pub struct SdkAssertions {
    /// The first `always` that was false, or `unreachable` that was reached.
    pub failure: Option<NodePanic>,
    /// The number of evaluations of `always` that were true.
    pub held: usize,
    /// The number of processes in which each `sometimes` or `reachable` was true, by message. An `always` that must be
    /// reached is listed too, with the number of processes that reached it.
    pub coverage: BTreeMap<String, u64>,
    /// The message of each `always` that must be reached.
    pub required_always: BTreeSet<String>,
}

/// The error for a line of an SDK that is not JSON, or is an assertion of an unknown type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{host} wrote a line to $ANTITHESIS_SDK_LOCAL_OUTPUT that is not valid: {line:.200}")]
pub struct InvalidSdkLine {
    host: HostId,
    line: String,
}

/// The meaning of one line for its assertion.
#[derive(Clone, Copy)]
enum Evaluation {
    /// An assertion was only announced, or a `sometimes` was false.
    NotCovered,
    /// A `sometimes` was true, or a `reachable` was reached.
    Covered,
    /// An `always` was true.
    Held,
    /// An `always` was false, or an `unreachable` was reached.
    Failed { problem: &'static str },
}

impl Evaluation {
    /// Returns `None` if the type of the assertion is unknown.
    fn from_json(assertion: &Value) -> Option<Evaluation> {
        let is_true = is_truthy(&assertion["condition"]);
        let evaluation = match assertion["assert_type"].as_str()? {
            "always" if is_true => Evaluation::Held,
            "always" => Evaluation::Failed { problem: "is false" },
            "sometimes" if is_true => Evaluation::Covered,
            "sometimes" => Evaluation::NotCovered,
            "reachability" if is_truthy(&assertion["must_hit"]) => Evaluation::Covered,
            "reachability" => Evaluation::Failed {
                problem: "must be unreachable",
            },
            _ => return None,
        };

        // An entry without `hit` only announces the assertion.
        if !is_truthy(&assertion["hit"]) {
            return Some(Evaluation::NotCovered);
        }
        Some(evaluation)
    }
}

impl SdkAssertions {
    /// Reads a line that a program on `host` wrote at `time`. Lines other than assertions are ignored.
    ///
    /// # Errors
    /// Returns an error if the line is not JSON, or is an assertion of an unknown type.
    pub fn read_line(&mut self, host: HostId, time: ScenarioTime, line: &str) -> Result<(), InvalidSdkLine> {
        let invalid = || InvalidSdkLine {
            host,
            line: line.to_owned(),
        };

        let json = parse_leniently(line).map_err(|_| invalid())?;
        let Some(assertion) = json.get("antithesis_assert") else {
            return Ok(());
        };
        let message = assertion["message"].as_str().ok_or_else(invalid)?;
        let evaluation = Evaluation::from_json(assertion).ok_or_else(invalid)?;

        // An assertion that must be hit gets an entry even before it is covered, so that a count of 0 shows.
        if is_truthy(&assertion["must_hit"]) {
            let count = self.coverage.entry(message.to_owned()).or_default();
            if !matches!(evaluation, Evaluation::NotCovered) {
                *count += 1;
            }
            if assertion["assert_type"] == "always" {
                self.required_always.insert(message.to_owned());
            }
        }

        match evaluation {
            Evaluation::Held => self.held += 1,
            Evaluation::Failed { problem } if self.failure.is_none() => {
                let place = format_location_and_details(assertion);
                self.failure = Some(NodePanic {
                    host,
                    time,
                    message: format!("`{message}` {problem} on {host}, at {place}"),
                    origin: PanicOrigin::Unknown,
                });
            }
            _ => {}
        }

        Ok(())
    }
}

/// Parses JSON that may contain `NaN` and `Infinity`, as Python writes them.
fn parse_leniently(line: &str) -> serde_json::Result<Value> {
    serde_json::from_str(line).or_else(|_| {
        let strict = line
            .replace("-Infinity", "null")
            .replace("Infinity", "null")
            .replace("NaN", "null");
        serde_json::from_str(&strict)
    })
}

/// Formats an assertion as in `a.py:3: {"x":1}`.
fn format_location_and_details(assertion: &Value) -> String {
    let location = &assertion["location"];
    let line = &location["begin_line"];
    let file = location["file"]
        .as_str()
        .and_then(|path| path.rsplit('/').next())
        .unwrap_or("?");

    let details = &assertion["details"];
    if is_truthy(details) {
        format!("{file}:{line}: {:.500}", details.to_string())
    } else {
        format!("{file}:{line}")
    }
}

/// Applies Python's rules, because its SDK writes a condition as it was passed.
fn is_truthy(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(value) => *value,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // The values of `must_hit` and `hit`.
    const REQUIRED_AND_HIT: &str = r#""must_hit": true, "hit": true"#;
    const REQUIRED_AND_ANNOUNCED: &str = r#""must_hit": true, "hit": false"#;
    const HIT: &str = r#""must_hit": false, "hit": true"#;
    const ANNOUNCED: &str = r#""must_hit": false, "hit": false"#;

    fn read(assert_type: &str, flags: &str, condition: &str) -> Result<SdkAssertions, InvalidSdkLine> {
        let line = format!(
            r#"{{"antithesis_assert": {{"message": "m", "assert_type": "{assert_type}", {flags},
                "condition": {condition}, "location": {{"file": "/src/a.py", "begin_line": 3}},
            "details": {{"x": NaN}}}}}}"#
        );
        let mut assertions = SdkAssertions::default();
        assertions
            .read_line(HostId(2), ScenarioTime::from_nanos(5), &line)
            .map(|()| assertions)
    }

    #[test]
    fn false_always_and_reached_unreachable_fail() {
        // `read` takes the type, the flags and the JSON condition of an assertion with the message `m`. Only a required
        // assertion has a coverage count. As in Python, `[]`, `0` and `null` are false.
        let failing = [
            (read("always", REQUIRED_AND_HIT, "false"), Some(1)),
            (read("always", HIT, "[]"), None),
            (read("reachability", HIT, "false"), None),
        ];
        for (assertions, coverage) in failing {
            let assertions = assertions.unwrap();
            assert!(assertions.failure.is_some(), "{assertions:?}");
            assert_eq!(assertions.coverage.get("m").copied(), coverage);
        }
    }

    #[test]
    fn other_evaluations_pass() {
        // Each row has the result of reading an assertion with the message `m`, and its expected coverage count.
        let passing = [
            (read("always", REQUIRED_AND_HIT, "\"text\""), Some(1)),
            (read("always", REQUIRED_AND_ANNOUNCED, "false"), Some(0)),
            (read("reachability", ANNOUNCED, "false"), None),
            (read("reachability", REQUIRED_AND_HIT, "true"), Some(1)),
            (read("sometimes", REQUIRED_AND_HIT, "0"), Some(0)),
            (read("sometimes", REQUIRED_AND_HIT, "2"), Some(1)),
        ];
        for (assertions, coverage) in passing {
            let assertions = assertions.unwrap();
            assert_eq!(assertions.failure, None);
            assert_eq!(assertions.coverage.get("m").copied(), coverage);
        }
    }

    #[test]
    fn failure_names_the_host_location_and_details() {
        let failure = read("always", REQUIRED_AND_HIT, "null").unwrap().failure.unwrap();
        assert_eq!(failure.message, r#"`m` is false on n2, at a.py:3: {"x":null}"#);
    }

    #[test]
    fn what_is_not_understood_is_an_error() {
        assert!(read("eventually", REQUIRED_AND_HIT, "false").is_err());
        assert!(read("always", REQUIRED_AND_HIT, "").is_err());
        assert_eq!(
            SdkAssertions::default().read_line(HostId(1), ScenarioTime::from_nanos(0), r#"{"my_event": {}}"#),
            Ok(())
        );
    }
}
