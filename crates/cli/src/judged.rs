//! What `schism check` says of a history of registers.

use super::exit::Failure;
use super::terminal::Terminal;
use schism::check::linearizability::explain::{self, Extent, Placed};
use schism::check::linearizability::verify::Unconfirmed;
use schism::check::linearizability::{
    Budget, Decision, Engine, Options, Reason, Report, Verdict, Witness, check_columns,
};
use schism::history::Columns;
use schism::history::columns::{Call, Ending, Label, Row};
use schism::history::formats::Initial;
use schism::report::json;
use schism_viewer::style::{WIDTH, count, hang};
use serde::Serialize;

/// More violated keys than this are counted, not listed.
const TOLD: usize = 3;

/// Steps per key for finding out whether an initial value would explain a violation.
const OTHER_STEPS: u64 = 200_000;

#[derive(Serialize)]
struct Line<'a> {
    file: &'a str,
    verdict: &'static str,
    operations: usize,
    answered: usize,
    read_s: f64,
    check_s: f64,
    keys: usize,
    keys_violated: usize,
    keys_unknown: usize,
    keys_searched: usize,
    steps: u64,
    witness: Option<&'a Witness>,
    order: Option<Vec<u32>>,
    initial: Option<String>,
    verified: Option<bool>,
    verification: Option<&'static str>,
}

/// One file and what was found about it.
pub struct Judged<'a> {
    pub file: &'a str,
    pub columns: Columns,
    /// How many the file has.
    pub operations: usize,
    /// How many of them say anything.
    pub answered: usize,
    pub report: Report,
    /// An order that explains every answer, if there is one and somebody has asked for it.
    pub order: Option<Vec<Placed>>,
    /// Whether to tell that order; if not, it is only drawn.
    pub tells_order: bool,
    /// What explains every answer if all keys held it at first.
    pub initial: Option<Initial>,
    pub read_s: f64,
    pub check_s: f64,
    /// Whether the proofs were confirmed, if requested.
    pub verified: Option<Result<(), Unconfirmed>>,
}

fn unknown(report: &Report) -> usize {
    report.keys.iter().filter(|key| key.answer == Decision::Unknown).count()
}

