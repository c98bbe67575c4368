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
use crate::history::columnar::{CompletionType, INITIAL_CLIENT, OperationRow, RegisterCall};
use crate::history::{ColumnarHistory, abbreviate};
use schism_trace::time::ScenarioTime;
use std::time::Duration;
use tiny_sort::stable::sort;

/// Explains a witness in one sentence, with clients, values and times.
pub(super) fn describe_reason(columns: &ColumnarHistory, key: u32, reason: &WitnessReason) -> String {
    Explainer {
        columns,
        key: columns.format_key(key),
    }
    .describe(reason)
}

/// Formats a time with as much precision as needed: `4.210 s`, or `17 ns` below one millisecond.
pub fn format_time(time: ScenarioTime) -> String {
    if time == ScenarioTime::NEVER {
        return "never".to_owned();
    }
    if time < ScenarioTime::from_millis(1) {
        return format!("{} ns", time.as_nanos());
    }

    // Parsers may have shifted a time by a few nanoseconds to preserve the order of events.
    let is_whole_millisecond = time - time.round_down(Duration::from_millis(1)) < Duration::from_micros(1);
    let elapsed = time.since_start();
    if is_whole_millisecond {
        format!("{}.{:03} s", elapsed.as_secs(), elapsed.subsec_millis())
    } else {
        format!("{}.{:06} s", elapsed.as_secs(), elapsed.subsec_micros())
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

    /// Describes an operation and its interval, for example `client 3 read 17 (from 4.210 s to 4.250 s)`.
    fn describe_with_times(&self, row: &OperationRow) -> String {
        let interval = match row.completion {
            _ if row.client == INITIAL_CLIENT => "from the beginning".to_owned(),
            CompletionType::Ok => format!("from {} to {}", format_time(row.start), format_time(row.end)),
            CompletionType::Fail | CompletionType::Info => {
                format!("from {}, outcome unknown", format_time(row.start))
            }
        };
        format!("{} ({interval})", self.describe_action(row))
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

    /// Returns the value that a cas replaced, or else the value that an operation wrote or observed.
    fn value_found_by(&self, row: &OperationRow) -> Option<u64> {
        match row.call {
            RegisterCall::Cas { expected, .. } => expected,
            _ => self.cluster_value(row),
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
                let cas = self.describe_with_times(&self.row(*operation));
                format!("{cas}: the cas failed although it found the expected value.")
            }
            WitnessReason::NeverWritten { operation } => self.describe_never_written(*operation),
            WitnessReason::Fork {
                cas: [first, second], ..
            } => {
                let first = self.row(*first);
                let second = self.row(*second);
                let RegisterCall::Cas { expected, .. } = first.call else {
                    unreachable!("only a cas can replace a specific value")
                };
                format!(
                    "{key} held {} only once, but two cas operations both replaced it: {} and {}.",
                    self.format_state(expected),
                    self.describe_with_times(&first),
                    self.describe_with_times(&second),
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
                until,
            } => self.describe_no_linearization(operations, *since, *breaking_operation, *until),
        }
    }

    /// Describes a failed search among `operations`, from the read `since` (if any) to `until`.
    fn describe_no_linearization(
        &self,
        operations: &[u32],
        since: Option<u32>,
        breaking_operation: Option<u32>,
        until: ScenarioTime,
    ) -> String {
        let rows: Vec<OperationRow> = operations.iter().map(|id| self.row(*id)).collect();
        let searched = match rows.len() {
            1 => "this one operation".to_owned(),
            many => format!("these {many} operations"),
        };
        let start_clause = match since {
            Some(read) => format!(", starting when {},", self.describe_with_times(&self.row(read))),
            None => String::new(),
        };
        let note = self.search_note(&rows);
        let key = &self.key;

        if let Some(id) = breaking_operation {
            let action = self.describe_with_times(&self.row(id));
            return format!("{action}, but no order of {searched} on {key}{start_clause} explains that{note}.");
        }

        let end_clause = if until == ScenarioTime::NEVER {
            String::new()
        } else {
            format!(" up to {}", format_time(until))
        };
        format!("No order of {searched} on {key}{end_clause}{start_clause} explains what they returned{note}.")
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
        let write_count = written.len();
        sort(&mut written);
        written.dedup();
        if written.len() < write_count {
            return " (every order was tried because some values were written more than once)";
        }

        let is_ambiguous = |row: &OperationRow| {
            matches!(
                row.call,
                RegisterCall::CasMismatch { found: None, .. } | RegisterCall::DeleteWithResult { .. }
            )
        };
        if rows.iter().any(is_ambiguous) {
            " (every order was tried because some responses do not identify the write they observed)"
        } else {
            ""
        }
    }

    /// Returns the first operation that tried to write `value` to `key`, and failed.
    fn failed_write(&self, key: u32, value: Option<u64>) -> Option<OperationRow> {
        let mut on_key = self.columns.rows().filter(|row| row.key == key);
        on_key.find(|row| match row.call {
            RegisterCall::Put(new) | RegisterCall::Cas { new, .. } => {
                Some(new) == value && row.completion == CompletionType::Fail
            }
            RegisterCall::CasMismatch { new, .. } => Some(new) == value,
            _ => false,
        })
    }

    /// Describes that `operation` observed a value that no successful write produced.
    fn describe_never_written(&self, operation: u32) -> String {
        let row = self.row(operation);
        let value = self.value_found_by(&row);
        let failed = self.failed_write(row.key, value);
        let is_own_value = matches!(row.call, RegisterCall::CasMismatch { new, .. } if Some(new) == value);

        let action = self.describe_with_times(&row);
        let value = self.format_state(value);
        match failed {
            Some(_) if is_own_value => {
                format!("{action}, which is its own new value: the cas took effect, and was then executed again.")
            }
            Some(failed) => format!(
                "{action}, but the only write of {value}, by {} at {}, had failed.",
                self.columns.format_client(failed.client),
                format_time(failed.start),
            ),
            None => format!("{action}, but no client ever wrote {value} to {}.", self.key),
        }
    }

    /// Describes that `later` must take effect after `earlier`, but completed before `earlier` was invoked.
    fn describe_out_of_order(&self, later: &OperationRow, earlier: &OperationRow) -> String {
        let earlier_action = self.describe_action(earlier);
        let later_action = self.describe_action(later);
        let earlier_start = format_time(earlier.start);
        let later_end = format_time(later.end);
        let is_same_value = self.cluster_value(later) == self.cluster_value(earlier);

        // `later` read the value that `earlier` had yet to write.
        let reads_future = is_same_value && matches!(later.call, RegisterCall::Get(_));
        if reads_future {
            let value = self.format_state(self.cluster_value(later));
            return format!(
                "{later_action} and completed at {later_end}, but the \
                 write of {value} was not invoked until {earlier_start}."
            );
        }

        // `earlier` read a value that had been replaced by the time `later` completed.
        let reads_past =
            !is_same_value && matches!(earlier.call, RegisterCall::Get(_) | RegisterCall::CasMismatch { .. });
        if reads_past {
            return self.describe_read_of_replaced_value(earlier, later);
        }

        format!(
            "{later_action} and completed at {later_end}, but the chain of cas operations requires this to happen \
             after {earlier_action}, which was not invoked until {earlier_start}."
        )
    }

    /// Describes a `read` that was invoked after `proof` had completed with a later value of the same chain.
    fn describe_read_of_replaced_value(&self, read: &OperationRow, proof: &OperationRow) -> String {
        let action = self.describe_action(read);
        let read_time = format_time(read.start);
        let old = self.format_state(self.cluster_value(read));
        let new = self.format_state(self.cluster_value(proof));
        let stale_read = format!("{action} at {read_time}, but {new} had replaced {old}");

        let client = self.columns.format_client(proof.client);
        let proof_time = format_time(proof.end);
        match proof.call {
            RegisterCall::Cas { .. } => format!("{stale_read} at {proof_time} in a cas acknowledged to {client}."),
            _ => format!("{stale_read}: {client} had seen {new} by {proof_time}."),
        }
    }

    /// Describes two overlapping lifetimes, as a stale read if possible.
    fn describe_overlap(&self, first_chain: &ChainLifetime, second_chain: &ChainLifetime) -> String {
        for (old, new) in [(first_chain, second_chain), (second_chain, first_chain)] {
            if let Some(details) = self.describe_stale_read(old, new) {
                return details;
            }
        }

        format!(
            "The key would have to hold two values at the same time: {}; but {}.",
            self.describe_lifetime(first_chain),
            self.describe_lifetime(second_chain)
        )
    }

    fn describe_lifetime(&self, lifetime: &ChainLifetime) -> String {
        let bounds = self.bounds(lifetime);
        let start = match bounds.first {
            Some(first) if bounds.last.is_some() => self.describe_with_times(&first),
            _ => format!("{} was initially absent", self.key),
        };

        match bounds.last {
            Some(last) if bounds.first != bounds.last => format!("{start} and {}", self.describe_with_times(&last)),
            _ => start,
        }
    }

    /// Returns the write of `value` in a chain.
    fn write_of(&self, chain: &ChainLifetime, value: Option<u64>) -> Option<OperationRow> {
        let mut writes = chain.writes.iter().map(|id| self.row(*id));
        writes.find(|write| self.cluster_value(write) == value)
    }

    /// Describes a stale read, for example `client 3 read 17 at 4.210 s, but 21 had replaced it at 3.980 s`.
    ///
    /// Applies only if the old value's write completed before the new value's write was invoked. Because the lifetimes
    /// overlap, the new value was acknowledged or observed before the stale read was invoked.
    fn describe_stale_read(&self, old: &ChainLifetime, new: &ChainLifetime) -> Option<String> {
        let read = self.bounds(old).last?;
        // The first operation to complete with the new value proves that it was in place.
        let proof = self.bounds(new).first?;
        let old_value = self.value_found_by(&read);
        let new_value = self.cluster_value(&proof);

        let old_write = self.write_of(old, old_value);
        let new_write = self.write_of(new, new_value)?;
        let replaced = match old_write {
            Some(old_write) => old_write.end < new_write.start,
            // Only the initial absence has no write, and it precedes every write.
            None => old_value.is_none(),
        };
        if !replaced {
            return None;
        }

        let new_text = self.format_state(new_value);
        let replacement = self.describe_replacement(old_value, old_write, new_write, proof);
        let action = self.describe_action(&read);
        let read_time = format_time(read.start);
        Some(format!("{action} at {read_time}, but {new_text} {replacement}."))
    }

    /// Describes how `proof` shows that `new_write` had replaced `old_value`. The initial absence has no `old_write`.
    fn describe_replacement(
        &self,
        old_value: Option<u64>,
        old_write: Option<OperationRow>,
        new_write: OperationRow,
        proof: OperationRow,
    ) -> String {
        let old_text = self.format_state(old_value);
        let new_text = self.format_state(self.cluster_value(&proof));
        let proof_time = format_time(proof.end);
        let proof_is_write = matches!(proof.call, RegisterCall::Put(_) | RegisterCall::Cas { .. });
        let is_acknowledged = |row: OperationRow| row.completion == CompletionType::Ok && row.client != INITIAL_CLIENT;

        if !proof_is_write {
            let client = self.columns.format_client(proof.client);
            format!("had replaced {old_text}: {client} had seen {new_text} by {proof_time}")
        } else if old_write.is_none() {
            format!("had been written and acknowledged by {proof_time}")
        } else if old_write.is_some_and(is_acknowledged) && is_acknowledged(new_write) {
            format!("had replaced it at {proof_time}, and both writes were acknowledged")
        } else {
            format!("had replaced {old_text} by {proof_time}")
        }
    }

    fn describe_within_lifetime(&self, lifetime: &ChainLifetime, row: &OperationRow) -> String {
        let bounds = self.bounds(lifetime);
        let ends = match (bounds.first, bounds.last) {
            (Some(first), Some(last)) => format!(
                "{} by {}, and {} no earlier than {}",
                self.describe_action(&first),
                format_time(first.end),
                self.describe_action(&last),
                format_time(last.start)
            ),
            _ => String::new(),
        };

        let action = self.describe_with_times(row);
        format!(
            "{action}, but {} held a value throughout that interval: {ends}.",
            self.key
        )
    }

    /// Describes reads of absence that need more than the available `deletes`. A single read is described in detail.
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

        let read = self.describe_with_times(&self.row(need.read));
        let after = match self.bounds(&need.after).last {
            Some(last) => format!(" after {}", self.describe_with_times(&last)),
            None => String::new(),
        };
        format!("{read}, but no delete of {} can have happened{after}.", self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_formatted_with_necessary_precision() {
        assert_eq!(format_time(ScenarioTime::from_nanos(999_999)), "999999 ns");
        assert_eq!(format_time(ScenarioTime::from_nanos(1_000_000)), "0.001 s");
        assert_eq!(format_time(ScenarioTime::from_nanos(4_210_000_999)), "4.210 s");
        assert_eq!(format_time(ScenarioTime::from_nanos(4_210_001_000)), "4.210001 s");
        assert_eq!(format_time(ScenarioTime::NEVER), "never");
    }

    #[test]
    fn indeterminate_read_is_formatted_without_a_result() {
        let read = |completion| OperationRow {
            id: 0,
            client: 1,
            key: 7,
            call: RegisterCall::Get(Some(3)),
            start: ScenarioTime::ZERO,
            end: ScenarioTime::from_nanos(5),
            completion,
        };
        let columns = ColumnarHistory::default();

        assert_eq!(format_operation(&columns, &read(CompletionType::Ok)), "get k7 -> 3");
        assert_eq!(format_operation(&columns, &read(CompletionType::Info)), "get k7");
    }
}
