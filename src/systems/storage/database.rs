//! Rows on a device, kept in a journal: what a node has on its disk.
//!
//! The device begins with two headers, each in a sector of its own, and then come records. The header with the higher generation
//! says whose rows these are and where the journal begins. A record has changes of rows that are made together or not at all,
//! under a checksum that covers the generation too, so that nothing of an older journal is taken for a part of this one. When the
//! journal has become much longer than what is valid, that is written once more, elsewhere on the device, and then the other
//! header.
//!
//! The journal ends at the first record that is not whole: after a power loss that is the end of what was synced, or a few whole
//! records further. If a record that was synced is not whole, the device has lost what it was given. Each record and each header says
//! up to where the journal was durable when it was written, so any later one tells; a node must not start then. Of the very last
//! record nothing tells: damage to it looks like a write that was not finished.

use crate::host::device::BlockDevice;
use crate::host::lock;
use crate::rng;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;

/// The size of a header's place: a disk writes so much at once, or nothing.
const SECTOR: u64 = 512;
/// Where the first journal begins.
const BEGIN: u64 = 2 * SECTOR;
/// Bytes before a record's content: its length and its checksum.
const FRAME: usize = 12;
/// How often a place is read before it counts as damaged: a faulty disk may give what it does not hold.
const READS: usize = 6;
/// The device grows by this much at a time, so that a full one is noticed now and then and not at each record.
const STEP: u64 = 64 << 10;
/// So many outdated bytes are not worth a new journal.
const SLACK: u64 = 32 << 10;

/// Why a database cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The device holds something else.
    #[error("this is no storage of a schism node, but {found}; give the node an empty disk, or its own")]
    Foreign {
        /// What was found.
        found: String,
    },
    /// A part of it is not as it was written.
    #[error("{part} is damaged; restore the node from another one: wipe its disk and add it anew")]
    Damaged {
        /// Which part.
        part: String,
    },
    /// The device cannot be read or written.
    #[error("the disk cannot be used: {0}")]
    Device(#[from] io::Error),
}

/// A change of rows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A row has this value now.
    Set {
        /// Its encoded name.
        #[serde(with = "serde_bytes")]
        row: Vec<u8>,
        /// Its encoded value.
        #[serde(with = "serde_bytes")]
        value: Vec<u8>,
    },
    /// The rows from one encoded name to another are removed, both inclusive.
    Remove {
        /// The first name.
        #[serde(with = "serde_bytes")]
        first: Vec<u8>,
        /// The last name.
        #[serde(with = "serde_bytes")]
        last: Vec<u8>,
    },
    /// All rows are removed.
    Clear,
}

/// Encoded names of rows, with their encoded values.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// Where a journal begins, and whose it is.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Header {
    format: String,
    generation: u64,
    start: u64,
    /// Up to where the journal was durable when the header was written.
    synced: u64,
}

#[derive(Serialize, Deserialize)]
struct Record {
    /// Up to where the journal was durable.
    synced: u64,
    changes: Vec<Change>,
}

/// The decisions on which it rests that what was synced is found again. Each default is the correct one.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// Whether a new record takes the place of one that was torn. Behind it nobody would look for others.
    pub replaces_torn: bool,
    /// Whether the rows of a new journal are durable before the header that leads to them is written.
    pub rows_before_header: bool,
}

impl Default for Rules {
    fn default() -> Rules {
        Rules { replaces_torn: true, rows_before_header: true }
    }
}

/// Rows on a device, as one process sees them.
pub struct Database {
    state: Mutex<State>,
}

struct State {
    device: Box<dyn BlockDevice>,
    /// The device's length.
    length: u64,
    header: Header,
    /// Where the next record goes.
    end: u64,
    /// Up to where it is durable.
    synced: u64,
    /// How long it may become.
    most: u64,
    /// Whether a new journal was begun and its header may be on the device or not: then no place is right for the next record.
    is_torn: bool,
    rows: Rows,
    rules: Rules,
}

