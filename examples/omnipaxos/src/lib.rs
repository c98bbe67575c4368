//! A key-value store built on omnipaxos.
//!
//! * [`kv`]: the replicated state machine.
//! * [`storage`]: a node's durable state.
//! * [`node`]: a node, independent of network and clock.
//! * [`json_lines`]: the wire format, one JSON object per line.

pub mod json_lines;
pub mod kv;
pub mod node;
pub mod storage;
