//! An 80-column text timeline of a run, with faults at the top, one row per node, and violations marked.

use schism_core::check::leader_tenures::{LeaderTenure, tenures};
use schism_core::check::{Certificate, CheckName};
use schism_core::run::CompletedRun;
use schism_core::trace::{EventKind, HostId, KeyScope, Role};
use schism_viewer::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle};
use std::collections::BTreeSet;

/// The width of the label column.
const LABEL_WIDTH: usize = 15;
/// The width of the time axis.
const AXIS_WIDTH: usize = LINE_WIDTH - LABEL_WIDTH;

/// Renders runs of the same schedule, with one block of rows per system under a shared time axis and fault bands.
///
/// Lines are at most 80 columns wide. Each column shows the highest-priority state in its time interval: crashed,
/// paused, leader of all keys, leader of some keys, candidate, follower.
pub fn render_timeline(runs: &[CompletedRun], style: TerminalStyle) -> String {
    let end_ns = runs
        .iter()
        .flat_map(|run| run.trace.events.last())
        .map(|event| event.t_ns)
        .max()
        .unwrap_or(0)
        .max(1);
    let scale = TimeScale { end_ns };
    let mut lines = vec![scale.axis(style)];
    if let Some(run) = runs.first() {
        lines.extend(fault_bands(run, scale, style));
    }
    for run in runs {
        let (rows, legend) = node_rows(run, scale, style);
        let name = format!("{:<1$}", run.outcome.system, LABEL_WIDTH - 1);
        let separator = if name.len() + 1 + legend.len() > LINE_WIDTH {
            "\n"
        } else {
            " "
        };
        lines.push(format!(
            "{}{separator}{}",
            style.paint(Highlight::Strong, &name),
            style.paint(Highlight::Dim, &legend)
        ));
        lines.extend(rows);
        lines.extend(violation_row(run, scale, style));
    }
    style.replace_unsupported_chars(&(lines.join("\n") + "\n"))
}

/// Returns the mark that a system's rows show for a cell of [`node_cells`], and the mark's meaning.
fn describe_cell(run: &CompletedRun, cell: char) -> (char, &'static str) {
    // The roles follow the system's own name. Raft and most other systems call them leader and follower.
    let has_primary = run.outcome.system.contains("primary");
    let has_roles = || {
        run.trace
            .events
            .iter()
            .any(|event| matches!(event.kind, EventKind::Role { .. }))
    };
    match cell {
        'P' if has_primary => ('P', "primary"),
        'p' if has_primary => ('p', "primary of some keys"),
        'P' => ('L', "leader"),
        'p' => ('l', "leader of some keys"),
        'c' => ('c', "candidate"),
        'x' => ('x', "crashed"),
        '~' => ('~', "paused"),
        _ if has_primary => ('.', "backup"),
        _ if has_roles() => ('.', "follower"),
        _ => ('.', "running"),
    }
}

#[derive(Clone, Copy)]
struct TimeScale {
    end_ns: u64,
}

impl TimeScale {
    fn column(self, t_ns: u64) -> usize {
        ((u128::from(t_ns) * AXIS_WIDTH as u128 / (u128::from(self.end_ns) + 1)) as usize).min(AXIS_WIDTH - 1)
    }

    /// Renders the time axis. Each label starts at the column of its time.
    fn axis(self, style: TerminalStyle) -> String {
        let end_s = self.end_ns.div_ceil(1_000_000_000);
        let step = [1, 2, 5, 10, 20, 30, 60, 120, 300, 600]
            .into_iter()
            .find(|step| end_s / step <= 7);
        let step = step.unwrap_or(end_s.max(8) / 8);
        let mut axis = String::new();
        for second in (0..=end_s).step_by(step as usize) {
            let t_ns = second * 1_000_000_000;
            let label = format!("{second} s");
            let column = self.column(t_ns);
            if t_ns <= self.end_ns && column >= axis.len() && column + label.len() <= AXIS_WIDTH {
                axis.push_str(&" ".repeat(column - axis.len()));
                axis.push_str(&label);
            }
        }
        style.paint(Highlight::Dim, &format!("{:LABEL_WIDTH$}{axis}", "time"))
    }
}

/// Truncates or pads `text` to the label width.
fn fit_label(text: &str) -> String {
    let text: String = text.chars().take(LABEL_WIDTH - 1).collect();
    format!("{text:LABEL_WIDTH$}")
}

