//! Recognizes fields such as `"ok": false` and `:error :timeout`, with which clients report an outcome.
//!
//! Each format has its own way to record the outcome of an operation. If another field contradicts an acknowledgement,
//! the operation may have failed or may be indeterminate. Only the author of the history can tell which, so the parsers
//! reject it.

use super::edn_parser::Edn;

/// Returns whether a field reports success, or `None` if the field does not appear to report an outcome.
pub(super) fn reports_success(name: &str, value: &Edn) -> Option<bool> {
    let is_unset = matches!(value, Edn::Nil | Edn::Bool(false) | Edn::Integer(0)) || value.name() == Some("");
    let is_ok = || {
        value
            .name()
            .is_some_and(|word| matches!(&*normalize(word), "ok" | "success" | "none"))
    };

    match &*normalize(name) {
        // A success flag must be set or nil.
        "ok" | "success" | "succeeded" | "applied" | "committed" | "swapped" => {
            Some(is_ok() || matches!(value, Edn::Nil | Edn::Bool(true) | Edn::Integer(1)))
        }
        // An error field must be empty, or say that there was no error.
        "err" | "errno" | "exception" | "failed" | "aborted" | "timedout" | "unknown" | "indeterminate" => {
            Some(is_unset || is_ok())
        }
        name if name.starts_with("error") => Some(is_unset || is_ok() || *value == Edn::Vector(Vec::new())),
        // A number is the length of a timeout.
        "timeout" => Some(*value != Edn::Bool(true)),
        // An HTTP server error. Client errors such as 404 and 412 can be ordinary results.
        "status" if matches!(value, Edn::Integer(500..600)) => Some(false),
        "status" | "outcome" | "result" | "response" => {
            if is_ok() {
                Some(true)
            } else if describes_failure(value) {
                Some(false)
            } else {
                None
            }
        }
        _ => None,
    }
}

/// Returns `true` for a word such as `failed` or `ErrVersion`, and for a map with a field that reports a failure.
pub(super) fn describes_failure(value: &Edn) -> bool {
    const FAILURES: [&str; 7] = ["fail", "err", "abort", "info", "unknown", "timeout", "timedout"];
    match value {
        Edn::Map(fields) => fields
            .iter()
            .any(|(name, value)| name.name().and_then(|name| reports_success(name, value)) == Some(false)),
        _ => value
            .name()
            .map(normalize)
            .is_some_and(|word| FAILURES.iter().any(|failure| word.starts_with(failure))),
    }
}

/// A field that contradicts the acknowledgement of its operation.
#[derive(Debug, thiserror::Error)]
#[error(
    "this operation is recorded as acknowledged, but its `{name}` is {}; record it as failed if it certainly had no \
     effect, as indeterminate if it may have had one, and otherwise remove `{name}`",
    .value.abbreviate()
)]
pub(super) struct ReportedFailure {
    name: String,
    value: Edn,
}

impl ReportedFailure {
    /// Returns `true` for an error such as `:not-found`, which is consistent with an operation that returned nil.
    pub(super) fn is_missing_key(&self) -> bool {
        let text = normalize(&self.value.to_edn_string());
        ["notfound", "nokey", "notexist"]
            .iter()
            .any(|error| text.contains(error))
    }
}

/// Checks that a field of an acknowledged operation does not report a failure.
pub(super) fn check_no_failure(name: &str, value: &Edn) -> Result<(), ReportedFailure> {
    if reports_success(name, value) == Some(false) {
        return Err(ReportedFailure {
            name: name.to_owned(),
            value: value.clone(),
        });
    }
    Ok(())
}

/// An error that reports the state of a key, with the name and meaning that Maelstrom gives it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StateError {
    /// The key was absent (error 20).
    KeyDoesNotExist,
    /// The key did not hold the value that a cas expected (error 22).
    PreconditionFailed,
}

impl StateError {
    /// Parses `:name` or `[:name text]`. In a log, the error is unparsed text of the same form.
    pub(super) fn parse(error: &Edn) -> Option<StateError> {
        let text = match error {
            Edn::Vector(parts) => parts.first()?.name()?,
            error => error.name()?,
        };
        match text.trim_start_matches(['[', ':']).split([' ', ']']).next()? {
            "key-does-not-exist" => Some(StateError::KeyDoesNotExist),
            "precondition-failed" => Some(StateError::PreconditionFailed),
            _ => None,
        }
    }
}

/// Removes differences in spelling, so that `timed-out?`, `timed_out` and `TimedOut` are equal.
fn normalize(word: &str) -> String {
    word.chars()
        .filter(char::is_ascii_alphanumeric)
        .map(|letter| letter.to_ascii_lowercase())
        .collect()
}
