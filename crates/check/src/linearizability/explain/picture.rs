//! Operations as intervals, in text: those of a witness, or all in an order that explains them.

use super::order::Placed;
use super::{operation_text, time};
use crate::history::Columns;
use crate::history::columns::{Call, INITIAL_CLIENT, NEVER_NS, Row};
use crate::linearizability::Witness;
use crate::linearizability::witness::Reason;
use crate::sort::ColdSort;
use std::fmt::Write;

/// How much of a long argument to draw.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// The operations that the argument cannot do without, and others up to [`Extent::MOST`] operations in all.
    Core,
    /// Every operation.
    All,
}

impl Extent {
    /// More operations than this do not make a picture clearer.
    pub const MOST: usize = 24;

    /// How many writes of the value that was seen are shown, before operations that are near in time.
    const WRITES: usize = 3;
}

/// One line of a picture.
pub(super) enum Line {
    Bar(Bar),
    /// What a nemesis did, when, and the step of that instant.
    Mark(String, String, usize),
    /// What is left out.
    Gap(String),
}

/// Lines, and how many steps their time axis has.
pub(super) struct Picture {
    pub lines: Vec<Line>,
    pub steps: usize,
}

/// One bar: where it begins and ends, in steps of the time axis; the end is missing if the outcome is unknown.
pub(super) struct Bar {
    pub row: Row,
    pub who: String,
    pub what: String,
    pub when: String,
    pub from: usize,
    pub to: Option<usize>,
    /// When it took effect, if the picture says so.
    pub point: Option<usize>,
}

/// The witness's operations that a picture shows, in order. They always include the operation that breaks the history.
/// Then come operations named by the argument, then the nearest writes of the value that was seen, then those nearest
/// in time.
pub fn shown(columns: &Columns, witness: &Witness, extent: Extent) -> Vec<u32> {
    let all = &witness.operations;
    if extent == Extent::All || all.len() <= Extent::MOST {
        return all.clone();
    }
    let row = |id: &u32| columns.find(*id).map(|at| columns.row(at));
    let mut chosen = witness.reason.essential();
    if let Reason::NoOrder { breaks: None, .. } = witness.reason {
        // It is unknown which answer breaks the history, but it is one of the last.
        let last = all.iter().filter(|id| row(id).is_some_and(|row| row.end_ns == witness.at_ns)).copied();
        chosen.splice(..0, last);
    }
    let first = chosen.first().and_then(row);
    let seen = first.and_then(|row| match row.call {
        Call::Get(value) | Call::Cas { expected: value, .. } | Call::CasMismatch { found: Some(value), .. } => value,
        _ => None,
    });
    let writes_it =
        |row: &Row| matches!(row.call, Call::Put(value) | Call::Cas { new: value, .. } if Some(value) == seen);
    let at_ns = first.map_or(witness.at_ns, |row| row.start_ns);
    let mut others: Vec<Row> = all.iter().filter_map(row).collect();
    others.cold_sort_by_key(|row| (row.start_ns.abs_diff(at_ns), row.id));
    chosen.extend(others.iter().filter(|row| writes_it(row)).take(Extent::WRITES).map(|row| row.id));
    chosen.extend(others.iter().map(|row| row.id));
    let mut distinct: Vec<u32> = Vec::new();
    for id in chosen {
        if distinct.len() < Extent::MOST && !distinct.contains(&id) {
            distinct.push(id);
        }
    }
    all.iter().copied().filter(|id| distinct.contains(id)).collect()
}

/// More events of a nemesis than this hide the operations; those before the end matter most.
const MARKS: usize = 12;

impl Picture {
    /// The operations of a witness, by invocation.
    pub(crate) fn of_witness(columns: &Columns, witness: &Witness, extent: Extent) -> Picture {
        let shown: Vec<(u32, Option<u64>)> = shown(columns, witness, extent).into_iter().map(|id| (id, None)).collect();
        Picture::new(columns, &witness.operations, &shown, " of the argument")
    }

    /// Operations in an order that explains them, each with the instant at which it took effect.
    pub(crate) fn of_order(columns: &Columns, order: &[Placed], extent: Extent) -> Picture {
        let most = if extent == Extent::All { order.len() } else { Extent::MOST };
        let all: Vec<u32> = order.iter().map(|placed| placed.id).collect();
        let shown: Vec<(u32, Option<u64>)> =
            order.iter().take(most).map(|placed| (placed.id, Some(placed.at_ns))).collect();
        Picture::new(columns, &all, &shown, "")
    }

