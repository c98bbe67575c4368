//! An adapter that runs a user's [`Service`] as a system under test.

use crate::cluster_layout::{ClusterLayout, ServiceContext};
use crate::service_traits::{CallRequest, CallResult, Service};
use schism_checks::history::{Access, Call, Operation, Reply};
use schism_checks::linearizability::sequential_model::Model;
use schism_checks::workload::{ScriptedOperation, Workload};
use schism_models::workloads::{WorkloadModel, request_of, to_call};
use schism_report::compare::find_tolerance;
use schism_run::systems::client_protocol::ClientReply;
use schism_run::systems::{
    AttemptFuture, AttemptResult, Cluster, OperationAttempt, ReconfigureFuture, ReconfigureRequest, RoleNames,
    SystemProperties, SystemUnderTest,
};
use schism_run::{CompletedRun, ErrorClass, RunError, RunOptions, RunTarget, System};
use schism_scenario::{FaultAssumptions, HostSettings, KnownFailure, RunSettings, RunSpec, SweepTolerance};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::panic_capture::{CaughtPanic, catch_future_panic, catch_panic};
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::HostId;
use schism_trace::kv;
use schism_trace::time::ScenarioTime;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::{Arc, Mutex, OnceLock};

/// A type that can be tested: a [`Service`], a named [`System`] such as an external program, or a `Result` of either.
#[diagnostic::on_unimplemented(message = "`{Self}` cannot be tested: implement `Service` for it, or return a `System`")]
pub trait TestTarget: 'static {
    /// Creates an instance for one run with `settings`. `name` is the name of the test.
    ///
    /// # Errors
    /// Returns an error if the target cannot be instantiated. This indicates a problem with the test, not with the
    /// system under test.
    fn instantiate(self, name: &str, settings: &RunSettings) -> Result<TestInstance, RunError>;
}

/// An instance of a test target for one run.
pub struct TestInstance {
    pub(crate) target: RunTarget,
    /// The function that drives the run, for a scripted test.
    pub(crate) driver: Option<ScriptDriver>,
    /// The known limitations that are declared for a named system.
    pub(crate) tolerate: Option<SweepTolerance>,
}

/// A function that runs a scripted test for a given run and target.
pub(crate) type ScriptDriver = Box<dyn FnOnce(&RunSpec, &RunTarget, &RunOptions) -> Result<CompletedRun, RunError>>;

impl<S: Service> TestTarget for S {
    fn instantiate(self, name: &str, settings: &RunSettings) -> Result<TestInstance, RunError> {
        Ok(TestInstance {
            target: run_target_for_service(name, self, settings),
            driver: None,
            tolerate: None,
        })
    }
}

impl TestTarget for System {
    fn instantiate(self, name: &str, settings: &RunSettings) -> Result<TestInstance, RunError> {
        let target = RunTarget {
            name: name.to_owned(),
            ..System::instantiate(self, settings)
        };
        let mut settings = settings.clone();
        self.add_expectation(&mut settings)?;
        Ok(TestInstance {
            target,
            driver: None,
            tolerate: find_tolerance(&settings, self).cloned(),
        })
    }
}

/// An error, such as an invalid system file, ends the test without a verdict.
impl<T: TestTarget, E: Debug + 'static> TestTarget for Result<T, E> {
    fn instantiate(self, name: &str, settings: &RunSettings) -> Result<TestInstance, RunError> {
        match self {
            Ok(target) => target.instantiate(name, settings),
            Err(error) => Err(RunError::new(ErrorClass::UnusableSystem, format!("{error:?}"))),
        }
    }
}

/// An adapter from a `Service` to the simulator's cluster interface.
pub(crate) struct ServiceCluster<S: Service> {
    pub service: Arc<S>,
    model: S::Model,
    workload: Box<dyn Workload>,
    context: Rc<ServiceContext>,
    /// The fields of the scenario that the service never sees.
    unapplied_fields: BTreeMap<String, String>,
    invalid_response: OnceLock<NodePanic>,
    /// The first panic in `call` or `check_invariants`.
    first_failure: OnceLock<NodePanic>,
    /// The panic in the last call of `check_final_state`.
    final_failure: Mutex<Option<NodePanic>>,
}

/// The response to an operation.
enum Acknowledgement {
    KeyValue(kv::Response),
    Call(Reply),
}

