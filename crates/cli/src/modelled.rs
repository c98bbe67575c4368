//! What `schism check` says of objects that are no registers.

use super::exit::Failure;
use super::terminal::Terminal;
use clap::builder::{PossibleValue, PossibleValuesParser};
use schism::check::linearizability::explain::{Extent, time};
use schism::check::models::{KeyFinding as Judged, MODELS, NamedModel as Model, guess};
use schism::check::{Evidence, Finding};
use schism::history::Columns;
use schism::history::columns::{Ending, NEVER_NS};
use schism::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use schism::report::json;
use schism_viewer::style::{count, hang};
use serde::Serialize;
use std::collections::BTreeMap;

/// Fields of registers, which are null here.
const ABSENT: [&str; 5] = ["keys_searched", "steps", "witness", "verified", "verification"];

/// More objects than this are counted, not listed.
const TOLD: usize = 3;

/// The longest value of an operation that is written out, in letters.
const WIDEST: usize = 36;

/// Well-known models that are not supported, each with the tool that checks it.
pub const UNSUPPORTED: [(&str, &str); 2] =
    [("rw-register", "Elle (github.com/jepsen-io/elle)"), ("kafka", "Maelstrom (github.com/jepsen-io/maelstrom)")];

/// The names of all models.
pub fn names() -> PossibleValuesParser {
    let register = PossibleValue::new("register").help("registers, each with a key");
    let others = MODELS.iter().map(|model| PossibleValue::new(model.name).help(model.object));
    let unsupported = UNSUPPORTED.map(|(name, _)| PossibleValue::new(name).hide(true));
    std::iter::once(register).chain(others).chain(unsupported).collect::<Vec<_>>().into()
}

/// What a history is judged as, if that is no register: what somebody has named, or what leaves no doubt.
pub fn model(named: Option<&str>, history: &RawHistory) -> Option<&'static Model> {
    match named {
        Some(name) => MODELS.iter().find(|model| model.name == name),
        None => guess(history),
    }
}

/// Operations whose form has others than a register's nowhere: no other model may be named.
pub fn register(named: Option<&str>, columns: Columns) -> Result<Columns, FormatError> {
    match named.filter(|name| *name != "register") {
        Some(name) => {
            let reason = format!("this form has operations of registers only, and none of a {name}: write events");
            Err(FormatError { line: 1, reason })
        }
        None => Ok(columns),
    }
}

/// One file and what was found about its objects.
pub struct Modelled<'a> {
    pub file: &'a str,
    pub model: &'a Model,
    pub history: &'a RawHistory,
    pub judged: &'a [Judged],
    pub read_s: f64,
    pub check_s: f64,
}

/// Sound, not, or nobody knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Holds,
    Violation,
    Unknown,
}

#[derive(Serialize)]
struct Line<'a> {
    file: &'a str,
    verdict: &'a str,
    model: &'a str,
    operations: usize,
    answered: usize,
    read_s: f64,
    check_s: f64,
    keys: usize,
    keys_violated: usize,
    keys_unknown: usize,
    violations: Vec<Violation<'a>>,
    unknown: Option<&'a str>,
    /// What only registers have.
    #[serde(flatten)]
    absent: BTreeMap<&'static str, ()>,
}

#[derive(Serialize)]
struct Violation<'a> {
    key: Option<&'a str>,
    sentence: &'a str,
    lines: Vec<usize>,
}

