//! Writer for Jepsen's EDN format. The `event_parser` module reads it.

use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, InternedValue, NEVER_NS, NemesisEvent, RegisterCall};
use std::collections::BTreeMap;
use std::fmt::Write;

/// Formats a history as Jepsen events with independent keys.
///
/// Some operations have no Jepsen equivalent. A delete becomes a write of nil. A cas that found an unexpected value
/// becomes a read of that value, because Jepsen's `:fail` cannot report the value. The arguments of such a cas are kept
/// under `:cas`. If it did not report the value, it fails with Maelstrom's `:precondition-failed`. After an
/// indeterminate outcome, a client continues as a new process.
pub fn write(columns: &ColumnarHistory) -> String {
    let format_interned = |interned: &InternedValue| match interned {
        InternedValue::Text(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
        InternedValue::Other(spelling) => spelling.clone(),
    };
    let value = |value: Option<u64>| match value {
        None => "nil".to_owned(),
        Some(value) => columns
            .interned
            .values
            .get(&value)
            .map_or(value.to_string(), format_interned),
    };
    // Invocations precede completions at equal times. Indeterminate completions go last.
    let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * columns.len());
    for at in 0..columns.len() {
        events.push((columns.starts[at], false, at));
        events.push((columns.ends[at], true, at));
    }
    events.sort();
    let last_ns = events
        .iter()
        .rev()
        .map(|event| event.0)
        .find(|time| *time != NEVER_NS)
        .unwrap_or(0);
    let client_names = &columns.interned.clients;
    let numbers = columns
        .clients
        .iter()
        .copied()
        .filter(|client| !client_names.contains_key(client));
    let mut processes = ProcessPool {
        next: numbers.max().map_or(0, |max| max + 1),
        ..ProcessPool::default()
    };
    let mut process_of = vec![0; columns.len()];
    let mut text = String::with_capacity(160 * columns.len());
    let mut nemesis_events = columns.nemesis_events.iter().peekable();
    for (index, (time_ns, completes, at)) in events.into_iter().enumerate() {
        while let Some(event) = nemesis_events.next_if(|event| event.at_ns <= time_ns) {
            text.push_str(&format_nemesis_event(event));
        }
        let row = columns.row(at);
        let key = columns
            .interned
            .keys
            .get(&row.key)
            .map_or(row.key.to_string(), format_interned);
        let has_result = completes && row.completion == CompletionType::Ok;
        let (f, value, extra) = match row.call {
            RegisterCall::Get(out) => (
                "read",
                if has_result { value(out) } else { "nil".to_owned() },
                String::new(),
            ),
            RegisterCall::Put(new) => ("write", value(Some(new)), String::new()),
            RegisterCall::Delete | RegisterCall::DeleteWithResult { found: true } => {
                ("write", "nil".to_owned(), String::new())
            }
            RegisterCall::DeleteWithResult { found: false } => ("read", "nil".to_owned(), String::new()),
            RegisterCall::Cas { expected, new } => (
                "cas",
                format!("[{} {}]", value(expected), value(Some(new))),
                String::new(),
            ),
            RegisterCall::CasMismatch {
                expected,
                new,
                found: Some(found),
            } => {
                let arguments = format!(", :cas [{} {}]", value(expected), value(Some(new)));
                (
                    "read",
                    if has_result { value(found) } else { "nil".to_owned() },
                    arguments,
                )
            }
            RegisterCall::CasMismatch {
                expected,
                new,
                found: None,
            } => {
                let error = if has_result {
                    ", :error :precondition-failed"
                } else {
                    ""
                };
                (
                    "cas",
                    format!("[{} {}]", value(expected), value(Some(new))),
                    error.to_owned(),
                )
            }
            RegisterCall::Append(new) => ("append", value(Some(new)), String::new()),
        };
        let kind = match (completes, row.completion) {
            (false, _) => "invoke",
            (true, CompletionType::Ok) if matches!(row.call, RegisterCall::CasMismatch { found: None, .. }) => "fail",
            (true, CompletionType::Ok) => "ok",
            (true, CompletionType::Fail) => "fail",
            (true, CompletionType::Info) => "info",
        };
        if completes {
            processes.release(row.client, process_of[at], row.completion != CompletionType::Info);
        } else {
            process_of[at] = processes.acquire(row.client);
        }
        let _ = writeln!(
            text,
            "{{:type :{kind}, :f :{f}, :value [{key} {value}], :process {}, :time {}, :index {index}{extra}}}",
            client_names
                .get(&process_of[at])
                .map_or(process_of[at].to_string(), format_interned),
            time_ns.min(last_ns),
        );
    }
    text
}

/// Formats a nemesis action, which Jepsen logs twice: at its start and at its end.
fn format_nemesis_event(
    NemesisEvent {
        at_ns,
        name: description,
    }: &NemesisEvent,
) -> String {
    let (f, value) = description.split_once(' ').unwrap_or((description, "nil"));
    format!("{{:type :info, :f :{f}, :value {value}, :process :nemesis, :time {at_ns}}}\n").repeat(2)
}

/// The idle Jepsen processes of each client. A process runs one operation at a time and is retired after an
/// indeterminate outcome.
#[derive(Default)]
struct ProcessPool {
    next: u32,
    free: BTreeMap<u32, Vec<u32>>,
}

impl ProcessPool {
    fn acquire(&mut self, client: u32) -> u32 {
        // A client's first process has the client's own number.
        let free = self.free.entry(client).or_insert_with(|| vec![client]);
        free.pop().unwrap_or_else(|| {
            self.next += 1;
            self.next - 1
        })
    }

    fn release(&mut self, client: u32, process: u32, is_determinate: bool) {
        if is_determinate {
            self.free.entry(client).or_default().push(process);
        }
    }
}