fn fault_bands(run: &CompletedRun, scale: TimeScale, style: TerminalStyle) -> Vec<String> {
    let schedule = run.plan.faults();
    let mut kinds: Vec<&'static str> = Vec::new();
    for fault in schedule {
        let title = fault.kind.descriptor().title;
        if !kinds.contains(&title) {
            kinds.push(title);
        }
    }
    let band = if style.unicode { '━' } else { '=' };
    kinds
        .into_iter()
        .map(|kind| {
            let mut cells = [' '; AXIS_WIDTH];
            for fault in schedule.iter().filter(|fault| fault.kind.descriptor().title == kind) {
                let from = scale.column(fault.at_ms * 1_000_000);
                let to = scale.column(fault.end_ms().map_or(scale.end_ns, |ms| ms.saturating_mul(1_000_000)));
                cells[from..=to].fill(band);
            }
            let cells: String = cells.iter().collect();
            format!("{}{}", fit_label(kind), style.paint(Highlight::Warn, cells.trim_end()))
        })
        .collect()
}

/// Returns one row per node, and a legend of the marks that occur in the rows.
fn node_rows(run: &CompletedRun, scale: TimeScale, style: TerminalStyle) -> (Vec<String>, String) {
    let tenures = tenures(&run.trace);
    let shards: BTreeSet<KeyScope> = tenures.iter().map(|tenure| tenure.scope).collect();
    let (mut rows, mut used) = (Vec::new(), BTreeSet::new());
    let last_column = scale.column(
        run.outcome
            .ended_early_ms()
            .map_or(scale.end_ns, |end_ms| end_ms * 1_000_000),
    );
    for node in run.trace.node_ids() {
        let cells = &node_cells(run, node, &tenures, &shards, scale)[..=last_column];
        used.extend(cells.iter().copied());
        let mut row = fit_label(&format!(" {} {}", run.trace.name(node), site_of(run, node)));
        for same in cells.chunk_by(|a, b| a == b) {
            let highlight = match same[0] {
                'P' => Highlight::Good,
                'p' => Highlight::Strong,
                'x' => Highlight::Bad,
                '~' | 'c' => Highlight::Warn,
                _ => Highlight::Dim,
            };
            row += &style.paint(highlight, &describe_cell(run, same[0]).0.to_string().repeat(same.len()));
        }
        rows.push(row);
    }
    let marks = "Ppc.x~"
        .chars()
        .filter(|cell| used.contains(cell))
        .map(|cell| describe_cell(run, cell));
    let legend: Vec<String> = marks.map(|(mark, meaning)| format!("{mark} {meaning}")).collect();
    (rows, format!("({})", legend.join("  ")))
}

fn site_of(run: &CompletedRun, node: HostId) -> &str {
    let topology = &run.plan.spec.topology;
    topology.site_index(node).map_or("", |site| &topology.sites[site].name)
}

fn node_cells(
    run: &CompletedRun,
    node: HostId,
    tenures: &[LeaderTenure],
    shards: &BTreeSet<KeyScope>,
    scale: TimeScale,
) -> [char; AXIS_WIDTH] {
    let mut cells = ['.'; AXIS_WIDTH];
    let end_ns = scale.end_ns;
    let mut fill = |from_ns: u64, to_ns: u64, mark: char| {
        for cell in &mut cells[scale.column(from_ns)..=scale.column(to_ns)] {
            if mark_priority(mark) > mark_priority(*cell) {
                *cell = mark;
            }
        }
    };
    let node_tenures = |scope: KeyScope| {
        tenures
            .iter()
            .filter(move |tenure| tenure.node == node && tenure.scope == scope)
    };
    for tenure in tenures.iter().filter(|tenure| tenure.node == node) {
        let has_all_keys = tenure.scope == KeyScope::All || shards.len() == 1;
        fill(tenure.from_ns, tenure.until_ns, if has_all_keys { 'P' } else { 'p' });
    }
    // The node leads all keys wherever its tenures for all shards overlap.
    if shards.len() > 1 && !shards.contains(&KeyScope::All) {
        let mut all = vec![(0, end_ns)];
        for shard in shards {
            all = all
                .iter()
                .flat_map(|(from, to)| {
                    node_tenures(*shard).map(move |tenure| (tenure.from_ns.max(*from), tenure.until_ns.min(*to)))
                })
                .filter(|(from, to)| from < to)
                .collect();
        }
        all.into_iter().for_each(|(from, to)| fill(from, to, 'P'));
    }
    let (mut candidate, mut down, mut paused) = (None, None, None);
    for event in run.trace.events.iter().filter(|event| event.host == node) {
        let t_ns = event.t_ns;
        match event.kind {
            EventKind::Role {
                role: Role::Candidate, ..
            } => candidate = candidate.or(Some(t_ns)),
            EventKind::Role { .. } => close_interval(&mut candidate, t_ns, 'c', &mut fill),
            EventKind::Crash => {
                close_interval(&mut candidate, t_ns, 'c', &mut fill);
                close_interval(&mut paused, t_ns, '~', &mut fill);
                down = down.or(Some(t_ns));
            }
            EventKind::Start => close_interval(&mut down, t_ns, 'x', &mut fill),
            EventKind::Pause => paused = paused.or(Some(t_ns)),
            EventKind::Resume => close_interval(&mut paused, t_ns, '~', &mut fill),
            _ => {}
        }
    }
    close_interval(&mut candidate, end_ns, 'c', &mut fill);
    close_interval(&mut down, end_ns, 'x', &mut fill);
    close_interval(&mut paused, end_ns, '~', &mut fill);
    cells
}

