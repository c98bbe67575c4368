//! Operations of a register, or of many: what a [`RawHistory`] means if that is what was tested.
//!
//! Other objects are read and written as well, and their operations may be called the same. So a history is taken for
//! that of a register only if nothing speaks against it: it writes, values are no collections, and a write answers with
//! nothing but what was written. Whoever knows that it is one can say so (`is_certain`).

use super::edn::Edn;
use super::raw::{RawHistory, RawOperation, located};
use super::{FormatError, Names};
use crate::history::Columns;
use crate::history::columns::{Call, Ending, Labels, Row};

impl RawHistory {
    /// The operations as those of registers, one for each key. Unless it `is_certain` that they are, they may not leave a
    /// doubt.
    ///
    /// # Errors
    /// The first operation that is not one of a register, or may be one of another object, and why.
    pub fn into_register(self, is_certain: bool) -> Result<Columns, FormatError> {
        let is_one_line = self.is_one_line;
        self.columns(is_certain).map_err(|error| located(error, is_one_line))
    }

    fn columns(self, is_certain: bool) -> Result<Columns, FormatError> {
        if !is_certain && let Some(reason) = reason(&self) {
            return Err(reason);
        }
        if let Some(error) = unsaid(&self.operations) {
            return Err(error);
        }
        let mut names = Names::default();
        let mut columns = Columns::with_capacity(self.operations.len());
        for (at, operation) in self.operations.into_iter().enumerate() {
            let line = operation.line;
            let wrong = |reason: String| FormatError::new(line, reason);
            let id = u32::try_from(at).map_err(|_| wrong("more than 2^32 operations".to_owned()))?;
            columns.push(row(id, &operation, &mut names).map_err(wrong)?);
        }
        columns.labels = Labels { clients: self.processes, ..names.into_labels() };
        columns.marks = self.marks;
        Ok(columns)
    }
}

/// What an operation does to a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Read,
    Write,
    Cas,
    Append,
    Delete,
}

impl Verb {
    fn parse(f: &str) -> Option<Verb> {
        Some(match f {
            "read" | "get" | "r" => Verb::Read,
            "write" | "put" | "w" => Verb::Write,
            "cas" | "compare-and-set" => Verb::Cas,
            "append" => Verb::Append,
            "delete" | "del" | "remove" => Verb::Delete,
            _ => return None,
        })
    }
}

fn row(id: u32, operation: &RawOperation, names: &mut Names) -> Result<Row, String> {
    let RawOperation { process, mut ending, start_ns, end_ns, ref f, ref key, ref told, .. } = *operation;
    let verb = Verb::parse(f).ok_or_else(|| unknown(f))?;
    let mut number = |value: &Edn| match value {
        Edn::Nil => None,
        Edn::Integer(number @ 0..) => Some(*number as u64),
        value => Some(names.value(value.label())),
    };
    let request = operation.given();
    let call = match verb {
        Verb::Read if ending == Ending::Ok => Call::Get(number(told)),
        Verb::Read => Call::Get(None),
        Verb::Write => number(request).map_or(Call::Delete, Call::Put),
        Verb::Append if !matches!(request, Edn::Nil | Edn::Text(_)) => {
            return Err("what is appended to a register is a text".to_owned());
        }
        // Nothing changes by it.
        Verb::Append if *request == Edn::Nil => {
            ending = Ending::Fail;
            Call::Get(None)
        }
        Verb::Append => number(request).map_or(Call::Get(None), Call::Append),
        Verb::Delete => Call::Delete,
        Verb::Cas => {
            let Edn::Vector(pair) = request else { return Err(no_pair(request)) };
            let [expected, new] = &pair[..] else { return Err(no_pair(request)) };
            let (expected, new) = (number(expected), number(new).ok_or("a cas to nil is not supported")?);
            Call::Cas { expected, new }
        }
    };
    let key = match key {
        None => 0,
        Some(Edn::Integer(key @ 0..0x8000_0000)) => *key as u32,
        Some(key) => names.key(key.label()),
    };
    Ok(Row { id, client: process, key, call, start_ns, end_ns, ending })
}

fn no_pair(value: &Edn) -> String {
    let example = match value {
        Edn::Vector(values) if values.len() == 3 => {
            format!("here [{} [{} {}]]", values[0].spelt(), values[1].spelt(), values[2].spelt())
        }
        _ => "for example [7 [nil 3]]".to_owned(),
    };
    format!("the value of a cas is [old new], or with a key [key [old new]], {example}, and not {}", shortened(value))
}

