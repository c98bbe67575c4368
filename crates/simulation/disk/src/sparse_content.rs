//! Sparse file contents, in which pages that were never written are not stored.

use std::collections::BTreeMap;
use std::ops::Range;

/// The size of a page, in bytes.
pub const PAGE_SIZE: u64 = 4096;

type Page = Box<[u8; PAGE_SIZE as usize]>;

/// The contents of a sparse file. The file's length is not stored here. Bytes that were never written read as zeros.
#[derive(Default, Clone)]
pub struct SparseContent(BTreeMap<u64, Page>);

/// A run of bytes with its offset in the file.
pub type Extent = (u64, Vec<u8>);

/// Returns the numbers of the pages that the bytes `from..to` touch.
fn touched_pages(from: u64, to: u64) -> Range<u64> {
    from / PAGE_SIZE..to.div_ceil(PAGE_SIZE)
}

/// Returns the part of the bytes `from..to` that lies in `page`, relative to the start of the page.
fn part_in_page(page: u64, from: u64, to: u64) -> Range<usize> {
    let start = page * PAGE_SIZE;
    from.saturating_sub(start) as usize..(to - start).min(PAGE_SIZE) as usize
}

impl SparseContent {
    /// Returns the number of allocated pages.
    pub fn page_count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Appends the bytes in `from..to` to `out`.
    pub fn read(&self, from: u64, to: u64, out: &mut Vec<u8>) {
        for page in touched_pages(from, to) {
            let part = part_in_page(page, from, to);
            match self.0.get(&page) {
                Some(bytes) => out.extend_from_slice(&bytes[part]),
                None => out.resize(out.len() + part.len(), 0),
            }
        }
    }

    /// Writes `bytes` at `offset`.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) {
        let end = offset + bytes.len() as u64;
        let mut rest = bytes;
        for page in touched_pages(offset, end) {
            let part = part_in_page(page, offset, end);
            let (chunk, remainder) = rest.split_at(part.len());
            let stored = self.0.entry(page).or_insert_with(|| Box::new([0; PAGE_SIZE as usize]));
            stored[part].copy_from_slice(chunk);
            rest = remainder;
        }
    }

    /// Returns a copy of the allocated parts of `from..to`.
    pub fn extents(&self, from: u64, to: u64) -> Vec<Extent> {
        if from >= to {
            return Vec::new();
        }

        self.0
            .range(touched_pages(from, to))
            .map(|(page, bytes)| {
                let start = from.max(page * PAGE_SIZE);
                (start, bytes[part_in_page(*page, from, to)].to_vec())
            })
            .collect()
    }

    /// Zeroes `from..to` and frees the pages that it covers completely.
    pub fn clear(&mut self, from: u64, to: u64) {
        if from >= to {
            return;
        }

        let first_covered = from.div_ceil(PAGE_SIZE);
        let covered = first_covered..(to / PAGE_SIZE).max(first_covered);
        let freed: Vec<u64> = self.0.range(covered).map(|(page, _)| *page).collect();
        for page in freed {
            self.0.remove(&page);
        }

        for edge_page in [from / PAGE_SIZE, (to - 1) / PAGE_SIZE] {
            if let Some(bytes) = self.0.get_mut(&edge_page) {
                bytes[part_in_page(edge_page, from, to)].fill(0);
            }
        }
    }

    /// Returns the first offset at or after `from` that lies in an allocated page.
    pub fn next_data(&self, from: u64) -> Option<u64> {
        let (page, _) = self.0.range(from / PAGE_SIZE..).next()?;
        Some(from.max(page * PAGE_SIZE))
    }

    /// Returns the first offset at or after `from` that lies in no allocated page.
    pub fn next_hole(&self, from: u64) -> u64 {
        let mut hole = from / PAGE_SIZE;
        for (page, _) in self.0.range(hole..) {
            if *page != hole {
                break;
            }
            hole += 1;
        }
        from.max(hole * PAGE_SIZE)
    }
}
