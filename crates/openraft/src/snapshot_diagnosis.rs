//! Finds out whether a wrong state comes from a snapshot, or from the call that has restored it.
//!
//! The data of a snapshot means nothing to the test. It therefore installs the snapshot in a second state machine, whose
//! previous state is not the node's. If the result is another, the snapshot alone does not explain the node's state.
//!
//! The data cannot be cloned, so the sender is asked for a second copy. That of the receiver would not do: some stores make
//! their current snapshot from their state, which is the one in doubt.

use crate::application::Application;
use crate::run_state::RunState;
use crate::state_machine::Snapshot;
use crate::storage::{OpenStorage, Storage};
use futures_util::stream;
use openraft::LogIdOptionExt;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::SnapshotMetaOf;
use schism_sim::executor::panic_capture::catch_future_panic;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::HostId;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;

/// The interval at which the diagnosis checks whether the reference has caught up, which it usually has.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The clients of a run are numbered from 1.
const UNUSED_CLIENT: u64 = 0;

/// The state of a node that may come from a snapshot.
pub(crate) struct RestoredState {
    pub node: HostId,
    pub version: usize,
    /// The position of the state among those of its version.
    pub position: usize,
    /// The version of the node's previous state, or `None` after `open`.
    pub previous_version: Option<usize>,
}

/// The evidence for the diagnosis.
pub(crate) struct SnapshotDiagnosis<A: Application> {
    /// A copy of each snapshot that a node may have sent or restored, by that node and the version.
    copies: RefCell<BTreeMap<(HostId, usize), Snapshot<A>>>,
    /// The last sender of a snapshot, by its receiver and its version.
    senders: RefCell<BTreeMap<(HostId, usize), HostId>>,
    /// The states that have not been compared with the reference. One stays here while it is examined.
    queue: RefCell<VecDeque<Rc<RestoredState>>>,
    added: Notify,
}

impl<A: Application> SnapshotDiagnosis<A> {
    pub(crate) fn new() -> SnapshotDiagnosis<A> {
        SnapshotDiagnosis {
            copies: RefCell::default(),
            senders: RefCell::default(),
            queue: RefCell::default(),
            added: Notify::new(),
        }
    }

    pub(crate) fn has_copy(&self, node: HostId, meta: &SnapshotMetaOf<A::Config>) -> bool {
        self.copies.borrow().contains_key(&(node, version::<A>(meta)))
    }

    pub(crate) fn add_copy(&self, node: HostId, snapshot: Snapshot<A>) {
        let key = (node, version::<A>(&snapshot.meta));
        self.copies.borrow_mut().insert(key, snapshot);
    }

    pub(crate) fn add_transfer(&self, sender: HostId, receiver: HostId, meta: &SnapshotMetaOf<A::Config>) {
        self.senders.borrow_mut().insert((receiver, version::<A>(meta)), sender);
    }

    pub(crate) fn add_state(&self, restored: RestoredState) {
        self.queue.borrow_mut().push_back(Rc::new(restored));
        self.added.notify_one();
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.queue.borrow().is_empty()
    }

    async fn next_state(&self) -> Rc<RestoredState> {
        while self.is_finished() {
            self.added.notified().await;
        }
        self.queue.borrow()[0].clone()
    }

    /// Removes the copy of the snapshot from which a state may come.
    fn take_copy(&self, restored: &RestoredState) -> Option<Snapshot<A>> {
        let sender = self.senders.borrow().get(&(restored.node, restored.version)).copied();
        let source = match (restored.previous_version, sender) {
            (Some(_), Some(sender)) => sender,
            _ => restored.node,
        };
        self.copies.borrow_mut().remove(&(source, restored.version))
    }
}

fn version<A: Application>(meta: &SnapshotMetaOf<A::Config>) -> usize {
    meta.last_log_id.next_index() as usize
}

/// Examines the first restored state that is wrong. `host` must have no faults.
pub(crate) async fn run<A: Application>(run: Rc<RunState<A>>, storage: impl Storage<A>, host: Host) {
    let mut has_examined = false;
    loop {
        let restored = run.diagnosis.next_state().await;

        if !has_examined
            && is_wrong(&run, restored.version, restored.position).await
            && let Some(snapshot) = run.diagnosis.take_copy(&restored)
        {
            has_examined = true;

            // After an error or a panic, the report names both calls.
            let installation = install_again(&run, &storage, &host, &restored, snapshot);
            if let Ok(Ok(state)) = catch_future_panic(installation).await {
                let mut observations = run.observations.borrow_mut();
                let states = observations.node_states.get_mut(&restored.version);
                let states = states.expect("the node has recorded its state");
                states[restored.position].state_from_snapshot = Some(state);
            }
        }
        run.diagnosis.queue.borrow_mut().pop_front();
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
    restored: &RestoredState,
    snapshot: Snapshot<A>,
) -> io::Result<A::State> {
    let OpenStorage {
        mut log, mut machine, ..
    } = storage.open(run.application, host, Some("diagnosis")).await?;

    // An installation without effect leaves an empty node as an empty snapshot does, so this machine must have some data.
    if has_stayed_empty(run, restored) {
        for index in 0..restored.version - 1 {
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

    machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await?;
    machine.state(run.application).await
}

/// Returns whether a node has had the initial state both before and after an installation.
fn has_stayed_empty<A: Application>(run: &RunState<A>, restored: &RestoredState) -> bool {
    let Some(previous_version) = restored.previous_version else {
        return false;
    };

    let observations = run.observations.borrow();
    let initial = &observations.reference_states[0];
    let state = &observations.node_states[&restored.version][restored.position].state;
    observations.reference_states.get(previous_version) == Some(initial) && state == initial
}
