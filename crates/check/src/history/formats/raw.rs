//! What a history says before anybody asks what was tested: operations as requests and answers, whose values are EDN.
//!
//! Every form that lists events is read into this by one layer, which pairs invocations with completions. What the
//! operations mean is for others to say: `register` makes them those of a register.

use super::edn::Edn;
use super::{FormatError, Names, check_time};
use crate::history::columns::{Ending, Label, Mark, NEVER_NS};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A history whose operations nobody has interpreted.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct RawHistory {
    /// All operations of clients, in order of invocation.
    pub operations: Vec<RawOperation>,
    /// What the nemesis did.
    pub marks: Vec<Mark>,
    /// The names of processes that are not numbers below 2^31, by the number that stands for them.
    pub processes: BTreeMap<u32, Label>,
    /// Whether an `inc` without an amount was answered a number, which is the sum then.
    pub tells_sums: bool,
    /// Whether the text is a single line, so that the `line` of an operation is the number of its event.
    pub is_one_line: bool,
}

impl RawHistory {
    /// What the `line` of an operation counts: lines, or events.
    pub fn unit(&self) -> &'static str {
        if self.is_one_line { "event" } else { "line" }
    }

    /// An error about an operation, at its line in the text.
    pub fn located(&self, error: FormatError) -> FormatError {
        located(error, self.is_one_line)
    }
}

pub(super) fn located(error: FormatError, is_one_line: bool) -> FormatError {
    match is_one_line {
        true => FormatError::new(1, format!("event {}: {}", error.line, error.reason)),
        false => error,
    }
}

/// One operation, from its invocation to its completion.
#[derive(Debug, Clone, PartialEq)]
pub struct RawOperation {
    /// The line of its invocation, from 1; see [`RawHistory::unit`].
    pub line: usize,
    /// The process that ran it.
    pub process: u32,
    /// What it is called, without a colon: `enqueue`. Events that do not say it are transactions, `txn`.
    pub f: Arc<str>,
    /// The key, where events name one, or where every value is a pair of key and value, as Jepsen writes those of
    /// independent keys. It is no part of the values then.
    pub key: Option<Edn>,
    /// The value of the invocation.
    pub asked: Edn,
    /// The value of the completion; nil if there is none.
    pub told: Edn,
    /// How it ended; unknown if it never completed.
    pub ending: Ending,
    /// When it was invoked, in nanoseconds.
    pub start_ns: u64,
    /// When it completed, in nanoseconds; [`NEVER_NS`] if its outcome is unknown.
    pub end_ns: u64,
}

impl RawOperation {
    /// What an update was given. A client may choose the value itself, and only the answer tells it.
    pub(crate) fn given(&self) -> &Edn {
        if self.asked == Edn::Nil { &self.told } else { &self.asked }
    }

    /// Whether the request is a transaction with a step of this name, such as `[[:append :x 1]]`.
    pub(crate) fn has_step(&self, name: &str) -> bool {
        let is_step =
            |step: &Edn| matches!(step, Edn::Vector(parts) if parts.first().and_then(Edn::name) == Some(name));
        matches!(&self.asked, Edn::Vector(steps) if steps.iter().any(is_step))
    }

    /// An error if the operation belongs to a well-known workload that no model here checks.
    fn unsupported(&self) -> Option<FormatError> {
        let reason = match &*self.f {
            "txn" if self.has_step("w") => {
                "transactions on registers (rw-register) are not supported: check them with Elle (github.com/jepsen-io/elle)"
            }
            "txn" | "send" | "poll" if self.has_step("send") || self.has_step("poll") => {
                "the kafka workload is not supported: check it with Maelstrom (github.com/jepsen-io/maelstrom)"
            }
            _ => return None,
        };
        Some(FormatError::new(self.line, reason))
    }

    /// Whether an update was answered false, which may mean that it did not happen.
    fn is_denied(&self) -> bool {
        if self.told != Edn::Flag(false) || self.ending != Ending::Ok || self.asked == self.told {
            return false;
        }
        // A client may choose false itself.
        matches!(&*self.f, "acquire" | "release") || GIVING.contains(&&*self.f) && self.asked != Edn::Nil
    }
}

