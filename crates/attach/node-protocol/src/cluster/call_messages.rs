//! The messages of every service other than `lin-kv`. A request has the name of its operation as its type, and the response
//! has that name followed by `_ok`.

use super::output_parser::describe_json_error;
use super::response_error::ResponseError;
use schism_checks::history::{Access, Call, Reply};
use schism_models::workloads::JsonWorkload;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The workload of a service, and the names in its messages.
pub(crate) struct CallMessages {
    pub workload: Box<dyn JsonWorkload>,
    /// The field of a request that holds its argument.
    pub argument_field: &'static str,
    /// The field of a response that holds its result.
    pub result_field: &'static str,
    /// The type of the requests that only update, if it is not the name of their operation.
    pub update_type: Option<&'static str>,
}

impl CallMessages {
    /// Creates the messages of a workload whose arguments and results are in the field `value`.
    pub(crate) fn new(workload: Box<dyn JsonWorkload>) -> CallMessages {
        CallMessages {
            workload,
            argument_field: "value",
            result_field: "value",
            update_type: None,
        }
    }

    /// Returns the body of the request for `call`.
    pub(crate) fn encode(&self, call: &Call) -> Value {
        let message_type = match self.update_type {
            Some(update_type) if call.access == Access::Update => update_type,
            _ => &call.kind,
        };
        let mut body = json!({ "type": message_type });
        if let Some(argument) = call.argument_json() {
            body[self.argument_field] = argument;
        }
        body
    }

    /// Decodes the `body` of the successful response to `call`.
    pub(crate) fn decode(&self, call: &Call, body: &str) -> Result<Reply, ResponseError> {
        let name = self.result_field;
        let result = if call.access == Access::Update {
            "null"
        } else {
            // The result is not parsed here, which would round an integer of more than 64 bits.
            let fields: BTreeMap<String, &RawValue> =
                serde_json::from_str(body).map_err(|error| ResponseError::Json(error.to_string()))?;
            fields.get(name).ok_or(ResponseError::MissingField(name))?.get()
        };

        let reply = self.workload.decode(call, result);
        reply.map_err(|error| ResponseError::InvalidField {
            name,
            problem: describe_json_error(&error),
        })
    }
}
