//! A row store on a block device, backed by a journal (write-ahead log).
//!
//! The device starts with two headers, each in its own sector, followed by records. The header with the higher
//! generation number is the current one, and identifies the format and the start of the journal. Each record holds an
//! atomic batch of row changes. A record's checksum also covers the generation, so data from an older journal is never
//! mistaken for part of the current one. When the journal is much larger than the live data, it is compacted.
//! Compaction writes the live rows elsewhere on the device, and then updates the other header to point to them.
//!
//! The journal ends at the first incomplete record. After a power loss, this is at the end of the synced data or a few
//! complete records later. If a synced record is incomplete, the device has lost data and the node must not start. To
//! detect this, each record and header stores the offset up to which the journal was durable at the time of writing.
//! Data was lost if a stored offset lies beyond the incomplete record.
//!
//! Damage to the very last record would look like a torn write (Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage", FAST 2018, section 3.3.3). A sync therefore ends with a second, empty *commit record*, whose
//! loss does no harm.
//!
//! The device grows in fixed steps, and its last sector always stays blank. If it has another length, or data in that
//! sector, it was truncated.

use schism_sim::disk::block_device::BlockDevice;
use schism_sim::host::lock;
use schism_trace::{postcard_encoding, rng};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

/// The size of a header slot, in bytes. A disk writes one sector atomically.
const SECTOR_SIZE: u64 = 512;
/// The offset of the first journal.
const JOURNAL_START: u64 = 2 * SECTOR_SIZE;
/// The size of a record's length and checksum prefix, in bytes.
const FRAME_HEADER_SIZE: usize = 12;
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
    /// The offset up to which the journal was durable when the header was written.
    synced: u64,
}

#[derive(Serialize, Deserialize)]
struct JournalRecord {
    /// The offset up to which the journal was durable when the record was written.
    synced: u64,
    changes: Vec<RowChange>,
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
    /// The offset up to which the journal is durable.
    synced: u64,
    /// Whether a compaction failed while writing its header. Either journal may then be current, so no offset is safe
    /// for the next record.
    is_poisoned: bool,
    rows: RowMap,
    /// The number of obsolete bytes that is always tolerated without compaction.
    slack_bytes: u32,
}

/// The state of the device after the last complete record of a journal.
struct JournalTail {
    /// The bytes from there to the end of the device.
    bytes: Vec<u8>,
    /// Whether that record has changes, so that no commit record follows them.
    lacks_commit_record: bool,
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
        let Some(header) = read_current_header(&device)? else {
            return Database::create(Box::new(device), format, slack_bytes);
        };
        if header.format != format {
            return Err(DatabaseOpenError::WrongFormat {
                found: format!("`{}`", header.format),
            });
        }
        check_length(&device)?;

