//! Writer for Jepsen's EDN format. The `event_parser` module reads it.

use super::edn_parser::{format_name, format_string};
use super::format_id;
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{
    CompletionType, InternTable, InternedValue, NemesisEvent, OperationRow, RegisterCall,
};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::ops::Range;
use tiny_sort::stable::sort;

/// Formats a history as Jepsen events with independent keys.
///
/// Some operations have no Jepsen equivalent. A delete becomes a write of nil. A cas that found an unexpected value
/// becomes a read of that value, because Jepsen's `:fail` cannot report the value. The arguments of such a cas are kept
/// under `:cas`. If it did not report the value, it fails with Maelstrom's `:precondition-failed`. After an
/// indeterminate outcome, a client continues as a new process. Jepsen skips a process that is not an integer, so a
/// client with a name gets a number, and keeps its name under `:client`.
pub fn write(columns: &ColumnarHistory) -> String {
    let mut processes = ProcessPool::new(columns);
    let mut process_of = vec![0; columns.len()];
    let mut output = EventWriter::default();
    let mut nemesis_events = columns.nemesis_events.iter().peekable();
    for event in sorted_events((0..columns.len()).map(|row| columns.starts[row]..columns.ends[row])) {
        while let Some(nemesis_event) = nemesis_events.next_if(|next| next.at <= event.time) {
            output.push_nemesis_action(nemesis_event);
        }

        let row = columns.row(event.row);
        match event.phase {
            Phase::Invocation => process_of[event.row] = processes.acquire(row.client),
            // The process of an indeterminate operation is never reused.
            Phase::Completion if row.completion == CompletionType::Info => {}
            Phase::Completion => processes.release(row.client, process_of[event.row]),
        }

        let kind = event_type(&row, event.phase);
        let CallFields { f, value, mut extra } = call_fields(&columns.interned, &row, event.phase);
        let key = format_id(&columns.interned.keys, row.key, format_interned);
        let process = process_of[event.row];
        if let Some(name) = columns.interned.clients.get(&row.client) {
            extra += &format!(", :client {}", format_interned(name));
        }
        let fields = format!(":type :{kind}, :f :{f}, :value [{key} {value}], :process {process}");
        output.push(&fields, event.time, &extra);
    }

    for nemesis_event in nemesis_events {
        output.push_nemesis_action(nemesis_event);
    }
    output.text
}

/// Writes events with the consecutive indices and the ordered times that `jepsen.history` expects of all of them.
#[derive(Default)]
struct EventWriter {
    text: String,
    next_index: usize,
    last_time: ScenarioTime,
}

impl EventWriter {
    /// Writes an event. Each of its `extra` fields is preceded by a comma.
    fn push(&mut self, fields: &str, time: ScenarioTime, extra: &str) {
        // An operation that never ends gets its completion at the time of the last other event.
        if time != ScenarioTime::NEVER {
            self.last_time = self.last_time.max(time);
        }

        let nanos = self.last_time.as_nanos();
        let index = self.next_index;
        let _ = writeln!(self.text, "{{{fields}, :time {nanos}, :index {index}{extra}}}");
        self.next_index += 1;
    }

    /// Writes a nemesis action, which Jepsen logs twice: at its start and at its end.
    fn push_nemesis_action(&mut self, action: &NemesisEvent) {
        let f = format_name(&action.name);
        let value = action.argument.as_deref().unwrap_or("nil");
        let fields = format!(":type :info, :f {f}, :value {value}, :process :nemesis");
        self.push(&fields, action.at, "");
        self.push(&fields, action.at, "");
    }
}

/// The invocation or the completion of the operation in a row.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Event {
    pub time: ScenarioTime,
    pub phase: Phase,
    pub row: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Invocation,
    Completion,
}

/// Returns the events of operations that take place in `intervals`. Invocations precede completions at equal times, and indeterminate completions go last.
pub(super) fn sorted_events(intervals: impl ExactSizeIterator<Item = Range<ScenarioTime>>) -> Vec<Event> {
    let mut events = Vec::with_capacity(2 * intervals.len());
    for (row, interval) in intervals.enumerate() {
        for (phase, time) in [(Phase::Invocation, interval.start), (Phase::Completion, interval.end)] {
            events.push(Event { time, phase, row });
        }
    }
    sort(&mut events);
    events
}

