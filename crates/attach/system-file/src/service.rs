//! Runs a system file as a service. The programs of each node are simulated processes.

use crate::clients::{LocalBoxFuture, StoreClient, StoreClients};
use crate::members::Members;
use crate::operator::{Operator, SetupPhase};
use crate::role_monitor::RoleMonitor;
use crate::simulated_hosts::SimulatedHosts;
use crate::spec::SystemSpec;
use schism_checks::history::{Call, Reply};
use schism_checks::workload::Workload;
use schism_models::models::KeyValue;
use schism_run::systems::registry::{ExternalProgram, SystemDescriptor, SystemInstance, SystemKind};
use schism_run::systems::{
    Deployment, ReconfigureFuture, ReconfigureRequest, RoleNames, SystemProperties, SystemUnderTest,
};
use schism_run::{RunTarget, System, SystemError};
use schism_scenario::stores::SYSTEM_FILES;
use schism_scenario::{FaultAssumptions, HostSettings, KnownFailure, RunSettings, ScenarioError, is_system_file};
use schism_service::{
    CallRequest, CallResult, ClusterLayout, Consistency, PlaceholderDefinitions, Service, run_target_for_service,
};
use schism_sim::host::operator_commands::ADD_MEMBER;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::kv::{Op, RequestId, Response};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The shortest interval between status requests to each node. Each request costs the node dozens of system calls.
const MIN_STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// The number of status requests in the time of one failover, unless that would make them more frequent.
const STATUS_REQUESTS_PER_FAILOVER: u32 = 10;
/// The maximum delay before a node's programs start. Real nodes never start at the same instant. If they did, each etcd
/// node would wait a second for each of the others, which listen but do not respond yet.
const MAX_START_DELAY_MS: u64 = 100;
/// The interval between pings of a client host's adapter, and their timeout, unless an attempt may take longer. A
/// simulated process never waits for a CPU.
const MIN_PING_INTERVAL: Duration = Duration::from_secs(1);

/// Registers the embedded system files by name, and lets the command line name any other by its path.
///
/// # Panics
/// Panics if an embedded file is invalid, which the test suite rules out.
pub fn register_systems() {
    System::register(
        SYSTEM_FILES
            .iter()
            .map(|(name, _)| load_system(name).expect("embedded systems are valid")),
    );
    System::register_program_resolver(|name| is_system_file(name).then(|| load_system(name)));
}

/// Loads a system. It keeps `name`, so that other processes and printed commands can find it again.
fn load_system(name: &str) -> Result<System, SystemError> {
    let spec = SystemSpec::load(name).map_err(|error| SystemError::InvalidFile(error.to_plain_text()))?;
    let title = spec.title.clone().leak();
    let expectations = spec.expect.clone();
    let inputs = spec.inputs.clone();

    let factory = move |settings: &RunSettings, _: &Deployment| {
        let service = SystemFile {
            spec: spec.clone(),
            run: OnceCell::new(),
        };
        let RunTarget { cluster, .. } = run_target_for_service(&spec.name, service, settings);
        SystemInstance { cluster }
    };

    Ok(System::new(Box::leak(Box::new(SystemDescriptor {
        name: name.to_owned().leak(),
        title,
        kind: SystemKind::Program,
        factory: Box::leak(Box::new(factory)),
        expectations_from: None,
        // Only a run shows whether the programs start, and it reports the error itself.
        program: Some(ExternalProgram {
            check_starts: &|| Ok(()),
            expectations,
            inputs,
        }),
    }))))
}

/// The service that a system file describes, for one run.
pub struct SystemFile {
    spec: SystemSpec,
    run: OnceCell<RunState>,
}

struct RunState {
    clients: StoreClients,
    monitor: RoleMonitor,
    operator: Operator,
    members: Members,
}

