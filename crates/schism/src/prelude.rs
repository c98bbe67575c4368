//! The types needed to test a service. Import them with `use schism::prelude::*;`.
//!
//! The test attribute is not included, because it would conflict with the built-in `test`. Write
//! `#[schism::test(...)]` instead.

#[cfg(feature = "process")]
#[doc(no_inline)]
pub use crate::Program;
#[doc(no_inline)]
pub use crate::{
    CallRequest, CallResult, ClientError, Cluster, Service, SystemUnderTest, buggify,
    fault::{FaultAssumptions, FaultKindId, KnownFailure},
    host::{Host, HostId, KeyScope, Role},
    kv::{self, Op, RequestId, Response},
    model::{
        Consistency, Counter, CounterOp, KeyValue, Lock, LockOp, LockResponse, Log, LogOp, LogResponse, Model,
        OperationTimes, PerKey, Queue, QueueOp, QueueResponse, Register, Set, SetOp, SetResponse, WorkloadModel,
    },
    net::{Stream, StreamListener},
    sometimes,
    time::{LocalTime, ScenarioTime, TrueTime, WallTime},
};
