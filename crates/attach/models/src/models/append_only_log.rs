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
use super::check_by_model_name::{KeyEvents, NamedModel, are_read_results, has_operation, named};
use super::operation_intervals::{OperationTimeline, ValueInterner};
use crate::history::formats::{Edn, FormatError, RawOperation};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tiny_sort::stable::{sort, sort_by_key};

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
        let checked_index = |index: u64| isize::try_from(index).ok().map(|index| index as usize);

        for (op_id, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (LogOp::Append(record), None | Some(LogResponse::Appended(_))) => {
                    let record = log.values.intern_u64(*record);
                    let index = match call.ret {
                        Some(LogResponse::Appended(Some(index))) => Some(checked_index(*index)?),
                        _ => None,
                    };
                    log.appends.push(Append { op_id, record, index });
                }
                (LogOp::Read { from }, Some(LogResponse::Records(seen))) => {
                    let records = seen.iter().map(|record| log.values.intern_u64(*record)).collect();
                    log.reads.push(Read {
                        op_id,
                        from: checked_index(*from)?,
                        records,
                    });
                }
                (LogOp::Read { .. }, None) => {}
                // The response does not fit the request, which is also left to the search.
                _ => return None,
            }
        }

        log.distinguish_repeated_appends();
        Some(log.decide())
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "log",
    description: "a log",
    consistency_models: ConsistencyModel::LINEARIZABLE,
    operations: &["append", "read"],
    is_unambiguous,
    check_events,
};

fn is_unambiguous(operations: &[RawOperation]) -> bool {
    let returns_bare_index =
        |append: &RawOperation| matches!(append.result, Edn::Integer(_)) && append.result != *append.update_value();
    if !has_operation(operations, "append") || named(operations, "append").any(returns_bare_index) {
        return false;
    }

    // Registers also support appends, but only of strings, and their reads do not return lists.
    let has_text = |operation: &RawOperation| matches!(operation.update_value(), Edn::Text(_));
    are_read_results(operations, |result| matches!(result, Edn::Vector(_)))
        .unwrap_or_else(|| !operations.iter().any(has_text))
}

/// An append that did not fail.
struct Append {
    op_id: usize,
    record: u32,
    /// The record's index, as reported by the response or by a read.
    index: Option<usize>,
}

impl Append {
    /// Returns text such as ` at index 4`, or nothing if the index is unknown.
    fn index_suffix(&self) -> String {
        self.index.map_or(String::new(), |index| format!(" at index {index}"))
    }
}

enum Operation<'a> {
    Append(&'a Append),
    Read(&'a Read),
}

/// An acknowledged read.
struct Read {
    op_id: usize,
    from: usize,
    records: Vec<u32>,
}

impl Read {
    /// Returns the index after the last record that was read.
    fn end(&self) -> usize {
        self.from + self.records.len()
    }
}

/// The report of the operation `op_id` that a record is at an index.
#[derive(Clone, Copy)]
struct Sighting {
    op_id: usize,
    record: u32,
    index: usize,
}

/// The first report of the record at an index.
type Slot = Option<Sighting>;

/// An operation and its position in the order that the responses imply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ordered {
    position: usize,
    op_id: usize,
}

/// Returns the position of a read of a log of the given length.
fn read_position(length: usize) -> usize {
    2 * length
}

/// Returns the position of the append at `index`, which lies between the reads without and with its record.
fn append_position(index: usize) -> usize {
    2 * index + 1
}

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

/// Parses a log index in the operation `op_id`, where nil is an unknown index.
fn parse_index(events: &KeyEvents, op_id: usize, value: &Edn) -> Result<Option<usize>, FormatError> {
    match value {
        Edn::Nil => Ok(None),
        Edn::Integer(index @ 0..) => Ok(Some(*index as usize)),
        other => events.reject_value(op_id, "a non-negative integer as a log index", other),
    }
}

/// Returns the record of the append `op_id`, and its index if an acknowledgement reports it as `[record index]`.
fn parse_append<'a>(events: &KeyEvents<'a>, op_id: usize) -> Result<(&'a Edn, Option<usize>), FormatError> {
    let operation = events.operations[op_id];
    let RawOperation { argument, result, .. } = operation;
    if result == argument {
        return Ok((argument, None));
    }

    match result {
        // A bare number other than the record is not accepted as an index.
        Edn::Integer(_) if events.is_ok(op_id) && *argument != Edn::Nil => {
            let argument = argument.to_edn_string();
            let expected = format!("an append of {argument} to return [{argument} index] or {argument}");
            events.reject_value(op_id, &expected, result)
        }
        // `[record index]`. If the argument is nil, only the result names the record.
        Edn::Vector(pair) if pair.len() == 2 && (*argument == pair[0] || *argument == Edn::Nil) => {
            let index = if events.is_ok(op_id) {
                parse_index(events, op_id, &pair[1])?
            } else {
                None
            };
            Ok((&pair[0], index))
        }
        _ => Ok((operation.update_value(), None)),
    }
}