/// The start of the store client on a client host, until it has completed. It outlives an attempt that times out.
#[derive(Default)]
struct ClientStart(OnceCell<Mutex<Option<LocalBoxFuture<'static, ()>>>>);

impl ClientStart {
    /// Starts the store client or continues an interrupted start. Returns at once if the start has completed.
    async fn complete(&self, store: &Rc<dyn StoreClient>, host: &Host) {
        let slot = self.0.get_or_init(|| {
            let start = start_and_watch(store.clone(), host.clone());
            Mutex::new(Some(Box::pin(start)))
        });

        let mut pending = slot.lock().await;
        if let Some(future) = &mut *pending {
            future.await;
        }
        *pending = None;
    }
}

impl SystemFile {
    /// Loads the system file at `path`, or a built-in one such as `etcd`. In a test, a relative path starts at the
    /// package root.
    ///
    /// # Errors
    /// Returns an error with the line and a remedy if the file is unreadable or invalid.
    pub fn load(path: &str) -> Result<SystemFile, ScenarioError> {
        Ok(SystemFile {
            spec: SystemSpec::load(path)?,
            run: OnceCell::new(),
        })
    }

    /// Replaces the default value of a parameter, as `--set NAME=VALUE` does.
    ///
    /// # Errors
    /// Returns an error if the file does not declare this parameter.
    pub fn with_parameter(mut self, name: &str, value: &str) -> Result<SystemFile, ScenarioError> {
        self.spec.set_parameter(&self.spec.name.clone(), name, value)?;
        Ok(self)
    }

    fn run_state(&self, host: &Host) -> &RunState {
        self.run.get_or_init(|| {
            let layout = ClusterLayout::from_host(host);
            let project_dir = self.spec.path.as_deref().and_then(Path::parent).map(Path::to_owned);
            let data_dir = self.spec.definitions.data_dir.clone();
            let hosts = Rc::new(SimulatedHosts { project_dir, data_dir });
            let clients = StoreClients::new(&self.spec, &layout, hosts.clone());
            let monitor = RoleMonitor::new(clients.store.clone(), self.spec.serving_nodes(&layout));
            RunState {
                clients,
                monitor,
                operator: Operator::new(&self.spec, &layout, hosts),
                members: Members::default(),
            }
        })
    }

    /// Returns the definitions for the programs of a node, which depend on whether it joins an existing cluster.
    fn node_definitions(&self, host: &Host) -> PlaceholderDefinitions {
        let members = &self.run_state(host).members;
        let rejoins_after_wipe = host.disk_wipe_count() > 0 && self.spec.assumptions.tolerates_disk_loss;
        let is_joining = members.has_left(host.id()) || rejoins_after_wipe;
        let removed = if is_joining {
            members.removed()
        } else {
            Default::default()
        };

        PlaceholderDefinitions {
            removed,
            is_joining,
            ..self.spec.definitions.clone()
        }
    }

    async fn set_up(&self, host: &Host, disk: u32, phase: SetupPhase, definitions: &PlaceholderDefinitions) {
        let operator = &self.run_state(host).operator;
        let has_run = operator.set_up(host.id(), disk, phase, Some(definitions)).await;
        // A step is not repeated, so its files must survive a power loss. Once the servers run, the disk also has their
        // unsynced writes, so a later step syncs only its own.
        if has_run && phase == SetupPhase::BeforeStart {
            host.make_disk_durable();
        }
    }

    /// Sets a node up if it needs that, starts its programs, and accepts the operator's commands.
    async fn start_node(self: &Arc<Self>, host: &Host) {
        let disk = host.disk_wipe_count();
        let definitions = self.node_definitions(host);
        self.set_up(host, disk, SetupPhase::BeforeStart, &definitions).await;

        let layout = ClusterLayout::from_host(host);
        for program in self.spec.programs(host.id(), &layout, &definitions) {
            let node = host.clone();
            host.spawn(async move { program.run(&node).await });
        }

        if !self.spec.setup.is_empty() {
            let system = self.clone();
            let node = host.clone();
            host.spawn(async move { system.set_up(&node, disk, SetupPhase::AfterStart, &definitions).await });
        }

        if !self.spec.commands.is_empty() {
            let system = self.clone();
            let node = host.clone();
            let names = self.run_state(host).operator.command_names(host.id());
            host.serve_commands(names, async move |name, peer| {
                let RunState { operator, members, .. } = system.run_state(&node);
                operator.run_named(name, node.id(), peer, members.removed()).await
            });
        }
    }

    /// Calls `send` once the store client on the host `client` has started.
    async fn with_clients<T>(&self, client: &Host, send: impl AsyncFnOnce(&StoreClients) -> T) -> T {
        let clients = &self.run_state(client).clients;
        let start = client.run_local::<ClientStart>();
        start.complete(&clients.store, client).await;

        let result = send(clients).await;
        check_health(&*clients.store, client);
        result
    }

    /// Polls the status of a node until its host crashes.
    async fn monitor_node(&self, monitor: &RoleMonitor, host: &Host) {
        start_client(&*monitor.store, host).await;

        let scenario_failover = ClusterLayout::from_host(host).failover;
        let failover = self.spec.election_timeout.unwrap_or(scenario_failover);
        let started_at = Instant::now();
        loop {
            // A node can be ready long before a failover would be over, so the interval grows with its uptime.
            let interval = failover.min(started_at.elapsed()) / STATUS_REQUESTS_PER_FAILOVER;
            tokio::time::sleep(interval.max(MIN_STATUS_INTERVAL)).await;

            monitor.poll(host.sim_state(), host.id()).await;
            check_health(&*monitor.store, host);
        }
    }
}

impl Service for SystemFile {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    fn consistency(&self) -> Consistency<KeyValue> {
        self.spec.consistency()
    }

    fn workload(&self) -> Box<dyn Workload> {
        self.spec.workload()
    }

    fn properties(&self) -> SystemProperties {
        self.spec.properties()
    }

    /// Starts the programs of a node, and then monitors it.
    async fn run_node(self: Arc<Self>, host: Host) {
        let RunState { monitor, members, .. } = self.run_state(&host);
        if let Some(path) = &self.spec.path {
            host.sim_state()
                .with_inputs(|inputs| inputs.programs.insert(path.clone()));
        }
        monitor.forget(host.id());

        if self.properties().capabilities.members {
            let system = self.clone();
            let node = host.clone();
            host.spawn(async move { system.run_state(&node).members.erase_when_removed(&node).await });
            members.wait_until_needed(host.id()).await;
        }

        let delay_ms = host.random_below(MAX_START_DELAY_MS);
        host.sleep(Duration::from_millis(delay_ms)).await;
        self.start_node(&host).await;

        if self.spec.protocol.reports_roles() && monitor.monitors(host.id()) {
            self.monitor_node(monitor, &host).await;
        }
    }

    async fn call(&self, client: &Host, request: CallRequest<'_, Op>) -> CallResult<Response> {
        self.with_clients(client, async |clients| clients.call(client, request).await)
            .await
    }

    async fn send_call(&self, client: &Host, request: CallRequest<'_, Call>) -> CallResult<Reply> {
        self.with_clients(client, async |clients| clients.send_call(client, request).await)
            .await
    }

    fn is_idempotent(&self, op: &Op) -> bool {
        !op.is_write()
    }
}

impl SystemUnderTest for SystemFile {
    fn assumptions(&self) -> FaultAssumptions {
        self.spec.assumptions.clone()
    }

    fn hosts(&self) -> HostSettings {
        self.spec.definitions.hosts.clone()
    }

    fn known_failures(&self) -> Vec<KnownFailure> {
        self.spec.known_failures.clone()
    }

    fn adapt_operation(&self, op: Op) -> Op {
        self.run.get().map_or(op, |run| run.clients.adapt_operation(op))
    }

    fn describe_unready(&self, node: &str) -> Option<String> {
        let Some(run) = self.run.get() else {
            return Some("it has not started".to_owned());
        };
        if run.members.is_absent(node) {
            return Some("it is not a member".to_owned());
        }
        if let Some(problem) = run.operator.describe_unready(node) {
            return Some(problem);
        }
        if !self.spec.protocol.reports_roles() {
            return None;
        }
        run.monitor.describe_unready(node)
    }

    fn role_names(&self) -> RoleNames {
        self.spec.role_names
    }

    fn untested_features(&self) -> BTreeMap<String, String> {
        self.run
            .get()
            .map(|run| run.clients.untested_features())
            .unwrap_or_default()
    }

    fn warm_up_exchanges(&self) -> Vec<(RequestId, String)> {
        self.run
            .get()
            .map(|run| run.clients.warm_up_exchanges.borrow().clone())
            .unwrap_or_default()
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        // A system file has no command that adds a learner.
        if !request.change.members.learners.is_empty() {
            return None;
        }

        let adds_first = self.spec.commands.get(ADD_MEMBER)?.before_start;
        Some(Box::pin(
            self.run_state(request.client).members.reconfigure(request, adds_first),
        ))
    }

    fn describe_unserved(&self) -> Option<String> {
        self.run.get()?.monitor.store.describe_unserved()
    }
}

/// Ends the run without a verdict if the client itself has failed, so that the store is not blamed.
fn check_health(store: &dyn StoreClient, host: &Host) {
    if let Err(error) = store.check_health() {
        host.sim_state().abort_for_program(error.to_string());
    }
}

/// Starts the store client on `host`. If that fails, this waits for the end of the run.
async fn start_client(store: &dyn StoreClient, host: &Host) {
    if let Err(error) = store.start(&[host.id()]).await {
        host.sim_state().abort_for_program(error.to_string());
        std::future::pending().await
    }
}

/// Starts the store client on a client host, and keeps pinging it. Otherwise, an adapter that hangs would look like a
/// store that never recovers.
async fn start_and_watch(store: Rc<dyn StoreClient>, host: Host) {
    start_client(&*store, &host).await;
    let interval = ClusterLayout::from_host(&host).attempt_timeout.max(MIN_PING_INTERVAL);
    host.clone().spawn(async move {
        while store.ping(host.id(), interval).await.is_ok() {
            tokio::time::sleep(interval).await;
        }
        check_health(&*store, &host);
    });
}
