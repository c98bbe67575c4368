//! The state that the nodes, the clients and the reference of one run share.

use crate::application::{Application, Command};
use crate::commands;
use crate::committed_log::CommittedLog;
use crate::members::Members;
use crate::observations::Observations;
use crate::recorded_state_machine::RunHandle;
use openraft::Config;
use schism_openraft_node::settings::openraft_config;
use schism_run::systems::Deployment;
use schism_scenario::{RunSettings, SimplifiedCommand};
use schism_sim::executor::process_table::NodePanic;
use std::cell::{OnceCell, RefCell};
use std::rc::Rc;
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
    pub observations: Rc<RefCell<Observations<A::State>>>,
    pub committed: Rc<CommittedLog<A::Config>>,
    /// The failure of the invariant, or of the reference state machine.
    pub reference_failure: OnceCell<NodePanic>,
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
            config: Arc::new(openraft_config(&deployment, Config::default())),
            storage_delay: deployment.storage_delay,
            members: Members::new(deployment.nodes().count(), |number| application.node(number)),
            command: Box::new(move |seed, operation| commands::generate(&strategy, seed, operation, &simplified)),
            observations: Rc::default(),
            committed: Rc::new(CommittedLog::new()),
            reference_failure: OnceCell::new(),
        }
    }

    /// Returns the parts of the run that a node's state machine uses.
    pub(crate) fn handle(&self) -> RunHandle<A::Config, A::StateMachine, A::State> {
        let application = self.application;
        RunHandle {
            read_state: Box::new(move |machine| Box::pin(application.state(machine))),
            observations: self.observations.clone(),
            committed: self.committed.clone(),
        }
    }
}
