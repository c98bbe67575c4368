//! The mapping from scripted key-value operations to the operations of each built-in model, and their JSON form.
//!
//! Each model is a single object that ignores the scripted key. Use [`PerKey`] for one object per key. Scripted puts
//! and compare-and-sets become updates with unique values, and gets become reads.

use super::{JsonModel, WorkloadModel};
use crate::models::queue::lost_items;
use crate::models::{
    Counter, CounterOp, KeyValue, Lock, LockOp, LockResponse, Log, LogOp, LogResponse, PerKey, PnCounter, PnCounterOp,
    Queue, QueueOp, QueueResponse, Register, Set, SetOp, SetResponse,
};
use schism_checks::history::{Access, Operation};
use schism_checks::workload::FinalReads;
use schism_checks::{Invocation, Violation};
use schism_trace::kv::{Key, Op, Response};
use schism_trace::time::DurationExt;
use serde::Deserialize;
use serde_json::{Error as JsonError, Value as Json};

/// The greatest amount that a [`PnCounter`] is sent, as in Maelstrom.
const MAX_AMOUNT: i64 = 4;

/// Decodes a list, of which null is the empty one. That is how Go encodes it, and how stores describe an absent key.
fn decode_list(result: &Json) -> Result<Vec<u64>, JsonError> {
    Option::deserialize(result).map(Option::unwrap_or_default)
}

impl WorkloadModel for KeyValue {
    fn map_operation(&self, op: &Op) -> Op {
        *op
    }

    fn to_kv_response(&self, ret: &Response) -> Response {
        *ret
    }

    const IS_KEY_VALUE: bool = true;
}

impl WorkloadModel for Register {
    fn map_operation(&self, op: &Op) -> Op {
        op.with_key(Key(0))
    }

    fn access(&self, op: &Op) -> Access {
        Access::from(*op)
    }

    fn to_kv_response(&self, ret: &Response) -> Response {
        *ret
    }

    fn is_progress(&self, ret: &Response) -> bool {
        !matches!(ret, Response::Mismatch { .. } | Response::Unmatched)
    }
}

/// Every scripted write adds 1, so that linearizability needs no search.
impl WorkloadModel for Counter {
    fn map_operation(&self, op: &Op) -> CounterOp {
        if op.is_write() {
            CounterOp::Add(1)
        } else {
            CounterOp::Read
        }
    }

    fn access(&self, op: &CounterOp) -> Access {
        match op {
            CounterOp::Add(_) => Access::Update,
            CounterOp::Read => Access::Read,
        }
    }
}

impl JsonModel for Counter {
    fn examples(&self) -> Vec<CounterOp> {
        vec![CounterOp::Add(1), CounterOp::Read]
    }

    fn encode(&self, op: &CounterOp) -> (&'static str, Option<Json>) {
        match *op {
            CounterOp::Add(amount) => ("add", Some(amount.into())),
            CounterOp::Read => ("read", None),
        }
    }

    fn decode(&self, op: &CounterOp, result: &Json) -> Result<Option<u64>, JsonError> {
        Ok(match op {
            CounterOp::Add(_) => None,
            // The counter may be absent before the first add.
            CounterOp::Read => Some(Option::deserialize(result)?.unwrap_or(0)),
        })
    }
}

/// The amounts cycle from [`PnCounter::min_amount`] to 4. None is 0, because no read could show such an add.
impl WorkloadModel for PnCounter {
    fn map_operation(&self, op: &Op) -> PnCounterOp {
        let Some(value) = op.written_value() else {
            return PnCounterOp::Read;
        };
        let amounts: Vec<i64> = (self.min_amount..=MAX_AMOUNT).filter(|amount| *amount != 0).collect();
        PnCounterOp::Add(amounts[(value % amounts.len() as u64) as usize])
    }

    fn access(&self, op: &PnCounterOp) -> Access {
        match op {
            PnCounterOp::Add(_) => Access::Update,
            PnCounterOp::Read => Access::Read,
        }
    }
}

