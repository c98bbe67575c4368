//! Interprets a [`RawHistory`] as operations on one or more registers.
//!
//! Other data types also have reads and writes, often under the same names. A history is therefore treated as a
//! register history only if it contains writes, none of its values is a collection, and no append returns an index.
//! Callers can skip this heuristic with `assume_register`.

use super::edn_parser::Edn;
use super::outcome_fields::StateError;
use super::raw_history::{RawHistory, RawOperation, locate_error};
use super::{FormatError, Interner};
use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, InternTable, OperationRow, RegisterCall};

impl RawHistory {
    /// Converts the operations to register operations, with one register per key.
    ///
    /// # Errors
    /// Returns an error if an operation is not a valid register operation. Unless `assume_register` is set, also
    /// returns an error for operations that could belong to another model.
    pub fn into_register(self, assume_register: bool) -> Result<ColumnarHistory, FormatError> {
        let is_one_line = self.is_one_line;
        self.into_columns(assume_register)
            .map_err(|error| locate_error(error, is_one_line))
    }

    fn into_columns(self, assume_register: bool) -> Result<ColumnarHistory, FormatError> {
        if !assume_register && let Some(reason) = find_ambiguity(&self) {
            return Err(reason);
        }
        if let Some(error) = find_write_of_unknown_value(&self.operations) {
            return Err(error);
        }
        let mut interner = Interner::default();
        let mut columns = ColumnarHistory::with_capacity(self.operations.len());
        for (at, operation) in self.operations.into_iter().enumerate() {
            let line = operation.line;
            let invalid = |reason: String| FormatError::new(line, reason);
            let id = u32::try_from(at).map_err(|_| invalid("more than 2^32 operations".to_owned()))?;
            columns.push(to_row(id, &operation, &mut interner).map_err(invalid)?);
        }
        columns.interned = InternTable {
            clients: self.processes,
            ..interner.into_table()
        };
        columns.nemesis_events = self.nemesis_events;
        Ok(columns)
    }
}

/// The kind of a register operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RegisterOpKind {
    Read,
    Write,
    Cas,
    Append,
    Delete,
}

impl RegisterOpKind {
    fn parse(f: &str) -> Option<RegisterOpKind> {
        Some(match f {
            "read" | "get" | "r" => RegisterOpKind::Read,
            "write" | "put" | "w" => RegisterOpKind::Write,
            "cas" | "compare-and-set" => RegisterOpKind::Cas,
            "append" => RegisterOpKind::Append,
            "delete" | "del" | "remove" => RegisterOpKind::Delete,
            _ => return None,
        })
    }
}

fn to_row(id: u32, operation: &RawOperation, interner: &mut Interner) -> Result<OperationRow, String> {
    let RawOperation {
        process,
        mut completion,
        start_ns,
        end_ns,
        ref f,
        ref key,
        ref result,
        ..
    } = *operation;
    let kind = RegisterOpKind::parse(f).ok_or_else(|| unknown_op_message(f))?;
    let mut number = |value: &Edn| match value {
        Edn::Nil => None,
        Edn::Integer(number @ 0..) => Some(*number as u64),
        value => Some(interner.value(value.to_interned())),
    };
    let request = operation.update_value();
    let call = match kind {
        RegisterOpKind::Read if completion == CompletionType::Ok => RegisterCall::Get(number(result)),
        RegisterOpKind::Read => RegisterCall::Get(None),
        RegisterOpKind::Write => number(request).map_or(RegisterCall::Delete, RegisterCall::Put),
        RegisterOpKind::Append if !matches!(request, Edn::Nil | Edn::Text(_)) => {
            return Err("a value appended to a register must be a string".to_owned());
        }
        // Appending nil has no effect.
        RegisterOpKind::Append if *request == Edn::Nil => {
            completion = CompletionType::Fail;
            RegisterCall::Get(None)
        }
        RegisterOpKind::Append => number(request).map_or(RegisterCall::Get(None), RegisterCall::Append),
        RegisterOpKind::Delete => RegisterCall::Delete,
        RegisterOpKind::Cas => {
            let Edn::Vector(pair) = request else {
                return Err(invalid_cas_message(request));
            };
            let [expected, new] = &pair[..] else {
                return Err(invalid_cas_message(request));
            };
            let (expected, new) = (number(expected), number(new).ok_or("a cas to nil is not supported")?);
            RegisterCall::Cas { expected, new }
        }
    };
    let (call, completion) = match operation.state_error.and_then(|error| to_observation(call, error)) {
        Some(observation) => (observation, CompletionType::Ok),
        None => (call, completion),
    };
    let key = match key {
        None => 0,
        Some(Edn::Integer(key @ 0..0x8000_0000)) => *key as u32,
        Some(key) => interner.key(key.to_interned()),
    };
    Ok(OperationRow {
        id,
        client: process,
        key,
        call,
        start_ns,
        end_ns,
        completion,
    })
}

/// Returns what a failed call observed, or `None` if `error` does not apply to the call.
fn to_observation(call: RegisterCall, error: StateError) -> Option<RegisterCall> {
    Some(match (call, error) {
        // Maelstrom's stores do not support a cas that expects an absent key. They only report the absence.
        (RegisterCall::Get(_) | RegisterCall::Cas { expected: None, .. }, StateError::KeyDoesNotExist) => {
            RegisterCall::Get(None)
        }
        (RegisterCall::Cas { expected, new }, StateError::KeyDoesNotExist) => RegisterCall::CasMismatch {
            expected,
            new,
            found: Some(None),
        },
        (RegisterCall::Cas { expected, new }, StateError::PreconditionFailed) => RegisterCall::CasMismatch {
            expected,
            new,
            found: None,
        },
        _ => return None,
    })
}

