//! An adapter that runs a user's [`Service`] as a system under test and records its operations.

use crate::cluster_layout::{ClusterLayout, ServiceContext};
use crate::consistency::HistoryCheck;
use crate::convergence_checker::{ConvergenceChecker, FinalReads};
use crate::linearizability_checker::{CallLog, CallRecord, LinearizabilityChecker};
use crate::service_traits::{CallRequest, CallResult, Service, WorkloadModel};
use schism_checks::linearizability::sequential_model::Model;
use schism_report::compare::find_tolerance;
use schism_run::systems::client_protocol::ClientReply;
use schism_run::systems::{
    AttemptFuture, AttemptResult, Cluster, OperationAttempt, OperationText, ReconfigureFuture, ReconfigureRequest,
    SystemProperties, SystemUnderTest,
};
use schism_run::{CompletedRun, ErrorClass, ModelChecker, RunError, RunOptions, RunTarget, System};
use schism_scenario::{FaultAssumptions, HostSettings, KnownFailure, RunSettings, RunSpec, SweepTolerance};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::panic_capture::{CaughtPanic, catch_future_panic, catch_panic};
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::kv::{self, Key};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, rng};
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
        self.add_expectation(&mut settings);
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

/// The last response for each client and scripted key.
type LastResponses<O> = Mutex<BTreeMap<(u32, Key), <O as Model>::Ret>>;

/// An adapter from a `Service` to the simulator's cluster interface.
pub(crate) struct ServiceCluster<S: Service> {
    pub service: Arc<S>,
    model: Arc<S::Model>,
    calls: CallLog<S::Model>,
    context: Rc<ServiceContext>,
    last_responses: LastResponses<S::Model>,
    final_reads: FinalReads,
    invalid_response: OnceLock<NodePanic>,
    /// The first panic in `call` or `check_invariants`.
    first_failure: OnceLock<NodePanic>,
    /// The panic in the last call of `check_final_state`.
    final_failure: Mutex<Option<NodePanic>>,
}

impl<S: Service> ServiceCluster<S> {
    /// Returns the checker for the calls that this adapter records, or `None` if the key-value checker applies.
    fn checker(&self, check: HistoryCheck<S::Model>) -> Option<Arc<dyn ModelChecker>> {
        let model = self.model.clone();
        let calls = self.calls.clone();
        match check {
            HistoryCheck::Linearizability if S::Model::IS_KEY_VALUE => None,
            HistoryCheck::Linearizability => Some(Arc::new(LinearizabilityChecker { model, calls })),
            HistoryCheck::Convergence(_, explain_read) => Some(Arc::new(ConvergenceChecker {
                model,
                explain_read,
                calls,
                final_reads: self.final_reads.clone(),
            })),
            HistoryCheck::Custom(checker) => Some(checker),
        }
    }

    /// Returns the model operation for `attempt`. The operation is chosen once, before its first attempt.
    fn model_operation(&self, attempt: &OperationAttempt<'_>) -> <S::Model as Model>::Op {
        let new_record = || {
            let op = &attempt.command.op;
            let last = lock(&self.last_responses).get(&(attempt.client_id, op.key())).cloned();
            CallRecord {
                op: self.model.map_operation_after(op, last.as_ref()),
                ret: None,
            }
        };

        let mut calls = lock(&self.calls);
        let record = calls.entry(attempt.operation).or_insert_with(new_record);
        record.op.clone()
    }

    /// Registers an operation of a scripted test, and returns a key-value operation that represents it in the history.
    /// The result has the same key as `op`, and is a get if `op` is a read.
    pub(crate) fn register_operation(&self, operation: u32, op: <S::Model as Model>::Op) -> kv::Op {
        let key = Key(self.model.key(&op) as u32);
        let scripted = match (&op as &dyn Any).downcast_ref() {
            Some(op) => *op,
            None if self.model.is_read(&op) => kv::Op::Get { key },
            None => kv::Op::Put {
                key,
                value: u64::from(operation),
            },
        };
        lock(&self.calls).insert(operation, CallRecord { op, ret: None });
        scripted
    }

    /// Returns the response to an operation, if there was one.
    pub(crate) fn response(&self, operation: u32) -> Option<<S::Model as Model>::Ret> {
        lock(&self.calls).get(&operation)?.ret.clone()
    }

    /// Makes one attempt with the service's client. A panic is caught here, because tokio would otherwise discard it.
    async fn call(
        &self,
        client: &Host,
        call: CallRequest<'_, <S::Model as Model>::Op>,
    ) -> CallResult<<S::Model as Model>::Ret> {
        match catch_future_panic(self.service.call(client, call)).await {
            Ok(result) => result,
            Err(panic) => {
                self.first_failure
                    .get_or_init(|| method_failure("call", client.scenario_time(), panic));
                CallResult::Unknown
            }
        }
    }

