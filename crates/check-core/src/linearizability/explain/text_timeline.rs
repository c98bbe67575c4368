//! Text timelines of the operations in a witness or a linearization.

use super::merge_linearizations::LinearizationPoint;
use super::{format_operation, format_time_ns};
use crate::history::ColumnarHistory;
use crate::history::columnar::{INITIAL_CLIENT, NEVER_NS, OperationRow, RegisterCall};
use crate::linearizability::Witness;
use crate::linearizability::violation_witness::WitnessReason;
use std::fmt::Write;

/// The level of detail at which to render a long witness or linearization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimelineDetail {
    /// The essential operations, plus others up to a total of [`TimelineDetail::MAX_OPERATIONS`].
    Core,
    /// Every operation.
    All,
}

impl TimelineDetail {
    /// The maximum number of operations in an abridged timeline.
    pub const MAX_OPERATIONS: usize = 24;

    /// The maximum number of writes of the observed value that are chosen first. The remaining rows go to the
    /// operations that are closest in time.
    const MAX_PRIORITY_WRITES: usize = 3;
}

/// One row of a timeline.
pub(super) enum TimelineRow {
    Bar(Bar),
    /// A nemesis action: its name, its formatted time and its step on the time axis.
    Nemesis(String, String, usize),
    /// A note about omitted operations.
    Gap(String),
}

/// The rows of a timeline and the number of steps on its time axis.
pub(super) struct Timeline {
    pub lines: Vec<TimelineRow>,
    pub steps: usize,
}

/// The interval of one operation, in steps of the time axis. `to` is `None` if the outcome is indeterminate.
pub(super) struct Bar {
    pub row: OperationRow,
    pub client: String,
    pub description: String,
    pub times: String,
    pub from: usize,
    pub to: Option<usize>,
    /// The linearization point, if the timeline shows one.
    pub point: Option<usize>,
}

/// Returns the IDs of the witness's operations that a timeline shows, in order.
///
/// The operation that breaks linearizability is always included. The rest are chosen by priority: the other essential
/// operations, the nearest writes of the observed value, and the operations closest in time.
pub fn timeline_operation_ids(columns: &ColumnarHistory, witness: &Witness, detail: TimelineDetail) -> Vec<u32> {
    let all = &witness.operations;
    if detail == TimelineDetail::All || all.len() <= TimelineDetail::MAX_OPERATIONS {
        return all.clone();
    }
    let row = |id: &u32| columns.index_of(*id).map(|at| columns.row(at));
    let mut chosen = witness.reason.essential_operations();
    if let WitnessReason::NoLinearization {
        breaking_operation: None,
        ..
    } = witness.reason
    {
        // The breaking response is unknown, but it is one of the last.
        let last = all
            .iter()
            .filter(|id| row(id).is_some_and(|row| row.end_ns == witness.at_ns))
            .copied();
        chosen.splice(..0, last);
    }
    let first = chosen.first().and_then(row);
    let seen = first.and_then(|row| match row.call {
        RegisterCall::Get(value)
        | RegisterCall::Cas { expected: value, .. }
        | RegisterCall::CasMismatch { found: Some(value), .. } => value,
        _ => None,
    });
    let writes_observed = |row: &OperationRow| matches!(row.call, RegisterCall::Put(value) | RegisterCall::Cas { new: value, .. } if Some(value) == seen);
    let at_ns = first.map_or(witness.at_ns, |row| row.start_ns);
    let mut others: Vec<OperationRow> = all.iter().filter_map(row).collect();
    others.sort_by_key(|row| (row.start_ns.abs_diff(at_ns), row.id));
    chosen.extend(
        others
            .iter()
            .filter(|row| writes_observed(row))
            .take(TimelineDetail::MAX_PRIORITY_WRITES)
            .map(|row| row.id),
    );
    chosen.extend(others.iter().map(|row| row.id));
    let mut distinct: Vec<u32> = Vec::new();
    for id in chosen {
        if distinct.len() < TimelineDetail::MAX_OPERATIONS && !distinct.contains(&id) {
            distinct.push(id);
        }
    }
    all.iter().copied().filter(|id| distinct.contains(id)).collect()
}

