//! Interprets a [`RawHistory`] as operations on one or more registers.
//!
//! Other data types also have reads and writes, often under the same names. A history is therefore treated as a
//! register history only if it contains writes, none of its values is a collection, and no append returns an index.
//! Callers can skip this heuristic with `assume_register`.

use super::edn_parser::Edn;
use super::outcome_fields::StateError;
use super::raw_history::{RawHistory, RawOperation, locate_error};
use super::{FIRST_NAME_ID, FormatError, Interner};
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{CompletionType, InternTable, OperationRow, RegisterCall};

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

    /// Returns the number of operations that, each by itself, suggest a model other than a register.
    pub(crate) fn count_non_register_operations(&self) -> usize {
        let is_rejected = |operation: &&RawOperation| check_operation(operation).is_err();
        self.operations.iter().filter(is_rejected).count()
    }

    fn into_columns(self, assume_register: bool) -> Result<ColumnarHistory, FormatError> {
        if !assume_register {
            check_unambiguous(&self.operations)?;
        }
        if let Some(write) = find_write_of_unknown_value(&self.operations) {
            return Err(FormatError::new(write.line, ConversionError::UnknownValue));
        }

        let mut interner = Interner::default();
        let mut columns = ColumnarHistory::with_capacity(self.operations.len());
        for (index, operation) in self.operations.into_iter().enumerate() {
            let row =
                to_row(index, &operation, &mut interner).map_err(|reason| FormatError::new(operation.line, reason))?;
            columns.push(row);
        }

        columns.interned = InternTable {
            clients: self.processes,
            ..interner.into_table()
        };
        columns.nemesis_events = self.nemesis_events;
        Ok(columns)
    }
}

/// The reason that an operation is not, or may not be, an operation on a register.
#[derive(Debug, thiserror::Error)]
enum ConversionError<'a> {
    #[error("more than 2^32 operations")]
    TooManyOperations,
    #[error("{}", unknown_op_message(.f))]
    UnknownOp { f: String },
    #[error("a value appended to a register must be a string")]
    AppendOfNonString,
    #[error("{}", invalid_cas_message(.0))]
    InvalidCas(&'a Edn),
    #[error("a cas to nil is not supported")]
    CasToNil,
    #[error("the value of this indeterminate write is unknown, because this history reports values only on completion")]
    UnknownValue,

    // The history could belong to another model.
    #[error(":f :{f} without a key could belong to a register or a queue; choose one with --model")]
    AmbiguousName { f: String },
    #[error("a value appended to a register must be a string; choose a model with --model")]
    AmbiguousAppend,
    #[error("{}", ambiguous_collection_message(.0))]
    AmbiguousCollection(&'a Edn),
    #[error(
        "an append of {} returned {}, but a register would not return that value; choose a model with --model",
        .argument.abbreviate(),
        .response.abbreviate()
    )]
    AmbiguousResponse { argument: Edn, response: Edn },
    #[error(
        "{} is read but nothing is ever written, so this could be a register, a counter or another model; choose one \
         with --model",
        .value.abbreviate()
    )]
    AmbiguousRead { value: Edn },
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

    fn from_operation(operation: &RawOperation) -> Result<RegisterOpKind, ConversionError<'_>> {
        let f = &operation.f;
        RegisterOpKind::parse(f).ok_or_else(|| ConversionError::UnknownOp { f: f.to_string() })
    }
}

/// Converts the operation at `index` of the history to a row with that ID.
fn to_row<'a>(
    index: usize,
    operation: &'a RawOperation,
    interner: &mut Interner,
) -> Result<OperationRow, ConversionError<'a>> {
    let id = u32::try_from(index).map_err(|_| ConversionError::TooManyOperations)?;
    let kind = RegisterOpKind::from_operation(operation)?;
    let mut call = to_call(kind, operation, interner)?;

    let mut completion = operation.completion;
    if let Some(observation) = operation.state_error.and_then(|error| to_observation(call, error)) {
        // An error such as "key does not exist" reveals the register's state, so it counts as a result.
        call = observation;
        completion = CompletionType::Ok;
    } else if kind == RegisterOpKind::Append && *operation.update_value() == Edn::Nil {
        // Appending nil has no effect.
        completion = CompletionType::Fail;
    }

    let key = match &operation.key {
        None => 0,
        // A small number is its own ID.
        Some(Edn::Integer(key @ 0..)) if *key < i64::from(FIRST_NAME_ID) => *key as u32,
        Some(key) => interner.key(key.to_interned()),
    };
    Ok(OperationRow {
        id,
        client: operation.process,
        key,
        call,
        start: operation.start,
        end: operation.end,
        completion,
    })
}

