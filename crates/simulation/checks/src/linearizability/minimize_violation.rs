//! Minimizes a set of operations that has no linearization.
//!
//! Five reductions are used. Each is sound, because a linearization of the full set would yield one of the reduced set:
//! * Discard everything after a given time. Operations still in flight at that time become indeterminate.
//! * Discard the operations that completed before a given read was invoked. They are irrelevant, because the read
//!   reveals the key's value at its linearization point. Operations concurrent with the read may have preceded it.
//! * Remove a read.
//! * Remove a value. This removes every operation that observed the value, and then the writes of any values that are
//!   no longer observed. All writes of values that are still observed are kept, so no remaining operation loses the
//!   write that it observed.
//! * On a key with appends, remove a write whose string is not part of any value that is still observed.
//!
//! Removing a write whose value is still observed would create a false violation.

use super::partition_by_key::{EventTime, PackedOp, decode_completion};
use super::violation_witness::Conflict;
use super::zone_algorithm::{self, ZoneResult};
use crate::history::columnar::InternTable;
use std::collections::BTreeSet;
use tiny_sort::stable::{sort, sort_by_key};

/// A value, or `None` for absence.
type Value = Option<u64>;

/// Operations paired with their indices within the key.
type IndexedOps = Vec<(u32, PackedOp)>;

/// A function that returns `Some(true)` if the given operations are not linearizable, `Some(false)` if they are, and
/// `None` if the check is inconclusive.
pub(super) trait ViolationOracle: FnMut(&[PackedOp]) -> Option<bool> {}

impl<F: FnMut(&[PackedOp]) -> Option<bool>> ViolationOracle for F {}

fn without_indices(retained: &[(u32, PackedOp)]) -> Vec<PackedOp> {
    retained.iter().map(|(_, operation)| *operation).collect()
}

fn observed_values(retained: &[(u32, PackedOp)]) -> BTreeSet<Value> {
    let mut values = BTreeSet::new();
    values.extend(retained.iter().filter_map(|(_, operation)| operation.observed_value()));
    values
}

fn is_known_violation(retained: &[(u32, PackedOp)], is_violation: &mut impl ViolationOracle) -> bool {
    is_violation(&without_indices(retained)) == Some(true)
}

/// Minimizes the non-linearizable operations `all`, using `is_violation` to check subsets. The conflict refers to
/// indices into `all`.
pub(super) fn minimize(interned: &InternTable, all: &[PackedOp], mut is_violation: impl ViolationOracle) -> Conflict {
    let indexed: IndexedOps = (0..).zip(all.iter().copied()).collect();
    let prefix = shortest_prefix(&indexed, &mut is_violation);

    // Values can be removed only if each operation depends on the writes of a single value. A read after appends
    // depends on several, and a response that only reveals which value the key did not hold depends on all of them.
    let has_negations = all.iter().any(|operation| operation.effect.is_negated());
    if has_negations || all.iter().any(PackedOp::is_append) {
        minimize_by_operation(interned, all, prefix, &mut is_violation)
    } else {
        minimize_by_value(all, prefix, &mut is_violation)
    }
}

/// Minimizes a `prefix` of `all` by removing whole values. This is repeated after each other reduction, which can
/// leave more values unneeded.
fn minimize_by_value(all: &[PackedOp], mut prefix: Prefix, is_violation: &mut impl ViolationOracle) -> Conflict {
    drop_values(&mut prefix.retained, is_violation);
    if let Some(conflict) = zone_conflict(all, &prefix.retained) {
        return conflict;
    }

    let starting_read = shortest_suffix(&mut prefix.retained, prefix.until, is_violation);
    drop_values(&mut prefix.retained, is_violation);

    // Removing values may have moved the violation to an earlier response, so shorten the prefix again.
    let shorter = shortest_prefix(&prefix.retained, is_violation);
    if is_known_violation(&shorter.retained, is_violation) {
        prefix = shorter;
    }

    drop_reads(&mut prefix.retained, starting_read, is_violation);
    drop_values(&mut prefix.retained, is_violation);
    search_conflict(prefix, starting_read, is_violation)
}

