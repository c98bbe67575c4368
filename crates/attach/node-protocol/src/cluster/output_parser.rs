//! Parses the JSON lines that a node writes in response to an event, and defines the message types.

use super::raft_report::RaftReport;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use std::time::Duration;

/// The maximum timer duration, in milliseconds (about a month).
const MAX_TIMER_MS: f64 = 3e9;

/// A mistake in a line that a lockstep node has written. The message follows the words "a line that".
#[derive(Debug, thiserror::Error)]
pub(crate) enum LineError {
    #[error("is not JSON (write diagnostics to standard error or use a `log` action)")]
    NotJson,
    #[error("does not match the protocol ({})", describe_json_error(.0))]
    InvalidField(serde_json::Error),
    #[error("does not have exactly one of the fields dest, timer, save, sync, role, raft, log, done")]
    NotOneAction,
    #[error("sets `done` to false")]
    DoneIsFalse,
    #[error("has no `body`")]
    MissingBody,
    #[error("has a `body` without a `type` or with invalid IDs ({})", describe_json_error(.0))]
    InvalidBody(serde_json::Error),
    #[error("sets a timer for {after_ms} ms, outside the range 0 to {MAX_TIMER_MS:e}")]
    TimerOutOfRange { after_ms: f64 },
}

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
        /// The delay on the node's clock, or `None` to cancel the timer.
        after: Option<Duration>,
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
    /// The term in which the sender was leader, if it sent this message to another node and not as a response.
    pub leader_term: Option<u64>,
}

impl Envelope {
    pub(crate) fn new(src: impl Into<String>, dest: impl Into<String>, body: &Value) -> Envelope {
        Envelope {
            src: src.into(),
            dest: dest.into(),
            body: to_raw_value(body).expect("a `Value` is valid JSON"),
            header: BodyHeader::from_body(body),
            leader_term: None,
        }
    }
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

impl OutputLine {
    /// Returns the number of fields that each select a kind of line.
    fn kind_count(&self) -> usize {
        let present = [
            self.dest.is_some(),
            self.timer.is_some(),
            self.save.is_some(),
            self.sync.is_some(),
            self.role.is_some(),
            self.raft.is_some(),
            self.log.is_some(),
            self.done.is_some(),
        ];
        present.iter().filter(|is_present| **is_present).count()
    }

    /// Converts a line of exactly one kind, other than `raft` and `done`.
    fn into_action(self) -> Result<NodeAction, LineError> {
        if let Some(to) = self.dest {
            let from = self.src;
            let body = self.body.ok_or(LineError::MissingBody)?;
            let header = serde_json::from_str(body.get()).map_err(LineError::InvalidBody)?;
            return Ok(NodeAction::Send(RawMessage { from, to, body, header }));
        }

        if let Some(name) = self.timer {
            let after = self.after.map(Self::timer_delay).transpose()?;
            return Ok(NodeAction::Timer { name, after });
        }

        if let Some(key) = self.save {
            let value = self.value.filter(|value| value.get() != "null");
            return Ok(NodeAction::Save { key, value });
        }

        if let Some(name) = self.role {
            let term = self.term.unwrap_or(0);
            return Ok(NodeAction::Role { name, term });
        }

        match self.log {
            Some(text) => Ok(NodeAction::Log(text)),
            // `sync` is the only kind that remains.
            None => Ok(NodeAction::Sync),
        }
    }

    fn timer_delay(after_ms: f64) -> Result<Duration, LineError> {
        if !(0.0..=MAX_TIMER_MS).contains(&after_ms) {
            return Err(LineError::TimerOutOfRange { after_ms });
        }
        Ok(Duration::from_nanos((after_ms * 1e6) as u64))
    }
}

/// Parses one line and appends its action to the output. Returns `true` if the line ends the output.
///
/// # Errors
/// Returns an error if the line is invalid.
pub(crate) fn parse_line(output: &mut NodeOutput, text: &str) -> Result<bool, LineError> {
    // The most frequent line needs no parsing.
    if text == r#"{"done":true}"# {
        return Ok(true);
    }

    let line: OutputLine = match serde_json::from_str(text) {
        Ok(line) => line,
        Err(error) if error.is_data() => return Err(LineError::InvalidField(error)),
        Err(_) => return Err(LineError::NotJson),
    };
    if line.kind_count() != 1 {
        return Err(LineError::NotOneAction);
    }
    if let Some(done) = line.done {
        return if done { Ok(true) } else { Err(LineError::DoneIsFalse) };
    }

    match line.raft {
        Some(report) => output.reports.push(report),
        None => output.actions.push(line.into_action()?),
    }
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
        parse_line(&mut NodeOutput::default(), text)
            .expect_err(text)
            .to_string()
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

        for line in lines {
            let is_done = parse_line(&mut output, line).unwrap();
            assert!(!is_done, "{line}");
        }
        let is_done = parse_line(&mut output, r#"{"done": true}"#).unwrap();
        assert!(is_done);
        assert_eq!(output.actions.len(), lines.len());

        let NodeAction::Send(RawMessage { from, to, body, header }) = &output.actions[0] else {
            panic!("{output:?}")
        };
        assert_eq!(from.as_deref(), Some("n1"));
        assert_eq!(to, "n2");
        assert_eq!(body.get(), r#"{"type": "ping", "msg_id": 3, "x": [1, 2]}"#);
        assert_eq!(
            *header,
            BodyHeader {
                kind: "ping".into(),
                msg_id: Some(3),
                in_reply_to: None
            }
        );

        let timer_without_delay = &output.actions[2];
        assert!(matches!(timer_without_delay, NodeAction::Timer { after: None, .. }));
        let save_without_value = &output.actions[4];
        assert!(matches!(save_without_value, NodeAction::Save { value: None, .. }));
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
