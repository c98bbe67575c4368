//! A row store on a block device, backed by a journal (write-ahead log).
//!
//! The first sector of the device is the header. It holds the format, the generation and start of the journal, and the
//! offset up to which the journal is synced. Each record holds an atomic batch of row changes. A record's checksum also
//! covers the generation, so data from an older journal is never mistaken for part of the current one. When the journal
//! is much larger than the live data, it is compacted. Compaction writes the live rows elsewhere on the device, and
//! then updates the header to point to them.
//!
//! A sync makes the records durable, and only then the header that names them. A disk writes one sector atomically, so
//! recovery never has to guess whether a bad record is torn or damaged (Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage", FAST 2018, section 3.3.3). It ignores everything beyond the synced offset, and refuses to
//! open if anything before that offset is missing or invalid. The header has no second copy, because falling back to
//! an older one would lose synced data.
//!
//! After a failed sync, Linux keeps the pages readable but never writes them (Rebello et al., "Can Applications Recover
//! from fsync Failures?", USENIX ATC 2020). The process therefore writes nothing more, so that no header names such
//! records. The header itself may be such a page, so the next process writes it again.
//!
//! The journal does not repair damage. It cannot detect that a device was erased entirely, or has ignored a whole sync.

use schism_sim::disk::block_device::BlockDevice;
use schism_sim::host::lock;
use schism_trace::{postcard_encoding, rng};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Mutex;

/// The size of the header, in bytes. A disk writes one sector atomically.
const SECTOR_SIZE: u64 = 512;
/// The offset of the first journal. It does not adjoin the header, so that a compaction to this offset is a seek, at
/// which a simulated power loss can aim.
const JOURNAL_START: u64 = 2 * SECTOR_SIZE;
/// The first bytes of the header and of each record. They tell a damaged journal from foreign data.
const MAGIC: [u8; 4] = *b"\xa7JNL";
/// The size of a frame's magic number, length and checksum, in bytes.
const FRAME_HEADER_SIZE: usize = 16;
/// The generation that the checksum of the header covers. No record has it.
const HEADER_GENERATION: u64 = 0;
/// The number of read attempts after which data is considered corrupt. A faulty disk may return wrong data transiently.
const MAX_READ_ATTEMPTS: usize = 6;
/// The number of bytes by which the device grows at a time.
const GROWTH_STEP: u64 = 64 << 10;
/// The multiple of its live data to which a journal may grow before it is compacted.
const MAX_SPACE_AMPLIFICATION: u64 = 5;
/// The number of obsolete bytes that [`Database::open`] always tolerates without compaction.
pub const DEFAULT_SLACK_BYTES: u32 = 32 << 10;

/// An error from opening a database.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseOpenError {
    /// The device holds data in another format.
    #[error(
        "expected the storage of a schism node, found {found}; use an empty disk or one that this node has written"
    )]
    WrongFormat {
        /// A description of the data that was found.
        found: String,
    },
    /// Part of the database is corrupt.
    #[error("{part} is corrupt; to restore the node from a peer, wipe its disk and add it to the cluster again")]
    Corrupt {
        /// A description of the corrupt part.
        part: String,
    },
    /// The device cannot be read or written.
    #[error("cannot access the disk: {0}")]
    Device(#[from] io::Error),
}

/// A change to the rows of a database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RowChange {
    /// Sets the value of a row.
    Set {
        /// The encoded row key.
        #[serde(with = "serde_bytes")]
        row: Vec<u8>,
        /// The encoded value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// Removes an inclusive range of rows.
    Remove {
        /// The first encoded key of the range.
        #[serde(with = "serde_bytes")]
        first: Vec<u8>,
        /// The last encoded key of the range.
        #[serde(with = "serde_bytes")]
        last: Vec<u8>,
    },
    /// Removes all rows.
    Clear,
}

/// A map from encoded row keys to encoded values.
pub type RowMap = BTreeMap<Vec<u8>, Vec<u8>>;

/// The format, generation and location of a journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct JournalHeader {
    format: String,
    generation: u64,
    start: u64,
    /// The length of the record with which a compaction started this journal, or 0 in the first generation.
    compacted_length: u64,
    /// The offset up to which the journal is durable.
    synced: u64,
}

/// One process's handle to a journaled row store on a block device.
pub struct Database {
    state: Mutex<Journal>,
}

struct Journal {
    device: Box<dyn BlockDevice>,
    /// The length of the device, in bytes.
    length: u64,
    header: JournalHeader,
    /// The offset of the next record.
    end: u64,
    /// Whether a sync or a write of the header has failed. This process then cannot know what the disk holds.
    is_poisoned: bool,
    rows: RowMap,
    /// The number of obsolete bytes that is always tolerated without compaction.
    slack_bytes: u32,
}