        let mut state = Journal::new(Box::new(device), header, slack_bytes)?;
        state.recover()?;
        Ok(Database {
            state: Mutex::new(state),
        })
    }

    /// Creates a database on a device that has no header.
    fn create(device: Box<dyn BlockDevice>, format: &str, slack_bytes: u32) -> Result<Database, DatabaseOpenError> {
        check_blank(&*device)?;
        check_length(&*device)?;

        device.set_len(GROWTH_STEP)?;
        let header = JournalHeader {
            format: format.to_owned(),
            generation: 1,
            start: JOURNAL_START,
            synced: JOURNAL_START,
        };
        write_header(&*device, &header)?;
        Ok(Database {
            state: Mutex::new(Journal::new(device, header, slack_bytes)?),
        })
    }

    /// Calls `read` with the current rows and returns its result.
    pub fn read<R>(&self, read: impl FnOnce(&RowMap) -> R) -> R {
        read(&lock(&self.state).rows)
    }

    /// Applies `changes` atomically. They are durable after [`Database::sync`].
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
    /// Returns an error if the disk fails. In that case any previous write may or may not be durable.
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
            synced: start,
            is_poisoned: false,
            rows: RowMap::new(),
            slack_bytes,
        })
    }

    /// Replays the journal, checks that no synced data is missing, and prepares its end for new records.
    fn recover(&mut self) -> Result<(), DatabaseOpenError> {
        let tail = self.replay()?;
        self.synced = self.end;

        // The header and any later record state how far the journal was durable. It must not end before that offset.
        let has_lost_synced_data = self.end < self.header.synced || self.has_record_of_later_sync(&tail.bytes);
        if has_lost_synced_data {
            return Err(DatabaseOpenError::Corrupt {
                part: format!("the record at byte {}", self.end),
            });
        }

        let torn_length = filled_length(&tail.bytes);
        if torn_length > 0 {
            // Erase the torn write so that its remains are not found after future records.
            self.device.write(self.end, &vec![0; torn_length])?;
        }

        // A crashed process may have left unsynced records. Sync them, because this process's responses will depend on
        // them.
        self.device.sync_data()?;
        if tail.lacks_commit_record {
            self.write_commit_record()?;
        }
        Ok(())
    }

    /// Applies all complete records, and moves the end of the journal past them.
    fn replay(&mut self) -> io::Result<JournalTail> {
        let generation = self.header.generation;
        let mut bytes = read_to_end(&*self.device, self.end)?;
        let mut replayed_length = 0;
        // The number of times that the next record has been read.
        let mut read_attempts = 1;
        let mut lacks_commit_record = false;

        loop {
            let rest = &bytes[replayed_length..];
            if let Some((JournalRecord { changes, .. }, length)) = decode_frame(generation, rest) {
                // A commit record is one without changes.
                lacks_commit_record = !changes.is_empty();
                apply_changes(&mut self.rows, changes);
                replayed_length += length;
                read_attempts = 1;
                continue;
            }

            let is_end_of_journal = read_attempts == MAX_READ_ATTEMPTS || is_blank(rest);
            if is_end_of_journal {
                break;
            }

            // A faulty disk may have returned wrong data only this time.
            bytes = read_to_end(&*self.device, self.end)?;
            read_attempts += 1;
        }

        self.end += replayed_length as u64;
        bytes.drain(..replayed_length);
        Ok(JournalTail {
            bytes,
            lacks_commit_record,
        })
    }

    /// Returns `true` if `tail` has an intact record that was written when the journal was durable beyond its present end.
    fn has_record_of_later_sync(&self, tail: &[u8]) -> bool {
        // Check a candidate record's sync offset before its checksum. The checksum can be expensive, because its cost
        // depends on the record's unverified length field.
        let claims_later_sync = |at: &usize| {
            // A record cannot have been written when the journal was durable beyond the record's own offset.
            let record_offset = self.end + *at as u64;
            peek_synced_offset(&tail[*at..]).is_some_and(|synced| self.end < synced && synced <= record_offset)
        };

        // The length of the damaged record at the start is unreliable, so the next one may begin at any byte.
        (1..filled_length(tail))
            .filter(claims_later_sync)
            .any(|at| decode_frame::<JournalRecord>(self.header.generation, &tail[at..]).is_some())
    }

    fn write(&mut self, changes: Vec<RowChange>) -> io::Result<()> {
        let mut record = JournalRecord {
            synced: self.synced,
            changes,
        };
        let mut bytes = encode_frame(self.header.generation, &record)?;

        match self.write_at(self.end, &bytes) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                // Compaction frees space. It also starts a generation, so the record must be encoded again.
                self.compact()?;
                record.synced = self.synced;
                bytes = encode_frame(self.header.generation, &record)?;
                self.write_at(self.end, &bytes)?;
            }
            result => result?,
        }

        self.end += bytes.len() as u64;
        apply_changes(&mut self.rows, record.changes);
        Ok(())
    }

    fn write_at(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        if self.is_poisoned {
            return Err(io::Error::other(
                "cannot write: the disk failed during an earlier journal compaction",
            ));
        }

        let required_length = at + bytes.len() as u64 + SECTOR_SIZE;
        if required_length > self.length {
            let length = required_length.next_multiple_of(GROWTH_STEP);
            self.device.set_len(length)?;
            // If a power loss kept the data but not the new length, the device would seem to be truncated.
            self.device.sync_data()?;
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

        self.sync_device()?;
        self.write_commit_record()
    }

    fn needs_compaction(&self) -> bool {
        let compacted_length = self.header.synced - self.header.start;
        let max_length = MAX_SPACE_AMPLIFICATION * compacted_length + u64::from(self.slack_bytes);
        self.end - self.header.start > max_length
    }

    /// Makes it durable that all earlier records have been synced.
    fn write_commit_record(&mut self) -> io::Result<()> {
        self.write(Vec::new())?;
        self.sync_device()
    }

    fn sync_device(&mut self) -> io::Result<()> {
        self.device.sync_data()?;
        self.synced = self.end;
        Ok(())
    }

    /// Compacts the journal by writing the live rows to a new one.
    fn compact(&mut self) -> io::Result<()> {
        let generation = self.header.generation + 1;
        let set = |(row, value): (&Vec<u8>, &Vec<u8>)| RowChange::Set {
            row: row.clone(),
            value: value.clone(),
        };
        let changes = self.rows.iter().map(set).collect();
        let bytes = encode_frame(generation, &JournalRecord { synced: 0, changes })?;
        let length = bytes.len() as u64;

        // The current journal must stay intact until the header points to the new one, so write before or after it.
        let fits_before = self.header.start - JOURNAL_START >= length;
        let start = if fits_before { JOURNAL_START } else { self.end };
        self.write_at(start, &bytes)?;
        // The rows must be durable before the header that points to them.
        self.device.sync_data()?;

        let header = JournalHeader {
            format: self.header.format.clone(),
            generation,
            start,
            synced: start + length,
        };
        self.switch_to(header)
    }

    /// Makes the journal that `header` points to the current one.
    fn switch_to(&mut self, header: JournalHeader) -> io::Result<()> {
        // If this write fails, either header may be the current one.
        self.is_poisoned = true;
        write_header(&*self.device, &header)?;
        self.is_poisoned = false;

        self.end = header.synced;
        self.synced = header.synced;
        self.header = header;
        Ok(())
    }
}

