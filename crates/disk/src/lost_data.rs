//! The data of a file that a power loss has discarded.

use std::fmt;
use std::ops::Range;

/// The number of byte ranges that a description lists.
const MAX_LISTED_RANGES: usize = 4;

/// The effect of a power loss on one file. It is displayed as, for example, `bytes 0..9, 512..600`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LostData {
    /// The number of changes that were lost completely or partially.
    pub changes: u64,
    /// The byte ranges whose new contents did not reach the disk, in any order. They may overlap.
    pub(crate) ranges: Vec<Range<u64>>,
    /// The length of the file before and after the power loss, in bytes.
    pub(crate) lengths: [u64; 2],
}

impl fmt::Display for LostData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut ranges = Vec::from_iter(self.ranges.iter().filter(|range| !range.is_empty()).cloned());
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, merged| {
            (next.start <= merged.end)
                .then(|| merged.end = merged.end.max(next.end))
                .is_some()
        });
        let listed = Vec::from_iter(ranges.iter().take(MAX_LISTED_RANGES).map(|range| format!("{range:?}"))).join(", ");
        match ranges.len() {
            0 => write!(f, "a change of length")?,
            1..=MAX_LISTED_RANGES => write!(f, "bytes {listed}")?,
            count => write!(f, "bytes {listed} and {} more", count - MAX_LISTED_RANGES)?,
        }
        let [before, after] = self.lengths;
        if before == after {
            Ok(())
        } else {
            write!(f, " (length {after} instead of {before})")
        }
    }
}
