//! The ways in which the application's storage can run.

use crate::application::Application;
use crate::disk::{Disk, DiskUse, Location};
use crate::state_machine::StateMachine;
use openraft::storage::RaftLogStorage;
use schism_sim::host::Host;
use std::io;

/// A way to run the storage of the application `A`. openraft, the network and the checks are the same for all.
pub(crate) trait Storage<A: Application>: Clone + Send + Sync + 'static {
    /// The log store, or its proxy.
    type Log: RaftLogStorage<A::Config>;

    /// Calls [`Application::open`] on `host`. If that has several stores, each needs a `subdirectory`.
    async fn open(
        &self,
        application: &A,
        host: &Host,
        subdirectory: Option<&str>,
    ) -> io::Result<OpenStorage<A, Self::Log>>;

    /// Returns whether the storage runs on the simulator's thread.
    fn is_in_process(&self) -> bool;
}

/// The result of [`Storage::open`].
pub(crate) struct OpenStorage<A: Application, L> {
    pub log: L,
    pub machine: StateMachine<A>,
    pub disk_use: DiskUse,
}

/// Runs the storage on the simulator's thread.
#[derive(Clone)]
pub(crate) struct InProcess;

impl<A: Application> Storage<A> for InProcess {
    type Log = A::Log;

    async fn open(
        &self,
        application: &A,
        host: &Host,
        subdirectory: Option<&str>,
    ) -> io::Result<OpenStorage<A, A::Log>> {
        let disk = Disk::new(Location::Simulator(host.clone()), subdirectory);
        let (log, machine) = application.open(&disk).await?;

        Ok(OpenStorage {
            log,
            machine: StateMachine::Local(machine),
            disk_use: disk.usage(),
        })
    }

    fn is_in_process(&self) -> bool {
        true
    }
}
