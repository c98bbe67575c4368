//! Sends requests to the `ENGINE` of the test executable that includes this file.

use crate::ENGINE;
use serde_json::Value;

pub(crate) fn send(request: &Value) -> Value {
    serde_json::from_str(&ENGINE.handle_request(&request.to_string())).expect("the response is valid JSON")
}

/// Sends a request that must be refused, and returns the reason.
pub(crate) fn error_message(request: Value) -> String {
    let response = send(&request);
    assert_eq!(response["kind"], "refused", "{response}");
    response["message"].as_str().unwrap().to_owned()
}