/// What an event reports of its process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

impl Kind {
    /// Reads `invoke`, `ok`, `fail` or `info`.
    pub(crate) fn parse(text: &str) -> Option<Kind> {
        match text.strip_prefix(':').unwrap_or(text) {
            "invoke" => Some(Kind::Invoke),
            "ok" => Some(Kind::Ok),
            "fail" => Some(Kind::Fail),
            "info" => Some(Kind::Info),
            _ => None,
        }
    }
}

/// A process invokes or completes an operation.
pub(super) struct Event<'a> {
    pub line: usize,
    /// Any value; `:nemesis` is the nemesis, and everything else a client.
    pub process: Edn,
    pub kind: Kind,
    pub f: Cow<'a, str>,
    pub key: Option<Edn>,
    /// `None` if the event does not say it, which is not the same as nil.
    pub value: Option<Edn>,
    pub time_ns: Option<u64>,
}

impl Event<'_> {
    pub(crate) fn is_nemesis(&self) -> bool {
        self.process.keyword() == Some("nemesis")
    }

    /// `:timed-out` in place of a value, perhaps behind a key, is no answer, whatever the type.
    fn understood(self) -> Self {
        let said = match &self.value {
            Some(Edn::Vector(pair)) if pair.len() == 2 => Some(&pair[1]),
            value => value.as_ref(),
        };
        let is_timed_out = self.kind != Kind::Invoke && said.is_some_and(|said| said.keyword() == Some("timed-out"));
        if is_timed_out { Event { kind: Kind::Info, value: Some(Edn::Nil), ..self } } else { self }
    }
}

/// Operations whose answer is a value.
const ASKING: [&str; 6] = ["read", "get", "r", "dequeue", "drain", "txn"];
/// Operations that somebody must give a value.
const GIVING: [&str; 10] =
    ["write", "put", "w", "cas", "compare-and-set", "append", "add", "enqueue", "transfer", "txn"];

/// Pairs invocations with completions. Events come in the order in which they happened, and get strictly increasing
/// times, so that this order is kept whatever the clock says.
#[derive(Default)]
pub(super) struct Pairing {
    history: RawHistory,
    processes: Names,
    /// The operations under way, by process.
    open: BTreeMap<u32, usize>,
    /// The operations that were given no value yet.
    unvalued: BTreeSet<usize>,
    /// What the nemesis has begun: its next event of this name says that it is done.
    begun: Option<Arc<str>>,
    names: Vec<Arc<str>>,
    last_ns: Option<u64>,
}

impl Pairing {
    /// For the events of a text; see [`RawHistory::is_one_line`].
    pub(crate) fn of_text(is_one_line: bool) -> Pairing {
        Pairing { history: RawHistory { is_one_line, ..RawHistory::default() }, ..Pairing::default() }
    }

