//! Model-independent histories, whose operations have EDN arguments and results.
//!
//! All event-based formats share this layer, which pairs invocations with completions. Other modules interpret the
//! operations; for example, `register_conversion` converts them to register operations.

use super::completion_check::{UPDATE_OPS, find_mismatch};
use super::edn_parser::Edn;
use super::outcome_fields::{StateError, find_contradiction};
use super::{FormatError, Interner, check_time};
use crate::history::columnar::{CompletionType, InternedValue, NEVER_NS, NemesisEvent};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A parsed history whose operations have not been interpreted by a model.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RawHistory {
    /// The client operations, in order of invocation.
    pub operations: Vec<RawOperation>,
    /// The nemesis actions.
    pub nemesis_events: Vec<NemesisEvent>,
    /// The names of processes that are not numbers below 2^31, by process ID.
    pub processes: BTreeMap<u32, InternedValue>,
    /// Whether an `inc` without an amount returned a number. Such a number is the counter's new total.
    pub returns_totals: bool,
    /// Whether the input is a single line, in which case an operation's `line` is its event number.
    pub is_one_line: bool,
}

impl RawHistory {
    /// Returns the unit of [`RawOperation::line`]: `"line"` or `"event"`.
    pub fn location_unit(&self) -> &'static str {
        if self.is_one_line { "event" } else { "line" }
    }

    /// Converts the location of an error about an operation to a location in the input.
    pub fn locate_error(&self, error: FormatError) -> FormatError {
        locate_error(error, self.is_one_line)
    }
}

pub(super) fn locate_error(error: FormatError, is_one_line: bool) -> FormatError {
    match is_one_line {
        true => FormatError::new(1, format!("event {}: {}", error.line, error.reason)),
        false => error,
    }
}

/// An uninterpreted operation: an invocation paired with its completion.
#[derive(Debug, Clone, PartialEq)]
pub struct RawOperation {
    /// The line of the invocation, starting at 1. See [`RawHistory::location_unit`].
    pub line: usize,
    /// The process that invoked the operation.
    pub process: u32,
    /// The operation name (Jepsen's `:f`) without the colon, such as `enqueue`.
    pub f: Arc<str>,
    /// The key that the operation accesses, if any. It comes from the event's key field. Alternatively, if every value
    /// is a `[key value]` pair, as with Jepsen's independent keys, the key is split off from the value.
    pub key: Option<Edn>,
    /// The value of the invocation.
    pub argument: Edn,
    /// The value of the completion, or nil if there is none.
    pub result: Edn,
    /// The completion type. `Info` if the operation never completed.
    pub completion: CompletionType,
    /// The invocation time, in nanoseconds.
    pub start_ns: u64,
    /// The completion time in nanoseconds, or [`NEVER_NS`] if the outcome is indeterminate.
    pub end_ns: u64,
    /// The error of a failed operation, if it reports the state of the key.
    pub(crate) state_error: Option<StateError>,
}

impl RawOperation {
    /// Returns the value of an update. If the client chose the value itself, only the completion reports it.
    pub(crate) fn update_value(&self) -> &Edn {
        if self.argument == Edn::Nil {
            &self.result
        } else {
            &self.argument
        }
    }

    /// Records the operation's completion event.
    fn complete(&mut self, kind: EventType, result: Edn, error: Option<Edn>, now_ns: u64) {
        self.result = result;
        (self.completion, self.end_ns, self.state_error) = match kind {
            EventType::Ok => (CompletionType::Ok, now_ns, None),
            EventType::Fail => (CompletionType::Fail, now_ns, error.as_ref().and_then(StateError::parse)),
            EventType::Info | EventType::Invoke => (CompletionType::Info, NEVER_NS, None),
        };
    }

    /// Returns `true` if this is a transaction with a micro-operation of the given name, such as `[[:send 1 7]]`.
    fn has_micro_op(&self, name: &str) -> bool {
        let is_step =
            |step: &Edn| matches!(step, Edn::Vector(parts) if parts.first().and_then(Edn::name) == Some(name));
        matches!(&self.argument, Edn::Vector(steps) if steps.iter().any(is_step))
    }

    /// Returns an error if the operation belongs to a well-known workload that no built-in model supports.
    fn unsupported_workload_error(&self) -> Option<FormatError> {
        let reason = match &*self.f {
            "txn" | "send" | "poll" if self.has_micro_op("send") || self.has_micro_op("poll") => {
                "the kafka workload is not supported: check it with Maelstrom (github.com/jepsen-io/maelstrom)"
            }
            "txn" => "transactions are not supported: check them with Elle (github.com/jepsen-io/elle)",
            "transfer" => {
                "the bank workload is not supported: check it with Elle's command line (github.com/ligurio/elle-cli)"
            }
            _ => return None,
        };
        Some(FormatError::new(self.line, reason))
    }
}

