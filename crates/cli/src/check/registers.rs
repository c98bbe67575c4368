//! Checks a history of registers, and reports on it.

use super::report::{CheckReport, Figure, Verdict, max_keys};
use schism::check::linearizability::explain::{self, Extent, Placed};
use schism::check::linearizability::verify::{self, Unconfirmed};
use schism::check::linearizability::{self, Budget, Decision, Engine, Options, Reason, check_columns};
use schism::history::Columns;
use schism::history::columns::{Call, Ending, Label, Row};
use schism::history::formats::{Initial, InitialError};
use schism_viewer::style::{WIDTH, count};
use std::time::Instant;

/// The search's steps per key for finding out whether an initial value would explain a violation.
const INITIAL_STEPS: u64 = 200_000;

/// A checked history of registers.
pub(crate) struct Registers {
    /// Includes the writes of the initial values.
    columns: Columns,
    checked: linearizability::Report,
    /// An order that explains every answer, if there is one and the options asked for it.
    order: Option<Vec<Placed>>,
    extent: Extent,
    pub report: CheckReport,
}

impl Registers {
    /// Checks `columns`. The report has the verdict and the counts; the other methods add to it.
    pub(crate) fn check(
        mut columns: Columns,
        initial: &[Initial],
        options: Options,
        extent: Extent,
    ) -> Result<Registers, InitialError> {
        let (operations, answered) = (columns.len(), columns.rows().filter(|row| row.ending == Ending::Ok).count());
        Initial::apply(initial, &mut columns)?;
        let started = Instant::now();
        let checked = check_columns(&columns, options);
        let check_s = started.elapsed().as_secs_f64();
        let keys_violated = checked.witnesses().count();
        let keys_unknown = checked.keys.iter().filter(|key| key.answer == Decision::Unknown).count();
        let unknown = |why: &str| (Verdict::Unknown, format!("unknown: {why}"));
        let (verdict, headline) = match checked.linearizable() {
            Some(true) if operations == 0 => unknown("it contains no operation of a client"),
            Some(true) if answered == 0 => unknown("no operation was answered, so there is nothing to judge"),
            Some(true) => (Verdict::Holds("linearizable"), "linearizable".to_owned()),
            Some(false) => (
                Verdict::Violation,
                format!("NOT linearizable: no order explains {}", count(keys_violated as u64, "key")),
            ),
            None => unknown(&format!(
                "the budget ended before {} could be decided (raise --check-steps or --check-memory)",
                count(keys_unknown as u64, "key")
            )),
        };
        let mut report = CheckReport {
            verdict,
            headline,
            operations,
            answered,
            check_s,
            keys: checked.keys.len(),
            keys_violated,
            keys_unknown,
            keys_searched: Some(checked.keys.iter().filter(|key| key.engine == Engine::Search).count()),
            steps: Some(checked.keys.iter().map(|key| key.steps).sum()),
            ..CheckReport::default()
        };
        if let linearizability::Verdict::Violation { witness } = &checked.verdict {
            report.witness = Some((**witness).clone());
        }
        if initial.is_empty()
            && let Some(value) = beginning(&columns, &checked, options).map(|value| value.to_string())
        {
            let option = if value.starts_with('"') { format!("'{value}'") } else { value.clone() };
            report.notes.push(format!(
                "--initial {option} explains all: it says that every key held this before the first operation"
            ));
            report.initial = Some(value);
        }
        let order = explain::order(&columns, &checked).filter(|_| answered > 0);
        Ok(Registers { columns, checked, order, extent, report })
    }

    /// Adds a figure for each of the first violated keys.
    pub(crate) fn show_violations(&mut self, unicode: bool) {
        let (columns, extent) = (&self.columns, self.extent);
        self.report.figures.extend(self.checked.witnesses().take(max_keys(extent)).map(|witness| Figure {
            caption: format!("{}: {}", columns.key_text(witness.key.0), witness.sentence),
            body: explain::diagram(columns, witness, WIDTH - 2, unicode, extent),
            is_abridged: explain::shown(columns, witness, extent).len() < witness.operations.len(),
        }));
    }

    /// Adds the order, if there is one.
    pub(crate) fn show_order(&mut self, unicode: bool) {
        let Some(order) = &self.order else { return };
        let point = if unicode { '●' } else { 'o' };
        self.report.order = Some(order.iter().map(|placed| placed.id).collect());
        self.report.figures.push(Figure {
            caption: format!(
                "an order that explains every answer, from top to bottom; {point} is when each took effect:"
            ),
            body: explain::order_diagram(&self.columns, order, WIDTH - 2, unicode, self.extent),
            is_abridged: self.extent == Extent::Core && order.len() > Extent::MOST,
        });
    }

    /// Checks the proof of each key's verdict, and adds the result.
    pub(crate) fn verify(&mut self) {
        let (verified, verification, note) = match verify::confirms(&self.columns, &self.checked) {
            Ok(()) => (Some(true), "confirmed", "every verdict was confirmed by its proof".to_owned()),
            Err(Unconfirmed::Wrong(why)) => (Some(false), "wrong", format!("A PROOF DOES NOT HOLD: {why}")),
            Err(Unconfirmed::Budget(why)) => {
                (None, "budget", format!("not verified, which is no evidence against the verdict: {why}"))
            }
        };
        (self.report.verified, self.report.verification) = (verified, Some(verification));
        self.report.notes.extend((self.report.answered > 0).then_some(note));
    }

    /// The first violation as SVG, or else the order.
    pub(crate) fn svg(&self) -> Option<String> {
        match (&self.report.witness, &self.order) {
            (Some(witness), _) => Some(explain::svg(&self.columns, witness, self.extent)),
            (None, order) => Some(explain::order_svg(&self.columns, order.as_ref()?, self.extent)),
        }
    }
}

/// What every key may have held before the first operation, if that explains a history that has no order as it is.
fn beginning(columns: &Columns, report: &linearizability::Report, options: Options) -> Option<Initial> {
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
    let budget = Budget { steps: INITIAL_STEPS, ..options.budget };
    let explains = check_columns(&begun, Options { orders: false, budget, ..options }).linearizable() == Some(true);
    explains.then_some(initial)
}
