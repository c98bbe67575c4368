//! The table of a comparison, with one row per metric and one column per system.

use super::leadership::{MIN_DURATION_S, describe_occurrence, has_two_writers};
use schism_checks::leader_tenures::{acks_during_overlaps, overlaps};
use schism_checks::{CheckName, Verdict, format_seconds};
use schism_report::availability::{
    self, describe_period, describe_site, format_served, format_short_seconds, main_period,
};
use schism_report::compare::{has_expectation, unmet_expectations};
use schism_report::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle, wrap_name, wrap_text};
use schism_report::text_table::{Column, TextCell, format_rows};
use schism_run::cluster_state::reports_roles;
use schism_run::{CompletedRun, PropertyStatus, WriteOutage};
use std::time::Duration;

/// The width of the label column.
const LABEL_WIDTH: usize = 28;
/// The minimum space between two columns.
const GAP: usize = 2;
/// The maximum number of systems that fit side by side.
const MAX_COLUMNS: usize = 3;

/// Renders the table, followed by the definition of availability. Systems that do not fit side by side continue in
/// further tables.
pub(super) fn render_table(runs: &[CompletedRun], verbose: bool, style: TerminalStyle) -> Vec<String> {
    // Spread the systems evenly over the tables.
    let tables = runs.len().div_ceil(MAX_COLUMNS);
    let columns = runs.len().div_ceil(tables);

    let mut lines = Vec::new();
    for table_runs in runs.chunks(columns) {
        if !lines.is_empty() {
            lines.push(String::new());
        }

        let mut table = Table {
            runs: table_runs,
            column_width: (LINE_WIDTH - LABEL_WIDTH) / columns,
            style,
            lines: &mut lines,
        };
        table.add_summary();
        if verbose {
            table.add_other_periods();
            table.add_write_stalls();
            table.add_details();
        }
    }

    let definition = wrap_text(&availability::definition(&runs[0]), LINE_WIDTH, 2);
    lines.push(style.paint(Highlight::Dim, &definition));
    lines
}

/// The text and highlight of a table cell. A line break in the text takes effect only if the text is too wide.
struct Cell {
    text: String,
    highlight: Option<Highlight>,
}

impl Cell {
    fn plain(text: impl ToString) -> Cell {
        Cell {
            text: text.to_string(),
            highlight: None,
        }
    }

    fn highlighted(text: impl ToString, highlight: Highlight) -> Cell {
        Cell {
            text: text.to_string(),
            highlight: Some(highlight),
        }
    }

    /// Creates a cell for a count that should be zero.
    fn anomaly_count(count: u64) -> Cell {
        let highlight = if count > 0 { Highlight::Bad } else { Highlight::Good };
        Cell::highlighted(count, highlight)
    }

    fn fit_to_column(&self, width: usize) -> TextCell {
        TextCell {
            lines: self.wrap(width - GAP),
            highlight: self.highlight,
        }
    }

    /// Returns the text as lines of at most `width` characters, each with the indentation of the text.
    fn wrap(&self, width: usize) -> Vec<String> {
        if self.text.chars().count() <= width {
            return vec![self.text.replace('\n', " ")];
        }

        let indent = if self.text.starts_with("  ") { "  " } else { "" };
        let text = &self.text[indent.len()..];
        let width = width - indent.len();

        let mut lines = Vec::new();
        for line in wrap_name(text, width) {
            // The name of an external program can contain a path that is wider than the column.
            let characters: Vec<char> = line.chars().collect();
            for piece in characters.chunks(width) {
                let piece: String = piece.iter().collect();
                lines.push(format!("{indent}{piece}"));
            }
        }
        lines
    }
}

/// A table that is being appended to `lines`.
struct Table<'a> {
    runs: &'a [CompletedRun],
    column_width: usize,
    style: TerminalStyle,
    lines: &'a mut Vec<String>,
}

