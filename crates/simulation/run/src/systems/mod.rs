//! The interface of a system under test, [`Cluster`], and the parts that systems share. A system is written as a real
//! application would be, using only the [`Host`] API.
//!
//! * [`registry`]: finds systems by name.
//! * [`client_protocol`]: the protocol between clients and nodes.

pub mod client_protocol;
mod properties;
pub mod registry;
mod role_names;
pub(crate) mod run_target;
mod system_under_test;

use crate::KeyValueWorkload;
use schism_checks::history::{Access, Call, Operation, Reply};
use schism_checks::workload::Workload;
use schism_faults::effect::Members;
use schism_scenario::{BootstrapPolicy, RunSettings};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::process_table::NodePanic;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::rpc_transport::RpcError;
use schism_trace::kv::{Command, Key, Response, Value};
use schism_trace::time::ScenarioTime;
use schism_trace::{AttemptId, HostId, HostSet, MessageKind, postcard_encoding, rng};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::future::Future;
use std::num::NonZeroUsize;
use std::pin::Pin;
use std::time::Duration;

use client_protocol::{ClientReply, ClientRequest};
pub use properties::{
    ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency, SystemCapabilities, SystemProperties,
};
pub use role_names::RoleNames;
pub use system_under_test::SystemUnderTest;

/// A cluster under test, which owns the state that outlives processes, such as disks.
///
/// The methods are behaviour. Whatever selects a check belongs in [`SystemProperties`].
pub trait Cluster: SystemUnderTest {
    /// Returns the properties of the system, which do not change during a run.
    fn properties(&self) -> SystemProperties;

    /// Returns the requests that clients send, and the check of their responses.
    fn workload(&self) -> &dyn Workload {
        &KeyValueWorkload
    }

    /// Returns `true` if the nodes are known to decide by their IDs, so that renaming them changes a run.
    fn decides_by_node_id(&self) -> bool {
        false
    }

    /// Returns the process of one node. Called again after each restart.
    fn node_process(&self, host: Host) -> ProcessFuture;

    /// Returns the current key-value map of `node`, even if it has crashed, or `None` if the state is not observable.
    fn node_state(&self, _node: HostId) -> Option<BTreeMap<Key, Value>> {
        None
    }

    /// Returns the name by which reports know the entry of [`Cluster::node_state`] with `key`.
    fn name_state_field(&self, key: Key) -> String {
        key.to_string()
    }

    /// Returns whether `key` may be among the keys that a leader of `scope` serves.
    fn is_in_scope(&self, _key: Key, _scope: schism_trace::KeyScope) -> bool {
        true
    }

    /// Makes one attempt at a client operation. By default, sends a [`ClientRequest`] over the host's transport.
    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(attempt.call())
    }

    /// Returns `true` if executing `operation` twice has the same effect as executing it once. A client
    /// may then retry it after [`ClientReply::Unknown`], even if the system does not deduplicate requests.
    fn is_idempotent(&self, _operation: &Operation) -> bool {
        false
    }

    /// Returns an error message if the run cannot continue for a reason that does not depend on the seed.
    fn external_failure(&self) -> Option<String> {
        None
    }

    /// Returns the advice for a node that needs other threads than the simulator's.
    fn thread_remedy(&self) -> &'static str {
        "use `std::fs` on the node's own thread instead of `tokio::fs`, `spawn_blocking` or `block_in_place`, or run the \
         service's binary with `Program`, which simulates its threads"
    }

    /// Returns the first response that no correct system gives.
    fn invalid_response(&self) -> Option<NodePanic> {
        None
    }

    /// Replays a node's input and returns a description of any nondeterminism that this reveals. Called after the run.
    fn find_nondeterminism(&self) -> Option<String> {
        None
    }

    /// Describes each part of the system that the run left untested, if the history does not show that. Any entry makes
    /// the run inconclusive.
    fn find_untested(&self) -> Vec<String> {
        Vec::new()
    }

    /// Checks the system's own invariants. Called between the steps of the simulator.
    fn check_invariants(&self, _now: ScenarioTime) {}

    /// Checks the system's own assertions on its final state. Returns `false` if the run should continue, because they
    /// do not hold yet.
    fn check_final_state(&self, _now: ScenarioTime) -> bool {
        true
    }

    /// Returns the first of the system's own assertions that failed. Called after the run.
    fn failed_assertion(&self) -> Option<NodePanic> {
        None
    }
}

