//! A node's copy of the data, which is stored in a log with one line of JSON per record.

use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;
use std::path::Path;
use tokio::fs::{self, File};
use tokio::io::AsyncWriteExt;

/// A version of a key. The greater record is the newer one, so the values order concurrent writes of the same version.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Record {
    pub version: u64,
    /// The value, or `None` if the key has none.
    pub value: Option<String>,
}

pub struct Replica {
    records: HashMap<String, Record>,
    log: File,
    syncs: bool,
}

impl Replica {
    /// Recovers the records in `dir`, and truncates the log at the first line that a power loss has damaged.
    pub async fn open(dir: &Path, syncs: bool) -> io::Result<Replica> {
        let path = dir.join("log");
        let log = File::options().create(true).append(true).open(&path).await?;
        let bytes = fs::read(&path).await?;

        let mut records = HashMap::<String, Record>::new();
        let mut intact_length = 0;
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some((key, record)) = decode_line(line) else {
                break;
            };
            let newest = records.entry(key).or_default();
            if record > *newest {
                *newest = record;
            }
            intact_length += line.len() as u64;
        }
        log.set_len(intact_length).await?;

        // The previous process may have crashed before it synced the last line, or the new file's directory entry.
        log.sync_all().await?;
        File::open(dir).await?.sync_all().await?;
        Ok(Replica { records, log, syncs })
    }

    /// Stores `record` if it is newer than the current record of `key`, and returns the newer of the two.
    pub async fn merge(&mut self, key: String, record: Record) -> io::Result<Record> {
        let newest = self.records.entry(key.clone()).or_default();
        if record > *newest {
            let line = serde_json::to_string(&(key, &record))? + "\n";
            self.log.write_all(line.as_bytes()).await?;
            self.log.flush().await?;
            if self.syncs {
                self.log.sync_data().await?;
            }
            *newest = record;
        }
        Ok(newest.clone())
    }
}

/// Returns the key and the record in a line of the log, or `None` if the line is incomplete or damaged.
fn decode_line(line: &[u8]) -> Option<(String, Record)> {
    let json = line.strip_suffix(b"\n")?;
    serde_json::from_slice(json).ok()
}
