//! Drives a run in wall-clock time: waits for the nodes to become ready, then runs the clients and applies the faults.
//!
//! The driver is single-threaded. The router has its own thread so that packets are not delayed.

use super::error::RealRunError;
use super::network_namespaces::NetworkNamespaces;
use super::node_processes::NodeProcesses;
use super::packet_router::PacketRouter;
use super::process_reports::TimedReport;
use nix::sys::signal::Signal;
use schism_faults::active_faults::{FaultTransition, ProcessState};
use schism_run::clients::ClusterSimulation;
use schism_run::progress::Activity;
use schism_sim::host::Host;
use schism_sim::host::sim_state::SimState;
use schism_sim::sim::{SimWorkload, SimulationSpec, TransitionQueue};
use schism_system_file::operator::{Operator, SetupPhase};
use schism_system_file::role_monitor::RoleMonitor;
use schism_trace::{EventKind, HostId, MAX_EVENTS};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

/// The interval between checks of the processes and clients.
const STEP_INTERVAL: Duration = Duration::from_millis(2);
/// The interval between status requests to each node.
const STATUS_INTERVAL: Duration = Duration::from_millis(50);
/// The time that the nodes may take to become ready.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(120);
/// The time that a write and a read may take to succeed after that.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The part of a run in which the nodes are checked.
#[derive(Clone, Copy)]
enum Phase {
    Startup,
    Scenario,
}

/// The state of a run on real processes.
pub(crate) struct RunDriver<'a> {
    /// The hosts, links and fault schedule.
    pub spec: &'a SimulationSpec,
    /// The state shared by all hosts.
    pub sim_state: Arc<SimState>,
    /// The network namespace of each host.
    pub networks: Arc<NetworkNamespaces>,
    /// The packet router.
    pub router: Arc<PacketRouter>,
    /// The nodes, starting with `n1`.
    pub nodes: RefCell<Vec<NodeProcesses>>,
    /// Their panics and assertions so far, in order.
    pub reports: RefCell<Vec<TimedReport>>,
    /// The monitor of the nodes' status.
    pub monitor: RoleMonitor,
    /// The operator, which sets the nodes up.
    pub operator: Operator,
}

