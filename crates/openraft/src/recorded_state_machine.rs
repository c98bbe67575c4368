//! Records the state of a node after every call that changes it.

use crate::committed_log::CommittedLog;
use crate::observations::{Observations, StateObservation, StateSource};
use futures_util::future::LocalBoxFuture;
use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotDataOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{LogIdOptionExt, OptionalSend};
use schism_openraft_node::observer::{ObservedStateMachine, Observer};
use schism_raft_network::SupportedTypeConfig;
use schism_sim::host::Host;
use schism_trace::EventKind;
use send_wrapper::SendWrapper;
use std::cell::RefCell;
use std::fmt::Debug;
use std::io;
use std::rc::Rc;

type Observed<C, M> = ObservedStateMachine<C, M, SnapshotDataOf<C, M>>;

/// A function that returns the state `S` of a state machine `M`.
type StateReader<M, S> = dyn Fn(&M) -> LocalBoxFuture<'_, S>;

/// The parts of a run that a [`RecordedStateMachine`] uses.
pub(crate) struct RunHandle<C: SupportedTypeConfig, M, S> {
    pub read_state: Box<StateReader<M, S>>,
    pub observations: Rc<RefCell<Observations<S>>>,
    pub committed: Rc<CommittedLog<C>>,
}

/// The state machine that openraft gets. `M` is the application's state machine, and `S` is its state.
///
/// It also asks for the applied entry and the current snapshot far more often than openraft does, so that the observer
/// finds a wrong one right after the call that has caused it.
pub(crate) struct RecordedStateMachine<C: SupportedTypeConfig, M: RaftStateMachine<C>, S> {
    machine: Observed<C, M>,
    host: Host,
    observer: Observer<C>,
    run: SendWrapper<RunHandle<C, M, S>>,
    has_started: bool,
}

impl<C: SupportedTypeConfig, M: RaftStateMachine<C>, S: PartialEq + Debug> RecordedStateMachine<C, M, S> {
    pub(crate) fn new(machine: M, host: Host, observer: Observer<C>, run: RunHandle<C, M, S>) -> Self {
        RecordedStateMachine {
            machine: observer.wrap_state_machine(machine),
            host,
            observer,
            run: SendWrapper::new(run),
            has_started: false,
        }
    }

    pub(crate) async fn clone_inner(&self) -> M
    where
        M: Clone,
    {
        self.machine.inspect(async |machine| machine.clone()).await
    }

    pub(crate) async fn state(&self) -> S {
        self.machine
            .inspect(async |machine| (self.run.read_state)(machine).await)
            .await
    }

    async fn record_state(&mut self, source: StateSource) -> io::Result<()> {
        let (last_applied, _) = self.machine.applied_state().await?;
        let state = SendWrapper::new(self.state()).await;
        if self.host.is_halted() {
            return Ok(());
        }

        let observed = StateObservation {
            state,
            node: self.host.id(),
            time: self.host.scenario_time(),
            source,
        };
        let version = last_applied.next_index() as usize;
        let state_number = self.run.observations.borrow_mut().add_node_state(version, observed);

        if let Some(last_applied) = last_applied {
            self.host.record(EventKind::State {
                at: self.observer.position(&last_applied),
                state: state_number as u64,
            });
        }
        Ok(())
    }

    async fn check_current_snapshot(&mut self) {
        // openraft has not made this call, so its failure must not stop the node.
        let _ = self.machine.get_current_snapshot().await;
    }
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<C, M, S> RaftStateMachine<C> for RecordedStateMachine<C, M, S>
where
    C: SupportedTypeConfig,
    M: RaftStateMachine<C>,
    S: PartialEq + Debug + 'static,
{
    type SnapshotData = M::SnapshotData;
    type SnapshotBuilder = <Observed<C, M> as RaftStateMachine<C>>::SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        if !self.has_started {
            self.has_started = true;
            self.record_state(StateSource::Open).await?;
        }
        self.machine.applied_state().await
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        let entries = entries.inspect_ok(|(entry, responder)| {
            if self.host.is_halted() {
                return;
            }

            self.run.committed.record(entry);
            if responder.is_some() {
                self.run
                    .observations
                    .borrow_mut()
                    .awaited
                    .insert(entry.index() as usize);
            }
        });

        self.machine.apply(entries).await?;
        self.record_state(StateSource::Apply).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        // The previous builder has finished by now.
        self.check_current_snapshot().await;
        self.machine.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.machine.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, snapshot: M::SnapshotData) -> io::Result<()> {
        self.machine.install_snapshot(meta, snapshot).await?;
        self.record_state(StateSource::InstallSnapshot).await?;
        self.check_current_snapshot().await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, M::SnapshotData>>> {
        self.machine.get_current_snapshot().await
    }
}
