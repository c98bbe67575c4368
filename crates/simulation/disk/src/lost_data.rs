//! The data of a file that a power loss has discarded.

use std::fmt;
use std::ops::Range;
use tiny_sort::stable::sort_by_key;

/// The number of byte ranges that a description lists.
const MAX_LISTED_RANGES: usize = 4;

/// The effect of a power loss on one file. It is displayed as, for example, `bytes 0..9, 512..600`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LostData {
    /// The number of changes that were lost completely or partially.
    pub changes: u64,
    /// The byte ranges whose new contents did not reach the disk, in any order. They may overlap.
    pub(crate) ranges: Vec<Range<u64>>,
    /// The length of the file before the power loss, in bytes.
    pub(crate) old_length: u64,
    /// The length of the file after the power loss, in bytes.
    pub(crate) new_length: u64,
}

impl LostData {
    /// Returns the non-empty ranges in order, with those that overlap or touch merged into one.
    fn merged_ranges(&self) -> Vec<Range<u64>> {
        let mut ranges: Vec<_> = self.ranges.iter().filter(|range| !range.is_empty()).collect();
        sort_by_key(&mut ranges, |range| range.start);

        let mut merged: Vec<Range<u64>> = Vec::new();
        for range in ranges {
            match merged.last_mut() {
                Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
                _ => merged.push(range.clone()),
            }
        }
        merged
    }
}

impl fmt::Display for LostData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.merged_ranges();
        let listed: Vec<_> = ranges
            .iter()
            .take(MAX_LISTED_RANGES)
            .map(|range| format!("{range:?}"))
            .collect();
        let listed = listed.join(", ");
        match ranges.len() {
            0 => write!(f, "a change of length")?,
            1..=MAX_LISTED_RANGES => write!(f, "bytes {listed}")?,
            count => write!(f, "bytes {listed} and {} more", count - MAX_LISTED_RANGES)?,
        }

        if self.new_length != self.old_length {
            write!(f, " (length {} instead of {})", self.new_length, self.old_length)?;
        }
        Ok(())
    }
}
