//! Model-independent histories, whose operations have EDN arguments and results.
//!
//! All event-based formats share this layer, which pairs invocations with completions. Other modules interpret the
//! operations; for example, `register_conversion` converts them to register operations.

use super::completion_check::{UPDATE_OPS, check_completion};
use super::edn_parser::Edn;
use super::outcome_fields::{StateError, check_no_failure};
use super::process_roles::is_nemesis;
use super::{FormatError, Interner, check_time};
use schism_checks::history::columnar::{CompletionType, InternedValue, NemesisEvent};
use schism_trace::time::ScenarioTime;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// A parsed history whose operations have not been interpreted by a model.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RawHistory {
    /// The client operations, in order of invocation.
    pub operations: Vec<RawOperation>,
    /// The nemesis actions.
    pub nemesis_events: Vec<NemesisEvent>,
    /// The time of the last event of the nemesis, which may be the completion of an action.
    pub last_nemesis_time: ScenarioTime,
    /// Whether any event has no time. The times of operations then give their order, but no durations.
    pub lacks_times: bool,
    /// The names of processes that are not numbers below 2^31, by process ID.
    pub processes: BTreeMap<u32, InternedValue>,
    /// Whether an `inc` without an amount returned a number. Such a number is the counter's new total.
    pub returns_totals: bool,
    /// Whether any operation [is marked as final](RawOperation::is_final).
    pub marks_final_reads: bool,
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
    if is_one_line {
        FormatError::new(1, format!("event {}: {}", error.line, error.reason))
    } else {
        error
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
    /// The invocation time.
    pub start: ScenarioTime,
    /// The completion time, or [`ScenarioTime::NEVER`] if the outcome is indeterminate.
    pub end: ScenarioTime,
    /// Whether the invocation has `:final? true`, with which Maelstrom marks the reads after the quiet period.
    pub is_final: bool,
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
    fn complete(&mut self, event: RawEvent<'_>, now: ScenarioTime) {
        self.result = event.value.unwrap_or_default();
        match event.kind {
            EventType::Ok => {
                self.completion = CompletionType::Ok;
                self.end = now;
            }
            EventType::Fail => {
                self.completion = CompletionType::Fail;
                self.end = now;
                self.state_error = event.failure.and_then(|(_, error)| StateError::parse(&error));
            }
            // A pending operation is already indeterminate.
            EventType::Info | EventType::Invoke => {}
        }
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

    /// Returns `true` if `word` is the name of an event type.
    pub(crate) fn is_name(word: &[u8]) -> bool {
        std::str::from_utf8(word).ok().and_then(EventType::parse).is_some()
    }
}

/// The invocation or completion of an operation by a process.
pub(super) struct RawEvent<'a> {
    pub line: usize,
    /// The process, which is `:nemesis` for all that are not clients.
    pub process: Edn,
    pub kind: EventType,
    pub f: Cow<'a, str>,
    pub key: Option<Edn>,
    /// The value, or `None` if the field is missing, which is distinct from nil.
    pub value: Option<Edn>,
    pub time: Option<ScenarioTime>,
    pub is_final: bool,
    /// The name and value of a field that reports a failure, such as `:error :timeout`.
    pub failure: Option<(Cow<'a, str>, Edn)>,
}

impl RawEvent<'_> {
    pub(crate) fn is_nemesis(&self) -> bool {
        is_nemesis(&self.process)
    }

    /// Creates an error that names the process, followed by `problem`.
    fn process_error(&self, problem: &str) -> FormatError {
        FormatError::new(self.line, format!("process {} {problem}", self.process.to_edn_string()))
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

        let is_acknowledgement = self.kind == EventType::Ok && !self.is_nemesis();
        if is_acknowledgement
            && let Some((name, value)) = &self.failure
            && let Err(failure) = check_no_failure(name, value)
        {
            // An error such as "key not found" is consistent with a result of nil.
            let explains_nil = payload == Some(&Edn::Nil) && failure.is_missing_key();
            if !explains_nil {
                return Err(FormatError::new(self.line, failure));
            }
        }
        Ok(self)
    }
}

/// Operations whose completion must have a value.
pub(super) const QUERY_OPS: [&str; 5] = ["read", "get", "r", "dequeue", "drain"];
/// Operations that no model supports. They must be recognized in a log, so that the history is rejected.
const UNSUPPORTED_OPS: [&str; 2] = ["txn", "transfer"];

/// Operations that need no value.
const VALUELESS_OPS: [&str; 5] = ["delete", "del", "remove", "acquire", "release"];

