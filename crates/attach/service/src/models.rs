//! Built-in models, and the mapping from scripted key-value operations to the operations of each model.
//!
//! Each model is a single object that ignores the scripted key. Use [`PerKey`] for one object per key. Scripted puts
//! and compare-and-sets become writes with unique values, and gets become reads. Operations and responses are
//! serializable, so a test can send them directly. The models and their checkers are defined in
//! [`schism_models::models`].

use crate::service_traits::WorkloadModel;
use schism_models::models::{
    Counter, CounterOp, KeyValue, Lock, LockOp, LockResponse, Log, LogOp, LogResponse, PerKey, Queue, QueueOp,
    QueueResponse, Register, Set, SetOp,
};
use schism_trace::kv::{Key, Op, Response};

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

    fn to_kv_response(&self, ret: &Response) -> Response {
        *ret
    }
}

/// Every scripted write adds 1.
impl WorkloadModel for Counter {
    fn map_operation(&self, op: &Op) -> CounterOp {
        if op.is_write() {
            CounterOp::Add(1)
        } else {
            CounterOp::Read
        }
    }
}

impl WorkloadModel for Set {
    fn map_operation(&self, op: &Op) -> SetOp {
        op.written_value().map_or(SetOp::Read, SetOp::Add)
    }
}

impl WorkloadModel for Queue {
    fn map_operation(&self, op: &Op) -> QueueOp {
        op.written_value().map_or(QueueOp::Dequeue, QueueOp::Enqueue)
    }

    fn to_kv_response(&self, ret: &QueueResponse) -> Response {
        if let QueueResponse::Item(item) = *ret {
            Response::Value(Some(item))
        } else {
            Response::Done
        }
    }

    const READS_CONSUME: bool = true;
}

/// If a client's last operation was an append, its next read starts at the appended record. Otherwise, the read starts
/// at the beginning of the log.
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
        matches!(ret, LockResponse::Granted { .. })
    }
}

impl<M: WorkloadModel> WorkloadModel for PerKey<M> {
    fn map_operation(&self, op: &Op) -> Self::Op {
        (u64::from(op.key().0), self.0.map_operation(op))
    }

    fn map_operation_after(&self, op: &Op, last: Option<&M::Ret>) -> Self::Op {
        (u64::from(op.key().0), self.0.map_operation_after(op, last))
    }

    fn to_kv_response(&self, ret: &M::Ret) -> Response {
        self.0.to_kv_response(ret)
    }

    fn is_progress(&self, ret: &M::Ret) -> bool {
        self.0.is_progress(ret)
    }

    const READS_CONSUME: bool = M::READS_CONSUME;
}