impl Table<'_> {
    fn add_row(&mut self, label: &str, cell: impl Fn(&CompletedRun) -> Cell) {
        let mut row = vec![Cell::plain(label).fit_to_column(LABEL_WIDTH)];
        for run in self.runs {
            row.push(cell(run).fit_to_column(self.column_width));
        }

        let columns = [LABEL_WIDTH, self.column_width].map(Column::Fixed);
        self.lines.extend(format_rows(&columns, [row], self.style));
    }

    /// Adds a row that only a key-value store has, unless no system is one.
    fn add_store_row(&mut self, label: &str, cell: impl Fn(&CompletedRun) -> Cell) {
        let is_store = |run: &CompletedRun| run.outcome.properties.0.contains_key(&CheckName::SplitBrain);
        if !self.runs.iter().any(is_store) {
            return;
        }

        self.add_row(label, |run| {
            if is_store(run) {
                cell(run)
            } else {
                Cell::plain("not applicable")
            }
        });
    }

    fn add_summary(&mut self) {
        self.add_row("", |run| Cell::highlighted(&run.outcome.system, Highlight::Strong));
        self.add_row("verdict", verdict_cell);
        if self.runs.iter().any(|run| run.outcome.ended_early) {
            self.add_row("ended early, having failed", |run| match run.outcome.ended_early_ms() {
                Some(ms) => Cell::plain(format!("at {}", format_short_seconds(ms))),
                None => Cell::plain("no"),
            });
        }

        self.add_row("linearizable", |run| property_cell(run, CheckName::Linearizability));
        self.add_store_row("two leaders serving writes", two_writers_cell);
        self.add_store_row("acknowledged writes lost", |run| {
            Cell::anomaly_count(run.outcome.lost_acked_writes)
        });
        self.add_availability(main_period(&self.runs[0]));
    }

    fn add_availability(&mut self, period: &str) {
        let first = &self.runs[0];
        self.lines
            .push(format!("availability {}", describe_period(first, period)));

        for (index, entry) in availability::sites(first, period).enumerate() {
            self.add_row(&format!("  {}", describe_site(first, &entry.site)), |run| {
                let served = availability::sites(run, period).nth(index).map(|entry| entry.served);
                Cell::plain(format_served(served.unwrap_or_default()))
            });
        }
    }

    /// Adds the periods that the summary omits. The whole run comes last, so that its totals follow it.
    fn add_other_periods(&mut self) {
        let first = &self.runs[0];
        if first.outcome.operation_counts("settled").offered > 0 {
            self.add_availability("settled");
        }
        if main_period(first) != "run" {
            self.add_availability("run");
        }

        self.add_row("  requests served late", |run| {
            Cell::plain(run.outcome.operation_counts("run").late)
        });
        self.add_row("  requests never served", |run| {
            Cell::plain(run.outcome.operation_counts("run").unserved)
        });
    }

    /// Adds rows for each fault of the first run: how long writes stalled during it, and after it.
    fn add_write_stalls(&mut self) {
        let outages = &self.runs[0].outcome.outages;
        if !outages.is_empty() {
            self.lines.push("longest write stall".into());
        }

        for (index, outage) in outages.iter().enumerate() {
            // Returns the cell for one duration of the same outage in `run`.
            let stall_cell = |run: &CompletedRun, duration_ms: fn(&WriteOutage) -> Option<u64>| {
                // A triggered fault may fire under only some of the systems.
                let own = run.outcome.outages.get(index).filter(|own| own.fault == outage.fault);
                match own.and_then(duration_ms) {
                    Some(ms) => Cell::plain(format_seconds(Duration::from_millis(ms))),
                    None => Cell::plain("-"),
                }
            };

            let label = format!("  during {} at {}", outage.fault, format_short_seconds(outage.from_ms));
            self.add_row(&label, |run| stall_cell(run, |own| Some(own.during_ms)));
            if outage.after_ms.is_some() {
                self.add_row("    after it ended", |run| stall_cell(run, |own| own.after_ms));
            }
        }
    }

    fn add_details(&mut self) {
        self.add_store_row("conflicting writes", |run| {
            Cell::anomaly_count(run.outcome.conflicting_acks)
        });
        self.add_row("replicas equal at the end", |run| {
            property_cell(run, CheckName::Convergence)
        });

        if self.runs.iter().any(|run| reports_roles(&run.trace)) {
            self.add_row("leader changes", |run| Cell::plain(run.outcome.leader_changes));
            self.add_row("two nodes claiming to lead", leader_overlap_cell);
            self.add_row("  requests served by them", overlap_acks_cell);
        }

        for node in self.runs[0].trace.node_ids() {
            self.add_row(&format!("requests served by {node}"), |run| {
                Cell::plain(run.outcome.acks_by_node.get(&node).copied().unwrap_or(0))
            });
        }

        self.add_row("messages sent", |run| Cell::plain(run.outcome.counters.messages_sent));
        self.add_row("  dropped", |run| Cell::plain(run.outcome.counters.messages_dropped));
        self.add_row("  reordered", |run| {
            Cell::plain(run.outcome.counters.messages_reordered)
        });
        self.add_row("  duplicated", |run| {
            Cell::plain(run.outcome.counters.messages_duplicated)
        });

        self.add_row("digest", |run| {
            let prefix: String = run.outcome.digest.to_string().chars().take(12).collect();
            Cell::highlighted(prefix, Highlight::Dim)
        });
    }
}

