//! The values that a lockstep node has saved, in a model of an append-only file on its disk.
//!
//! Each `save` appends one record: the length of the payload (4 bytes), its checksum (8 bytes) and the payload. The
//! file is never compacted, because a run is short. It has no header either: to tell damage from a torn write, the
//! testbed remembers the synced length outside the simulated disk, which a real store could not do.

use schism_sim::disk::block_device::BlockDevice;
use schism_sim::disk::sim_disk::DiskFile;
use schism_sim::host::Host;
use schism_trace::rng;
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of reads after which a record is considered invalid. A faulty disk may return wrong data transiently.
const MAX_READ_ATTEMPTS: usize = 6;
const CHECKSUM_SEED: u64 = 0;

/// An error from opening the storage of a node.
#[derive(Debug, thiserror::Error)]
pub(super) enum StorageError {
    #[error("the synced record at byte {offset} is corrupt; to start the node again, wipe its disk")]
    Corrupt { offset: u64 },
    #[error("cannot access the disk: {0}")]
    Device(#[from] io::Error),
}

/// The number of bytes of a host's file that are durable. It outlives the process, and a wipe resets it.
#[derive(Default)]
struct SyncedLength(AtomicU64);

/// One process's view of the saved values. The process must end after any error, because a sync that follows a failed
/// one succeeds without writing the earlier records.
pub(super) struct NodeStorage<'a> {
    host: &'a Host,
    file: RecordFile<DiskFile>,
    values: BTreeMap<String, String>,
}

impl<'a> NodeStorage<'a> {
    /// Loads the values that earlier processes have saved, whether or not they were synced, and makes them durable.
    pub(super) fn open(host: &'a Host) -> Result<NodeStorage<'a>, StorageError> {
        let synced_length = host.observer_state::<SyncedLength>().0.load(Ordering::Relaxed);
        let (file, payloads) = RecordFile::recover(host.disk(), synced_length)?;

        let values = BTreeMap::new();
        let mut storage = NodeStorage { host, file, values };
        for payload in payloads {
            let (key, value) = serde_json::from_slice(&payload).expect("an intact record should hold a save");
            storage.apply(key, value);
        }
        storage.sync()?;
        Ok(storage)
    }

    /// Returns the JSON text of each saved value, by key.
    pub(super) fn values(&self) -> &BTreeMap<String, String> {
        &self.values
    }

    /// Sets the value of `key`, or removes the key. The change is not durable until the next sync.
    pub(super) fn save(&mut self, key: String, value: Option<String>) -> io::Result<()> {
        self.file.append(&serde_json::to_vec(&(&key, &value))?)?;
        self.apply(key, value);
        Ok(())
    }

    /// Makes all saved values durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.device.sync_data()?;

        // A disk can also report success and ignore the sync. What it then loses is missing, but not corrupt.
        if self.host.disk_operations_if_synced().is_some() {
            let synced_length = self.host.observer_state::<SyncedLength>();
            synced_length.0.store(self.file.length, Ordering::Relaxed);
        }
        Ok(())
    }

    fn apply(&mut self, key: String, value: Option<String>) {
        match value {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
    }
}

/// A sequence of checksummed records that fills a device.
struct RecordFile<D> {
    device: D,
    length: u64,
}

impl<D: BlockDevice> RecordFile<D> {
    /// Returns the file and the payloads of the records before the first invalid one. The caller must sync the device
    /// before it relies on them.
    fn recover(device: D, synced_length: u64) -> Result<(RecordFile<D>, Vec<Vec<u8>>), StorageError> {
        let device_length = device.len()?;
        let mut intact = Vec::new();
        let mut payloads = Vec::new();
        let mut read_attempts = 0;
        while (intact.len() as u64) < device_length && read_attempts < MAX_READ_ATTEMPTS {
            let mut bytes = vec![0; device_length as usize - intact.len()];
            device.read(intact.len() as u64, &mut bytes)?;
            read_attempts += 1;

            let mut unread = &bytes[..];
            while let Some((payload, rest)) = split_record(unread) {
                payloads.push(payload.to_vec());
                unread = rest;
                read_attempts = 0;
            }
            intact.extend(&bytes[..bytes.len() - unread.len()]);
        }

        let length = intact.len() as u64;
        if length < synced_length {
            return Err(StorageError::Corrupt { offset: length });
        }

        // An intact record behind a torn one would otherwise reappear when new records have filled the gap.
        if length < device_length {
            device.set_len(length)?;
        }
        // After a failed sync, the records are readable, but no later sync writes them unless they are written again.
        if synced_length < length {
            device.write(synced_length, &intact[synced_length as usize..])?;
        }
        Ok((RecordFile { device, length }, payloads))
    }

    fn append(&mut self, payload: &[u8]) -> io::Result<()> {
        let payload_length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let checksum = rng::hash_bytes(CHECKSUM_SEED, payload);
        let record = [&payload_length.to_le_bytes()[..], &checksum.to_le_bytes(), payload].concat();

        self.device.write(self.length, &record)?;
        self.length += record.len() as u64;
        Ok(())
    }
}

/// Returns the payload of the first record in `bytes` and the bytes after it, unless it is incomplete or damaged.
fn split_record(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (payload, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;

    let is_intact = rng::hash_bytes(CHECKSUM_SEED, payload) == u64::from_le_bytes(*checksum);
    is_intact.then_some((payload, rest))
}

#[cfg(test)]
mod tests;
