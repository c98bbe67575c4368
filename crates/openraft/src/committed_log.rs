//! The entries that the nodes of a run have applied, which the reference applies after them.

use openraft::RaftTypeConfig;
use openraft::entry::RaftEntry;
use openraft::type_config::alias::EntryOf;
use std::cell::RefCell;
use tokio::sync::Notify;

/// Every entry that a node has applied, from index 0.
pub(crate) struct CommittedLog<C: RaftTypeConfig> {
    entries: RefCell<Vec<EntryOf<C>>>,
    new_commit: Notify,
}

impl<C: RaftTypeConfig<Entry: Clone>> CommittedLog<C> {
    pub(crate) fn new() -> CommittedLog<C> {
        CommittedLog {
            entries: RefCell::default(),
            new_commit: Notify::new(),
        }
    }

    /// Records that a node applies `entry`. The check `state_machine_safety` compares it with those of the other nodes.
    pub(crate) fn record(&self, entry: &EntryOf<C>) {
        if entry.index() as usize == self.len() {
            self.entries.borrow_mut().push(entry.clone());
            self.new_commit.notify_one();
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.borrow().len()
    }

    /// Waits for the committed entry at `index`.
    pub(crate) async fn entry(&self, index: usize) -> EntryOf<C> {
        while self.len() <= index {
            self.new_commit.notified().await;
        }
        self.entries.borrow()[index].clone()
    }
}
