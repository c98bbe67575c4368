//! A node's durable state. It is kept in memory, and each change to it is appended to a [`journal`] on the disk.
//!
//! A change is visible in memory at once, and is queued for the disk. A task that must wait for durability requests a flush.
//! The first request starts a commit: all queued changes are written as one record, which is then synced. Changes that are
//! queued in the meantime share the next commit (group commit). If the power fails before the sync, a record survives either
//! whole or not at all.

pub mod journal;

use crate::host::{CommitStep, Event, Host};
use crate::shared::Shared;
use journal::{Journal, OpenError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::ops::Deref;
use tokio::sync::{oneshot, watch};

/// A file that can grow. Every method blocks, and returns an error if the disk fails or is full.
#[expect(clippy::missing_errors_doc, reason = "they are the same for all methods")]
pub trait Disk: Send + 'static {
    /// Returns the length in bytes.
    fn length(&mut self) -> io::Result<u64>;

    /// Extends the disk with zeros to `length` bytes.
    fn grow(&mut self, length: u64) -> io::Result<()>;

    /// Fills `bytes` with the data at `offset`.
    fn read(&mut self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// Writes `bytes` at `offset`. Until the next sync, a power loss may keep any of the sectors.
    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes all earlier writes and the length durable.
    fn sync(&mut self) -> io::Result<()>;
}

/// A state that can be rebuilt from a copy and the changes since.
pub trait DurableState: Clone + Send + Serialize + DeserializeOwned + 'static {
    /// The name and version of the encoding. A disk with any other is refused.
    const FORMAT: &'static str;

    /// A change to the state.
    type Change: Clone + Send + Serialize + DeserializeOwned + 'static;

    /// Applies `change`. The result must depend on nothing else.
    fn apply(&mut self, change: Self::Change);
}

/// A record of the journal. The first one holds the state, and all others hold changes.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
enum Record<S: DurableState> {
    State(S),
    Changes(Vec<S::Change>),
}

/// A callback that runs once all previously queued changes are durable, or their commit has failed.
type Waiter = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The state `S` of a node, and its journal. Clones refer to the same storage.
#[derive(Clone)]
pub struct Storage<H, S: DurableState> {
    host: H,
    state: Shared<S>,
    queue: Shared<Queue<S::Change>>,
    journal: Shared<Journal>,
    /// The error of a failed commit. Memory and disk then differ, so all later commits fail too.
    failure: watch::Sender<Option<String>>,
}

/// What waits for the next commit.
struct Queue<C> {
    changes: Vec<C>,
    waiters: Vec<Waiter>,
    is_committing: bool,
}

/// Opens the journal on `disk`, and returns it with the state that it holds, or with `None` if it is new.
///
/// # Errors
/// Returns the same errors as [`Storage::open`].
pub fn recover<S: DurableState>(disk: impl Disk, slack_bytes: u64) -> Result<(Journal, Option<S>), OpenError> {
    Journal::open(Box::new(disk), S::FORMAT, slack_bytes, replay)
}

fn replay<S: DurableState>(records: Vec<Record<S>>) -> Result<Option<S>, OpenError> {
    let mut recovered: Option<S> = None;
    for record in records {
        match (record, &mut recovered) {
            (Record::State(state), None) => recovered = Some(state),
            (Record::Changes(changes), Some(state)) => {
                for change in changes {
                    state.apply(change);
                }
            }
            _ => return Err(OpenError::corrupt("the order of the records")),
        }
    }
    Ok(recovered)
}

impl<H: Host, S: DurableState> Storage<H, S> {
    /// Loads the state from `disk`. If the disk is blank, makes the `initial` state durable first. This blocks. See
    /// [`Journal::open`] for `slack_bytes`.
    ///
    /// # Errors
    /// Returns an error if the disk holds other data, is corrupt or fails. Corrupt and other data is left unchanged.
    pub fn open(host: H, disk: impl Disk, slack_bytes: u64, initial: impl FnOnce() -> S) -> Result<Self, OpenError> {
        let (mut journal, recovered) = recover(disk, slack_bytes)?;
        let state = match recovered {
            Some(state) => state,
            None => {
                let state = initial();
                journal.append(&Record::State(state.clone()))?;
                journal.sync()?;
                state
            }
        };

        let queue = Queue {
            changes: Vec::new(),
            waiters: Vec::new(),
            is_committing: false,
        };
        Ok(Storage {
            host,
            state: Shared::new(state),
            queue: Shared::new(queue),
            journal: Shared::new(journal),
            failure: watch::Sender::new(None),
        })
    }

