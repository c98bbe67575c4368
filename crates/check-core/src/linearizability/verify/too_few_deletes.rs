//! Verifies a witness that claims there are too few deletes to explain the reads that found the key absent.

use super::super::{ChainLifetime, RequiredDelete};
use super::{OperationRow, observed_state, precedence_cycle, written_state};
use crate::history::columnar::CompletionType;

/// A time interval, in nanoseconds. At equal times, invocations precede completions.
#[derive(Debug, Clone, Copy)]
struct Interval {
    low: u64,
    high: u64,
}

/// Verifies that each read in `needs` requires a separate delete, and that too few deletes are available. `rows` holds
/// the witness's operations, and `all` holds all operations on the key.
pub(super) fn verify_too_few_deletes(
    rows: &[OperationRow],
    all: &[OperationRow],
    needs: &[RequiredDelete],
    deletes: &[u32],
    lifetimes: &[ChainLifetime],
) -> Result<(), String> {
    let happened = precedence_cycle::took_effect(rows, all);
    let rows: Vec<OperationRow> = rows
        .iter()
        .zip(&happened)
        .filter(|(_, happened)| **happened)
        .map(|(row, _)| *row)
        .collect();
    let rows = &rows[..];
    let lifetimes: Vec<Interval> = lifetimes
        .iter()
        .map(|lifetime| chain_interval(rows, all, lifetime))
        .collect::<Result<_, _>>()?;
    if lifetimes.iter().any(|lifetime| lifetime.low >= lifetime.high) {
        return Err("a chain that fits into a single point cannot exclude other operations".to_owned());
    }
    // While a chain is live, only its own operations can take effect. Clamp all other intervals to lie outside these
    // lifetimes.
    let outside = |low: u64, high: u64| {
        let inside = |instant: u64| {
            lifetimes
                .iter()
                .find(|lifetime| lifetime.low < instant && instant < lifetime.high)
        };
        Interval {
            low: inside(low).map_or(low, |lifetime| lifetime.high),
            high: inside(high).map_or(high, |lifetime| lifetime.low),
        }
    };
    let mut windows = Vec::new();
    for need in needs {
        let read = find(rows, need.read)?;
        if read.completion != CompletionType::Ok || observed_state(read) != Some(None) {
            return Err(format!("operation {} did not read absence", read.id));
        }
        let read = outside(read.start_ns, read.end_ns);
        let chain = chain_interval(rows, all, &need.after)?;
        let (follows_chain, delete_after) = match chain.low < chain.high {
            // The chain has a forward zone. The read follows the chain if it is invoked at or after the end of the
            // zone.
            true => (read.low >= chain.high, chain.high),
            // A backward zone: the chain lies at one point between the last invocation and the first completion.
            false => {
                let point = outside(chain.high, chain.low);
                (point.high < read.low, point.low)
            }
        };
        if !follows_chain {
            return Err("a read of absence may precede the chain that it is claimed to follow".to_owned());
        }
        windows.push(Interval {
            low: delete_after,
            high: read.high,
        });
    }
    windows.sort_by_key(|window| window.low);
    if windows.windows(2).any(|pair| pair[1].low <= pair[0].high) {
        return Err("one delete could serve two of the reads".to_owned());
    }
    let mut available = 0;
    for delete in all.iter().filter(|row| written_state(row) == Some(None)) {
        let interval = outside(delete.start_ns, delete.end_ns);
        if windows
            .iter()
            .any(|window| interval.low <= window.high && window.low <= interval.high)
        {
            available += 1;
            if !deletes.contains(&delete.id) {
                return Err(format!(
                    "delete {} can serve one of the reads but is missing from the witness",
                    delete.id
                ));
            }
        }
    }
    match available < windows.len() {
        true => Ok(()),
        false => Err(format!("{available} deletes can serve {} reads", windows.len())),
    }
}

fn find(rows: &[OperationRow], id: u32) -> Result<&OperationRow, String> {
    rows.iter().find(|row| row.id == id).ok_or(format!(
        "operation {id} is not in the witness, or may not have taken effect"
    ))
}

/// Returns the interval from a chain's first completion to its last invocation. The interval is reversed for a backward
/// zone.
fn chain_interval(rows: &[OperationRow], all: &[OperationRow], lifetime: &ChainLifetime) -> Result<Interval, String> {
    let writes: Vec<&OperationRow> = lifetime
        .writes
        .iter()
        .map(|id| find(rows, *id))
        .collect::<Result<_, _>>()?;
    for write in &writes {
        let value = written_state(write)
            .flatten()
            .ok_or(format!("operation {} writes no value", write.id))?;
        if all.iter().filter(|row| written_state(row) == Some(Some(value))).count() != 1 {
            return Err(format!("operation {} is not the only write of {value}", write.id));
        }
    }
    if writes
        .windows(2)
        .any(|pair| observed_state(pair[1]) != written_state(pair[0]))
    {
        return Err("the writes of a chain are not linked by their values".to_owned());
    }
    let chain_member = |id: Option<u32>| -> Result<&OperationRow, String> {
        let row = find(
            rows,
            id.ok_or("the initial absence is not a chain on a key with deletes")?,
        )?;
        let value = written_state(row).flatten().or(observed_state(row).flatten());
        match value.is_some() && writes.iter().any(|write| written_state(write) == Some(value)) {
            true => Ok(row),
            false => Err(format!("operation {} is not part of its chain", row.id)),
        }
    };
    Ok(Interval {
        low: chain_member(lifetime.first_completed)?.end_ns,
        high: chain_member(lifetime.last_invoked)?.start_ns,
    })
}