/// The maximum number of nemesis events in a timeline. The latest ones are kept.
const MAX_NEMESIS_EVENTS: usize = 12;

impl Timeline {
    /// Creates a timeline of a witness's operations, in order of invocation.
    pub(crate) fn from_witness(columns: &ColumnarHistory, witness: &Witness, detail: TimelineDetail) -> Timeline {
        let shown: Vec<(u32, Option<u64>)> = timeline_operation_ids(columns, witness, detail)
            .into_iter()
            .map(|id| (id, None))
            .collect();
        Timeline::new(columns, &witness.operations, &shown, " in the witness")
    }

    /// Creates a timeline of a linearization, with each operation's linearization point.
    pub(crate) fn from_linearization(
        columns: &ColumnarHistory,
        order: &[LinearizationPoint],
        detail: TimelineDetail,
    ) -> Timeline {
        let max_shown = if detail == TimelineDetail::All {
            order.len()
        } else {
            TimelineDetail::MAX_OPERATIONS
        };
        let all: Vec<u32> = order.iter().map(|point| point.id).collect();
        let shown: Vec<(u32, Option<u64>)> = order
            .iter()
            .take(max_shown)
            .map(|point| (point.id, Some(point.at_ns)))
            .collect();
        Timeline::new(columns, &all, &shown, "")
    }

    /// Lays out operations on a time axis that advances one step for each distinct timestamp. The axis shows the order
    /// of the operations but not their duration.
    fn new(columns: &ColumnarHistory, all: &[u32], shown: &[(u32, Option<u64>)], gap_suffix: &str) -> Timeline {
        let row = |(id, point): &(u32, Option<u64>)| columns.index_of(*id).map(|at| (columns.row(at), *point));
        let rows: Vec<(OperationRow, Option<u64>)> = shown.iter().filter_map(row).collect();
        // Invocations precede completions at equal times.
        let mut instants: Vec<(u64, bool)> = rows
            .iter()
            .flat_map(|(row, _)| [(row.start_ns, false), (row.end_ns, true)])
            .collect();
        instants.retain(|(at, _)| *at != NEVER_NS);
        instants.extend(rows.iter().filter_map(|(_, point)| point.map(|at_ns| (at_ns, false))));
        let last_ns = instants.iter().max().map_or(0, |(at_ns, _)| *at_ns);
        let first_ns = instants.iter().min().map_or(0, |(at_ns, _)| *at_ns);
        // A fault that started before the first operation may still be active.
        let until = columns.nemesis_events.partition_point(|event| event.at_ns <= last_ns);
        let before = columns.nemesis_events.partition_point(|event| event.at_ns < first_ns);
        let nemesis_events = &columns.nemesis_events[before
            .saturating_sub(1)
            .max(until.saturating_sub(MAX_NEMESIS_EVENTS))
            .min(until)..until];
        instants.extend(nemesis_events.iter().map(|event| (event.at_ns, false)));
        instants.sort();
        instants.dedup();
        let step = |instant| {
            instants
                .binary_search(&instant)
                .expect("every instant should be on the axis")
        };
        let bar = |(row, point): (OperationRow, Option<u64>)| Bar {
            client: if row.client == INITIAL_CLIENT {
                "initially".to_owned()
            } else {
                columns.format_client(row.client)
            },
            description: format_operation(columns, &row),
            times: match row.end_ns {
                _ if row.client == INITIAL_CLIENT => String::new(),
                NEVER_NS => format!("{}, unknown", format_time_ns(row.start_ns)),
                end_ns => format!("{} to {}", format_time_ns(row.start_ns), format_time_ns(end_ns)),
            },
            from: step((row.start_ns, false)),
            to: (row.end_ns != NEVER_NS).then(|| step((row.end_ns, true))),
            point: point.map(|at_ns| step((at_ns, false))),
            row,
        };
        let mut lines: Vec<TimelineRow> = nemesis_events
            .iter()
            .map(|event| {
                TimelineRow::Nemesis(
                    event.name.clone(),
                    format_time_ns(event.at_ns),
                    step((event.at_ns, false)),
                )
            })
            .collect();
        let gap = |omitted: usize| {
            TimelineRow::Gap(format!(
                "... {omitted} more operation{}{gap_suffix}",
                if omitted == 1 { "" } else { "s" }
            ))
        };
        let mut omitted = 0;
        let mut bars = rows.into_iter().map(bar).peekable();
        for id in all {
            match bars.next_if(|bar| bar.row.id == *id) {
                Some(bar) => {
                    if omitted > 0 {
                        lines.push(gap(std::mem::take(&mut omitted)));
                    }
                    lines.push(TimelineRow::Bar(bar));
                }
                None => omitted += 1,
            }
        }
        if omitted > 0 {
            lines.push(gap(omitted));
        }
        Timeline {
            lines,
            steps: instants.len(),
        }
    }

