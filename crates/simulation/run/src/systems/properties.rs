//! What a system promises, and what the testbed can observe and do to it.

use std::time::Duration;

/// The properties of a system under test, which decide how it runs and which checks apply.
///
/// There is deliberately no `Default`: a new field must be stated by every system, so that no check is switched off by
/// omission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SystemProperties {
    /// The consistency against which the history is checked.
    pub consistency: PromisedConsistency,
    /// The circumstances in which the system must serve requests.
    pub availability: PromisedAvailability,
    /// Whether the nodes need time to start. If so, the scenario begins once a write and a read have succeeded.
    pub needs_warm_up: bool,
    /// Whether [`Cluster::node_state`](super::Cluster::node_state) returns the state of each replica. Otherwise, clients
    /// compare the replicas by reading them.
    pub exposes_state: bool,
    /// Whether at most one node may report that it leads a given term. Dual-primary, for example, counts takeovers per
    /// node instead. Raft's own checks cover the systems that record a log.
    pub has_unique_terms: bool,
    /// Whether a run with generated faults is conclusive only if two leaders have acknowledged operations. This does not
    /// suit a service in which one node may handle every request.
    pub must_fail_over: bool,
    /// Whether the system executes each request ID at most once, so that a client may retry any operation after an
    /// unknown outcome. See also [`Cluster::is_idempotent`](super::Cluster::is_idempotent).
    pub deduplicates_requests: bool,
    /// The features that faults can target. A nemesis may also generate faults that target other features. The run is
    /// still conclusive if at least one fault can have an effect.
    pub capabilities: SystemCapabilities,
    /// What the trace shows of the nodes.
    pub observability: Observability,
    /// The executors that can run the nodes.
    pub executor: ExecutorRequirement,
    /// The system's own maximum election timeout, or `None` if it uses the scenario's. If it exceeds the scenario's, the
    /// system gets correspondingly more time to recover after the faults.
    pub election_timeout: Option<Duration>,
    /// The time after which a node abandons a request to another, if the scenario's timeouts determine it. A link whose
    /// round trip takes longer is of no use.
    pub max_round_trip: Option<Duration>,
}

/// The consistency that a system promises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PromisedConsistency {
    /// Each operation takes effect at one instant between its invocation and its completion.
    Linearizable,
    /// The replicas converge after the faults. Clients read every replica before they make the writes of the liveness
    /// check, which would hide a difference.
    Eventual {
        /// The time allowed for convergence, after the scenario's recovery time.
        within: Duration,
    },
}

/// The circumstances in which a system promises to serve requests. Each includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PromisedAvailability {
    /// After all faults have ended.
    AfterFaults,
    /// At the end of the run, if a fault never ends but a majority of the nodes is running and connected.
    EventuallyWithMajority,
    /// Within a few election timeouts, whenever a majority of the nodes is running and connected.
    WithMajority,
}

/// The optional features of a system that faults can target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SystemCapabilities {
    /// Whether the nodes store data on their hosts' disks.
    pub disks: bool,
    /// Whether the membership can be changed.
    pub members: bool,
    /// Whether the nodes report which of them is the leader.
    pub leader: bool,
}

impl SystemCapabilities {
    /// All capabilities.
    pub const ALL: SystemCapabilities = SystemCapabilities {
        disks: true,
        members: true,
        leader: true,
    };
}

/// The information about nodes that a trace contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Observability {
    /// Only the events that the nodes choose to record, such as their roles.
    Events,
    /// The nodes also record the log entries that they apply, and handle the built-in client protocol. Stale reads can
    /// then be detected from the trace.
    AppliedLog,
    /// The nodes are external programs that use the node protocol. All their messages pass through the simulator, so an
    /// idle link is one that they do not need. They may report their Raft state, and reports use the protocol's terms.
    NodeProtocol,
}

/// The executors on which a system's nodes can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExecutorRequirement {
    /// Either simulator. turmoil carries only the messages of [`Host::transport`](schism_sim::host::Host::transport).
    Any,
    /// Only the `fast` simulator, because the nodes use streams or datagrams.
    Fast,
    /// A tokio runtime for each host, because third-party code may spawn tasks directly.
    RuntimePerHost,
    /// Likewise, but the nodes use only [`Host::transport`](schism_sim::host::Host::transport), whose messages turmoil carries.
    RuntimePerHostOnTurmoil,
}
