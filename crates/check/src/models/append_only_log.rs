//! The log model: records are appended, and a read returns them in order from a given index.
//!
//! If each record is appended once, the responses reveal each record's index, which determines the order of operations.
//! For example, the append at index 4 follows all reads that saw four records and precedes all reads that saw five. A
//! linearization exists unless two responses disagree about an index, the implied order contradicts real time, or no
//! append can account for an index. The check takes time linear in the amount of data read.
//!
//! An append returns either `[record index]` or just the record. The record may have been chosen by the client. An
//! indeterminate append took effect if its record was observed. Otherwise, the append may account for an index that no
//! operation observed.

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel};
use super::operation_intervals::{OperationTimeline, ValueInterner};
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A model of an append-only log.
///
/// Each append must take effect at most once, so a service whose clients retry must deduplicate appends by request ID.
#[derive(Debug, Clone, Copy, Default)]
pub struct Log;

/// A request to a [`Log`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogOp {
    /// Appends a record. Checking is fastest if all records are distinct.
    Append(u64),
    /// Reads all records from an index to the end.
    Read {
        /// The zero-based index of the first record to return.
        from: u64,
    },
}

/// A response from a [`Log`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogResponse {
    /// The response to an append, with the record's zero-based index. The index is `None` if the service does not
    /// report indices, or if its indices have gaps.
    Appended(Option<u64>),
    /// All records from the requested index to the end.
    Records(Vec<u64>),
}

impl Model for Log {
    type State = Vec<u64>;
    type Op = LogOp;
    type Ret = LogResponse;

    fn initial(&self) -> Vec<u64> {
        Vec::new()
    }

    fn step(&self, log: &Vec<u64>, op: &LogOp, ret: Option<&LogResponse>) -> Option<Vec<u64>> {
        let mut after = log.clone();
        let is_legal = match (op, ret) {
            (LogOp::Append(record), None | Some(LogResponse::Appended(_))) => {
                after.push(*record);
                !matches!(ret, Some(LogResponse::Appended(Some(index))) if *index != log.len() as u64)
            }
            (LogOp::Read { .. }, None) => true,
            (LogOp::Read { from }, Some(LogResponse::Records(seen))) => {
                log.get(*from as usize..).unwrap_or(&[]) == &seen[..]
            }
            _ => false,
        };
        is_legal.then_some(after)
    }

    fn is_permanently_illegal(&self, log: &Vec<u64>, op: &LogOp, ret: &LogResponse) -> bool {
        match (op, ret) {
            (LogOp::Append(_), LogResponse::Appended(index)) => index.is_some_and(|index| index < log.len() as u64),
            (LogOp::Read { from }, LogResponse::Records(seen)) => {
                log.get(*from as usize..).is_some_and(|held| !seen.starts_with(held))
            }
            _ => true,
        }
    }

    fn is_read(&self, op: &LogOp) -> bool {
        matches!(op, LogOp::Read { .. })
    }