/// Minimizes a `prefix` of `all` from which whole values cannot be removed.
fn minimize_by_operation(
    interned: &InternTable,
    all: &[PackedOp],
    mut prefix: Prefix,
    is_violation: &mut impl ViolationOracle,
) -> Conflict {
    let starting_read = shortest_suffix(&mut prefix.retained, prefix.until, is_violation);
    drop_reads(&mut prefix.retained, starting_read, is_violation);

    let all_writes_matter = all.iter().any(|operation| operation.effect.is_negated());
    if !all_writes_matter {
        drop_unobserved_strings(interned, &mut prefix.retained, starting_read, is_violation);
    }
    search_conflict(prefix, starting_read, is_violation)
}

/// Returns the conflict for a minimized `prefix`. It starts at the read `since`, if earlier operations were removed.
fn search_conflict(prefix: Prefix, since: Option<u32>, is_violation: &mut impl ViolationOracle) -> Conflict {
    let Prefix {
        retained,
        until,
        is_minimal,
    } = prefix;
    let breaking_operation = breaking_response(&retained, until, is_minimal, is_violation);

    let mut operations: Vec<u32> = retained.into_iter().map(|(index, _)| index).collect();
    if let Some(read) = since
        && !operations.contains(&read)
    {
        operations.push(read);
    }
    Conflict::NoLinearization {
        operations,
        since,
        breaking_operation,
        until: decode_completion(until),
    }
}

/// A prefix in time that has no linearization.
struct Prefix {
    retained: IndexedOps,
    until: EventTime,
    /// Whether the prefix is known to be minimal, that is, whether every shorter prefix is known to be linearizable.
    is_minimal: bool,
}

/// Returns the shortest prefix that is known to have no linearization.
fn shortest_prefix(all: &[(u32, PackedOp)], is_violation: &mut impl ViolationOracle) -> Prefix {
    let mut ends: Vec<EventTime> = all.iter().map(|(_, operation)| operation.end).collect();
    ends.sort_unstable();

    // Binary search for the first completion time at which the prefix is a known violation.
    let mut low = 0;
    let mut high = ends.len().saturating_sub(1);
    let mut is_minimal = true;
    while low < high {
        let middle = (low + high) / 2;
        let verdict = is_violation(&without_indices(&truncated(all, ends[middle])));
        if verdict == Some(true) {
            high = middle;
        } else {
            low = middle + 1;
            // When the loop ends, `is_minimal` records whether the next shorter prefix was proved linearizable.
            is_minimal = verdict == Some(false);
        }
    }

    let until = ends.get(high).copied().unwrap_or(0);
    Prefix {
        retained: truncated(all, until),
        until,
        is_minimal,
    }
}

fn truncated(all: &[(u32, PackedOp)], until: EventTime) -> IndexedOps {
    let mut prefix = Vec::new();
    for &(index, operation) in all.iter().filter(|(_, operation)| operation.start < until) {
        // A read that is still in flight constrains nothing.
        if operation.end <= until {
            prefix.push((index, operation));
        } else if operation.effect.writes() {
            prefix.push((index, operation.to_optional()));
        }
    }
    prefix
}

/// Returns the reads that reveal the key's state and complete before `until`, in order of completion.
fn revealing_reads(retained: &[(u32, PackedOp)], until: EventTime) -> IndexedOps {
    let reveals_state = |operation: &PackedOp| {
        let effect = operation.effect;
        effect.observes() && !effect.is_negated() && !effect.is_special() && !effect.writes()
    };
    let mut reads: IndexedOps = retained
        .iter()
        .filter(|(_, operation)| reveals_state(operation) && operation.end < until)
        .copied()
        .collect();
    sort_by_key(&mut reads, |(index, operation)| (operation.end, *index));
    reads
}

/// Finds the shortest non-linearizable suffix that starts at a read, and removes the operations before it. Returns the
/// index of the read.
fn shortest_suffix(
    retained: &mut IndexedOps,
    until: EventTime,
    is_violation: &mut impl ViolationOracle,
) -> Option<u32> {
    let reads = revealing_reads(retained, until);

    // Binary search is valid: if the suffix from a read has no linearization, neither does the suffix from an earlier
    // read.
    let mut low = 0;
    let mut high = reads.len();
    while low < high {
        let middle = (low + high) / 2;
        if is_known_violation(&suffix_from(retained, reads[middle]), is_violation) {
            low = middle + 1
        } else {
            high = middle
        }
    }

    // The reads before `low` start a violating suffix, and the last of them starts the shortest.
    let (index, read) = *reads[..low].last()?;
    *retained = suffix_from(retained, (index, read));
    Some(index)
}

