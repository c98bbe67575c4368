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
        let log = File::options().create(true).append(true).open(dir.join("log")).await?;
        let (mut records, mut length) = (HashMap::<String, Record>::new(), 0);
        for line in fs::read(dir.join("log")).await?.split_inclusive(|byte| *byte == b'\n') {
            let (Ok((key, record)), Some(b'\n')) = (serde_json::from_slice(line), line.last()) else {
                break;
            };
            let newest = records.entry(key).or_default();
            *newest = newest.clone().max(record);
            length += line.len() as u64;
        }
        log.set_len(length).await?;
        // The previous process may have crashed before it synced the last line, or the new file's directory entry.
        log.sync_all().await?;
        File::open(dir).await?.sync_all().await?;
        Ok(Replica { records, log, syncs })
    }

    /// Stores `record` if it is newer than the current record of `key`, and returns the newer of the two.
    pub async fn merge(&mut self, key: String, record: Record) -> io::Result<Record> {
        let newest = self.records.entry(key.clone()).or_default();
        if record > *newest {
            self.log
                .write_all((serde_json::to_string(&(key, &record))? + "\n").as_bytes())
                .await?;
            self.log.flush().await?;
            if self.syncs {
                self.log.sync_data().await?;
            }
            *newest = record;
        }
        Ok(newest.clone())
    }
}
