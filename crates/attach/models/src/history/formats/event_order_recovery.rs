//! Recovers the order of events when a file lists them out of order, as in concatenated per-client logs.
//!
//! If events have an `:index`, the index determines their order, because it numbers them in the order in which they
//! happened. Timestamps are less reliable: Jepsen reads the clock before it logs an event, and clients may use
//! different clocks.
//!
//! Without an index, the parser uses the order of the lines. The timestamps must then agree with the line order on
//! which operations completed before others were invoked. Otherwise, the order is ambiguous and parsing fails.

use super::FormatError;
use super::edn_parser::Edn;
use super::raw_history::{EventType, RawEvent};
use tiny_sort::stable::sort_by_key;

/// The fields of an event that indicate its position in the history.
#[derive(Debug, Clone, Default)]
pub(super) struct EventPosition {
    pub index: Option<i64>,
    pub time: Edn,
}

/// A timestamp of unknown unit that is comparable within one history.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Timestamp {
    /// A number, in billionths of the unit.
    Number(i128),
    /// An ISO 8601 date and time, such as `2024-01-05T10:11:12`.
    Date(String),
}

impl Timestamp {
    fn parse(time: &Edn) -> Option<Timestamp> {
        const BILLION: i128 = 1_000_000_000;
        let text = match time {
            // Jepsen uses -1 for a missing time.
            Edn::Integer(-1) => return None,
            Edn::Integer(number) => return Some(Timestamp::Number(i128::from(*number) * BILLION)),
            Edn::Other(text) | Edn::Text(text) => text.trim_start_matches("#inst").trim_matches([' ', '"']),
            _ => return None,
        };

        if let Ok(number) = text.parse::<f64>() {
            return number
                .is_finite()
                .then_some(Timestamp::Number((number * BILLION as f64) as i128));
        }

        let is_date =
            text.len() > 10 && text.as_bytes()[4] == b'-' && text.as_bytes()[..4].iter().all(u8::is_ascii_digit);
        is_date.then(|| Timestamp::Date(text.trim_end_matches('Z').to_owned()))
    }
}

/// The timestamp and the line of an event.
struct TimedLine {
    time: Timestamp,
    line: usize,
}

/// Detects evidence that client events are listed out of order.
#[derive(Default)]
pub(super) struct OrderValidator {
    last_index: Option<i64>,
    /// Whether the index of some event is missing or does not increase.
    has_unindexed: bool,
    /// Whether the index of some event is lower than an earlier one.
    is_shuffled: bool,
    latest_invocation: Option<TimedLine>,
    latest_completion: Option<TimedLine>,
    time_conflict: Option<FormatError>,
}

impl OrderValidator {
    /// Records the next event.
    pub(crate) fn observe(&mut self, line: usize, kind: EventType, position: &EventPosition) {
        match position.index {
            Some(index) if self.last_index.is_none_or(|last| last < index) => self.last_index = Some(index),
            Some(index) => {
                self.has_unindexed = true;
                self.is_shuffled |= self.last_index.is_some_and(|last| index < last);
            }
            None => self.has_unindexed = true,
        }

        if let Some(time) = Timestamp::parse(&position.time) {
            self.observe_time(line, kind, time);
        }
    }

    /// Records a conflict if an invocation is older than a completion on an earlier line, or the other way round.
    fn observe_time(&mut self, line: usize, kind: EventType, time: Timestamp) {
        if self.time_conflict.is_none() {
            self.time_conflict = self.find_time_conflict(line, kind, &time);
        }

        let latest_of_kind = match kind {
            EventType::Invoke => &mut self.latest_invocation,
            _ => &mut self.latest_completion,
        };
        if latest_of_kind.as_ref().is_none_or(|latest| latest.time < time) {
            *latest_of_kind = Some(TimedLine { time, line });
        }
    }

    /// Compares the time of an invocation with that of the latest completion, or the other way round.
    fn find_time_conflict(&self, line: usize, kind: EventType, time: &Timestamp) -> Option<FormatError> {
        let is_invocation = kind == EventType::Invoke;
        let other = if is_invocation {
            self.latest_completion.as_ref()?
        } else {
            self.latest_invocation.as_ref()?
        };
        if other.time <= *time {
            return None;
        }

        let order = if is_invocation {
            format!("starts before the one on line {} ends", other.line)
        } else {
            format!("ends before the one on line {} starts", other.line)
        };
        let reason = format!(
            "ambiguous event order: the timestamps show that this operation {order}, but the lines are in the \
             opposite order; sort the events by time if all clients shared a clock (for JSON Lines: \
             `jq -sc 'sort_by(.time)[]'`), or remove the timestamps if the lines are in order"
        );
        Some(FormatError::new(line, reason))
    }

    /// Returns `true` if index order differs from line order.
    pub(crate) fn is_shuffled(&self) -> bool {
        self.is_shuffled
    }

    /// Returns an error if the timestamps contradict the line order and no index confirms that order.
    pub(crate) fn finish(self) -> Result<(), FormatError> {
        match self.time_conflict {
            Some(conflict) if self.has_unindexed => Err(conflict),
            _ => Ok(()),
        }
    }
}

/// An event with its index.
type Indexed<'a, Index> = (Index, Box<RawEvent<'a>>);

/// Sorts events by index. A nemesis event without an index stays after the event that precedes it.
pub(super) fn sort(events: Vec<Indexed<'_, Option<i64>>>) -> Result<Vec<Indexed<'_, i64>>, FormatError> {
    let mut sorted = Vec::with_capacity(events.len());
    let mut preceding_index = i64::MIN;
    for (index, event) in events {
        let index = match index {
            Some(index) => index,
            None if event.is_nemesis() => preceding_index,
            None => {
                let reason = "this event has no `index`, but other indices show that the lines are out of order; give \
                     every event an index";
                return Err(FormatError::new(event.line, reason));
            }
        };
        sorted.push((index, event));
        preceding_index = index;
    }
    sort_by_key(&mut sorted, |(index, _)| *index);

    check_distinct_indices(&sorted)?;
    Ok(sorted)
}

/// Rejects two client events with the same index, because they have no known order.
fn check_distinct_indices(sorted: &[Indexed<'_, i64>]) -> Result<(), FormatError> {
    let client_events = || sorted.iter().filter(|(_, event)| !event.is_nemesis());
    for ((previous_index, previous), (index, event)) in client_events().zip(client_events().skip(1)) {
        if previous_index == index {
            let other = previous.line;
            let reason = format!(
                "the event on line {other} has the same `index`, {index}, and the lines are out of order; number \
                 the events of all clients in a single chronological sequence"
            );
            return Err(FormatError::new(event.line, reason));
        }
    }
    Ok(())
}