/// The `:type` of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EventType {
    Invoke,
    Ok,
    Fail,
    Info,
}

impl EventType {
    /// Parses `invoke`, `ok`, `fail` or `info`.
    pub(crate) fn parse(text: &str) -> Option<EventType> {
        match text.strip_prefix(':').unwrap_or(text) {
            "invoke" => Some(EventType::Invoke),
            "ok" => Some(EventType::Ok),
            "fail" => Some(EventType::Fail),
            "info" => Some(EventType::Info),
            _ => None,
        }
    }
}

/// The invocation or completion of an operation by a process.
pub(super) struct RawEvent<'a> {
    pub line: usize,
    /// The process. Any value other than `:nemesis` identifies a client.
    pub process: Edn,
    pub kind: EventType,
    pub f: Cow<'a, str>,
    pub key: Option<Edn>,
    /// The value, or `None` if the field is missing, which is distinct from nil.
    pub value: Option<Edn>,
    pub time_ns: Option<u64>,
    /// The name and value of a field that reports a failure, such as `:error :timeout`.
    pub failure: Option<(Cow<'a, str>, Edn)>,
}

impl RawEvent<'_> {
    pub(crate) fn is_nemesis(&self) -> bool {
        self.process.keyword() == Some("nemesis")
    }

    /// Treats a completion whose value is `:timed-out`, possibly after a key, as indeterminate regardless of its type.
    /// Returns an error if a client's `:ok` also reports a failure.
    fn normalize_outcome(self) -> Result<Self, FormatError> {
        let payload = match &self.value {
            Some(Edn::Vector(pair)) if pair.len() == 2 => Some(&pair[1]),
            value => value.as_ref(),
        };
        if self.kind != EventType::Invoke && payload.and_then(Edn::keyword) == Some("timed-out") {
            return Ok(RawEvent {
                kind: EventType::Info,
                value: Some(Edn::Nil),
                ..self
            });
        }
        let failure = self
            .failure
            .as_ref()
            .filter(|_| self.kind == EventType::Ok && !self.is_nemesis());
        match failure.and_then(|(name, value)| find_contradiction(name, value, payload == Some(&Edn::Nil))) {
            Some(reason) => Err(FormatError::new(self.line, reason)),
            None => Ok(self),
        }
    }
}

/// Operations whose completion must have a value.
const QUERY_OPS: [&str; 5] = ["read", "get", "r", "dequeue", "drain"];
/// Operations that no model supports. They must be recognized in a log, so that the history is rejected.
const UNSUPPORTED_OPS: [&str; 2] = ["txn", "transfer"];

/// Pairs invocations with completions.
///
/// Events must arrive in the order in which they happened. They are assigned strictly increasing times, which preserves
/// that order regardless of their timestamps.
#[derive(Default)]
pub(super) struct HistoryBuilder {
    history: RawHistory,
    processes: Interner,
    /// The index of each process's pending operation.
    pending: BTreeMap<u32, usize>,
    /// The updates that have no value yet.
    missing_values: BTreeSet<usize>,
    /// The nemesis action in progress. The next nemesis event with the same name completes it.
    pending_nemesis: Option<Arc<str>>,
    names: Vec<Arc<str>>,
    last_ns: Option<u64>,
}

impl HistoryBuilder {
    /// Creates a builder. See [`RawHistory::is_one_line`].
    pub(crate) fn new(is_one_line: bool) -> HistoryBuilder {
        HistoryBuilder {
            history: RawHistory {
                is_one_line,
                ..RawHistory::default()
            },
            ..HistoryBuilder::default()
        }
    }

