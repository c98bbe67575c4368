//! Verifies a witness that claims there are too few deletes to explain the reads that found the key absent.

use super::super::{ChainLifetime, RequiredDelete};
use super::{CertificateError, OperationRow, count_writes, observed_state, precedence_cycle, written_state};
use crate::history::columnar::CompletionType;
use schism_trace::time::ScenarioTime;

/// A time interval. At equal times, invocations precede completions.
#[derive(Debug, Clone, Copy)]
struct Interval {
    low: ScenarioTime,
    high: ScenarioTime,
}

impl Interval {
    fn overlaps(self, other: Interval) -> bool {
        self.low <= other.high && other.low <= self.high
    }
}

/// Verifies that each read in `needs` requires a separate delete, and that too few deletes are available. `rows` holds
/// the witness's operations, and `all` holds all operations on the key.
pub(super) fn verify_too_few_deletes(
    rows: &[OperationRow],
    all: &[OperationRow],
    needs: &[RequiredDelete],
    deletes: &[u32],
    lifetimes: &[ChainLifetime],
) -> Result<(), CertificateError> {
    let rows = &precedence_cycle::effective_rows(rows, all);
    let lifetimes: Vec<Interval> = lifetimes
        .iter()
        .map(|lifetime| chain_interval(rows, all, lifetime))
        .collect::<Result<_, _>>()?;
    if lifetimes.iter().any(|lifetime| lifetime.low >= lifetime.high) {
        return Err(CertificateError::EmptyLifetime);
    }

    // Each read needs a delete within its window. One delete could serve two windows that overlap.
    let mut windows = Vec::new();
    for need in needs {
        windows.push(delete_window(rows, all, &lifetimes, need)?);
    }
    windows.sort_by_key(|window| window.low);
    if windows.windows(2).any(|pair| pair[1].low <= pair[0].high) {
        return Err(CertificateError::SharedDelete);
    }

    // The witness must list every delete that can take effect in some window.
    let mut available = 0;
    for delete in all.iter().filter(|row| written_state(row) == Some(None)) {
        let interval = clamp_outside(&lifetimes, delete.start, delete.end);
        if !windows.iter().any(|window| interval.overlaps(*window)) {
            continue;
        }
        if !deletes.contains(&delete.id) {
            return Err(CertificateError::MissingDelete(delete.id));
        }
        available += 1;
    }

    if available >= windows.len() {
        return Err(CertificateError::EnoughDeletes {
            deletes: available,
            reads: windows.len(),
        });
    }
    Ok(())
}

/// Clamps an interval to lie outside `lifetimes`. While a chain is live, only its own operations can take effect.
fn clamp_outside(lifetimes: &[Interval], low: ScenarioTime, high: ScenarioTime) -> Interval {
    let inside = |instant: ScenarioTime| {
        lifetimes
            .iter()
            .find(|lifetime| lifetime.low < instant && instant < lifetime.high)
    };
    Interval {
        low: inside(low).map_or(low, |lifetime| lifetime.high),
        high: inside(high).map_or(high, |lifetime| lifetime.low),
    }
}

/// Returns the interval in which a delete must take effect to lie between the chain and the read of `need`.
fn delete_window(
    rows: &[OperationRow],
    all: &[OperationRow],
    lifetimes: &[Interval],
    need: &RequiredDelete,
) -> Result<Interval, CertificateError> {
    let read = find(rows, need.read)?;
    if read.completion != CompletionType::Ok || observed_state(read) != Some(None) {
        return Err(CertificateError::NotAReadOfAbsence(read.id));
    }

    let read_interval = clamp_outside(lifetimes, read.start, read.end);

    // `chain.low` is the chain's first completion, and `chain.high` its last invocation.
    let chain = chain_interval(rows, all, &need.after)?;
    let (follows_chain, delete_after) = if chain.low < chain.high {
        // A forward zone: the read follows the chain if it is invoked at or after the end of the zone.
        (read_interval.low >= chain.high, chain.high)
    } else {
        // A backward zone: the chain lies at one point between the last invocation and the first completion.
        let point = clamp_outside(lifetimes, chain.high, chain.low);
        (point.high < read_interval.low, point.low)
    };
    if !follows_chain {
        return Err(CertificateError::ReadMayPrecedeChain);
    }

    Ok(Interval {
        low: delete_after,
        high: read_interval.high,
    })
}

fn find(rows: &[OperationRow], id: u32) -> Result<&OperationRow, CertificateError> {
    rows.iter()
        .find(|row| row.id == id)
        .ok_or(CertificateError::UnprovenOperation(id))
}

/// Returns the interval from a chain's first completion to its last invocation. The interval is reversed for a backward
/// zone.
fn chain_interval(
    rows: &[OperationRow],
    all: &[OperationRow],
    lifetime: &ChainLifetime,
) -> Result<Interval, CertificateError> {
    let writes: Vec<&OperationRow> = lifetime
        .writes
        .iter()
        .map(|id| find(rows, *id))
        .collect::<Result<_, _>>()?;
    verify_chain(&writes, all)?;

    let first_completed = chain_member(rows, &writes, lifetime.first_completed)?;
    let last_invoked = chain_member(rows, &writes, lifetime.last_invoked)?;
    Ok(Interval {
        low: first_completed.end,
        high: last_invoked.start,
    })
}

/// Returns the operation `id`, which must write or read the value of one of a chain's `writes`.
fn chain_member<'a>(
    rows: &'a [OperationRow],
    writes: &[&OperationRow],
    id: Option<u32>,
) -> Result<&'a OperationRow, CertificateError> {
    let id = id.ok_or(CertificateError::InitialAbsenceInChain)?;
    let row = find(rows, id)?;

    let value = written_state(row).flatten().or(observed_state(row).flatten());
    let is_member = value.is_some() && writes.iter().any(|write| written_state(write) == Some(value));
    if !is_member {
        return Err(CertificateError::NotInChain(id));
    }
    Ok(row)
}

/// Verifies that each of `writes` is the only write of its value in `all`, and replaced the value of the previous one.
fn verify_chain(writes: &[&OperationRow], all: &[OperationRow]) -> Result<(), CertificateError> {
    for write in writes {
        let Some(Some(value)) = written_state(write) else {
            return Err(CertificateError::NotAWrite(write.id));
        };
        if count_writes(all, value) != 1 {
            return Err(CertificateError::RepeatedValue { id: write.id, value });
        }
    }

    for pair in writes.windows(2) {
        if observed_state(pair[1]) != written_state(pair[0]) {
            return Err(CertificateError::UnlinkedChain);
        }
    }
    Ok(())
}
