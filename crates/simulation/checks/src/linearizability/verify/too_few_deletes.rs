//! Verifies a witness that claims there are too few deletes to explain the reads that found the key absent.

use super::super::{ChainLifetime, RequiredDelete};
use super::{CertificateError, OperationRow, count_writes, observed_state, precedence_cycle, written_state};
use crate::history::columnar::CompletionType;
use schism_trace::time::ScenarioTime;
use tiny_sort::stable::sort_by_key;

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

/// When the operations of a chain take effect.
enum ChainZone {
    /// One operation completes before another is invoked. The chain is live throughout the interval between the two.
    Forward(Interval),
    /// The operations overlap in this interval, so the whole chain can take effect at any one point of it.
    Backward(Interval),
}

/// Verifies that each read in `needs` requires a separate delete, and that too few deletes are available.
pub(super) fn verify_too_few_deletes(
    witness_rows: &[OperationRow],
    key_history: &[OperationRow],
    needs: &[RequiredDelete],
    deletes: &[u32],
    live_chains: &[ChainLifetime],
) -> Result<(), CertificateError> {
    let proven_rows = precedence_cycle::effective_rows(witness_rows, key_history);
    let lifetimes = forward_intervals(&proven_rows, key_history, live_chains)?;
    let windows = disjoint_delete_windows(&proven_rows, key_history, &lifetimes, needs)?;

    // The witness must list every delete that can take effect in some window.
    let mut available = 0;
    for delete in key_history.iter().filter(|row| written_state(row) == Some(None)) {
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

/// Returns the interval in which each of `chains` is live, or an error unless all their zones are forward.
fn forward_intervals(
    rows: &[OperationRow],
    key_history: &[OperationRow],
    chains: &[ChainLifetime],
) -> Result<Vec<Interval>, CertificateError> {
    let mut zones = Vec::new();
    for chain in chains {
        zones.push(chain_zone(rows, key_history, chain)?);
    }

    zones
        .into_iter()
        .map(|zone| match zone {
            ChainZone::Forward(lifetime) => Ok(lifetime),
            ChainZone::Backward(_) => Err(CertificateError::EmptyLifetime),
        })
        .collect()
}

/// Returns the window in which each read needs a delete. No two may overlap, because one delete could serve both.
fn disjoint_delete_windows(
    rows: &[OperationRow],
    key_history: &[OperationRow],
    lifetimes: &[Interval],
    needs: &[RequiredDelete],
) -> Result<Vec<Interval>, CertificateError> {
    let mut windows = Vec::new();
    for need in needs {
        windows.push(delete_window(rows, key_history, lifetimes, need)?);
    }

    sort_by_key(&mut windows, |window| window.low);
    if windows.windows(2).any(|pair| pair[1].low <= pair[0].high) {
        return Err(CertificateError::SharedDelete);
    }
    Ok(windows)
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
    key_history: &[OperationRow],
    lifetimes: &[Interval],
    need: &RequiredDelete,
) -> Result<Interval, CertificateError> {
    let read = find_read_of_absence(rows, need.read)?;
    let read_interval = clamp_outside(lifetimes, read.start, read.end);

    let zone = chain_zone(rows, key_history, &need.after)?;
    if !zone.precedes(read_interval, lifetimes) {
        return Err(CertificateError::ReadMayPrecedeChain);
    }

    Ok(Interval {
        low: zone.earliest_end(lifetimes),
        high: read_interval.high,
    })
}

impl ChainZone {
    /// Returns `true` if the chain must take effect before a `read` that lies outside `lifetimes`.
    fn precedes(&self, read: Interval, lifetimes: &[Interval]) -> bool {
        match self {
            ChainZone::Forward(lifetime) => lifetime.high <= read.low,
            // This zone ends with a completion, which is concurrent with an invocation at the same time.
            ChainZone::Backward(overlap) => clamp_outside(lifetimes, overlap.low, overlap.high).high < read.low,
        }
    }

    /// Returns the earliest time by which the whole chain can have taken effect.
    fn earliest_end(&self, lifetimes: &[Interval]) -> ScenarioTime {
        match self {
            ChainZone::Forward(lifetime) => lifetime.high,
            ChainZone::Backward(overlap) => clamp_outside(lifetimes, overlap.low, overlap.high).low,
        }
    }
}

/// Returns the operation `id`, which must be acknowledged and have found the key absent.
fn find_read_of_absence(rows: &[OperationRow], id: u32) -> Result<&OperationRow, CertificateError> {
    let read = find(rows, id)?;
    if read.completion != CompletionType::Ok || observed_state(read) != Some(None) {
        return Err(CertificateError::NotAReadOfAbsence(read.id));
    }
    Ok(read)
}

fn find(rows: &[OperationRow], id: u32) -> Result<&OperationRow, CertificateError> {
    rows.iter()
        .find(|row| row.id == id)
        .ok_or(CertificateError::UnprovenOperation(id))
}

/// Verifies a chain, and returns the zone between its first completion and its last invocation.
fn chain_zone(
    rows: &[OperationRow],
    key_history: &[OperationRow],
    lifetime: &ChainLifetime,
) -> Result<ChainZone, CertificateError> {
    let writes: Vec<&OperationRow> = lifetime
        .writes
        .iter()
        .map(|id| find(rows, *id))
        .collect::<Result<_, _>>()?;
    verify_chain(&writes, key_history)?;

    let first_completion = chain_member(rows, &writes, lifetime.first_completed)?.end;
    let last_invocation = chain_member(rows, &writes, lifetime.last_invoked)?.start;
    let between = Interval {
        low: first_completion.min(last_invocation),
        high: first_completion.max(last_invocation),
    };
    if first_completion < last_invocation {
        Ok(ChainZone::Forward(between))
    } else {
        Ok(ChainZone::Backward(between))
    }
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

/// Verifies that each of `writes` is the only write of its value on the key, and replaced the previous value.
fn verify_chain(writes: &[&OperationRow], key_history: &[OperationRow]) -> Result<(), CertificateError> {
    for write in writes {
        let Some(Some(value)) = written_state(write) else {
            return Err(CertificateError::NotAWrite(write.id));
        };
        if count_writes(key_history, value) != 1 {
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
