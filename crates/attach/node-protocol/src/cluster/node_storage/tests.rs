//! Tests of the file format. `crates/system-tests/tests/nodes/storage.rs` tests it under the faults of the simulated disk.

use super::*;
use schism_sim::disk::block_device::MemoryDevice;

const PAYLOADS: [&[u8]; 3] = [b"one", b"two", b"six"];
/// The size of the record of each of the [`PAYLOADS`].
const RECORD_BYTES: usize = 15;

fn three_records() -> Vec<u8> {
    let (mut file, _) = RecordFile::recover(MemoryDevice::default(), 0).unwrap();
    for payload in PAYLOADS {
        file.append(payload).unwrap();
    }
    assert_eq!(file.length as usize, 3 * RECORD_BYTES);
    file.device.to_bytes()
}

/// Returns each way to cut the file short or to flip a bit in one of its bytes, with the number of records before it.
fn damaged_files() -> Vec<(Vec<u8>, usize)> {
    let bytes = three_records();
    let mut files = Vec::new();
    for offset in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[offset] ^= 1;
        files.push((flipped, offset / RECORD_BYTES));
        files.push((bytes[..offset].to_vec(), offset / RECORD_BYTES));
    }
    files
}

#[test]
fn torn_write_leaves_a_prefix_of_complete_records() {
    for (bytes, intact_records) in damaged_files() {
        let (_, payloads) = RecordFile::recover(MemoryDevice::new(bytes), 0).unwrap();
        assert_eq!(payloads, PAYLOADS[..intact_records]);
    }
}

#[test]
fn damage_to_synced_records_is_reported_and_left_in_place() {
    for (bytes, intact_records) in damaged_files() {
        let device = MemoryDevice::new(bytes.clone());
        let Err(StorageError::Corrupt { offset }) = RecordFile::recover(device.clone(), 3 * RECORD_BYTES as u64) else {
            panic!("the damage was not reported: {bytes:?}");
        };
        assert_eq!(offset as usize, intact_records * RECORD_BYTES);
        assert_eq!(device.to_bytes(), bytes);
    }
}

#[test]
fn record_behind_a_torn_one_never_reappears() {
    let mut bytes = three_records();
    bytes[RECORD_BYTES..2 * RECORD_BYTES].fill(0);
    let (mut file, _) = RecordFile::recover(MemoryDevice::new(bytes), 0).unwrap();

    // This record ends exactly where the third one began.
    file.append(b"new").unwrap();

    let (_, payloads) = RecordFile::recover(file.device, 0).unwrap();
    assert_eq!(payloads, [b"one", b"new"]);
}
