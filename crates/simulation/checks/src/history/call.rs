//! The requests and responses of models other than the key-value store.

use schism_trace::kv::{Key, Op};
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::fmt;
use std::sync::Arc;

/// What an operation does with the state of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// The response depends on the state, which does not change.
    Read,
    /// The state changes, and the response does not depend on it.
    Update,
    /// The response depends on the state, which may change, as with a compare-and-set or a dequeue.
    ReadAndUpdate,
}

impl From<Op> for Access {
    fn from(op: Op) -> Access {
        match op {
            Op::Get { .. } => Access::Read,
            Op::Put { .. } | Op::Delete { .. } => Access::Update,
            Op::Cas { .. } => Access::ReadAndUpdate,
        }
    }
}

/// A request that a client has sent, and its response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The name of the operation, such as `enqueue`.
    pub kind: String,
    /// The object. Operations on different keys are independent.
    pub key: Key,
    /// What the operation does with the object.
    pub access: Access,
    /// The argument as JSON, if the operation has one and its model has a JSON form.
    pub argument: Option<String>,
    /// The request as reports show it, such as `enqueue 7`.
    pub text: String,
    /// The request in the model's own type.
    #[serde(skip)]
    pub value: ModelValue,
    /// The response, if the request was acknowledged.
    pub reply: Option<Reply>,
}

impl Call {
    /// Creates a request on the only object of a model that has a JSON form.
    pub fn new(kind: &str, access: Access, argument: Option<serde_json::Value>) -> Call {
        let argument = argument.map(|argument| argument.to_string());
        let text = match &argument {
            Some(argument) => format!("{kind} {argument}"),
            None => kind.to_owned(),
        };

        Call {
            kind: kind.to_owned(),
            key: Key(0),
            access,
            argument,
            text,
            value: ModelValue::default(),
            reply: None,
        }
    }

    /// Parses [`Call::argument`].
    ///
    /// # Panics
    /// Panics if that is not JSON.
    pub fn argument_json(&self) -> Option<serde_json::Value> {
        let text = self.argument.as_deref()?;
        Some(serde_json::from_str(text).expect("an argument should be JSON"))
    }
}

/// The response to a [`Call`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// The response as reports show it, or `None` if it only acknowledges the request. It is JSON if the model has a JSON
    /// form.
    pub text: Option<String>,
    /// Whether the request has achieved anything.
    pub progress: Progress,
    /// The response in the model's own type.
    #[serde(skip)]
    pub value: ModelValue,
}

impl Reply {
    /// Creates a response that has made progress, and that is checked from its text.
    pub fn new(text: Option<String>) -> Reply {
        Reply {
            text,
            progress: Progress::Made,
            value: ModelValue::default(),
        }
    }
}

/// Whether an acknowledged request has achieved anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The request did what it asked for.
    Made,
    /// It changed nothing, and a correct system may keep responding in this way, as an empty queue does.
    None,
    /// It changed nothing because of another client. After the faults, such a request of some client must succeed.
    Contended,
}

/// A request or response in the type of its model. It is not compared or serialized, because its text stands for it.
#[derive(Clone, Default)]
pub struct ModelValue(Option<Arc<dyn Any + Send + Sync>>);

impl ModelValue {
    /// Wraps `value`.
    pub fn new(value: impl Any + Send + Sync) -> ModelValue {
        ModelValue(Some(Arc::new(value)))
    }

    /// Returns the value, if there is one of this type.
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.as_deref()?.downcast_ref()
    }
}

impl PartialEq for ModelValue {
    fn eq(&self, _: &ModelValue) -> bool {
        true
    }
}

impl Eq for ModelValue {}

impl fmt::Debug for ModelValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