/// Returns the suffix that starts at a read. The read becomes a write of the value that it returned.
fn suffix_from(retained: &[(u32, PackedOp)], (read, since): (u32, PackedOp)) -> IndexedOps {
    let mut suffix = Vec::new();
    for &(index, operation) in retained.iter().filter(|(_, operation)| operation.end > since.start) {
        if index == read {
            suffix.push((index, operation.to_write()));
        } else if operation.start > since.end {
            suffix.push((index, operation));
        } else if operation.effect.writes() {
            suffix.push((index, operation.to_optional()));
        }
    }
    suffix
}

/// Removes values in chunks of decreasing size (Zeller and Hildebrandt's ddmin, testing complements only).
fn drop_values(retained: &mut IndexedOps, is_violation: &mut impl ViolationOracle) {
    let values: Vec<Value> = observed_values(retained).into_iter().collect();
    in_chunks(values, |dropped| {
        let rest = without_values(retained, dropped);
        let still_violates = is_known_violation(&rest, is_violation);
        if still_violates {
            *retained = rest;
        }
        still_violates
    });

    drop_unobserved_writes(retained, is_violation);
}

/// Removes as many unobserved writes as possible. Some may be part of the violation, because they overwrite a value
/// that is observed later.
fn drop_unobserved_writes(retained: &mut IndexedOps, is_violation: &mut impl ViolationOracle) {
    let seen = observed_values(retained);
    let unseen = |operation: &PackedOp| {
        operation.observed_value().is_none() && operation.written_value().is_some_and(|value| !seen.contains(&value))
    };
    let writes: Vec<u32> = retained
        .iter()
        .filter(|(_, operation)| unseen(operation))
        .map(|(index, _)| *index)
        .collect();
    drop_each(retained, writes, is_violation);
}

/// Removes puts and appends whose strings are not part of any observed value, in chunks of decreasing size.
///
/// Keeps `since`, the read at which the witness starts, which has been turned into a write.
fn drop_unobserved_strings(
    interned: &InternTable,
    retained: &mut IndexedOps,
    since: Option<u32>,
    is_violation: &mut impl ViolationOracle,
) {
    let observed = retained
        .iter()
        .filter_map(|(_, operation)| operation.observed_value().flatten());
    let observed: Vec<_> = observed.map(|value| interned.raw_text(value)).collect();

    let mut writes = Vec::new();
    for (index, write) in retained.iter() {
        if !write.writes_value() || Some(*index) == since {
            continue;
        }

        let text = interned.raw_text(write.written);
        let is_observed = if write.is_append() {
            observed.iter().any(|value| value.contains(&*text))
        } else {
            observed.iter().any(|value| value.starts_with(&*text))
        };
        if !is_observed {
            writes.push(*index);
        }
    }
    drop_each(retained, writes, is_violation);
}

/// Removes reads in chunks of decreasing size.
fn drop_reads(retained: &mut IndexedOps, since: Option<u32>, is_violation: &mut impl ViolationOracle) {
    let is_read = |(index, operation): &&(u32, PackedOp)| !operation.effect.writes() && Some(*index) != since;
    let reads: Vec<u32> = retained.iter().filter(is_read).map(|(index, _)| *index).collect();
    drop_each(retained, reads, is_violation);
}

fn drop_each(retained: &mut IndexedOps, positions: Vec<u32>, is_violation: &mut impl ViolationOracle) {
    in_chunks(positions, |dropped| {
        let mut dropped = dropped.to_vec();
        sort(&mut dropped);
        let rest: IndexedOps = retained
            .iter()
            .filter(|(index, _)| dropped.binary_search(index).is_err())
            .copied()
            .collect();
        let still_violates = is_known_violation(&rest, is_violation);
        if still_violates {
            *retained = rest;
        }
        still_violates
    });
}