/// Returns the header with the higher generation, or `None` if neither slot has a valid one.
fn read_current_header(device: &dyn BlockDevice) -> Result<Option<JournalHeader>, DatabaseOpenError> {
    let first = read_header(device, 0);
    let second = read_header(device, SECTOR_SIZE);
    let has_header = matches!(first, Ok(Some(_))) || matches!(second, Ok(Some(_)));
    if !has_header {
        return Ok(None);
    }

    // If one header is corrupt, the other may be outdated, so that is an error.
    let headers = [first?, second?];
    Ok(headers.into_iter().flatten().max_by_key(|header| header.generation))
}

/// Returns an error if the device has data in each of several reads.
fn check_blank(device: &dyn BlockDevice) -> Result<(), DatabaseOpenError> {
    let mut start = String::new();
    for _ in 0..MAX_READ_ATTEMPTS {
        let bytes = read_to_end(device, 0)?;
        let Some(at) = bytes.iter().position(|byte| *byte != 0) else {
            return Ok(());
        };
        start = String::from_utf8_lossy(&bytes[at..bytes.len().min(at + 20)]).into_owned();
    }

    Err(DatabaseOpenError::WrongFormat {
        found: format!("data that starts with {start:?}"),
    })
}

/// Returns an error if the device has been truncated.
fn check_length(device: &dyn BlockDevice) -> Result<(), DatabaseOpenError> {
    let length = device.len()?;
    let is_truncated = !length.is_multiple_of(GROWTH_STEP) || has_data_in_last_sector(device)?;
    if is_truncated {
        return Err(DatabaseOpenError::Corrupt {
            part: format!("the journal, which ends at byte {length},"),
        });
    }
    Ok(())
}