    /// Takes the next event.
    pub(crate) fn event(&mut self, event: Event<'_>) -> Result<(), FormatError> {
        let (is_nemesis, unit) = (event.is_nemesis(), self.history.unit());
        let Event { line, process, kind, f, key, value, time_ns } = event.understood();
        let wrong = |reason: String| Err(FormatError::new(line, reason));
        let after = self.last_ns.map_or(0, |last| last + 1);
        let now_ns = check_time(line, time_ns.map_or(after, |time| time.max(after)))?;
        let f = self.name(&f);
        if is_nemesis {
            self.mark(f, &value.unwrap_or_default(), now_ns);
            return Ok(());
        }
        if kind == Kind::Ok && value.is_none() && ASKING.contains(&&*f) {
            return wrong(format!("this answer to a {f} has no value, not even nil"));
        }
        self.last_ns = Some(now_ns);
        let named = process.clone();
        let process = match process {
            Edn::Integer(number @ 0..0x8000_0000) => number as u32,
            other => self.processes.client(other.label()),
        };
        let open = self.open.remove(&process);
        let at = open.unwrap_or(self.history.operations.len());
        let value = self.valued(at, value, open.is_none() && GIVING.contains(&&*f));
        let under_way = open.map(|at| &mut self.history.operations[at]);
        match (kind, under_way) {
            (Kind::Invoke, None) => {
                let (asked, told, ending, start_ns, end_ns) = (value, Edn::Nil, Ending::Info, now_ns, NEVER_NS);
                self.open.insert(process, at);
                let operation = RawOperation { line, process, f, key, asked, told, ending, start_ns, end_ns };
                self.history.operations.push(operation);
            }
            (Kind::Invoke, Some(open)) => {
                return wrong(format!(
                    "process {} invokes while its operation of {unit} {} is under way",
                    named.spelt(),
                    open.line
                ));
            }
            (_, None) => {
                return wrong(format!(
                    "process {} completes an operation that it did not invoke: a part of the history is missing",
                    named.spelt()
                ));
            }
            (_, Some(open)) if open.f != f => {
                return wrong(format!(
                    "process {} completes :{f}, but invoked :{} in {unit} {}",
                    named.spelt(),
                    open.f,
                    open.line
                ));
            }
            (_, Some(open)) if key.is_some() && open.key != key => {
                return wrong(format!(
                    "process {} completes on another key than it invoked in {unit} {}",
                    named.spelt(),
                    open.line
                ));
            }
            (_, Some(open)) => {
                open.told = value;
                (open.ending, open.end_ns) = match kind {
                    Kind::Ok => (Ending::Ok, now_ns),
                    Kind::Fail => (Ending::Fail, now_ns),
                    Kind::Info | Kind::Invoke => (Ending::Info, NEVER_NS),
                };
            }
        }
        Ok(())
    }

    /// The value that an event gives the operation at `at`. If there is none, a later event `must` give one.
    fn valued(&mut self, at: usize, value: Option<Edn>, must: bool) -> Edn {
        if value.is_some() {
            self.unvalued.remove(&at);
        } else if must {
            self.unvalued.insert(at);
        }
        value.unwrap_or_default()
    }

    /// Whether some event so far was one of this name.
    pub(crate) fn knows(&self, f: &str) -> bool {
        ASKING.contains(&f) || GIVING.contains(&f) || self.names.iter().any(|known| **known == *f)
    }

    /// All operations; those still under way have unknown outcomes.
    pub(crate) fn finish(mut self) -> Result<RawHistory, FormatError> {
        if let Some(error) = self.history.operations.iter().find_map(RawOperation::unsupported) {
            return Err(error);
        }
        if let Some(at) = self.unvalued.first() {
            let RawOperation { line, f, .. } = &self.history.operations[*at];
            return Err(FormatError::new(*line, format!("nothing says what this {f} is given: it has no value")));
        }
        self.history.processes = self.processes.into_labels().clients;
        let unit = self.history.unit();
        separate_keys(&mut self.history.operations, unit)?;
        if self.names.iter().any(|name| ALIASES.iter().any(|(alias, _)| **name == **alias)) {
            let is_sum = |inc: &RawOperation| {
                inc.f.starts_with("inc") && inc.asked == Edn::Nil && matches!(inc.told, Edn::Integer(_))
            };
            self.history.tells_sums = self.history.operations.iter().any(is_sum);
            self.history.operations.iter_mut().for_each(rename);
        }
        if let Some(RawOperation { line, f, .. }) = self.history.operations.iter().find(|update| update.is_denied()) {
            let reason = format!(
                "this {f} was answered false, with :ok. If it did not happen its type is :fail, and if it did leave the false out"
            );
            return Err(FormatError::new(*line, reason));
        }
        Ok(self.history)
    }

    /// One copy of each name.
    fn name(&mut self, f: &str) -> Arc<str> {
        if let Some(known) = self.names.iter().find(|known| ***known == *f) {
            return known.clone();
        }
        self.names.push(f.into());
        self.names[self.names.len() - 1].clone()
    }

    /// A nemesis completes what it does with a second event of the same name.
    fn mark(&mut self, f: Arc<str>, value: &Edn, at_ns: u64) {
        if self.begun.take().is_some_and(|begun| begun == f) {
            return;
        }
        let what = match value {
            Edn::Nil => f.to_string(),
            value if value.is_collection() => f.to_string(),
            value => format!("{f} {}", value.spelt()),
        };
        self.begun = Some(f);
        self.history.marks.push(Mark { at_ns, what });
    }
}

