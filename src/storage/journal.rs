//! A journal (write-ahead log): a sequence of records on a [`Disk`].
//!
//! The first sector is the header. It holds the format, and the generation, start and end of the journal. The header and each
//! record are a frame:
//!
//! | bytes | content |
//! |---|---|
//! | 4 | the magic number |
//! | 4 | the length of the payload, little-endian |
//! | 8 | the XXH3 hash of the payload, little-endian, with the generation as its seed |
//! | any | the payload |
//!
//! Because of the seed, data of an older journal is never mistaken for part of the current one. Compaction writes one record
//! that replaces all others elsewhere on the disk, as the next generation.
//!
//! A sync makes the records durable, and only then the header that names them. A disk writes one sector atomically, so
//! recovery never has to guess whether a bad record is torn or damaged (Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage", FAST 2018, section 3.3.3). It ignores everything beyond the end, and refuses to
//! open if anything before it is missing or invalid. The header has no second copy, because falling back to
//! an older one would lose synced data.
//!
//! After a failed sync, Linux keeps the pages readable but never writes them (Rebello et al., "Can Applications Recover
//! from fsync Failures?", USENIX ATC 2020). The process therefore writes nothing more, so that no header names such
//! records. The header itself may be such a page, so the next process writes it again.
//!
//! The journal does not repair damage. It cannot detect that a disk was erased entirely, or has ignored a whole sync.

use super::Disk;
use crate::encoding::{decode, encode_after};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The size of the header, in bytes. A disk writes one sector atomically.
const SECTOR_SIZE: u64 = 512;
/// The offset of the first journal. It is part of the format.
const JOURNAL_START: u64 = 2 * SECTOR_SIZE;
/// The first bytes of the header and of each record. They tell a damaged journal from foreign data.
const MAGIC: [u8; 4] = *b"\xa7JNL";
/// The size of a frame's magic number, length and checksum, in bytes.
const FRAME_HEADER_SIZE: usize = 16;
/// The generation that the checksum of the header covers. No record has it.
const HEADER_GENERATION: u64 = 0;
/// The number of read attempts after which data is considered corrupt. A faulty disk may return wrong data transiently.
const MAX_READ_ATTEMPTS: usize = 6;
/// The number of bytes by which the disk grows at a time.
const GROWTH_STEP: u64 = 64 << 10;
/// The multiple of its length after a compaction to which a journal may grow before the next.
const MAX_SPACE_AMPLIFICATION: u64 = 3;

/// An error from opening a journal.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk holds data in another format.
    #[error(
        "expected the storage of a schism node, found {found}; use an empty disk or one that this node has written"
    )]
    WrongFormat {
        /// A description of the data that was found.
        found: String,
    },
    /// Part of the journal is corrupt.
    #[error("{part} is corrupt; to restore the node from a peer, wipe its disk and add it to the cluster again")]
    Corrupt {
        /// A description of the corrupt part.
        part: String,
    },
    /// The disk cannot be read or written.
    #[error("cannot access the disk: {0}")]
    Disk(#[from] io::Error),
}

impl OpenError {
    /// Creates the error for a corrupt `part`.
    pub fn corrupt(part: impl Into<String>) -> OpenError {
        OpenError::Corrupt { part: part.into() }
    }
}

/// The format, generation and location of a journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Header {
    format: String,
    generation: u64,
    start: u64,
    /// The length of the record with which a compaction started this journal, or 0 in the first generation.
    compacted_length: u64,
    /// The offset after the last record.
    end: u64,
}

impl Header {
    /// Returns whether a journal could have written this header.
    fn is_valid(&self) -> bool {
        let has_valid_start = self.start >= JOURNAL_START && self.start.is_multiple_of(SECTOR_SIZE);
        let length = self.end.checked_sub(self.start);
        has_valid_start && length.is_some_and(|length| self.compacted_length <= length)
    }
}

/// One process's handle to the journal on a disk. Every method blocks.
pub struct Journal {
    disk: Box<dyn Disk>,
    /// The length of the disk, in bytes.
    length: u64,
    /// The header on the disk.
    synced: Header,
    /// The header that the next sync will write.
    written: Header,
    /// Whether a sync or a write of the header has failed. This process then cannot know what the disk holds.
    is_poisoned: bool,
    slack_bytes: u64,
}

