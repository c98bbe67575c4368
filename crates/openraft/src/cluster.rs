//! An application as a system under test.

use crate::application::Application;
use crate::entry_serialization::EntryCheck;
use crate::message_table::MessageTable;
use crate::node_process::{self, OperationReply, OperationRequest};
use crate::observations::OperationResult;
use crate::run_state::RunState;
use crate::storage::Storage;
use crate::{checker, reference, snapshot_diagnosis};
use schism_checks::CheckName;
use schism_checks::history::{Access, Call, Operation, Reply};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_raft_network::config::max_round_trip;
use schism_run::systems::client_protocol::{ClientReply, send_reconfigure};
use schism_run::systems::registry::SystemInstance;
use schism_run::systems::{
    AttemptFuture, AttemptResult, Cluster, ExecutorRequirement, Observability, OperationAttempt, PromisedAvailability,
    PromisedConsistency, ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_scenario::{FaultAssumptions, RunSettings};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::process_table::NodePanic;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcError;
use schism_trace::kv::{Key, Value};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, MessageKind};
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::rc::Rc;

const THREAD_REMEDY: &str = "for storage that needs threads, write `#[schism_openraft::test(threads = true)]`, and enable \
    the feature `threads` of `schism-openraft`";

/// The cluster and the workload of one run.
struct ApplicationCluster<A: Application, S> {
    run: Rc<RunState<A>>,
    storage: S,
    messages: MessageTable<A>,
    /// The host of the first client that has sent a request.
    reference_host: OnceCell<Host>,
}

/// Creates the system for one run with `settings`.
pub(crate) fn instantiate<A: Application>(
    application: A,
    storage: impl Storage<A>,
    check_entry: Option<EntryCheck<A>>,
    settings: &RunSettings,
) -> SystemInstance {
    let run = Rc::new(RunState::new(application, check_entry, settings));
    SystemInstance::from(ApplicationCluster {
        messages: MessageTable::new(run.clone()),
        run,
        storage,
        reference_host: OnceCell::new(),
    })
}

impl<A: Application, S: Storage<A>> ApplicationCluster<A, S> {
    fn start_reference_once(&self, client: &Host) {
        self.reference_host.get_or_init(|| {
            client.spawn(reference::run(self.run.clone(), self.storage.clone(), client.clone()));
            client.spawn(snapshot_diagnosis::run(
                self.run.clone(),
                self.storage.clone(),
                client.clone(),
            ));
            client.clone()
        });
    }

    fn has_reference_finished(&self) -> bool {
        let has_caught_up = self
            .run
            .observations
            .borrow()
            .has_reference_reached(self.run.committed.len());
        has_caught_up || self.run.failure.get().is_some()
    }

    /// Describes the result that the client of `operation` has received.
    fn describe_result(&self, operation: u32) -> Option<String> {
        let observations = self.run.observations.borrow();
        Some(match observations.result(operation)? {
            OperationResult::Write { index, response } => format!("{response} at index {index}"),
            OperationResult::Read { state, .. } => format!("{state:?}"),
        })
    }

    async fn send(&self, attempt: OperationAttempt<'_>) -> ClientReply {
        let request = encode(&OperationRequest {
            operation: attempt.operation,
            scripted: attempt.command,
        });
        let message_number = Some(attempt.id().to_message_number());
        let transport = attempt.client.transport();

        let payload = match transport
            .call(
                attempt.node,
                MessageKind::Request,
                request,
                attempt.timeout,
                message_number,
            )
            .await
        {
            Ok(payload) => payload,
            Err(RpcError::NotSent) => return ClientReply::Refused { hint: None },
            Err(RpcError::Deadline | RpcError::Broken) => return ClientReply::Unknown,
        };

        let OperationReply { reply, result } = decode(&payload).expect("the network does not corrupt messages");
        if let Some(result) = result {
            self.run
                .observations
                .borrow_mut()
                .received
                .insert(attempt.operation, result);
        }
        reply
    }
}

