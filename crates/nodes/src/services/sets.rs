//! `broadcast` and `g-set`: a read has nothing that nobody had added, and in the end, at every node, all that was
//! acknowledged.

use super::{Known, Model, Turn, Violation, eventual};
use crate::cluster::workload::{Asking, Workload, field};
use schism::check::models::{self, SetAnswer, SetOp};
use schism::kv::Response;
use serde_json::{Value, json};

/// A set that only grows, with the words of its workload.
pub(crate) struct Set {
    /// The type of a request that adds.
    add: &'static str,
    /// Its field with what is added.
    element: &'static str,
    /// The field of a read's answer with all elements.
    elements: &'static str,
}

/// The workload `broadcast`.
pub(crate) const BROADCAST: Set = Set { add: "broadcast", element: "message", elements: "messages" };
/// The workload `g-set`.
pub(crate) const G_SET: Set = Set { add: "add", element: "element", elements: "value" };

impl Workload for Set {
    fn request(&self, asking: Asking) -> Value {
        match asking.op.written() {
            Some(value) => json!({ "type": self.add, self.element: value }),
            None => json!({ "type": "read" }),
        }
    }

    /// To add an element twice does no harm.
    fn may_repeat(&self, _: &Value) -> bool {
        true
    }

    fn answer(&self, _: Asking, request: &Value, answer: &Value) -> Result<Response, String> {
        match request["type"] == "read" {
            true => field::<Vec<u64>>(answer, self.elements).map(|_| Response::Value(None)),
            false => Ok(Response::Done),
        }
    }

    fn is_eventual(&self) -> bool {
        true
    }
}

impl Model for Set {
    fn wrong(&self, turns: &[Turn], _: &Known) -> Vec<Violation> {
        // As in Maelstrom, an element may be read even if its add failed.
        let typed = |turn: &Turn| match turn.request(self.element).as_u64() {
            Some(element) => Some((SetOp::Add(element), turn.is_acknowledged().then_some(SetAnswer::Added))),
            None => Some((SetOp::Read, Some(SetAnswer::Elements(turn.answer(self.elements)?)))),
        };
        eventual(turns, typed, |history, final_reads| models::Set.check_eventual(history, final_reads))
    }
}
