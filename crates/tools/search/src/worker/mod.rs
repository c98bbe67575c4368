//! Child processes that execute runs, so that a search survives a hang, an abort, a stack overflow or memory exhaustion.

#![allow(clippy::disallowed_methods, reason = "workers are supervised in real time")]

pub mod stderr_tail;
pub mod worker_pool;
pub mod worker_process;
