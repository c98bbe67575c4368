//! Runs a scripted test: a simulation without a generated workload or fault schedule, driven entirely by the test
//! function.

use crate::scripted_cluster::{Cluster, TestReturn};
use crate::scripted_test_state::ScriptState;
use crate::service_adapter::{ServiceCluster, TestInstance, adapt_service};
use crate::service_traits::Service;
use schism_checks::history::{History, Operation};
use schism_run::clients::ClientReport;
use schism_run::verdict::checks::check_run;
use schism_run::{CompletedRun, RunError, RunOptions, RunPlan, RunTarget, systems};
use schism_scenario::{
    Requirements, RunSettings, RunSpec, Scenario, ScenarioError, ScriptedOp, SystemExpectation, WorkloadConfig,
};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_sim::host::event_recorder::EventRecorder;
use schism_sim::host::sim_state::SimState;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::{SimWorkload, simulate};
use schism_trace::time::ScenarioTime;
use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of clients in a test without a scenario. It exceeds the concurrency of typical tests.
const DEFAULT_CLIENTS: u16 = 64;

/// The function of a scripted test.
pub(crate) type TestFn<S, F> = fn(Cluster<S>) -> F;

/// Returns a single-site scenario with `nodes` nodes and per-message jitter.
pub(crate) fn single_site_scenario(nodes: u16, test: &str) -> Result<Scenario, ScenarioError> {
    let title = test.replace('_', " ");
    let text = format!(
        "version = 1\n\
         name = \"lan\"\n\
         title = \"{title}\"\n\
         sites = [{{ name = \"lan\", nodes = {nodes}, clients = {DEFAULT_CLIENTS} }}]\n\
         latency = {{ local_ms = 1 }}\n\
         messages = {{ jitter_ms = 4 }}"
    );
    Scenario::parse("nodes", &text)
}

/// Returns a scenario with `settings`, but without faults and expectations. A scripted test ignores its workload.
pub(crate) fn without_faults(settings: &RunSettings) -> Scenario {
    let settings = RunSettings {
        sim: None,
        names: Default::default(),
        expect: Default::default(),
        ..settings.clone()
    };
    let workload = WorkloadConfig {
        operations: 1,
        start_ms: 0,
        ..WorkloadConfig::default()
    };
    Scenario::new(settings, workload)
}

/// Creates a test instance that runs `test_fn` against `service`.
pub(crate) fn instantiate<S, F>(name: &str, service: S, settings: &RunSettings, test_fn: TestFn<S, F>) -> TestInstance
where
    S: Service,
    F: Future<Output: TestReturn> + 'static,
{
    let (adapter, target) = adapt_service(name, service, settings);
    let driver = move |spec: &RunSpec, target: &RunTarget, options: &RunOptions| {
        execute(adapter, test_fn, spec, target, options)
    };
    TestInstance {
        target,
        driver: Some(Box::new(driver)),
        tolerate: None,
    }
}

/// Simulates the service while `test_fn` runs, and checks the resulting history.
fn execute<S, F>(
    adapter: Arc<ServiceCluster<S>>,
    test_fn: TestFn<S, F>,
    spec: &RunSpec,
    target: &RunTarget,
    options: &RunOptions,
) -> Result<CompletedRun, RunError>
where
    S: Service,
    F: Future<Output: TestReturn> + 'static,
{
    // The test function supplies the operations and the faults, so the run starts without a script.
    let mut spec = RunSpec {
        script: Vec::new(),
        requirements: Requirements::for_scripted_test(),
        ..spec.clone()
    };
    let mut plan = RunPlan::new(&spec);
    // The run ends when the test function returns.
    plan.spec.duration = Duration::ZERO;

    let state = Rc::new(ScriptState::new(adapter, &plan));
    let workload = Rc::new(ScriptedWorkload {
        state: state.clone(),
        test_fn: Cell::new(Some(test_fn)),
    });
    let (mut sim_output, history) = simulate(&plan.spec, &workload)?;
    if let Some(failure) = state.failure() {
        sim_output.panics.push(failure);
    }

    // The checks need a plan, so fill it in with what the test function has done.
    plan.spec.schedule = std::mem::take(&mut sim_output.schedule);
    reconstruct_run(&mut spec.settings, target, &mut plan, &history, sim_output.ended);

    let report = ClientReport {
        attempts: state.attempts.take(),
        invalid_response: target.cluster.invalid_response(),
        ..ClientReport::default()
    };
    check_run(&spec, target, plan, sim_output, history, report, options)
}

