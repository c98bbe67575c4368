//! `g-counter` and `pn-counter`: a read is a sum of what may have been added, and in the end, at every node, one with all
//! that was acknowledged.

use super::{Known, Model, Turn, Violation, eventual};
use crate::cluster::workload::{Asking, Workload, field};
use schism::check::models::{PnCounter, PnCounterOp};
use schism::kv::Response;
use serde_json::{Value, json};

/// A counter.
pub(crate) struct Counter {
    /// Whether less than nothing may be added.
    pub shrinks: bool,
}

impl Workload for Counter {
    fn request(&self, asking: Asking) -> Value {
        match asking.op.written() {
            Some(value) if self.shrinks => json!({ "type": "add", "delta": (value % 11) as i64 - 5 }),
            Some(value) => json!({ "type": "add", "delta": value % 5 }),
            None => json!({ "type": "read" }),
        }
    }

    fn may_repeat(&self, request: &Value) -> bool {
        request["type"] == "read"
    }

    fn answer(&self, _: Asking, request: &Value, answer: &Value) -> Result<Response, String> {
        match request["type"] == "read" {
            true => field::<i64>(answer, "value").map(|_| Response::Value(None)),
            false => Ok(Response::Done),
        }
    }

    fn is_eventual(&self) -> bool {
        true
    }
}

impl Model for Counter {
    fn wrong(&self, turns: &[Turn], _: &Known) -> Vec<Violation> {
        let typed = |turn: &Turn| match turn.request("delta").as_i64() {
            Some(delta) => {
                turn.may_be_done().then(|| (PnCounterOp::Add(delta), turn.is_acknowledged().then_some(None)))
            }
            None => Some((PnCounterOp::Read, Some(Some(turn.answer("value")?)))),
        };
        eventual(turns, typed, |history, final_reads| PnCounter.check_eventual(history, final_reads))
    }
}