impl Database {
    /// Opens the database on `device`, or creates one if the device is blank. `format` identifies the row format.
    ///
    /// # Errors
    /// Returns an error if the device holds another format, is corrupt or cannot be accessed. Data in another format is
    /// never overwritten.
    pub fn open(device: impl BlockDevice, format: &str) -> Result<Database, DatabaseOpenError> {
        Database::open_with_slack(device, format, DEFAULT_SLACK_BYTES)
    }

    /// Opens a database like [`Database::open`], but always tolerates `slack_bytes` of obsolete data without
    /// compaction.
    ///
    /// # Errors
    /// Returns the same errors as [`Database::open`].
    pub fn open_with_slack(
        device: impl BlockDevice,
        format: &str,
        slack_bytes: u32,
    ) -> Result<Database, DatabaseOpenError> {
        let Some(header) = read_header(&device)? else {
            check_blank(&device)?;
            return Database::create(Box::new(device), format, slack_bytes);
        };
        if header.format != format {
            return Err(DatabaseOpenError::WrongFormat {
                found: format!("`{}`", header.format),
            });
        }

        let mut state = Journal::new(Box::new(device), header, slack_bytes)?;
        state.recover()?;
        Ok(Database {
            state: Mutex::new(state),
        })
    }

    /// Creates a database on a blank device. An interruption leaves the device blank, or with a complete header.
    fn create(device: Box<dyn BlockDevice>, format: &str, slack_bytes: u32) -> Result<Database, DatabaseOpenError> {
        device.set_len(GROWTH_STEP)?;
        let header = JournalHeader {
            format: format.to_owned(),
            generation: 1,
            start: JOURNAL_START,
            compacted_length: 0,
            synced: JOURNAL_START,
        };

        let mut state = Journal::new(device, header.clone(), slack_bytes)?;
        state.write_header(header)?;
        Ok(Database {
            state: Mutex::new(state),
        })
    }

    /// Also applies the complete records that the previous process wrote but did not sync, as a file system would keep
    /// them, and makes them durable. Must be called before the first write.
    ///
    /// # Errors
    /// Returns an error if the disk fails or is full.
    pub fn recover_unsynced_writes(&self) -> io::Result<()> {
        lock(&self.state).recover_unsynced_writes()
    }

    /// Calls `read` with the current rows and returns its result.
    pub fn read<R>(&self, read: impl FnOnce(&RowMap) -> R) -> R {
        read(&lock(&self.state).rows)
    }

    /// Applies `changes` atomically. They are durable after [`Database::sync`]. Until then, even a process crash
    /// may discard them.
    ///
    /// # Errors
    /// Returns an error if the disk fails or is full. In that case no change is applied.
    pub fn write(&self, changes: Vec<RowChange>) -> io::Result<()> {
        lock(&self.state).write(changes)
    }

    /// Returns the generation of the journal, which starts at 1 and increases with each compaction.
    pub fn generation(&self) -> u64 {
        lock(&self.state).header.generation
    }

    /// Returns `true` if this process can still access the device.
    pub fn is_usable(&self) -> bool {
        lock(&self.state).device.len().is_ok()
    }

    /// Makes all previous writes durable.
    ///
    /// # Errors
    /// Returns an error if the disk fails. In that case any previous write may or may not be durable, and all later
    /// writes and syncs fail until the database is opened again.
    pub fn sync(&self) -> io::Result<()> {
        lock(&self.state).sync()
    }
}

impl Journal {
    fn new(device: Box<dyn BlockDevice>, header: JournalHeader, slack_bytes: u32) -> io::Result<Journal> {
        let length = device.len()?;
        let start = header.start;
        Ok(Journal {
            device,
            length,
            header,
            end: start,
            is_poisoned: false,
            rows: RowMap::new(),
            slack_bytes,
        })
    }

    /// Loads the synced records, and makes sure that they stay part of the journal.
    fn recover(&mut self) -> Result<(), DatabaseOpenError> {
        self.replay()?;
        assert_eq!(self.end, self.header.synced);

        // This process's responses will depend on the header that it has read. If the sync of that header failed, it
        // is only in the cache, and another sync alone would not write it.
        self.write_header(self.header.clone())?;
        Ok(())
    }

    fn recover_unsynced_writes(&mut self) -> io::Result<()> {
        assert_eq!(self.end, self.header.synced);
        let mut tail = read_range(&*self.device, self.end..self.length.max(self.end))?;
        let Some(last_data) = tail.iter().rposition(|byte| *byte != 0) else {
            return Ok(());
        };

        let mut valid_length = 0;
        while let Some((changes, length)) = decode_frame(self.header.generation, &tail[valid_length..]) {
            apply_changes(&mut self.rows, changes);
            valid_length += length;
        }

        // An intact record behind a torn one must never follow a new record. The valid ones are written again, because
        // their sync may have failed.
        tail.truncate(valid_length.max(last_data + 1));
        tail[valid_length..].fill(0);
        self.write_at(self.end, &tail)?;
        self.end += valid_length as u64;
        self.sync()
    }

