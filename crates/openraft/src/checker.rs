//! Compares the responses of the nodes with those of the reference, and adds the result of the check of their states.
//!
//! The log gives the order of the writes, so linearizability needs no search. Each operation has a version, which must not
//! be older than that of an operation that ended before it started (Herlihy and Wing 1990).

use crate::observations::{Observations, OperationResult, ReferenceResponse};
use crate::state_check::check_states;
use schism_checks::history::{History, Operation};
use schism_checks::workload::HistoryReport;
use schism_checks::{Certificate, CheckName, Finding, Violation};
use schism_openraft_node::debug_hash::{hash_text, sort_maps_and_sets};
use schism_trace::Trace;
use schism_trace::kv::Key;
use std::fmt::{self, Debug};

/// The number of characters that a report shows of a value, on each side of the first difference. Reports
/// truncate longer lines.
const CONTEXT_CHARS: usize = 55;

/// Returns the first violation of each kind.
pub(crate) fn check<S: PartialEq + Debug>(
    observations: &Observations<S>,
    history: &History,
    trace: &Trace,
) -> HistoryReport {
    let wrong_result = check_history(observations, history);
    HistoryReport {
        is_valid: Some(wrong_result.is_none()),
        non_linearizable_keys: wrong_result.iter().map(|_| Key(0)).collect(),
        violations: [
            check_states(observations, trace),
            check_responders(observations),
            wrong_result,
        ]
        .into_iter()
        .flatten()
        .collect(),
    }
}

/// Returns the first entry whose caller would wait forever.
fn check_responders<S>(observations: &Observations<S>) -> Option<Violation> {
    for index in &observations.awaited {
        if let Some(ReferenceResponse::Missing { entry, time }) = observations.reference_responses.get(index) {
            let finding = Mismatch::MissingResponse {
                index: *index,
                entry: entry.clone(),
            };
            let certificate = Certificate {
                finding: finding.into(),
                at: Some(*time),
                ..Certificate::default()
            };
            return Some(Violation {
                check: CheckName::StorageContract,
                certificate,
            });
        }
    }
    None
}

/// Returns the first operation whose result does not fit the committed order.
fn check_history<S: PartialEq + Debug>(observations: &Observations<S>, history: &History) -> Option<Violation> {
    let mut operations: Vec<&Operation> = history.operations.iter().collect();
    operations.sort_by_key(|operation| operation.end);

    // The operations that have seen a newer version than all that ended earlier.
    let mut newest: Vec<(&Operation, usize)> = Vec::new();
    for operation in operations {
        let Some(result) = observations.result(operation.id) else {
            continue;
        };
        let preceding = newest.iter().rfind(|(earlier, _)| earlier.end < operation.start);
        let oldest_allowed = preceding.map_or(0, |(_, version)| *version);

        // If the reference lacks the data, it has failed, or the run is inconclusive.
        let version = match result {
            OperationResult::Write { index, response } => match observations.reference_responses.get(index) {
                Some(ReferenceResponse::Sent(expected)) => check_write(*index, response, expected, oldest_allowed),
                Some(ReferenceResponse::Missing { .. }) | None => continue,
            },
            OperationResult::Read { state, latest_version } => {
                match observations.reference_states.get(..=*latest_version) {
                    Some(versions) => check_read(state, versions, oldest_allowed),
                    None => continue,
                }
            }
        };

        match version {
            Ok(version) if newest.last().is_none_or(|(_, last)| version > *last) => newest.push((operation, version)),
            Ok(_) => {}
            Err(finding) => {
                let earlier = preceding.map(|(earlier, _)| earlier.id);
                let certificate = Certificate {
                    finding: finding.into(),
                    operations: earlier.into_iter().chain([operation.id]).collect(),
                    at: Some(operation.end),
                    ..Certificate::default()
                };
                return Some(Violation {
                    check: CheckName::Linearizability,
                    certificate,
                });
            }
        }
    }
    None
}

/// Returns the version that a write has created.
fn check_write(index: usize, response: &str, expected: &str, oldest_allowed: usize) -> Result<usize, Mismatch> {
    if index < oldest_allowed {
        return Err(Mismatch::ReorderedWrite {
            index,
            seen: Version(oldest_allowed),
        });
    }
    if hash_text(response) != hash_text(expected) {
        let difference = Difference {
            found: response.to_owned(),
            expected: expected.to_owned(),
        };
        return Err(Mismatch::Response { index, difference });
    }
    Ok(index + 1)
}

/// Returns the oldest allowed version that has the `state` of a read.
fn check_read<S: PartialEq + Debug>(state: &S, versions: &[S], oldest_allowed: usize) -> Result<usize, Mismatch> {
    if let Some(version) = (oldest_allowed..versions.len()).find(|version| versions[*version] == *state) {
        return Ok(version);
    }

    let seen = Version(oldest_allowed);
    let difference = Difference::new(state, &versions[oldest_allowed]);
    match versions.iter().rposition(|version| version == state) {
        Some(stale) => Err(Mismatch::StaleRead {
            returned: Version(stale),
            seen,
            difference,
        }),
        None => Err(Mismatch::UncommittedRead { difference }),
    }
}