fn has_data_in_last_sector(device: &dyn BlockDevice) -> io::Result<bool> {
    let Some(offset) = device.len()?.checked_sub(SECTOR_SIZE) else {
        return Ok(false);
    };
    for _ in 0..MAX_READ_ATTEMPTS {
        if is_blank(&read_to_end(device, offset)?) {
            return Ok(false);
        }
    }
    Ok(true)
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

fn write_header(device: &dyn BlockDevice, header: &JournalHeader) -> io::Result<()> {
    let mut bytes = encode_frame(0, header)?;
    bytes.resize(SECTOR_SIZE as usize, 0);
    device.write(header.generation % 2 * SECTOR_SIZE, &bytes)?;
    device.sync_data()
}

/// Reads the header at `offset`, or returns `None` if the sector is blank. Sector writes are atomic, so any other
/// content is corruption.
fn read_header(device: &dyn BlockDevice, offset: u64) -> Result<Option<JournalHeader>, DatabaseOpenError> {
    if device.len()? < offset + SECTOR_SIZE {
        return Ok(None);
    }

    let mut bytes = vec![0; SECTOR_SIZE as usize];
    for _ in 0..MAX_READ_ATTEMPTS {
        device.read(offset, &mut bytes)?;
        if is_blank(&bytes) {
            return Ok(None);
        }
        if let Some((header, _)) = decode_frame(0, &bytes) {
            return Ok(Some(header));
        }
    }

    Err(DatabaseOpenError::Corrupt {
        part: format!("the header at byte {offset}"),
    })
}

/// Reads the device from offset `from` to its end.
fn read_to_end(device: &dyn BlockDevice, from: u64) -> io::Result<Vec<u8>> {
    let length = usize::try_from(device.len()?.saturating_sub(from)).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    device.read(from, &mut bytes)?;
    Ok(bytes)
}

fn is_blank(bytes: &[u8]) -> bool {
    filled_length(bytes) == 0
}

/// Returns the length of `bytes` without its trailing zeros.
fn filled_length(mut bytes: &[u8]) -> usize {
    // Most of a device is blank, and whole sectors are much faster to compare.
    while let Some(rest) = bytes.strip_suffix(&[0; SECTOR_SIZE as usize]) {
        bytes = rest;
    }
    bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Encodes `content` as a frame: length, checksum and payload.
fn encode_frame(generation: u64, content: &impl Serialize) -> io::Result<Vec<u8>> {
    // Most frames fit in a sector.
    let mut bytes = Vec::with_capacity(SECTOR_SIZE as usize);
    bytes.resize(FRAME_HEADER_SIZE, 0);
    bytes = postcard_encoding::append(content, bytes);

    let length = u32::try_from(bytes.len() - FRAME_HEADER_SIZE).map_err(io::Error::other)?;
    let checksum = rng::hash_bytes(generation, &bytes[FRAME_HEADER_SIZE..]);
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes[4..FRAME_HEADER_SIZE].copy_from_slice(&checksum.to_le_bytes());
    Ok(bytes)
}

/// Reads the `synced` field of the record at the start of `bytes`, without verifying the checksum.
fn peek_synced_offset(bytes: &[u8]) -> Option<u64> {
    let content = bytes.get(FRAME_HEADER_SIZE..)?;
    let (synced, _) = postcard::take_from_bytes::<u64>(content).ok()?;
    Some(synced)
}

/// Decodes the frame at the start of `bytes`. Returns its content and total length, or `None` if it is incomplete.
fn decode_frame<T: DeserializeOwned>(generation: u64, bytes: &[u8]) -> Option<(T, usize)> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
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
mod tests {
    use super::*;
    use schism_sim::disk::block_device::MemoryDevice;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    /// A device that cannot grow beyond `max_length` and fails header writes while `is_faulty` is set.
    #[derive(Debug, Clone)]
    struct LimitedDevice {
        device: Arc<MemoryDevice>,
        max_length: u64,
        is_faulty: Arc<AtomicBool>,
    }

    impl LimitedDevice {
        fn new(max_length: u64) -> LimitedDevice {
            LimitedDevice {
                device: Arc::new(MemoryDevice::default()),
                max_length,
                is_faulty: Arc::default(),
            }
        }
    }

    impl BlockDevice for LimitedDevice {
        fn len(&self) -> io::Result<u64> {
            self.device.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
            self.device.read(offset, out)
        }

        fn set_len(&self, length: u64) -> io::Result<()> {
            if length > self.max_length {
                Err(io::ErrorKind::StorageFull.into())
            } else {
                self.device.set_len(length)
            }
        }

        fn sync_data(&self) -> io::Result<()> {
            self.device.sync_data()
        }

        fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
            if offset < JOURNAL_START && self.is_faulty.load(Ordering::Relaxed) {
                return Err(io::Error::other("bad sector"));
            }
            self.device.write(offset, bytes)
        }
    }

    fn set_row(database: &Database, row: u8, value: &[u8]) -> io::Result<()> {
        database.write(vec![RowChange::Set {
            row: vec![row],
            value: value.to_vec(),
        }])
    }

    fn read_row(database: &Database, row: u8) -> Vec<u8> {
        database.read(|rows| rows[&vec![row]].clone())
    }

    #[test]
    fn full_disk_accepts_writes_while_compaction_frees_space() {
        let database = Database::open(LimitedDevice::new(2 * GROWTH_STEP), "test 1").unwrap();
        for number in 0..20_000u32 {
            set_row(&database, 1, &number.to_le_bytes()).unwrap();
            database.sync().unwrap();
        }

        let mut large_writes = Vec::new();
        for row in 2..6 {
            large_writes.push(set_row(&database, row, &vec![row; GROWTH_STEP as usize]));
        }

        assert_eq!(large_writes.iter().filter(|result| result.is_ok()).count(), 1);
        assert_eq!(read_row(&database, 1), 19_999u32.to_le_bytes());
    }

    #[test]
    fn journal_that_is_truncated_to_an_earlier_length_is_refused() {
        let device = LimitedDevice::new(u64::MAX);
        let unlimited_slack = u32::MAX;
        let open = || Database::open_with_slack(device.clone(), "test 1", unlimited_slack);

        // The intact journal must open however close to the end of the device its last record is.
        while device.len().unwrap() <= GROWTH_STEP {
            let database = open().unwrap();
            set_row(&database, 1, &[1; 300]).unwrap();
            database.sync().unwrap();
        }

        device.set_len(GROWTH_STEP).unwrap();
        assert!(matches!(open(), Err(DatabaseOpenError::Corrupt { .. })));
    }

    /// After a failed compaction, the new header may or may not have reached the device, so no further write is safe.
    /// Depending on which journal is current, a write could be lost or could overwrite live data.
    #[test]
    fn writes_fail_after_failed_compaction() {
        const ROW: u8 = 1;
        let device = LimitedDevice::new(u64::MAX);
        let database = Database::open(device.clone(), "test 1").unwrap();

        // Write until a sync compacts the journal, and fails to write the header.
        device.is_faulty.store(true, Ordering::Relaxed);
        let mut last_value: u32 = 0;
        loop {
            set_row(&database, ROW, &last_value.to_le_bytes()).unwrap();
            let synced = database.sync();
            if synced.is_err() {
                break;
            }
            last_value += 1;
            assert!(last_value < 20_000, "the journal was never compacted");
        }

        // The database rejects writes even after the device has recovered.
        device.is_faulty.store(false, Ordering::Relaxed);
        assert!(set_row(&database, ROW, &(last_value + 1).to_le_bytes()).is_err());

        let recovered = Database::open(device, "test 1").unwrap();
        assert_eq!(read_row(&recovered, ROW), last_value.to_le_bytes());
    }
}
