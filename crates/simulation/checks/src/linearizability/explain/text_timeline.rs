//! Text timelines of the operations in a witness or a linearization.

use super::merge_linearizations::LinearizationPoint;
use super::{format_operation, format_time};
use crate::history::ColumnarHistory;
use crate::history::columnar::{INITIAL_CLIENT, NemesisEvent, OperationRow, RegisterCall};
use crate::linearizability::Witness;
use crate::linearizability::violation_witness::WitnessReason;
use schism_trace::time::ScenarioTime;
use std::fmt::Write;
use tiny_sort::stable::{sort, sort_by_key};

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
    Nemesis {
        name: String,
        time: String,
        step: usize,
    },
    /// A note about omitted operations.
    Gap(String),
}

/// The text beside the drawing of a row.
#[derive(Default)]
struct Labels<'a> {
    client: &'a str,
    description: &'a str,
    times: &'a str,
}

impl TimelineRow {
    fn labels(&self) -> Labels<'_> {
        match self {
            TimelineRow::Bar(bar) => Labels {
                client: &bar.client,
                description: &bar.description,
                times: &bar.times,
            },
            TimelineRow::Nemesis { name, time, .. } => Labels {
                client: "nemesis",
                description: name,
                times: time,
            },
            TimelineRow::Gap(_) => Labels::default(),
        }
    }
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

impl Bar {
    fn new(columns: &ColumnarHistory, row: OperationRow, point: Option<ScenarioTime>, axis: &[Tick]) -> Bar {
        Bar {
            client: if row.client == INITIAL_CLIENT {
                "initially".to_owned()
            } else {
                columns.format_client(row.client)
            },
            description: format_operation(columns, &row),
            times: match row.end {
                _ if row.client == INITIAL_CLIENT => String::new(),
                ScenarioTime::NEVER => format!("{}, unknown", format_time(row.start)),
                end => format!("{} to {}", format_time(row.start), format_time(end)),
            },
            from: Tick::start(row.start).step_on(axis),
            to: (row.end != ScenarioTime::NEVER).then(|| Tick::end(row.end).step_on(axis)),
            point: point.map(|at| Tick::start(at).step_on(axis)),
            row,
        }
    }

    /// Draws the bar into `cells`, given the column of each step.
    fn draw(&self, cells: &mut [char], glyphs: &Glyphs, column_of: impl Fn(usize) -> usize) {
        let from = column_of(self.from);
        match self.to.map(&column_of) {
            Some(to) => {
                cells[from..to].fill(glyphs.line);
                cells[to] = glyphs.close;
            }
            None => cells[from..].fill(glyphs.indeterminate),
        }
        cells[from] = glyphs.open;

        if let Some(step) = self.point {
            cells[column_of(step)] = glyphs.point;
        }
    }
}

/// An instant on the time axis. Invocations precede completions at equal times.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Tick {
    at: ScenarioTime,
    is_completion: bool,
}

impl Tick {
    fn start(at: ScenarioTime) -> Tick {
        Tick {
            at,
            is_completion: false,
        }
    }

    fn end(at: ScenarioTime) -> Tick {
        Tick {
            at,
            is_completion: true,
        }
    }

    fn step_on(self, axis: &[Tick]) -> usize {
        axis.binary_search(&self).expect("every instant should be on the axis")
    }
}

/// The characters with which a timeline is drawn.
struct Glyphs {
    open: char,
    line: char,
    close: char,
    indeterminate: char,
    point: char,
    nemesis: char,
    below_nemesis: char,
}

impl Glyphs {
    const UNICODE: Glyphs = Glyphs {
        open: '├',
        line: '─',
        close: '┤',
        indeterminate: '┄',
        point: '●',
        nemesis: '▼',
        below_nemesis: '┊',
    };
    const ASCII: Glyphs = Glyphs {
        open: '|',
        line: '-',
        close: '|',
        indeterminate: '.',
        point: 'o',
        nemesis: 'v',
        below_nemesis: ':',
    };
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

    let mut chosen: Vec<u32> = Vec::new();
    for id in ids_by_priority(columns, witness) {
        if chosen.len() < TimelineDetail::MAX_OPERATIONS && !chosen.contains(&id) {
            chosen.push(id);
        }
    }
    all.iter().copied().filter(|id| chosen.contains(id)).collect()
}

