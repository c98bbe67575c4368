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
use super::raw_history::EventType;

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

/// Detects evidence that client events are listed out of order.
#[derive(Default)]
pub(super) struct OrderValidator {
    last_index: Option<i64>,
    /// The line of the first event whose index is missing or does not increase.
    first_unindexed: Option<usize>,
    /// The line of the first event whose index is lower than an earlier one.
    first_out_of_order: Option<usize>,
    /// The latest invocation and the latest completion, each with its line.
    latest: [Option<(Timestamp, usize)>; 2],
    time_conflict: Option<FormatError>,
}

impl OrderValidator {
    /// Records the next event.
    pub(crate) fn observe(&mut self, line: usize, kind: EventType, position: &EventPosition) {
        match (position.index, self.last_index) {
            (Some(index), last) if last.is_none_or(|last| last < index) => self.last_index = Some(index),
            (index, last) => {
                self.first_unindexed = self.first_unindexed.or(Some(line));
                self.first_out_of_order = self
                    .first_out_of_order
                    .or((index.is_some() && index < last).then_some(line));
            }
        }
        let Some(time) = Timestamp::parse(&position.time) else {
            return;
        };
        let is_completion = kind != EventType::Invoke;
        let other = &self.latest[usize::from(!is_completion)];
        if let (Some((_, other_line)), None) =
            (other.as_ref().filter(|(latest, _)| *latest > time), &self.time_conflict)
        {
            let (other_verb, verb) = if is_completion {
                ("starts", "ends")
            } else {
                ("ends", "starts")
            };
            let reason = format!(
                "ambiguous event order: the timestamps show that this operation {verb} before the one on line \
                 {other_line} {other_verb}, but the lines are in the opposite order; sort the events by time if \
                 all clients shared a clock (for JSON Lines: `jq -sc 'sort_by(.time)[]'`), or remove the \
                 timestamps if the lines are in order"
            );
            self.time_conflict = Some(FormatError::new(line, reason));
        }
        let own = &mut self.latest[usize::from(is_completion)];
        if own.as_ref().is_none_or(|(latest, _)| *latest < time) {
            *own = Some((time, line));
        }
    }

    /// Returns `true` if index order differs from line order.
    pub(crate) fn is_shuffled(&self) -> bool {
        self.first_out_of_order.is_some()
    }

    /// Returns an error if the timestamps contradict the line order and no index confirms that order.
    pub(crate) fn into_error(self) -> Option<FormatError> {
        self.time_conflict.filter(|_| self.first_unindexed.is_some())
    }
}

/// Sorts events by index. A nemesis event without an index stays after the event that precedes it.
pub(super) fn sort<E>(
    events: Vec<(EventPosition, E)>,
    describe: impl Fn(&E) -> (usize, bool),
) -> Result<Vec<E>, FormatError> {
    let (mut last, mut sorted) = (i64::MIN, Vec::with_capacity(events.len()));
    for (position, event) in events {
        let (line, is_nemesis) = describe(&event);
        last = match position.index {
            Some(index) => index,
            None if is_nemesis => last,
            None => {
                let reason = "this event has no `index`, but other indices show that the lines are out of order; give \
                     every event an index";
                return Err(FormatError::new(line, reason));
            }
        };
        sorted.push((last, event));
    }
    sorted.sort_by_key(|(index, _)| *index);
    let mut previous: Option<(i64, usize)> = None;
    for (index, event) in &sorted {
        let (line, is_nemesis) = describe(event);
        if let Some((_, other)) = previous.filter(|(other, _)| other == index && !is_nemesis) {
            let reason = format!(
                "the event on line {other} has the same `index`, {index}, and the lines are out of order; number \
                 the events of all clients in a single chronological sequence"
            );
            return Err(FormatError::new(line, reason));
        }
        previous = if is_nemesis { previous } else { Some((*index, line)) };
    }
    Ok(sorted.into_iter().map(|(_, event)| event).collect())
}