/// Runs `test_fn` on the client `host`, and records its result.
async fn run_test_fn<S, F>(test_fn: TestFn<S, F>, state: Rc<ScriptState<S>>, host: Host)
where
    S: Service,
    F: Future<Output: TestReturn> + 'static,
{
    let cluster = Cluster::new(state.clone(), host.clone());
    let output = test_fn(cluster).await;
    let Some(error) = output.into_error_message() else {
        state.finish(Ok(()));
        return;
    };

    let message = match state.last_location() {
        Some(location) => format!("the test returned an error: {error} (last cluster call at {location})"),
        None => format!("the test returned an error: {error}"),
    };
    state.finish(Err(NodePanic {
        host: host.id(),
        time: host.scenario_time(),
        message,
        origin: PanicOrigin::Unknown,
    }));
}

/// The simulation workload that runs a test function.
struct ScriptedWorkload<S: Service, F> {
    state: Rc<ScriptState<S>>,
    test_fn: Cell<Option<TestFn<S, F>>>,
}

impl<S: Service, F: Future<Output: TestReturn> + 'static> SimWorkload for ScriptedWorkload<S, F> {
    type Output = History;

    fn node_process(&self, host: Host) -> ProcessFuture {
        // The test function may inject a disk fault at any time.
        host.sim_state().expect_disk_faults();
        systems::Cluster::node_process(&*self.state.adapter, host)
    }

    fn needs_runtime_per_host(&self) -> bool {
        true
    }

    fn client_process(&self, host: Host) -> ProcessFuture {
        let process = self.state.client_host_process(&host);
        if host.id() == self.state.test_host() {
            let test_fn = self.test_fn.take().expect("a client host should start only once");
            let test = run_test_fn(test_fn, self.state.clone(), host.clone());
            drop(self.state.spawn(&host, test));
        }
        process
    }

    fn is_done(&self, now: ScenarioTime, _sim_state: &SimState) -> bool {
        let adapter = &*self.state.adapter;
        let has_ended = self.state.has_ended(now);
        systems::Cluster::check_invariants(adapter, now);

        // If the test function has failed, the service has not reached its final state.
        if has_ended && self.state.failure().is_none() {
            systems::Cluster::check_final_state(adapter, now);
        }
        has_ended
    }

    /// Effectively unlimited, because the script state has its own idle timeout.
    fn drain_timeout(&self) -> Duration {
        Duration::from_secs(1 << 30)
    }

    fn finish(&self, _: &EventRecorder) -> History {
        self.state.take_history()
    }
}

/// Reconstructs the settings and plan from what the test function did, for use by checks, metrics and the HTML report.
fn reconstruct_run(
    settings: &mut RunSettings,
    target: &RunTarget,
    plan: &mut RunPlan,
    history: &History,
    ended: ScenarioTime,
) {
    // The settings hold a positive number of whole milliseconds.
    let last_fault_end = plan.spec.timeline().last_end().unwrap_or(ScenarioTime::ZERO);
    let end = ended.max(last_fault_end).round_up(Duration::from_millis(1));
    settings.timing.duration_ms = end.as_millis().max(1);
    plan.spec.duration = settings.timing.duration();

    // If there is only one site, omit its clients after the highest one that was used.
    if let [site] = &mut settings.sites[..] {
        let used_clients = history
            .operations
            .iter()
            .map(|operation| operation.client as u16 + 1)
            .max();
        site.clients = used_clients.unwrap_or(1);
        plan.load.clients = vec![site.clients];
    }

    plan.load.script = history.operations.iter().map(to_scripted_op).collect();

    // A scripted test need not end its faults, so liveness is not required.
    let expectation = SystemExpectation {
        live: Some(false),
        ..SystemExpectation::default()
    };
    settings.expect.insert(target.name.clone(), expectation);
}

fn to_scripted_op(operation: &Operation) -> ScriptedOp {
    ScriptedOp {
        id: operation.id,
        client: operation.client,
        at_us: operation.start.as_micros(),
        op: operation.op,
        fixed_expectation: true,
        node: None,
    }
}