/// Passes `items` to `try_remove` in chunks of decreasing size. Removed chunks are not offered again.
fn in_chunks<T>(mut items: Vec<T>, mut try_remove: impl FnMut(&[T]) -> bool) {
    let mut chunk = items.len().div_ceil(2);
    while chunk > 0 {
        let mut at = 0;
        while at < items.len() {
            let end = (at + chunk).min(items.len());
            if try_remove(&items[at..end]) {
                items.drain(at..end);
            } else {
                at = end;
            }
        }
        chunk /= 2;
    }
}

/// Removes every operation that observed one of `values`. Then removes the writes of all values that are no longer
/// observed.
fn without_values(retained: &[(u32, PackedOp)], values: &[Value]) -> IndexedOps {
    let dropped = with_derived_values(retained, values);
    let mut rest = retained.to_vec();
    rest.retain(|(_, operation)| !observes_any(operation, &dropped));
    without_unobserved_writes(rest)
}

fn observes_any(operation: &PackedOp, values: &BTreeSet<Value>) -> bool {
    operation.observed_value().is_some_and(|value| values.contains(&value))
}

/// Returns `values` and every value that a sequence of cas operations derives from one of them.
fn with_derived_values(retained: &[(u32, PackedOp)], values: &[Value]) -> BTreeSet<Value> {
    let mut dropped = BTreeSet::new();
    dropped.extend(values);
    loop {
        let newly_dropped: Vec<Value> = retained
            .iter()
            .filter(|(_, operation)| observes_any(operation, &dropped))
            .filter_map(|(_, operation)| operation.written_value())
            .filter(|value| !dropped.contains(value))
            .collect();
        if newly_dropped.is_empty() {
            return dropped;
        }
        dropped.extend(newly_dropped);
    }
}

/// Removes writes until every remaining one is observed.
fn without_unobserved_writes(mut rest: IndexedOps) -> IndexedOps {
    // Removing an unobserved cas may leave the value that it expected unobserved.
    loop {
        let seen = observed_values(&rest);
        let count_before = rest.len();
        rest.retain(|(_, operation)| operation.written_value().is_none_or(|value| seen.contains(&value)));
        if rest.len() == count_before {
            return rest;
        }
    }
}

/// Returns the zone conflict among the remaining operations, if it also holds for the full history.
///
/// This requires that no write of an observed value was removed, and that no delete was removed if absence was
/// observed.
fn zone_conflict(all: &[PackedOp], retained: &[(u32, PackedOp)]) -> Option<Conflict> {
    let subset = without_indices(retained);
    let ZoneResult::Conflict(conflict) = zone_algorithm::decide(&subset) else {
        return None;
    };

    let mut observed = BTreeSet::new();
    observed.extend(subset.iter().filter_map(PackedOp::observed_value));
    let count_writes = |operations: &[PackedOp], value: Value| {
        operations
            .iter()
            .filter(|operation| operation.written_value() == Some(value))
            .count()
    };
    let has_all_writes = observed
        .into_iter()
        .all(|value| count_writes(all, value) == count_writes(&subset, value));
    if !has_all_writes {
        return None;
    }

    let index_in_all = |index_in_subset: u32| {
        let (index, _) = retained[index_in_subset as usize];
        index
    };
    Some(conflict.map_operations(&index_in_all))
}

/// Returns the operation whose response ends the prefix, if the prefix is linearizable without that response.
///
/// No search is needed if the prefix is minimal and no other response has the same timestamp. In that case, the
/// operation is found even if the budget ran out during minimization.
fn breaking_response(
    retained: &[(u32, PackedOp)],
    until: EventTime,
    is_minimal: bool,
    is_violation: &mut impl ViolationOracle,
) -> Option<u32> {
    let mut final_responses = retained
        .iter()
        .filter(|(_, operation)| operation.end == until && !operation.effect.is_optional());
    let &(candidate, _) = final_responses.next()?;
    let is_tied = final_responses.next().is_some();
    if is_minimal && !is_tied {
        return Some(candidate);
    }

    // Without its response, a write becomes indeterminate, and a read disappears.
    let mut without_response = Vec::new();
    for &(index, operation) in retained {
        if index != candidate {
            without_response.push(operation);
        } else if operation.effect.writes() {
            without_response.push(operation.to_optional());
        }
    }

    let is_linearizable = is_violation(&without_response) == Some(false);
    is_linearizable.then_some(candidate)
}