impl Database {
    /// Reads what is on a device; a blank one gets a new database. `format` says whose rows they are.
    ///
    /// # Errors
    /// See [`OpenError`]. Data that is not ours is refused and never overwritten.
    pub fn open(device: impl BlockDevice, format: &str) -> Result<Database, OpenError> {
        Database::with_rules(device, format, Rules::default())
    }

    /// The same, by these rules.
    ///
    /// # Errors
    /// As [`Database::open`].
    pub fn with_rules(device: impl BlockDevice, format: &str, rules: Rules) -> Result<Database, OpenError> {
        let headers = [0, SECTOR].map(|place| header(&device, place));
        let newest = headers.iter().flatten().flatten().max_by_key(|header| header.generation).cloned();
        let Some(header) = newest else { return Database::new(Box::new(device), format, rules) };
        // Where one is damaged, the other may be outdated.
        headers.into_iter().try_for_each(|header| header.map(drop))?;
        if header.format != format {
            return Err(OpenError::Foreign { found: format!("`{}`", header.format) });
        }
        let mut state = State::new(Box::new(device), header, rules)?;
        state.read()?;
        Ok(Database { state: Mutex::new(state) })
    }

    /// Makes a database on a device without a header.
    fn new(device: Box<dyn BlockDevice>, format: &str, rules: Rules) -> Result<Database, OpenError> {
        for last in 1..=READS {
            let bytes = read(&*device, 0)?;
            let Some(at) = bytes.iter().position(|byte| *byte != 0) else { break };
            if last == READS {
                let start = String::from_utf8_lossy(&bytes[at..bytes.len().min(at + 20)]).into_owned();
                return Err(OpenError::Foreign { found: format!("something that begins with {start:?}") });
            }
        }
        device.set_len(BEGIN)?;
        let header = Header { format: format.to_owned(), generation: 1, start: BEGIN, synced: BEGIN };
        write_header(&*device, &header)?;
        Ok(Database { state: Mutex::new(State::new(device, header, rules)?) })
    }

    /// Looks at the rows.
    pub fn read<R>(&self, read: impl FnOnce(&Rows) -> R) -> R {
        read(&lock(&self.state).rows)
    }

    /// Makes all changes or none of them. They are durable after [`Database::sync`].
    ///
    /// # Errors
    /// When the disk fails, or is full. Then none of them is made.
    pub fn write(&self, changes: Vec<Change>) -> io::Result<()> {
        lock(&self.state).write(changes)
    }

    /// Whether the device can be used now, by this process.
    pub(crate) fn is_usable(&self) -> bool {
        lock(&self.state).device.len().is_ok()
    }

    /// Makes durable what was written.
    ///
    /// # Errors
    /// When the disk fails. Then anything that was written may be durable.
    pub fn sync(&self) -> io::Result<()> {
        lock(&self.state).sync()
    }
}

impl State {
    fn new(device: Box<dyn BlockDevice>, header: Header, rules: Rules) -> io::Result<State> {
        let (length, start) = (device.len()?, header.start);
        let most = 5 * (header.synced - start) + SLACK;
        Ok(State { device, length, header, end: start, synced: start, most, is_torn: false, rows: Rows::new(), rules })
    }

    /// Reads the journal to its end.
    fn read(&mut self) -> Result<(), OpenError> {
        let generation = self.header.generation;
        let mut rest = read(&*self.device, self.end)?;
        let (mut at, mut reads) = (0, 1);
        loop {
            if let Some((Record { changes, .. }, length)) = unframed(generation, &rest[at..]) {
                make(&mut self.rows, changes);
                at += length;
                reads = 1;
            } else if reads == READS || is_blank(&rest[at..]) {
                break;
            } else {
                rest = read(&*self.device, self.end)?;
                reads += 1;
            }
        }
        let left = &rest[at..];
        self.end += at as u64;
        self.synced = self.end;
        // Looked at before the checksum, which is of as many bytes as the record claims to have.
        let tells = |at: &usize| {
            let synced = left.get(at + FRAME..).and_then(|content| postcard::take_from_bytes::<u64>(content).ok());
            synced.is_some_and(|(synced, _)| synced > self.end && synced <= self.end + *at as u64)
        };
        let filled = left.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let is_told = || (1..filled).filter(tells).any(|at| unframed::<Record>(generation, &left[at..]).is_some());
        if self.end < self.header.synced || is_told() {
            return Err(OpenError::Damaged { part: format!("the record at byte {}", self.end) });
        }
        if !self.rules.replaces_torn {
            self.end += filled as u64;
        } else if filled > 0 {
            // What is left of a torn write must not be found behind records to come.
            self.device.write(self.end, &vec![0; left.len()])?;
        }
        // A process that was killed may have written records that are not synced; what this one says rests on them.
        Ok(self.device.sync_data()?)
    }