/// Returns `true` if `f` is an operation of a model, even of one that is not supported.
pub(super) fn is_model_operation(f: &str) -> bool {
    let names: [&[&str]; 4] = [&QUERY_OPS, &UPDATE_OPS, &VALUELESS_OPS, &UNSUPPORTED_OPS];
    names.iter().any(|names| names.contains(&f)) || ALIASES.iter().any(|(alias, _)| *alias == f)
}

/// Returns `true` if a nemesis may also call an action `f`, as when it adds or removes a node.
pub(super) fn may_be_nemesis_action(f: &str) -> bool {
    f == "add" || VALUELESS_OPS.contains(&f) || !is_model_operation(f)
}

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
    names: BTreeSet<Arc<str>>,
    last_time: Option<ScenarioTime>,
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
        let event = event.normalize_outcome()?;
        let now = check_time(event.line, self.next_time(event.time))?;

        self.history.lacks_times |= event.time.is_none();

        let f = self.intern(&event.f);
        if event.is_nemesis() {
            self.push_nemesis(f, &event.value.unwrap_or_default(), now);
            return Ok(());
        }

        if event.kind == EventType::Ok && event.value.is_none() && QUERY_OPS.contains(&&*f) {
            let reason = format!("the completion of this {f} has no value; use nil for an absent value");
            return Err(FormatError::new(event.line, reason));
        }

        self.last_time = Some(now);
        let process = self.process_id(&event.process);
        match event.kind {
            EventType::Invoke => self.push_invocation(event, process, f, now),
            _ => self.push_completion(event, process, now),
        }
    }

    /// Returns the time of the next event, which is at least 1 ns later than the last client event, even if its
    /// `reported` time is missing or earlier.
    fn next_time(&self, reported: Option<ScenarioTime>) -> ScenarioTime {
        let earliest = self
            .last_time
            .map_or(ScenarioTime::ZERO, |last| last + Duration::from_nanos(1));
        reported.unwrap_or(earliest).max(earliest)
    }

    fn process_id(&mut self, process: &Edn) -> u32 {
        match process {
            // A small number is its own ID.
            &Edn::Integer(number @ 0..) if number < i64::from(super::FIRST_NAME_ID) => number as u32,
            other => self.processes.client(other.to_interned()),
        }
    }

    /// Starts an operation, which is indeterminate until it completes.
    fn push_invocation(
        &mut self,
        event: RawEvent<'_>,
        process: u32,
        f: Arc<str>,
        now: ScenarioTime,
    ) -> Result<(), FormatError> {
        let index = self.history.operations.len();
        let earlier = self.pending.insert(process, index);
        if let Some(earlier) = earlier {
            let unit = self.history.location_unit();
            let line = self.history.operations[earlier].line;
            let problem = format!("invokes an operation while its operation at {unit} {line} is still pending");
            return Err(event.process_error(&problem));
        }

        // The completion may still supply the value.
        if event.value.is_none() && UPDATE_OPS.contains(&&*f) {
            self.missing_values.insert(index);
        }
        self.history.marks_final_reads |= event.is_final;
        self.history.operations.push(RawOperation {
            line: event.line,
            process,
            f,
            key: event.key,
            argument: event.value.unwrap_or_default(),
            result: Edn::Nil,
            completion: CompletionType::Info,
            start: now,
            end: ScenarioTime::NEVER,
            is_final: event.is_final,
            state_error: None,
        });
        Ok(())
    }

    /// Completes the pending operation of `process`, which must have the name and key of `event`.
    fn push_completion(&mut self, event: RawEvent<'_>, process: u32, now: ScenarioTime) -> Result<(), FormatError> {
        let Some(index) = self.pending.remove(&process) else {
            let problem = "completes an operation that it did not invoke; part of the history is missing";
            return Err(event.process_error(problem));
        };

        let unit = self.history.location_unit();
        let operation = &mut self.history.operations[index];
        let line = operation.line;
        if *operation.f != *event.f {
            let problem = format!("completes :{}, but invoked :{} at {unit} {line}", event.f, operation.f);
            return Err(event.process_error(&problem));
        }
        if event.key.is_some() && operation.key != event.key {
            let problem =
                format!("completes an operation whose key differs from that of its invocation at {unit} {line}");
            return Err(event.process_error(&problem));
        }

        if event.value.is_some() {
            self.missing_values.remove(&index);
        }
        operation.complete(event, now);
        Ok(())
    }

    /// Returns `true` if `f` is a well-known operation name or has occurred in an earlier event.
    pub(crate) fn is_known_op(&self, f: &str) -> bool {
        QUERY_OPS.contains(&f) || UPDATE_OPS.contains(&f) || UNSUPPORTED_OPS.contains(&f) || self.names.contains(f)
    }

    /// Returns the history. Operations that are still pending are indeterminate.
    pub(crate) fn finish(mut self) -> Result<RawHistory, FormatError> {
        for operation in &self.history.operations {
            if let Some(error) = operation.unsupported_workload_error() {
                return Err(error);
            }
        }
        if let Some(index) = self.missing_values.first() {
            let RawOperation { line, f, .. } = &self.history.operations[*index];
            return Err(FormatError::new(
                *line,
                format!("this {f} has no value in either its invocation or its completion"),
            ));
        }

        self.history.processes = self.processes.into_table().clients;
        let unit = self.history.location_unit();
        separate_keys(&mut self.history.operations, unit)?;

        let is_alias = |name: &Arc<str>| ALIASES.iter().any(|(alias, _)| **name == **alias);
        if self.names.iter().any(is_alias) {
            resolve_aliases(&mut self.history);
        }

        discard_placeholders(&mut self.history.operations);
        for operation in &self.history.operations {
            check_completion(
                &operation.f,
                &operation.argument,
                &operation.result,
                operation.completion,
            )
            .map_err(|reason| FormatError::new(operation.line, reason))?;
        }
        Ok(self.history)
    }

    /// Interns an operation name.
    fn intern(&mut self, f: &str) -> Arc<str> {
        if let Some(known) = self.names.get(f) {
            return known.clone();
        }
        let name: Arc<str> = f.into();
        self.names.insert(name.clone());
        name
    }

    /// Records a nemesis event. A second event with the same name completes the action.
    fn push_nemesis(&mut self, f: Arc<str>, value: &Edn, at: ScenarioTime) {
        self.history.last_nemesis_time = self.history.last_nemesis_time.max(at);
        let pending = self.pending_nemesis.take();
        if pending.as_ref() == Some(&f) {
            return;
        }

        let is_single_value = *value != Edn::Nil && !value.is_collection();
        self.history.nemesis_events.push(NemesisEvent {
            at,
            name: f.to_string(),
            argument: is_single_value.then(|| value.to_edn_string()),
        });
        self.pending_nemesis = Some(f);
    }
}

