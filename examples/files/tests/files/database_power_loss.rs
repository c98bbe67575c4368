//! Databases that store a log and repeatedly lose power in the middle of a write.

use crate::line_protocol::{send_request, serve};
use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition};
use schism::fault::PowerLoss;
use schism::prelude::*;
use std::error::Error;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

trait Database: Send + Sized + 'static {
    /// Opens the database, recovering it if necessary.
    fn open(dir: &Path) -> Result<Self, Box<dyn Error>>;

    /// Appends a record and returns its index.
    fn append(&mut self, record: u64) -> Result<u64, Box<dyn Error>>;

    /// Returns all records.
    fn read(&self) -> Result<Vec<u64>, Box<dyn Error>>;
}

/// A SQLite database. It uses a rollback journal by default. If `WAL` is set, it uses a write-ahead log, whose index is
/// in shared memory.
struct Sqlite<const WAL: bool>(rusqlite::Connection);

impl<const WAL: bool> Database for Sqlite<WAL> {
    fn open(dir: &Path) -> Result<Self, Box<dyn Error>> {
        let database = rusqlite::Connection::open(dir.join("log.db"))?;
        database.pragma_update(None, "journal_mode", if WAL { "WAL" } else { "DELETE" })?;
        database.pragma_update(None, "synchronous", "EXTRA")?;
        database.execute(
            "create table if not exists log (place integer primary key, record integer)",
            (),
        )?;
        Ok(Sqlite(database))
    }

    fn append(&mut self, record: u64) -> Result<u64, Box<dyn Error>> {
        let transaction = self.0.transaction()?;
        let index = transaction.query_row("select count(*) from log", (), |row| row.get(0))?;
        transaction.execute("insert into log values (?1, ?2)", (index, record))?;
        transaction.commit()?;
        Ok(index)
    }

    fn read(&self) -> Result<Vec<u64>, Box<dyn Error>> {
        let mut all = self.0.prepare("select record from log order by place")?;
        let records = all.query_map((), |row| row.get(0))?;
        Ok(records.collect::<Result<_, _>>()?)
    }
}

const LOG: TableDefinition<'_, u64, u64> = TableDefinition::new("log");

impl Database for redb::Database {
    fn open(dir: &Path) -> Result<Self, Box<dyn Error>> {
        let database = redb::Database::create(dir.join("log.redb"))?;
        let transaction = database.begin_write()?;
        transaction.open_table(LOG)?;
        transaction.commit()?;
        Ok(database)
    }

    fn append(&mut self, record: u64) -> Result<u64, Box<dyn Error>> {
        let transaction = self.begin_write()?;
        let index = {
            let mut log = transaction.open_table(LOG)?;
            let index = log.len()?;
            log.insert(index, record)?;
            index
        };
        transaction.commit()?;
        Ok(index)
    }

    fn read(&self) -> Result<Vec<u64>, Box<dyn Error>> {
        let log = self.begin_read()?.open_table(LOG)?;
        let mut records = Vec::new();
        for row in log.iter()? {
            let (_index, record) = row?;
            records.push(record.value());
        }
        Ok(records)
    }
}

/// A service that stores a log in a database of type `D`.
struct DatabaseLog<D>(PhantomData<fn() -> D>);

impl<D> Default for DatabaseLog<D> {
    fn default() -> Self {
        DatabaseLog(PhantomData)
    }
}

impl<D: Database> Service for DatabaseLog<D> {
    type Model = Log;

    fn model(&self) -> Log {
        Log
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let mut database = D::open(host.data_dir()).expect("the database should recover");

        let handler = move |op| match op {
            LogOp::Append(record) => {
                let index = database.append(record)?;
                Ok(LogResponse::Appended(Some(index)))
            }
            LogOp::Read { from } => {
                let records = database.read()?;
                Ok(LogResponse::Records(records.into_iter().skip(from as usize).collect()))
            }
        };
        serve(handler).await;
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, LogOp>) -> CallResult<LogResponse> {
        send_request(call.node, call.op).await
    }
}

impl<D: Database> SystemUnderTest for DatabaseLog<D> {}

/// Causes fifty power losses with torn writes, each during a randomly chosen write or sync. The database must recover
/// all acknowledged records every time. `SCHISM_SEEDS=20` gives a thousand power losses in total.
async fn fifty_power_losses<D: Database>(cluster: Cluster<DatabaseLog<D>>) -> Result<(), ClientError> {
    let mut record = 0;
    for _ in 0..50 {
        let failing_operation = 1 + cluster.client_host().random_below(80);
        cluster.inject(
            PowerLoss::new("n1")
                .with_torn_writes(true)
                .at_operation(failing_operation),
        );

        while cluster.call("n1", LogOp::Append(record)).await.is_ok() {
            record += 1;
        }
        // The failed append may have taken effect, so its record is not used again.
        record += 1;

        cluster.restart("n1");
        cluster.call_any(LogOp::Read { from: 0 }).await?;
    }
    Ok(())
}

#[schism::test(nodes = 1, seeds = 5)]
async fn sqlite_recovers(cluster: Cluster<DatabaseLog<Sqlite<false>>>) -> Result<(), ClientError> {
    fifty_power_losses(cluster).await
}

#[schism::test(nodes = 1, seeds = 5)]
async fn sqlite_with_wal_recovers(cluster: Cluster<DatabaseLog<Sqlite<true>>>) -> Result<(), ClientError> {
    fifty_power_losses(cluster).await
}

#[schism::test(nodes = 1, seeds = 5)]
async fn redb_recovers(cluster: Cluster<DatabaseLog<redb::Database>>) -> Result<(), ClientError> {
    fifty_power_losses(cluster).await
}
