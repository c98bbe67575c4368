//! Tests the store on each engine, and checks that injected bugs are found.

mod bugs;

use bugs::{IngestingFjall, UnsyncedLog};
#[cfg(feature = "rocksdb")]
use engines::Rocks;
use engines::{Command, Engine, Fjall, LogStore, StateMachine, TypeConfig, Values};
use openraft::BasicNode;
use proptest::prelude::*;
use schism_openraft::{Application, Disk};
use std::io;
use std::path::Path;
use std::sync::Arc;

struct Store {
    open_engine: fn(&Path) -> io::Result<Arc<dyn Engine>>,
}

impl Application for Store {
    type Config = TypeConfig;
    type Log = LogStore;
    type StateMachine = StateMachine;
    type State = Values;

    fn node(&self, number: u64) -> (u64, BasicNode) {
        (number, BasicNode::default())
    }

    async fn open(&self, disk: &Disk) -> io::Result<(LogStore, StateMachine)> {
        let open_engine = self.open_engine;
        let dir = disk.dir().to_owned();
        let engine = tokio::task::spawn_blocking(move || open_engine(&dir)).await??;
        Ok((LogStore::new(Arc::clone(&engine)), StateMachine::new(engine)))
    }

    fn commands(&self) -> impl Strategy<Value = Command> {
        // The optional letter also covers the empty key.
        let key = "[a-p]?";
        prop_oneof![
            3 => (key, "[a-z]{0,8}").prop_map(|(key, value)| Command::Put { key, value }),
            1 => key.prop_map(|key| Command::Delete { key }),
        ]
    }

    async fn state(&self, machine: &StateMachine) -> io::Result<Values> {
        machine.values()
    }
}

#[cfg(feature = "rocksdb")]
#[schism_openraft::test(threads = true)]
fn rocksdb_is_safe() -> Store {
    Store {
        open_engine: |dir| Ok(Arc::new(Rocks::open(dir)?)),
    }
}

#[schism_openraft::test(threads = true)]
fn fjall_is_safe() -> Store {
    Store {
        open_engine: |dir| Ok(Arc::new(Fjall::open(dir)?)),
    }
}

#[cfg(feature = "rocksdb")]
#[schism_openraft::test(threads = true)]
#[should_panic(expected = "log_durability")]
fn rocksdb_with_unsynced_log_loses_entries() -> Store {
    Store {
        open_engine: |dir| Ok(Arc::new(UnsyncedLog(Box::new(Rocks::open(dir)?)))),
    }
}

#[schism_openraft::test(threads = true)]
#[should_panic(expected = "log_durability")]
fn fjall_with_unsynced_log_loses_entries() -> Store {
    Store {
        open_engine: |dir| Ok(Arc::new(UnsyncedLog(Box::new(Fjall::open(dir)?)))),
    }
}

#[schism_openraft::test(threads = true)]
#[should_panic(expected = "`open` left another state")]
fn fjall_with_ingestion_loses_installed_snapshots() -> Store {
    Store {
        open_engine: |dir| Ok(Arc::new(IngestingFjall::open(dir)?)),
    }
}
