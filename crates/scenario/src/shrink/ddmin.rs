//! Delta debugging: removes as many list items as possible, starting with large chunks.

use super::candidate_search::ShrinkSearch;
use crate::RunSpec;

/// Removes items from the best run in chunks, halving the chunk size down to `min_chunk`. If `min_chunk` is 1, the
/// result is 1-minimal: no single remaining item can be removed.
///
/// `items` returns the number of items, and `without` removes a half-open range of them.
pub(super) fn ddmin(
    search: &mut ShrinkSearch<'_>,
    min_chunk: usize,
    items: impl Fn(&RunSpec) -> usize,
    without: impl Fn(&RunSpec, usize, usize) -> Option<RunSpec>,
) {
    let mut chunk_size = items(search.best());
    while chunk_size >= min_chunk.max(1) {
        let mut removed = false;
        let mut offset = 0;
        loop {
            let base = search.best().clone();
            let (count, base, without) = (items(&base), &base, &without);
            let starts = (offset..count).step_by(chunk_size);
            let candidates = starts.map(|start| without(base, start, (start + chunk_size).min(count)));
            match search.try_candidates(candidates) {
                // The items after the removed chunk have shifted down.
                Some(index) => offset += index * chunk_size,
                None => break,
            }
            removed = true;
        }
        if search.is_exhausted() {
            break;
        }
        let count = items(search.best());
        chunk_size = match chunk_size {
            // Repeat, because an item that was needed earlier may no longer be.
            1 if removed => 1,
            1 => 0,
            chunk_size => (chunk_size.min(count.max(1)) / 2).max(1),
        };
    }
}