    /// Places operations on an axis with one step per distinct instant: their order matters, not their duration.
    fn new(columns: &Columns, all: &[u32], shown: &[(u32, Option<u64>)], of: &str) -> Picture {
        let row = |(id, point): &(u32, Option<u64>)| columns.find(*id).map(|at| (columns.row(at), *point));
        let rows: Vec<(Row, Option<u64>)> = shown.iter().filter_map(row).collect();
        // Invocations come before answers at equal times.
        let mut instants: Vec<(u64, bool)> =
            rows.iter().flat_map(|(row, _)| [(row.start_ns, false), (row.end_ns, true)]).collect();
        instants.retain(|(at, _)| *at != NEVER_NS);
        instants.extend(rows.iter().filter_map(|(_, point)| point.map(|at_ns| (at_ns, false))));
        let last_ns = instants.iter().max().map_or(0, |(at_ns, _)| *at_ns);
        let first_ns = instants.iter().min().map_or(0, |(at_ns, _)| *at_ns);
        // What began before the first operation may still be the case.
        let until = columns.marks.partition_point(|mark| mark.at_ns <= last_ns);
        let before = columns.marks.partition_point(|mark| mark.at_ns < first_ns);
        let marks = &columns.marks[before.saturating_sub(1).max(until.saturating_sub(MARKS)).min(until)..until];
        instants.extend(marks.iter().map(|mark| (mark.at_ns, false)));
        instants.sort_unstable();
        instants.dedup();
        let step = |instant| instants.binary_search(&instant).expect("every instant has its step");
        let bar = |(row, point): (Row, Option<u64>)| Bar {
            who: if row.client == INITIAL_CLIENT { "at first".to_owned() } else { columns.client_text(row.client) },
            what: operation_text(columns, &row),
            when: match row.end_ns {
                _ if row.client == INITIAL_CLIENT => String::new(),
                NEVER_NS => format!("{}, unknown", time(row.start_ns)),
                end_ns => format!("{} to {}", time(row.start_ns), time(end_ns)),
            },
            from: step((row.start_ns, false)),
            to: (row.end_ns != NEVER_NS).then(|| step((row.end_ns, true))),
            point: point.map(|at_ns| step((at_ns, false))),
            row,
        };
        let mut lines: Vec<Line> = marks
            .iter()
            .map(|mark| Line::Mark(mark.what.clone(), time(mark.at_ns), step((mark.at_ns, false))))
            .collect();
        let gap = |left_out: usize| {
            Line::Gap(format!("... {left_out} more operation{}{of}", if left_out == 1 { "" } else { "s" }))
        };
        let mut left_out = 0;
        let mut bars = rows.into_iter().map(bar).peekable();
        for id in all {
            match bars.next_if(|bar| bar.row.id == *id) {
                Some(bar) => {
                    if left_out > 0 {
                        lines.push(gap(std::mem::take(&mut left_out)));
                    }
                    lines.push(Line::Bar(bar));
                }
                None => left_out += 1,
            }
        }
        if left_out > 0 {
            lines.push(gap(left_out));
        }
        Picture { lines, steps: instants.len() }
    }

    /// Draws it for a terminal of `width` columns, in ASCII unless `unicode`. Ends with a line break.
    pub(crate) fn text(&self, width: usize, unicode: bool) -> String {
        let [open, line, close, fading, point, mark, below] = if unicode {
            ['├', '─', '┤', '┄', '●', '▼', '┊']
        } else {
            ['|', '-', '|', '.', 'o', 'v', ':']
        };
        // Who, what and when, in columns as wide as the longest.
        let labels = |line: &Line| match line {
            Line::Bar(bar) => [bar.who.clone(), bar.what.clone(), bar.when.clone()],
            Line::Mark(what, when, _) => ["nemesis".to_owned(), what.clone(), when.clone()],
            Line::Gap(_) => Default::default(),
        };
        let widths = [0, 1, 2]
            .map(|column| self.lines.iter().map(|line| labels(line)[column].chars().count()).max().unwrap_or(0));
        let [who_width, what_width, _] = widths;
        // At least one column for each step, or the order of operations would not show.
        let axis =
            width.saturating_sub(widths.iter().sum::<usize>() + 6).clamp(self.steps.max(2), 8 * self.steps.max(1));
        let place = |step: usize| if self.steps <= 1 { 0 } else { step * (axis - 1) / (self.steps - 1) };
        let mut text = String::new();
        let mut blank = vec![' '; axis];
        for drawn in &self.lines {
            let mut cells = blank.clone();
            match drawn {
                Line::Gap(left_out) => {
                    let _ = writeln!(text, "{left_out}");
                    continue;
                }
                Line::Mark(_, _, at) => {
                    cells[place(*at)] = mark;
                    blank[place(*at)] = below;
                }
                Line::Bar(bar) => {
                    let from = place(bar.from);
                    match bar.to.map(place) {
                        Some(to) => {
                            cells[from..to].fill(line);
                            cells[to] = close;
                        }
                        None => cells[from..].fill(fading),
                    }
                    cells[from] = open;
                    if let Some(at) = bar.point {
                        cells[place(at)] = point;
                    }
                }
            }
            let [who, what, when] = labels(drawn);
            let cells = String::from_iter(cells);
            let line = format!("{who:who_width$}  {what:what_width$}  {cells}  {when}");
            let _ = writeln!(text, "{}", line.trim_end());
        }
        text
    }
}

/// Draws a witness for a terminal of `width` columns, in ASCII unless `unicode`. Ends with a line break.
pub fn diagram(columns: &Columns, witness: &Witness, width: usize, unicode: bool, extent: Extent) -> String {
    Picture::of_witness(columns, witness, extent).text(width, unicode)
}

/// Draws an order for a terminal, as [`diagram`] does a witness: from top to bottom, with a dot where each took effect.
pub fn order_diagram(columns: &Columns, order: &[Placed], width: usize, unicode: bool, extent: Extent) -> String {
    Picture::of_order(columns, order, extent).text(width, unicode)
}
