//! The state that the nodes, the clients and the reference of one run share.

use crate::application::{Application, Command};
use crate::committed_log::CommittedLog;
use crate::durability::Durability;
use crate::entry_serialization::EntryCheck;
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
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The application, its settings, and what has been observed of it.
pub(crate) struct RunState<A: Application> {
    pub application: &'static A,
    pub config: Arc<Config>,
    /// Whether the configuration lets Raft serve during the faults of this run.
    pub is_available_during_faults: bool,
    pub storage_delay: Duration,
    pub members: Members<A::Config>,
    /// Returns the command for a seed and an operation.
    pub command: Box<dyn Fn(u64, u32) -> Command<A>>,
    pub observations: RefCell<Observations<A::State>>,
    pub committed: CommittedLog<A::Config>,
    pub diagnosis: SnapshotDiagnosis<A>,
    pub durability: Rc<Durability>,
    /// The check of each committed entry, if the test has one.
    pub check_entry: Option<EntryCheck<A>>,
    /// The first failure of the invariant, of the reference state machine, or of the serialization of a message.
    pub failure: OnceCell<NodePanic>,
}

impl<A: Application> RunState<A> {
    pub(crate) fn new(application: A, check_entry: Option<EntryCheck<A>>, settings: &RunSettings) -> RunState<A> {
        // The strategy may borrow the application. Each run has its own process, so nothing accumulates.
        let application: &'static A = Box::leak(Box::new(application));
        let strategy = application.commands();
        let simplified: Vec<SimplifiedCommand> = settings.simplified_commands.clone();

        let deployment = Deployment::new(settings);
        let config = config::for_run(&application.config().unwrap_or_default(), &deployment);
        // The settings only say what the case needs. The nodes keep the application's choice.
        let needs_pre_vote = deployment.pre_vote == Some(true);
        RunState {
            application,
            is_available_during_faults: config::has_pre_vote(&config) || !needs_pre_vote,
            config: Arc::new(config),
            storage_delay: deployment.storage_delay,
            members: Members::new(deployment.nodes().count(), |number| application.node(number)),
            command: Box::new(move |seed, operation| commands::generate(&strategy, seed, operation, &simplified)),
            observations: RefCell::default(),
            committed: CommittedLog::new(),
            diagnosis: SnapshotDiagnosis::new(),
            durability: Rc::default(),
            check_entry,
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