    /// Applies all synced records, and moves the end of the journal past them.
    fn replay(&mut self) -> Result<(), DatabaseOpenError> {
        let has_records = self.header.start < self.header.synced;
        let is_truncated = has_records && self.length < self.header.synced;
        if is_truncated {
            return Err(DatabaseOpenError::Corrupt {
                part: format!("the journal, which ends at byte {},", self.length),
            });
        }

        let synced_range = self.header.start..self.header.synced;
        let mut bytes = read_range(&*self.device, synced_range.clone())?;
        // The number of times that the next record has been read.
        let mut read_attempts = 1;

        while self.end < synced_range.end {
            let rest = &bytes[(self.end - synced_range.start) as usize..];
            if let Some((changes, length)) = decode_frame(self.header.generation, rest) {
                apply_changes(&mut self.rows, changes);
                self.end += length as u64;
                read_attempts = 1;
                continue;
            }

            if read_attempts == MAX_READ_ATTEMPTS {
                return Err(DatabaseOpenError::Corrupt {
                    part: format!("the record at byte {}", self.end),
                });
            }

            // A faulty disk may have returned wrong data only this time.
            bytes = read_range(&*self.device, synced_range.clone())?;
            read_attempts += 1;
        }
        Ok(())
    }

    fn write(&mut self, changes: Vec<RowChange>) -> io::Result<()> {
        let mut bytes = encode_frame(self.header.generation, &changes)?;

        match self.write_at(self.end, &bytes) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                // Compaction frees space. It also starts a generation, so the record must be encoded again.
                self.compact()?;
                bytes = encode_frame(self.header.generation, &changes)?;
                self.write_at(self.end, &bytes)?;
            }
            result => result?,
        }

        self.end += bytes.len() as u64;
        apply_changes(&mut self.rows, changes);
        Ok(())
    }

    /// Writes a record, and grows the device if necessary.
    fn write_at(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.check_not_poisoned()?;

        let end = at + bytes.len() as u64;
        let spares_synced_records = end <= self.header.start || self.end <= at;
        assert!(JOURNAL_START <= at);
        assert!(spares_synced_records);

        if end > self.length {
            // The new length becomes durable with the record, and so before a header that depends on it.
            let length = end.next_multiple_of(GROWTH_STEP);
            self.device.set_len(length)?;
            self.length = length;
        }
        self.device.write(at, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.needs_compaction() {
            match self.compact() {
                // Without room for a new journal, the current one can still be synced.
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
                // A successful compaction has made all rows durable.
                result => return result,
            }
        }

        // The records must be durable before the header that names them.
        self.sync_records()?;
        self.write_header(JournalHeader {
            synced: self.end,
            ..self.header.clone()
        })
    }

    fn needs_compaction(&self) -> bool {
        let max_length = MAX_SPACE_AMPLIFICATION * self.header.compacted_length + u64::from(self.slack_bytes);
        self.end - self.header.start > max_length
    }

    /// Compacts the journal by writing the live rows to a new one.
    fn compact(&mut self) -> io::Result<()> {
        let generation = self.header.generation + 1;
        let set = |(row, value): (&Vec<u8>, &Vec<u8>)| RowChange::Set {
            row: row.clone(),
            value: value.clone(),
        };
        let changes: Vec<RowChange> = self.rows.iter().map(set).collect();
        let bytes = encode_frame(generation, &changes)?;
        let length = bytes.len() as u64;

        // The current journal must stay intact until the header points to the new one, so write before or after it,
        // and share no sector with it.
        let fits_before = self.header.start - JOURNAL_START >= length;
        let start = if fits_before {
            JOURNAL_START
        } else {
            self.end.next_multiple_of(SECTOR_SIZE)
        };
        self.write_at(start, &bytes)?;
        // The rows must be durable before the header that points to them.
        self.sync_records()?;

        self.write_header(JournalHeader {
            format: self.header.format.clone(),
            generation,
            start,
            compacted_length: length,
            synced: start + length,
        })?;
        self.end = self.header.synced;
        Ok(())
    }

    fn sync_records(&mut self) -> io::Result<()> {
        self.check_not_poisoned()?;

        // If this sync fails, a later one would succeed without writing the records.
        self.is_poisoned = true;
        self.device.sync_data()?;
        self.is_poisoned = false;
        Ok(())
    }

    /// Makes `header` durable. The records that it names must already be durable.
    fn write_header(&mut self, header: JournalHeader) -> io::Result<()> {
        assert!(!self.is_poisoned);
        assert!(header.start.is_multiple_of(SECTOR_SIZE));
        assert!(header.start <= header.synced);

        let mut bytes = encode_frame(HEADER_GENERATION, &header)?;
        assert!(bytes.len() as u64 <= SECTOR_SIZE, "use a shorter name for the format");
        bytes.resize(SECTOR_SIZE as usize, 0);

        // If the write or the sync fails, the disk may hold either header.
        self.is_poisoned = true;
        self.device.write(0, &bytes)?;
        self.device.sync_data()?;
        self.is_poisoned = false;

        self.header = header;
        Ok(())
    }

    fn check_not_poisoned(&self) -> io::Result<()> {
        if self.is_poisoned {
            return Err(io::Error::other(
                "the disk failed during an earlier sync; open the database again",
            ));
        }
        Ok(())
    }
}

