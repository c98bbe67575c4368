//! The key-value map to which committed commands are applied.

use crate::messages::Command;
use schism::prelude::{Op, Response, kv::Key};
use std::collections::HashMap;

/// The replicated state. A node rebuilds it from the log after a restart.
#[derive(Default)]
pub struct StateMachine {
    values: HashMap<Key, u64>,
    /// The response to every write, by request ID. A long-running store would have to expire these.
    responses: HashMap<String, Response>,
}

impl StateMachine {
    /// Returns the response to `command` if it is a write that has already been executed.
    pub fn earlier_response(&self, command: &Command) -> Option<Response> {
        self.responses.get(&command.request_id).copied()
    }

    /// Executes a command, and records the response if it is a write.
    pub fn execute(&mut self, command: &Command) -> Response {
        let response = match command.op {
            Op::Get { key } => return Response::Value(self.values.get(&key).copied()),
            Op::Put { key, value } => {
                self.values.insert(key, value);
                Response::Done
            }
            Op::Delete { key } => {
                self.values.remove(&key);
                Response::Done
            }
            Op::Cas { key, expected, new } => {
                let found = self.values.get(&key).copied();
                if found == expected {
                    self.values.insert(key, new);
                    Response::Swapped
                } else {
                    Response::Mismatch { found }
                }
            }
        };

        self.responses.insert(command.request_id.clone(), response);
        response
    }
}
