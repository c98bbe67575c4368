//! Records the state of a node after every call that changes it.

use crate::application::{Application, SnapshotData};
use crate::observations::{StateObservation, StateSource};
use crate::run_state::RunState;
use crate::snapshot_diagnosis::RestoredState;
use crate::state_machine::{Snapshot, StateMachine};
use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf};
use openraft::{LogIdOptionExt, OptionalSend};
use schism_openraft_node::observer::{ObservedStateMachine, Observer};
use schism_sim::host::Host;
use schism_trace::EventKind;
use send_wrapper::SendWrapper;
use std::io;
use std::rc::Rc;

/// The number of operations that the installation of a snapshot takes on a slow disk. The snapshots of a test are small, but a
/// real one often takes longer than an election timeout.
const INSTALLATION_DISK_OPERATIONS: u32 = 20;

type Observed<A> = ObservedStateMachine<<A as Application>::Config, StateMachine<A>, SnapshotData<A>>;

/// The state machine that openraft gets.
///
/// It also asks for the applied entry and the current snapshot far more often than openraft does, so that the observer
/// finds a wrong one right after the call that has caused it.
pub(crate) struct RecordedStateMachine<A: Application> {
    machine: Observed<A>,
    host: Host,
    observer: Observer<A::Config>,
    run: SendWrapper<Rc<RunState<A>>>,
    /// The version of the last state that was recorded.
    version: Option<usize>,
}

impl<A: Application> RecordedStateMachine<A> {
    pub(crate) fn new(
        machine: StateMachine<A>,
        host: Host,
        observer: Observer<A::Config>,
        run: Rc<RunState<A>>,
    ) -> Self {
        RecordedStateMachine {
            machine: observer.wrap_state_machine(machine),
            host,
            observer,
            run: SendWrapper::new(run),
            version: None,
        }
    }

    pub(crate) async fn share(&self) -> StateMachine<A>
    where
        A::StateMachine: Clone,
    {
        self.machine.inspect(StateMachine::share).await
    }

    pub(crate) async fn state(&self) -> io::Result<A::State> {
        let application = self.run.application;
        let state = self.machine.inspect(async |machine| machine.state(application).await);
        state
            .await
            .map_err(|error| io::Error::other(format!("`Application::state` has failed: {error}")))
    }

    async fn record_state(&mut self, source: StateSource) -> io::Result<()> {
        let (last_applied, _) = self.machine.applied_state().await?;
        let version = last_applied.next_index() as usize;
        let previous_version = self.version.replace(version);
        let Some(position) = SendWrapper::new(self.observe_state(version, source)).await? else {
            return Ok(());
        };

        // Snapshots are not involved in any other difference.
        let Some(last_applied) = last_applied else {
            return Ok(());
        };
        match source {
            StateSource::Apply => return Ok(()),
            StateSource::Open => {}
            StateSource::InstallSnapshot => self.host.record(EventKind::State {
                at: self.observer.position(&last_applied),
                state: position as u64,
            }),
        }

        if let Some(snapshot) = self.check_current_snapshot().await
            && source == StateSource::Open
        {
            self.run.diagnosis.add_copy(self.host.id(), snapshot);
        }
        self.run.diagnosis.add_state(RestoredState {
            node: self.host.id(),
            version,
            position,
            previous_version,
        });
        Ok(())
    }

    /// Adds the current state to the observations, and returns its position among those of its `version`. Returns `None` if
    /// the process has ended.
    async fn observe_state(&self, version: usize, source: StateSource) -> io::Result<Option<usize>> {
        let state = self.state().await?;
        if self.host.is_halted() {
            return Ok(None);
        }

        let observed = StateObservation {
            state,
            node: self.host.id(),
            time: self.host.scenario_time(),
            source,
            state_from_snapshot: None,
        };
        let position = self.run.observations.borrow_mut().add_node_state(version, observed);
        Ok(Some(position))
    }

    async fn check_current_snapshot(&mut self) -> Option<Snapshot<A>> {
        // openraft has not made this call, so its failure must not stop the node.
        self.machine.get_current_snapshot().await.ok()?
    }

    /// Each operation is as slow as the disk is when it begins, so the wait ends soon after the fault.
    async fn wait_for_slow_disk(&self) {
        for _ in 0..INSTALLATION_DISK_OPERATIONS {
            let delay = self.host.disk_delay();
            if delay.is_zero() {
                return;
            }
            tokio::time::sleep(delay).await;
        }
    }
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<A: Application> RaftStateMachine<A::Config> for RecordedStateMachine<A> {
    type SnapshotData = SnapshotData<A>;
    type SnapshotBuilder = <Observed<A> as RaftStateMachine<A::Config>>::SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<A::Config>>, StoredMembershipOf<A::Config>)> {
        if self.version.is_none() {
            self.record_state(StateSource::Open).await?;
        }
        self.machine.applied_state().await
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<A::Config>>> + Unpin + OptionalSend,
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

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<A::Config>, data: SnapshotData<A>) -> io::Result<()> {
        self.wait_for_slow_disk().await;
        self.machine.install_snapshot(meta, data).await?;
        self.record_state(StateSource::InstallSnapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot<A>>> {
        let Some(snapshot) = self.machine.get_current_snapshot().await? else {
            return Ok(None);
        };

        // openraft asks for the snapshot in order to send or to install it.
        if !self.run.diagnosis.has_copy(self.host.id(), &snapshot.meta)
            && let Some(copy) = self.check_current_snapshot().await
        {
            self.run.diagnosis.add_copy(self.host.id(), copy);
        }
        Ok(Some(snapshot))
    }
}
