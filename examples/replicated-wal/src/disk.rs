//! The record format and the file operations that the WAL and the vote file share.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Encodes a record as one line: a CRC-32 in hexadecimal, a space, and JSON.
pub fn encode(record: &impl Serialize) -> io::Result<Vec<u8>> {
    let json = serde_json::to_string(record)?;
    let checksum = crc32fast::hash(json.as_bytes());
    Ok(format!("{checksum:08x} {json}\n").into_bytes())
}

/// Decodes a line. Returns `None` if it is incomplete or its checksum is wrong.
pub fn decode<T: DeserializeOwned>(line: &[u8]) -> Option<T> {
    let text = str::from_utf8(line).ok()?.strip_suffix('\n')?;
    let (checksum, json) = text.split_once(' ')?;
    let checksum = u32::from_str_radix(checksum, 16).ok()?;
    if checksum != crc32fast::hash(json.as_bytes()) {
        return None;
    }

    serde_json::from_str(json).ok()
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
    let dir = to.parent().expect("the file is in the data directory");
    File::open(dir)?.sync_all()
}

/// Returns the error for a file that is damaged beyond repair.
pub fn corruption(path: &Path) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("{} is corrupt", path.file_name().unwrap_or_default().display()),
    )
}