/// Returns the call of `operation`, and interns its values.
fn to_call<'a>(
    kind: RegisterOpKind,
    operation: &'a RawOperation,
    interner: &mut Interner,
) -> Result<RegisterCall, ConversionError<'a>> {
    // Nil is an absent value, and a non-negative integer is its own ID.
    let mut value_id = |value: &Edn| match value {
        Edn::Nil => None,
        Edn::Integer(number @ 0..) => Some(*number as u64),
        value => Some(interner.value(value.to_interned())),
    };

    let request = operation.update_value();
    let call = match kind {
        RegisterOpKind::Read if operation.completion == CompletionType::Ok => {
            RegisterCall::Get(value_id(&operation.result))
        }
        RegisterOpKind::Read => RegisterCall::Get(None),
        // Writing nil deletes the value.
        RegisterOpKind::Write => value_id(request).map_or(RegisterCall::Delete, RegisterCall::Put),
        RegisterOpKind::Append if !matches!(request, Edn::Nil | Edn::Text(_)) => {
            return Err(ConversionError::AppendOfNonString);
        }
        // Appending nil has no effect, so it becomes a read, which the caller marks as failed.
        RegisterOpKind::Append => value_id(request).map_or(RegisterCall::Get(None), RegisterCall::Append),
        RegisterOpKind::Delete => RegisterCall::Delete,
        RegisterOpKind::Cas => match request {
            Edn::Vector(pair) if pair.len() == 2 => {
                let expected = value_id(&pair[0]);
                let new = value_id(&pair[1]).ok_or(ConversionError::CasToNil)?;
                RegisterCall::Cas { expected, new }
            }
            _ => return Err(ConversionError::InvalidCas(request)),
        },
    };
    Ok(call)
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

/// Returns an indeterminate write whose value is unknown.
///
/// This happens when clients choose values and report them only on completion. In other histories, a write of nil is a
/// delete.
fn find_write_of_unknown_value(operations: &[RawOperation]) -> Option<&RawOperation> {
    let mut valueless = operations
        .iter()
        .filter(|write| write.argument == Edn::Nil && RegisterOpKind::parse(&write.f) == Some(RegisterOpKind::Write));
    let is_chosen = |write: &RawOperation| {
        write.completion == CompletionType::Ok && !matches!(write.result, Edn::Nil | Edn::Bool(_))
    };
    if !valueless.clone().any(is_chosen) {
        return None;
    }

    valueless.find(|write| write.completion == CompletionType::Info && write.result == Edn::Nil)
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

fn ambiguous_collection_message(collection: &Edn) -> String {
    let models = match collection {
        Edn::Map(_) => "a bank, which needs Elle",
        _ => "versioned-register, set",
    };
    let hint = match collection {
        Edn::Vector(pair) if pair.len() == 2 => {
            let key = pair[0].to_edn_string();
            format!("; if {key} is a key, every operation needs one, and a read must be invoked with [{key} nil]")
        }
        _ => String::new(),
    };

    let value = collection.abbreviate();
    format!("{value} could be the value of a register or of another model ({models}); choose one with --model{hint}")
}

/// Returns an error if the history could belong to a model other than a register.
fn check_unambiguous(operations: &[RawOperation]) -> Result<(), FormatError> {
    for operation in operations {
        check_operation(operation).map_err(|reason| FormatError::new(operation.line, reason))?;
    }

    // A value that is never written could also belong to a counter.
    let is_read = |operation: &RawOperation| RegisterOpKind::parse(&operation.f) == Some(RegisterOpKind::Read);
    let returns_value = |read: &&RawOperation| read.completion == CompletionType::Ok && read.result != Edn::Nil;
    if operations.iter().all(is_read)
        && let Some(read) = operations.iter().find(returns_value)
        && read.key.is_none()
    {
        let value = read.result.clone();
        return Err(FormatError::new(read.line, ConversionError::AmbiguousRead { value }));
    }
    Ok(())
}

/// Returns an error if `operation` alone suggests a model other than a register.
fn check_operation(operation: &RawOperation) -> Result<(), ConversionError<'_>> {
    let RawOperation { f, argument, .. } = operation;
    let kind = RegisterOpKind::from_operation(operation)?;

    // A `put` or `get` without a key may belong to a queue, and a register appends only strings.
    if matches!(&**f, "put" | "get") && operation.key.is_none() {
        return Err(ConversionError::AmbiguousName { f: f.to_string() });
    }
    if kind == RegisterOpKind::Append && !matches!(argument, Edn::Nil | Edn::Text(_)) {
        return Err(ConversionError::AmbiguousAppend);
    }

    let response = match operation.completion {
        CompletionType::Ok => &operation.result,
        _ => &Edn::Nil,
    };
    if let Some(collection) = find_collection(kind, argument, response) {
        return Err(ConversionError::AmbiguousCollection(collection));
    }

    // An append that returns more than an acknowledgement may be reporting an index in a log.
    let is_plain_acknowledgement =
        matches!(response, Edn::Nil | Edn::Bool(true)) || response == argument || response.name().is_some();
    if kind == RegisterOpKind::Append && *argument != Edn::Nil && !is_plain_acknowledgement {
        return Err(ConversionError::AmbiguousResponse {
            argument: argument.clone(),
            response: response.clone(),
        });
    }
    Ok(())
}

/// Finds a value that is a collection, which suggests another model. The `[old new]` pair of a cas does not count.
fn find_collection<'a>(kind: RegisterOpKind, argument: &'a Edn, response: &'a Edn) -> Option<&'a Edn> {
    match (kind, argument) {
        (RegisterOpKind::Cas, Edn::Vector(pair)) => pair.iter().find(|value| value.is_collection()),
        (RegisterOpKind::Cas, _) => None,
        _ => [argument, response].into_iter().find(|value| value.is_collection()),
    }
}