/// An administrator's request to change the members of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MembershipChange {
    /// The new members. All other nodes are removed.
    pub members: Members,
    /// The nodes that have been given a new disk since the last change that succeeded.
    pub replaced: HostSet,
    /// The configuration that the change replaces, as [`ReconfigureResult::Outdated`] last named it, or else 0. A system
    /// that compares it with its own cannot be changed by a late copy of an earlier request.
    pub based_on: u64,
}

/// Returns the rate by which to divide a timeout for a clock with `drift_ppm`, in a system that tolerates `max_drift_ppm`.
/// It is 1 for a fast clock, and never less than the system tolerates.
pub(crate) fn tolerated_clock_rate(drift_ppm: i64, max_drift_ppm: u64) -> f64 {
    let slowdown_ppm = drift_ppm.min(0).unsigned_abs().min(max_drift_ppm);
    1.0 - slowdown_ppm as f64 / 1e6
}

/// The parameters of one attempt to change the members.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ReconfigureRequest<'a> {
    /// The host that sends the request.
    pub client: &'a Host,
    /// The node that receives the request.
    pub node: HostId,
    /// The requested change.
    pub change: MembershipChange,
    /// The request timeout.
    pub timeout: Duration,
}

/// The future returned by [`SystemUnderTest::reconfigure`].
pub type ReconfigureFuture<'a> = Pin<Box<dyn Future<Output = ReconfigureResult> + 'a>>;

/// The result of an attempt to change the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReconfigureResult {
    /// The requested nodes are now the only members.
    Done,
    /// The change is committed, except that some of the requested members have kept their roles because they do not
    /// respond.
    Incomplete {
        /// Those nodes.
        pending: HostSet,
    },
    /// Nothing was changed, because [`MembershipChange::based_on`] is not the current configuration.
    Outdated {
        /// A number that identifies the current configuration, such as its index in the log.
        configuration: u64,
    },
    /// The node cannot perform the change.
    Refused {
        /// The node to try instead, if known.
        hint: Option<HostId>,
    },
    /// The change may have been applied, fully or partly.
    Unknown,
}

/// The parameters of one attempt at a client operation.
#[derive(Debug, Clone, Copy)]
pub struct OperationAttempt<'a> {
    /// The client's host.
    pub client: &'a Host,
    /// The node that receives the request.
    pub node: HostId,
    /// The command, which is the same in every attempt.
    pub command: Command,
    /// The request to send in place of the command's operation, if the system is not a key-value store.
    pub call: Option<&'a Call>,
    /// The client's number, counted across all sites.
    pub client_id: u32,
    /// The ID of the operation in the history.
    pub operation: u32,
    /// The 0-based index of this attempt.
    pub number: u32,
    /// The timeout for this attempt.
    pub timeout: Duration,
}

/// The future returned by [`Cluster::attempt`].
pub type AttemptFuture<'a> = Pin<Box<dyn Future<Output = AttemptResult> + 'a>>;

/// The result of one attempt at a client operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptResult {
    /// The reply, as seen by the client.
    pub reply: ClientReply,
    /// The hash of the response, for the trace.
    pub hash: u64,
    /// The response to the call of an operation, if that was acknowledged.
    pub call_reply: Option<Reply>,
}

impl AttemptResult {
    /// Creates the result of a call that `node` has acknowledged in `term`. The client's script
    /// continues as if its operation had returned `outcome`.
    pub fn from_call_reply(reply: Reply, outcome: Response, node: HostId, term: u64) -> AttemptResult {
        let text = reply.text.as_deref().unwrap_or_default();
        AttemptResult {
            reply: ClientReply::Ok {
                outcome,
                acknowledged_by: node,
                term,
            },
            hash: rng::hash_bytes(0, text.as_bytes()),
            call_reply: Some(reply),
        }
    }
}

impl From<ClientReply> for AttemptResult {
    fn from(reply: ClientReply) -> AttemptResult {
        let hash = match &reply {
            ClientReply::Ok { outcome, .. } => postcard_encoding::hash(outcome),
            ClientReply::Refused { .. }
            | ClientReply::Failed
            | ClientReply::SessionExpired { .. }
            | ClientReply::Unknown => 0,
        };
        AttemptResult {
            reply,
            hash,
            call_reply: None,
        }
    }
}

