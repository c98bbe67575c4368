//! A workload: what clients ask the nodes, and what they make of the answers. The messages are Maelstrom's (its
//! `doc/workloads.md`): the answer to a request of type `read` is of type `read_ok`, or an `error`.
//!
//! `store` has the workload of a key-value store. The others are in `services/`, with their verdicts.

use schism::kv::{Op, Response};
use schism::trace::HostId;
use serde::Deserialize;
use serde_json::Value;

/// An operation for which a client asks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Asking {
    /// The client, numbered across sites.
    pub client: u32,
    /// The operation's id in the history.
    pub operation: u32,
    /// What the script has there.
    pub op: Op,
}

/// What clients ask, and what they make of the answers.
pub(crate) trait Workload: Send + Sync {
    /// The request that stands for an operation of the script: its type and its fields.
    fn request(&self, asking: Asking) -> Value;

    /// Whether it does no harm to carry out a request twice: then it is sent again when its outcome is unknown.
    fn may_repeat(&self, request: &Value) -> bool;

    /// Reads an answer to a request, which has the right type. What it returns goes into the history.
    ///
    /// # Errors
    /// Why it means nothing, to be read after "a message that".
    fn answer(&self, asking: Asking, request: &Value, answer: &Value) -> Result<Response, String>;

    /// What an error with this code answers, where it is an answer and no refusal.
    ///
    /// # Errors
    /// As [`Workload::answer`].
    fn error(&self, _asking: Asking, _code: u64, _answer: &Value) -> Result<Option<Response>, String> {
        Ok(None)
    }

    /// Whether replicas may take a while to agree.
    fn is_eventual(&self) -> bool {
        false
    }
}

/// An operation with what was said in it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Exchange {
    /// What was asked.
    pub request: Value,
    /// Who answered, and the body of the answer.
    pub answer: Option<(HostId, Box<str>)>,
}

/// A field of an answer.
///
/// # Errors
/// When it is not there, or not of this form; as [`Workload::answer`] has it.
pub(crate) fn field<'a, T: Deserialize<'a>>(answer: &'a Value, name: &str) -> Result<T, String> {
    let told = answer.get(name).ok_or_else(|| format!("has no `{name}`"))?;
    T::deserialize(told).map_err(|error| format!("has a `{name}` of another form ({error})"))
}
