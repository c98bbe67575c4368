//! Models that are ready to use, and how the operations of a scenario's script translate to them.
//!
//! Each is one object, whatever key a scripted operation names; [`PerKey`] makes one of every key. Puts and compare-and-sets of
//! the script change the object, each with a unique value, and gets read it. Operations and answers can be serialised, so a test
//! may send them as they are. The models and their checkers are those of [`crate::check::models`].

pub use crate::check::models::{
    Bank, BankAnswer, BankOp, Counter, CounterOp, KeyValue, Lock, LockAnswer, LockOp, LockState, Log, LogAnswer, LogOp,
    PerKey, Queue, QueueAnswer, QueueOp, Register, Set, SetAnswer, SetOp,
};

use super::service::Object;
use crate::kv::{Key, Op, Response};

impl Object for KeyValue {
    fn operation(&self, op: &Op) -> Op {
        *op
    }

    fn outcome(&self, ret: &Response) -> Response {
        *ret
    }

    const IS_STORE: bool = true;
}

impl Object for Register {
    fn operation(&self, op: &Op) -> Op {
        let key = Key(0);
        match *op {
            Op::Get { .. } => Op::Get { key },
            Op::Put { value, .. } => Op::Put { key, value },
            Op::Delete { .. } => Op::Delete { key },
            Op::Cas { expected, new, .. } => Op::Cas { key, expected, new },
        }
    }

    fn outcome(&self, ret: &Response) -> Response {
        *ret
    }
}

/// The script always adds 1.
impl Object for Counter {
    fn operation(&self, op: &Op) -> CounterOp {
        if op.is_write() { CounterOp::Add(1) } else { CounterOp::Read }
    }
}

impl Object for Set {
    fn operation(&self, op: &Op) -> SetOp {
        op.written().map_or(SetOp::Read, SetOp::Add)
    }
}

impl Object for Queue {
    fn operation(&self, op: &Op) -> QueueOp {
        op.written().map_or(QueueOp::Dequeue, QueueOp::Enqueue)
    }
}

/// A client reads from the record that it has just appended, and otherwise from the beginning.
impl Object for Log {
    fn operation(&self, op: &Op) -> LogOp {
        self.operation_after(op, None)
    }

    fn operation_after(&self, op: &Op, last: Option<&LogAnswer>) -> LogOp {
        let own = if let Some(LogAnswer::Appended(Some(index))) = last { *index } else { 0 };
        op.written().map_or(LogOp::Read { from: own }, LogOp::Append)
    }
}

impl Object for Bank {
    /// What is written decides who pays whom, and up to a third of the opening balance.
    fn operation(&self, op: &Op) -> BankOp {
        let (accounts, Some(value)) = (self.accounts as u64, op.written()) else { return BankOp::Read };
        let from = value % accounts;
        let to = (from + 1 + value / accounts % (accounts - 1)) % accounts;
        BankOp::Transfer { from: from as usize, to: to as usize, amount: 1 + value % (self.opening / 3).max(1) }
    }
}

/// A client that holds the lock releases it next; all others try to acquire it.
impl Object for Lock {
    fn operation(&self, op: &Op) -> LockOp {
        self.operation_after(op, None)
    }

    fn operation_after(&self, _: &Op, last: Option<&LockAnswer>) -> LockOp {
        match last {
            Some(LockAnswer::Granted { token }) => LockOp::Release { token: *token },
            _ => LockOp::Acquire,
        }
    }
}

impl<M: Object> Object for PerKey<M> {
    fn operation(&self, op: &Op) -> Self::Op {
        (u64::from(op.key().0), self.0.operation(op))
    }

    fn operation_after(&self, op: &Op, last: Option<&M::Ret>) -> Self::Op {
        (u64::from(op.key().0), self.0.operation_after(op, last))
    }

    fn outcome(&self, ret: &M::Ret) -> Response {
        self.0.outcome(ret)
    }
}
