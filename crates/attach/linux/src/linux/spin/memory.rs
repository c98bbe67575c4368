//! The memory that a loop accesses.

use super::instruction::WORD_BYTES;
use crate::linux::tracee::{Tracee, buffer};
use nix::errno::Errno;
use nix::libc::UIO_MAXIOV;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// A copy of some aligned words of a process, by address.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Memory(BTreeMap<u64, u64>);

impl Memory {
    /// Copies the words at these addresses, unless they have been copied before.
    pub(super) fn add(&mut self, tracee: Tracee, addresses: &[u64]) -> Result<(), Errno> {
        for &address in addresses {
            if let Entry::Vacant(entry) = self.0.entry(address) {
                entry.insert(tracee.read(address)?);
            }
        }
        Ok(())
    }

    /// Returns a new copy of the same words.
    pub(super) fn read_again(&self, tracee: Tracee) -> Result<Memory, Errno> {
        let addresses: Vec<u64> = self.0.keys().copied().collect();
        let buffers: Vec<_> = addresses
            .chunk_by(|first, second| first + WORD_BYTES as u64 == *second)
            .map(|adjacent| buffer(adjacent[0], size_of_val(adjacent)))
            .collect();

        let mut values = Vec::new();
        for batch in buffers.chunks(UIO_MAXIOV as usize) {
            let mut words = vec![0u64; batch.iter().map(|buffer| buffer.len / WORD_BYTES).sum()];
            tracee.gather(batch, bytemuck::cast_slice_mut(&mut words))?;
            values.extend(words);
        }
        Ok(Memory(addresses.into_iter().zip(values).collect()))
    }

    /// Returns the words that the process has changed since they were copied.
    pub(super) fn changes(&self, tracee: Tracee) -> Result<Changes, Errno> {
        let current = self.read_again(tracee)?;
        let differences = self
            .0
            .iter()
            .map(|(address, old)| (*address, current.0[address].wrapping_sub(*old)));
        Ok(Changes(
            differences.filter(|(_, difference)| *difference != 0).collect(),
        ))
    }

    pub(super) fn remove(&mut self, changes: &Changes) {
        self.0.retain(|address, _| !changes.contains(*address));
    }
}

/// The amounts by which words have grown, by address.
pub(super) struct Changes(BTreeMap<u64, u64>);

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, address: u64) -> bool {
        self.0.contains_key(&address)
    }

    /// Treats the changes as those of one iteration, and applies them until one of the words is at a round number.
    /// The result does not depend on how many iterations the thread has executed. Returns `false`, and changes nothing,
    /// if no word can ensure that.
    pub(super) fn skip_iterations(&self, tracee: Tracee) -> Result<bool, Errno> {
        /// Far more iterations than a thread can execute before it is interrupted.
        const ROUND: u64 = 1 << 40;

        let Some((&reference, _)) = self.0.iter().find(|(_, increment)| **increment == 1) else {
            return Ok(false);
        };

        // A counter starts near 0, and is later near the round number of the last spin. One that is halfway between
        // two round numbers could be nearer to either, depending on the moment of the interruption.
        let count: u64 = tracee.read(reference)?;
        let nearest = count.wrapping_add(ROUND / 2) / ROUND * ROUND;
        if count.abs_diff(nearest) > ROUND / 4 {
            return Ok(false);
        }

        let iterations = nearest.wrapping_add(ROUND).wrapping_sub(count);
        for (&address, increment) in &self.0 {
            let value: u64 = tracee.read(address)?;
            tracee.write(address, value.wrapping_add(increment.wrapping_mul(iterations)))?;
        }
        Ok(true)
    }
}