    fn write(&mut self, changes: Vec<Change>) -> io::Result<()> {
        let mut record = Record { synced: self.synced, changes };
        let mut bytes = framed(self.header.generation, &record)?;
        match self.put(self.end, &bytes) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                self.begin_anew()?;
                record.synced = self.synced;
                bytes = framed(self.header.generation, &record)?;
                self.put(self.end, &bytes)?;
            }
            put => put?,
        }
        self.end += bytes.len() as u64;
        make(&mut self.rows, record.changes);
        Ok(())
    }

    fn put(&mut self, at: u64, bytes: &[u8]) -> io::Result<()> {
        if self.is_torn {
            return Err(io::Error::other("the disk failed when a new journal was begun"));
        }
        let end = at + bytes.len() as u64;
        if end > self.length {
            let length = end.next_multiple_of(STEP);
            self.device.set_len(length)?;
            self.length = length;
        }
        self.device.write(at, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.end - self.header.start > self.most {
            match self.begin_anew() {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => {}
                begun => return begun,
            }
        }
        self.device.sync_data()?;
        self.synced = self.end;
        Ok(())
    }

    /// Begins a new journal with what is valid now.
    fn begin_anew(&mut self) -> io::Result<()> {
        let generation = self.header.generation + 1;
        let set = |(row, value): (&Vec<u8>, &Vec<u8>)| Change::Set { row: row.clone(), value: value.clone() };
        let bytes = framed(generation, &Record { synced: 0, changes: self.rows.iter().map(set).collect() })?;
        let length = bytes.len() as u64;
        let fits_before = self.header.start - BEGIN >= length;
        let start = if fits_before { BEGIN } else { self.end };
        self.put(start, &bytes)?;
        if self.rules.rows_before_header {
            self.device.sync_data()?;
        }
        let header = Header { format: self.header.format.clone(), generation, start, synced: start + length };
        self.is_torn = true;
        write_header(&*self.device, &header)?;
        self.is_torn = false;
        (self.end, self.synced, self.most) = (header.synced, header.synced, 5 * length + SLACK);
        self.header = header;
        Ok(())
    }
}

fn make(rows: &mut Rows, changes: Vec<Change>) {
    for change in changes {
        match change {
            Change::Set { row, value } => drop(rows.insert(row, value)),
            Change::Remove { first, last } => {
                let removed: Vec<Vec<u8>> = rows.range(first..=last).map(|(row, _)| row.clone()).collect();
                removed.iter().for_each(|row| drop(rows.remove(row)));
            }
            Change::Clear => rows.clear(),
        }
    }
}

fn write_header(device: &dyn BlockDevice, header: &Header) -> io::Result<()> {
    let mut bytes = framed(0, header)?;
    bytes.resize(SECTOR as usize, 0);
    device.write(header.generation % 2 * SECTOR, &bytes)?;
    device.sync_data()
}

/// The header at this place, `None` if it is blank. A sector is written whole or not at all, so anything else is damage.
fn header(device: &dyn BlockDevice, place: u64) -> Result<Option<Header>, OpenError> {
    if device.len()? < place + SECTOR {
        return Ok(None);
    }
    let mut bytes = vec![0; SECTOR as usize];
    for _ in 0..READS {
        device.read(place, &mut bytes)?;
        if is_blank(&bytes) {
            return Ok(None);
        }
        if let Some((header, _)) = unframed(0, &bytes) {
            return Ok(Some(header));
        }
    }
    Err(OpenError::Damaged { part: format!("the header at byte {place}") })
}

