//! Group commit for a [database](Database): changes are queued and made durable in batches.
//!
//! A change is visible in the node's memory immediately and is queued here. A task that must wait for durability
//! requests a flush. The first request starts one: all queued changes are written, then synced after the disk's
//! latency. Changes queued in the meantime wait for the next flush. If power fails before the sync, either the whole
//! batch survives or none of it.

use schism_run::systems::row_database::Database;
use schism_sim::host::{Host, lock};
use schism_trace::EventKind;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// A callback that runs once all previously queued changes are durable, or the flush has failed.
type Waiter = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A function that writes a batch of changes atomically.
pub type WriteBatchFn<C> = fn(&Database, Vec<C>) -> io::Result<()>;

/// A function that is called before a batch of changes is written. It returns events that describe the state that would
/// survive a power loss at that point.
type DurabilityProbe<C> = Arc<dyn Fn(&Database, &[C]) -> Option<[EventKind; 2]> + Send + Sync>;

/// A group-commit queue for a node's disk. `C` is the system's change type.
pub struct WriteQueue<C> {
    host: Host,
    database: Arc<Database>,
    write: WriteBatchFn<C>,
    probe: Option<DurabilityProbe<C>>,
    queued: Arc<Mutex<QueueState<C>>>,
}

// A derived impl would require changes to be cloneable.
impl<C> Clone for WriteQueue<C> {
    fn clone(&self) -> WriteQueue<C> {
        WriteQueue {
            host: self.host.clone(),
            database: self.database.clone(),
            write: self.write,
            probe: self.probe.clone(),
            queued: self.queued.clone(),
        }
    }
}

struct QueueState<C> {
    changes: Vec<C>,
    waiters: Vec<Waiter>,
    is_flushing: bool,
    /// The error of a failed commit. Memory and disk then differ, so no further writes are allowed.
    failed: Option<String>,
}

impl<C: 'static> WriteQueue<C> {
    /// Creates a queue that writes to `database` on the disk of `host`.
    pub fn new(host: Host, database: Database, write: WriteBatchFn<C>) -> WriteQueue<C> {
        let queued = QueueState {
            changes: Vec::new(),
            waiters: Vec::new(),
            is_flushing: false,
            failed: None,
        };

        WriteQueue {
            host,
            database: Arc::new(database),
            write,
            probe: None,
            queued: Arc::new(Mutex::new(queued)),
        }
    }

    /// Sets a probe that inspects the disk before each flush. The probe's events are recorded just before the sync,
    /// when the durable state lags furthest behind memory.
    pub fn with_probe(
        self,
        probe: impl Fn(&Database, &[C]) -> Option<[EventKind; 2]> + Send + Sync + 'static,
    ) -> WriteQueue<C> {
        WriteQueue {
            probe: Some(Arc::new(probe)),
            ..self
        }
    }

    /// Queues a change.
    pub fn push(&self, change: C) {
        lock(&self.queued).changes.push(change);
    }

    /// Calls `waiter` when everything queued so far is durable.
    pub fn flush(&self, waiter: impl FnOnce(io::Result<()>) + Send + 'static) {
        let mut queued = lock(&self.queued);
        queued.waiters.push(Box::new(waiter));
        if queued.is_flushing {
            return;
        }
        queued.is_flushing = true;
        drop(queued);

        let this = self.clone();
        self.host.spawn(async move { this.run().await });
    }

    /// Waits until everything queued so far is durable.
    ///
    /// # Errors
    /// Returns an error if the disk fails or the process ends before the flush completes.
    pub async fn flushed(&self) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        // The receiver may have been dropped.
        self.flush(|result| drop(sender.send(result)));

        receiver
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the process ended before the flush completed")))
    }

    /// Commits batches until no task waits for a flush.
    async fn run(&self) {
        loop {
            let changes = std::mem::take(&mut lock(&self.queued).changes);
            let waiters = std::mem::take(&mut lock(&self.queued).waiters);

            let failed = self.commit(changes).await.err().map(|error| error.to_string());

            for waiter in waiters {
                match &failed {
                    None => waiter(Ok(())),
                    Some(message) => waiter(Err(io::Error::other(message.clone()))),
                }
            }

            let mut queued = lock(&self.queued);
            // A stored failure makes all later commits fail too.
            queued.failed = failed;
            if queued.waiters.is_empty() {
                queued.is_flushing = false;
                return;
            }
        }
    }

    /// Writes `changes`, and syncs them after the disk's latency.
    async fn commit(&self, changes: Vec<C>) -> io::Result<()> {
        // The probe sees what is durable before this write. That holds until the sync, so it is recorded just before.
        let probe_events = self.probe.as_ref().and_then(|probe| probe(&self.database, &changes));

        let earlier_failure = lock(&self.queued).failed.clone();
        let written = match earlier_failure {
            Some(message) => Err(io::Error::other(message)),
            None => (self.write)(&self.database, changes),
        };
        // Even a failed write takes the disk's latency.
        tokio::time::sleep(self.host.disk_latency()).await;
        written?;

        // After a failure, another process may own the disk by now.
        if self.database.is_usable()
            && let Some(events) = probe_events
        {
            for event in events {
                self.host.record(event);
            }
        }

        self.database.sync()
    }
}
