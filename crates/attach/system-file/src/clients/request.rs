//! A request to a store, in the terms of its model.

use schism_checks::history::{Access, Call};
use schism_trace::kv::Op;
use std::fmt;

/// A request to a store.
#[derive(Debug, Clone, Copy)]
pub enum StoreRequest<'a> {
    /// An operation of a key-value store.
    KeyValue(Op),
    /// A request of any other model.
    Call(&'a Call),
}

impl StoreRequest<'_> {
    /// Returns the name of the operation, such as `put`.
    pub(crate) fn kind(&self) -> &str {
        match self {
            StoreRequest::KeyValue(op) => op.kind(),
            StoreRequest::Call(call) => &call.kind,
        }
    }

    pub(crate) fn access(self) -> Access {
        match self {
            StoreRequest::KeyValue(op) => op.into(),
            StoreRequest::Call(call) => call.access,
        }
    }
}

impl fmt::Display for StoreRequest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreRequest::KeyValue(op) => op.fmt(f),
            StoreRequest::Call(call) => f.write_str(&call.text),
        }
    }
}
