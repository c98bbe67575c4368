//! The file of a class: a header, and then one [`Record`] per line, all in JSON.
//!
//! Lines are only appended. A last line without a line break was never acknowledged, and is discarded. Any other
//! damage is an error, and leaves the file as it is.
//!
//! A class acknowledges nothing that is not in its journal, except moves in the game. The projector shows a step only
//! after that acknowledgement, so no vote can follow its answer.

use super::state::{ClassState, Record};
use rand::random_range;
use serde::{Deserialize, Serialize};
use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

const FORMAT: &str = "schism-votes-1";
/// The letters used in join codes, excluding those that are easily confused.
const JOIN_CODE_ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyz";
const JOIN_CODE_LEN: usize = 5;

/// The first line of the file.
#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    format: String,
    questions_digest: u64,
    pub join_code: String,
}

impl Header {
    fn new(questions_digest: u64) -> Header {
        let random_letter = |_| char::from(JOIN_CODE_ALPHABET[random_range(0..JOIN_CODE_ALPHABET.len())]);
        Header {
            format: FORMAT.to_owned(),
            questions_digest,
            join_code: (0..JOIN_CODE_LEN).map(random_letter).collect(),
        }
    }

    fn parse(line: &[u8]) -> Option<Header> {
        let header: Header = serde_json::from_slice(line).ok()?;
        let code = header.join_code.as_bytes();
        let is_code = code.len() == JOIN_CODE_LEN && code.iter().all(|letter| JOIN_CODE_ALPHABET.contains(letter));
        (header.format == FORMAT && is_code).then_some(header)
    }
}

/// The reason why a file cannot hold a class.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error("{0}; choose another file with --votes")]
    Io(#[from] io::Error),
    #[error("another server is using it; stop that server, or choose another file with --votes")]
    InUse,
    #[error("it is not a file of votes; choose another file with --votes")]
    Foreign,
    #[error("it belongs to slides with other questions; pass those with --slides, or choose a new file with --votes")]
    OtherSlides,
    #[error("line {line} is corrupt; repair or delete that line, or choose a new file with --votes")]
    Corrupt { line: usize },
}

/// An open file of a class. The operating system locks it until the process ends.
pub(super) struct Journal {
    file: Arc<File>,
    /// The length of the complete lines.
    written_bytes: AtomicU64,
    /// The length that is known to be on the disk.
    synced_bytes: Mutex<u64>,
}

impl Journal {
    /// Opens or creates the file, and applies its records to `class`.
    pub(super) fn open(
        path: &Path,
        questions_digest: u64,
        class: &mut ClassState,
    ) -> Result<(Journal, Header), OpenError> {
        let mut file = open_locked(path)?;
        let mut contents = Vec::new();
        file.read_to_end(&mut contents)?;

        let complete_bytes = contents
            .iter()
            .rposition(|byte| *byte == b'\n')
            .map_or(0, |last| last + 1);
        let journal = Journal {
            file: Arc::new(file),
            written_bytes: AtomicU64::new(complete_bytes as u64),
            synced_bytes: Mutex::new(0),
        };

        if contents.is_empty() {
            let header = Header::new(questions_digest);
            journal.append(&header)?;
            return Ok((journal, header));
        }

        let header = replay(&contents[..complete_bytes], questions_digest, class)?;
        journal.file.set_len(complete_bytes as u64)?;
        Ok((journal, header))
    }

    /// Writes a line, which then survives the end of the process. Calls must not overlap.
    pub(super) fn append(&self, value: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_vec(value)?;
        line.push(b'\n');

        // This overwrites what a failed call has left.
        let mut file = &*self.file;
        file.seek(SeekFrom::Start(self.written_bytes.load(Ordering::SeqCst)))?;
        file.write_all(&line)?;

        self.written_bytes.fetch_add(line.len() as u64, Ordering::SeqCst);
        Ok(())
    }

    /// Waits until the lines written so far are on the disk. Concurrent calls share one flush.
    pub(super) async fn sync(&self) -> io::Result<()> {
        let required_bytes = self.written_bytes.load(Ordering::SeqCst);
        let mut synced_bytes = self.synced_bytes.lock().await;
        if *synced_bytes >= required_bytes {
            return Ok(());
        }

        let written_bytes = self.written_bytes.load(Ordering::SeqCst);
        let file = Arc::clone(&self.file);
        spawn_blocking(move || file.sync_data()).await??;
        *synced_bytes = written_bytes;
        Ok(())
    }
}

fn open_locked(path: &Path) -> Result<File, OpenError> {
    let mut options = File::options();
    options.read(true).write(true).create(true);
    // The file contains the students' names and tokens.
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);

    let file = options.open(path)?;
    if !file.metadata()?.is_file() {
        return Err(OpenError::Foreign);
    }

    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::InUse),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

fn replay(contents: &[u8], questions_digest: u64, class: &mut ClassState) -> Result<Header, OpenError> {
    let mut lines = contents.split_inclusive(|byte| *byte == b'\n');
    let header = lines.next().and_then(Header::parse).ok_or(OpenError::Foreign)?;
    if header.questions_digest != questions_digest {
        return Err(OpenError::OtherSlides);
    }

    for (line, text) in (2..).zip(lines) {
        match serde_json::from_slice::<Record>(text) {
            Ok(record) if class.check(&record).is_ok() => class.apply(record),
            _ => return Err(OpenError::Corrupt { line }),
        }
    }
    Ok(header)
}
