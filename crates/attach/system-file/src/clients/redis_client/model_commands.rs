//! The commands for models other than the key-value store.

use crate::clients::parse_written_value;
use redis::Cmd;
use schism_checks::history::Call;
use serde_json::Value as Json;

/// The command for one operation of a model. The key follows its name, and the operation's argument comes last.
struct ModelCommand {
    model: &'static str,
    operation: &'static str,
    name: &'static str,
    arguments: &'static [&'static str],
}

const fn command(model: &'static str, operation: &'static str, name: &'static str) -> ModelCommand {
    ModelCommand {
        model,
        operation,
        name,
        arguments: &[],
    }
}

const COMMANDS: &[ModelCommand] = &[
    command("counter", "add", "INCRBY"),
    command("counter", "read", "GET"),
    command("set", "add", "SADD"),
    command("set", "read", "SMEMBERS"),
    command("log", "append", "RPUSH"),
    ModelCommand {
        // The indices of the first and the last element.
        arguments: &["0", "-1"],
        ..command("log", "read", "LRANGE")
    },
    command("queue", "enqueue", "RPUSH"),
    command("queue", "dequeue", "LPOP"),
];

/// Returns `true` if there are commands for the operations of `model`.
pub(crate) fn has_commands(model: &str) -> bool {
    COMMANDS.iter().any(|command| command.model == model)
}

pub(super) fn build_command(model: &str, call: &Call) -> Cmd {
    let is_match = |command: &&ModelCommand| command.model == model && command.operation == call.kind;
    let found = COMMANDS.iter().find(is_match).expect("the model was validated");

    let mut command = redis::cmd(found.name);
    command.arg(call.key.to_string());
    command.arg(found.arguments);
    command.arg(&call.argument);
    command
}

/// Converts a reply to JSON. Redis stores numbers as strings.
pub(super) fn to_json(reply: &redis::Value) -> Json {
    match reply {
        redis::Value::Nil => Json::Null,
        redis::Value::Int(number) => (*number).into(),
        redis::Value::BulkString(bytes) => match parse_written_value(bytes) {
            Some(number) => number.into(),
            None => String::from_utf8_lossy(bytes).into(),
        },
        redis::Value::Array(items) | redis::Value::Set(items) => items.iter().map(to_json).collect(),
        other => format!("{other:?}").into(),
    }
}
