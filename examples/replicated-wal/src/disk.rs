//! The record format and the file operations that the WAL and the vote file share.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Encodes a record as one line: a CRC-32 in hexadecimal, a space, and JSON.
pub fn encode(record: &impl Serialize) -> io::Result<Vec<u8>> {
    let json = serde_json::to_string(record)?;
    Ok(format!("{:08x} {json}\n", crc32fast::hash(json.as_bytes())).into_bytes())
}

/// Decodes a line. Returns `None` if it is incomplete or its checksum is wrong.
pub fn decode<T: DeserializeOwned>(line: &[u8]) -> Option<T> {
    let (checksum, json) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    let is_intact = u32::from_str_radix(checksum, 16) == Ok(crc32fast::hash(json.as_bytes()));
    if is_intact {
        serde_json::from_str(json).ok()
    } else {
        None
    }
}

/// Reads a file. Returns `None` if it does not exist.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Renames a file atomically, and syncs the directory so that the new name survives a power loss.
pub fn rename_durably(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    File::open(to.parent().expect("the file is in the data directory"))?.sync_all()
}

/// Returns the error for a file that is damaged beyond repair.
pub fn corruption(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("{} is corrupt", path.file_name().unwrap_or_default().display()),
    )
}
