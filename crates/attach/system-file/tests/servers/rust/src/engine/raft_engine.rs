//! raft-engine, the log of TiKV, which also stores keys and values for each Raft group.

use super::{Durability, Engine};
use crate::Result;
use raft_engine::{Config, LogBatch};
use std::path::Path;

const GROUP: u64 = 1;
/// A key that no request has, because it contains the separator of a path.
const OPENED: &str = "/opened";

/// Syncs with the flag of `write`.
pub struct RaftEngine(raft_engine::Engine);

impl Engine for RaftEngine {
    fn open(dir: &Path) -> Result<RaftEngine> {
        let config = Config {
            dir: dir.display().to_string(),
            ..Config::default()
        };
        let mut engine = RaftEngine(raft_engine::Engine::open(config)?);

        // Only a batch that is not empty syncs the log.
        engine.put(OPENED, "", Durability::Synced)?;
        Ok(engine)
    }

    fn get(&self, key: &str) -> Result<Option<String>> {
        let value = self.0.get(GROUP, key.as_bytes());
        Ok(value.map(String::from_utf8).transpose()?)
    }

    fn put(&mut self, key: &str, value: &str, durability: Durability) -> Result<()> {
        let mut batch = LogBatch::default();
        batch.put(GROUP, key.into(), value.into())?;
        self.0.write(&mut batch, durability == Durability::Synced)?;
        Ok(())
    }
}

/// Calls `Engine::sync` after the write instead. In 0.4.2, that method syncs nothing.
pub struct SeparateSync(RaftEngine);

impl Engine for SeparateSync {
    fn open(dir: &Path) -> Result<SeparateSync> {
        RaftEngine::open(dir).map(SeparateSync)
    }

    fn get(&self, key: &str) -> Result<Option<String>> {
        self.0.get(key)
    }

    fn put(&mut self, key: &str, value: &str, durability: Durability) -> Result<()> {
        let SeparateSync(engine) = self;
        engine.put(key, value, Durability::Unsynced)?;
        if durability == Durability::Synced {
            engine.0.sync()?;
        }
        Ok(())
    }
}
