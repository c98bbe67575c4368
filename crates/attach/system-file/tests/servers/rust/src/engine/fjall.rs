//! fjall, a log-structured merge tree with background threads.

use super::{Durability, Engine};
use crate::Result;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use std::path::Path;

pub struct Fjall {
    database: Database,
    keyspace: Keyspace,
}

impl Engine for Fjall {
    fn open(dir: &Path) -> Result<Fjall> {
        let database = Database::builder(dir).open()?;
        let keyspace = database.keyspace("values", KeyspaceCreateOptions::default)?;
        database.persist(PersistMode::SyncAll)?;
        Ok(Fjall { database, keyspace })
    }

    fn get(&self, key: &str) -> Result<Option<String>> {
        let Some(value) = self.keyspace.get(key)? else {
            return Ok(None);
        };
        Ok(Some(String::from_utf8(value.to_vec())?))
    }

    fn put(&mut self, key: &str, value: &str, durability: Durability) -> Result<()> {
        self.keyspace.insert(key, value)?;
        if durability == Durability::Synced {
            self.database.persist(PersistMode::SyncAll)?;
        }
        Ok(())
    }
}
