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
    /// Attaches a label to the event with the given host and sequence number.
    pub fn add(&mut self, event: (HostId, u32), label: &str) {
        let label: String = label.chars().take(MAX_LABEL_CHARS).collect();
        let existing = self.labels.iter().position(|existing| *existing == label);
        if existing.is_none() && self.labels.len() < MAX_LABELS {
            self.labels.push(label);
        }

        // Beyond the limit, a new label is replaced by the last one that fitted.
        let index = existing.unwrap_or(self.labels.len() - 1);
        self.by_event.insert(event, index as u16);
    }

    /// Returns the label of `event`, if it has one.
    pub fn get(&self, event: &Event) -> Option<&str> {
        self.by_event
            .get(&(event.host, event.seq))
            .map(|index| self.labels[usize::from(*index)].as_str())
    }
}