/// Returns the IDs among the witness's `rows` that are needed to follow its proof, starting with the operation that
/// breaks linearizability.
fn essential_ids(witness: &Witness, rows: &[OperationRow]) -> Vec<u32> {
    let mut ids = Vec::new();
    if let WitnessReason::NoLinearization {
        breaking_operation: None,
        ..
    } = witness.reason
    {
        // The breaking response is unknown, but it is one of the last.
        ids.extend(rows.iter().filter(|row| row.end == witness.at).map(|row| row.id));
    }
    ids.extend(witness.reason.essential_operations());
    ids
}

/// Returns the IDs of the witness's operations, the most important first. An ID may appear more than once.
fn ids_by_priority(columns: &ColumnarHistory, witness: &Witness) -> Vec<u32> {
    let row_of = |id: &u32| columns.index_of(*id).map(|index| columns.row(index));
    let mut rows: Vec<OperationRow> = witness.operations.iter().filter_map(row_of).collect();

    let mut ids = essential_ids(witness, &rows);

    // The first ID is that of the operation that breaks linearizability. Rank the others by their distance from it.
    let breaking = ids.first().and_then(row_of);
    let focus = breaking.map_or(witness.at, |row| row.start);
    let distance = |time: ScenarioTime| time.max(focus) - time.min(focus);
    sort_by_key(&mut rows, |row| (distance(row.start), row.id));

    if let Some(observed) = breaking.and_then(observed_value) {
        let writes = rows.iter().filter(|row| writes_value(row, observed));
        ids.extend(writes.take(TimelineDetail::MAX_PRIORITY_WRITES).map(|row| row.id));
    }

    ids.extend(rows.iter().map(|row| row.id));
    ids
}

/// Returns the value that `row` found, unless it found none or reported none.
fn observed_value(row: OperationRow) -> Option<u64> {
    match row.call {
        RegisterCall::Get(value)
        | RegisterCall::Cas { expected: value, .. }
        | RegisterCall::CasMismatch { found: Some(value), .. } => value,
        _ => None,
    }
}

fn writes_value(row: &OperationRow, value: u64) -> bool {
    matches!(row.call, RegisterCall::Put(new) | RegisterCall::Cas { new, .. } if new == value)
}

/// The maximum number of nemesis events in a timeline. The latest ones are kept.
const MAX_NEMESIS_EVENTS: usize = 12;

/// Returns the nemesis events to show beside the operations at `ticks`.
fn nemesis_events_during<'a>(events: &'a [NemesisEvent], ticks: &[Tick]) -> &'a [NemesisEvent] {
    let first = ticks.iter().min().map_or(ScenarioTime::ZERO, |tick| tick.at);
    let last = ticks.iter().max().map_or(ScenarioTime::ZERO, |tick| tick.at);

    // A fault that started before the first operation may still be active.
    let start = events.partition_point(|event| event.at < first).saturating_sub(1);
    let end = events.partition_point(|event| event.at <= last);
    let start = start.clamp(end.saturating_sub(MAX_NEMESIS_EVENTS), end);
    &events[start..end]
}

/// Returns a row for each of `bars`, and a gap for each run of the IDs in `all` that have no bar.
fn rows_with_gaps(all: &[u32], bars: impl Iterator<Item = Bar>, gap_suffix: &str) -> Vec<TimelineRow> {
    let gap = |omitted: usize| {
        let plural = if omitted == 1 { "" } else { "s" };
        TimelineRow::Gap(format!("... {omitted} more operation{plural}{gap_suffix}"))
    };

    let mut lines = Vec::new();
    let mut omitted = 0;
    let mut bars = bars.peekable();
    for id in all {
        let Some(bar) = bars.next_if(|bar| bar.row.id == *id) else {
            omitted += 1;
            continue;
        };
        if omitted > 0 {
            lines.push(gap(omitted));
            omitted = 0;
        }
        lines.push(TimelineRow::Bar(bar));
    }

    if omitted > 0 {
        lines.push(gap(omitted));
    }
    lines
}

/// Returns the ticks for the invocation, completion and linearization point of each operation, unsorted.
fn operation_ticks(rows: &[(OperationRow, Option<ScenarioTime>)]) -> Vec<Tick> {
    let mut ticks = Vec::new();
    for (row, point) in rows {
        ticks.push(Tick::start(row.start));
        if row.end != ScenarioTime::NEVER {
            ticks.push(Tick::end(row.end));
        }
        if let Some(point) = point {
            ticks.push(Tick::start(*point));
        }
    }
    ticks
}