/// A result that the committed entries do not explain.
#[derive(Debug, thiserror::Error)]
enum Mismatch {
    #[error("`apply` sent no response for the entry at index {index}, so its caller gets none\n{entry}")]
    MissingResponse { index: usize, entry: String },
    #[error("the command at index {index} got another response than applying the entries in order gives\n{difference}")]
    Response { index: usize, difference: Difference },
    #[error("a command got index {index}, although an earlier operation had seen the state {seen}")]
    ReorderedWrite { index: usize, seen: Version },
    #[error(
        "a read returned the state {returned}, although an earlier operation had seen the state {seen}\n{difference}"
    )]
    StaleRead {
        returned: Version,
        seen: Version,
        difference: Difference,
    },
    #[error("a read returned a state to which no committed entry had led\n{difference}")]
    UncommittedRead { difference: Difference },
}

impl Finding for Mismatch {}

/// A version, which is displayed as the index of its last entry.
#[derive(Debug)]
pub(crate) struct Version(pub usize);

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.checked_sub(1) {
            Some(index) => write!(f, "at index {index}"),
            None => f.write_str("before the first entry"),
        }
    }
}

/// Two values, which are displayed around their first difference.
#[derive(Debug)]
pub(crate) struct Difference {
    found: String,
    expected: String,
}

impl Difference {
    pub(crate) fn new(found: &dyn Debug, expected: &dyn Debug) -> Difference {
        Difference {
            found: format!("{found:?}"),
            expected: format!("{expected:?}"),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Otherwise, the first difference between two hash maps would be their order.
        let found = sort_maps_and_sets(&self.found);
        let expected = sort_maps_and_sets(&self.expected);

        let pairs = found.chars().zip(expected.chars());
        let common = pairs.take_while(|(found, expected)| found == expected).count();

        writeln!(f, "found:    {}", excerpt(&found, common))?;
        write!(f, "expected: {}", excerpt(&expected, common))
    }
}

/// Returns the part of `text` around the character at `position`.
fn excerpt(text: &str, position: usize) -> String {
    let start = position.saturating_sub(CONTEXT_CHARS);
    let end = position + CONTEXT_CHARS;

    let before = if start > 0 { "..." } else { "" };
    let shown: String = text.chars().take(end).skip(start).collect();
    let after = if text.chars().count() > end { "..." } else { "" };
    format!("{before}{shown}{after}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::history::OperationStatus;
    use schism_trace::kv::{Key, Op};
    use schism_trace::time::ScenarioTime;
    use std::ops::Range;

    /// The states of the reference. Each entry responds with the state that it leaves.
    const STATES: [char; 4] = ['a', 'b', 'c', 'b'];

    fn write(index: usize, response: char) -> OperationResult<char> {
        OperationResult::Write {
            index,
            response: response.into(),
        }
    }

    fn read(state: char, latest_version: usize) -> OperationResult<char> {
        OperationResult::Read { state, latest_version }
    }

    /// Checks operations with the given periods in milliseconds.
    fn is_linearizable<const N: usize>(operations: [(Range<u64>, OperationResult<char>); N]) -> bool {
        let responses = STATES[1..]
            .iter()
            .map(|state| ReferenceResponse::Sent(state.to_string()));
        let mut observations = Observations {
            reference_states: STATES.into(),
            reference_responses: responses.enumerate().collect(),
            ..Observations::default()
        };

        let mut history = History::default();
        for (id, (period_ms, result)) in (0..).zip(operations) {
            let period = ScenarioTime::from_millis(period_ms.start)..ScenarioTime::from_millis(period_ms.end);
            history.operations.push(Operation::new(
                id,
                Op::Get { key: Key(0) },
                period,
                OperationStatus::Info,
            ));
            observations.received.insert(id, observations.sent.len());
            observations.sent.push(result);
        }
        check_history(&observations, &history).is_none()
    }

    #[test]
    fn writes_follow_the_log_unless_they_overlap() {
        assert!(is_linearizable([(0..3, write(1, 'c')), (2..4, write(0, 'b'))]));
        assert!(!is_linearizable([(0..1, write(1, 'c')), (2..4, write(0, 'b'))]));
        assert!(!is_linearizable([(0..1, write(1, 'b'))]));
    }

    #[test]
    fn read_sees_every_earlier_operation() {
        assert!(is_linearizable([(0..3, write(0, 'b')), (2..4, read('a', 1))]));
        assert!(!is_linearizable([(0..1, write(0, 'b')), (2..4, read('a', 1))]));
        assert!(!is_linearizable([(0..1, read('b', 1)), (2..4, read('a', 1))]));
    }

    #[test]
    fn repeated_state_explains_a_read_only_once_it_is_committed() {
        assert!(is_linearizable([(0..1, read('c', 2)), (2..3, read('b', 3))]));
        assert!(!is_linearizable([(0..1, read('c', 2)), (2..3, read('b', 2))]));
        assert!(!is_linearizable([(0..1, read('c', 1))]));
    }

    #[test]
    fn maps_are_shown_where_their_contents_differ() {
        let padding = "x".repeat(2 * CONTEXT_CHARS);
        let difference = Difference {
            found: format!("State {{ map: {{1: {padding}, 2: {padding}, 3: old}}, count: 3 }}"),
            expected: format!("State {{ map: {{2: {padding}, 3: new, 1: {padding}}}, count: 3 }}"),
        };

        let text = difference.to_string();
        assert!(text.contains("3: old}, count: 3 }"), "{text}");
        assert!(text.contains("3: new}, count: 3 }"), "{text}");
    }
}