impl JsonModel for PnCounter {
    fn examples(&self) -> Vec<PnCounterOp> {
        vec![PnCounterOp::Add(1), PnCounterOp::Read]
    }

    fn encode(&self, op: &PnCounterOp) -> (&'static str, Option<Json>) {
        match *op {
            PnCounterOp::Add(amount) => ("add", Some(amount.into())),
            PnCounterOp::Read => ("read", None),
        }
    }

    fn decode(&self, op: &PnCounterOp, result: &Json) -> Result<Option<i64>, JsonError> {
        match op {
            PnCounterOp::Add(_) => Ok(None),
            PnCounterOp::Read => i64::deserialize(result).map(Some),
        }
    }
}

impl WorkloadModel for Set {
    fn map_operation(&self, op: &Op) -> SetOp {
        op.written_value().map_or(SetOp::Read, SetOp::Add)
    }

    fn access(&self, op: &SetOp) -> Access {
        match op {
            SetOp::Add(_) => Access::Update,
            SetOp::Read => Access::Read,
        }
    }
}

impl JsonModel for Set {
    fn examples(&self) -> Vec<SetOp> {
        vec![SetOp::Add(1), SetOp::Read]
    }

    fn encode(&self, op: &SetOp) -> (&'static str, Option<Json>) {
        match *op {
            SetOp::Add(element) => ("add", Some(element.into())),
            SetOp::Read => ("read", None),
        }
    }

    fn decode(&self, op: &SetOp, result: &Json) -> Result<SetResponse, JsonError> {
        match op {
            SetOp::Add(_) => Ok(SetResponse::Added),
            SetOp::Read => decode_list(result).map(SetResponse::Elements),
        }
    }
}

impl WorkloadModel for Queue {
    fn map_operation(&self, op: &Op) -> QueueOp {
        op.written_value().map_or(QueueOp::Dequeue, QueueOp::Enqueue)
    }

    fn access(&self, op: &QueueOp) -> Access {
        match op {
            QueueOp::Enqueue(_) => Access::Update,
            QueueOp::Dequeue => Access::ReadAndUpdate,
        }
    }

    fn is_progress(&self, ret: &QueueResponse) -> bool {
        *ret != QueueResponse::Empty
    }

    const FINAL_READS: FinalReads = FinalReads::UntilEmpty;

    fn find_lost_updates(
        &self,
        calls: &[Invocation<&QueueOp, &QueueResponse>],
        operations: &[&Operation],
    ) -> Option<Vec<Violation>> {
        Some(lost_items::find(calls, operations))
    }
}

impl JsonModel for Queue {
    fn examples(&self) -> Vec<QueueOp> {
        vec![QueueOp::Enqueue(1), QueueOp::Dequeue]
    }

    fn encode(&self, op: &QueueOp) -> (&'static str, Option<Json>) {
        match *op {
            QueueOp::Enqueue(item) => ("enqueue", Some(item.into())),
            QueueOp::Dequeue => ("dequeue", None),
        }
    }

    fn decode(&self, op: &QueueOp, result: &Json) -> Result<QueueResponse, JsonError> {
        Ok(match op {
            QueueOp::Enqueue(_) => QueueResponse::Enqueued,
            QueueOp::Dequeue => Option::deserialize(result)?.map_or(QueueResponse::Empty, QueueResponse::Item),
        })
    }
}

/// If a client's last operation was an append that returned an index, its next read starts at the appended record.
/// Otherwise, the read starts at the beginning of the log.
impl WorkloadModel for Log {
    fn map_operation(&self, op: &Op) -> LogOp {
        self.map_operation_after(op, None)
    }

    fn map_operation_after(&self, op: &Op, last: Option<&LogResponse>) -> LogOp {
        if let Some(record) = op.written_value() {
            return LogOp::Append(record);
        }

        match last {
            Some(LogResponse::Appended(Some(index))) => LogOp::Read { from: *index },
            _ => LogOp::Read { from: 0 },
        }
    }

