//! Parses the JSON lines that a node writes in response to an event, and defines the message types.

use super::raft_report::RaftReport;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The maximum timer duration, in milliseconds (about a month).
const MAX_TIMER_MS: f64 = 3e9;

/// The output of a node in response to one event.
#[derive(Debug, Default)]
pub(crate) struct NodeOutput {
    /// The requested actions, in order.
    pub actions: Vec<NodeAction>,
    /// The reports of the node's Raft state, in order.
    pub reports: Vec<RaftReport>,
    /// The lines that requested the actions, each followed by a space.
    pub text: String,
}

/// An action that a node requests from the simulator.
#[derive(Debug)]
pub(crate) enum NodeAction {
    /// Sends a message.
    Send(RawMessage),
    /// Sets or cancels a named timer.
    Timer {
        /// The name of the timer.
        name: String,
        /// The delay in milliseconds on the node's clock, or `None` to cancel the timer.
        after_ms: Option<f64>,
    },
    /// Writes or removes a key on the node's disk.
    Save {
        /// The key.
        key: String,
        /// The JSON value, or `None` to remove the key.
        value: Option<Box<RawValue>>,
    },
    /// Makes all previous saves durable.
    Sync,
    /// Reports the node's current role.
    Role {
        /// The role, as the program names it.
        name: String,
        /// The term or epoch.
        term: u64,
    },
    /// Logs a human-readable message.
    Log(String),
}

/// A message as written by a node, before its sender is resolved.
#[derive(Debug)]
pub(crate) struct RawMessage {
    /// The claimed sender, or `None` for the node itself.
    pub from: Option<String>,
    /// The name of the receiving node, client or service.
    pub to: String,
    /// The message body, a JSON object.
    pub body: Box<RawValue>,
    /// The reserved fields of the body.
    pub header: BodyHeader,
}

/// A message that is in flight or has been delivered.
#[derive(Debug)]
pub(crate) struct Envelope {
    /// The name of the sender.
    pub src: String,
    /// The name of the receiver.
    pub dest: String,
    /// The message body, a JSON object.
    pub body: Box<RawValue>,
    /// The reserved fields of the body.
    pub header: BodyHeader,
}

/// The reserved fields of a message body (see Maelstrom's `doc/protocol.md`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(expecting = "an object")]
pub(crate) struct BodyHeader {
    /// The message type.
    #[serde(rename = "type")]
    pub kind: String,
    /// The message ID, unique per sender.
    pub msg_id: Option<u64>,
    /// The ID of the request to which this message responds.
    pub in_reply_to: Option<u64>,
}

impl BodyHeader {
    /// Extracts the fields that are present and have the usual type. Maelstrom does not require them, except in
    /// responses to clients.
    pub(crate) fn from_body(body: &Value) -> BodyHeader {
        let kind = body["type"].as_str().unwrap_or_default().to_owned();
        BodyHeader {
            kind,
            msg_id: body["msg_id"].as_u64(),
            in_reply_to: body["in_reply_to"].as_u64(),
        }
    }
}

/// One line of node output, with the fields of all actions.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct OutputLine {
    src: Option<String>,
    dest: Option<String>,
    body: Option<Box<RawValue>>,
    /// Maelstrom's envelopes may carry an ID, which is ignored.
    #[serde(rename = "id")]
    _id: Option<u64>,
    timer: Option<String>,
    after: Option<f64>,
    save: Option<String>,
    value: Option<Box<RawValue>>,
    sync: Option<bool>,
    role: Option<String>,
    term: Option<u64>,
    raft: Option<RaftReport>,
    log: Option<String>,
    done: Option<bool>,
}

