//! A compact format for scripted operations and message faults. Each takes one row, which keeps large recordings
//! readable.
//!
//! ```toml
//! script = [[1, 0, 2000125, "put k3=1"]]         # id, client, scheduled time in microseconds, operation
//! message_faults = [["n1", "n3", "append_entries", 17, "delay", 30500]] # from, to, kind, index, action, microseconds
//! ```
//!
//! A script row may end with the node that receives the first attempt. In a CAS, `?` marks the expected value as a
//! placeholder for the last value that the client observed. On client links, the message index is `"operation.attempt"`.

use crate::ScriptedOp;
use crate::name_suggestions::allowed_names_help;
use schism_checks::history::text_escaping::escape_control_chars;
use schism_faults::message_chaos::{MessageFault, MessageFaultKind, MessageKey};
use schism_faults::topology::Topology;
use schism_trace::kv::{Key, Op};
use schism_trace::{AttemptId, HostId, MessageKind};
use std::fmt::Write;
use strum::VariantArray;
use toml::Spanned;
use toml::de::DeValue;

/// The error message and help text for an invalid row.
pub(super) struct RowError {
    pub(super) problem: String,
    pub(super) help: String,
}

/// Help text that describes the row format.
pub(super) const ROW_FORMAT_HELP: &str = "a script row is [id, client, at_us, \"operation\"], where the operation is \
    `get k1`, `put k1=2`, `delete k1`, `cas k1 2->3`, `cas k1 absent->3` or `cas k1 ?->3` (expects the last observed \
    value); a message fault row is [\"from\", \"to\", \"kind\", n, \"lose\"] or [..., \"delay\" or \"duplicate\", \
    microseconds]";

fn row_error(problem: impl Into<String>) -> RowError {
    RowError {
        problem: problem.into(),
        help: ROW_FORMAT_HELP.to_string(),
    }
}

/// Writes an operation as a row, with the `request` that was sent for it as a comment.
pub(super) fn write_op(op: &ScriptedOp, request: Option<&str>, out: &mut String) {
    let ScriptedOp {
        id,
        client,
        at_us,
        op,
        fixed_expectation,
        node,
    } = op;

    let text = match op {
        // `?` marks the expected value as a placeholder. The placeholder's value follows the `?`, unless it is the
        // default (absent).
        Op::Cas {
            key,
            expected: None,
            new,
        } if !fixed_expectation => format!("cas {key} ?->{new}"),
        Op::Cas {
            key,
            expected: Some(seen),
            new,
        } if !fixed_expectation => format!("cas {key} ?{seen}->{new}"),
        other => other.to_string(),
    };

    let node = node.map_or_else(String::new, |node| format!(", \"{node}\""));
    let comment = request.map_or_else(String::new, |request| {
        format!(" # {:.200}", escape_control_chars(request).replace('\n', " "))
    });
    writeln!(out, "  [{id}, {client}, {at_us}, \"{text}\"{node}],{comment}").expect("writing to a String cannot fail");
}

/// Parses a script row.
pub(super) fn read_op(row: &DeValue) -> Result<ScriptedOp, RowError> {
    let (id, client, at_us, text, node) = match elements(row) {
        [id, client, at_us, text] => (id, client, at_us, text, None),
        [id, client, at_us, text, node] => (id, client, at_us, text, Some(node.get_ref())),
        _ => return Err(row_error("expected four elements in a script row")),
    };

    let text = text
        .get_ref()
        .as_str()
        .ok_or_else(|| row_error("expected the operation to be a string"))?;
    let (op, fixed_expectation) =
        parse_operation(text).ok_or_else(|| row_error(format!("invalid operation `{text}`")))?;

    Ok(ScriptedOp {
        id: parse_integer(id.get_ref(), "id")?,
        client: parse_integer(client.get_ref(), "client")?,
        at_us: parse_integer(at_us.get_ref(), "scheduled time")?,
        op,
        fixed_expectation,
        node: node.map(read_node).transpose()?,
    })
}

/// Returns the elements of `row`, or none if it is not a list.
fn elements<'a, 'i>(row: &'a DeValue<'i>) -> &'a [Spanned<DeValue<'i>>] {
    match row.as_array() {
        Some(array) => &array[..],
        None => &[],
    }
}

fn read_node(value: &DeValue) -> Result<HostId, RowError> {
    let node = value.as_str().and_then(parse_node);
    node.ok_or_else(|| row_error("expected a node, such as `n1`"))
}

/// Parses the name of a node, such as `n2`.
pub(crate) fn parse_node(name: &str) -> Option<HostId> {
    name.strip_prefix('n')?.parse().ok().map(HostId)
}

/// Parses an operation, and returns whether it is a CAS with a fixed expected value.
pub(crate) fn parse_operation(text: &str) -> Option<(Op, bool)> {
    let (verb, rest) = text.split_once(' ')?;
    let op = match verb {
        "get" => Op::Get { key: parse_key(rest)? },
        "delete" => Op::Delete { key: parse_key(rest)? },
        "put" => {
            let (key, value) = rest.split_once('=')?;
            Op::Put {
                key: parse_key(key)?,
                value: value.parse().ok()?,
            }
        }
        "cas" => return parse_cas(rest),
        _ => return None,
    };
    Some((op, false))
}