    fn fast_check(&self, history: &[Invocation<&LogOp, &LogResponse>], _: SearchBudget) -> Option<ModelVerdict> {
        let timeline = OperationTimeline::new(history);
        let mut log = LogHistory::new(&timeline);
        // Larger indices could overflow, so leave them to the search.
        let small = |index: u64| isize::try_from(index).ok().map(|index| index as usize);
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (LogOp::Append(record), None | Some(LogResponse::Appended(None))) => {
                    log.appends.push(Append {
                        at,
                        record: log.values.intern_u64(*record),
                        index: None,
                    });
                }
                (LogOp::Append(record), Some(LogResponse::Appended(Some(index)))) => {
                    log.appends.push(Append {
                        at,
                        record: log.values.intern_u64(*record),
                        index: Some(small(*index)?),
                    });
                }
                (LogOp::Read { from }, Some(LogResponse::Records(seen))) => {
                    let records = seen.iter().map(|record| log.values.intern_u64(*record)).collect();
                    log.reads.push(Read {
                        at,
                        from: small(*from)?,
                        records,
                    });
                }
                (LogOp::Read { .. }, None) => {}
                _ => return None,
            }
        }
        Some(log.decide())
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "log",
    description: "a log",
    consistency_models: ConsistencyModel::LINEARIZABLE,
    operations: &["append", "read"],
    is_unambiguous: |operations: &[RawOperation]| {
        // Registers also support appends, but only of strings, and their reads do not return lists.
        let mut reads = operations
            .iter()
            .filter(|operation| &*operation.f == "read" && operation.completion == CompletionType::Ok);
        let is_index = |operation: &RawOperation| {
            matches!(operation.result, Edn::Integer(_)) && operation.result != *operation.update_value()
        };
        let mut appends = operations
            .iter()
            .filter(|operation| &*operation.f == "append")
            .peekable();
        appends.peek().is_some()
            && !appends.any(is_index)
            && (reads.clone().next().is_some()
                || operations
                    .iter()
                    .all(|operation| !matches!(operation.update_value(), Edn::Text(_))))
            && reads.all(|read| matches!(read.result, Edn::Vector(_)))
    },
    check_events,
};

/// An append that did not fail.
struct Append {
    at: usize,
    record: u32,
    /// The record's index, as reported by the response or by a read.
    index: Option<usize>,
}

/// An acknowledged read.
struct Read {
    at: usize,
    from: usize,
    records: Vec<u32>,
}

/// The record at an index, and the operation that revealed it.
type Slot = Option<(u32, usize)>;

struct LogHistory<'a> {
    timeline: &'a OperationTimeline<'a>,
    values: ValueInterner,
    appends: Vec<Append>,
    failed: BTreeMap<u32, usize>,
    reads: Vec<Read>,
}

fn check_events(events: &KeyEvents, _: SearchBudget) -> Result<ModelVerdict, FormatError> {
    Ok(LogHistory::from_events(events)?.decide())
}

