//! An adapter that runs a user's [`Service`] as a system under test and records its operations.

use super::attempt_log::{self, AttemptLog};
use super::convergence_checker::{ConvergenceChecker, FinalReads};
use super::linearizability_checker::{CallLog, CallRecord, LinearizabilityChecker};
use super::service_traits::{CallRequest, CallResult, Service, WorkloadModel};
use crate::check::linearizability::sequential_model::Model;
use crate::host::panic_capture::{CaughtPanic, catch_future_panic, catch_panic};
use crate::host::process_table::NodePanic;
use crate::host::{Host, lock};
use crate::kv::{self, Key};
use crate::rng;
use crate::run::{CompletedRun, ModelChecker, RunError, RunOptions, RunTarget};
use crate::scenario::Scenario;
use crate::systems::client_protocol::ClientReply;
use crate::systems::{self, AttemptFuture, Cluster, OperationAttempt, ProcessFuture, SystemCapabilities};
use crate::trace::HostId;
use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

/// A type that can be tested: a [`Service`], or a named [`System`](crate::run::System) such as an external program.
#[diagnostic::on_unimplemented(message = "`{Self}` cannot be tested: implement `Service` for it, or return a `System`")]
pub trait TestTarget: 'static {
    /// Creates an instance for one run of `scenario` with `seed`. `name` is the name of the test.
    ///
    /// # Errors
    /// Returns an error if the target cannot be instantiated. This indicates a problem with the test, not with the
    /// system under test.
    fn instantiate(self, name: &str, scenario: &Scenario, seed: u64) -> Result<TestInstance, RunError>;
}

/// An instance of a test target for one run, with the log of its clients' attempts.
pub struct TestInstance {
    pub(super) target: RunTarget,
    pub(super) attempts: AttemptLog,
    /// The function that drives the run, for a scripted test.
    pub(super) driver: Option<ScriptDriver>,
}

/// A function that runs a scripted test for a given scenario, target and seed.
pub(super) type ScriptDriver =
    Box<dyn FnOnce(&Scenario, &RunTarget, u64, &RunOptions) -> Result<CompletedRun, RunError>>;

impl<S: Service> TestTarget for S {
    fn instantiate(self, name: &str, _scenario: &Scenario, _seed: u64) -> Result<TestInstance, RunError> {
        let attempts = AttemptLog::default();
        Ok(TestInstance { target: adapt_service(name, self, attempts.clone()).1, attempts, driver: None })
    }
}

/// The last response for each client and scripted key.
type LastResponses<O> = Mutex<BTreeMap<(u32, Key), <O as Model>::Ret>>;

/// An adapter from a `Service` to the simulator's cluster interface.
pub(super) struct ServiceCluster<S: Service> {
    pub service: Arc<S>,
    model: Arc<S::Model>,
    calls: CallLog<S::Model>,
    attempts: AttemptLog,
    last_responses: LastResponses<S::Model>,
    /// The time allowed for convergence, if the service is eventually consistent.
    convergence_time: Option<Duration>,
    final_reads: FinalReads,
    /// The first panic in `call` or `check_invariants`.
    first_failure: OnceLock<NodePanic>,
    /// The panic in the last call of `check_final_state`.
    final_failure: Mutex<Option<NodePanic>>,
}

impl<S: Service> ServiceCluster<S> {
    /// Returns the model operation for `attempt`. The operation is chosen once, before its first attempt.
    fn model_operation(&self, attempt: &OperationAttempt<'_>) -> <S::Model as Model>::Op {
        let new_record = || {
            let op = &attempt.command.op;
            let last = lock(&self.last_responses).get(&(attempt.client_id, op.key())).cloned();
            CallRecord { op: self.model.map_operation_after(op, last.as_ref()), ret: None }
        };
        lock(&self.calls).entry(attempt.operation).or_insert_with(new_record).op.clone()
    }

