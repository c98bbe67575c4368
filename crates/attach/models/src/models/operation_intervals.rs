//! Times, clients and values: the input shared by all specialized checkers, for both typed histories and files.

use crate::history::formats::{Edn, RawHistory, RawOperation};
use schism_checks::format_seconds;
use schism_checks::history::columnar::{CompletionType, MAX_TIME};
use schism_checks::linearizability::sequential_model::Invocation;
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The client and the times of one operation.
pub(super) struct OperationSpan {
    pub client: u32,
    pub is_ok: bool,
    pub start: ScenarioTime,
    /// The completion time, or [`ScenarioTime::NEVER`] if the outcome is indeterminate.
    pub end: ScenarioTime,
    /// The line in the file, starting at 1, or 0 if the history is not from a file.
    line: usize,
}

/// The operations on one object, in order of invocation, without their requests and responses.
pub(super) struct OperationTimeline<'a> {
    pub spans: Vec<OperationSpan>,
    /// The source history, which holds the client names.
    source: Option<&'a RawHistory>,
}

impl<'a> OperationTimeline<'a> {
    /// Creates the timeline of a typed history, which has no line numbers. An operation without a response never ends.
    pub(crate) fn new<Op, Ret>(history: &[Invocation<Op, Ret>]) -> OperationTimeline<'a> {
        let span = |call: &Invocation<Op, Ret>| {
            let is_ok = call.ret.is_some();
            let start = call.start.min(MAX_TIME);
            let end = if is_ok {
                call.end.clamp(start, MAX_TIME)
            } else {
                ScenarioTime::NEVER
            };
            OperationSpan {
                client: call.client,
                is_ok,
                start,
                end,
                line: 0,
            }
        };

        OperationTimeline {
            spans: history.iter().map(span).collect(),
            source: None,
        }
    }

    pub(crate) fn from_events(operations: &[&RawOperation], source: &'a RawHistory) -> OperationTimeline<'a> {
        let span = |operation: &&RawOperation| OperationSpan {
            client: operation.process,
            is_ok: operation.completion == CompletionType::Ok,
            start: operation.start,
            end: operation.end,
            line: operation.line,
        };
        OperationTimeline {
            spans: operations.iter().map(span).collect(),
            source: Some(source),
        }
    }

    /// Describes an operation as `client 3 (line 12)`, or as `client 3 (at 1.207 s)` if the history is not from a file.
    pub(crate) fn describe(&self, at: usize) -> String {
        let client = self.spans[at].client;
        match self.source.and_then(|source| source.processes.get(&client)) {
            Some(name) => format!("client {name} ({})", self.location(at)),
            None => format!("client {client} ({})", self.location(at)),
        }
    }

    /// Returns an operation's location: its line (`line 12`) or its invocation time (`at 1.207 s`).
    pub(crate) fn location(&self, at: usize) -> String {
        match (self.source, &self.spans[at]) {
            (Some(source), OperationSpan { line: line @ 1.., .. }) => format!("{} {line}", source.location_unit()),
            (_, span) => format!("at {}", format_seconds(span.start)),
        }
    }

    pub(crate) fn is_ok(&self, at: usize) -> bool {
        self.spans[at].is_ok
    }

    /// Returns the earliest instant at which an operation may take effect.
    ///
    /// An invocation at `t` nanoseconds maps to instant `2t`, and a completion to `2t + 1`. Two operations are
    /// therefore concurrent if one completes in the same nanosecond in which the other is invoked.
    pub(crate) fn start(&self, at: usize) -> u64 {
        2 * self.spans[at].start.as_nanos()
    }

    /// Returns the latest instant at which an operation may take effect, or [`u64::MAX`] if it is indeterminate.
    pub(crate) fn end(&self, at: usize) -> u64 {
        let span = &self.spans[at];
        if span.is_ok && span.end != ScenarioTime::NEVER {
            2 * span.end.as_nanos() + 1
        } else {
            u64::MAX
        }
    }
}

/// Assigns IDs to values in order of first appearance, starting at 0.
#[derive(Default)]
pub(super) struct ValueInterner {
    numbers: BTreeMap<Rc<str>, u32>,
    pub names: Vec<Rc<str>>,
}

impl ValueInterner {
    /// Returns the ID of a value from a file.
    pub(crate) fn intern_edn(&mut self, value: &Edn) -> u32 {
        self.intern(value.to_edn_string())
    }

    /// Returns the ID of a value from a typed history.
    pub(crate) fn intern_u64(&mut self, value: u64) -> u32 {
        self.intern(value.to_string())
    }

    /// Returns the ID of the value with the given name.
    pub(crate) fn intern(&mut self, name: String) -> u32 {
        if let Some(number) = self.numbers.get(name.as_str()) {
            return *number;
        }

        let number = self.names.len() as u32;
        let name: Rc<str> = name.into();
        self.names.push(name.clone());
        self.numbers.insert(name, number);
        number
    }

    /// Returns a new ID with the same name as `number`, for another occurrence of that value.
    pub(crate) fn add_occurrence(&mut self, number: u32) -> u32 {
        self.names.push(self.names[number as usize].clone());
        self.names.len() as u32 - 1
    }

    pub(crate) fn name(&self, number: u32) -> &str {
        &self.names[number as usize]
    }
}
