//! The state that the nodes, the clients and the reference of one run share.

use crate::application::{Application, Command};
use crate::committed_log::CommittedLog;
use crate::members::Members;
use crate::observations::Observations;
use crate::snapshot_diagnosis::SnapshotDiagnosis;
use crate::{commands, config};
use openraft::Config;
use schism_run::systems::Deployment;
use schism_scenario::{RunSettings, SimplifiedCommand};
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::cell::{Cell, OnceCell, RefCell};
use std::sync::Arc;
use std::time::Duration;

/// The application, its settings, and what has been observed of it.
pub(crate) struct RunState<A: Application> {
    pub application: &'static A,
    pub config: Arc<Config>,
    pub storage_delay: Duration,
    pub members: Members<A::Config>,
    /// Returns the command for a seed and an operation.
    pub command: Box<dyn Fn(u64, u32) -> Command<A>>,
    pub observations: RefCell<Observations<A::State>>,
    pub committed: CommittedLog<A::Config>,
    pub diagnosis: SnapshotDiagnosis<A>,
    /// The reason why power losses cannot affect the log, if that is so.
    pub untested_durability: Cell<Option<&'static str>>,
    /// The first failure of the invariant, of the reference state machine, or of the serialization of a message.
    pub failure: OnceCell<NodePanic>,
}

impl<A: Application> RunState<A> {
    pub(crate) fn new(application: A, settings: &RunSettings) -> RunState<A> {
        // The strategy may borrow the application. Each run has its own process, so nothing accumulates.
        let application: &'static A = Box::leak(Box::new(application));
        let strategy = application.commands();
        let simplified: Vec<SimplifiedCommand> = settings.simplified_commands.clone();

        let deployment = Deployment::new(settings);
        RunState {
            application,
            config: Arc::new(config::for_run(&application.config().unwrap_or_default(), &deployment)),
            storage_delay: deployment.storage_delay,
            members: Members::new(deployment.nodes().count(), |number| application.node(number)),
            command: Box::new(move |seed, operation| commands::generate(&strategy, seed, operation, &simplified)),
            observations: RefCell::default(),
            committed: CommittedLog::new(),
            diagnosis: SnapshotDiagnosis::new(),
            untested_durability: Cell::new(None),
            failure: OnceCell::new(),
        }
    }

    /// Fails the run, unless something else has.
    pub(crate) fn fail(&self, time: ScenarioTime, message: String) {
        self.failure.get_or_init(|| NodePanic {
            host: HostId::WORLD,
            time,
            message,
            origin: PanicOrigin::Unknown,
        });
    }
}