    /// Registers an operation of a scripted test, and returns a key-value operation that represents it in the history.
    /// The result has the same key as `op`, and is a get if `op` is a read.
    pub(crate) fn register_operation(&self, operation: u32, op: <S::Model as Model>::Op) -> kv::Op {
        let key = Key(self.model.key(&op) as u32);
        let scripted = match (&op as &dyn Any).downcast_ref() {
            Some(op) => *op,
            None if self.model.is_read(&op) => kv::Op::Get { key },
            None => kv::Op::Put { key, value: u64::from(operation) },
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
        catch_future_panic(self.service.call(client, call)).await.unwrap_or_else(|panic| {
            self.first_failure.get_or_init(|| method_failure("call", client.now_ns(), panic));
            CallResult::Unknown
        })
    }

    /// Records and converts the result of an attempt. The trace gets a hash of its `description`. Serializing the
    /// response instead would be slow, because generic code is compiled with the test, usually without optimization.
    fn convert_result(
        &self,
        attempt: &OperationAttempt<'_>,
        result: CallResult<<S::Model as Model>::Ret>,
        description: &str,
    ) -> systems::AttemptResult {
        match result {
            CallResult::Ok(ret) => {
                let outcome = self.model.to_kv_response(&ret);
                lock(&self.last_responses).insert((attempt.client_id, attempt.command.op.key()), ret.clone());
                let calls = &mut lock(&self.calls);
                calls.get_mut(&attempt.operation).expect("an operation should be registered before it completes").ret =
                    Some(ret);
                let reply = ClientReply::Ok { outcome, acknowledged_by: attempt.node, term: 0 };
                systems::AttemptResult { reply, hash: rng::hash_bytes(0, description.as_bytes()) }
            }
            CallResult::Refused { leader_hint } => {
                let hint = leader_hint.and_then(|name| attempt.client.sim_state().host_by_name(&name));
                ClientReply::Refused { hint }.into()
            }
            CallResult::Unknown => ClientReply::Unknown.into(),
        }
    }
}

impl<S: Service> Cluster for ServiceCluster<S> {
    fn node_process(&self, host: Host) -> ProcessFuture {
        Box::pin(self.service.clone().run_node(host))
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            let op = self.model_operation(&attempt);
            let node = attempt.client.sim_state().host_name(attempt.node);
            let description =
                || if S::Model::IS_KEY_VALUE { attempt.command.op.to_string() } else { format!("{op:?}") };
            attempt_log::record_start(&self.attempts, &attempt, self.model.key(&op), description);
            let call = CallRequest { node, op: &op, request_id: attempt.command.request_id, timeout: attempt.timeout };
            let response = tokio::time::timeout(attempt.timeout, self.call(attempt.client, call)).await;
            let description = match &response {
                Ok(CallResult::Ok(ret)) if S::Model::IS_KEY_VALUE => self.model.to_kv_response(ret).to_string(),
                Ok(CallResult::Ok(ret)) => format!("{ret:?}"),
                Ok(CallResult::Refused { leader_hint: None }) => "refused".into(),
                Ok(CallResult::Refused { leader_hint: Some(node) }) => format!("refused (try {node})"),
                Ok(CallResult::Unknown) => "unknown".into(),
                Err(_) => "timed out (outcome unknown)".into(),
            };
            let result = self.convert_result(&attempt, response.unwrap_or(CallResult::Unknown), &description);
            attempt_log::record_result(&self.attempts, &attempt, &result.reply, description);
            result
        })
    }

    fn adapt_operation(&self, op: kv::Op) -> kv::Op {
        self.service.adapt_operation(op)
    }

    fn needs_runtime_per_host(&self) -> bool {
        true
    }

    /// Reports that the service has no disks, because the harness cannot tell whether it uses them. If the service does
    /// use disks, disk faults still affect it.
    fn capabilities(&self) -> SystemCapabilities {
        SystemCapabilities { disks: false, members: false, leader: true }
    }

    fn can_retry(&self, operation: u32) -> bool {
        lock(&self.calls).get(&operation).is_some_and(|record| self.service.is_idempotent(&record.op))
    }

    fn convergence_delay(&self) -> Duration {
        self.convergence_time.unwrap_or_default()
    }

    fn is_eventually_consistent(&self) -> bool {
        self.convergence_time.is_some()
    }

    fn record_final_read(&self, operation: u32, node: HostId) {
        lock(&self.final_reads).insert(operation, node);
    }

    fn check_invariants(&self, now_ns: u64) {
        if self.first_failure.get().is_none()
            && let Err(panic) = catch_panic(|| self.service.check_invariants())
        {
            self.first_failure.get_or_init(|| method_failure("check_invariants", now_ns, panic));
        }
    }

    fn check_final_state(&self, now_ns: u64) -> bool {
        let panic = catch_panic(|| self.service.check_final_state()).err();
        let holds = panic.is_none();
        *lock(&self.final_failure) = panic.map(|panic| method_failure("check_final_state", now_ns, panic));
        holds
    }

    fn failed_assertion(&self) -> Option<NodePanic> {
        self.first_failure.get().cloned().or_else(|| lock(&self.final_failure).clone())
    }
}

/// Describes a panic in a method of the service that does not run on a node.
fn method_failure(method: &str, t_ns: u64, panic: CaughtPanic) -> NodePanic {
    NodePanic { host: HostId::WORLD, t_ns, message: format!("`{method}` panicked at {panic}") }
}

/// Wraps `service` in a target that can be run.
pub fn run_target_for_service<S: Service>(name: &str, service: S) -> RunTarget {
    adapt_service(name, service, AttemptLog::default()).1
}

/// Like [`run_target_for_service`], but also returns the typed adapter and logs client attempts to `attempts`.
pub(super) fn adapt_service<S: Service>(
    name: &str,
    service: S,
    attempts: AttemptLog,
) -> (Arc<ServiceCluster<S>>, RunTarget) {
    let (model, calls) = (Arc::new(service.model()), CallLog::<S::Model>::default());
    let (eventual, final_reads) = (service.consistency().eventual, FinalReads::default());
    let checker: Option<Arc<dyn ModelChecker>> = {
        let (model, calls, final_reads) = (model.clone(), calls.clone(), final_reads.clone());
        match eventual {
            Some((_, explain_read)) => Some(Arc::new(ConvergenceChecker { model, explain_read, calls, final_reads })),
            None if S::Model::IS_KEY_VALUE => None,
            None => Some(Arc::new(LinearizabilityChecker { model, calls })),
        }
    };
    let cluster = Arc::new(ServiceCluster {
        service: Arc::new(service),
        model,
        calls,
        attempts,
        last_responses: Mutex::default(),
        convergence_time: eventual.map(|(within, _)| within),
        final_reads,
        first_failure: OnceLock::new(),
        final_failure: Mutex::default(),
    });
    (cluster.clone(), RunTarget { name: name.to_owned(), cluster, checker })
}
