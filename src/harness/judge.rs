//! The verdict on a history of an object that is not the key-value store.

use super::service::Object;
use crate::check::{Budget, CheckName, Finding, Invocation, check};
use crate::history::{History, Status};
use crate::host::lock;
use crate::run::{Judge, Judged};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// What was asked and answered in a run, by operation.
pub(super) type Dialogue<O> = Arc<Mutex<BTreeMap<u32, Asked<O>>>>;

/// One operation: what was asked, and the answer, if one came.
pub(super) struct Asked<O: Object> {
    pub op: O::Op,
    pub ret: Option<O::Ret>,
}

/// Checks the clients' operations and answers against the object's model.
pub(super) struct ObjectJudge<O: Object> {
    pub object: Arc<O>,
    pub dialogue: Dialogue<O>,
}

impl<O: Object> Judge for ObjectJudge<O> {
    fn judge(&self, history: &History, budget: Budget) -> Judged {
        let dialogue = lock(&self.dialogue);
        let (mut operations, mut calls) = (Vec::new(), Vec::new());
        // Operations that definitely failed, or were never sent, did not happen.
        for operation in history.operations.iter().filter(|operation| operation.status != Status::Fail) {
            let Some(asked) = dialogue.get(&operation.id) else { continue };
            let ret = operation.outcome().and_then(|_| asked.ret.clone());
            operations.push(operation);
            calls.push(Invocation::from_operation(operation, asked.op.clone(), ret));
        }
        let (linearizable, evidence) = match check(&*self.object, &calls, budget) {
            Finding::Holds => (Some(true), Vec::new()),
            Finding::Broken(evidence) => (Some(false), evidence),
            Finding::Undecided(_) => (None, Vec::new()),
        };
        let violations =
            evidence.into_iter().map(|found| found.into_violation(CheckName::Linearizability, &operations));
        Judged { linearizable, violations: violations.collect() }
    }
}
