//! A cluster of external node programs, and the state that the nodes and clients of a run share.
//!
//! * [`node_program`]: the program that the nodes run, and the service that it implements.
//! * `lockstep_node`, `lockstep_process`: the event loop and the process of a node that uses the lockstep protocol.
//! * `maelstrom_node`, `maelstrom_process`: the same for a node written for Maelstrom.
//! * `node_storage`, `node_timers`: the values that a lockstep node has saved on its disk, and its pending timers.
//! * `output_parser`, `stderr_capture`: the standard output and standard error of a node process.
//! * `error`, `abbreviation`: the failures of a node process, and excerpts of its output for their messages.
//! * `raft_report`: the Raft state that a node reports.
//! * `election_timer`: infers a Raft node's election timer for the HTML report.
//! * `timeout_replay`: measures whether a stale leader keeps a Raft node from timing out.
//! * `event_journal`: the events that nodes have handled, for explaining a failure.
//! * `process_group`, `orphan_guard`, `interruptible_pipe`: ensure that no process outlives a run, and that an escaped
//!   process cannot block the simulator.
//! * `message_router`, `outbox`: delivery of incoming messages and routing of outgoing messages.
//! * `client_requests`, `lin_kv_messages`, `call_messages`, `response_error`: the requests of clients, and their responses.
//! * `maelstrom_services`: Maelstrom's built-in services.
//! * `determinism_check`: checks that a node responds identically to the same events.

pub(crate) mod abbreviation;
pub(crate) mod call_messages;
mod client_requests;
mod determinism_check;
mod election_timer;
pub(crate) mod error;
pub(crate) mod event_journal;
mod interruptible_pipe;
mod lin_kv_messages;
mod lockstep_node;
pub(crate) mod lockstep_process;
mod maelstrom_node;
mod maelstrom_process;
mod maelstrom_services;
mod message_router;
pub(crate) mod node_program;
mod node_storage;
mod node_timers;
#[cfg(unix)]
mod orphan_guard;
mod outbox;
pub(crate) mod output_parser;
pub(crate) mod process_group;
mod raft_report;
mod response_error;
mod stderr_capture;
mod timeout_replay;

