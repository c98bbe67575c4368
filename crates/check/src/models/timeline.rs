//! The input that all fast checkers share, whether a history is typed or comes from a file: times, clients and values.

use crate::history::columns::{Ending, LATEST_NS, NEVER_NS};
use crate::history::formats::{Edn, RawHistory, RawOperation};
use crate::linearizability::model::Invocation;
use crate::seconds;
use std::collections::BTreeMap;

/// The client and the times of one operation.
pub(super) struct Span {
    pub client: u32,
    pub is_ok: bool,
    pub start_ns: u64,
    /// [`NEVER_NS`] if the outcome is unknown.
    pub end_ns: u64,
    /// The line in the file, from 1; 0 if there is no file.
    line: usize,
}

/// The operations on one object, in order of invocation, without their requests and responses.
pub(super) struct Timeline<'a> {
    pub spans: Vec<Span>,
    /// The events that it was made from, which have the names of the clients.
    source: Option<&'a RawHistory>,
}

impl<'a> Timeline<'a> {
    pub(crate) fn new<Op, Ret>(history: &[Invocation<Op, Ret>]) -> Timeline<'a> {
        let span = |call: &Invocation<Op, Ret>| {
            let (is_ok, start_ns) = (call.ret.is_some(), call.start_ns.min(LATEST_NS));
            let end_ns = if is_ok { call.end_ns.clamp(start_ns, LATEST_NS) } else { NEVER_NS };
            Span { client: call.client, is_ok, start_ns, end_ns, line: 0 }
        };
        Timeline { spans: history.iter().map(span).collect(), source: None }
    }

    pub(crate) fn from_events(operations: &[&RawOperation], source: &'a RawHistory) -> Timeline<'a> {
        let span = |&&RawOperation { line, process, ending, start_ns, end_ns, .. }: &&RawOperation| Span {
            client: process,
            is_ok: ending == Ending::Ok,
            start_ns,
            end_ns,
            line,
        };
        Timeline { spans: operations.iter().map(span).collect(), source: Some(source) }
    }

    /// `client 3 (line 12)`, or `client 3 (at 1.207 s)` if the history does not come from a file.
    pub(crate) fn who(&self, at: usize) -> String {
        let client = self.spans[at].client;
        match self.source.and_then(|source| source.processes.get(&client)) {
            Some(name) => format!("client {name} ({})", self.place(at)),
            None => format!("client {client} ({})", self.place(at)),
        }
    }

    /// `line 12`, or the time of the invocation: `at 1.207 s`.
    pub(crate) fn place(&self, at: usize) -> String {
        match (self.source, &self.spans[at]) {
            (Some(source), Span { line: line @ 1.., .. }) => format!("{} {line}", source.unit()),
            (_, span) => format!("at {}", seconds(span.start_ns)),
        }
    }

    /// The client and the time of its response: `client 3 at 1.209 s`.
    pub(crate) fn answered(&self, at: usize) -> String {
        format!("client {} at {}", self.spans[at].client, seconds(self.spans[at].end_ns))
    }

    pub(crate) fn is_ok(&self, at: usize) -> bool {
        self.spans[at].is_ok
    }

    /// The earliest instant at which an operation may take effect. Operations that only touch are concurrent: instants are
    /// twice as fine as nanoseconds, and completions come last.
    pub(crate) fn begin(&self, at: usize) -> u64 {
        2 * self.spans[at].start_ns
    }

    /// The latest instant at which it may take effect; [`u64::MAX`] if its outcome is unknown.
    pub(crate) fn end(&self, at: usize) -> u64 {
        let span = &self.spans[at];
        if span.is_ok && span.end_ns != NEVER_NS { 2 * span.end_ns + 1 } else { u64::MAX }
    }
}

/// Numbers values from 0, in order of first appearance.
#[derive(Default)]
pub(super) struct Values {
    numbers: BTreeMap<String, u32>,
    pub names: Vec<String>,
}

impl Values {
    /// The number of a value from a file.
    pub(crate) fn number(&mut self, value: &Edn) -> u32 {
        self.intern(value.spelt())
    }

    /// The number of a value from a typed history.
    pub(crate) fn typed(&mut self, value: u64) -> u32 {
        self.intern(value.to_string())
    }

    fn intern(&mut self, name: String) -> u32 {
        *self.numbers.entry(name).or_insert_with_key(|name| {
            self.names.push(name.clone());
            self.names.len() as u32 - 1
        })
    }

    pub(crate) fn name(&self, number: u32) -> &str {
        &self.names[number as usize]
    }
}
