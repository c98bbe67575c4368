//! The block device interface, with an in-memory implementation. See [`sim_disk`](super::sim_disk) for
//! the simulated implementation.

use crate::mutex::lock;
use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex};

/// A byte-addressable storage device.
///
/// A database with its own storage trait needs only a thin adapter. See
/// `crates/system-tests/tests/designs/database_crash_recovery.rs` for a redb example.
pub trait BlockDevice: Debug + Send + Sync + 'static {
    /// Returns the size of the device in bytes.
    ///
    /// # Errors
    /// Returns an error if the device fails or the process that opened it has crashed. This applies to all methods of
    /// this trait.
    fn len(&self) -> io::Result<u64>;

    /// Returns whether the size of the device is zero.
    ///
    /// # Errors
    /// Returns an error if [`BlockDevice::len`] fails.
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|bytes| bytes == 0)
    }

    /// Fills `out` with the bytes starting at `offset`.
    ///
    /// # Errors
    /// Returns an error if the device fails or the range extends past its end.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// Truncates the device, or extends it with zeros, to `length` bytes.
    ///
    /// # Errors
    /// Returns an error if the device fails or is full.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// Returns an error if the device fails. Some of the writes may still have become durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Writes `bytes` at `offset`. The write is not durable until the next sync.
    ///
    /// # Errors
    /// Returns an error if the device fails or is full.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
}

/// An in-memory block device. Clones share the content.
#[derive(Debug, Clone, Default)]
pub struct MemoryDevice(Arc<Mutex<Vec<u8>>>);

impl MemoryDevice {
    /// Creates a device with the given content.
    pub fn new(bytes: Vec<u8>) -> MemoryDevice {
        MemoryDevice(Arc::new(Mutex::new(bytes)))
    }

    /// Returns a copy of the content.
    pub fn to_bytes(&self) -> Vec<u8> {
        lock(&self.0).clone()
    }
}

impl BlockDevice for MemoryDevice {
    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.0).len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let bytes = lock(&self.0);
        let start = offset as usize;
        let stored = bytes
            .get(start..start + out.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;

        out.copy_from_slice(stored);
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
        let start = offset as usize;
        let end = start + new.len();

        let mut bytes = lock(&self.0);
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[start..end].copy_from_slice(new);
        Ok(())
    }
}