impl OperationAttempt<'_> {
    /// Returns the ID by which message faults refer to this attempt's request and response.
    pub fn id(&self) -> AttemptId {
        AttemptId {
            operation: self.operation,
            attempt: self.number,
        }
    }

    /// Returns whether the request can change the state of the system.
    pub fn is_update(&self) -> bool {
        match self.call {
            Some(call) => call.access != Access::Read,
            None => self.command.op.is_write(),
        }
    }

    /// Returns whether this is an update whose request the network has duplicated.
    pub(crate) fn is_duplicated_update(&self) -> bool {
        self.is_update()
            && self
                .client
                .sim_state()
                .network()
                .is_request_duplicated(self.client.id(), self.node, self.id())
    }

    /// Sends the command using the built-in client protocol and waits for the reply.
    async fn call(self) -> AttemptResult {
        let payload = postcard_encoding::encode(&ClientRequest { command: self.command });
        let message_index = Some(self.id().to_message_number());
        let transport = self.client.transport();
        let call = transport.call(self.node, MessageKind::Request, payload, self.timeout, message_index);

        let reply = match call.await {
            Ok(bytes) => postcard::from_bytes(&bytes).unwrap_or(ClientReply::Unknown),
            Err(RpcError::NotSent) => ClientReply::Refused { hint: None },
            Err(RpcError::Deadline | RpcError::Broken) => ClientReply::Unknown,
        };
        reply.into()
    }
}

/// The sites and timing parameters with which a system is configured.
#[derive(Debug, Clone)]
pub struct Deployment {
    /// The sites and their nodes, in order.
    pub sites: Vec<SiteNodes>,
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The minimum and maximum election timeouts.
    pub election_timeout: (Duration, Duration),
    /// The time without contact after which a dual-primary node takes over another site's keys, or a backup replaces
    /// its primary. Also the lease duration.
    pub takeover_after: Duration,
    /// The number of log entries between snapshots. `None` uses the system's default.
    pub snapshot_entries: Option<u64>,
    /// The number of log entries to keep after they have been included in a snapshot. `None` uses the system's default.
    pub retained_entries: Option<u64>,
    /// The number of log entries to pass to the network at a time. `None` uses the system's default.
    pub entries_per_message: Option<u64>,
    /// Whether a pre-vote precedes each election. `None` uses the system's default.
    pub pre_vote: Option<bool>,
    /// The number of client sessions to keep. `None` uses the system's default.
    pub max_sessions: Option<NonZeroUsize>,
    /// The number of obsolete bytes that a journal tolerates without compaction. `None` uses the system's default.
    pub journal_slack_bytes: Option<u32>,
    /// The longest random delay of a storage call.
    pub storage_delay: Duration,
    /// The starts at which a node is told to found the cluster.
    pub bootstrap: BootstrapPolicy,
    /// The storage quota of each node of an external program, in bytes. `None` means unlimited.
    pub disk_bytes: Option<u64>,
}

/// The nodes of a site.
#[derive(Debug, Clone)]
pub struct SiteNodes {
    /// The site's name.
    pub name: String,
    /// The site's nodes, in ascending order.
    pub nodes: Vec<HostId>,
    /// Whether this is a witness site, whose nodes vote but serve no clients.
    pub witness: bool,
    /// Whether this is a standby site, which is not the home of any key but can take over from other sites.
    pub standby: bool,
}

impl Deployment {
    /// Returns the sites and timing parameters in `settings`.
    pub fn new(settings: &RunSettings) -> Deployment {
        let timing = &settings.timing;
        let sites = settings
            .topology()
            .sites
            .into_iter()
            .zip(&settings.sites)
            .map(|(hosts, site)| SiteNodes {
                name: hosts.name,
                nodes: hosts.nodes,
                witness: site.witness,
                standby: site.standby,
            });

        Deployment {
            sites: sites.collect(),
            heartbeat: timing.heartbeat(),
            election_timeout: (timing.election_min(), timing.election_max()),
            takeover_after: settings.takeover_timeout(),
            snapshot_entries: settings.snapshot_entries,
            retained_entries: settings.retained_entries,
            entries_per_message: settings.entries_per_message,
            pre_vote: settings.pre_vote,
            max_sessions: settings.max_sessions,
            journal_slack_bytes: settings.journal_slack_bytes,
            storage_delay: Duration::from_millis(settings.storage_delay_ms.unwrap_or(0).into()),
            bootstrap: settings.bootstrap.unwrap_or_default(),
            disk_bytes: settings.disk_bytes,
        }
    }

    /// Returns the nodes of the witness sites.
    pub fn witnesses(&self) -> HostSet {
        let sites = self.sites.iter().filter(|site| site.witness);
        sites.flat_map(|site| site.nodes.iter().copied()).collect()
    }

    /// Returns all nodes in ascending order.
    pub fn nodes(&self) -> impl Iterator<Item = HostId> + '_ {
        self.sites.iter().flat_map(|site| site.nodes.iter().copied())
    }
}
