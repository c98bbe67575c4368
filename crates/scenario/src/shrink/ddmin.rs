//! Delta debugging: removes as many list items as possible, starting with large chunks.

use super::search::Search;
use crate::Scenario;

/// Removes items from the best scenario in chunks, halving the chunk size down to `finest`. If `finest` is 1, no single
/// remaining item can be removed.
///
/// `items` returns the number of items, and `without` removes a half-open range of them.
pub(super) fn ddmin(
    search: &mut Search<'_>,
    finest: usize,
    items: impl Fn(&Scenario) -> usize,
    without: impl Fn(&Scenario, usize, usize) -> Option<Scenario>,
) {
    let mut chunk_size = items(search.best());
    while chunk_size >= finest.max(1) {
        let mut removed = false;
        let mut at = 0;
        loop {
            let base = search.best().clone();
            let (count, base, without) = (items(&base), &base, &without);
            let starts = (at..count).step_by(chunk_size);
            let candidates = starts.map(|start| without(base, start, (start + chunk_size).min(count)));
            match search.try_candidates(candidates) {
                // The items after the removed chunk have shifted down.
                Some(index) => at += index * chunk_size,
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
