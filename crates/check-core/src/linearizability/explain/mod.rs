//! Renders a witness as a one-sentence explanation, as a terminal timeline ([`witness_timeline`]) or as SVG.
//!
//! A linearization of a passing history can also be rendered as a terminal timeline or as SVG.

mod merge_linearizations;
mod svg_timeline;
mod text_timeline;

pub use merge_linearizations::{LinearizationPoint, merged_linearization};
pub use svg_timeline::{linearization_svg, witness_svg};
pub use text_timeline::{TimelineDetail, linearization_timeline, timeline_operation_ids, witness_timeline};

use super::violation_witness::{ChainLifetime, RequiredDelete, WitnessReason};
use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, INITIAL_CLIENT, NEVER_NS, OperationRow, RegisterCall};

/// Explains a witness in one sentence, with clients, values and times.
pub(super) fn describe_reason(columns: &ColumnarHistory, key: u32, reason: &WitnessReason) -> String {
    Explainer {
        columns,
        key: columns.format_key(key),
    }
    .describe(reason)
}

/// Formats a time with as much precision as needed: `4.210 s`, or `17 ns` below one millisecond.
pub fn format_time_ns(ns: u64) -> String {
    match ns {
        NEVER_NS => "never".to_owned(),
        0..1_000_000 => format!("{ns} ns"),
        // Parsers may have shifted a time by a few nanoseconds to preserve the order of events.
        _ if ns % 1_000_000 < 1_000 => format!("{}.{:03} s", ns / 1_000_000_000, ns % 1_000_000_000 / 1_000_000),
        _ => format!("{}.{:06} s", ns / 1_000_000_000, ns % 1_000_000_000 / 1_000),
    }
}

/// Formats an operation, for example `put k7=21` or `get k7 -> 17`.
fn format_operation(columns: &ColumnarHistory, row: &OperationRow) -> String {
    let key = columns.format_key(row.key);
    let value = |value: Option<u64>| value.map_or("absent".to_owned(), |value| abbreviate(columns.format_value(value)));
    match row.call {
        RegisterCall::Put(initial) if row.client == INITIAL_CLIENT => format!("{key} holds {}", value(Some(initial))),
        RegisterCall::Get(_) if row.completion != CompletionType::Ok => format!("get {key}"),
        RegisterCall::Get(out) => format!("get {key} -> {}", value(out)),
        RegisterCall::Put(new) => format!("put {key}={}", value(Some(new))),
        RegisterCall::Delete => format!("delete {key}"),
        RegisterCall::DeleteWithResult { found: true } => format!("delete {key} (found)"),
        RegisterCall::DeleteWithResult { found: false } => format!("delete {key} (not found)"),
        RegisterCall::Cas { expected, new } => format!("cas {key} {}->{}", value(expected), value(Some(new))),
        RegisterCall::CasMismatch { expected, new, found } => {
            let found = found.map_or("no match".to_owned(), |found| format!("found {}", value(found)));
            format!("cas {key} {}->{} ({found})", value(expected), value(Some(new)))
        }
        RegisterCall::Append(text) => format!("append {key} {}", value(Some(text))),
    }
}

/// Omits the middle of a long value, because every line of a timeline is as wide as the widest operation.
fn abbreviate(value: String) -> String {
    const HEAD_CHARS: usize = 10;
    const TAIL_CHARS: usize = 27;
    let characters: Vec<char> = value.chars().collect();
    if characters.len() <= HEAD_CHARS + "...".len() + TAIL_CHARS {
        return value;
    }
    characters[..HEAD_CHARS]
        .iter()
        .chain(&['.'; 3])
        .chain(&characters[characters.len() - TAIL_CHARS..])
        .collect()
}

struct Explainer<'a> {
    columns: &'a ColumnarHistory,
    key: String,
}

/// The operations that bound a chain's lifetime.
struct Bounds {
    first: Option<OperationRow>,
    last: Option<OperationRow>,
}

