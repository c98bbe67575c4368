//! Opens any bytes as the journal of a Raft node. Nothing may panic, and a disk that is refused must stay unchanged.
//!
//! A fuzzer cannot guess a checksum. The input therefore holds the payloads of a header and of some records, which are framed
//! correctly, and the damage that is then done to the disk.

#![no_main]

use schism_kv::raft::log_store::RaftState;
use schism_kv::storage::{self, Disk, DurableState};
use std::io;
use std::sync::{Arc, Mutex};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const JOURNAL_START: u64 = 1024;

#[derive(Clone)]
struct MemoryDisk(Arc<Mutex<Vec<u8>>>);

impl Disk for MemoryDisk {
    fn length(&mut self) -> io::Result<u64> {
        Ok(self.0.lock().unwrap().len() as u64)
    }

    fn grow(&mut self, length: u64) -> io::Result<()> {
        self.0.lock().unwrap().resize(length as usize, 0);
        Ok(())
    }

    fn read(&mut self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        bytes.copy_from_slice(&self.0.lock().unwrap()[offset as usize..][..bytes.len()]);
        Ok(())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.lock().unwrap()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn frame(generation: u64, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_le_bytes();
    let checksum = xxh3_64_with_seed(payload, generation).to_le_bytes();
    [b"\xa7JNL", &length[..], &checksum, payload].concat()
}

/// The fields of the header if they are not the right ones, the records, bytes to change, and the length at which to cut.
type Input<'a> = (Option<[u64; 4]>, Vec<&'a [u8]>, Vec<(u16, u8)>, Option<u16>);

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Ok((header, records, flips, cut)) = postcard::from_bytes::<Input>(input) else {
        return;
    };

    let generation = header.map_or(1, |[generation, ..]| generation);
    let records: Vec<u8> = records.iter().flat_map(|record| frame(generation, record)).collect();
    let header = header.unwrap_or([generation, JOURNAL_START, 0, JOURNAL_START + records.len() as u64]);

    let mut bytes = frame(0, &postcard::to_vec(&(RaftState::FORMAT, header)).unwrap());
    bytes.resize(JOURNAL_START as usize, 0);
    bytes.extend(records);
    for (offset, mask) in flips {
        if let Some(byte) = bytes.get_mut(usize::from(offset)) {
            *byte ^= mask;
        }
    }
    bytes.truncate(cut.map_or(usize::MAX, usize::from));

    let disk = MemoryDisk(Arc::new(Mutex::new(bytes.clone())));
    if storage::recover::<RaftState>(disk.clone(), 0).is_err() {
        assert!(*disk.0.lock().unwrap() == bytes);
    }
});