/// Other names of operations, and those by which they are known here.
const ALIASES: [(&str, &str); 7] = [
    ("lock", "acquire"),
    ("unlock", "release"),
    ("broadcast", "add"),
    ("inc", "add"),
    ("increment", "add"),
    ("dec", "add"),
    ("decrement", "add"),
];

/// Gives an operation the name by which it is known. `inc` adds 1 unless it says how much, and `dec` the negative of that.
fn rename(operation: &mut RawOperation) {
    let Some((alias, name)) = ALIASES.iter().find(|(alias, _)| *operation.f == **alias) else { return };
    if *name == "add" && *alias != "broadcast" {
        let sign = if alias.starts_with("dec") { -1 } else { 1 };
        let amount = match &operation.asked {
            Edn::Nil => Edn::Integer(sign),
            Edn::Integer(amount) => Edn::Integer(amount.saturating_mul(sign)),
            other => other.clone(),
        };
        // An answer that only repeats the request goes on doing so.
        if operation.told == operation.asked && operation.asked != Edn::Nil {
            operation.told = amount.clone();
        }
        operation.asked = amount;
    }
    operation.f = Arc::from(*name);
}

/// Takes the keys off the values if every operation has one: `[7 nil]` is a read of key 7. The value of a cas is a pair in
/// any case, so there the second must be one as well.
fn separate_keys(operations: &mut [RawOperation], unit: &str) -> Result<(), FormatError> {
    // `[[:row 3] nil]` asks for a key that is a vector; the steps of a transaction look like it.
    let asks_vector = |operation: &RawOperation| {
        let is_open = matches!(&operation.asked, Edn::Vector(pair) if matches!(pair[..], [Edn::Vector(_), Edn::Nil]));
        is_open
            && &*operation.f != "txn"
            && (ASKING.contains(&&*operation.f) || ["acquire", "lock"].contains(&&*operation.f))
    };
    let has_vectors = operations.iter().any(asks_vector);
    let is_key = |value: &Edn| match value {
        Edn::Vector(_) => has_vectors,
        value => !value.is_collection() && *value != Edn::Nil,
    };
    let keyed = |operation: &RawOperation| match &operation.asked {
        Edn::Vector(pair) if pair.len() == 2 && is_key(&pair[0]) && operation.key.is_none() => {
            !matches!(&*operation.f, "cas" | "compare-and-set") || matches!(pair[1], Edn::Vector(_))
        }
        _ => false,
    };
    if let Some(plain) = operations.iter().find(|operation| !keyed(operation)) {
        // Nobody asks like this who has no keys.
        let asks = |operation: &&RawOperation| {
            let is_open = matches!(&operation.asked, Edn::Vector(pair) if pair.last() == Some(&Edn::Nil));
            is_open && keyed(operation) && ASKING.contains(&&*operation.f)
        };
        let Some(other) = operations.iter().find(asks) else { return Ok(()) };
        let reason = format!(
            "this {} has no key, and the {} of {unit} {} has one: {}; give every operation its key, or leave out those without",
            plain.f,
            other.f,
            other.line,
            other.asked.spelt()
        );
        return Err(FormatError::new(plain.line, reason));
    }
    for operation in operations {
        let Edn::Vector(asked) = std::mem::take(&mut operation.asked) else { continue };
        let mut asked = asked.into_iter();
        operation.key = asked.next();
        operation.asked = asked.next().unwrap_or_default();
        match &mut operation.told {
            Edn::Vector(pair) if pair.len() == 2 && Some(&pair[0]) == operation.key.as_ref() => {
                operation.told = pair.swap_remove(1);
            }
            Edn::Vector(pair) if pair.len() == 2 && is_key(&pair[0]) && operation.ending == Ending::Ok => {
                let (line, key) = (operation.line, pair[0].spelt());
                return Err(FormatError::new(line, format!("what is invoked here completes on another key, {key}")));
            }
            _ => {}
        }
    }
    Ok(())
}
