//! The roles, names and date that a system declares for its hosts.

use schism_trace::HostId;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};

/// The years 2000 to 2199, in seconds since the Unix epoch. Clocks count nanoseconds in 64 bits.
const DATE_RANGE_SECS: Range<u64> = 946_684_800..7_258_118_400;

/// The roles, names and date of a system's hosts. Each run has a copy, which its recording keeps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct HostSettings {
    /// The numbers of the nodes that do not count towards a majority, such as gateways. The others are *members*.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stateless_nodes: Vec<u16>,
    /// The numbers of the nodes to which clients send requests. `None` means that any node may get one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serving_nodes: Option<Vec<u16>>,
    /// The host names that programs see.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hostnames: Option<Hostnames>,
    /// The date that programs see when the run starts. `None` means a day in November 2023.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub date: Option<StartDate>,
}

impl HostSettings {
    /// Returns `true` if nothing is declared.
    pub fn is_empty(&self) -> bool {
        *self == HostSettings::default()
    }

    /// Takes on the settings of a system. A present date that is already resolved is kept, so that the run repeats.
    pub fn adopt(&mut self, declared: HostSettings) {
        let date = match (self.date, declared.date) {
            (Some(StartDate::Now(_)), Some(StartDate::Now(_))) => self.date,
            _ => declared.date,
        };
        *self = HostSettings { date, ..declared };
    }

    /// Returns the size of the smallest cluster that has every stateless node and a member.
    pub fn min_nodes(&self) -> u16 {
        let last_stateless = self.stateless_nodes.iter().copied().max().unwrap_or(0);
        let first_member = (1..u16::MAX).find(|number| !self.stateless_nodes.contains(number));
        last_stateless.max(first_member.unwrap_or(u16::MAX))
    }

    /// Returns `true` if `node` does not count towards a majority.
    pub fn is_stateless(&self, node: HostId) -> bool {
        self.stateless_nodes.contains(&node.0)
    }

    /// Returns `true` if clients may send requests to `node`.
    pub fn is_serving(&self, node: HostId) -> bool {
        self.serving_nodes
            .as_ref()
            .is_none_or(|numbers| numbers.contains(&node.0))
    }

    /// Returns the host name of `node`, which by default is the name of the node.
    pub fn hostname(&self, node: HostId) -> String {
        match &self.hostnames {
            Some(Hostnames::Pattern(pattern)) => pattern.replace("{number}", &node.0.to_string()),
            Some(Hostnames::List(names)) if (1..=names.len()).contains(&node.index()) => {
                names[node.index() - 1].clone()
            }
            _ => node.to_string(),
        }
    }
}

/// The host names of the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = r#"expected a pattern such as "db{number}", or a list of names"#
)]
pub enum Hostnames {
    /// A name in which `{number}` stands for the number of the node.
    Pattern(String),
    /// The names of the first nodes, in order.
    List(Vec<String>),
}

/// The date at which a run starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartDate {
    /// A date that the system gives.
    Fixed(Timestamp),
    /// The present, as of the time when the run was generated.
    Now(Timestamp),
}

impl StartDate {
    /// Returns the instant.
    pub fn timestamp(self) -> Timestamp {
        match self {
            StartDate::Fixed(timestamp) | StartDate::Now(timestamp) => timestamp,
        }
    }
}

/// An instant in UTC, written as `2030-01-31` or `2030-01-31T12:00:00Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Timestamp {
    /// The time since the Unix epoch.
    pub since_epoch: Duration,
}

/// The error for text that is not a [`Timestamp`].
#[derive(Debug, thiserror::Error)]
#[error("`{0}` is not a date in UTC in the years 2000 to 2199")]
pub struct InvalidTimestamp(String);

impl TryFrom<String> for Timestamp {
    type Error = InvalidTimestamp;

    fn try_from(text: String) -> Result<Timestamp, InvalidTimestamp> {
        let time_of_day = if text.contains(':') { "" } else { "T00:00:00Z" };
        let time = humantime::parse_rfc3339(&format!("{text}{time_of_day}"));

        match time.map(|time| time.duration_since(UNIX_EPOCH)) {
            Ok(Ok(since_epoch)) if DATE_RANGE_SECS.contains(&since_epoch.as_secs()) => Ok(Timestamp { since_epoch }),
            _ => Err(InvalidTimestamp(text)),
        }
    }
}

impl From<Timestamp> for String {
    fn from(timestamp: Timestamp) -> String {
        humantime::format_rfc3339(UNIX_EPOCH + timestamp.since_epoch).to_string()
    }
}