impl RunDriver<'_> {
    /// Starts the nodes and drives the run to its end.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or exits unexpectedly, or if the nodes do not become ready.
    pub(crate) async fn run(&self, clients: &ClusterSimulation) -> Result<(), RealRunError> {
        self.start_nodes(clients).await?;
        for node in self.spec.topology.node_ids() {
            self.sim_state.recorder().record(node, EventKind::Start);
            self.monitor.record_role(&self.sim_state, node);
        }

        let mut tasks = Vec::new();
        for (_, id) in self.spec.topology.client_hosts() {
            let host = Host::new(id, self.sim_state.clone());
            let task = host.spawn(clients.client_process(host.clone()));
            tasks.push(task);
        }

        let monitors = self.spec.topology.node_ids().map(|node| self.monitor_node(node));
        tokio::select! {
            result = self.main_loop(clients, &tasks) => result,
            () = run_forever(monitors) => unreachable!("node monitors never finish"),
        }
    }

    /// Starts the node processes, waits until they are ready, and then starts scenario time.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or exits, or if the nodes do not become ready.
    async fn start_nodes(&self, clients: &ClusterSimulation) -> Result<(), RealRunError> {
        let start = async |node: HostId| {
            self.operator.set_up(node, 0, SetupPhase::BeforeStart, None).await;
            self.nodes.borrow_mut()[node.index() - 1].start();
            self.operator.set_up(node, 0, SetupPhase::AfterStart, None).await;
        };
        tokio::select! {
            biased;
            () = run_forever(self.spec.topology.node_ids().map(start)) => unreachable!("it never completes"),
            result = self.wait_until_ready(clients) => result?,
        }

        self.sim_state.recorder().end_warm_up();
        Ok(())
    }

    /// Waits until all nodes report that they are ready, and the clients have completed their warm-up.
    async fn wait_until_ready(&self, clients: &ClusterSimulation) -> Result<(), RealRunError> {
        let deadline = tokio::time::Instant::now() + STARTUP_TIMEOUT;
        let mut warm_up = None;
        loop {
            self.wait_for_ready_nodes(deadline).await?;
            let Some(id) = clients.warm_up_host() else {
                return Ok(());
            };

            // The warm-up is started once, and awaited in short steps so that the nodes are still polled.
            let host = Host::new(id, self.sim_state.clone());
            let task = warm_up.get_or_insert_with(|| host.spawn(clients.warm_up(&host, WARM_UP_TIMEOUT)));
            let Ok(joined) = tokio::time::timeout(STATUS_INTERVAL, task).await else {
                continue;
            };

            let warm_up_result = joined.map_err(|_| RealRunError::ClientPanicked)?;
            if let Err(reason) = warm_up_result {
                let first_node = HostId(1);
                let failure = self.describe_failure(first_node);
                return Err(RealRunError::Node(format!("{reason}\n{failure}")));
            }
            return Ok(());
        }
    }

    /// Polls the nodes, at least once, until all report that they are ready.
    async fn wait_for_ready_nodes(&self, deadline: tokio::time::Instant) -> Result<(), RealRunError> {
        let activity = Activity::begin("the start of the nodes".to_owned());
        loop {
            self.poll_nodes(Phase::Startup)?;
            for node in self.spec.topology.node_ids() {
                self.monitor.poll(&self.sim_state, node).await;
            }

            let Some((node, problem)) = self.find_unready_node() else {
                return Ok(());
            };
            activity.set_step(format!("waiting for {node}: {problem}"));
            if tokio::time::Instant::now() >= deadline {
                let failure = self.describe_failure(node);
                return Err(RealRunError::NotReady(format!("{node}: {problem}\n{failure}")));
            }
            tokio::time::sleep(STATUS_INTERVAL).await;
        }
    }

    /// Returns the first node that is not ready, and the reason.
    fn find_unready_node(&self) -> Option<(HostId, String)> {
        self.spec.topology.node_ids().find_map(|node| {
            let name = node.to_string();
            let problem = self
                .operator
                .describe_unready(&name)
                .or_else(|| self.monitor.describe_unready(&name))?;
            Some((node, problem))
        })
    }

    fn describe_failure(&self, node: HostId) -> String {
        self.nodes.borrow()[node.index() - 1].describe_failure()
    }

    /// Applies faults and checks the nodes until the clients finish or their drain timeout expires.
    async fn main_loop(
        &self,
        clients: &ClusterSimulation,
        tasks: &[tokio::task::JoinHandle<()>],
    ) -> Result<(), RealRunError> {
        let mut transitions = TransitionQueue::new(self.spec);
        let quiet_start = self.spec.quiet_period_start();

        loop {
            let limit = quiet_start + clients.drain_timeout();
            let now = self.sim_state.recorder().scenario_time();
            clients.begin_instant(now, &self.sim_state);
            while let Some(transition) = transitions.pop_due(now, &self.sim_state) {
                self.apply_transition(&transition);
            }
            self.poll_nodes(Phase::Scenario)?;

            if now >= limit {
                return Ok(());
            }
            // A majority can serve the clients before a node that cannot restart has even exited, so wait for it.
            if now >= quiet_start && self.restarting_nodes().is_empty() && clients.is_done(now, &self.sim_state) {
                return Ok(());
            }

            // A client task finishes this early only if it panicked. The panic message has already been printed.
            if now < quiet_start && tasks.iter().any(tokio::task::JoinHandle::is_finished) {
                return Err(RealRunError::ClientPanicked);
            }
            if self.sim_state.recorder().event_count() > MAX_EVENTS {
                return Err(RealRunError::TooManyEvents);
            }

            let until_transition = transitions.next_time().map_or(STEP_INTERVAL, |time| time - now);
            tokio::time::sleep(until_transition.min(STEP_INTERVAL)).await;
        }
    }

    /// Starts the processes that are due, checks that all are still running, and collects their reports.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or has exited unexpectedly.
    fn poll_nodes(&self, phase: Phase) -> Result<(), RealRunError> {
        self.monitor.store.check_health()?;
        for (node, host) in self.nodes.borrow_mut().iter_mut().zip(self.spec.topology.node_ids()) {
            match node.poll(&self.networks) {
                Err(reason) if self.is_starting(host) => {
                    let verb = match phase {
                        Phase::Startup => "start",
                        Phase::Scenario => "restart",
                    };
                    return Err(RealRunError::Node(format!("{host} could not {verb}: {reason}")));
                }
                Err(reason) => return Err(RealRunError::Node(format!("{host}: {reason}"))),
                Ok(true) => {
                    self.monitor.forget(host);
                    self.sim_state.recorder().record(host, EventKind::Crash);
                    self.sim_state.recorder().record(host, EventKind::Start);
                }
                Ok(false) => {}
            }

            let unreadable = |error| RealRunError::Harness(format!("cannot read the output of {host}: {error}"));
            for report in node.take_reports().map_err(unreadable)? {
                let time = self.sim_state.recorder().scenario_time();
                self.reports.borrow_mut().push(TimedReport { host, time, report });
            }
        }
        Ok(())
    }

    /// Returns `true` for a node that has not responded since it last started.
    fn is_starting(&self, node: HostId) -> bool {
        !self.monitor.has_responded(node)
    }

    /// Returns the nodes that have yet to respond after a restart. A permanent fault may prevent that, so there are
    /// none in a run with such a fault.
    fn restarting_nodes(&self) -> Vec<HostId> {
        if !self.spec.schedule.all_faults_end() {
            return Vec::new();
        }

        let nodes = self.spec.topology.node_ids();
        nodes.filter(|node| self.is_starting(*node)).collect()
    }

    /// Returns a message for each node that has not started again. Call this when the run has ended.
    pub(crate) fn describe_restart_failures(&self) -> Vec<String> {
        let describe = |node: HostId| format!("{node} could not restart: {}", self.describe_failure(node));
        self.restarting_nodes().into_iter().map(describe).collect()
    }

    /// Starts or ends a fault, and applies the consequences to the router and the processes.
    fn apply_transition(&self, transition: &FaultTransition) {
        let role_holders = self.sim_state.record_transition(transition);
        let states = || -> Vec<ProcessState> {
            let nodes = self.spec.topology.node_ids();
            self.sim_state
                .with_active_faults(|active| nodes.map(|node| active.process_state(node)).collect())
        };

        let before = states();
        self.sim_state
            .with_active_faults(|active| active.apply(transition, role_holders));
        self.router.update_links();
        for (index, (old, new)) in before.into_iter().zip(states()).enumerate() {
            self.change_process_state(index, old, new);
        }
    }

    /// Moves a node's processes from one state to another. `index` counts the nodes from 0, whereas their IDs start at 1.
    fn change_process_state(&self, index: usize, old: ProcessState, new: ProcessState) {
        if old == new {
            return;
        }

        let host = HostId(index as u16 + 1);
        let node = &mut self.nodes.borrow_mut()[index];
        if old == ProcessState::Paused {
            node.signal(Signal::SIGCONT);
            self.sim_state.recorder().record(host, EventKind::Resume);
        }

        if !old.is_down() && new.is_down() {
            node.kill();
            self.monitor.forget(host);
            self.sim_state.recorder().record(host, EventKind::Crash);
        } else if old.is_down() && !new.is_down() {
            node.start();
            self.sim_state.recorder().record(host, EventKind::Start);
        }

        if new == ProcessState::Paused {
            node.signal(Signal::SIGSTOP);
            self.sim_state.recorder().record(host, EventKind::Pause);
        }
    }

    /// Polls a node's status and records changes of role or term.
    async fn monitor_node(&self, node: HostId) {
        loop {
            tokio::time::sleep(STATUS_INTERVAL).await;
            self.monitor.poll(&self.sim_state, node).await;
        }
    }
}

/// Polls all futures concurrently and never completes.
async fn run_forever(futures: impl Iterator<Item = impl Future<Output = ()>>) {
    let mut futures: Vec<_> = futures.map(Box::pin).collect();
    std::future::poll_fn::<(), _>(|context| {
        futures.retain_mut(|future| future.as_mut().poll(context).is_pending());
        std::task::Poll::Pending
    })
    .await;
}
