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
use schism_sim::fault::message_chaos::{MessageFault, MessageFaultKind, MessageKey};
use schism_sim::fault::topology::Topology;
use schism_trace::kv::{Key, Op};
use schism_trace::{AttemptId, HostId, MessageKind};
use std::fmt::Write;
use strum::VariantArray;
use toml::de::DeValue;

/// The error message and help text for an invalid row.
pub(super) type RowError = (String, String);

/// Help text that describes the row format.
pub(super) const ROW_FORMAT_HELP: &str = "a script row is [id, client, at_us, \"operation\"], where the operation is `get k1`, `put k1=2`, `delete k1`, \
 `cas k1 2->3`, `cas k1 absent->3` or `cas k1 ?->3` (expects the last observed value); a message fault row is \
 [\"from\", \"to\", \"kind\", n, \"lose\"] or [..., \"delay\" or \"duplicate\", microseconds]";

fn row_error(problem: impl Into<String>) -> RowError {
    (problem.into(), ROW_FORMAT_HELP.to_string())
}

/// Writes an operation as a row.
pub(super) fn write_op(op: &ScriptedOp, out: &mut String) {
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
    writeln!(out, "  [{id}, {client}, {at_us}, \"{text}\"{node}],").expect("writing to a String cannot fail");
}

/// Parses a script row.
pub(super) fn read_op(row: &DeValue) -> Result<ScriptedOp, RowError> {
    let (id, client, at_us, text, node) = match row.as_array().map_or(&[][..], |row| &row[..]) {
        [id, client, at_us, text] => (id, client, at_us, text, None),
        [id, client, at_us, text, node] => (id, client, at_us, text, Some(node.get_ref().as_str())),
        _ => return Err(row_error("expected four elements in a script row")),
    };
    let node = node.map(|name| {
        name.and_then(parse_node)
            .ok_or_else(|| row_error("expected a node, such as `n1`"))
    });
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
        node: node.transpose()?,
    })
}

/// Parses the name of a node, such as `n2`.
pub(crate) fn parse_node(name: &str) -> Option<HostId> {
    name.strip_prefix('n')?.parse().ok().map(HostId)
}

/// Parses an operation, and returns whether it is a CAS with a fixed expected value.
pub(crate) fn parse_operation(text: &str) -> Option<(Op, bool)> {
    let (verb, rest) = text.split_once(' ')?;
    let key = |text: &str| text.strip_prefix('k')?.parse().ok().map(Key);
    Some(match verb {
        "get" => (Op::Get { key: key(rest)? }, false),
        "delete" => (Op::Delete { key: key(rest)? }, false),
        "put" => {
            let (name, value) = rest.split_once('=')?;
            (
                Op::Put {
                    key: key(name)?,
                    value: value.parse().ok()?,
                },
                false,
            )
        }
        "cas" => {
            let (name, change) = rest.split_once(' ')?;
            let (expected, new) = change.split_once("->")?;
            let (expected, fixed) = match expected.strip_prefix('?') {
                Some(placeholder) => (placeholder, false),
                None => (expected, true),
            };
            let expected = match expected {
                "" if !fixed => None,
                "absent" if fixed => None,
                value => Some(value.parse().ok()?),
            };
            (
                Op::Cas {
                    key: key(name)?,
                    expected,
                    new: new.parse().ok()?,
                },
                fixed,
            )
        }
        _ => return None,
    })
}

/// Writes a message fault as a row.
pub(super) fn write_message_fault(message_fault: &MessageFault, topology: &Topology, out: &mut String) {
    let MessageKey { from, to, kind, n } = message_fault.key;
    let (from, to) = (topology.host_name(from), topology.host_name(to));
    write!(out, "  [\"{from}\", \"{to}\", \"{kind}\", ").expect("writing to a String cannot fail");
    match AttemptId::from_message_number(n) {
        None => write!(out, "{n}"),
        Some(AttemptId { operation, attempt }) => write!(out, "\"{operation}.{attempt}\""),
    }
    .expect("writing to a String cannot fail");
    let fault_kind: &str = message_fault.action.into();
    let us = if message_fault.action == MessageFaultKind::Lose && message_fault.us == 0 {
        String::new()
    } else {
        format!(", {}", message_fault.us)
    };
    writeln!(out, ", \"{fault_kind}\"{us}],").expect("writing to a String cannot fail");
}

/// Parses a message fault row.
pub(super) fn read_message_fault(row: &DeValue, topology: &Topology) -> Result<MessageFault, RowError> {
    let row = row.as_array().map_or(&[][..], |row| &row[..]);
    let ([from, to, kind, n, fault_kind], us) = match row {
        [from, to, kind, n, fault_kind] => ([from, to, kind, n, fault_kind], None),
        [from, to, kind, n, fault_kind, us] => ([from, to, kind, n, fault_kind], Some(us)),
        _ => return Err(row_error("expected five or six elements in a message fault row")),
    };
    let text = |value: &DeValue| value.as_str().map(str::to_string).unwrap_or_default();
    let host = |value: &DeValue| -> Result<HostId, RowError> {
        let name = text(value);
        // Built-in services that external programs can call run on the `WORLD` host.
        let world = (name == topology.host_name(HostId::WORLD)).then_some(HostId::WORLD);
        topology.host_by_name(&name).or(world).ok_or_else(|| {
            (
                format!("unknown host `{name}`"),
                format!("allowed: {}", topology.host_names[1..].join(", ")),
            )
        })
    };
    let (from, to) = (host(from.get_ref())?, host(to.get_ref())?);
    let kind = text(kind.get_ref());
    let kinds = MessageKind::ALL;
    let kind = kinds
        .iter()
        .copied()
        .find(|known| known.name() == kind)
        .ok_or_else(|| {
            (
                format!("unknown message kind `{kind}`"),
                crate::name_suggestions::allowed_names_help(&kind, kinds.iter().map(|kind| kind.name()).collect()),
            )
        })?;
    let n = match n.get_ref().as_str() {
        Some(text) => text
            .split_once('.')
            .and_then(|(operation, attempt)| {
                let attempt = AttemptId {
                    operation: operation.parse().ok()?,
                    attempt: attempt.parse().ok()?,
                };
                Some(attempt.to_message_number())
            })
            .ok_or_else(|| row_error(format!("expected `operation.attempt`, found `{text}`")))?,
        None => parse_integer(n.get_ref(), "count")?,
    };
    let fault_kind = text(fault_kind.get_ref());
    let fault_kind = MessageFaultKind::VARIANTS
        .iter()
        .copied()
        .find(|known| <&str>::from(known) == fault_kind)
        .ok_or_else(|| row_error(format!("unknown message fault `{fault_kind}`")))?;
    let us = match us {
        Some(us) => parse_integer(us.get_ref(), "delay")?,
        None if fault_kind == MessageFaultKind::Lose => 0,
        None => return Err(row_error("missing delay")),
    };
    Ok(MessageFault {
        key: MessageKey { from, to, kind, n },
        action: fault_kind,
        us,
    })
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
