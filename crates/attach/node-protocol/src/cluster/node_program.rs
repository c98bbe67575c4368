//! The external program that implements the nodes, and the workload that it serves.

use super::{lockstep_process, maelstrom_process};
use schism_run::SystemError;
use schism_trace::kv::Op;
use serde::{Deserialize, Serialize};

/// The service that the nodes implement, which determines the client requests and how the responses are checked. Those
/// that Maelstrom has follow its `doc/workloads.md`.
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
#[non_exhaustive]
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
    /// Leaders report their term, and each term has at most one leader. This is not a Maelstrom workload.
    Leader,
    /// A linearizable counter with `add` and `read`.
    Counter,
    /// A linearizable grow-only set with `add` and `read`.
    Set,
    /// A linearizable log with `append` and `read`.
    Log,
    /// A linearizable first-in, first-out queue with `enqueue` and `dequeue`.
    Queue,
    /// A linearizable lock with `acquire` and `release`, a lease and fencing tokens.
    Lock,
}

#[doc(hidden)]
impl NodeService {
    /// Returns the name used in files and on the command line.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns `true` if reads may be stale until the replicas have converged.
    pub(crate) fn is_eventually_consistent(self) -> bool {
        matches!(self, Self::Broadcast | Self::GSet | Self::GCounter | Self::PnCounter)
    }

    /// Returns `true` if a request can change what later ones return.
    pub(crate) fn stores_data(self) -> bool {
        !matches!(self, Self::Echo | Self::UniqueIds | Self::Leader)
    }

    /// Returns the names of all services.
    pub(crate) fn names() -> Vec<&'static str> {
        <NodeService as strum::VariantNames>::VARIANTS.to_vec()
    }
}

/// The protocol between the simulator and a program's processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NodeProtocol {
    /// A process responds to one event at a time, and is idle between events.
    #[default]
    Lockstep,
    /// Maelstrom's protocol. A process has its own threads and timers, which are simulated. This needs x86-64 Linux.
    Maelstrom,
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
    /// The protocol that the processes use.
    pub protocol: NodeProtocol,
}

/// The `init` event of a lockstep node in a single-node cluster.
const INIT_EVENT: &str = concat!(
    r#"{"event":"init","now_ms":0.000,"random":1,"src":"schism","dest":"n1","#,
    r#""body":{"type":"init","msg_id":0,"node_id":"n1","node_ids":["n1"]},"disk":{},"#,
    r#""timing":{"heartbeat_ms":150,"election_min_ms":750,"election_max_ms":1500},"#,
    r#""settings":{"entries_per_message":50,"snapshot_entries":100}}"#,
);

/// The lowest value that replaces one too large for a Maelstrom node. It exceeds all scripted values.
const FIRST_REDUCED_VALUE: u64 = 1 << 30;

/// Maps a large written value into the range from [`FIRST_REDUCED_VALUE`] to twice that. Maelstrom's values are small,
/// so a node may store them in signed 32-bit integers.
fn with_small_value(mut op: Op) -> Op {
    if let Op::Put { value, .. } | Op::Cas { new: value, .. } = &mut op
        && *value >= FIRST_REDUCED_VALUE
    {
        *value = FIRST_REDUCED_VALUE + *value % FIRST_REDUCED_VALUE;
    }
    op
}

/// Replaces the operations that Maelstrom lacks: a delete, and a cas that expects an absent key.
fn to_maelstrom_operation(op: Op) -> Op {
    /// Generated scripts never write this value.
    const NEVER_WRITTEN: u64 = 0;

    match op {
        Op::Delete { key } => Op::Get { key },
        Op::Cas {
            key,
            expected: None,
            new,
        } => Op::Cas {
            key,
            expected: Some(NEVER_WRITTEN),
            new,
        },
        _ => op,
    }
}

impl NodeProgram {
    /// Returns the operation that clients perform in place of `op`, so that the history records what the nodes receive.
    pub(crate) fn adapt_operation(&self, op: Op) -> Op {
        match (self.protocol, self.service) {
            (NodeProtocol::Lockstep, _) => op,
            (NodeProtocol::Maelstrom, NodeService::LinKv) => to_maelstrom_operation(with_small_value(op)),
            (NodeProtocol::Maelstrom, _) => with_small_value(op),
        }
    }

    /// Checks that the program can be started on this machine and does not exit immediately.
    pub(crate) fn check_startup(&'static self) -> Result<(), SystemError> {
        let result = match self.protocol {
            NodeProtocol::Lockstep => lockstep_process::check_startup(&self.argv, &format!("{INIT_EVENT}\n")),
            NodeProtocol::Maelstrom => maelstrom_process::check_startup(&self.argv),
        };
        result.map_err(|error| SystemError::StartFailed(error.to_string()))
    }

    /// Checks that a lockstep program starts, and finds out what is at fault if it does not.
    pub(crate) fn diagnose_startup(&self) -> Result<(), StartError> {
        assert!(self.protocol == NodeProtocol::Lockstep);
        let Err(error) = lockstep_process::check_startup(&self.argv, &format!("{INIT_EVENT}\n")) else {
            return Ok(());
        };

        if !error.is_caused_by_program() {
            return Err(StartError::Machine(error.to_string()));
        }
        match lockstep_process::check_interpreter(&self.argv[0]) {
            Ok(()) => Err(StartError::Program(error.to_string())),
            Err(error) => Err(StartError::Machine(error.to_string())),
        }
    }
}

/// The reason why a program does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The program does not exist, or exits at once.
    #[error("{0}")]
    Program(String),
    /// The machine cannot start a process, or lacks a working interpreter.
    #[error("{0}")]
    Machine(String),
}
