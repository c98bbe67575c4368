//! A block device: what a node's data lies on. Simulated in [`disk`](super::disk), or one of those here.

use super::lock;
use std::fmt::Debug;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::Mutex;

/// Bytes that a process reads and writes. A database that brings a trait of its own for that gets a few lines around this one
/// (`crates/experiments/tests/databases.rs` has them for redb).
pub trait BlockDevice: Debug + Send + Sync + 'static {
    /// How many bytes it has.
    ///
    /// # Errors
    /// As with all of these: when the device fails, or the process that has opened it is dead.
    fn len(&self) -> io::Result<u64>;

    /// Whether it has none.
    ///
    /// # Errors
    /// As [`BlockDevice::len`].
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|bytes| bytes == 0)
    }

    /// Fills `out` with the bytes from `offset` on.
    ///
    /// # Errors
    /// Also when there are fewer.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Cuts its end off, or adds zeros there.
    ///
    /// # Errors
    /// Also when it is full.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Makes durable what was written.
    ///
    /// # Errors
    /// Then some of it may be durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Writes bytes from `offset` on. They are not durable yet.
    ///
    /// # Errors
    /// Also when it is full.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
}

/// A device in memory.
#[derive(Debug, Default)]
pub struct InMemory(Mutex<Vec<u8>>);

impl InMemory {
    /// A device that holds these bytes.
    pub fn new(bytes: Vec<u8>) -> InMemory {
        InMemory(Mutex::new(bytes))
    }
}

impl BlockDevice for InMemory {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0).len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let (bytes, from) = (lock(&self.0), offset as usize);
        out.copy_from_slice(bytes.get(from..from + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        lock(&self.0).resize(length as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, offset: u64, new: &[u8]) -> io::Result<()> {
        let (mut bytes, at) = (lock(&self.0), offset as usize);
        let end = bytes.len().max(at + new.len());
        bytes.resize(end, 0);
        bytes[at..at + new.len()].copy_from_slice(new);
        Ok(())
    }
}

/// A file as a device. Only one process has it at a time.
#[derive(Debug)]
pub struct OnFile(Mutex<File>);

impl OnFile {
    /// Takes a file that is open for reading and writing.
    ///
    /// # Errors
    /// When another process has it.
    pub fn new(file: File) -> io::Result<OnFile> {
        file.try_lock()?;
        Ok(OnFile(Mutex::new(file)))
    }
}

impl BlockDevice for OnFile {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0).metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let mut file = lock(&self.0);
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        lock(&self.0).set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        lock(&self.0).sync_data()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut file = lock(&self.0);
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(bytes)
    }
}