fn close_interval(open: &mut Option<u64>, to_ns: u64, mark: char, fill: &mut impl FnMut(u64, u64, char)) {
    if let Some(from_ns) = open.take() {
        fill(from_ns, to_ns, mark);
    }
}

/// Returns the priority of a mark when several fall in one column.
fn mark_priority(mark: char) -> u8 {
    match mark {
        'c' => 1,
        'p' => 2,
        'P' => 3,
        '~' => 4,
        'x' => 5,
        _ => 0,
    }
}

/// Returns a row that marks violations. A safety violation is marked at the end of each operation involved. An
/// availability violation is marked over the period in which the system should have been available.
fn violation_row(run: &CompletedRun, scale: TimeScale, style: TerminalStyle) -> Option<String> {
    let has_instant = |check: CheckName| check.is_safety() || check == CheckName::Reconfiguration;
    let violations = || {
        run.outcome
            .violations
            .iter()
            .filter(|violation| has_instant(violation.check))
    };
    let ids: BTreeSet<u32> = violations()
        .flat_map(|violation| violation.certificate.operations.iter().copied())
        .collect();
    let operations = run
        .history
        .operations
        .iter()
        .filter(|operation| ids.contains(&operation.id));
    let times = operations
        .map(|operation| operation.end_ns)
        .chain(violations().flat_map(|violation| violation.certificate.at_ns));
    let mut cells = [' '; AXIS_WIDTH];
    times.for_each(|t_ns| cells[scale.column(t_ns)] = '!');
    for Certificate { since_ns, at_ns, .. } in run.outcome.violations.iter().map(|violation| &violation.certificate) {
        if let (Some(since_ns), Some(at_ns)) = (since_ns, at_ns) {
            cells[scale.column(*since_ns)..=scale.column(*at_ns)].fill('!');
        }
    }
    let cells: String = cells.iter().collect();
    let marks = cells.trim_end();
    (!marks.is_empty()).then(|| format!("{}{}", fit_label(" violations"), style.paint(Highlight::Bad, marks)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_fixtures;
    use schism_core::trace::{Event, HostId};

    #[test]
    fn timeline_shows_roles_crashes_pauses_and_violations() {
        let mut raft = test_fixtures::passing_run();
        for (t_s, host, kind) in [
            (2, 2, EventKind::Crash),
            (4, 2, EventKind::Start),
            (21, 5, EventKind::Pause),
            (22, 5, EventKind::Resume),
        ] {
            raft.trace.events.push(Event {
                t_ns: t_s * 1_000_000_000,
                host: HostId(host),
                seq: 0,
                kind,
            });
        }
        raft.trace.sort();
        let text = render_timeline(&[raft, test_fixtures::failing_run()], TerminalStyle::PLAIN);
        assert!(
            text.lines().all(|line| line.len() <= LINE_WIDTH && line.is_ascii()),
            "{text}"
        );
        snapbox::assert_data_eq!(text, snapbox::file!["snapshots/timeline.txt"]);
    }

    #[test]
    fn colour_and_unicode_do_not_change_layout() {
        let run = test_fixtures::passing_run();
        let rich = render_timeline(
            std::slice::from_ref(&run),
            TerminalStyle {
                colour: true,
                unicode: true,
            },
        );
        let mut bare = String::new();
        let mut rest = rich.as_str();
        while let Some((before, after)) = rest.split_once('\x1b') {
            bare.push_str(before);
            rest = after.split_once('m').unwrap().1;
        }
        bare.push_str(rest);
        assert_eq!(bare.replace('━', "="), render_timeline(&[run], TerminalStyle::PLAIN));
    }
}
