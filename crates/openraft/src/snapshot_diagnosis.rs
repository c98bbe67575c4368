//! Finds out whether a wrong state comes from a snapshot, or from the call that has restored it.
//!
//! The data of a snapshot means nothing to the test. It therefore installs the snapshot in a second state machine, whose
//! previous state is not the node's. If the result is another, the snapshot alone does not explain the node's state.

use crate::application::Application;
use crate::run_state::RunState;
use crate::state_machine::Snapshot;
use crate::storage::{OpenStorage, Storage};
use futures_util::stream;
use openraft::LogIdOptionExt;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use schism_sim::executor::panic_capture::catch_future_panic;
use schism_sim::host::{Host, SimStateAccess};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;

/// The interval at which the diagnosis checks whether the reference has caught up, which it usually has.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The clients of a run are numbered from 1.
const UNUSED_CLIENT: u64 = 0;

/// The current snapshot of a node whose state has just been replaced, and has the same version.
pub(crate) struct RestoredSnapshot<A: Application> {
    pub snapshot: Snapshot<A>,
    /// The position of the node's state among those of its version.
    pub position: usize,
    /// The version of the node's previous state, or `None` after `open`.
    pub previous_version: Option<usize>,
}

impl<A: Application> RestoredSnapshot<A> {
    fn version(&self) -> usize {
        self.snapshot.meta.last_log_id.next_index() as usize
    }
}

/// The snapshots whose results have not been compared with the reference.
pub(crate) struct RestoredSnapshots<A: Application> {
    queue: RefCell<VecDeque<RestoredSnapshot<A>>>,
    /// Their number, including the one that is being examined.
    count: Cell<usize>,
    added: Notify,
}

impl<A: Application> RestoredSnapshots<A> {
    pub(crate) fn new() -> RestoredSnapshots<A> {
        RestoredSnapshots {
            queue: RefCell::default(),
            count: Cell::new(0),
            added: Notify::new(),
        }
    }

    pub(crate) fn push(&self, restored: RestoredSnapshot<A>) {
        self.queue.borrow_mut().push_back(restored);
        self.count.update(|count| count + 1);
        self.added.notify_one();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count.get() == 0
    }

    async fn next(&self) -> RestoredSnapshot<A> {
        loop {
            if let Some(restored) = self.queue.borrow_mut().pop_front() {
                return restored;
            }
            self.added.notified().await;
        }
    }
}

/// Examines the first restored snapshot that has left a wrong state. `host` must have no faults.
pub(crate) async fn run<A: Application>(run: Rc<RunState<A>>, storage: impl Storage<A>, host: Host) {
    let mut has_examined = false;
    loop {
        let restored = run.restored_snapshots.next().await;
        let version = restored.version();
        let position = restored.position;

        if !has_examined && is_wrong(&run, version, position).await {
            has_examined = true;

            // After an error or a panic, the report names both calls.
            if let Ok(Ok(state)) = catch_future_panic(install_again(&run, &storage, &host, restored)).await {
                let mut observations = run.observations.borrow_mut();
                let states = observations
                    .node_states
                    .get_mut(&version)
                    .expect("the node has recorded its state");
                states[position].state_from_snapshot = Some(state);
            }
        }
        run.restored_snapshots.count.update(|count| count - 1);
    }
}

/// Returns whether the state at `position` among those of `version` differs from the reference, unless that has failed.
async fn is_wrong<A: Application>(run: &RunState<A>, version: usize, position: usize) -> bool {
    while run.observations.borrow().reference_states.len() <= version {
        if run.failure.get().is_some() {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let observations = run.observations.borrow();
    observations.node_states[&version][position].state != observations.reference_states[version]
}

/// Returns the state that the snapshot gives to a new state machine.
async fn install_again<A: Application>(
    run: &RunState<A>,
    storage: &impl Storage<A>,
    host: &Host,
    restored: RestoredSnapshot<A>,
) -> io::Result<A::State> {
    let OpenStorage {
        mut log, mut machine, ..
    } = storage.open(run.application, host, Some("diagnosis")).await?;

    // An installation without effect leaves an empty node as an empty snapshot does, so this machine must have some data.
    if has_stayed_empty(run, &restored) {
        for index in 0..restored.version() - 1 {
            let mut entry = run.committed.entry(index).await;
            if entry.get_membership().is_none() {
                let command = (run.command)(host.sim_state().seed(), index as u32);
                let command = run.application.add_request_id(command, UNUSED_CLIENT, index as u64);
                entry = RaftEntry::new_normal(entry.log_id(), command);
            }

            log.append([entry.clone()], IOFlushed::noop()).await?;
            machine.apply(stream::iter([Ok((entry, None))])).await?;
        }
    }

    let Snapshot::<A> { meta, snapshot } = restored.snapshot;
    machine.install_snapshot(&meta, snapshot).await?;
    machine.state(run.application).await
}

/// Returns whether a node has had the initial state both before and after an installation.
fn has_stayed_empty<A: Application>(run: &RunState<A>, restored: &RestoredSnapshot<A>) -> bool {
    let Some(previous_version) = restored.previous_version else {
        return false;
    };

    let observations = run.observations.borrow();
    let initial = &observations.reference_states[0];
    let state = &observations.node_states[&restored.version()][restored.position].state;
    observations.reference_states.get(previous_version) == Some(initial) && state == initial
}