impl<'a> LogHistory<'a> {
    fn new(timeline: &'a OperationTimeline<'a>) -> LogHistory<'a> {
        LogHistory {
            timeline,
            values: ValueInterner::default(),
            appends: Vec::new(),
            failed: BTreeMap::new(),
            reads: Vec::new(),
        }
    }

    /// Gives the second application of an append its own record, which stands for the second occurrence in each read.
    ///
    /// Two appends of a record that start together are interchangeable, so the one that ends first may come first. An
    /// index in a response or a request would distinguish them, so such a history is left to the search.
    fn distinguish_repeated_appends(&mut self) {
        let has_indices =
            self.appends.iter().any(|append| append.index.is_some()) || self.reads.iter().any(|read| read.from > 0);
        if has_indices {
            return;
        }

        let timeline = self.timeline;
        let mut appends: Vec<&mut Append> = self.appends.iter_mut().collect();
        sort_by_key(&mut appends, |append| (append.record, timeline.end(append.op_id)));
        for same_record in appends.chunk_by_mut(|left, right| left.record == right.record) {
            if let [first, second] = same_record
                && timeline.start(first.op_id) == timeline.start(second.op_id)
            {
                second.record = self.values.add_occurrence(first.record);
                for read in &mut self.reads {
                    let occurrences = read.records.iter_mut().filter(|record| **record == first.record);
                    for later in occurrences.skip(1) {
                        *later = second.record;
                    }
                }
            }
        }
    }

    /// Checks that the responses agree on the record at each index, and that this order is possible in real time.
    fn decide(mut self) -> ModelVerdict {
        if self.reads.is_empty() && self.appends.iter().all(|append| append.index.is_none()) {
            return ModelVerdict::Inconclusive("no response reveals the contents of the log".to_owned());
        }

        let by_record: BTreeMap<u32, usize> = self
            .appends
            .iter()
            .map(|append| (append.record, append.op_id))
            .collect();
        if by_record.len() < self.appends.len() {
            return ModelVerdict::Inconclusive(
                "a record is appended twice, so a read of it cannot be traced to one append".to_owned(),
            );
        }

        if let Some(evidence) = self.find_unexpected(&by_record) {
            return ModelVerdict::Invalid(vec![evidence]);
        }
        let slots = match self.resolve_slots() {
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

    /// Collects the appends and the acknowledged reads. Every operation that is not an append is a read.
    fn from_events(events: &'a KeyEvents<'a>) -> Result<LogHistory<'a>, FormatError> {
        let mut log = LogHistory::new(events);
        for (op_id, operation) in events.operations.iter().enumerate() {
            match (&*operation.f, operation.completion, &operation.result) {
                ("append", CompletionType::Fail, _) => {
                    let record = log.values.intern_edn(&operation.argument);
                    log.failed.insert(record, op_id);
                }
                ("append", ..) => {
                    let (record, index) = parse_append(events, op_id)?;
                    let record = log.values.intern_edn(record);
                    log.appends.push(Append { op_id, record, index });
                }
                (_, CompletionType::Ok, Edn::Vector(result)) => {
                    let from = parse_index(events, op_id, &operation.argument)?.unwrap_or(0);
                    let records = result.iter().map(|record| log.values.intern_edn(record)).collect();
                    log.reads.push(Read { op_id, from, records });
                }
                (_, CompletionType::Ok, Edn::Nil) => {
                    let from = parse_index(events, op_id, &operation.argument)?.unwrap_or(0);
                    let records = Vec::new();
                    log.reads.push(Read { op_id, from, records });
                }
                (_, CompletionType::Ok, other) => {
                    return events.reject_value(op_id, "a log read to return a list of records", other);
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
            let client = self.timeline.describe(read.op_id);
            let name = self.record_name(*record);

            Some(match self.failed.get(record) {
                Some(op_id) => {
                    let failed = self.timeline.describe(*op_id);
                    evidence(
                        format!("{client} read {name}, but its append by {failed} had failed"),
                        &[*op_id, read.op_id],
                    )
                }
                None => evidence(format!("{client} read {name}, which was never appended"), &[read.op_id]),
            })
        })
    }

    /// Returns every report of a record's index, first by the appends and then by the reads.
    fn sightings(&self) -> impl Iterator<Item = Sighting> {
        let appended = self
            .appends
            .iter()
            .filter_map(|&Append { op_id, record, index }| index.map(|index| Sighting { op_id, record, index }));
        let read = self.reads.iter().flat_map(|read| {
            let op_id = read.op_id;
            (read.from..)
                .zip(&read.records)
                .map(move |(index, &record)| Sighting { op_id, record, index })
        });
        appended.chain(read)
    }

    /// Returns a bound on the length of the log, which keeps a bogus index from exhausting memory.
    fn max_length(&self) -> usize {
        let append_count = self.appends.len();
        let plausible_end = |read: &Read| read.from.min(append_count) + read.records.len();
        let furthest_read_end = self.reads.iter().map(plausible_end).max().unwrap_or(0);
        furthest_read_end.max(append_count)
    }

    /// Determines the record at each index, as far as responses reveal it, and stores each append's index. Returns
    /// evidence if two responses conflict.
    fn resolve_slots(&mut self) -> Result<Vec<Slot>, ViolationEvidence> {
        let max_length = self.max_length();
        let mut slots: Vec<Slot> = Vec::new();
        let mut by_record: Vec<Option<Sighting>> = vec![None; self.values.names.len()];
        for sighting in self.sightings() {
            let Sighting { record, index, .. } = sighting;
            if index >= max_length {
                return Err(self.impossible_index(sighting));
            }

            if slots.len() <= index {
                slots.resize(index + 1, None);
            }
            let first_at_index = *slots[index].get_or_insert(sighting);
            if first_at_index.record != record {
                return Err(self.conflicting_records(first_at_index, sighting));
            }

            let first_of_record = *by_record[record as usize].get_or_insert(sighting);
            if first_of_record.index != index {
                return Err(self.conflicting_indices(first_of_record, sighting));
            }
        }

        for append in &mut self.appends {
            append.index = by_record[append.record as usize].map(|sighting| sighting.index);
        }
        Ok(slots)
    }

    /// Describes a sighting without its index, for example `client 3 (line 12) read 7`.
    fn describe_sighting(&self, sighting: Sighting) -> String {
        let client = self.timeline.describe(sighting.op_id);
        let verb = if self.find_read(sighting.op_id).is_some() {
            "read"
        } else {
            "appended"
        };
        format!("{client} {verb} {}", self.record_name(sighting.record))
    }

    fn impossible_index(&self, sighting: Sighting) -> ViolationEvidence {
        let action = self.describe_sighting(sighting);
        let index = sighting.index;
        let message = format!("{action} at index {index}, but fewer than {index} other records exist");
        evidence(message, &[sighting.op_id])
    }

    /// Describes two reports of the same record at different indices.
    fn conflicting_indices(&self, first: Sighting, second: Sighting) -> ViolationEvidence {
        let name = self.record_name(first.record);
        let first_client = self.timeline.describe(first.op_id);
        let second_client = self.timeline.describe(second.op_id);

        let message = if first.op_id == second.op_id {
            format!(
                "{first_client} read {name} twice, at index {} and at {}",
                first.index, second.index
            )
        } else {
            format!(
                "{name} was observed at index {} by {first_client} but at index {} by {second_client}",
                first.index, second.index
            )
        };

        let mut operations = vec![first.op_id, second.op_id];
        let append = self.appends.iter().find(|append| append.record == first.record);
        operations.extend(append.map(|append| append.op_id).filter(|op_id| *op_id != first.op_id));
        evidence(message, &operations)
    }

    /// Describes two operations that report different records at the same index.
    fn conflicting_records(&self, mut first: Sighting, mut second: Sighting) -> ViolationEvidence {
        let timeline = self.timeline;
        if timeline.start(second.op_id) < timeline.start(first.op_id) {
            std::mem::swap(&mut first, &mut second);
        }

        let lost = if timeline.end(first.op_id) < timeline.start(second.op_id) {
            format!("{} was lost: ", self.record_name(first.record))
        } else {
            String::new()
        };
        let message = format!(
            "{lost}{} at index {}, and {} there",
            self.describe_sighting(first),
            first.index,
            self.describe_sighting(second)
        );
        evidence(message, &[first.op_id, second.op_id])
    }

    /// Returns the reads and appends sorted by their position in the implied order. An acknowledged append that was
    /// never observed comes last.
    fn order(&self) -> Vec<Ordered> {
        let mut order = Vec::with_capacity(self.appends.len() + self.reads.len());
        for &Append { op_id, index, .. } in &self.appends {
            let position = match index {
                Some(index) => append_position(index),
                None if self.timeline.is_ok(op_id) => usize::MAX,
                None => continue,
            };
            order.push(Ordered { position, op_id });
        }
        for read in &self.reads {
            let position = read_position(read.end());
            order.push(Ordered {
                position,
                op_id: read.op_id,
            });
        }

        sort(&mut order);
        order
    }

    /// Returns `true` if a read started at a non-zero index and returned no records. Such a read gives only an upper
    /// bound on the log's length.
    fn is_past_the_end(&self, op_id: usize) -> bool {
        self.find_read(op_id)
            .is_some_and(|read| read.from > 0 && read.records.is_empty())
    }

    fn find_read(&self, op_id: usize) -> Option<&Read> {
        self.reads
            .binary_search_by_key(&op_id, |read| read.op_id)
            .ok()
            .map(|position| &self.reads[position])
    }

    /// Finds two operations whose implied order contradicts their real-time order.
    fn order_violation(&self) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        // The last-invoked operation among all earlier positions.
        let mut last: Option<usize> = None;
        for group in self.order().chunk_by(|left, right| left.position == right.position) {
            for &Ordered { op_id, .. } in group {
                if let Some(before) = last
                    && timeline.end(op_id) < timeline.start(before)
                    && !self.is_past_the_end(op_id)
                {
                    return Some(self.describe_reversed_order(op_id, before));
                }
            }

            let candidates = last.into_iter().chain(group.iter().map(|ordered| ordered.op_id));
            last = candidates.max_by_key(|op_id| timeline.start(*op_id));
        }
        None
    }

    fn operation(&self, op_id: usize) -> Operation<'_> {
        if let Some(read) = self.find_read(op_id) {
            return Operation::Read(read);
        }
        let append = self.appends.iter().find(|append| append.op_id == op_id);
        Operation::Append(append.expect("an operation that is not a read should be an append"))
    }

    /// Describes a violation in which `earlier` completed before `later` was invoked, although the responses imply the
    /// opposite order.
    fn describe_reversed_order(&self, earlier: usize, later: usize) -> ViolationEvidence {
        let earlier_client = self.timeline.describe(earlier);
        let later_client = self.timeline.describe(later);

        let message = match (self.operation(earlier), self.operation(later)) {
            (Operation::Append(lost), Operation::Read(_)) => {
                let name = self.record_name(lost.record);
                let reappears = self.reads.iter().any(|read| {
                    self.timeline.start(read.op_id) > self.timeline.end(later) && read.records.contains(&lost.record)
                });
                let outcome = if reappears { "was missing" } else { "was lost" };
                format!(
                    "{name} {outcome}: {earlier_client} had appended it{}, but it was absent from a later read by \
                     {later_client}",
                    lost.index_suffix()
                )
            }
            (Operation::Read(fresh), Operation::Read(stale)) => format!(
                "the log shrank: {earlier_client} read {} records, and then {later_client} read only {}",
                fresh.end(),
                stale.end()
            ),
            (Operation::Read(_), Operation::Append(append)) => {
                let name = self.record_name(append.record);
                format!("{earlier_client} had read {name} before {later_client} started to append it")
            }
            (Operation::Append(first), Operation::Append(second)) => {
                let describe =
                    |append: &Append| format!("{}{}", self.record_name(append.record), append.index_suffix());
                format!(
                    "the log is out of order: {earlier_client} had appended {} before {later_client} appended {}",
                    describe(first),
                    describe(second)
                )
            }
        };
        evidence(message, &[earlier, later])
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
        let is_unplaced = |append: &Append| append.index.is_none() && self.timeline.is_ok(append.op_id);
        self.holes(slots).next().is_some() && self.appends.iter().any(is_unplaced)
    }

    /// Returns the positions of the implied order, each with the first-completed operation at or after it.
    fn first_completions(&self) -> Vec<Ordered> {
        let mut order = self.order();
        order.retain(|ordered| !self.is_past_the_end(ordered.op_id));

        for next in (1..order.len()).rev() {
            let later = order[next].op_id;
            if self.timeline.end(later) <= self.timeline.end(order[next - 1].op_id) {
                order[next - 1].op_id = later;
            }
        }
        order
    }

    /// Finds a hole, an index whose record was never observed, that no append of unknown index was invoked early
    /// enough to fill.
    fn find_unfillable_hole(&self, slots: &[Slot]) -> Option<ViolationEvidence> {
        let timeline = self.timeline;
        let mut unplaced_starts: Vec<u64> = self
            .appends
            .iter()
            .filter(|append| append.index.is_none())
            .map(|append| timeline.start(append.op_id))
            .collect();
        sort(&mut unplaced_starts);

        let completions = self.first_completions();
        for (hole_number, index) in self.holes(slots).enumerate() {
            // The hole must be filled by the time that any operation which follows it in the log completes.
            let after_hole = completions.partition_point(|ordered| ordered.position <= append_position(index));
            let first_to_complete = completions.get(after_hole)?.op_id;
            let deadline = timeline.end(first_to_complete);

            // The holes take the unplaced appends in order of invocation.
            let is_filled = unplaced_starts.get(hole_number).is_some_and(|start| *start <= deadline);
            if !is_filled {
                let message = format!(
                    "{} observed more than {index} records, but no append can account for the one at index {index}",
                    timeline.describe(first_to_complete)
                );
                return Some(evidence(message, &[first_to_complete]));
            }
        }
        None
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