impl Journal {
    /// Opens the journal on `disk`, or creates one if the disk is blank. Passes its synced records to `replay`, and returns it
    /// with the result. `format` names their encoding. `slack_bytes` of obsolete records are always tolerated without a compaction.
    ///
    /// # Errors
    /// Returns an error if the disk holds another format, is corrupt or fails, or if `replay` does. Corrupt and other data is left
    /// unchanged.
    pub fn open<R: DeserializeOwned, T>(
        mut disk: Box<dyn Disk>,
        format: &str,
        slack_bytes: u64,
        replay: impl FnOnce(Vec<R>) -> Result<T, OpenError>,
    ) -> Result<(Journal, T), OpenError> {
        let header = match read_header(&mut *disk)? {
            Some(header) => header,
            None => {
                check_blank(&mut *disk)?;
                create(&mut *disk, format)?
            }
        };
        if header.format != format {
            return Err(OpenError::WrongFormat {
                found: format!("`{}`", header.format),
            });
        }

        let mut journal = Journal {
            length: disk.length()?,
            disk,
            synced: header.clone(),
            written: header,
            is_poisoned: false,
            slack_bytes,
        };
        let replayed = replay(journal.read_records()?)?;

        // This process's responses will depend on the header that it has read. If the sync of that header failed, it is
        // only in the cache, and another sync alone would not write it.
        journal.write_header()?;
        Ok((journal, replayed))
    }

    fn read_records<R: DeserializeOwned>(&mut self) -> Result<Vec<R>, OpenError> {
        let range = self.synced.start..self.synced.end;
        let is_truncated = !range.is_empty() && self.length < range.end;
        if is_truncated {
            return Err(OpenError::corrupt(format!(
                "the journal, which ends at byte {},",
                self.length
            )));
        }

        let mut bytes = read_range(&mut *self.disk, range.clone())?;
        let mut records = Vec::new();
        let mut position = 0;
        // The number of times that the next record has been read.
        let mut read_attempts = 1;

        while position < bytes.len() {
            if let Some((record, length)) = decode_frame(self.synced.generation, &bytes[position..]) {
                records.push(record);
                position += length;
                read_attempts = 1;
                continue;
            }

            if read_attempts == MAX_READ_ATTEMPTS {
                let offset = range.start + position as u64;
                return Err(OpenError::corrupt(format!("the record at byte {offset}")));
            }

            // A faulty disk may have returned wrong data only this time.
            bytes = read_range(&mut *self.disk, range.clone())?;
            read_attempts += 1;
        }
        Ok(records)
    }

    /// Appends `record`, which is durable after [`Journal::sync`]. Until then, even a crash of the process discards it.
    ///
    /// # Errors
    /// Returns an error if the disk fails or is full. The record is then not part of the journal.
    pub fn append(&mut self, record: &impl Serialize) -> io::Result<()> {
        let bytes = encode_frame(self.written.generation, record)?;
        self.write_at(self.written.end, &bytes)?;
        self.written.end += bytes.len() as u64;
        Ok(())
    }

    /// Returns the generation of the journal, which starts at 1 and increases with each compaction.
    pub fn generation(&self) -> u64 {
        self.synced.generation
    }

    /// Returns whether the journal has grown enough to be worth a [compaction](Journal::compact).
    pub fn needs_compaction(&self) -> bool {
        let max_length = MAX_SPACE_AMPLIFICATION * self.written.compacted_length + self.slack_bytes;
        self.written.end - self.written.start > max_length
    }

    /// Replaces all records with `record`. The next call must be [`Journal::sync`], until which the old ones remain.
    ///
    /// # Errors
    /// Returns an error if the disk fails or is full. The journal is then unchanged.
    pub fn compact(&mut self, record: &impl Serialize) -> io::Result<()> {
        let generation = self.written.generation + 1;
        let bytes = encode_frame(generation, record)?;
        let length = bytes.len() as u64;

        // The current journal must stay intact until the header points to the new one, so write before or after it,
        // and share no sector with it.
        let fits_before = self.written.start - JOURNAL_START >= length;
        let start = if fits_before {
            JOURNAL_START
        } else {
            self.written.end.next_multiple_of(SECTOR_SIZE)
        };
        self.write_at(start, &bytes)?;

        self.written = Header {
            format: self.written.format.clone(),
            generation,
            start,
            compacted_length: length,
            end: start + length,
        };
        Ok(())
    }

    /// Makes all records durable.
    ///
    /// # Errors
    /// Returns an error if the disk fails. The new records may or may not be durable then, and all later calls fail.
    pub fn sync(&mut self) -> io::Result<()> {
        // The records must be durable before the header that names them.
        self.sync_records()?;
        self.write_header()
    }

    /// Writes a record, and grows the disk if necessary.
    fn write_at(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.check_not_poisoned()?;

        let end = at + bytes.len() as u64;
        let spares_synced_records = end <= self.synced.start || self.synced.end <= at;
        assert!(JOURNAL_START <= at);
        assert!(spares_synced_records);

        if end > self.length {
            // The new length becomes durable with the record, and so before a header that depends on it.
            let length = end.next_multiple_of(GROWTH_STEP);
            self.disk.grow(length)?;
            self.length = length;
        }
        self.disk.write(at, bytes)
    }

    fn sync_records(&mut self) -> io::Result<()> {
        self.check_not_poisoned()?;

        // If this sync fails, a later one would succeed without writing the records.
        self.is_poisoned = true;
        self.disk.sync()?;
        self.is_poisoned = false;
        Ok(())
    }

