//! `leader`, which is not one of Maelstrom's: a leader says in which term it leads, and no two nodes lead in one.

use super::{Known, Model, Turn, Violation, violation};
use crate::cluster::workload::{Asking, Workload, field};
use schism::kv::Response;
use schism::trace::HostId;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The workload.
pub(crate) struct Leader;

impl Workload for Leader {
    fn request(&self, _: Asking) -> Value {
        json!({ "type": "leader" })
    }

    fn may_repeat(&self, _: &Value) -> bool {
        true
    }

    fn answer(&self, _: Asking, _: &Value, answer: &Value) -> Result<Response, String> {
        field::<u64>(answer, "term").map(|_| Response::Value(None))
    }
}

impl Model for Leader {
    /// Who leads has said so before it answers as the leader, and no other node ever says it of that term.
    fn wrong(&self, turns: &[Turn], Known { leaders, .. }: &Known) -> Vec<Violation> {
        let answers = || turns.iter().filter_map(|turn| Some((turn, turn.answer::<u64>("term")?, turn.node()?)));
        let has_said = |term: u64, node: HostId| leaders.get(&term).is_some_and(|nodes| nodes.contains(&node));
        if let Some((turn, term, node)) = answers().find(|(_, term, node)| !has_said(*term, *node)) {
            let sentence = format!(
                "{} was answered by {node} as the leader of term {term}, and {node} had not said that this is its role",
                turn.who()
            );
            return vec![violation(sentence, &[turn])];
        }
        let Some((term, nodes)) = leaders.iter().find(|(_, nodes)| nodes.len() > 1) else { return Vec::new() };
        let names: Vec<String> = nodes.iter().map(HostId::to_string).collect();
        let served: BTreeMap<HostId, &Turn> =
            answers().filter(|(_, of, _)| of == term).map(|(turn, _, node)| (node, turn)).collect();
        let sentence = format!("{} led in the same term, {term}", names.join(" and "));
        vec![violation(sentence, &served.into_values().collect::<Vec<_>>())]
    }
}
