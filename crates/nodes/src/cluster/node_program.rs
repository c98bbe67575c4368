//! The external program that implements the nodes, and the workload that it serves.

use super::{EnvironmentError, lockstep_process};
use schism::kv::{Key, Op};
use schism::run::SystemError;
use serde::{Deserialize, Serialize};

/// The service that the nodes implement, which determines the client requests and how the responses are checked. Names
/// and messages follow Maelstrom's `doc/workloads.md`.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Default,
    Serialize,
    Deserialize,
    strum::IntoStaticStr,
    strum::EnumString,
    strum::VariantNames,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum NodeService {
    /// A register per key with `read`, `write` and `cas`. Checked like the built-in key-value store.
    #[default]
    LinKv,
    /// Every `echo` request is returned unchanged.
    Echo,
    /// Every `generate` request returns a distinct ID.
    UniqueIds,
    /// Every `broadcast` message eventually appears in every node's `read` response, and no other message ever does.
    Broadcast,
    /// A grow-only set with `add` and `read`. Checked like `broadcast`.
    GSet,
    /// A grow-only counter. Every `read` is consistent with the `add` requests that may have taken effect, and all
    /// nodes eventually converge.
    GCounter,
    /// Like `g-counter`, but deltas may be negative.
    PnCounter,
    /// A `txn` atomically reads and appends to lists. The scenario's workload sets the isolation level to check.
    TxnListAppend,
    /// Leaders report their term, and each term has at most one leader. This is not a Maelstrom workload.
    Leader,
}

impl NodeService {
    /// Returns the name used in files and on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the names of all services.
    pub(crate) fn names() -> Vec<&'static str> {
        <NodeService as strum::VariantNames>::VARIANTS.to_vec()
    }
}

/// The clock that a program's processes use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClockMode {
    /// Simulated time. Processes are idle between events, so a run is determined by its seed.
    #[default]
    Lockstep,
    /// Real time, as in Maelstrom. The simulation is throttled to the system clock, and two runs of a seed may differ.
    RealTime,
}

/// A program whose processes are the nodes of a cluster.
#[derive(Debug)]
pub(crate) struct NodeProgram {
    /// The name of the system, which includes the command line.
    pub name: String,
    /// The command line, starting with the executable.
    pub argv: Vec<String>,
    /// The service that the nodes implement.
    pub service: NodeService,
    /// The clock that the processes use.
    pub clock_mode: ClockMode,
}

/// The `init` events of a single-node cluster: first for a lockstep node, then for a Maelstrom node.
const INIT_EVENTS: [&str; 2] = [
    r#"{"event":"init","now_ms":0.000,"random":1,"src":"schism","dest":"n1","body":{"type":"init","msg_id":0,"node_id":"n1","node_ids":["n1"]},"disk":{},"timing":{"heartbeat_ms":150,"election_min_ms":750,"election_max_ms":1500}}"#,
    r#"{"id":0,"src":"c0","dest":"n0","body":{"msg_id":1,"type":"init","node_id":"n0","node_ids":["n0"]}}"#,
];

/// The lowest value that replaces one too large for a Maelstrom node. It exceeds all scripted values.
const FIRST_REDUCED_VALUE: u64 = 1 << 30;

impl NodeProgram {
    /// Returns the operation that clients perform in place of `op`, so that the history records what the nodes receive.
    pub(crate) fn adapt_operation(&self, mut op: Op) -> Op {
        let is_maelstrom = self.clock_mode == ClockMode::RealTime;
        // Maelstrom's values are small, so a node may store them in signed 32-bit integers.
        if let Op::Put { value: value @ FIRST_REDUCED_VALUE.., .. } = &mut op
            && is_maelstrom
        {
            *value = FIRST_REDUCED_VALUE + *value % FIRST_REDUCED_VALUE;
        }
        match (self.service, op) {
            // Maelstrom has no delete, and no cas that expects an absent key. Generated scripts never write 0.
            (NodeService::LinKv, Op::Delete { key }) if is_maelstrom => Op::Get { key },
            (NodeService::LinKv, Op::Cas { key, expected: None, new }) if is_maelstrom => {
                Op::Cas { key, expected: Some(0), new }
            }
            (NodeService::LinKv | NodeService::TxnListAppend, _) => op,
            // The other services have no keys, and at most one kind of update.
            _ => op.written_value().map_or(Op::Get { key: Key(0) }, |value| Op::Put { key: Key(0), value }),
        }
    }

    /// Checks that the program can be started on this machine and does not exit immediately.
    pub(crate) fn check_startup(&self) -> Result<(), SystemError> {
        let event = INIT_EVENTS[usize::from(self.clock_mode == ClockMode::RealTime)];
        lockstep_process::check_startup(&self.argv, &format!("{event}\n"))
            .map_err(|EnvironmentError(reason)| SystemError::StartFailed(reason))
    }
}
