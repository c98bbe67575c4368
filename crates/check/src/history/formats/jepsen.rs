//! Writes Jepsen's EDN, which `events` reads.

use crate::history::Columns;
use crate::history::columns::{Call, Ending, Label, Mark, NEVER_NS};
use crate::sort::ColdSort;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Writes Jepsen events with independent keys.
///
/// Some of our calls have no counterpart in Jepsen. A delete becomes a write of nil. A cas that found another value
/// becomes a read of that value (Jepsen's `:fail` would not report it), with its request under `:cas`. After an unknown
/// outcome a client goes on as another process.
pub fn write(columns: &Columns) -> String {
    let spelt = |label: &Label| match label {
        Label::Text(text) => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
        Label::Other(spelling) => spelling.clone(),
    };
    let value = |value: Option<u64>| match value {
        None => "nil".to_owned(),
        Some(value) => columns.labels.values.get(&value).map_or(value.to_string(), spelt),
    };
    // Invocations come before completions at equal times; completions that never came go last.
    let mut events: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * columns.len());
    for at in 0..columns.len() {
        events.push((columns.starts[at], false, at));
        events.push((columns.ends[at], true, at));
    }
    events.cold_sort();
    let last_ns = events.iter().rev().map(|event| event.0).find(|time| *time != NEVER_NS).unwrap_or(0);
    let names = &columns.labels.clients;
    let numbers = columns.clients.iter().copied().filter(|client| !names.contains_key(client));
    let mut processes = Processes { next: numbers.max().map_or(0, |most| most + 1), ..Processes::default() };
    let mut process_of = vec![0; columns.len()];
    let mut text = String::with_capacity(160 * columns.len());
    let mut marks = columns.marks.iter().peekable();
    for (index, (time_ns, completes, at)) in events.into_iter().enumerate() {
        while let Some(mark) = marks.next_if(|mark| mark.at_ns <= time_ns) {
            text.push_str(&event_of(mark));
        }
        let row = columns.row(at);
        let key = columns.labels.keys.get(&row.key).map_or(row.key.to_string(), spelt);
        let answered = completes && row.ending == Ending::Ok;
        let (f, value, more) = match row.call {
            Call::Get(out) => ("read", if answered { value(out) } else { "nil".to_owned() }, String::new()),
            Call::Put(new) => ("write", value(Some(new)), String::new()),
            Call::Delete | Call::DeleteTold { found: true } => ("write", "nil".to_owned(), String::new()),
            Call::DeleteTold { found: false } => ("read", "nil".to_owned(), String::new()),
            Call::Cas { expected, new } => {
                ("cas", format!("[{} {}]", value(expected), value(Some(new))), String::new())
            }
            Call::CasMismatch { expected, new, found: Some(found) } => {
                let asked = format!(", :cas [{} {}]", value(expected), value(Some(new)));
                ("read", if answered { value(found) } else { "nil".to_owned() }, asked)
            }
            Call::CasMismatch { expected, new, found: None } => {
                ("cas", format!("[{} {}]", value(expected), value(Some(new))), String::new())
            }
            Call::Append(new) => ("append", value(Some(new)), String::new()),
        };
        let kind = match (completes, row.ending) {
            (false, _) => "invoke",
            (true, Ending::Ok) if matches!(row.call, Call::CasMismatch { found: None, .. }) => "fail",
            (true, Ending::Ok) => "ok",
            (true, Ending::Fail) => "fail",
            (true, Ending::Info) => "info",
        };
        if completes {
            processes.completes(row.client, process_of[at], row.ending != Ending::Info);
        } else {
            process_of[at] = processes.invokes(row.client);
        }
        let _ = writeln!(
            text,
            "{{:type :{kind}, :f :{f}, :value [{key} {value}], :process {}, :time {}, :index {index}{more}}}",
            names.get(&process_of[at]).map_or(process_of[at].to_string(), spelt),
            time_ns.min(last_ns),
        );
    }
    text
}

/// A nemesis tells what it begins, and again when that is done.
fn event_of(Mark { at_ns, what }: &Mark) -> String {
    let (f, value) = what.split_once(' ').unwrap_or((what, "nil"));
    format!("{{:type :info, :f :{f}, :value {value}, :process :nemesis, :time {at_ns}}}\n").repeat(2)
}

/// Which process of a client is free: a process runs one operation at a time, and no more after an unknown outcome.
#[derive(Default)]
struct Processes {
    next: u32,
    free: BTreeMap<u32, Vec<u32>>,
}

impl Processes {
    fn invokes(&mut self, client: u32) -> u32 {
        // A client starts as the process of its own number.
        let free = self.free.entry(client).or_insert_with(|| vec![client]);
        free.pop().unwrap_or_else(|| {
            self.next += 1;
            self.next - 1
        })
    }

    fn completes(&mut self, client: u32, process: u32, known: bool) {
        if known {
            self.free.entry(client).or_default().push(process);
        }
    }
}
