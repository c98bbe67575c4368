//! Sparse file contents, in which pages that were never written are not stored.

use std::collections::BTreeMap;

/// The size of a page, in bytes.
pub const PAGE_SIZE: u64 = 4096;

type Page = Box<[u8; PAGE_SIZE as usize]>;

/// The contents of a sparse file. The file's length is not stored here. Bytes that were never written read as zeros.
#[derive(Default, Clone)]
pub struct SparseContent(BTreeMap<u64, Page>);

/// A run of bytes with its offset in the file.
pub type Extent = (u64, Vec<u8>);

/// Splits a byte range into (page number, start offset, end offset) for each page that it touches.
fn page_ranges(from: u64, to: u64) -> impl Iterator<Item = (u64, usize, usize)> {
    (from / PAGE_SIZE..to.div_ceil(PAGE_SIZE)).map(move |page| {
        let start = page * PAGE_SIZE;
        (
            page,
            from.saturating_sub(start) as usize,
            (to - start).min(PAGE_SIZE) as usize,
        )
    })
}

impl SparseContent {
    /// Returns the number of allocated pages.
    pub fn page_count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Appends the bytes in `from..to` to `out`.
    pub fn read(&self, from: u64, to: u64, out: &mut Vec<u8>) {
        for (page, start, end) in page_ranges(from, to) {
            match self.0.get(&page) {
                Some(bytes) => out.extend_from_slice(&bytes[start..end]),
                None => out.resize(out.len() + end - start, 0),
            }
        }
    }

    /// Writes `bytes` at `offset`.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) {
        let mut rest = bytes;
        for (page, start, end) in page_ranges(offset, offset + bytes.len() as u64) {
            let (chunk, remainder) = rest.split_at(end - start);
            self.0.entry(page).or_insert_with(|| Box::new([0; PAGE_SIZE as usize]))[start..end].copy_from_slice(chunk);
            rest = remainder;
        }
    }

    /// Returns a copy of the allocated parts of `from..to`.
    pub fn extents(&self, from: u64, to: u64) -> Vec<Extent> {
        if from >= to {
            return Vec::new();
        }
        let pages = self.0.range(from / PAGE_SIZE..to.div_ceil(PAGE_SIZE));
        pages
            .map(|(page, bytes)| {
                let (start, end) = (from.max(page * PAGE_SIZE), to.min((page + 1) * PAGE_SIZE));
                (
                    start,
                    bytes[(start - page * PAGE_SIZE) as usize..(end - page * PAGE_SIZE) as usize].to_vec(),
                )
            })
            .collect()
    }

    /// Zeroes `from..to` and frees the pages that it covers completely.
    pub fn clear(&mut self, from: u64, to: u64) {
        if from >= to {
            return;
        }
        let inner = from.div_ceil(PAGE_SIZE)..(to / PAGE_SIZE).max(from.div_ceil(PAGE_SIZE));
        let freed: Vec<u64> = self.0.range(inner).map(|(page, _)| *page).collect();
        freed.iter().for_each(|page| drop(self.0.remove(page)));
        for transition in [from / PAGE_SIZE, (to - 1) / PAGE_SIZE] {
            if let Some(bytes) = self.0.get_mut(&transition) {
                let (start, end) = (from.max(transition * PAGE_SIZE), to.min((transition + 1) * PAGE_SIZE));
                bytes[(start - transition * PAGE_SIZE) as usize..(end - transition * PAGE_SIZE) as usize].fill(0);
            }
        }
    }

    /// If `data` is `true`, returns the first offset in `from..end` that lies in an allocated page. Otherwise, returns
    /// the first offset that lies in a hole.
    pub fn seek_data_or_hole(&self, from: u64, end: u64, data: bool) -> Option<u64> {
        let first = from / PAGE_SIZE;
        let found = match data {
            true => self.0.range(first..).next().map(|(page, _)| *page),
            false => {
                let run = self
                    .0
                    .range(first..)
                    .zip(first..)
                    .take_while(|((page, _), next)| *page == next)
                    .count();
                Some(first + run as u64)
            }
        };
        found.map(|page| from.max(page * PAGE_SIZE)).filter(|at| *at < end)
    }
}