use crate::workloads;
use client_requests::RequestTracker;
use determinism_check::NodeTranscript;
use error::{EnvironmentError, NodeError, ProgramError};
use event_journal::EventJournal;
use lockstep_process::LockstepChild;
use maelstrom_node::SetupRequest;
use message_router::MessageRouter;
use node_program::{NodeProgram, NodeProtocol};
use output_parser::NodeOutput;
use raft_report::ReportedLog;
use schism_checks::history::Operation;
use schism_checks::workload::Workload;
use schism_run::systems::{
    AttemptFuture, Cluster, Deployment, ExecutorRequirement, Observability, OperationAttempt, PromisedAvailability,
    PromisedConsistency, RoleNames, SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_scenario::RunSettings;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::HostId;
use schism_trace::kv::Op;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The time that Maelstrom allows gossiping replicas to converge after the last fault.
const MAELSTROM_CONVERGENCE_TIME: Duration = Duration::from_secs(10);

/// A cluster whose nodes are external processes.
pub(crate) struct NodesCluster {
    shared: Arc<SharedState>,
    /// The fields of the scenario that the program never sees.
    unapplied_fields: BTreeMap<String, String>,
}

/// The state shared by the nodes and clients of a run.
pub(crate) struct SharedState {
    /// The program that every node runs.
    pub program: &'static NodeProgram,
    /// The deployment parameters passed to the nodes.
    pub deployment: Deployment,
    /// Whether the scenario requires the nodes to report their Raft state, and to follow all of its rules.
    pub requires_raft_state: bool,
    /// The router that holds delivered messages and pending client requests.
    pub router: Arc<MessageRouter>,
    requests: RequestTracker,
    /// The nodes that have reported being leader, by term.
    leaders: Mutex<BTreeMap<u64, BTreeSet<HostId>>>,
    /// The terms in which the nodes report their roles.
    role_names: Mutex<RoleNames>,
    /// The Raft log that each node last reported.
    raft_logs: Mutex<BTreeMap<HostId, ReportedLog>>,
    /// The reason why the run was aborted, if it was.
    abort_reason: Mutex<Option<String>>,
    /// The events to replay after the run for the determinism check.
    transcript: Mutex<Option<NodeTranscript>>,
    /// The events of lockstep nodes, if the caller wants them.
    journal: Option<EventJournal>,
    /// The setup request that each node written for Maelstrom has yet to respond to.
    pending_setup: Mutex<BTreeMap<HostId, SetupRequest>>,
}

impl NodesCluster {
    /// Creates a cluster whose nodes run `program`.
    pub(crate) fn new(
        program: &'static NodeProgram,
        settings: &RunSettings,
        deployment: &Deployment,
        journal: Option<EventJournal>,
    ) -> NodesCluster {
        let shared = SharedState {
            program,
            deployment: deployment.clone(),
            requires_raft_state: settings.requires_raft_state,
            router: Arc::new(MessageRouter::new(deployment.nodes(), program.protocol)),
            requests: RequestTracker::new(workloads::find_messages(program.service)),
            leaders: Mutex::default(),
            role_names: Mutex::new(RoleNames::LeaderAndFollower),
            raft_logs: Mutex::default(),
            abort_reason: Mutex::default(),
            transcript: Mutex::default(),
            journal,
            pending_setup: Mutex::default(),
        };

        let mut unapplied_fields = settings.unapplied_raft_fields();
        if program.protocol == NodeProtocol::Lockstep {
            // `init` passes it on.
            unapplied_fields.remove("entries_per_message");
        }
        NodesCluster {
            shared: Arc::new(shared),
            unapplied_fields,
        }
    }
}

impl SharedState {
    /// Aborts the run without a verdict, because of an error of `process`. Only the first reason is kept.
    pub(crate) fn abort(&self, process: &str, error: &EnvironmentError) {
        if let (EnvironmentError::Timeout { .. }, Some(journal)) = (error, &self.journal) {
            journal.record_timeout();
        }
        lock(&self.abort_reason).get_or_insert_with(|| format!("{process}: {error}"));
    }

    /// Reports that the program on `host` has crashed or violated the protocol.
    pub(crate) fn report_program_error(&self, host: &Host, error: &ProgramError) {
        let message = format!("`{}` {error}", self.program.argv.join(" "));
        host.sim_state().report_program_panic(host.id(), message);
    }

    fn promised_consistency(&self) -> PromisedConsistency {
        if !self.program.service.is_eventually_consistent() {
            return PromisedConsistency::Linearizable;
        }

        let (_, election_max) = self.deployment.election_timeout;
        let gossip_time = 3 * election_max;
        let within = match self.program.protocol {
            NodeProtocol::Lockstep => gossip_time,
            NodeProtocol::Maelstrom => gossip_time.max(MAELSTROM_CONVERGENCE_TIME),
        };
        PromisedConsistency::Eventual { within }
    }

    /// Records that `host` has reported being leader in `term`, and that it calls this role `name`.
    pub(crate) fn record_leader(&self, host: &Host, term: u64, name: &str) {
        lock(&self.leaders).entry(term).or_default().insert(host.id());
        if name.eq_ignore_ascii_case(RoleNames::PrimaryAndBackup.leader()) {
            *lock(&self.role_names) = RoleNames::PrimaryAndBackup;
        }
    }

    /// Returns whether `node` has reported being leader in `term`.
    pub(crate) fn has_led(&self, node: HostId, term: u64) -> bool {
        let leaders = lock(&self.leaders);
        leaders.get(&term).is_some_and(|nodes| nodes.contains(&node))
    }

    /// Records that a process has started on `host`.
    pub(crate) fn record_start(&self, host: &Host) {
        let mut transcript = lock(&self.transcript);
        match &mut *transcript {
            Some(transcript) => transcript.record_start(host),
            None => *transcript = NodeTranscript::for_selected_node(host),
        }
    }

    /// Sends `event` to a node process and returns the process's output. If the node is selected for the determinism
    /// check, also records the event and the output.
    pub(crate) fn send_event(
        &self,
        host: &Host,
        child: &mut LockstepChild,
        event: &str,
    ) -> Result<NodeOutput, NodeError> {
        let output = child.send_event(event);
        if let Some(transcript) = &mut *lock(&self.transcript) {
            transcript.record(host, event, &output);
        }
        output
    }
}

impl Cluster for NodesCluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: self.shared.promised_consistency(),
            availability: PromisedAvailability::EventuallyWithMajority,
            needs_warm_up: false,
            exposes_state: false,
            has_unique_terms: true,
            must_fail_over: true,
            deduplicates_requests: false,
            capabilities: SystemCapabilities {
                disks: self.shared.program.protocol == NodeProtocol::Lockstep,
                ..SystemCapabilities::ALL
            },
            observability: Observability::NodeProtocol,
            executor: ExecutorRequirement::Fast,
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn workload(&self) -> &dyn Workload {
        self.shared.requests.workload()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let cluster = self.shared.clone();
        let program = cluster.program;
        match program.protocol {
            NodeProtocol::Lockstep => {
                host.run_local::<schism_linux::CpuPin>();
                let process = LockstepChild::spawn(&program.argv, host.name());
                Box::pin(lockstep_node::run(cluster, host, process))
            }
            NodeProtocol::Maelstrom => Box::pin(maelstrom_node::run(cluster, host)),
        }
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(self.shared.requests.attempt(&self.shared, attempt))
    }

    /// Maelstrom sends each update once, so a node need not recognize a retry.
    fn is_idempotent(&self, operation: &Operation) -> bool {
        !operation.is_update() || !self.shared.program.service.stores_data()
    }

    fn external_failure(&self) -> Option<String> {
        lock(&self.shared.abort_reason).clone()
    }

    /// Replays one node's events in a fresh process and describes the first difference in its output.
    fn find_nondeterminism(&self) -> Option<String> {
        let transcript = lock(&self.shared.transcript).take()?;
        match transcript.find_divergence(&self.shared.program.argv) {
            Ok(divergence) => divergence,
            Err(error) => {
                let process = format!("{}, during the determinism check", transcript.node());
                self.shared.abort(&process, &error);
                None
            }
        }
    }

    fn find_untested(&self) -> Vec<String> {
        let pending_setup = lock(&self.shared.pending_setup);
        let Some((node, request)) = pending_setup.first_key_value() else {
            return Vec::new();
        };

        let node = self.shared.router.describe_node(*node);
        vec![format!(
            "{node} did not respond to `{request}` with `{request}_ok` and `in_reply_to`"
        )]
    }
}

impl SystemUnderTest for NodesCluster {
    fn role_names(&self) -> RoleNames {
        *lock(&self.shared.role_names)
    }

    fn untested_features(&self) -> BTreeMap<String, String> {
        self.unapplied_fields.clone()
    }

    fn adapt_operation(&self, op: Op) -> Op {
        self.shared.program.adapt_operation(op)
    }
}