    /// Adds the next event.
    pub(crate) fn push(&mut self, event: RawEvent<'_>) -> Result<(), FormatError> {
        let (is_nemesis, unit) = (event.is_nemesis(), self.history.location_unit());
        let RawEvent {
            line,
            process,
            kind,
            f,
            key,
            value,
            time_ns,
            failure,
        } = event.normalize_outcome()?;
        let invalid = |reason: String| Err(FormatError::new(line, reason));
        let after = self.last_ns.map_or(0, |last| last + 1);
        let now_ns = check_time(line, time_ns.map_or(after, |time| time.max(after)))?;
        let f = self.intern(&f);
        if is_nemesis {
            self.push_nemesis(f, &value.unwrap_or_default(), now_ns);
            return Ok(());
        }
        if kind == EventType::Ok && value.is_none() && QUERY_OPS.contains(&&*f) {
            return invalid(format!(
                "the completion of this {f} has no value; use nil for an absent value"
            ));
        }
        self.last_ns = Some(now_ns);
        let process_name = process.clone();
        let process = match process {
            Edn::Integer(number @ 0..0x8000_0000) => number as u32,
            other => self.processes.client(other.to_interned()),
        };
        let open = self.pending.remove(&process);
        let at = open.unwrap_or(self.history.operations.len());
        let value = self.track_value(at, value, open.is_none() && UPDATE_OPS.contains(&&*f));
        let pending = open.map(|at| &mut self.history.operations[at]);
        match (kind, pending) {
            (EventType::Invoke, None) => {
                let (argument, result, completion, start_ns, end_ns, state_error) =
                    (value, Edn::Nil, CompletionType::Info, now_ns, NEVER_NS, None);
                self.pending.insert(process, at);
                let operation = RawOperation {
                    line,
                    process,
                    f,
                    key,
                    argument,
                    result,
                    completion,
                    start_ns,
                    end_ns,
                    state_error,
                };
                self.history.operations.push(operation);
            }
            (EventType::Invoke, Some(open)) => {
                return invalid(format!(
                    "process {} invokes an operation while its operation at {unit} {} is still pending",
                    process_name.to_edn_string(),
                    open.line
                ));
            }
            (_, None) => {
                return invalid(format!(
                    "process {} completes an operation that it did not invoke; part of the history is missing",
                    process_name.to_edn_string()
                ));
            }
            (_, Some(open)) if open.f != f => {
                return invalid(format!(
                    "process {} completes :{f}, but invoked :{} at {unit} {}",
                    process_name.to_edn_string(),
                    open.f,
                    open.line
                ));
            }
            (_, Some(open)) if key.is_some() && open.key != key => {
                return invalid(format!(
                    "process {} completes an operation whose key differs from that of its invocation at {unit} {}",
                    process_name.to_edn_string(),
                    open.line
                ));
            }
            (_, Some(open)) => open.complete(kind, value, failure.map(|(_, error)| error), now_ns),
        }
        Ok(())
    }

    /// Returns `value`, or nil if it is missing, and tracks whether the operation at index `at` still needs a value. If
    /// `value` is missing and `is_required` is set, a later event must supply the value.
    fn track_value(&mut self, at: usize, value: Option<Edn>, is_required: bool) -> Edn {
        if value.is_some() {
            self.missing_values.remove(&at);
        } else if is_required {
            self.missing_values.insert(at);
        }
        value.unwrap_or_default()
    }

    /// Returns `true` if `f` is a well-known operation name or has occurred in an earlier event.
    pub(crate) fn is_known_op(&self, f: &str) -> bool {
        QUERY_OPS.contains(&f)
            || UPDATE_OPS.contains(&f)
            || UNSUPPORTED_OPS.contains(&f)
            || self.names.iter().any(|known| **known == *f)
    }

    /// Returns the history. Operations that are still pending are indeterminate.
    pub(crate) fn finish(mut self) -> Result<RawHistory, FormatError> {
        if let Some(error) = self
            .history
            .operations
            .iter()
            .find_map(RawOperation::unsupported_workload_error)
        {
            return Err(error);
        }
        if let Some(at) = self.missing_values.iter().next() {
            let RawOperation { line, f, .. } = &self.history.operations[*at];
            return Err(FormatError::new(
                *line,
                format!("this {f} has no value in either its invocation or its completion"),
            ));
        }
        self.history.processes = self.processes.into_table().clients;
        let unit = self.history.location_unit();
        separate_keys(&mut self.history.operations, unit)?;
        if self
            .names
            .iter()
            .any(|name| ALIASES.iter().any(|(alias, _)| **name == **alias))
        {
            let is_sum = |inc: &RawOperation| {
                inc.f.starts_with("inc") && inc.argument == Edn::Nil && matches!(inc.result, Edn::Integer(_))
            };
            self.history.returns_totals = self.history.operations.iter().any(is_sum);
            self.history.operations.iter_mut().for_each(canonicalize);
        }
        for RawOperation {
            line,
            f,
            argument,
            result,
            completion,
            ..
        } in &self.history.operations
        {
            if let Some(reason) = find_mismatch(f, argument, result, *completion) {
                return Err(FormatError::new(*line, reason));
            }
        }
        Ok(self.history)
    }

    /// Interns an operation name.
    fn intern(&mut self, f: &str) -> Arc<str> {
        if let Some(known) = self.names.iter().find(|known| ***known == *f) {
            return known.clone();
        }
        self.names.push(f.into());
        self.names[self.names.len() - 1].clone()
    }