/// Parses one line and appends its action to the output. Returns `true` if the line ends the output.
///
/// # Errors
/// Returns an error if the line is invalid. The error message is meant to follow the words "a line that".
pub(crate) fn parse_line(output: &mut NodeOutput, text: &str) -> Result<bool, String> {
    if text == r#"{"done":true}"# {
        return Ok(true);
    }
    let line: OutputLine = serde_json::from_str(text).map_err(|error| match error.classify() {
        serde_json::error::Category::Data => format!("does not match the protocol ({})", describe_json_error(&error)),
        _ => "is not JSON (write diagnostics to standard error or use a `log` action)".to_owned(),
    })?;
    let present = [
        line.dest.is_some(),
        line.timer.is_some(),
        line.save.is_some(),
        line.sync.is_some(),
        line.role.is_some(),
        line.raft.is_some(),
        line.log.is_some(),
        line.done.is_some(),
    ];
    if present.iter().filter(|present| **present).count() != 1 {
        return Err("does not have exactly one of the fields dest, timer, save, sync, role, raft, log, done".into());
    }
    let action = match line {
        OutputLine { done: Some(done), .. } => {
            return if done {
                Ok(true)
            } else {
                Err("sets `done` to false".into())
            };
        }
        OutputLine {
            src: from,
            dest: Some(to),
            body,
            ..
        } => {
            let body = body.ok_or("has no `body`")?;
            let header: BodyHeader = serde_json::from_str(body.get()).map_err(|error| {
                format!(
                    "has a `body` without a `type` or with invalid IDs ({})",
                    describe_json_error(&error)
                )
            })?;
            NodeAction::Send(RawMessage { from, to, body, header })
        }
        OutputLine {
            timer: Some(name),
            after,
            ..
        } => {
            if let Some(after) = after.filter(|after| !(0.0..=MAX_TIMER_MS).contains(after)) {
                return Err(format!(
                    "sets a timer for {after} ms, outside the range 0 to {MAX_TIMER_MS:e}"
                ));
            }
            NodeAction::Timer { name, after_ms: after }
        }
        OutputLine {
            save: Some(key), value, ..
        } => NodeAction::Save {
            key,
            value: value.filter(|value| value.get() != "null"),
        },
        OutputLine {
            role: Some(role), term, ..
        } => NodeAction::Role {
            name: role,
            term: term.unwrap_or(0),
        },
        OutputLine { raft: Some(report), .. } => {
            output.reports.push(report);
            output.text.extend([text, " "]);
            return Ok(false);
        }
        OutputLine { log: Some(text), .. } => NodeAction::Log(text),
        _ => NodeAction::Sync,
    };
    output.actions.push(action);
    output.text.extend([text, " "]);
    Ok(false)
}

/// Formats `error` with JSON's names for types, and without its location, which is always line 1.
pub(crate) fn describe_json_error(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let problem = text.rsplit_once(" at line ").map_or(&*text, |(problem, _)| problem);
    let Some((found, expected)) = problem.rsplit_once(", expected ") else {
        return problem.to_owned();
    };
    let expected = match expected {
        "u64" => "a non-negative integer",
        "i64" => "an integer",
        "f64" => "a number",
        "a sequence" => "a list",
        other => other,
    };
    format!("{found}, expected {expected}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_error(text: &str) -> String {
        parse_line(&mut NodeOutput::default(), text).expect_err(text)
    }

    #[test]
    fn each_line_parses_to_one_action() {
        let mut output = NodeOutput::default();
        let lines = [
            r#"{"src": "n1", "dest": "n2", "body": {"type": "ping", "msg_id": 3, "x": [1, 2]}}"#,
            r#"{"timer": "tick", "after": 12.5}"#,
            r#"{"timer": "tick"}"#,
            r#"{"save": "vote", "value": {"term": 1}}"#,
            r#"{"save": "vote"}"#,
            r#"{"sync": true}"#,
            r#"{"role": "leader", "term": 4}"#,
            r#"{"log": "hello"}"#,
        ];
        assert!(lines.iter().all(|line| parse_line(&mut output, line) == Ok(false)));
        assert_eq!(parse_line(&mut output, r#"{"done": true}"#), Ok(true));
        assert_eq!(output.actions.len(), lines.len());
        let NodeAction::Send(RawMessage { from, to, body, header }) = &output.actions[0] else {
            panic!("{output:?}")
        };
        assert_eq!(
            (from.as_deref(), to.as_str(), body.get()),
            (Some("n1"), "n2", r#"{"type": "ping", "msg_id": 3, "x": [1, 2]}"#)
        );
        assert_eq!(
            *header,
            BodyHeader {
                kind: "ping".into(),
                msg_id: Some(3),
                in_reply_to: None
            }
        );
        assert!(matches!(&output.actions[2], NodeAction::Timer { after_ms: None, .. }));
        assert!(matches!(&output.actions[4], NodeAction::Save { value: None, .. }));
    }

    #[test]
    fn invalid_lines_are_rejected_with_a_reason() {
        assert!(parse_error("elected!").contains("is not JSON"));
        assert!(parse_error(r#"{"dest": "n2""#).contains("is not JSON"));
        assert!(parse_error(r#"{"dset": "n2", "body": {}}"#).contains("unknown field `dset`"));
        assert!(parse_error(r#"{"dest": "n2"}"#).contains("no `body`"));
        assert!(parse_error(r#"{"dest": "n2", "body": {"x": 1}}"#).contains("without a `type`"));
        assert!(parse_error(r#"{"dest": "n2", "sync": true, "body": {"type": "x"}}"#).contains("exactly one"));
        assert!(parse_error(r#"{"raft": {"votedFor": "n1"}}"#).contains("unknown field `votedFor`"));
        assert!(parse_error("{}").contains("exactly one"));
        assert!(parse_error(r#"{"timer": "t", "after": -1}"#).contains("outside the range 0"));
        assert!(parse_error(r#"{"done": false}"#).contains("`done` to false"));
    }
}
