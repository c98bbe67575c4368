//! A cluster of external node programs, and the state that the nodes and clients of a run share.
//!
//! * `node`: the event loop of a lockstep node. `real_time`, `pace`: nodes written for Maelstrom, which run in real
//!   time.
//! * [`program`]: the node program and its workload. `child`: a node process and its timeout. `output`: its standard
//!   output. `stderr`: its standard error.
//! * `process_group`, `guard`, `pipe`: ensure that no process outlives a run, and that one that escapes cannot block
//!   the simulator.
//! * `mail`: delivered messages and pending client requests. `outbox`: routing of outgoing messages.
//! * `workload`: generates requests and interprets responses. `lin_kv`: the key-value workload. `client`: request
//!   attempts.
//! * `builtin_services`: Maelstrom's built-in services. `determinism`: checks that a node responds identically to the
//!   same events.

mod builtin_services;
pub(crate) mod child;
mod client;
mod determinism;
#[cfg(unix)]
mod guard;
pub(crate) mod lin_kv;
mod mail;
mod node;
mod outbox;
pub(crate) mod output;
mod pace;
mod pipe;
pub(crate) mod process_group;
pub(crate) mod program;
mod real_time;
mod stderr;
pub(crate) mod workload;

use child::LockstepChild;
use client::RequestTracker;
use determinism::Transcript;
use mail::MessageRouter;
use output::NodeOutput;
use pace::Pacer;
use program::{ClockMode, NodeProgram};
use real_time::RealTimeChild;
use schism::host::{Host, lock};
use schism::systems::{AttemptFuture, Cluster, Deployment, OperationAttempt, ProcessFuture};
use schism::trace::HostId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use workload::{Exchange, NodeWorkload};

/// An error that leaves a run without a verdict. It is caused by the environment, not by the seed.
pub(crate) struct EnvironmentError(pub String);

/// The reason why a node process can no longer be used.
pub(crate) enum NodeError {
    /// The program crashed or violated the protocol. This is a bug in the program and reproduces in every run.
    Program(String),
    /// The environment failed; see [`EnvironmentError`].
    Environment(EnvironmentError),
}

/// A cluster whose nodes are external processes. Clones share the same state.
#[derive(Clone)]
pub(crate) struct NodesCluster {
    shared: Arc<ClusterState>,
}

/// The state shared by the nodes and clients of a run.
pub(crate) struct ClusterState {
    /// The program that every node runs.
    pub program: &'static NodeProgram,
    /// The deployment parameters passed to the nodes.
    pub deployment: Deployment,
    /// Delivered messages and pending client requests.
    pub mail: Arc<MessageRouter>,
    requests: RequestTracker,
    /// The nodes that have reported being leader, by term.
    leaders: Mutex<BTreeMap<u64, BTreeSet<HostId>>>,
    /// The reason why the run was aborted, if it was.
    abort_reason: Mutex<Option<String>>,
    /// The events to replay after the run for the determinism check.
    transcript: Mutex<Option<Transcript>>,
    /// Throttles simulated time for real-time nodes.
    pub pacer: Pacer,
}

impl NodesCluster {
    /// Creates a cluster whose nodes run `program` and whose clients run `workload`.
    pub(crate) fn new(
        program: &'static NodeProgram,
        workload: Arc<dyn NodeWorkload>,
        deployment: &Deployment,
    ) -> NodesCluster {
        let shared = ClusterState {
            program,
            deployment: deployment.clone(),
            mail: Arc::default(),
            requests: RequestTracker::new(workload),
            leaders: Mutex::default(),
            abort_reason: Mutex::default(),
            transcript: Mutex::default(),
            pacer: Pacer::default(),
        };
        NodesCluster { shared: Arc::new(shared) }
    }

    /// Returns the requests and responses so far, by operation ID in the history.
    pub(crate) fn exchanges(&self) -> BTreeMap<u32, Exchange> {
        self.shared.requests.exchanges()
    }

    /// Returns the nodes that have reported being leader, by term.
    pub(crate) fn leaders(&self) -> BTreeMap<u64, BTreeSet<HostId>> {
        lock(&self.shared.leaders).clone()
    }
}

impl ClusterState {
    /// Aborts the run without a verdict. Only the first reason is kept.
    pub(crate) fn abort(&self, reason: String) {
        lock(&self.abort_reason).get_or_insert(reason);
    }

    /// Records that `host` has reported being leader in `term`.
    pub(crate) fn record_leader(&self, host: &Host, term: u64) {
        lock(&self.leaders).entry(term).or_default().insert(host.id());
    }

    /// Records that a process has started on `host`.
    pub(crate) fn record_start(&self, host: &Host) {
        let mut transcript = lock(&self.transcript);
        match &mut *transcript {
            Some(transcript) => transcript.record_start(host),
            None => *transcript = Transcript::for_selected_node(host),
        }
    }

    /// Sends `event` to a node process and returns its output, recording both if the node is selected for the
    /// determinism check.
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
    fn runs_on_turmoil(&self) -> bool {
        false
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        // Spawn eagerly so that the processes of all nodes start in parallel.
        let (cluster, program) = (self.shared.clone(), self.shared.program);
        match program.clock_mode {
            ClockMode::Lockstep => {
                let first = LockstepChild::spawn(&program.argv, host.name());
                Box::pin(node::run(cluster, host, first))
            }
            ClockMode::RealTime => {
                let process = RealTimeChild::spawn(&program.argv, host.name());
                Box::pin(real_time::run(cluster, host, process))
            }
        }
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(self.shared.requests.attempt(&self.shared, attempt))
    }

    fn can_retry(&self, operation: u32) -> bool {
        self.shared.requests.is_idempotent(operation)
    }

    fn sync_to_real_time(&self) -> bool {
        self.shared.pacer.step();
        true
    }

    fn external_failure(&self) -> Option<String> {
        lock(&self.shared.abort_reason).clone()
    }

    /// Replays one node's events in a fresh process and describes the first difference in its output.
    fn find_nondeterminism(&self) -> Option<String> {
        let ClusterState { program, transcript, .. } = &*self.shared;
        let transcript = lock(transcript).take()?;
        transcript.find_divergence(&program.argv).unwrap_or_else(|EnvironmentError(reason)| {
            self.shared.abort(format!("{}, during the determinism check: {reason}", transcript.node()));
            None
        })
    }

    /// Returns the time that gossiping replicas get to converge after the last fault. Maelstrom allows ten seconds.
    fn convergence_delay(&self) -> Duration {
        let ClusterState { program, deployment, requests, .. } = &*self.shared;
        match (requests.workload().is_eventual(), program.clock_mode) {
            (false, _) => Duration::ZERO,
            (true, ClockMode::Lockstep) => 3 * deployment.election.1,
            (true, ClockMode::RealTime) => Duration::from_secs(10).max(3 * deployment.election.1),
        }
    }
}
