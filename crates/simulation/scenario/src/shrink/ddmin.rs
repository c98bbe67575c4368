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
        let has_removed_any = remove_chunks(search, chunk_size, &items, &without);
        // A pass over single items is repeated after any removal, because that may have made other items unnecessary.
        let is_minimal = chunk_size == 1 && !has_removed_any;
        if search.is_exhausted() || is_minimal {
            break;
        }

        let largest_chunk = chunk_size.min(items(search.best()));
        chunk_size = (largest_chunk / 2).max(1);
    }
}

/// Makes one pass over the items, and removes each chunk that the failure does not need. Returns `true` if there was one.
fn remove_chunks(
    search: &mut ShrinkSearch<'_>,
    chunk_size: usize,
    items: impl Fn(&RunSpec) -> usize,
    without: impl Fn(&RunSpec, usize, usize) -> Option<RunSpec>,
) -> bool {
    let mut has_removed_any = false;
    let mut offset = 0;

    loop {
        let base = search.best().clone();
        let count = items(&base);
        let starts = (offset..count).step_by(chunk_size);
        let candidates = starts.map(|start| without(&base, start, (start + chunk_size).min(count)));
        let Some(kept_chunks) = search.try_candidates(candidates) else {
            return has_removed_any;
        };

        // Skip the chunks that precede the removed one. The later items have shifted down into its place.
        offset += kept_chunks * chunk_size;
        has_removed_any = true;
    }
}