    fn access(&self, op: &LogOp) -> Access {
        match op {
            LogOp::Append(_) => Access::Update,
            LogOp::Read { .. } => Access::Read,
        }
    }
}

/// An append returns no index, so every read returns the whole log.
impl JsonModel for Log {
    fn examples(&self) -> Vec<LogOp> {
        vec![LogOp::Append(1), LogOp::Read { from: 0 }]
    }

    fn encode(&self, op: &LogOp) -> (&'static str, Option<Json>) {
        match *op {
            LogOp::Append(record) => ("append", Some(record.into())),
            LogOp::Read { from } => {
                assert_eq!(from, 0, "no append has returned an index");
                ("read", None)
            }
        }
    }

    fn decode(&self, op: &LogOp, result: &Json) -> Result<LogResponse, JsonError> {
        match op {
            LogOp::Append(_) => Ok(LogResponse::Appended(None)),
            LogOp::Read { .. } => decode_list(result).map(LogResponse::Records),
        }
    }
}

/// A client that holds the lock releases it. Any other client tries to acquire it.
impl WorkloadModel for Lock {
    fn map_operation(&self, op: &Op) -> LockOp {
        self.map_operation_after(op, None)
    }

    fn map_operation_after(&self, _: &Op, last: Option<&LockResponse>) -> LockOp {
        match last {
            Some(LockResponse::Granted { token }) => LockOp::Release { token: *token },
            _ => LockOp::Acquire,
        }
    }

    fn is_progress(&self, ret: &LockResponse) -> bool {
        matches!(ret, LockResponse::Granted { .. } | LockResponse::Released)
    }
}

/// An acquire has the lease in milliseconds, and returns a token or `false`. A release has the token, and returns whether
/// it was the holder's.
impl JsonModel for Lock {
    fn examples(&self) -> Vec<LockOp> {
        vec![LockOp::Acquire, LockOp::Release { token: 1 }]
    }

    fn encode(&self, op: &LockOp) -> (&'static str, Option<Json>) {
        match *op {
            LockOp::Acquire => ("acquire", self.lease.map(|lease| lease.whole_millis().into())),
            LockOp::Release { token } => ("release", Some(token.into())),
        }
    }

    fn decode(&self, op: &LockOp, result: &Json) -> Result<LockResponse, JsonError> {
        Ok(match op {
            LockOp::Acquire if *result == false => LockResponse::Busy,
            LockOp::Acquire => LockResponse::Granted {
                token: u64::deserialize(result)?,
            },
            LockOp::Release { .. } if bool::deserialize(result)? => LockResponse::Released,
            LockOp::Release { .. } => LockResponse::NotHeld,
        })
    }
}

impl<M: WorkloadModel> WorkloadModel for PerKey<M> {
    fn map_operation(&self, op: &Op) -> Self::Op {
        (u64::from(op.key().0), self.0.map_operation(op))
    }

    fn map_operation_after(&self, op: &Op, last: Option<&M::Ret>) -> Self::Op {
        (u64::from(op.key().0), self.0.map_operation_after(op, last))
    }

    fn access(&self, (_, op): &Self::Op) -> Access {
        self.0.access(op)
    }

    fn to_kv_response(&self, ret: &M::Ret) -> Response {
        self.0.to_kv_response(ret)
    }

    fn is_progress(&self, ret: &M::Ret) -> bool {
        self.0.is_progress(ret)
    }

    const FINAL_READS: FinalReads = M::FINAL_READS;

    fn kind(&self, (_, op): &Self::Op) -> String {
        self.0.kind(op)
    }

    fn find_lost_updates(
        &self,
        calls: &[Invocation<&Self::Op, &M::Ret>],
        operations: &[&Operation],
    ) -> Option<Vec<Violation>> {
        let without_keys: Vec<_> = calls.iter().map(|call| call.with_call(&call.op.1, call.ret)).collect();
        self.0.find_lost_updates(&without_keys, operations)
    }
}