impl Timeline {
    /// Creates a timeline of a witness's operations, in order of invocation.
    pub(crate) fn from_witness(columns: &ColumnarHistory, witness: &Witness, detail: TimelineDetail) -> Timeline {
        let shown: Vec<(u32, Option<ScenarioTime>)> = timeline_operation_ids(columns, witness, detail)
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
        let shown: Vec<(u32, Option<ScenarioTime>)> = order
            .iter()
            .take(max_shown)
            .map(|point| (point.id, Some(point.at)))
            .collect();
        Timeline::new(columns, &all, &shown, "")
    }

    /// Lays out operations on a time axis that advances one step for each distinct timestamp. The axis shows the order
    /// of the operations but not their duration.
    ///
    /// `shown` holds the IDs among `all` to draw, each with its linearization point if it has one.
    fn new(
        columns: &ColumnarHistory,
        all: &[u32],
        shown: &[(u32, Option<ScenarioTime>)],
        gap_suffix: &str,
    ) -> Timeline {
        let mut rows = Vec::new();
        for &(id, point) in shown {
            if let Some(index) = columns.index_of(id) {
                rows.push((columns.row(index), point));
            }
        }

        let mut axis = operation_ticks(&rows);
        let nemesis_events = nemesis_events_during(&columns.nemesis_events, &axis);
        axis.extend(nemesis_events.iter().map(|event| Tick::start(event.at)));
        sort(&mut axis);
        axis.dedup();

        let nemesis_rows = nemesis_events.iter().map(|event| TimelineRow::Nemesis {
            name: event.to_string(),
            time: format_time(event.at),
            step: Tick::start(event.at).step_on(&axis),
        });
        let bars = rows
            .into_iter()
            .map(|(row, point)| Bar::new(columns, row, point, &axis));
        Timeline {
            lines: nemesis_rows.chain(rows_with_gaps(all, bars, gap_suffix)).collect(),
            steps: axis.len(),
        }
    }

    /// Returns the length of the longest entry in a column of labels.
    fn label_width(&self, column: fn(Labels<'_>) -> &str) -> usize {
        let widths = self.lines.iter().map(|line| column(line.labels()).chars().count());
        widths.max().unwrap_or(0)
    }

    /// Returns the width of the time axis. It has at least one column per step, so that the order of operations is
    /// visible, even if that exceeds the `available` columns.
    fn axis_width(&self, available: usize) -> usize {
        const MAX_COLUMNS_PER_STEP: usize = 8;
        available.clamp(self.steps.max(2), MAX_COLUMNS_PER_STEP * self.steps.max(1))
    }

    /// Returns the column of `step`. The steps are spread evenly from the first column to the last.
    fn column_of(&self, step: usize, axis_width: usize) -> usize {
        if self.steps <= 1 {
            0
        } else {
            step * (axis_width - 1) / (self.steps - 1)
        }
    }

    /// Renders the timeline for a terminal of `width` columns, in ASCII unless `unicode` is set. The output ends with a
    /// newline.
    pub(crate) fn render(&self, width: usize, unicode: bool) -> String {
        const SEPARATORS_WIDTH: usize = 3 * "  ".len();
        let glyphs = if unicode { Glyphs::UNICODE } else { Glyphs::ASCII };
        let client_width = self.label_width(|labels| labels.client);
        let description_width = self.label_width(|labels| labels.description);
        let times_width = self.label_width(|labels| labels.times);

        let labels_width = client_width + description_width + times_width + SEPARATORS_WIDTH;
        let axis_width = self.axis_width(width.saturating_sub(labels_width));
        let column_of = |step: usize| self.column_of(step, axis_width);

        let mut text = String::new();
        // Each nemesis event leaves a vertical line in the background of all later rows.
        let mut background = vec![' '; axis_width];
        for row in &self.lines {
            let mut cells = background.clone();
            match row {
                TimelineRow::Gap(omitted) => {
                    let _ = writeln!(text, "{omitted}");
                    continue;
                }
                TimelineRow::Nemesis { step, .. } => {
                    cells[column_of(*step)] = glyphs.nemesis;
                    background[column_of(*step)] = glyphs.below_nemesis;
                }
                TimelineRow::Bar(bar) => bar.draw(&mut cells, &glyphs, column_of),
            }

            let Labels {
                client,
                description,
                times,
            } = row.labels();
            let cells: String = cells.into_iter().collect();
            let line = format!("{client:client_width$}  {description:description_width$}  {cells}  {times}");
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