    /// Borrows the state, with all changes so far, whether or not they are durable. See [`Shared::read`].
    pub fn read(&self) -> impl Deref<Target = S> {
        self.state.read()
    }

    /// Returns a handle to the state in memory.
    pub fn state(&self) -> Shared<S> {
        self.state.clone()
    }

    /// Applies `change` to the state in memory, and queues it for the next flush.
    pub fn update(&self, change: S::Change) {
        self.queue.lock().changes.push(change.clone());
        self.state.lock().apply(change);
    }

    /// Calls `waiter` when all changes so far are durable.
    pub fn flush(&self, waiter: impl FnOnce(io::Result<()>) + Send + 'static) {
        let mut queue = self.queue.lock();
        queue.waiters.push(Box::new(waiter));

        if !queue.is_committing {
            queue.is_committing = true;
            self.host.spawn(self.clone().commit_while_awaited());
        }
    }

    /// Waits until all changes so far are durable.
    ///
    /// # Errors
    /// Returns an error if the disk fails, or has failed before.
    pub async fn flushed(&self) -> io::Result<()> {
        if self.is_durable() {
            return Ok(());
        }

        let (sender, receiver) = oneshot::channel();
        // The receiver may have been dropped.
        self.flush(|result| drop(sender.send(result)));

        receiver
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the process ended before the flush completed")))
    }

    fn is_durable(&self) -> bool {
        let queue = self.queue.lock();
        queue.changes.is_empty() && !queue.is_committing && self.failure.borrow().is_none()
    }

    /// Waits until a commit has failed, and returns its error. The node must then stop.
    pub async fn wait_for_failure(&self) -> io::Error {
        let mut failure = self.failure.subscribe();
        // This cannot fail, because `self` has the sender.
        let _ = failure.wait_for(Option::is_some).await;
        io::Error::other(failure.borrow().clone().unwrap_or_default())
    }

    /// Commits batches of changes until no task waits for one.
    async fn commit_while_awaited(self) {
        loop {
            // A waiter that arrives during the commit may depend on later changes, so it must wait for the next.
            let waiters = std::mem::take(&mut self.queue.lock().waiters);
            if waiters.is_empty() {
                self.queue.lock().is_committing = false;
                return;
            }

            let has_failed = self.failure.borrow().is_some();
            if !has_failed && let Err(error) = self.commit().await {
                self.failure.send_replace(Some(error.to_string()));
            }

            for waiter in waiters {
                let failure = self.failure.borrow().clone();
                waiter(failure.map_or(Ok(()), |message| Err(io::Error::other(message))));
            }
        }
    }

    /// Makes the queued changes durable.
    async fn commit(&self) -> io::Result<()> {
        let changes = std::mem::take(&mut self.queue.lock().changes);
        if changes.is_empty() {
            return Ok(());
        }

        // Either kind of write stores the changes. They use different parts of the disk, so if there is no room for one, there
        // may be room for the other.
        let is_full = |error: &io::Error| error.kind() == io::ErrorKind::StorageFull;
        if self.journal.read().needs_compaction() {
            match self.write_state().await {
                Err(error) if is_full(&error) => self.write_changes(changes).await?,
                result => result?,
            }
        } else {
            match self.write_changes(changes).await {
                Err(error) if is_full(&error) => self.write_state().await?,
                result => result?,
            }
        }

        let journal = self.journal.clone();
        self.host
            .run_on_disk(CommitStep::Sync, move || journal.lock().sync())
            .await
    }

    async fn write_changes(&self, changes: Vec<S::Change>) -> io::Result<()> {
        let journal = self.journal.clone();
        let append = move || journal.lock().append(&Record::<S>::Changes(changes));
        self.host.run_on_disk(CommitStep::Write, append).await
    }

    /// Starts a new journal with the current state.
    async fn write_state(&self) -> io::Result<()> {
        // The state includes the queued changes, which must not be applied to it again.
        self.queue.lock().changes.clear();
        let record = Record::State(self.read().clone());

        let journal = self.journal.clone();
        let compact = move || journal.lock().compact(&record);
        self.host.run_on_disk(CommitStep::Write, compact).await?;

        self.host.report(Event::JournalCompacted);
        Ok(())
    }
}