/// Returns the header, or `None` if several reads find no valid one.
fn read_header(device: &dyn BlockDevice) -> io::Result<Option<JournalHeader>> {
    if device.len()? < SECTOR_SIZE {
        return Ok(None);
    }

    for _ in 0..MAX_READ_ATTEMPTS {
        let bytes = read_range(device, 0..SECTOR_SIZE)?;
        if let Some((header, _)) = decode_frame(HEADER_GENERATION, &bytes) {
            return Ok(Some(header));
        }
    }
    Ok(None)
}

/// Returns an error if a device without a valid header has data in each of several reads.
fn check_blank(device: &dyn BlockDevice) -> Result<(), DatabaseOpenError> {
    let mut bytes = Vec::new();
    for _ in 0..MAX_READ_ATTEMPTS {
        bytes = read_range(device, 0..device.len()?)?;
        if is_blank(&bytes) {
            return Ok(());
        }
    }

    // Even after compactions, some record starts at the offset of the first journal.
    let first_record = bytes.get(JOURNAL_START as usize..).unwrap_or_default();
    if resembles_frame(&bytes) || resembles_frame(first_record) {
        return Err(DatabaseOpenError::Corrupt {
            part: "the header of the journal".to_owned(),
        });
    }

    let start: Vec<u8> = bytes.into_iter().skip_while(|byte| *byte == 0).take(20).collect();
    Err(DatabaseOpenError::WrongFormat {
        found: format!("data that starts with {:?}", String::from_utf8_lossy(&start)),
    })
}

/// Returns `true` if `bytes` starts with the magic number, which may be truncated or have one flipped bit.
fn resembles_frame(bytes: &[u8]) -> bool {
    let pairs = bytes.iter().zip(MAGIC);
    let flipped_bits: u32 = pairs.map(|(found, expected)| (found ^ expected).count_ones()).sum();
    !bytes.is_empty() && flipped_bits <= 1
}

fn apply_changes(rows: &mut RowMap, changes: Vec<RowChange>) {
    for change in changes {
        match change {
            RowChange::Set { row, value } => {
                rows.insert(row, value);
            }
            // The iterator removes only the rows that it has returned.
            RowChange::Remove { first, last } => for _removed in rows.extract_if(first..=last, |_, _| true) {},
            RowChange::Clear => rows.clear(),
        }
    }
}

fn read_range(device: &dyn BlockDevice, range: Range<u64>) -> io::Result<Vec<u8>> {
    // The range of an empty journal may lie beyond the end of the device.
    if range.is_empty() {
        return Ok(Vec::new());
    }

    let length = usize::try_from(range.end - range.start).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    device.read(range.start, &mut bytes)?;
    Ok(bytes)
}

fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Encodes `content` as a frame: magic number, length, checksum and payload.
fn encode_frame(generation: u64, content: &impl Serialize) -> io::Result<Vec<u8>> {
    // Most frames fit in a sector.
    let mut bytes = Vec::with_capacity(SECTOR_SIZE as usize);
    bytes.resize(FRAME_HEADER_SIZE, 0);
    bytes = postcard_encoding::append(content, bytes);

    let length = u32::try_from(bytes.len() - FRAME_HEADER_SIZE).map_err(io::Error::other)?;
    let checksum = rng::hash_bytes(generation, &bytes[FRAME_HEADER_SIZE..]);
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

    let is_intact = length > 0 && rng::hash_bytes(generation, content) == u64::from_le_bytes(*checksum);
    if !is_intact {
        return None;
    }

    let content = postcard::from_bytes(content).ok()?;
    Some((content, FRAME_HEADER_SIZE + length))
}

#[cfg(test)]
mod tests;