    /// Renders the timeline for a terminal of `width` columns, in ASCII unless `unicode` is set. The output ends with a
    /// newline.
    pub(crate) fn render(&self, width: usize, unicode: bool) -> String {
        let [open, line, close, fading, point, mark, below] = if unicode {
            ['├', '─', '┤', '┄', '●', '▼', '┊']
        } else {
            ['|', '-', '|', '.', 'o', 'v', ':']
        };
        // The client, description and times columns are each as wide as their longest entry.
        let labels = |line: &TimelineRow| match line {
            TimelineRow::Bar(bar) => [bar.client.clone(), bar.description.clone(), bar.times.clone()],
            TimelineRow::Nemesis(description, time_text, _) => {
                ["nemesis".to_owned(), description.clone(), time_text.clone()]
            }
            TimelineRow::Gap(_) => Default::default(),
        };
        let widths = [0, 1, 2].map(|column| {
            self.lines
                .iter()
                .map(|line| labels(line)[column].chars().count())
                .max()
                .unwrap_or(0)
        });
        let [client_width, description_width, _] = widths;
        // Use at least one column per step so that the order of operations is visible.
        let axis = width
            .saturating_sub(widths.iter().sum::<usize>() + 6)
            .clamp(self.steps.max(2), 8 * self.steps.max(1));
        let column_of = |step: usize| {
            if self.steps <= 1 {
                0
            } else {
                step * (axis - 1) / (self.steps - 1)
            }
        };
        let mut text = String::new();
        let mut blank = vec![' '; axis];
        for row in &self.lines {
            let mut cells = blank.clone();
            match row {
                TimelineRow::Gap(omitted) => {
                    let _ = writeln!(text, "{omitted}");
                    continue;
                }
                TimelineRow::Nemesis(_, _, at) => {
                    cells[column_of(*at)] = mark;
                    blank[column_of(*at)] = below;
                }
                TimelineRow::Bar(bar) => {
                    let from = column_of(bar.from);
                    match bar.to.map(column_of) {
                        Some(to) => {
                            cells[from..to].fill(line);
                            cells[to] = close;
                        }
                        None => cells[from..].fill(fading),
                    }
                    cells[from] = open;
                    if let Some(at) = bar.point {
                        cells[column_of(at)] = point;
                    }
                }
            }
            let [client, description, time_text] = labels(row);
            let cells = String::from_iter(cells);
            let line = format!("{client:client_width$}  {description:description_width$}  {cells}  {time_text}");
            let _ = writeln!(text, "{}", line.trim_end());
        }
        text
    }
}

/// Renders a witness as a timeline for a terminal of `width` columns, in ASCII unless `unicode` is set. The output ends
/// with a newline.
pub fn witness_timeline(
    columns: &ColumnarHistory,
    witness: &Witness,
    width: usize,
    unicode: bool,
    detail: TimelineDetail,
) -> String {
    Timeline::from_witness(columns, witness, detail).render(width, unicode)
}

/// Renders a linearization like [`witness_timeline`], from top to bottom, with a dot at each linearization point.
pub fn linearization_timeline(
    columns: &ColumnarHistory,
    order: &[LinearizationPoint],
    width: usize,
    unicode: bool,
    detail: TimelineDetail,
) -> String {
    Timeline::from_linearization(columns, order, detail).render(width, unicode)
}