impl Explainer<'_> {
    fn row(&self, id: u32) -> OperationRow {
        self.columns.row(
            self.columns
                .index_of(id)
                .expect("a witness should refer only to operations of its history"),
        )
    }

    fn format_state(&self, value: Option<u64>) -> String {
        value.map_or("absence".to_owned(), |value| self.columns.format_value(value))
    }

    /// Describes an operation, for example `client 3 read 17`.
    fn describe_action(&self, row: &OperationRow) -> String {
        let client = self.columns.format_client(row.client);
        match row.call {
            RegisterCall::Put(initial) if row.client == INITIAL_CLIENT => {
                format!("{} initially held {}", self.key, self.format_state(Some(initial)))
            }
            RegisterCall::Get(None) => format!("{client} found {} absent", self.key),
            RegisterCall::Get(out) => format!("{client} read {}", self.format_state(out)),
            RegisterCall::Put(new) => format!("{client} wrote {}", self.format_state(Some(new))),
            RegisterCall::Delete | RegisterCall::DeleteWithResult { found: true } => {
                format!("{client} deleted {}", self.key)
            }
            RegisterCall::DeleteWithResult { found: false } => format!("{client} found nothing to delete"),
            RegisterCall::Cas { expected, new } => {
                format!(
                    "{client} swapped {} for {}",
                    self.format_state(expected),
                    self.format_state(Some(new))
                )
            }
            RegisterCall::CasMismatch {
                expected,
                found: Some(found),
                ..
            } => {
                format!(
                    "{client}'s cas expecting {} found {}",
                    self.format_state(expected),
                    self.format_state(found)
                )
            }
            RegisterCall::CasMismatch { expected: None, .. } => format!("{client}'s cas found the key present"),
            RegisterCall::CasMismatch { expected, .. } => {
                format!("{client}'s cas did not find {}", self.format_state(expected))
            }
            RegisterCall::Append(text) => format!("{client} appended {}", self.format_state(Some(text))),
        }
    }

    fn describe_interval(&self, row: &OperationRow) -> String {
        match row.completion {
            _ if row.client == INITIAL_CLIENT => "from the beginning".to_owned(),
            CompletionType::Ok => format!(
                "from {} to {}",
                format_time_ns(row.start_ns),
                format_time_ns(row.end_ns)
            ),
            CompletionType::Fail | CompletionType::Info => {
                format!("from {}, outcome unknown", format_time_ns(row.start_ns))
            }
        }
    }

    /// Returns the value that an operation wrote, or else the value that it observed.
    fn cluster_value(&self, row: &OperationRow) -> Option<u64> {
        match row.call {
            RegisterCall::Put(value) | RegisterCall::Cas { new: value, .. } => Some(value),
            RegisterCall::Get(value) => value,
            RegisterCall::CasMismatch { found, .. } => found.flatten(),
            RegisterCall::Delete | RegisterCall::DeleteWithResult { .. } | RegisterCall::Append(_) => None,
        }
    }

    fn bounds(&self, lifetime: &ChainLifetime) -> Bounds {
        Bounds {
            first: lifetime.first_completed.map(|id| self.row(id)),
            last: lifetime.last_invoked.map(|id| self.row(id)),
        }
    }

    fn describe(&self, reason: &WitnessReason) -> String {
        let key = &self.key;
        match reason {
            WitnessReason::Impossible { operation } => {
                let row = self.row(*operation);
                format!(
                    "{} ({}): the cas failed although it found the expected value.",
                    self.describe_action(&row),
                    self.describe_interval(&row)
                )
            }
            WitnessReason::NeverWritten { operation } => self.describe_never_written(*operation),
            WitnessReason::Fork {
                cas: [first, second], ..
            } => {
                let (first, second) = (self.row(*first), self.row(*second));
                let RegisterCall::Cas { expected, .. } = first.call else {
                    unreachable!("only a cas can replace a specific value")
                };
                format!(
                    "{key} held {} only once, but two cas operations both replaced it: {} ({}) and {} ({}).",
                    self.format_state(expected),
                    self.describe_action(&first),
                    self.describe_interval(&first),
                    self.describe_action(&second),
                    self.describe_interval(&second),
                )
            }
            WitnessReason::Circular { cas } => {
                let steps: Vec<String> = cas.iter().map(|id| self.describe_action(&self.row(*id))).collect();
                format!(
                    "No order is possible, because each of these operations must follow the previous one in a \
                     cycle: {}.",
                    steps.join(", ")
                )
            }
            WitnessReason::OutOfOrder { later, earlier, .. } => {
                self.describe_out_of_order(&self.row(*later), &self.row(*earlier))
            }
            WitnessReason::Overlap { first, second } => self.describe_overlap(first, second),
            WitnessReason::WithinLifetime { lifetime, operation } => {
                self.describe_within_lifetime(lifetime, &self.row(*operation))
            }
            WitnessReason::TooFewDeletes { needs, deletes, .. } => self.describe_too_few_deletes(needs, deletes.len()),
            WitnessReason::NoLinearization {
                operations,
                since,
                breaking_operation,
                until_ns,
            } => self.describe_no_linearization(operations, *since, *breaking_operation, *until_ns),
        }
    }

    fn describe_no_linearization(
        &self,
        operations: &[u32],
        since: Option<u32>,
        breaking_operation: Option<u32>,
        until_ns: u64,
    ) -> String {
        let rows: Vec<OperationRow> = operations.iter().map(|id| self.row(*id)).collect();
        let number = match rows.len() {
            1 => "this one operation".to_owned(),
            many => format!("these {many} operations"),
        };
        let from = since.map_or(String::new(), |since| {
            let read = self.row(since);
            format!(
                ", starting when {} ({}),",
                self.describe_action(&read),
                self.describe_interval(&read)
            )
        });
        let note = self.search_note(&rows);
        match breaking_operation.map(|id| self.row(id)) {
            Some(row) => format!(
                "{} ({}), but no order of {number} on {}{from} explains that{note}.",
                self.describe_action(&row),
                self.describe_interval(&row),
                self.key,
            ),
            None => {
                let until = if until_ns == u64::MAX {
                    String::new()
                } else {
                    format!(" up to {}", format_time_ns(until_ns))
                };
                format!(
                    "No order of {number} on {}{until}{from} explains what they returned{note}.",
                    self.key
                )
            }
        }
    }

    /// Returns a note on why an exhaustive search was needed, if `rows` show the cause.
    fn search_note(&self, rows: &[OperationRow]) -> &'static str {
        let mut written: Vec<u64> = rows
            .iter()
            .filter_map(|row| match row.call {
                RegisterCall::Put(value) | RegisterCall::Cas { new: value, .. } => Some(value),
                _ => None,
            })
            .collect();
        let writes = written.len();
        written.sort();
        written.dedup();
        let is_ambiguous = |row: &OperationRow| {
            matches!(
                row.call,
                RegisterCall::CasMismatch { found: None, .. } | RegisterCall::DeleteWithResult { .. }
            )
        };
        match rows.iter().any(is_ambiguous) {
            _ if written.len() < writes => " (every order was tried because some values were written more than once)",
            true => " (every order was tried because some responses do not identify the write they observed)",
            false => "",
        }
    }

    fn describe_never_written(&self, operation: u32) -> String {
        let row = self.row(operation);
        let value = match row.call {
            RegisterCall::Cas { expected, .. } => expected,
            _ => self.cluster_value(&row),
        };
        let failed = self.columns.rows().find(|other| {
            let wrote = match other.call {
                RegisterCall::Put(new) | RegisterCall::Cas { new, .. } => {
                    Some(new) == value && other.completion == CompletionType::Fail
                }
                RegisterCall::CasMismatch { new, .. } => Some(new) == value,
                _ => false,
            };
            other.key == row.key && wrote
        });
        let is_own_value = matches!(row.call, RegisterCall::CasMismatch { new, .. } if Some(new) == value);
        let (action, time_text, value) = (
            self.describe_action(&row),
            self.describe_interval(&row),
            self.format_state(value),
        );
        match failed {
            Some(_) if is_own_value => format!(
                "{action} ({time_text}), which is its own new value: the cas took effect, and was then executed again."
            ),
            Some(failed) => format!(
                "{action} ({time_text}), but the only write of {value}, by {} at {}, had failed.",
                self.columns.format_client(failed.client),
                format_time_ns(failed.start_ns),
            ),
            None => format!(
                "{action} ({time_text}), but no client ever wrote {value} to {}.",
                self.key
            ),
        }
    }

    fn describe_out_of_order(&self, later: &OperationRow, earlier: &OperationRow) -> String {
        let reads_future =
            self.cluster_value(later) == self.cluster_value(earlier) && matches!(later.call, RegisterCall::Get(_));
        if reads_future {
            return format!(
                "{} and completed at {}, but the write of {} was not invoked until {}.",
                self.describe_action(later),
                format_time_ns(later.end_ns),
                self.format_state(self.cluster_value(later)),
                format_time_ns(earlier.start_ns),
            );
        }
        if matches!(earlier.call, RegisterCall::Get(_) | RegisterCall::CasMismatch { .. })
            && self.cluster_value(later) != self.cluster_value(earlier)
        {
            let (old, new) = (
                self.format_state(self.cluster_value(earlier)),
                self.format_state(self.cluster_value(later)),
            );
            let (action, at) = (self.describe_action(earlier), format_time_ns(earlier.start_ns));
            return match later.call {
                RegisterCall::Cas { .. } => {
                    format!(
                        "{action} at {at}, but {new} had replaced {old} at {} in a cas acknowledged to {}.",
                        format_time_ns(later.end_ns),
                        self.columns.format_client(later.client)
                    )
                }
                _ => {
                    format!(
                        "{action} at {at}, but {new} had replaced {old}: {} had seen {new} by {}.",
                        self.columns.format_client(later.client),
                        format_time_ns(later.end_ns)
                    )
                }
            };
        }
        format!(
            "{} and completed at {}, but the chain of cas operations requires this to happen after {}, which was \
             not invoked until {}.",
            self.describe_action(later),
            format_time_ns(later.end_ns),
            self.describe_action(earlier),
            format_time_ns(earlier.start_ns),
        )
    }

    /// Describes two overlapping lifetimes, as a stale read if possible.
    fn describe_overlap(&self, first_chain: &ChainLifetime, second_chain: &ChainLifetime) -> String {
        for (old, new) in [(first_chain, second_chain), (second_chain, first_chain)] {
            if let Some(details) = self.describe_stale_read(old, new) {
                return details;
            }
        }
        let describe = |lifetime: &ChainLifetime| {
            let details = self.bounds(lifetime);
            match (details.first, details.last) {
                (Some(first), Some(last)) if first.id == last.id => {
                    format!("{} ({})", self.describe_action(&first), self.describe_interval(&first))
                }
                (Some(first), Some(last)) => {
                    format!(
                        "{} ({}) and {} ({})",
                        self.describe_action(&first),
                        self.describe_interval(&first),
                        self.describe_action(&last),
                        self.describe_interval(&last)
                    )
                }
                (None, Some(last)) => {
                    format!(
                        "{} was initially absent and {} ({})",
                        self.key,
                        self.describe_action(&last),
                        self.describe_interval(&last)
                    )
                }
                (_, None) => format!("{} was initially absent", self.key),
            }
        };
        format!(
            "The key would have to hold two values at the same time: {}; but {}.",
            describe(first_chain),
            describe(second_chain)
        )
    }

    /// Describes a stale read, for example `client 3 read 17 at 4.210 s, but 21 had replaced it at 3.980 s`.
    ///
    /// Applies only if the old value's write completed before the new value's write was invoked. Because the lifetimes
    /// overlap, the new value was acknowledged or observed before the stale read was invoked.
    fn describe_stale_read(&self, old: &ChainLifetime, new: &ChainLifetime) -> Option<String> {
        let (old_bounds, new_bounds) = (self.bounds(old), self.bounds(new));
        let read = old_bounds.last?;
        let proof = new_bounds.first?;
        let (old_value, new_value) = match read.call {
            RegisterCall::Cas { expected, .. } => (expected, self.cluster_value(&proof)),
            _ => (self.cluster_value(&read), self.cluster_value(&proof)),
        };
        let by_client = |row: &OperationRow| row.client != INITIAL_CLIENT;
        let old_write = old
            .writes
            .iter()
            .map(|id| self.row(*id))
            .find(|row| self.cluster_value(row) == old_value);
        let new_write = new
            .writes
            .iter()
            .map(|id| self.row(*id))
            .find(|row| self.cluster_value(row) == new_value);
        let replaced = match (old_write, new_write) {
            (Some(old), Some(new)) => old.end_ns < new.start_ns,
            (None, Some(_)) => old_value.is_none(),
            _ => false,
        };
        if !replaced {
            return None;
        }
        let (action, at) = (self.describe_action(&read), format_time_ns(read.start_ns));
        let (old_text, new_text) = (self.format_state(old_value), self.format_state(new_value));
        let acknowledged = [old_write, new_write]
            .into_iter()
            .flatten()
            .all(|row| row.completion == CompletionType::Ok && by_client(&row));
        Some(match (&proof.call, acknowledged) {
            (RegisterCall::Put(_) | RegisterCall::Cas { .. }, true) if old_write.is_some() => format!(
                "{action} at {at}, but {new_text} had replaced it at {}, and both writes were acknowledged.",
                format_time_ns(proof.end_ns),
            ),
            (RegisterCall::Put(_) | RegisterCall::Cas { .. }, _) if old_write.is_none() => {
                format!(
                    "{action} at {at}, but {new_text} had been written and acknowledged by {}.",
                    format_time_ns(proof.end_ns)
                )
            }
            (RegisterCall::Put(_) | RegisterCall::Cas { .. }, _) => {
                format!(
                    "{action} at {at}, but {new_text} had replaced {old_text} by {}.",
                    format_time_ns(proof.end_ns)
                )
            }
            _ => format!(
                "{action} at {at}, but {new_text} had replaced {old_text}: {} had seen {new_text} by {}.",
                self.columns.format_client(proof.client),
                format_time_ns(proof.end_ns),
            ),
        })
    }

    fn describe_within_lifetime(&self, lifetime: &ChainLifetime, row: &OperationRow) -> String {
        let bounds = self.bounds(lifetime);
        let ends = bounds.first.zip(bounds.last).map(|(first, last)| {
            format!(
                "{} by {}, and {} no earlier than {}",
                self.describe_action(&first),
                format_time_ns(first.end_ns),
                self.describe_action(&last),
                format_time_ns(last.start_ns)
            )
        });
        format!(
            "{} ({}), but {} held a value throughout that interval: {}.",
            self.describe_action(row),
            self.describe_interval(row),
            self.key,
            ends.unwrap_or_default(),
        )
    }

    fn describe_too_few_deletes(&self, needs: &[RequiredDelete], deletes: usize) -> String {
        let [need] = needs else {
            let reads: Vec<String> = needs
                .iter()
                .map(|need| self.describe_action(&self.row(need.read)))
                .collect();
            return format!(
                "Each of {} reads that found {} absent needs its own delete, but only {deletes} could have taken \
                 effect in time: {}.",
                needs.len(),
                self.key,
                reads.join(", "),
            );
        };
        let read = self.row(need.read);
        let last = self.bounds(&need.after).last;
        let before = last.map_or(String::new(), |last| {
            format!(
                " after {} ({})",
                self.describe_action(&last),
                self.describe_interval(&last)
            )
        });
        format!(
            "{} ({}), but no delete of {} can have happened{before}.",
            self.describe_action(&read),
            self.describe_interval(&read),
            self.key
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_formatted_with_necessary_precision() {
        let formatted = [999_999, 1_000_000, 4_210_000_999, 4_210_001_000, NEVER_NS].map(format_time_ns);
        assert_eq!(formatted, ["999999 ns", "0.001 s", "4.210 s", "4.210001 s", "never"]);
    }

    #[test]
    fn long_value_keeps_its_start_and_end() {
        assert_eq!(abbreviate("é".repeat(40)), "é".repeat(40));
        assert_eq!(
            abbreviate(format!("<{}>", "é".repeat(39))),
            format!("<{}...{}>", "é".repeat(9), "é".repeat(26))
        );
    }

    #[test]
    fn indeterminate_read_is_formatted_without_a_result() {
        let read = |completion| OperationRow {
            id: 0,
            client: 1,
            key: 7,
            call: RegisterCall::Get(Some(3)),
            start_ns: 0,
            end_ns: 5,
            completion,
        };
        let formatted = [CompletionType::Ok, CompletionType::Info]
            .map(|completion| format_operation(&ColumnarHistory::default(), &read(completion)));
        assert_eq!(formatted, ["get k7 -> 3", "get k7"]);
    }
}