    /// Makes the next header durable. The records that it names must already be durable.
    fn write_header(&mut self) -> io::Result<()> {
        assert!(!self.is_poisoned);
        assert!(self.written.is_valid());

        let mut bytes = encode_frame(HEADER_GENERATION, &self.written)?;
        assert!(bytes.len() as u64 <= SECTOR_SIZE, "use a shorter name for the format");
        bytes.resize(SECTOR_SIZE as usize, 0);

        // If the write or the sync fails, the disk may hold either header.
        self.is_poisoned = true;
        self.disk.write(0, &bytes)?;
        self.disk.sync()?;
        self.is_poisoned = false;

        self.synced.clone_from(&self.written);
        Ok(())
    }

    fn check_not_poisoned(&self) -> io::Result<()> {
        if self.is_poisoned {
            return Err(io::Error::other(
                "the disk failed during an earlier sync; open the journal again",
            ));
        }
        Ok(())
    }
}

/// Makes room for a journal on a blank disk, and returns its first header. An interruption leaves the disk blank.
fn create(disk: &mut dyn Disk, format: &str) -> Result<Header, OpenError> {
    if disk.length()? < GROWTH_STEP {
        disk.grow(GROWTH_STEP)?;
    }

    Ok(Header {
        format: format.to_owned(),
        generation: 1,
        start: JOURNAL_START,
        compacted_length: 0,
        end: JOURNAL_START,
    })
}

/// Returns the header, or `None` if several reads find no valid one.
fn read_header(disk: &mut dyn Disk) -> io::Result<Option<Header>> {
    if disk.length()? < SECTOR_SIZE {
        return Ok(None);
    }

    for _ in 0..MAX_READ_ATTEMPTS {
        let bytes = read_range(disk, 0..SECTOR_SIZE)?;
        if let Some((header, _)) = decode_frame::<Header>(HEADER_GENERATION, &bytes) {
            return Ok(header.is_valid().then_some(header));
        }
    }
    Ok(None)
}

/// Returns an error if a disk without a valid header has data in each of several reads.
fn check_blank(disk: &mut dyn Disk) -> Result<(), OpenError> {
    let length = disk.length()?;
    let mut bytes = Vec::new();
    for _ in 0..MAX_READ_ATTEMPTS {
        bytes = read_range(disk, 0..length)?;
        if is_blank(&bytes) {
            return Ok(());
        }
    }

    // Even after compactions, some record starts at the offset of the first journal.
    let first_record = bytes.get(JOURNAL_START as usize..).unwrap_or_default();
    if resembles_frame(&bytes) || resembles_frame(first_record) {
        return Err(OpenError::corrupt("the header of the journal"));
    }

    let start: Vec<u8> = bytes.into_iter().skip_while(|byte| *byte == 0).take(20).collect();
    Err(OpenError::WrongFormat {
        found: format!("data that starts with {:?}", String::from_utf8_lossy(&start)),
    })
}

/// Returns `true` if `bytes` starts with the magic number, which may be truncated or have one flipped bit.
fn resembles_frame(bytes: &[u8]) -> bool {
    let pairs = bytes.iter().zip(MAGIC);
    let flipped_bits: u32 = pairs.map(|(found, expected)| (found ^ expected).count_ones()).sum();
    !bytes.is_empty() && flipped_bits <= 1
}

fn read_range(disk: &mut dyn Disk, range: Range<u64>) -> io::Result<Vec<u8>> {
    // The range of an empty journal may lie beyond the end of the disk.
    if range.is_empty() {
        return Ok(Vec::new());
    }

    let length = usize::try_from(range.end - range.start).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    disk.read(range.start, &mut bytes)?;
    Ok(bytes)
}

fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Encodes `content` as a frame: magic number, length, checksum and payload.
fn encode_frame(generation: u64, content: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut bytes = encode_after(&[0; FRAME_HEADER_SIZE], content);

    let length = u32::try_from(bytes.len() - FRAME_HEADER_SIZE).map_err(io::Error::other)?;
    let checksum = xxh3_64_with_seed(&bytes[FRAME_HEADER_SIZE..], generation);
    bytes[..4].copy_from_slice(&MAGIC);
    bytes[4..8].copy_from_slice(&length.to_le_bytes());
    bytes[8..FRAME_HEADER_SIZE].copy_from_slice(&checksum.to_le_bytes());
    Ok(bytes)
}

/// Decodes the frame at the start of `bytes`. Returns its content and total length, or `None` if it is invalid.
fn decode_frame<T: DeserializeOwned>(generation: u64, bytes: &[u8]) -> Option<(T, usize)> {
    let rest = bytes.strip_prefix(&MAGIC)?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (checksum, rest) = rest.split_first_chunk::<8>()?;
    let length = u32::from_le_bytes(*length) as usize;
    let content = rest.get(..length)?;

    let is_intact = length > 0 && xxh3_64_with_seed(content, generation) == u64::from_le_bytes(*checksum);
    if !is_intact {
        return None;
    }

    Some((decode(content)?, FRAME_HEADER_SIZE + length))
}

#[cfg(test)]
mod tests;