/// Parses the arguments of a CAS, such as `k1 2->3`, and returns whether its expected value is fixed.
fn parse_cas(arguments: &str) -> Option<(Op, bool)> {
    let (key, change) = arguments.split_once(' ')?;
    let (expected, new) = change.split_once("->")?;

    let is_fixed = !expected.starts_with('?');
    let expected = match expected {
        "?" | "absent" => None,
        value => Some(value.strip_prefix('?').unwrap_or(value).parse().ok()?),
    };

    let op = Op::Cas {
        key: parse_key(key)?,
        expected,
        new: new.parse().ok()?,
    };
    Some((op, is_fixed))
}

fn parse_key(name: &str) -> Option<Key> {
    name.strip_prefix('k')?.parse().ok().map(Key)
}

/// Writes a message fault as a row.
pub(super) fn write_message_fault(message_fault: &MessageFault, topology: &Topology, out: &mut String) {
    let MessageKey { from, to, kind, n } = message_fault.key;
    let from = topology.host_name(from);
    let to = topology.host_name(to);
    let index = match AttemptId::from_message_number(n) {
        None => n.to_string(),
        Some(AttemptId { operation, attempt }) => format!("\"{operation}.{attempt}\""),
    };

    let action: &str = message_fault.action.into();
    let us = if message_fault.action == MessageFaultKind::Lose && message_fault.us == 0 {
        String::new()
    } else {
        format!(", {}", message_fault.us)
    };

    writeln!(out, "  [\"{from}\", \"{to}\", \"{kind}\", {index}, \"{action}\"{us}],")
        .expect("writing to a String cannot fail");
}

/// Parses a message fault row.
pub(super) fn read_message_fault(row: &DeValue, topology: &Topology) -> Result<MessageFault, RowError> {
    let row = elements(row);
    let ([from, to, kind, index, action] | [from, to, kind, index, action, _]) = row else {
        return Err(row_error("expected five or six elements in a message fault row"));
    };

    let key = MessageKey {
        from: read_host(from.get_ref(), topology)?,
        to: read_host(to.get_ref(), topology)?,
        kind: read_message_kind(kind.get_ref())?,
        n: read_message_index(index.get_ref())?,
    };
    let action = read_action(action.get_ref())?;
    let us = match row.get(5) {
        Some(us) => parse_integer(us.get_ref(), "delay")?,
        None if action == MessageFaultKind::Lose => 0,
        None => return Err(row_error("missing delay")),
    };
    Ok(MessageFault { key, action, us })
}

fn read_host(value: &DeValue, topology: &Topology) -> Result<HostId, RowError> {
    let name = value.as_str().unwrap_or_default();
    match topology.host_by_name(name) {
        Some(host) => Ok(host),
        // Built-in services that external programs can call run on the `WORLD` host.
        None if name == topology.host_name(HostId::WORLD) => Ok(HostId::WORLD),
        None => Err(RowError {
            problem: format!("unknown host `{name}`"),
            help: format!("allowed: {}", topology.host_names[1..].join(", ")),
        }),
    }
}

fn read_message_kind(value: &DeValue) -> Result<MessageKind, RowError> {
    let name = value.as_str().unwrap_or_default();
    let kind = MessageKind::ALL.iter().copied().find(|kind| kind.name() == name);
    kind.ok_or_else(|| RowError {
        problem: format!("unknown message kind `{name}`"),
        help: allowed_names_help(name, MessageKind::ALL.iter().map(|kind| kind.name()).collect()),
    })
}

/// Parses an integer, or `"operation.attempt"`.
fn read_message_index(value: &DeValue) -> Result<u64, RowError> {
    let Some(text) = value.as_str() else {
        return parse_integer(value, "count");
    };
    match parse_attempt(text) {
        Some(attempt) => Ok(attempt.to_message_number()),
        None => Err(row_error(format!("expected `operation.attempt`, found `{text}`"))),
    }
}

fn parse_attempt(text: &str) -> Option<AttemptId> {
    let (operation, attempt) = text.split_once('.')?;
    Some(AttemptId {
        operation: operation.parse().ok()?,
        attempt: attempt.parse().ok()?,
    })
}

fn read_action(value: &DeValue) -> Result<MessageFaultKind, RowError> {
    let name = value.as_str().unwrap_or_default();
    let action = MessageFaultKind::VARIANTS
        .iter()
        .find(|action| <&str>::from(*action) == name);
    action
        .copied()
        .ok_or_else(|| row_error(format!("unknown message fault `{name}`")))
}

/// Returns the value of a TOML integer in any radix, unless it is negative or too large.
pub(crate) fn to_unsigned(value: &DeValue) -> Option<u64> {
    value
        .as_integer()
        .and_then(|number| u64::from_str_radix(number.as_str(), number.radix()).ok())
}

fn parse_integer<T: TryFrom<u64>>(value: &DeValue, field: &str) -> Result<T, RowError> {
    let number = to_unsigned(value).and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| row_error(format!("the {field} is not an integer in the valid range")))
}