/// Discards the completion values of indeterminate operations. A client that got no response often logs a placeholder such
/// as 0 there. A value is kept only if the invocation has none, because the client may then have chosen it.
fn discard_placeholders(operations: &mut [RawOperation]) {
    let is_write = |operation: &RawOperation| matches!(&*operation.f, "write" | "put" | "w");
    let reports_chosen_value = |write: &RawOperation| {
        write.argument == Edn::Nil
            && write.completion == CompletionType::Ok
            && !matches!(write.result, Edn::Nil | Edn::Bool(_))
    };

    // If the other writes have their values in their invocations, nil is a value too: it deletes the key.
    let mut writes = operations.iter().filter(|operation| is_write(operation));
    let nil_is_value = writes.clone().any(|write| write.argument != Edn::Nil) && !writes.any(reports_chosen_value);

    for operation in operations {
        let has_value = operation.argument != Edn::Nil || (nil_is_value && is_write(operation));
        if operation.completion == CompletionType::Info && has_value {
            operation.result = Edn::Nil;
        }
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

/// Gives all operations their canonical names.
fn resolve_aliases(history: &mut RawHistory) {
    // An `inc` without an amount that returns a number is taken to return the total. Renaming would hide this.
    let returns_total = |inc: &RawOperation| {
        let has_number = inc.completion != CompletionType::Info && matches!(inc.result, Edn::Integer(_));
        inc.f.starts_with("inc") && inc.argument == Edn::Nil && has_number
    };
    history.returns_totals = history.operations.iter().any(returns_total);

    for operation in &mut history.operations {
        canonicalize(operation);
    }
}

/// Replaces an alias with its canonical name. `inc` adds its argument (1 by default) and `dec` subtracts it.
fn canonicalize(operation: &mut RawOperation) {
    let Some((alias, name)) = ALIASES.iter().find(|(alias, _)| *operation.f == **alias) else {
        return;
    };

    // Apart from `broadcast`, the aliases of `add` are increments and decrements.
    let is_inc_or_dec = *name == "add" && *alias != "broadcast";
    if is_inc_or_dec {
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
fn separate_keys(operations: &mut [RawOperation], unit: &str) -> Result<(), FormatError> {
    let syntax = KeySyntax::detect(operations);
    if let Some(unkeyed) = operations.iter().find(|operation| !syntax.is_keyed(operation)) {
        return check_no_keyed_query(operations, unkeyed, syntax, unit);
    }

    for operation in operations {
        syntax.split_key(operation)?;
    }
    Ok(())
}

/// Checks that a history with an `unkeyed` operation has no query of the form `[key nil]`, which occurs only in
/// histories with keys.
fn check_no_keyed_query(
    operations: &[RawOperation],
    unkeyed: &RawOperation,
    syntax: KeySyntax,
    unit: &str,
) -> Result<(), FormatError> {
    let is_keyed_query = |operation: &&RawOperation| {
        let ends_with_nil = matches!(&operation.argument, Edn::Vector(pair) if pair.last() == Some(&Edn::Nil));
        ends_with_nil && syntax.is_keyed(operation) && QUERY_OPS.contains(&&*operation.f)
    };
    let Some(keyed) = operations.iter().find(is_keyed_query) else {
        return Ok(());
    };

    let reason = format!(
        "this {} has no key, but the {} at {unit} {} has one: {}; give every operation a key, or remove those without \
         one",
        unkeyed.f,
        keyed.f,
        keyed.line,
        keyed.argument.abbreviate()
    );
    Err(FormatError::new(unkeyed.line, reason))
}

/// The values that can be the key in a `[key value]` pair of one history.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeySyntax {
    Scalars,
    ScalarsAndVectors,
}

impl KeySyntax {
    fn detect(operations: &[RawOperation]) -> KeySyntax {
        // `[[:row 3] nil]` is a query of the key `[:row 3]`.
        let has_vector_key = |operation: &RawOperation| {
            let is_open =
                matches!(&operation.argument, Edn::Vector(pair) if matches!(pair[..], [Edn::Vector(_), Edn::Nil]));
            is_open && (QUERY_OPS.contains(&&*operation.f) || ["acquire", "lock"].contains(&&*operation.f))
        };

        if operations.iter().any(has_vector_key) {
            KeySyntax::ScalarsAndVectors
        } else {
            KeySyntax::Scalars
        }
    }

    fn is_key(self, value: &Edn) -> bool {
        match value {
            Edn::Vector(_) => self == KeySyntax::ScalarsAndVectors,
            value => !value.is_collection() && *value != Edn::Nil,
        }
    }

    /// Returns `true` if the argument of `operation` is a `[key value]` pair.
    ///
    /// The value of a cas is always a pair, so it has a key only if its second element is also a pair.
    fn is_keyed(self, operation: &RawOperation) -> bool {
        match &operation.argument {
            Edn::Vector(pair) if pair.len() == 2 && self.is_key(&pair[0]) && operation.key.is_none() => {
                !matches!(&*operation.f, "cas" | "compare-and-set") || matches!(pair[1], Edn::Vector(_))
            }
            _ => false,
        }
    }

    /// Moves the key out of the `[key value]` argument of `operation`, and out of its result if that repeats the key.
    fn split_key(self, operation: &mut RawOperation) -> Result<(), FormatError> {
        let Edn::Vector(pair) = std::mem::take(&mut operation.argument) else {
            return Ok(());
        };
        let mut elements = pair.into_iter();
        operation.key = elements.next();
        operation.argument = elements.next().unwrap_or_default();
        self.strip_result_key(operation)
    }

    /// Replaces a `[key value]` result with its value. Returns an error if the key is not that of `operation`.
    fn strip_result_key(self, operation: &mut RawOperation) -> Result<(), FormatError> {
        let Edn::Vector(result) = &mut operation.result else {
            return Ok(());
        };
        let [result_key, result_value] = result.as_mut_slice() else {
            return Ok(());
        };
        if operation.key.as_ref() == Some(&*result_key) {
            operation.result = std::mem::take(result_value);
            return Ok(());
        }

        if operation.completion == CompletionType::Info {
            // The pair is a placeholder or an error.
            operation.result = Edn::Nil;
            return Ok(());
        }

        // A `:fail` may hold an error such as `[:timeout "n1"]`. Its pair counts as a key and a
        // value only if it is an integer followed by the argument.
        let echoes_argument = matches!(result_key, Edn::Integer(_)) && *result_value == operation.argument;
        let may_be_error = operation.completion != CompletionType::Ok && !echoes_argument;
        if may_be_error || !self.is_key(result_key) {
            return Ok(());
        }

        let key = result_key.to_edn_string();
        let reason = format!("the operation invoked here has a different key, {key}, in its completion");
        Err(FormatError::new(operation.line, reason))
    }
}
