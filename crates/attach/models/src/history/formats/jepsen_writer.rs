//! Writer for Jepsen's EDN format. The `event_parser` module reads it.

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
/// indeterminate outcome, a client continues as a new process.
pub fn write(columns: &ColumnarHistory) -> String {
    const ESTIMATED_BYTES_PER_OPERATION: usize = 160;

    let events = sorted_events((0..columns.len()).map(|row| columns.starts[row]..columns.ends[row]));
    // An operation that never ends gets its completion at the time of the last other event.
    let last_time = events
        .iter()
        .rfind(|event| event.time != ScenarioTime::NEVER)
        .map_or(ScenarioTime::ZERO, |event| event.time);

    let mut processes = ProcessPool::new(columns);
    let mut process_of = vec![0; columns.len()];
    let mut text = String::with_capacity(ESTIMATED_BYTES_PER_OPERATION * columns.len());
    let mut nemesis_events = columns.nemesis_events.iter().peekable();
    for (index, event) in events.into_iter().enumerate() {
        while let Some(nemesis_event) = nemesis_events.next_if(|next| next.at <= event.time) {
            text.push_str(&format_nemesis_event(nemesis_event));
        }

        let row = columns.row(event.row);
        match event.phase {
            Phase::Invocation => process_of[event.row] = processes.acquire(row.client),
            // The process of an indeterminate operation is never reused.
            Phase::Completion if row.completion == CompletionType::Info => {}
            Phase::Completion => processes.release(row.client, process_of[event.row]),
        }

        let kind = event_type(&row, event.phase);
        let CallFields { f, value, extra } = call_fields(&columns.interned, &row, event.phase);
        let key = format_id(&columns.interned.keys, row.key, format_interned);
        let process = format_id(&columns.interned.clients, process_of[event.row], format_interned);
        let nanos = event.time.min(last_time).as_nanos();
        let _ = writeln!(
            text,
            "{{:type :{kind}, :f :{f}, :value [{key} {value}], :process {process}, :time {nanos}, \
             :index {index}{extra}}}"
        );
    }
    text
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
        InternedValue::Text(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
        InternedValue::Other(spelling) => spelling.clone(),
    }
}

/// Formats a nemesis action, which Jepsen logs twice: at its start and at its end.
fn format_nemesis_event(event: &NemesisEvent) -> String {
    let nanos = event.at.as_nanos();
    let (f, value) = event.name.split_once(' ').unwrap_or((&event.name, "nil"));
    format!("{{:type :info, :f :{f}, :value {value}, :process :nemesis, :time {nanos}}}\n").repeat(2)
}

/// The idle Jepsen processes of each client. A process runs one operation at a time and is retired after an
/// indeterminate outcome.
pub(super) struct ProcessPool {
    next: u32,
    free: BTreeMap<u32, Vec<u32>>,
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
        ProcessPool::after(numbers)
    }

    /// Creates a pool whose new processes have higher numbers than all `clients`.
    pub(super) fn after(clients: impl Iterator<Item = u32>) -> ProcessPool {
        ProcessPool {
            next: clients.max().map_or(0, |max| max + 1),
            free: BTreeMap::new(),
        }
    }

    pub(super) fn acquire(&mut self, client: u32) -> u32 {
        // A client's first process has the client's own number.
        let free = self.free.entry(client).or_insert_with(|| vec![client]);
        if let Some(process) = free.pop() {
            return process;
        }

        let process = self.next;
        self.next += 1;
        process
    }

    pub(super) fn release(&mut self, client: u32, process: u32) {
        self.free.entry(client).or_default().push(process);
    }
}
