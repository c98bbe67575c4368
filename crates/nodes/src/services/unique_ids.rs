//! `unique-ids`: no two answers are equal.

use super::{Known, Model, Turn, Violation, violation};
use crate::cluster::workload::{Asking, Workload, field};
use schism::kv::Response;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The workload.
pub(crate) struct UniqueIds;

impl Workload for UniqueIds {
    fn request(&self, _: Asking) -> Value {
        json!({ "type": "generate" })
    }

    /// An id that is lost does no harm.
    fn may_repeat(&self, _: &Value) -> bool {
        true
    }

    fn answer(&self, _: Asking, _: &Value, answer: &Value) -> Result<Response, String> {
        match field(answer, "id")? {
            Value::Null => Err("has an `id` that is null".to_owned()),
            _ => Ok(Response::Done),
        }
    }
}

impl Model for UniqueIds {
    fn wrong(&self, turns: &[Turn], _: &Known) -> Vec<Violation> {
        let mut seen: BTreeMap<String, &Turn> = BTreeMap::new();
        let twice = turns.iter().find_map(|turn| {
            let id = turn.answer::<Value>("id")?.to_string();
            let before = seen.insert(id.clone(), turn)?;
            Some(violation(format!("{} got the id {id}, which {} had got", turn.who(), before.who()), &[before, turn]))
        });
        twice.into_iter().collect()
    }
}