    /// Records and converts the result of an attempt.
    fn convert_result(
        &self,
        attempt: &OperationAttempt<'_>,
        result: CallResult<<S::Model as Model>::Ret>,
    ) -> AttemptResult {
        const UNKNOWN_TERM: u64 = 0;

        let find_host = |name: String| attempt.client.sim_state().host_by_name(&name);
        match result {
            CallResult::Ok(ret) => self.record_response(attempt, ret, attempt.node, UNKNOWN_TERM),
            CallResult::OkFrom { ret, node, term } => {
                self.record_response(attempt, ret, find_host(node).unwrap_or(attempt.node), term)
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

    /// Stores the model's response `ret` for the checker, and converts it to a key-value reply. For any other model,
    /// that conversion loses information, so the result also has a hash of `ret`.
    fn record_response(
        &self,
        attempt: &OperationAttempt<'_>,
        ret: <S::Model as Model>::Ret,
        acknowledged_by: HostId,
        term: u64,
    ) -> AttemptResult {
        self.context.has_served.set(true);

        let reply = ClientReply::Ok {
            outcome: self.model.to_kv_response(&ret),
            acknowledged_by,
            term,
        };
        let result = if S::Model::IS_KEY_VALUE {
            reply.into()
        } else {
            // Hash the debug text. Serializing the response would be slow, because generic code is compiled with the
            // test, usually without optimization.
            let hash = rng::hash_bytes(0, format!("{ret:?}").as_bytes());
            AttemptResult { reply, hash }
        };

        lock(&self.last_responses).insert((attempt.client_id, attempt.command.op.key()), ret.clone());

        let mut calls = lock(&self.calls);
        let record = calls
            .get_mut(&attempt.operation)
            .expect("an operation should be registered before it completes");
        record.ret = Some(ret);
        result
    }
}

impl<S: Service> Cluster for ServiceCluster<S> {
    fn properties(&self) -> SystemProperties {
        self.service.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        self.context.install(&host);
        Box::pin(self.service.clone().run_node(host))
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            let client = attempt.client;
            self.context.install(client);

            let op = self.model_operation(&attempt);
            let call = CallRequest {
                node: client.sim_state().host_name(attempt.node),
                client_id: attempt.client_id,
                op: &op,
                request_id: attempt.command.request_id,
                timeout: attempt.timeout,
            };

            let response = tokio::time::timeout(attempt.timeout, self.call(client, call)).await;
            self.convert_result(&attempt, response.unwrap_or(CallResult::Unknown))
        })
    }

    fn describe_operation(&self, operation: u32, op: kv::Op, outcome: Option<kv::Response>) -> Option<OperationText> {
        if S::Model::IS_KEY_VALUE {
            return self.service.describe_operation(op, outcome);
        }

        let calls = lock(&self.calls);
        let CallRecord { op, ret } = calls.get(&operation)?;
        let response = ret.as_ref().map(|ret| format!("{ret:?}"));
        Some(OperationText {
            key: self.model.key(op),
            request: format!("{op:?}"),
            response,
        })
    }

    fn invalid_response(&self) -> Option<NodePanic> {
        self.invalid_response.get().cloned()
    }

    fn is_idempotent(&self, operation: u32) -> bool {
        lock(&self.calls)
            .get(&operation)
            .is_some_and(|record| self.service.is_idempotent(&record.op))
    }

    fn record_final_read(&self, operation: u32, node: HostId) {
        lock(&self.final_reads).insert(operation, node);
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
        self.service.assumptions()
    }

    fn hosts(&self) -> HostSettings {
        self.service.hosts()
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
        self.service.untested_features()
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
    let model = Arc::new(service.model());
    let consistency = service.consistency();
    assert_eq!(
        service.properties().consistency,
        consistency.promise(),
        "`properties` and `consistency` must agree"
    );

    let cluster = Arc::new(ServiceCluster {
        service: Arc::new(service),
        model,
        calls: CallLog::<S::Model>::default(),
        context: Rc::new(ServiceContext {
            layout: ClusterLayout::new(settings),
            has_served: false.into(),
            outputs: Default::default(),
        }),
        last_responses: Mutex::default(),
        final_reads: FinalReads::default(),
        invalid_response: OnceLock::new(),
        first_failure: OnceLock::new(),
        final_failure: Mutex::default(),
    });

    let target = RunTarget {
        name: name.to_owned(),
        cluster: cluster.clone(),
        checker: cluster.checker(consistency.check),
    };
    (cluster, target)
}
