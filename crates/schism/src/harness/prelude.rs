//! The types needed to test a service. Import them with `use schism::prelude::*;`.
//!
//! The test attribute is not included, because it would conflict with the built-in `test`. Write
//! `#[schism::test(...)]` instead.

pub use crate::check::linearizability::sequential_model::{Model, OperationTimes};
pub use crate::fault::kinds::FaultKindId;
#[cfg(feature = "process")]
pub use crate::harness::Program;
pub use crate::harness::models::{
    Counter, CounterOp, Lock, LockOp, LockResponse, Log, LogOp, LogResponse, PerKey, Queue, QueueOp, QueueResponse,
    Register, Set, SetOp, SetResponse,
};
pub use crate::harness::{
    CallRequest, CallResult, ClientError, Cluster, Consistency, KeyValue, Service, WorkloadModel,
};
pub use crate::host::Host;
pub use crate::host::stream::Stream;
pub use crate::host::stream_listener::StreamListener;
pub use crate::kv::{self, Op, RequestId, Response};
pub use crate::run::System;
pub use crate::systems::{FaultAssumptions, KnownFailure, SystemUnderTest};
pub use crate::time::{LocalTime, ScenarioTime, TrueTime, WallTime};
pub use crate::trace::{KeyScope, Role};
pub use crate::{buggify, sometimes};