fn event_type(row: &OperationRow, phase: Phase) -> &'static str {
    if phase == Phase::Invocation {
        return "invoke";
    }

    match row.completion {
        CompletionType::Ok if matches!(row.call, RegisterCall::CasMismatch { found: None, .. }) => "fail",
        CompletionType::Ok => "ok",
        CompletionType::Fail => "fail",
        CompletionType::Info => "info",
    }
}

/// The formatted fields of an event that depend on its call.
struct CallFields {
    f: &'static str,
    value: String,
    /// Any further fields, each preceded by a comma.
    extra: String,
}

/// Returns the Jepsen fields of a call. A delete becomes a write of nil, and a call that changed nothing but reported
/// the current value becomes a read of that value.
fn call_fields(interned: &InternTable, row: &OperationRow, phase: Phase) -> CallFields {
    let to_edn = |value: Option<u64>| match value {
        None => "nil".to_owned(),
        Some(value) => format_id(&interned.values, value, format_interned),
    };
    let cas_arguments = |expected, new| format!("[{} {}]", to_edn(expected), to_edn(Some(new)));
    let has_result = phase == Phase::Completion && row.completion == CompletionType::Ok;
    let fields = |f, value| CallFields {
        f,
        value,
        extra: String::new(),
    };
    let read = |found: Option<u64>| fields("read", to_edn(if has_result { found } else { None }));

    match row.call {
        RegisterCall::Get(found) => read(found),
        RegisterCall::Put(new) => fields("write", to_edn(Some(new))),
        RegisterCall::Append(new) => fields("append", to_edn(Some(new))),
        RegisterCall::Delete | RegisterCall::DeleteWithResult { found: true } => fields("write", to_edn(None)),
        RegisterCall::DeleteWithResult { found: false } => read(None),
        RegisterCall::CasMismatch {
            expected,
            new,
            found: Some(found),
        } => CallFields {
            extra: format!(", :cas {}", cas_arguments(expected, new)),
            ..read(found)
        },
        RegisterCall::CasMismatch {
            expected,
            new,
            found: None,
        } if has_result => CallFields {
            extra: ", :error :precondition-failed".to_owned(),
            ..fields("cas", cas_arguments(expected, new))
        },
        RegisterCall::Cas { expected, new } | RegisterCall::CasMismatch { expected, new, .. } => {
            fields("cas", cas_arguments(expected, new))
        }
    }
}

fn format_interned(interned: &InternedValue) -> String {
    match interned {
        InternedValue::Text(text) => format_string(text),
        InternedValue::Other(spelling) => spelling.clone(),
    }
}

/// The idle Jepsen processes of each client. A process runs one operation at a time and is retired after an
/// indeterminate outcome.
pub(super) struct ProcessPool {
    next: u64,
    free: BTreeMap<u32, Vec<u64>>,
}

impl ProcessPool {
    /// Creates a pool whose new processes have higher numbers than all clients of `columns`.
    fn new(columns: &ColumnarHistory) -> ProcessPool {
        let client_names = &columns.interned.clients;
        let numbers = columns
            .clients
            .iter()
            .copied()
            .filter(|client| !client_names.contains_key(client));

        // A client with a name has no number of its own.
        let free = client_names.keys().map(|client| (*client, Vec::new())).collect();
        ProcessPool {
            free,
            ..ProcessPool::after(numbers)
        }
    }

    /// Creates a pool whose new processes have higher numbers than all `clients`.
    pub(super) fn after(clients: impl Iterator<Item = u32>) -> ProcessPool {
        ProcessPool {
            next: clients.max().map_or(0, |max| u64::from(max) + 1),
            free: BTreeMap::new(),
        }
    }

    pub(super) fn acquire(&mut self, client: u32) -> u64 {
        // A client's first process has the client's own number.
        let free = self.free.entry(client).or_insert_with(|| vec![client.into()]);
        if let Some(process) = free.pop() {
            return process;
        }

        let process = self.next;
        self.next += 1;
        process
    }

    pub(super) fn release(&mut self, client: u32, process: u64) {
        self.free.entry(client).or_default().push(process);
    }
}
