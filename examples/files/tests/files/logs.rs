//! A service that appends to log files with `std::fs`. Each node stores the logs of some of the keys.

use crate::line_protocol::{send_request, serve};
use schism::fault::PowerLoss;
use schism::prelude::*;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

pub struct Logs {
    /// Whether a record is synced before it is acknowledged.
    pub syncs: bool,
    /// Whether a node verifies the checksums when it starts, and truncates each log at its first torn record.
    pub recovers: bool,
}

/// The size of a record in bytes: a number, followed by its complement as a checksum.
const RECORD_SIZE: usize = 16;

/// Decodes eight bytes at `offset`.
fn number_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(bytes[offset..offset + 8].try_into().unwrap())
}

fn is_intact(record: &[u8]) -> bool {
    let checksum = number_at(record, 8);
    checksum == !number_at(record, 0)
}

/// Appends a record to the log of `key` and returns its index.
pub fn append(dir: &Path, key: u64, record: u64, syncs: bool) -> io::Result<u64> {
    let path = dir.join(format!("{key}.log"));
    let is_new = !path.exists();
    let mut log = File::options().append(true).create(true).open(path)?;
    let checksum = !record;
    log.write_all(&[record.to_le_bytes(), checksum.to_le_bytes()].concat())?;

    if syncs {
        log.sync_data()?;
    }
    if syncs && is_new {
        // A new file is durable only once its directory has been synced.
        File::open(dir)?.sync_all()?;
    }

    let record_count = log.metadata()?.len() / RECORD_SIZE as u64;
    Ok(record_count - 1)
}

pub fn read(dir: &Path, key: u64) -> io::Result<Vec<u64>> {
    let path = dir.join(format!("{key}.log"));
    let bytes = if path.exists() { fs::read(path)? } else { Vec::new() };
    let (records, _) = bytes.as_chunks::<RECORD_SIZE>();
    Ok(records.iter().map(|record| number_at(record, 0)).collect())
}

/// Replaces each log with a durable copy that ends before its first torn record. Syncing the log again would not be
/// enough, because Linux marks pages as clean after a failed sync.
fn recover(dir: &Path) -> io::Result<()> {
    let paths = fs::read_dir(dir)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;

    let copy = dir.join("copy");
    for path in paths.iter().filter(|path| **path != copy) {
        let bytes = fs::read(path)?;
        let (records, _) = bytes.as_chunks::<RECORD_SIZE>();
        let intact_count = records.iter().take_while(|record| is_intact(*record)).count();

        let mut log = File::create(&copy)?;
        log.write_all(&bytes[..intact_count * RECORD_SIZE])?;
        log.sync_all()?;
        fs::rename(&copy, path)?;
    }

    File::open(dir)?.sync_all()
}

impl Service for Logs {
    type Model = PerKey<Log>;

    fn model(&self) -> PerKey<Log> {
        PerKey(Log)
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        if self.recovers {
            recover(host.data_dir()).unwrap_or_else(|error| host.exit(error));
        }

        let handler = move |(key, op)| match op {
            LogOp::Append(record) => match append(host.data_dir(), key, record, self.syncs) {
                Ok(index) => Ok(LogResponse::Appended(Some(index))),
                // After an error, a read could return a record that is not durable.
                Err(error) => host.exit(error),
            },
            LogOp::Read { from } => {
                let records = read(host.data_dir(), key)?;
                Ok(LogResponse::Records(records.into_iter().skip(from as usize).collect()))
            }
        };
        serve(handler).await;
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, (u64, LogOp)>) -> CallResult<LogResponse> {
        let (key, _) = call.op;
        let owner = format!("n{}", key % 3 + 1);
        if call.node != owner {
            return CallResult::Refused {
                leader_hint: Some(owner),
            };
        }

        send_request(&owner, call.op).await
    }
}

impl SystemUnderTest for Logs {}

#[schism::test(seeds = 100)]
fn synced_before_it_is_acknowledged() -> Logs {
    Logs {
        syncs: true,
        recovers: true,
    }
}

#[schism::test(seeds = 10)]
#[ignore = "expected to fail"]
fn acknowledged_before_it_is_synced() -> Logs {
    Logs {
        syncs: false,
        recovers: true,
    }
}

/// Cuts the power ten times between the write of a record and its sync.
async fn tear_appends(cluster: Cluster<Logs>) -> Result<(), ClientError> {
    for round in 1..=10 {
        cluster.call_any((0, LogOp::Append(2 * round))).await?;

        cluster.inject(PowerLoss::new("n1").with_torn_writes(true).at_operation(2));
        assert!(cluster.call("n1", (0, LogOp::Append(2 * round + 1))).await.is_err());

        cluster.restart("n1");
        cluster.call_any((0, LogOp::Read { from: 0 })).await?;
    }
    Ok(())
}

#[schism::test(nodes = 1, service = Logs { syncs: true, recovers: true })]
async fn torn_record_is_truncated(cluster: Cluster<Logs>) -> Result<(), ClientError> {
    tear_appends(cluster).await
}

#[schism::test(nodes = 1, service = Logs { syncs: true, recovers: false })]
#[ignore = "expected to fail"]
async fn torn_record_is_served(cluster: Cluster<Logs>) -> Result<(), ClientError> {
    tear_appends(cluster).await
}
