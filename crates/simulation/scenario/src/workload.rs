//! The operations of the clients, and the parameters from which they are generated.

use schism_trace::HostId;
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};

/// The parameters of the client workload, an open-loop script generated from the seed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct WorkloadConfig {
    /// The number of operations, which are spread evenly over the run.
    pub operations: u32,
    /// The scheduled time of the first operation.
    pub start_ms: u64,
    /// The number of keys. Every client uses all keys.
    pub keys: u32,
    /// Relative weight of gets.
    pub get: u32,
    /// Relative weight of puts.
    pub put: u32,
    /// Relative weight of deletes.
    pub delete: u32,
    /// Relative weight of compare-and-set operations.
    pub cas: u32,
    /// How the clients differ from ones that take turns at a steady rate.
    #[serde(skip_serializing_if = "ClientBehaviour::is_default")]
    pub clients: ClientBehaviour,
    /// Operations that replace the generated ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub script: Vec<TimedOp>,
    /// Whether each node has a co-located client that reads from the node while it is the leader. Partitions do not
    /// separate this client from its node. Applies only to systems that replicate a log.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reads_at_leaders: bool,
    /// Whether to run the ticket sale workload. Each key is a seat that can be sold once. Seats go on sale one at a
    /// time, and a client at each site tries to buy each seat. Only `keys` and `start_ms` apply.
    ///
    /// Clients do not receive an operation until it is due. This allows people to act as the customers while keeping
    /// the run exactly replayable.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sale: bool,
}

impl WorkloadConfig {
    /// Returns the scheduled time of the first operation.
    pub fn start(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.start_ms)
    }

    pub(crate) fn to_settings(&self) -> WorkloadSettings {
        WorkloadSettings {
            keys: self.keys,
            reads_at_leaders: self.reads_at_leaders,
            sale: self.sale,
            balanced: self.script.is_empty() && !self.clients.sticky,
            scripted: !self.script.is_empty(),
        }
    }
}

/// The part of a [`WorkloadConfig`] that still affects a run once its script has been generated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadSettings {
    /// The number of keys. Each is read at the end of the run.
    pub keys: u32,
    /// See [`WorkloadConfig::reads_at_leaders`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reads_at_leaders: bool,
    /// See [`WorkloadConfig::sale`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sale: bool,
    /// Whether the clients keep sending writes to every node that they can reach. They do unless the scenario lists its
    /// operations or sets [`ClientBehaviour::sticky`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub balanced: bool,
    /// Whether the scenario lists its operations, so that none may be replaced with another kind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scripted: bool,
}

/// The ways in which generated clients can behave.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClientBehaviour {
    /// The number of clients that only read. They are the last ones.
    pub read_only: u32,
    /// The number of clients that send the first attempt of every operation to one node. They are the first ones, and
    /// are spread over the nodes.
    pub pinned: u32,
    /// Whether the other clients stay with the node that last served them. By default, they keep sending writes to every
    /// node that they can reach.
    pub sticky: bool,
    /// The number of operations that are scheduled on one key at about the same time, if more than one.
    pub burst: u32,
    /// Whether the operations of a burst keep their own keys instead.
    pub spread_bursts: bool,
    /// The duration of a period, at another time for each client, in which it sends nothing.
    pub quiet_ms: u64,
    /// Whether a CAS expects the value that the script gives its key before its burst, instead of the value that its
    /// client saw last. With many clients, few would succeed otherwise.
    pub chained_cas: bool,
    /// The number of keys that are written twice and otherwise only read. They are the last ones, and get a quarter of the
    /// operations, to which `pinned` and `burst` do not apply. A wrong value of any other key is often overwritten before a
    /// client has read it.
    pub cold_keys: u32,
}

impl ClientBehaviour {
    fn is_default(&self) -> bool {
        *self == ClientBehaviour::default()
    }
}

/// An operation that a scenario lists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TimedOp {
    /// The scheduled time.
    pub at_ms: u64,
    /// The client. Clients are numbered from 0 across all sites.
    #[serde(default)]
    pub client: u32,
    /// The operation, such as `put k0=1`.
    pub op: String,
    /// The node that receives the first attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// An operation in a client script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScriptedOp {
    /// The operation ID. IDs are unique and increase with the scheduled time.
    pub id: u32,
    /// The client that issues the operation. Clients are numbered across all sites.
    pub client: u32,
    /// The scheduled time, in microseconds since the start of the run.
    pub at_us: u64,
    /// The operation. The expected value of a CAS is a placeholder unless `fixed_expectation` is set.
    pub op: Op,
    /// Whether a CAS uses the expected value in `op` instead of the last value that its client observed.
    #[serde(default)]
    pub fixed_expectation: bool,
    /// The node that receives the first attempt. By default, the client chooses it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<HostId>,
}

impl ScriptedOp {
    /// Creates an operation that buys the seat `key` if the seat is free. Like any write, the operation writes its own
    /// ID as the value.
    pub fn purchase(id: u32, client: u32, at_us: u64, key: Key) -> ScriptedOp {
        let op = Op::Cas {
            key,
            expected: None,
            new: u64::from(id),
        };
        ScriptedOp {
            id,
            client,
            at_us,
            op,
            fixed_expectation: true,
            node: None,
        }
    }

    /// Returns the scheduled time.
    pub fn at(&self) -> ScenarioTime {
        ScenarioTime::from_micros(self.at_us)
    }
}

impl Default for WorkloadConfig {
    fn default() -> Self {
        WorkloadConfig {
            operations: 1000,
            start_ms: 2000,
            keys: 8,
            get: 4,
            put: 3,
            delete: 0,
            cas: 3,
            clients: ClientBehaviour::default(),
            script: Vec::new(),
            reads_at_leaders: false,
            sale: false,
        }
    }
}