    /// Records a nemesis event. A second event with the same name completes the action.
    fn push_nemesis(&mut self, f: Arc<str>, value: &Edn, at_ns: u64) {
        if self.pending_nemesis.take().is_some_and(|pending| pending == f) {
            return;
        }
        let name = match value {
            Edn::Nil => f.to_string(),
            value if value.is_collection() => f.to_string(),
            value => format!("{f} {}", value.to_edn_string()),
        };
        self.pending_nemesis = Some(f);
        self.history.nemesis_events.push(NemesisEvent { at_ns, name });
    }
}

/// Aliases of operation names, each with its canonical name.
const ALIASES: [(&str, &str); 7] = [
    ("lock", "acquire"),
    ("unlock", "release"),
    ("broadcast", "add"),
    ("inc", "add"),
    ("increment", "add"),
    ("dec", "add"),
    ("decrement", "add"),
];

/// Replaces an alias with its canonical name. `inc` adds its argument (1 by default) and `dec` subtracts it.
fn canonicalize(operation: &mut RawOperation) {
    let Some((alias, name)) = ALIASES.iter().find(|(alias, _)| *operation.f == **alias) else {
        return;
    };
    if *name == "add" && *alias != "broadcast" {
        let sign = if alias.starts_with("dec") { -1 } else { 1 };
        let amount = match &operation.argument {
            Edn::Nil => Edn::Integer(sign),
            Edn::Integer(amount) => Edn::Integer(amount.saturating_mul(sign)),
            other => other.clone(),
        };
        // Keep a result that echoes the argument in sync with it.
        if operation.result == operation.argument && operation.argument != Edn::Nil {
            operation.result = amount.clone();
        }
        operation.argument = amount;
    }
    operation.f = Arc::from(*name);
}

/// Splits the keys off the values if every operation has one. For example, `[7 nil]` is a read of key 7.
///
/// The value of a cas is always a pair, so it has a key only if its second element is also a pair.
fn separate_keys(operations: &mut [RawOperation], unit: &str) -> Result<(), FormatError> {
    // Detect keys that are themselves vectors: `[[:row 3] nil]` is a query of the key `[:row 3]`.
    let has_vector_key = |operation: &RawOperation| {
        let is_open =
            matches!(&operation.argument, Edn::Vector(pair) if matches!(pair[..], [Edn::Vector(_), Edn::Nil]));
        is_open && (QUERY_OPS.contains(&&*operation.f) || ["acquire", "lock"].contains(&&*operation.f))
    };
    let has_vectors = operations.iter().any(has_vector_key);
    let is_key = |value: &Edn| match value {
        Edn::Vector(_) => has_vectors,
        value => !value.is_collection() && *value != Edn::Nil,
    };
    let keyed = |operation: &RawOperation| match &operation.argument {
        Edn::Vector(pair) if pair.len() == 2 && is_key(&pair[0]) && operation.key.is_none() => {
            !matches!(&*operation.f, "cas" | "compare-and-set") || matches!(pair[1], Edn::Vector(_))
        }
        _ => false,
    };
    if let Some(unkeyed) = operations.iter().find(|operation| !keyed(operation)) {
        // A query of the form `[key nil]` occurs only in histories with keys.
        let is_keyed_query = |operation: &&RawOperation| {
            let is_open = matches!(&operation.argument, Edn::Vector(pair) if pair.last() == Some(&Edn::Nil));
            is_open && keyed(operation) && QUERY_OPS.contains(&&*operation.f)
        };
        let Some(other) = operations.iter().find(is_keyed_query) else {
            return Ok(());
        };
        let reason = format!(
            "this {} has no key, but the {} at {unit} {} has one: {}; give every operation a key, or remove \
             those without one",
            unkeyed.f,
            other.f,
            other.line,
            other.argument.to_edn_string()
        );
        return Err(FormatError::new(unkeyed.line, reason));
    }
    for operation in operations {
        let Edn::Vector(argument) = std::mem::take(&mut operation.argument) else {
            continue;
        };
        let mut argument = argument.into_iter();
        operation.key = argument.next();
        operation.argument = argument.next().unwrap_or_default();
        match &mut operation.result {
            Edn::Vector(pair) if pair.len() == 2 && Some(&pair[0]) == operation.key.as_ref() => {
                operation.result = pair.swap_remove(1);
            }
            // Other completions may hold an error, such as `[:timeout "n1"]`.
            Edn::Vector(pair)
                if pair.len() == 2
                    && is_key(&pair[0])
                    && (operation.completion == CompletionType::Ok
                        || matches!(pair[0], Edn::Integer(_)) && pair[1] == operation.argument) =>
            {
                let (line, key) = (operation.line, pair[0].to_edn_string());
                return Err(FormatError::new(
                    line,
                    format!("the operation invoked here has a different key, {key}, in its completion"),
                ));
            }
            _ => {}
        }
    }
    Ok(())
}