fn leader_overlap_cell(run: &CompletedRun) -> Cell {
    let overlap_s = run.outcome.leader_overlap_s;
    if overlap_s > 0.0 {
        Cell::plain(describe_occurrence(overlap_s))
    } else {
        Cell::plain("no")
    }
}

/// Returns the number of requests that each node served while two nodes claimed to lead.
fn overlap_acks_cell(run: &CompletedRun) -> Cell {
    let acks = acks_during_overlaps(&overlaps(&run.trace), &run.history, &run.trace);
    if acks.is_empty() {
        return Cell::plain("-");
    }

    let counts: Vec<String> = acks
        .iter()
        .map(|(node, acks)| format!("{acks} by {}", run.trace.name(*node)))
        .collect();
    Cell::plain(counts.join(",\n"))
}

/// Returns the verdict cell, which names each kind of violated property.
fn verdict_cell(run: &CompletedRun) -> Cell {
    let outcome = &run.outcome;
    if outcome.verdict == Verdict::Inconclusive {
        return Cell::highlighted("inconclusive", Highlight::Warn);
    }

    let mut violated = Vec::new();
    if outcome.safety_violations().next().is_some() {
        let is_split_brain = outcome.violates(CheckName::SplitBrain);
        violated.push(if is_split_brain {
            "split-brain"
        } else {
            "safety violation"
        });
    }
    if outcome.liveness_violations().next().is_some() {
        violated.push("liveness violation");
    }
    if outcome.violates(CheckName::ConnectedMajority) {
        violated.push("unavailable");
    }

    let name = if violated.is_empty() {
        "pass".into()
    } else {
        violated.join(" and ")
    };
    if !has_expectation(run) {
        let highlight = if violated.is_empty() {
            Highlight::Good
        } else {
            Highlight::Bad
        };
        Cell::highlighted(name, highlight)
    } else if unmet_expectations(&run.spec.settings, outcome).is_empty() {
        Cell::highlighted(format!("{name},\nas expected"), Highlight::Good)
    } else {
        Cell::highlighted(format!("{name},\nnot as expected"), Highlight::Bad)
    }
}

/// Returns whether a property held, or else its status.
fn property_cell(run: &CompletedRun, check: CheckName) -> Cell {
    match run.outcome.properties.0.get(&check) {
        Some(PropertyStatus::Held { .. }) => Cell::highlighted("yes", Highlight::Good),
        Some(PropertyStatus::Violated { .. }) => Cell::highlighted("no", Highlight::Bad),
        Some(PropertyStatus::NotChecked { .. }) => Cell::highlighted("not checked", Highlight::Warn),
        Some(PropertyStatus::NotObservable { .. }) => Cell::plain("not observable"),
        Some(PropertyStatus::NoEvidence { .. }) => Cell::plain("no evidence"),
        Some(PropertyStatus::NotApplicable { .. }) | None => Cell::plain("not applicable"),
    }
}

fn two_writers_cell(run: &CompletedRun) -> Cell {
    let duration_s = run.outcome.two_writers_s;
    if duration_s >= MIN_DURATION_S {
        Cell::highlighted(describe_occurrence(duration_s), Highlight::Bad)
    } else if has_two_writers(run) {
        Cell::highlighted("yes", Highlight::Bad)
    } else {
        Cell::highlighted("no", Highlight::Good)
    }
}