/// A write of which nobody knows what it wrote: its client chose the value, as others did here, and got no answer. Where nobody
/// chooses, a write of nil is a delete.
fn unsaid(operations: &[RawOperation]) -> Option<FormatError> {
    let mut silent =
        operations.iter().filter(|write| write.asked == Edn::Nil && Verb::parse(&write.f) == Some(Verb::Write));
    let is_chosen = |write: &RawOperation| write.ending == Ending::Ok && !matches!(write.told, Edn::Nil | Edn::Flag(_));
    silent.clone().find(|write| is_chosen(write))?;
    let lost = silent.find(|write| write.ending == Ending::Info && write.told == Edn::Nil)?;
    let reason = "nobody knows what this write of unknown outcome wrote: only answers tell the values here";
    Some(FormatError::new(lost.line, reason))
}

fn unknown(f: &str) -> String {
    let (object, model) = match f {
        "add" => ("a set or a counter", "set or --model counter"),
        "enqueue" | "dequeue" | "drain" => ("a queue", "queue"),
        "acquire" | "release" => ("a mutex", "mutex"),
        "transfer" => ("a bank", "bank"),
        "txn" => ("transactions", "list-append"),
        _ => {
            return format!(
                ":f :{f} is no operation of any object that is known here. If it is one by another name, rename it: \
                 registers have :read, :write, :cas, :delete and :append, queues :enqueue and :dequeue, sets and counters :add, \
                 locks :acquire and :release"
            );
        }
    };
    format!(":f :{f} is no operation of a register, but of {object}: schism check judges that with --model {model}")
}

/// What speaks against a register, if anything does.
fn reason(history: &RawHistory) -> Option<FormatError> {
    let mut writes = false;
    let mut seen = None;
    for operation in &history.operations {
        let RawOperation { line, f, asked, told, ending, .. } = operation;
        let reason = |reason: String| Some(FormatError::new(*line, reason));
        let Some(verb) = Verb::parse(f) else { return reason(unknown(f)) };
        if matches!(&**f, "put" | "get") && operation.key.is_none() {
            return reason(format!(
                ":f :{f} without a key may be that of a register or of a queue: --model says which"
            ));
        }
        if verb == Verb::Append && !matches!(asked, Edn::Nil | Edn::Text(_)) {
            return reason("what is appended to a register is a text: --model says what was tested".to_owned());
        }
        writes |= verb != Verb::Read;
        let answer = if *ending == Ending::Ok { told } else { &Edn::Nil };
        let odd = match (verb, asked) {
            (Verb::Cas, Edn::Vector(pair)) => pair.iter().find(|value| value.is_collection()),
            (Verb::Cas, _) => None,
            _ => [asked, answer].into_iter().find(|value| value.is_collection()),
        };
        if let Some(odd) = odd {
            let pair = match odd {
                Edn::Vector(pair) if pair.len() == 2 => format!(
                    ". If {} is a key, every operation needs one, and a read asks for [{} nil]",
                    pair[0].spelt(),
                    pair[0].spelt()
                ),
                _ => String::new(),
            };
            return reason(format!(
                "{} may be a register's value, or that of another object ({}): --model says which{pair}",
                shortened(odd),
                if matches!(odd, Edn::Map(_)) { "bank" } else { "versioned-register, set" },
            ));
        }
        let echoes = [&Edn::Nil, asked, &Edn::Flag(true)].contains(&answer) || *asked == Edn::Nil;
        match verb {
            Verb::Read if *answer != Edn::Nil => seen = seen.or(Some(operation)),
            Verb::Write | Verb::Cas | Verb::Append if !echoes => {
                return reason(format!(
                    "a {f} of {} answers {}, which a register's does not do: --model says what was tested, register or other",
                    shortened(asked),
                    shortened(answer)
                ));
            }
            _ => {}
        }
    }
    // What nobody writes may be a counter's value as well.
    let read = seen.filter(|read| !writes && read.key.is_none())?;
    let reason = format!(
        "{} is read, and nothing is ever written: that may be a register, a counter or something else, and --model says \
         which",
        shortened(&read.told)
    );
    Some(FormatError::new(read.line, reason))
}

/// A value's spelling, or its beginning.
fn shortened(value: &Edn) -> String {
    let spelt = value.spelt();
    match spelt.char_indices().nth(40) {
        Some((end, _)) => format!("{}…", &spelt[..end]),
        None => spelt,
    }
}
