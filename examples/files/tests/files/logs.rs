//! A service that appends to log files with `std::fs`. Each node stores the logs of some of the keys.

use crate::line_protocol::{send_request, serve};
use schism::prelude::*;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

pub struct Logs {
    /// Whether a record is synced before it is acknowledged.
    pub syncs: bool,
}

/// Appends an eight-byte record to the log of `key` and returns its index.
pub fn append(dir: &Path, key: u64, record: u64, syncs: bool) -> io::Result<u64> {
    let path = dir.join(format!("{key}.log"));
    let is_new = !path.exists();
    let mut log = File::options().append(true).create(true).open(path)?;
    log.write_all(&record.to_le_bytes())?;
    if syncs {
        log.sync_data()?;
    }
    if syncs && is_new {
        // A new file is durable only once its directory has been synced.
        File::open(dir)?.sync_all()?;
    }
    Ok(log.metadata()?.len() / 8 - 1)
}

pub fn read(dir: &Path, key: u64) -> io::Result<Vec<u64>> {
    let path = dir.join(format!("{key}.log"));
    let bytes = if path.exists() { fs::read(path)? } else { Vec::new() };
    Ok(bytes.chunks_exact(8).map(|record| u64::from_le_bytes(record.try_into().unwrap())).collect())
}

impl Service for Logs {
    type Model = PerKey<Log>;

    fn model(&self) -> PerKey<Log> {
        PerKey(Log)
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let handler = move |(key, op)| {
            Ok(match op {
                LogOp::Append(record) => LogResponse::Appended(Some(append(host.data_dir(), key, record, self.syncs)?)),
                LogOp::Read { from } => {
                    LogResponse::Records(read(host.data_dir(), key)?.into_iter().skip(from as usize).collect())
                }
            })
        };
        serve(handler).await;
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, (u64, LogOp)>) -> CallResult<LogResponse> {
        let owner = format!("n{}", call.op.0 % 3 + 1);
        match call.node == owner {
            true => send_request(&owner, call.op).await,
            false => CallResult::Refused { leader_hint: Some(owner) },
        }
    }
}

#[schism::test(seeds = 100)]
fn synced_before_it_is_acknowledged() -> Logs {
    Logs { syncs: true }
}

#[schism::test(seeds = 10)]
#[ignore = "expected to fail"]
fn acknowledged_before_it_is_synced() -> Logs {
    Logs { syncs: false }
}
