//! The assertions that programs make with an Antithesis SDK.
//!
//! Outside Antithesis, an SDK appends one JSON object per line to the file that `ANTITHESIS_SDK_LOCAL_OUTPUT` names
//! (protocol 1.1.0). A process writes only the first true and the first false evaluation of each assertion.

use crate::executor::process_table::{NodePanic, PanicOrigin};
use schism_trace::HostId;
use serde_json::Value;
use std::collections::BTreeMap;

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
}

impl SdkAssertions {
    /// Reads a line that a program on `host` wrote at `t_ns`. Lines other than assertions are ignored.
    ///
    /// # Errors
    /// Returns a description of the line if it is not JSON, or is an assertion of an unknown type.
    pub fn read_line(&mut self, host: HostId, t_ns: u64, line: &str) -> Result<(), String> {
        let unreadable =
            || format!("{host} wrote a line to $ANTITHESIS_SDK_LOCAL_OUTPUT that is not valid: {line:.200}");
        // Python writes `NaN` and `Infinity`, which JSON lacks.
        let lenient = || {
            line.replace("-Infinity", "null")
                .replace("Infinity", "null")
                .replace("NaN", "null")
        };
        let json: Value = serde_json::from_str(line)
            .or_else(|_| serde_json::from_str(&lenient()))
            .map_err(|_| unreadable())?;
        let Some(assertion) = json.get("antithesis_assert") else {
            return Ok(());
        };
        let message = assertion["message"].as_str().ok_or_else(unreadable)?;
        // An entry without `hit` only announces the assertion.
        let [is_hit, must_hit, is_true] = ["hit", "must_hit", "condition"].map(|field| is_truthy(&assertion[field]));
        let (is_met, problem) = match (assertion["assert_type"].as_str(), must_hit) {
            (Some("always"), _) => {
                self.held += usize::from(is_hit && is_true);
                (is_hit, (!is_true).then_some("is false"))
            }
            (Some("sometimes"), _) => (is_hit && is_true, None),
            (Some("reachability"), true) => (is_hit, None),
            (Some("reachability"), false) => (false, Some("must be unreachable")),
            _ => return Err(unreadable()),
        };
        if must_hit {
            *self.coverage.entry(message.to_owned()).or_default() += u64::from(is_met);
        }
        if let Some(problem) = problem.filter(|_| is_hit && self.failure.is_none()) {
            let (location, details) = (&assertion["location"], &assertion["details"]);
            let file = location["file"]
                .as_str()
                .and_then(|path| path.rsplit('/').next())
                .unwrap_or("?");
            let details = if is_truthy(details) {
                format!(": {:.500}", details.to_string())
            } else {
                String::new()
            };
            let message = format!(
                "`{message}` {problem} on {host}, at {file}:{}{details}",
                location["begin_line"]
            );
            self.failure = Some(NodePanic {
                host,
                t_ns,
                message,
                origin: PanicOrigin::Unknown,
            });
        }
        Ok(())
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

    fn read(assert_type: &str, must_hit: bool, hit: bool, condition: &str) -> Result<SdkAssertions, String> {
        let line = format!(
            r#"{{"antithesis_assert": {{"message": "m", "assert_type": "{assert_type}", "must_hit": {must_hit},
            "hit": {hit}, "condition": {condition}, "location": {{"file": "/src/a.py", "begin_line": 3}},
            "details": {{"x": NaN}}}}}}"#
        );
        let mut assertions = SdkAssertions::default();
        assertions.read_line(HostId(2), 5, &line).map(|()| assertions)
    }

    #[test]
    fn only_a_false_always_or_a_reached_unreachable_fails() {
        for (assert_type, must_hit, hit, condition, fails, coverage) in [
            ("always", true, true, "false", true, Some(1)),
            ("always", false, true, "[]", true, None),
            ("always", true, true, "\"text\"", false, Some(1)),
            ("always", true, false, "false", false, Some(0)),
            ("reachability", false, true, "false", true, None),
            ("reachability", false, false, "false", false, None),
            ("reachability", true, true, "true", false, Some(1)),
            ("sometimes", true, true, "0", false, Some(0)),
            ("sometimes", true, true, "2", false, Some(1)),
        ] {
            let assertions = read(assert_type, must_hit, hit, condition).unwrap();
            let actual = (assertions.failure.is_some(), assertions.coverage.get("m").copied());
            assert_eq!(actual, (fails, coverage), "{assert_type} {must_hit} {hit} {condition}");
        }
        let failure = read("always", true, true, "null").unwrap().failure.unwrap();
        assert_eq!(failure.message, r#"`m` is false on n2, at a.py:3: {"x":null}"#);
    }

    #[test]
    fn what_is_not_understood_is_an_error() {
        assert!(read("eventually", true, true, "false").is_err() && read("always", true, true, "").is_err());
        assert_eq!(
            SdkAssertions::default().read_line(HostId(1), 0, r#"{"my_event": {}}"#),
            Ok(())
        );
    }
}