impl<'a> LogHistory<'a> {
    fn new(timeline: &'a OperationTimeline<'a>) -> LogHistory<'a> {
        let (appends, failed, reads) = (Vec::new(), BTreeMap::new(), Vec::new());
        LogHistory {
            timeline,
            values: ValueInterner::default(),
            appends,
            failed,
            reads,
        }
    }

    fn decide(mut self) -> ModelVerdict {
        if self.reads.is_empty() && self.appends.iter().all(|append| append.index.is_none()) {
            return ModelVerdict::Inconclusive("no response reveals the contents of the log".to_owned());
        }
        let by_record: BTreeMap<u32, usize> = self.appends.iter().map(|append| (append.record, append.at)).collect();
        if by_record.len() < self.appends.len() {
            return ModelVerdict::Inconclusive(
                "a record is appended twice, so a read of it cannot be traced to one append".to_owned(),
            );
        }
        let slots = match self
            .find_unexpected(&by_record)
            .map_or_else(|| self.resolve_slots(), Err)
        {
            Ok(slots) => slots,
            Err(evidence) => return ModelVerdict::Invalid(vec![evidence]),
        };
        match self.order_violation().or_else(|| self.find_unfillable_hole(&slots)) {
            Some(evidence) => ModelVerdict::Invalid(vec![evidence]),
            None if self.is_ambiguous(&slots) => {
                ModelVerdict::Inconclusive("the responses do not determine which record is at which index".to_owned())
            }
            None => ModelVerdict::Valid,
        }
    }

    fn from_events(events: &'a KeyEvents<'a>) -> Result<LogHistory<'a>, FormatError> {
        let mut log = LogHistory::new(events);
        let index = |at: usize, value: &Edn| match value {
            Edn::Nil => Ok(None),
            Edn::Integer(index @ 0..) => Ok(Some(*index as usize)),
            other => events.reject(
                at,
                format!(
                    "expected a non-negative integer as a log index, found {}",
                    other.to_edn_string()
                ),
            ),
        };
        for (at, operation) in events.operations.iter().enumerate() {
            match (&*operation.f, operation.completion, &operation.result) {
                ("append", CompletionType::Fail, _) => {
                    log.failed.insert(log.values.intern_edn(&operation.argument), at);
                }
                ("append", completion, result) => {
                    let argument = &operation.argument;
                    let (record, index) = match result {
                        Edn::Integer(_)
                            if completion == CompletionType::Ok && result != argument && *argument != Edn::Nil =>
                        {
                            let (argument, result) = (argument.to_edn_string(), result.to_edn_string());
                            let reason = format!(
                                "expected an append of {argument} to return [{argument} index] or {argument}, found {result}"
                            );
                            return events.reject(at, reason);
                        }
                        Edn::Vector(pair)
                            if pair.len() == 2 && result != argument && [&pair[0], &Edn::Nil].contains(&argument) =>
                        {
                            (
                                &pair[0],
                                if completion == CompletionType::Ok {
                                    index(at, &pair[1])?
                                } else {
                                    None
                                },
                            )
                        }
                        _ => (operation.update_value(), None),
                    };
                    log.appends.push(Append {
                        at,
                        record: log.values.intern_edn(record),
                        index,
                    });
                }
                (_, CompletionType::Ok, Edn::Vector(result)) => {
                    let from = index(at, &operation.argument)?.unwrap_or(0);
                    let records = result.iter().map(|record| log.values.intern_edn(record)).collect();
                    log.reads.push(Read { at, from, records });
                }
                (_, CompletionType::Ok, other) => {
                    return events.reject(
                        at,
                        format!(
                            "expected a log read to return a list of records, found {}",
                            other.to_edn_string()
                        ),
                    );
                }
                (_, CompletionType::Fail | CompletionType::Info, _) => {}
            }
        }
        Ok(log)
    }

    fn record_name(&self, record: u32) -> &str {
        self.values.name(record)
    }

    /// Finds a record that was read but never successfully appended.
    fn find_unexpected(&self, appended: &BTreeMap<u32, usize>) -> Option<ViolationEvidence> {
        self.reads.iter().find_map(|read| {
            let record = read.records.iter().find(|record| !appended.contains_key(record))?;
            let (client, name) = (self.timeline.describe(read.at), self.record_name(*record));
            Some(match self.failed.get(record) {
                Some(at) => {
                    let failed = self.timeline.describe(*at);
                    evidence(
                        format!("{client} read {name}, but its append by {failed} had failed"),
                        &[*at, read.at],
                    )
                }
                None => evidence(format!("{client} read {name}, which was never appended"), &[read.at]),
            })
        })
    }

    /// Determines the record at each index, as far as responses reveal it, and stores each append's index. Returns
    /// evidence if two responses conflict.
    fn resolve_slots(&mut self) -> Result<Vec<Slot>, ViolationEvidence> {
        let appended = self
            .appends
            .iter()
            .filter_map(|append| Some((append.index?, append.record, append.at)));
        let read = self.reads.iter().flat_map(|read| {
            read.records
                .iter()
                .enumerate()
                .map(|(offset, record)| (read.from + offset, *record, read.at))
        });
        let mut slots: Vec<Slot> = Vec::new();
        let mut indices: Vec<Option<(usize, usize)>> = vec![None; self.values.names.len()];
        // Bound the index so that a bogus one cannot exhaust memory.
        let end = |read: &Read| read.from.min(self.appends.len()) + read.records.len();
        let max = self.reads.iter().map(end).max().unwrap_or(0).max(self.appends.len());
        for (index, record, at) in appended.chain(read) {
            let name = self.record_name(record);
            let client = |at: usize| self.timeline.describe(at);
            if index >= max {
                let verb = if self.find_read(at).is_some() {
                    "read"
                } else {
                    "appended"
                };
                let message = format!(
                    "{} {verb} {name} at index {index}, but fewer than {index} other records exist",
                    client(at)
                );
                return Err(evidence(message, &[at]));
            }
            if slots.len() <= index {
                slots.resize(index + 1, None);
            }
            let (other, by) = *slots[index].get_or_insert((record, at));
            if other != record {
                return Err(self.conflicting_records((other, by), (record, at), index));
            }
            let (known_index, by) = *indices[record as usize].get_or_insert((index, at));
            if known_index != index {
                let message = match by == at {
                    true => format!(
                        "{} read {name} twice, at index {known_index} and at {index}",
                        client(at)
                    ),
                    false => {
                        format!(
                            "{name} was observed at index {known_index} by {} but at index {index} by {}",
                            client(by),
                            client(at)
                        )
                    }
                };
                return Err(evidence(message, &[by, at]));
            }
        }
        for append in &mut self.appends {
            append.index = indices[append.record as usize].map(|(index, _)| index);
        }
        Ok(slots)
    }

    /// Describes two operations that report different records at the same index.
    fn conflicting_records(&self, left: (u32, usize), right: (u32, usize), index: usize) -> ViolationEvidence {
        let timeline = self.timeline;
        let [(old, first), (new, second)] = if timeline.start(left.1) <= timeline.start(right.1) {
            [left, right]
        } else {
            [right, left]
        };
        let verb = |at: usize| {
            if self.find_read(at).is_some() {
                "read"
            } else {
                "appended"
            }
        };
        let (old, new) = (self.record_name(old), self.record_name(new));
        let lost = if timeline.end(first) < timeline.start(second) {
            format!("{old} was lost: ")
        } else {
            String::new()
        };
        let message = format!(
            "{lost}{} {} {old} at index {index}, and {} {} {new} there",
            timeline.describe(first),
            verb(first),
            timeline.describe(second),
            verb(second)
        );
        evidence(message, &[first, second])
    }

    /// Returns the reads and appends sorted by their position in the implied order. An acknowledged append that was
    /// never observed comes last.
    fn order(&self) -> Vec<(usize, usize)> {
        let append = |append: &Append| match append.index {
            Some(index) => Some((2 * index + 1, append.at)),
            None if self.timeline.end(append.at) < u64::MAX => Some((usize::MAX, append.at)),
            None => None,
        };
        let reads = self
            .reads
            .iter()
            .map(|read| (2 * (read.from + read.records.len()), read.at));
        let mut order: Vec<(usize, usize)> = self.appends.iter().filter_map(append).chain(reads).collect();
        order.sort();
        order
    }

    /// Returns `true` if a read started at a non-zero index and returned no records. Such a read gives only an upper
    /// bound on the log's length.
    fn is_past_the_end(&self, at: usize) -> bool {
        self.find_read(at)
            .is_some_and(|read| read.from > 0 && read.records.is_empty())
    }

    fn find_read(&self, at: usize) -> Option<&Read> {
        self.reads
            .binary_search_by_key(&at, |read| read.at)
            .ok()
            .map(|position| &self.reads[position])
    }

    /// Finds two operations whose implied order contradicts their real-time order.
    fn order_violation(&self) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        // The last-invoked operation among all earlier positions.
        let mut last: Option<usize> = None;
        for group in self.order().chunk_by(|left, right| left.0 == right.0) {
            for &(_, at) in group {
                let reversed = last.filter(|before| timeline.end(at) < timeline.start(*before));
                if let Some(before) = reversed.filter(|_| !self.is_past_the_end(at)) {
                    return Some(self.describe_reversed_order(before, at));
                }
            }
            let newest = group.iter().map(|(_, at)| *at).max_by_key(|at| timeline.start(*at));
            last = last.into_iter().chain(newest).max_by_key(|at| timeline.start(*at));
        }
        None
    }

    /// Describes a violation in which the responses imply that `before` took effect before `after`, although `after`
    /// completed before `before` was invoked.
    fn describe_reversed_order(&self, before: usize, after: usize) -> ViolationEvidence {
        let client = |at: usize| self.timeline.describe(at);
        let append = |at: usize| {
            self.appends
                .iter()
                .find(|append| append.at == at)
                .expect("an operation that is not a read should be an append")
        };
        let index = |append: &Append| append.index.map_or(String::new(), |index| format!(" at index {index}"));
        let message = match (self.find_read(before), self.find_read(after)) {
            (Some(_), None) => {
                let lost = append(after);
                let name = self.record_name(lost.record);
                let reappears = self.reads.iter().any(|read| {
                    self.timeline.start(read.at) > self.timeline.end(before) && read.records.contains(&lost.record)
                });
                let outcome = if reappears { "was missing" } else { "was lost" };
                format!(
                    "{name} {outcome}: {} had appended it{}, but it was absent from a later read by {}",
                    client(after),
                    index(lost),
                    client(before)
                )
            }
            (Some(stale), Some(fresh)) => format!(
                "the log shrank: {} read {} records, and then {} read only {}",
                client(after),
                fresh.from + fresh.records.len(),
                client(before),
                stale.from + stale.records.len()
            ),
            (None, Some(_)) => {
                let early = append(before);
                format!(
                    "{} had read {} before {} started to append it",
                    client(after),
                    self.record_name(early.record),
                    client(before)
                )
            }
            (None, None) => {
                let (old, new) = (append(after), append(before));
                let (old_name, new_name) = (self.record_name(old.record), self.record_name(new.record));
                let (at, later) = (index(old), index(new));
                format!(
                    "the log is out of order: {} had appended {old_name}{at} before {} appended {new_name}{later}",
                    client(after),
                    client(before)
                )
            }
        };
        evidence(message, &[after, before])
    }

    /// Returns the indices below the end of the log whose record was never observed.
    fn holes<'b>(&self, slots: &'b [Slot]) -> impl Iterator<Item = usize> + use<'b> {
        slots
            .iter()
            .enumerate()
            .filter(|(_, position)| position.is_none())
            .map(|(index, _)| index)
    }

    /// Returns `true` if the position of an acknowledged append is ambiguous: its record could be at an unobserved
    /// index or after the last observed record.
    fn is_ambiguous(&self, slots: &[Slot]) -> bool {
        let is_unplaced = |append: &Append| append.index.is_none() && self.timeline.end(append.at) < u64::MAX;
        self.holes(slots).next().is_some() && self.appends.iter().any(is_unplaced)
    }

    /// Finds a hole that no remaining append was invoked early enough to fill.
    fn find_unfillable_hole(&self, slots: &[Slot]) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        let mut unplaced: Vec<u64> = self
            .appends
            .iter()
            .filter(|append| append.index.is_none())
            .map(|append| timeline.start(append.at))
            .collect();
        unplaced.sort_unstable();
        let order = self.order();
        // For each position, the first-completed operation at or after it.
        let mut ends: Vec<(usize, usize)> = Vec::with_capacity(order.len());
        for &(position, at) in order.iter().rev().filter(|(_, at)| !self.is_past_the_end(*at)) {
            let first = ends.last().map_or(at, |(_, known)| {
                if timeline.end(*known) <= timeline.end(at) {
                    *known
                } else {
                    at
                }
            });
            ends.push((position, first));
        }
        ends.reverse();
        self.holes(slots).enumerate().find_map(|(count, index)| {
            let (_, first) = ends[ends.partition_point(|(position, _)| *position <= 2 * index + 1)..].first()?;
            let is_filled = unplaced.get(count).is_some_and(|start| *start <= timeline.end(*first));
            let message = || {
                format!(
                    "{} observed more than {index} records, but no append can account for the one at index {index}",
                    timeline.describe(*first)
                )
            };
            (!is_filled).then(|| evidence(message(), &[*first]))
        })
    }
}

fn evidence(message: String, operations: &[usize]) -> ViolationEvidence {
    let mut operations = operations.to_vec();
    operations.dedup();
    ViolationEvidence {
        message,
        operations,
        explained_by: None,
    }
}