impl Modelled<'_> {
    pub fn verdict(&self) -> Verdict {
        match (self.broken().count(), self.undecided().count()) {
            (0, 0) if !self.judged.is_empty() => Verdict::Holds,
            (0, _) => Verdict::Unknown,
            _ => Verdict::Violation,
        }
    }

    /// What else may have been tested, if that would explain the whole history. Whoever has not said what was tested is asked.
    pub fn doubt(&self) -> Option<FormatError> {
        let (name, object) = (self.model.name, self.model.object);
        let mut evidence = self.broken().flat_map(|(_, evidence)| evidence).peekable();
        let first = evidence.peek()?;
        let line = first.operations.first().map_or(1, |at| self.history.operations[*at].line);
        let other = first.explained_by.as_deref()?;
        let reason = format!(
            "as {object} this history is wrong ({}), but it would do for {other}: --model {name} says that it was {object}",
            first.sentence
        );
        let is_explained = evidence.all(|shown| shown.explained_by.is_some());
        is_explained.then(|| self.history.located(FormatError { line, reason }))
    }

    fn broken(&self) -> impl Iterator<Item = (Option<&str>, &[Evidence])> {
        self.judged.iter().filter_map(|judged| match &judged.finding {
            Finding::Broken(evidence) => Some((judged.key.as_deref(), evidence.as_slice())),
            Finding::Holds | Finding::Undecided(_) => None,
        })
    }

    fn undecided(&self) -> impl Iterator<Item = &str> {
        self.judged.iter().filter_map(|judged| match &judged.finding {
            Finding::Undecided(why) => Some(why.as_str()),
            Finding::Holds | Finding::Broken(_) => None,
        })
    }

    fn violation<'a>(&'a self, key: Option<&'a str>, evidence: &'a Evidence) -> Violation<'a> {
        Violation {
            key,
            sentence: &evidence.sentence,
            lines: evidence.operations.iter().map(|at| self.history.operations[*at].line).collect(),
        }
    }

    /// As a line of JSON.
    pub fn line(&self) -> String {
        let violations = self.broken().flat_map(|(key, evidence)| evidence.iter().map(move |shown| (key, shown)));
        json::line(
            "check",
            Line {
                file: self.file,
                verdict: match self.verdict() {
                    Verdict::Holds => self.model.promise,
                    Verdict::Violation => "violation",
                    Verdict::Unknown => "unknown",
                },
                model: self.model.name,
                operations: self.history.operations.len(),
                answered: self.history.operations.iter().filter(|operation| operation.ending == Ending::Ok).count(),
                read_s: self.read_s,
                check_s: self.check_s,
                keys: self.judged.len(),
                keys_violated: self.broken().count(),
                keys_unknown: self.undecided().count(),
                violations: violations.map(|(key, shown)| self.violation(key, shown)).collect(),
                unknown: self.undecided().next(),
                absent: ABSENT.map(|field| (field, ())).into(),
            },
        )
    }

    /// For people. `times` says how long it took.
    pub fn tell(&self, extent: Extent, times: &str, terminal: &mut Terminal) -> Result<(), Failure> {
        let Model { promise, object, .. } = self.model;
        let verdict = match self.verdict() {
            Verdict::Holds => format!("{promise}, as {object}"),
            Verdict::Violation => format!("NOT {promise}, as {object}"),
            Verdict::Unknown => {
                let why = self.undecided().next().unwrap_or("it contains no operation of a client");
                format!("unknown, as {object}: {why}")
            }
        };
        terminal.line(&hang("", &format!("{}: {verdict}", self.file), 2))?;
        let told = if extent == Extent::All { usize::MAX } else { TOLD };
        for (key, evidence) in self.broken().take(told) {
            for shown in evidence {
                self.tell_violation(key, shown, extent, terminal)?;
            }
        }
        if let more @ 1.. = self.broken().count().saturating_sub(told) {
            terminal.line(&format!("\n  and {} (--all tells them)\n", count(more as u64, "more key")))?;
        }
        let size = count(self.history.operations.len() as u64, "operation");
        let keys = if self.judged.len() > 1 { format!(" on {} keys", self.judged.len()) } else { String::new() };
        terminal.line(&hang("  ", &format!("{size}{keys}; {times}"), 2))
    }

    fn tell_violation(
        &self,
        key: Option<&str>,
        evidence: &Evidence,
        extent: Extent,
        terminal: &mut Terminal,
    ) -> Result<(), Failure> {
        let key = key.map_or(String::new(), |key| format!("{key}: "));
        terminal.line(&format!("\n{}\n", hang("  ", &format!("{key}{}.", evidence.sentence), 2)))?;
        let most = if extent == Extent::All { usize::MAX } else { Extent::MOST };
        let mut operations: Vec<&RawOperation> =
            evidence.operations.iter().take(most).map(|at| &self.history.operations[*at]).collect();
        operations.sort_by_key(|operation| operation.start_ns);
        let rows: Vec<[String; 4]> = operations.into_iter().map(|operation| self.row(operation)).collect();
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let (line, who, what) = (width(0), width(1), width(2));
        for [at, client, asked, when] in &rows {
            terminal.line(&format!("  {at:line$}  {client:who$}  {asked:what$}  {when}"))?;
        }
        if let more @ 1.. = evidence.operations.len().saturating_sub(most) {
            terminal.line(&format!("  and {} (--all shows them)", count(more as u64, "more operation")))?;
        }
        terminal.line("")
    }

    /// Line, client, request with answer, and times.
    fn row(&self, operation: &RawOperation) -> [String; 4] {
        let RawOperation { line, process, f, asked, told, ending, start_ns, end_ns, .. } = operation;
        let client = self.history.processes.get(process).map_or(process.to_string(), ToString::to_string);
        let answer = if *ending == Ending::Ok && told != asked { told } else { &Edn::Nil };
        let mut what = f.to_string();
        for (before, value) in [(" ", asked), (" -> ", answer)] {
            if *value != Edn::Nil {
                what += &format!("{before}{}", shortened(&value.spelt()));
            }
        }
        let when = match (ending, *end_ns) {
            (Ending::Fail, _) => format!("{}, failed", time(*start_ns)),
            (_, NEVER_NS) => format!("{}, unknown", time(*start_ns)),
            (_, end_ns) => format!("{} to {}", time(*start_ns), time(end_ns)),
        };
        [format!("{} {line}", self.history.unit()), format!("client {client}"), what, when]
    }
}

fn shortened(value: &str) -> String {
    match value.char_indices().nth(WIDEST) {
        Some((end, _)) => format!("{}...", &value[..end]),
        None => value.to_owned(),
    }
}
