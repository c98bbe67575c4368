//! redb, a copy-on-write B-tree in one file.

use super::{Durability, Engine};
use crate::Result;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use std::path::Path;

const TABLE: TableDefinition<&str, &str> = TableDefinition::new("values");

pub struct Redb(Database);

impl Engine for Redb {
    fn open(dir: &Path) -> Result<Redb> {
        let database = Database::create(dir.join("store.redb"))?;
        let transaction = database.begin_write()?;
        transaction.open_table(TABLE)?;
        transaction.commit()?;
        Ok(Redb(database))
    }

    fn get(&self, key: &str) -> Result<Option<String>> {
        let table = self.0.begin_read()?.open_table(TABLE)?;
        Ok(table.get(key)?.map(|value| value.value().to_owned()))
    }

    fn put(&mut self, key: &str, value: &str, durability: Durability) -> Result<()> {
        let mut transaction = self.0.begin_write()?;
        if durability == Durability::Unsynced {
            transaction.set_durability(redb::Durability::None)?;
        }
        transaction.open_table(TABLE)?.insert(key, value)?;
        Ok(transaction.commit()?)
    }
}