impl Judged<'_> {
    fn told_order(&self) -> Option<&[Placed]> {
        self.order.as_deref().filter(|_| self.tells_order)
    }

    /// The first violation as SVG, or else the order.
    pub fn picture(&self, extent: Extent) -> Option<String> {
        match (&self.report.verdict, &self.order) {
            (Verdict::Violation { witness }, _) => Some(explain::svg(&self.columns, witness, extent)),
            (_, Some(order)) => Some(explain::order_svg(&self.columns, order, extent)),
            _ => None,
        }
    }

    /// As a line of JSON.
    pub fn line(&self) -> String {
        let report = &self.report;
        let (witness, verdict) = match &report.verdict {
            Verdict::Linearizable if self.answered > 0 => (None, "linearizable"),
            Verdict::Violation { witness } => (Some(&**witness), "violation"),
            Verdict::Linearizable | Verdict::Unknown => (None, "unknown"),
        };
        json::line(
            "check",
            Line {
                file: self.file,
                verdict,
                operations: self.operations,
                answered: self.answered,
                read_s: self.read_s,
                check_s: self.check_s,
                keys: report.keys.len(),
                keys_violated: report.witnesses().count(),
                keys_unknown: unknown(report),
                keys_searched: report.keys.iter().filter(|key| key.engine == Engine::Search).count(),
                steps: report.keys.iter().map(|key| key.steps).sum(),
                witness,
                order: self.told_order().map(|order| order.iter().map(|placed| placed.id).collect()),
                initial: self.initial.as_ref().map(ToString::to_string),
                // Neither true nor false where the verifier's budget ended.
                verified: self.verified.as_ref().and_then(|verified| match verified {
                    Ok(()) => Some(true),
                    Err(Unconfirmed::Wrong(_)) => Some(false),
                    Err(Unconfirmed::Budget(_)) => None,
                }),
                verification: self.verified.as_ref().map(|verified| match verified {
                    Ok(()) => "confirmed",
                    Err(Unconfirmed::Wrong(_)) => "wrong",
                    Err(Unconfirmed::Budget(_)) => "budget",
                }),
            },
        )
    }

    /// For people.
    pub fn tell(&self, extent: Extent, terminal: &mut Terminal) -> Result<(), Failure> {
        let Judged { file, report, .. } = self;
        let size =
            format!("{} on {}", count(self.operations as u64, "operation"), count(report.keys.len() as u64, "key"));
        let times = format!("read in {}, checked in {}", duration(self.read_s), duration(self.check_s));
        let searched: u64 = report.keys.iter().map(|key| key.steps).sum();
        let steps = if searched > 0 { format!(", {searched} steps of search") } else { String::new() };
        let verdict = match report.verdict {
            Verdict::Linearizable if self.operations == 0 => "unknown: it contains no operation of a client".to_owned(),
            Verdict::Linearizable if self.answered == 0 => {
                "unknown: no operation was answered, so there is nothing to judge".to_owned()
            }
            Verdict::Linearizable => "linearizable".to_owned(),
            Verdict::Violation { .. } => {
                format!("NOT linearizable: no order explains {}", count(report.witnesses().count() as u64, "key"))
            }
            Verdict::Unknown => format!(
                "unknown: the budget ended before {} could be decided (raise --check-steps or --check-memory)",
                count(unknown(report) as u64, "key")
            ),
        };
        terminal.line(&hang("", &format!("{file}: {verdict}"), 2))?;
        let told = if extent == Extent::All { usize::MAX } else { TOLD };
        for witness in report.witnesses().take(told) {
            self.tell_violation(witness, extent, terminal)?;
        }
        if let more @ 1.. = report.witnesses().count().saturating_sub(told) {
            terminal.line(&format!("\n  and {} (--all tells them)", count(more as u64, "more key")))?;
        }
        if let Some(order) = self.told_order() {
            self.tell_order(order, extent, terminal)?;
        }
        if let Some(initial) = &self.initial {
            let option =
                if initial.value.to_string().starts_with('"') { format!("'{initial}'") } else { initial.to_string() };
            let meaning =
                format!("--initial {option} explains all: it says that every key held this before the first operation");
            terminal.line(&format!("{}\n", indented(&meaning)))?;
        }
        let verified = self.verified.as_ref().filter(|_| self.answered > 0).map(|verified| match verified {
            Ok(()) => "every verdict was confirmed by its proof".to_owned(),
            Err(Unconfirmed::Wrong(why)) => format!("A PROOF DOES NOT HOLD: {why}"),
            Err(Unconfirmed::Budget(why)) => {
                format!("not verified, which is no evidence against the verdict: {why}")
            }
        });
        for line in verified.into_iter().chain([format!("{size}; {times}{steps}")]) {
            terminal.line(&indented(&line))?;
        }
        Ok(())
    }

    fn tell_order(&self, order: &[Placed], extent: Extent, terminal: &mut Terminal) -> Result<(), Failure> {
        let unicode = terminal.style.unicode;
        let point = if unicode { '●' } else { 'o' };
        let lead =
            format!("an order that explains every answer, from top to bottom; {point} is when each took effect:");
        terminal.line(&format!("\n{}\n", indented(&lead)))?;
        for line in explain::order_diagram(&self.columns, order, WIDTH - 2, unicode, extent).lines() {
            terminal.line(&format!("  {line}"))?;
        }
        if extent == Extent::Core && order.len() > Extent::MOST {
            terminal.line("  (--all shows what is left out)")?;
        }
        terminal.line("")
    }

    fn tell_violation(&self, witness: &Witness, extent: Extent, terminal: &mut Terminal) -> Result<(), Failure> {
        let columns = &self.columns;
        let picture = explain::diagram(columns, witness, WIDTH - 2, terminal.style.unicode, extent);
        let sentence = format!("{}: {}", columns.key_text(witness.key.0), witness.sentence);
        terminal.line(&format!("\n{}\n", indented(&sentence)))?;
        for line in picture.lines() {
            terminal.line(&format!("  {line}"))?;
        }
        if explain::shown(columns, witness, extent).len() < witness.operations.len() {
            terminal.line("  (--all shows what is left out)")?;
        }
        terminal.line("")
    }
}

/// A sentence below the verdict.
fn indented(text: &str) -> String {
    hang("  ", text, 2)
}

/// A time that it took.
pub fn duration(seconds: f64) -> String {
    if seconds < 1.0 { format!("{:.1} ms", seconds * 1e3) } else { format!("{seconds:.2} s") }
}

/// What every key may have held before the first operation, if that explains a history that has no order as it is.
pub fn beginning(columns: &Columns, report: &Report, options: Options) -> Option<Initial> {
    let witness = report.witnesses().next()?;
    let seen = |row: &Row| match row.call {
        _ if row.ending != Ending::Ok => None,
        Call::Get(seen) | Call::Cas { expected: seen, .. } | Call::CasMismatch { found: Some(seen), .. } => seen,
        _ => None,
    };
    // What nobody wrote, or what the key's first answer tells.
    let strange = match witness.reason {
        Reason::NeverWritten { operation } => columns.find(operation).map(|at| columns.row(at)),
        _ => None,
    };
    let answers = || columns.rows().filter(|row| row.key == witness.key.0 && seen(row).is_some());
    let first = strange.or_else(|| answers().min_by_key(|row| row.end_ns))?;
    let value = seen(&first)?;
    // Reading a write that failed is no question of the beginning.
    let failed = |row: Row| {
        let wrote = matches!(row.call, Call::Put(new) | Call::Cas { new, .. } if new == value);
        wrote && row.ending == Ending::Fail && row.key == first.key && row.start_ns < first.end_ns
    };
    if columns.rows().any(failed) {
        return None;
    }
    let label = columns.labels.values.get(&value).cloned();
    let initial = Initial { key: None, value: label.unwrap_or_else(|| Label::Other(value.to_string())) };
    // Collections cannot be given on a command line.
    Initial::parse(&initial.to_string()).ok()?;
    let mut begun = columns.clone();
    Initial::apply(std::slice::from_ref(&initial), &mut begun).ok()?;
    let budget = Budget { steps: OTHER_STEPS, ..options.budget };
    let explains = check_columns(&begun, Options { orders: false, budget, ..options }).linearizable() == Some(true);
    explains.then_some(initial)
}
