//! The order in which events happened, where a text may list them in another: the logs of several clients, one after the other.
//!
//! An `:index` counts events in that order, so it decides. Times do not: Jepsen takes them before it writes an event down, and
//! clients may go by clocks of their own. Without an index the lines are believed as long as the times agree on what had ended
//! when something else began. Where they do not, nobody knows the order, and somebody has to say it.

use super::FormatError;
use super::edn::Edn;
use super::raw::Kind;
use crate::sort::ColdSort;

/// What an event says of its place among all events.
#[derive(Debug, Clone, Default)]
pub(super) struct Place {
    pub index: Option<i64>,
    pub time: Edn,
}

/// A time that can be compared with others of its history, whatever its unit.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Time {
    /// In billionths of the unit.
    Number(i128),
    /// As ISO 8601 has it: `2024-01-05T10:11:12`.
    Date(String),
}

impl Time {
    fn of(time: &Edn) -> Option<Time> {
        const BILLION: i128 = 1_000_000_000;
        let text = match time {
            // Jepsen's way to say that there is none.
            Edn::Integer(-1) => return None,
            Edn::Integer(number) => return Some(Time::Number(i128::from(*number) * BILLION)),
            Edn::Other(text) | Edn::Text(text) => text.trim_start_matches("#inst").trim_matches([' ', '"']),
            _ => return None,
        };
        if let Ok(number) = text.parse::<f64>() {
            return number.is_finite().then_some(Time::Number((number * BILLION as f64) as i128));
        }
        let is_date =
            text.len() > 10 && text.as_bytes()[4] == b'-' && text.as_bytes()[..4].iter().all(u8::is_ascii_digit);
        is_date.then(|| Time::Date(text.trim_end_matches('Z').to_owned()))
    }
}

/// Goes through the events of clients and notes what speaks against their order.
#[derive(Default)]
pub(super) struct Order {
    last: Option<i64>,
    /// The first event without an index that is greater than that of the one before.
    uncounted: Option<usize>,
    /// The first event whose index is less than that of one before.
    turned: Option<usize>,
    /// The latest invocation and the latest completion, each with its line.
    latest: [Option<(Time, usize)>; 2],
    doubt: Option<FormatError>,
}

impl Order {
    /// Looks at the next event.
    pub(crate) fn next(&mut self, line: usize, kind: Kind, place: &Place) {
        match (place.index, self.last) {
            (Some(index), last) if last.is_none_or(|last| last < index) => self.last = Some(index),
            (index, last) => {
                self.uncounted = self.uncounted.or(Some(line));
                self.turned = self.turned.or((index.is_some() && index < last).then_some(line));
            }
        }
        let Some(time) = Time::of(&place.time) else { return };
        let is_completion = kind != Kind::Invoke;
        let other = &self.latest[usize::from(!is_completion)];
        if let (Some((_, before)), None) = (other.as_ref().filter(|(latest, _)| *latest > time), &self.doubt) {
            let (one, this) = if is_completion { ("begins", "ends") } else { ("ends", "begins") };
            let reason = format!(
                "by its time this operation {this} before that of line {before} {one}, and by the order of the lines after it. Sort \
                 the events by time if one clock was used for all (lines of JSON: `jq -sc 'sort_by(.time)[]'`), or leave the \
                 times out if the lines are in order"
            );
            self.doubt = Some(FormatError::new(line, reason));
        }
        let own = &mut self.latest[usize::from(is_completion)];
        if own.as_ref().is_none_or(|(latest, _)| *latest < time) {
            *own = Some((time, line));
        }
    }

    /// Whether the index puts events in another order than the text.
    pub(crate) fn is_shuffled(&self) -> bool {
        self.turned.is_some()
    }

    /// What speaks against the order of the text, unless an index confirms it.
    pub(crate) fn doubt(self) -> Option<FormatError> {
        self.doubt.filter(|_| self.uncounted.is_some())
    }
}

/// Puts events in the order of their index. What the nemesis does may have none, and stays behind the event before it.
pub(super) fn sort<E>(events: Vec<(Place, E)>, about: impl Fn(&E) -> (usize, bool)) -> Result<Vec<E>, FormatError> {
    let (mut last, mut sorted) = (i64::MIN, Vec::with_capacity(events.len()));
    for (place, event) in events {
        let (line, is_nemesis) = about(&event);
        last = match place.index {
            Some(index) => index,
            None if is_nemesis => last,
            None => {
                let reason =
                    "this event has no `index`, and by that of others the lines are not in order: give every event one";
                return Err(FormatError::new(line, reason));
            }
        };
        sorted.push((last, event));
    }
    sorted.cold_sort_by_key(|(index, _)| *index);
    let mut before: Option<(i64, usize)> = None;
    for (index, event) in &sorted {
        let (line, is_nemesis) = about(event);
        if let Some((_, other)) = before.filter(|(other, _)| other == index && !is_nemesis) {
            let reason = format!(
                "the event of line {other} has the same `index`, {index}, and the lines are not in its order: count the events of \
                 all clients together, as they happened"
            );
            return Err(FormatError::new(line, reason));
        }
        before = if is_nemesis { before } else { Some((*index, line)) };
    }
    Ok(sorted.into_iter().map(|(_, event)| event).collect())
}
