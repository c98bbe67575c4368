//! A program whose processes are nodes, and what they are asked.

use super::{Broken, child};
use schism::run::SystemError;
use serde::{Deserialize, Serialize};

/// What the nodes are asked, and how their answers are judged. The names are Maelstrom's, and so are the messages
/// (its `doc/workloads.md`).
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
pub enum Service {
    /// A register for each key: `read`, `write`, `cas`. Judged as the store is.
    #[default]
    LinKv,
    /// Every `echo` comes back as it was sent.
    Echo,
    /// Every `generate` gets an id that no other got.
    UniqueIds,
    /// What was `broadcast` is, in the end, in every node's answer to `read`, and nothing else ever is.
    Broadcast,
    /// The same of a set to which elements are `add`ed.
    GSet,
    /// The sum of what was `add`ed: every `read` lies within what may have been added, and in the end at every node's.
    GCounter,
    /// The same, and less than nothing may be added.
    PnCounter,
    /// A `txn` reads lists and appends to lists, in one step: as isolated as the scenario's workload has it.
    TxnListAppend,
    /// A leader says in which term it leads, and no two nodes lead in one. Not one of Maelstrom's.
    Leader,
}

impl Service {
    /// The name in files and commands.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// All names.
    pub(crate) fn names() -> Vec<&'static str> {
        <Service as strum::VariantNames>::VARIANTS.to_vec()
    }
}

/// Whose clock a program's processes go by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Pace {
    /// The simulator's: they do nothing between two events, and a run is a function of the seed.
    #[default]
    Lockstep,
    /// Their own, as Maelstrom's nodes do: simulated time waits for the machine's, and two runs of a seed may differ.
    RealTime,
}

/// A program whose processes are the nodes of a cluster.
#[derive(Debug)]
pub(crate) struct Program {
    /// The name of its system, which has the command line in it.
    pub name: String,
    /// The command line; the first word is the program.
    pub words: Vec<String>,
    /// What its nodes are asked.
    pub service: Service,
    /// Whose clock its processes go by.
    pub pace: Pace,
}

/// The first event of a cluster of one: in lockstep, and for a node that is written for Maelstrom.
const FIRST: [&str; 2] = [
    r#"{"event":"init","now_ms":0.000,"random":1,"src":"schism","dest":"n1","body":{"type":"init","msg_id":0,"node_id":"n1","node_ids":["n1"]},"disk":{},"timing":{"heartbeat_ms":150,"election_min_ms":750,"election_max_ms":1500}}"#,
    r#"{"id":0,"src":"schism","dest":"n1","body":{"msg_id":1,"type":"init","node_id":"n1","node_ids":["n1"]}}"#,
];

impl Program {
    /// Whether a process of it can be started on this machine, and does not end at once.
    pub(crate) fn starts(&self) -> Result<(), SystemError> {
        let event = FIRST[usize::from(self.pace == Pace::RealTime)];
        child::starts(&self.words, &format!("{event}\n")).map_err(|Broken(why)| SystemError::DoesNotStart(why))
    }
}