fn invalid_cas_message(value: &Edn) -> String {
    let example = match value {
        Edn::Vector(values) if values.len() == 3 => {
            format!(
                "here [{} [{} {}]]",
                values[0].to_edn_string(),
                values[1].to_edn_string(),
                values[2].to_edn_string()
            )
        }
        _ => "for example [7 [nil 3]]".to_owned(),
    };
    format!(
        "expected the value of a cas to be [old new], or [key [old new]] with a key ({example}), found {}",
        value.abbreviate()
    )
}

/// Returns an error for an indeterminate write whose value is unknown.
///
/// This happens when clients choose values and report them only on completion. In other histories, a write of nil is a
/// delete.
fn find_write_of_unknown_value(operations: &[RawOperation]) -> Option<FormatError> {
    let mut valueless = operations
        .iter()
        .filter(|write| write.argument == Edn::Nil && RegisterOpKind::parse(&write.f) == Some(RegisterOpKind::Write));
    let is_chosen = |write: &RawOperation| {
        write.completion == CompletionType::Ok && !matches!(write.result, Edn::Nil | Edn::Bool(_))
    };
    valueless.clone().find(|write| is_chosen(write))?;
    let indeterminate = valueless.find(|write| write.completion == CompletionType::Info && write.result == Edn::Nil)?;
    let reason =
        "the value of this indeterminate write is unknown, because this history reports values only on completion";
    Some(FormatError::new(indeterminate.line, reason))
}

fn unknown_op_message(f: &str) -> String {
    let (object, model) = match f {
        "add" => ("a set or a counter", "set or --model counter"),
        "enqueue" | "dequeue" | "drain" => ("a queue", "queue"),
        "acquire" | "release" => ("a mutex", "mutex"),
        _ => {
            return format!(
                ":f :{f} is not a known operation; if it is an alias, rename it: registers have :read, :write, \
                 :cas, :delete and :append, queues have :enqueue and :dequeue, sets and counters have :add, and \
                 locks have :acquire and :release"
            );
        }
    };
    format!(":f :{f} is an operation of {object}, not of a register; use schism check with --model {model}")
}

/// Returns an error if the history could belong to a model other than a register.
fn find_ambiguity(history: &RawHistory) -> Option<FormatError> {
    let mut has_writes = false;
    let mut first_read = None;
    for operation in &history.operations {
        let RawOperation {
            line,
            f,
            argument,
            result,
            completion,
            ..
        } = operation;
        let reason = |reason: String| Some(FormatError::new(*line, reason));
        let Some(kind) = RegisterOpKind::parse(f) else {
            return reason(unknown_op_message(f));
        };
        if matches!(&**f, "put" | "get") && operation.key.is_none() {
            return reason(format!(
                ":f :{f} without a key could belong to a register or a queue; choose one with --model"
            ));
        }
        if kind == RegisterOpKind::Append && !matches!(argument, Edn::Nil | Edn::Text(_)) {
            return reason("a value appended to a register must be a string; choose a model with --model".to_owned());
        }
        has_writes |= kind != RegisterOpKind::Read;
        let response = if *completion == CompletionType::Ok {
            result
        } else {
            &Edn::Nil
        };
        let collection = match (kind, argument) {
            (RegisterOpKind::Cas, Edn::Vector(pair)) => pair.iter().find(|value| value.is_collection()),
            (RegisterOpKind::Cas, _) => None,
            _ => [argument, response].into_iter().find(|value| value.is_collection()),
        };
        if let Some(collection) = collection {
            let pair = match collection {
                Edn::Vector(pair) if pair.len() == 2 => format!(
                    "; if {} is a key, every operation needs one, and a read must be invoked with [{} nil]",
                    pair[0].to_edn_string(),
                    pair[0].to_edn_string()
                ),
                _ => String::new(),
            };
            return reason(format!(
                "{} could be the value of a register or of another model ({}); choose one with --model{pair}",
                collection.abbreviate(),
                if matches!(collection, Edn::Map(_)) {
                    "a bank, which needs Elle"
                } else {
                    "versioned-register, set"
                },
            ));
        }
        let echoes = [&Edn::Nil, argument, &Edn::Bool(true)].contains(&response) || *argument == Edn::Nil;
        match kind {
            RegisterOpKind::Read if *response != Edn::Nil => first_read = first_read.or(Some(operation)),
            RegisterOpKind::Append if !echoes && response.name().is_none() => {
                return reason(format!(
                    "an append of {} returned {}, but a register would not return that value; choose a model with \
                     --model",
                    argument.abbreviate(),
                    response.abbreviate()
                ));
            }
            _ => {}
        }
    }
    // A value that is never written could also belong to a counter.
    let read = first_read.filter(|read| !has_writes && read.key.is_none())?;
    let reason = format!(
        "{} is read but nothing is ever written, so this could be a register, a counter or another model; choose \
         one with --model",
        read.result.abbreviate()
    );
    Some(FormatError::new(read.line, reason))
}