/// What is on a device from a place to its end.
fn read(device: &dyn BlockDevice, from: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(device.len()?.saturating_sub(from)).map_err(io::Error::other)?];
    device.read(from, &mut bytes)?;
    Ok(bytes)
}

fn is_blank(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

/// Content as it is on the device: its length, its checksum, and itself.
fn framed(generation: u64, content: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut bytes = postcard::to_extend(content, vec![0; FRAME]).map_err(io::Error::other)?;
    let length = u32::try_from(bytes.len() - FRAME).map_err(io::Error::other)?;
    let sum = rng::hash_bytes(generation, &bytes[FRAME..]);
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes[4..FRAME].copy_from_slice(&sum.to_le_bytes());
    Ok(bytes)
}

/// The content at the start of these bytes, and how long it is with its frame; `None` if it is not whole.
fn unframed<T: DeserializeOwned>(generation: u64, bytes: &[u8]) -> Option<(T, usize)> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (sum, rest) = rest.split_first_chunk::<8>()?;
    let length = u32::from_le_bytes(*length) as usize;
    let content = rest.get(..length)?;
    let is_whole = length > 0 && rng::hash_bytes(generation, content) == u64::from_le_bytes(*sum);
    Some((is_whole.then(|| postcard::from_bytes(content).ok())??, FRAME + length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::device::InMemory;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    /// A device that does not grow beyond `most`, and on which no header can be written while `is_faulty`.
    #[derive(Debug, Clone)]
    struct Poor {
        device: Arc<InMemory>,
        most: u64,
        is_faulty: Arc<AtomicBool>,
    }

    impl Poor {
        fn new(most: u64) -> Poor {
            Poor { device: Arc::new(InMemory::default()), most, is_faulty: Arc::default() }
        }
    }

    impl BlockDevice for Poor {
        fn len(&self) -> io::Result<u64> {
            self.device.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
            self.device.read(offset, out)
        }

        fn set_len(&self, length: u64) -> io::Result<()> {
            if length > self.most { Err(io::ErrorKind::StorageFull.into()) } else { self.device.set_len(length) }
        }

        fn sync_data(&self) -> io::Result<()> {
            self.device.sync_data()
        }

        fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
            if offset < BEGIN && self.is_faulty.load(Ordering::Relaxed) {
                return Err(io::Error::other("a bad sector"));
            }
            self.device.write(offset, bytes)
        }
    }

    #[test]
    fn a_full_disk_takes_changes_while_there_is_anything_outdated_on_it() {
        let database = Database::open(Poor::new(2 * STEP), "test 1").unwrap();
        for number in 0..20_000u32 {
            database.write(vec![Change::Set { row: vec![1], value: number.to_le_bytes().to_vec() }]).unwrap();
            database.sync().unwrap();
        }
        let large = |byte| vec![Change::Set { row: vec![byte], value: vec![byte; STEP as usize] }];
        assert_eq!((2..6).map(|byte| database.write(large(byte))).filter(Result::is_ok).count(), 1);
        assert_eq!(database.read(|rows| rows[&vec![1]].clone()), 19_999u32.to_le_bytes());
    }

    /// The header may have reached the device or not. Whatever is written next would be lost in one case or overwrite what is valid
    /// in the other.
    #[test]
    fn nothing_is_written_after_a_new_journal_could_not_be_begun() {
        let device = Poor::new(u64::MAX);
        let database = Database::open(device.clone(), "test 1").unwrap();
        let number = |number: u32| vec![Change::Set { row: vec![1], value: number.to_le_bytes().to_vec() }];
        device.is_faulty.store(true, Ordering::Relaxed);
        let last = (0..20_000).find(|at| database.write(number(*at)).and_then(|()| database.sync()).is_err()).unwrap();
        device.is_faulty.store(false, Ordering::Relaxed);
        assert!(database.write(number(last + 1)).is_err());
        let left = Database::open(device, "test 1").unwrap().read(|rows| rows[&vec![1]].clone());
        assert_eq!(left, last.to_le_bytes());
    }
}