impl<S: Service> ServiceCluster<S> {
    /// Returns the entries in the history for the request `op` of a scripted test: the operation that a script would have in
    /// its place, and its call. `id` is the ID of the operation.
    pub(crate) fn to_history_entry(&self, id: u32, op: <S::Model as Model>::Op) -> (kv::Op, Option<Call>) {
        if S::Model::IS_KEY_VALUE {
            let op = (&op as &dyn Any).downcast_ref();
            let op = *op.expect("the model should have the operations of a script");
            let scripted = ScriptedOperation {
                seed: 0,
                id,
                op,
                last: None,
            };
            assert!(
                self.workload.request(scripted).is_none(),
                "a scripted test sends the operations of a key-value store, but this system has another model; write the \
                 operations in the `script` of a scenario instead"
            );
            return (op, None);
        }

        let call = to_call(&self.model, op);
        let key = call.key;
        let scripted = match call.access {
            Access::Read => kv::Op::Get { key },
            Access::Update | Access::ReadAndUpdate => kv::Op::Put { key, value: id.into() },
        };
        (scripted, Some(call))
    }

    /// Makes one attempt with the service's client.
    async fn send(&self, attempt: &OperationAttempt<'_>) -> CallResult<Acknowledgement> {
        let client = attempt.client;
        let request = CallRequest {
            node: client.sim_state().host_name(attempt.node),
            client_id: attempt.client_id,
            op: &attempt.command.op,
            request_id: attempt.command.request_id,
            timeout: attempt.timeout,
        };

        match attempt.call {
            Some(call) => {
                let result = self.service.send_call(client, request.with_op(call)).await;
                result.map(Acknowledgement::Call)
            }
            None => {
                let op = request_of::<S::Model>(request.op, None);
                let result = self.service.call(client, request.with_op(op)).await;
                result.map(|ret| Acknowledgement::KeyValue(self.model.to_kv_response(&ret)))
            }
        }
    }

    /// Like [`Self::send`]. A panic is caught here, because tokio would otherwise discard it.
    async fn send_catching_panics(&self, attempt: &OperationAttempt<'_>) -> CallResult<Acknowledgement> {
        match catch_future_panic(self.send(attempt)).await {
            Ok(result) => result,
            Err(panic) => {
                self.first_failure
                    .get_or_init(|| method_failure("call", attempt.client.scenario_time(), panic));
                CallResult::Unknown
            }
        }
    }

    /// Converts the result of an attempt.
    fn convert_result(&self, attempt: &OperationAttempt<'_>, result: CallResult<Acknowledgement>) -> AttemptResult {
        const UNKNOWN_TERM: u64 = 0;

        let find_host = |name: String| attempt.client.sim_state().host_by_name(&name);
        match result {
            CallResult::Ok(ret) => self.convert_acknowledgement(ret, attempt.node, UNKNOWN_TERM),
            CallResult::OkFrom { ret, node, term } => {
                self.convert_acknowledgement(ret, find_host(node).unwrap_or(attempt.node), term)
            }
            CallResult::Refused { leader_hint } => {
                let hint = leader_hint.and_then(find_host);
                ClientReply::Refused { hint }.into()
            }
            CallResult::Unknown => ClientReply::Unknown.into(),
            CallResult::Invalid(message) => {
                // Only the first invalid response is reported.
                self.invalid_response.get_or_init(|| NodePanic {
                    host: HostId::WORLD,
                    time: attempt.client.scenario_time(),
                    message,
                    origin: PanicOrigin::Unknown,
                });
                ClientReply::Unknown.into()
            }
        }
    }

    /// Converts a response that `node` has given in `term`.
    fn convert_acknowledgement(&self, response: Acknowledgement, node: HostId, term: u64) -> AttemptResult {
        self.context.has_served.set(true);

        match response {
            Acknowledgement::KeyValue(outcome) => AttemptResult::from(ClientReply::Ok {
                outcome,
                acknowledged_by: node,
                term,
            }),
            Acknowledgement::Call(reply) => {
                let ret = reply.value.get();
                let outcome = ret.map_or(kv::Response::Done, |ret| self.model.to_kv_response(ret));
                AttemptResult::from_call_reply(reply, outcome, node, term)
            }
        }
    }
}

impl<S: Service> Cluster for ServiceCluster<S> {
    fn properties(&self) -> SystemProperties {
        self.service.properties()
    }

