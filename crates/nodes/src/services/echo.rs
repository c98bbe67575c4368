//! `echo`: every answer has what was sent.

use super::{Known, Model, Turn, Violation, violation};
use crate::cluster::workload::{Asking, Workload, field};
use schism::kv::Response;
use serde_json::{Value, json};

/// The workload.
pub(crate) struct Echo;

impl Workload for Echo {
    fn request(&self, asking: Asking) -> Value {
        json!({ "type": "echo", "echo": format!("Please echo {}", asking.operation) })
    }

    fn may_repeat(&self, _: &Value) -> bool {
        true
    }

    fn answer(&self, _: Asking, _: &Value, answer: &Value) -> Result<Response, String> {
        field::<Value>(answer, "echo").map(|_| Response::Done)
    }
}

impl Model for Echo {
    fn wrong(&self, turns: &[Turn], _: &Known) -> Vec<Violation> {
        let of = |turn: &Turn| {
            let got: Value = turn.answer("echo").filter(|got| got != turn.request("echo"))?;
            Some(violation(format!("{} sent {} and got {got}", turn.who(), turn.request("echo")), &[turn]))
        };
        turns.iter().find_map(of).into_iter().collect()
    }
}