impl<A: Application, S: Storage<A>> Cluster for ApplicationCluster<A, S> {
    fn properties(&self) -> SystemProperties {
        let availability = if self.run.is_available_during_faults {
            PromisedAvailability::WithMajority
        } else {
            PromisedAvailability::AfterFaults
        };

        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability,
            needs_warm_up: false,
            exposes_state: true,
            // The checks of Raft's own invariants include election safety.
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: false,
            capabilities: SystemCapabilities::ALL,
            observability: Observability::Events,
            executor: ExecutorRequirement::RuntimePerHostOnTurmoil,
            election_timeout: None,
            max_round_trip: Some(max_round_trip(&self.run.config)),
        }
    }

    fn workload(&self) -> &dyn Workload {
        self
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        Box::pin(node_process::run(
            self.run.clone(),
            self.storage.clone(),
            self.messages.clone(),
            host,
        ))
    }

    /// Equal versions must have equal states, so the replicas have converged when their versions have.
    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let version = self.run.observations.borrow().node_versions.get(&node).copied();
        Some(BTreeMap::from([(Key(0), version.unwrap_or(0) as Value)]))
    }

    fn name_state_field(&self, _key: Key) -> String {
        "the number of applied entries".to_owned()
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        self.start_reference_once(attempt.client);
        Box::pin(async move {
            let mut result = AttemptResult::from(self.send(attempt).await);
            if matches!(result.reply, ClientReply::Ok { .. }) {
                result.call_reply = Some(Reply::new(self.describe_result(attempt.operation)));
            }
            result
        })
    }

    /// A command that is committed twice counts as two commands, so a client may always retry, as real clients do.
    fn is_idempotent(&self, _operation: &Operation) -> bool {
        true
    }

    fn external_failure(&self) -> Option<String> {
        if schism_interpose::spawned_thread_count() > 0 {
            return Some(format!(
                "the application has started a thread, which the seed does not control; {THREAD_REMEDY}"
            ));
        }
        self.run.durability.describe_real_file()
    }

    fn thread_remedy(&self) -> &'static str {
        THREAD_REMEDY
    }

    fn find_untested(&self) -> Vec<String> {
        if self.has_reference_finished() {
            return Vec::new();
        }
        vec!["the reference state machine has not applied and answered every committed entry".to_owned()]
    }

    fn check_final_state(&self, _now: ScenarioTime) -> bool {
        self.has_reference_finished() && self.run.diagnosis.is_finished()
    }

    fn failed_assertion(&self) -> Option<NodePanic> {
        self.run.failure.get().cloned()
    }
}

impl<A: Application, S: Storage<A>> SystemUnderTest for ApplicationCluster<A, S> {
    fn assumptions(&self) -> FaultAssumptions {
        let mut assumptions = FaultAssumptions::default();
        assumptions.excluded_faults = self.run.application.excluded_faults();
        assumptions
    }

    fn untested_features(&self) -> BTreeMap<String, String> {
        let reason = self.run.durability.describe_untested();
        reason
            .map(|reason| ("durability".to_owned(), reason.to_owned()))
            .into_iter()
            .collect()
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(send_reconfigure(request))
    }
}

/// Any two commands may depend on each other, so all operations are on one object.
impl<A: Application, S: Storage<A>> Workload for ApplicationCluster<A, S> {
    fn property(&self) -> CheckName {
        CheckName::Linearizability
    }

    fn request(&self, operation: ScriptedOperation<'_>) -> Option<Call> {
        if !operation.op.is_write() {
            return Some(Call::new("read", Access::Read, None));
        }

        let command = (self.run.command)(operation.seed, operation.id);
        Some(Call {
            text: format!("{command:?}"),
            ..Call::new("command", Access::ReadAndUpdate, None)
        })
    }

    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        Ok(checker::check(
            &self.run.observations.borrow(),
            input.history,
            input.trace,
        ))
    }
}