    fn workload(&self) -> &dyn Workload {
        &*self.workload
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        self.context.install(&host);
        Box::pin(self.service.clone().run_node(host))
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            self.context.install(attempt.client);
            let response = tokio::time::timeout(attempt.timeout, self.send_catching_panics(&attempt)).await;
            self.convert_result(&attempt, response.unwrap_or(CallResult::Unknown))
        })
    }

    fn invalid_response(&self) -> Option<NodePanic> {
        self.invalid_response.get().cloned()
    }

    fn is_idempotent(&self, operation: &Operation) -> bool {
        match operation.call.as_deref() {
            // The model was chosen at run time, so the service has no type for this request.
            Some(_) if S::Model::IS_KEY_VALUE => !operation.is_update(),
            call => self.service.is_idempotent(request_of::<S::Model>(&operation.op, call)),
        }
    }

    fn check_invariants(&self, now: ScenarioTime) {
        if self.first_failure.get().is_none()
            && let Err(panic) = catch_panic(|| self.service.check_invariants())
        {
            self.first_failure
                .get_or_init(|| method_failure("check_invariants", now, panic));
        }
    }

    fn check_final_state(&self, now: ScenarioTime) -> bool {
        let panic = catch_panic(|| self.service.check_final_state()).err();
        let holds = panic.is_none();
        *lock(&self.final_failure) = panic.map(|panic| method_failure("check_final_state", now, panic));
        holds
    }

    fn failed_assertion(&self) -> Option<NodePanic> {
        self.first_failure
            .get()
            .cloned()
            .or_else(|| lock(&self.final_failure).clone())
    }
}

// A method that is not forwarded would silently ignore the implementation of the service.
#[deny(clippy::missing_trait_methods)]
impl<S: Service> SystemUnderTest for ServiceCluster<S> {
    fn assumptions(&self) -> FaultAssumptions {
        let mut own = self.service.assumptions();
        let usual = FaultAssumptions::default();
        own.states_clock_bounds |= own.max_drift_ppm != usual.max_drift_ppm || own.max_offset_ms != usual.max_offset_ms;
        own
    }

    fn hosts(&self) -> HostSettings {
        self.service.hosts()
    }

    fn role_names(&self) -> RoleNames {
        self.service.role_names()
    }

    fn known_failures(&self) -> Vec<KnownFailure> {
        self.service.known_failures()
    }

    fn describe_unready(&self, node: &str) -> Option<String> {
        self.service.describe_unready(node)
    }

    fn describe_unserved(&self) -> Option<String> {
        let mut parts = Vec::new();
        if let Some(description) = self.service.describe_unserved() {
            parts.push(description);
        }

        for ((node, program), read_output) in self.context.outputs.borrow().iter() {
            let output = read_output();
            if output.is_empty() {
                parts.push(format!("`{program}` on {node} printed nothing"));
            } else {
                parts.push(format!("the last output of `{program}` on {node}:\n{output}"));
            }
        }

        if parts.is_empty() { None } else { Some(parts.join("\n")) }
    }

    fn untested_features(&self) -> BTreeMap<String, String> {
        let mut untested = self.service.untested_features();
        untested.extend(self.unapplied_fields.clone());
        untested
    }

    fn warm_up_exchanges(&self) -> Vec<(kv::RequestId, String)> {
        self.service.warm_up_exchanges()
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        self.context.install(request.client);
        self.service.reconfigure(request)
    }

    fn adapt_operation(&self, op: kv::Op) -> kv::Op {
        self.service.adapt_operation(op)
    }
}

/// Describes a panic in a method of the service that does not run on a node.
fn method_failure(method: &str, time: ScenarioTime, panic: CaughtPanic) -> NodePanic {
    NodePanic {
        host: HostId::WORLD,
        time,
        message: format!("`{method}` panicked at {panic}"),
        origin: panic.origin,
    }
}

/// Wraps `service` in a target for one run with `settings`.
pub fn run_target_for_service<S: Service>(name: &str, service: S, settings: &RunSettings) -> RunTarget {
    let (_adapter, target) = adapt_service(name, service, settings);
    target
}

/// Like [`run_target_for_service`], but also returns the typed adapter.
pub(crate) fn adapt_service<S: Service>(
    name: &str,
    service: S,
    settings: &RunSettings,
) -> (Arc<ServiceCluster<S>>, RunTarget) {
    assert_eq!(
        service.properties().consistency,
        service.consistency().promise(),
        "`properties` and `consistency` must agree"
    );

    let cluster = Arc::new(ServiceCluster {
        model: service.model(),
        workload: service.workload(),
        service: Arc::new(service),
        context: Rc::new(ServiceContext {
            layout: ClusterLayout::new(settings),
            has_served: false.into(),
            outputs: Default::default(),
        }),
        unapplied_fields: settings.unapplied_raft_fields(),
        invalid_response: OnceLock::new(),
        first_failure: OnceLock::new(),
        final_failure: Mutex::default(),
    });

    let target = RunTarget {
        name: name.to_owned(),
        cluster: cluster.clone(),
    };
    (cluster, target)
}
