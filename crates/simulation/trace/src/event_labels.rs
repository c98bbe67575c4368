//! Application-defined labels for messages and roles.

use super::{Event, HostId};
use std::collections::BTreeMap;

/// The maximum number of distinct labels, and the maximum length of a label in characters.
const MAX_LABELS: usize = 200;
const MAX_LABEL_CHARS: usize = 40;

/// Application-defined display labels for trace events.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct EventLabels {
    labels: Vec<String>,
    /// Indices into `labels`, by host and event sequence number.
    by_event: BTreeMap<(HostId, u32), u16>,
}

impl EventLabels {
    /// Attaches a label to the event with the given host and sequence number. After 200 distinct labels, new ones are
    /// ignored.
    pub fn add(&mut self, event: (HostId, u32), label: &str) {
        let label: String = label.chars().take(MAX_LABEL_CHARS).collect();
        let existing = self.labels.iter().position(|existing| *existing == label);
        let index = match existing {
            Some(index) => index,
            None if self.labels.len() == MAX_LABELS => return,
            None => {
                self.labels.push(label);
                self.labels.len() - 1
            }
        };

        self.by_event.insert(event, index as u16);
    }

    /// Returns the label of `event`, if it has one.
    pub fn get(&self, event: &Event) -> Option<&str> {
        self.by_event
            .get(&(event.host, event.seq))
            .map(|index| self.labels[usize::from(*index)].as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::EventKind;
    use crate::time::ScenarioTime;

    #[test]
    fn event_never_gets_the_label_of_another() {
        let mut labels = EventLabels::default();
        for seq in 0..=200 {
            labels.add((HostId(1), seq), &seq.to_string());
        }

        let event = |seq| Event {
            time: ScenarioTime::ZERO,
            host: HostId(1),
            seq,
            kind: EventKind::Start,
        };
        assert_eq!(labels.get(&event(199)), Some("199"));
        assert_eq!(labels.get(&event(200)), None);
    }
}
