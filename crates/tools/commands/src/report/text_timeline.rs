//! An 80-column text timeline of a run, with faults at the top, one row per node, and violations marked.

use schism_checks::CheckName;
use schism_report::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle};
use schism_run::CompletedRun;
use schism_run::cluster_state::{ClusterState, NodeState, leader_periods, reports_roles};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, KeyScope, Role, Trace};
use std::collections::BTreeSet;
use std::time::Duration;

/// The width of the label column.
const LABEL_WIDTH: usize = 15;
/// The width of the time axis.
const AXIS_WIDTH: usize = LINE_WIDTH - LABEL_WIDTH;

/// Renders runs of the same schedule, with one block of rows per system under a shared time axis and fault bands.
///
/// Lines are at most 80 columns wide. Each column shows the highest-priority state in its time interval: crashed,
/// paused, leader of all keys, leader of some keys, candidate, follower.
pub fn render_timeline(runs: &[CompletedRun], style: TerminalStyle) -> String {
    let end = runs
        .iter()
        .flat_map(|run| run.trace.events.last())
        .map(|event| event.time)
        .max()
        .unwrap_or_default()
        .max(ScenarioTime::from_nanos(1));
    let scale = TimeScale { end };

    let mut lines = vec![scale.axis(style)];
    if let Some(run) = runs.first() {
        lines.extend(fault_bands(run, scale, style));
    }

    for run in runs {
        let (rows, legend) = node_rows(run, scale, style);
        lines.push(system_heading(&run.outcome.system, &legend, style));
        lines.extend(rows);
        if let Some(row) = violation_row(run, scale, style) {
            lines.push(row);
        }
    }
    style.replace_unsupported_chars(&(lines.join("\n") + "\n"))
}

/// Returns the name of a system and its legend, on two lines if they do not fit on one.
fn system_heading(system: &str, legend: &str, style: TerminalStyle) -> String {
    let name = format!("{system:<width$}", width = LABEL_WIDTH - 1);
    let fits_on_line = name.len() + 1 + legend.len() <= LINE_WIDTH;
    let separator = if fits_on_line { " " } else { "\n" };

    let name = style.paint(Highlight::Strong, &name);
    let legend = style.paint(Highlight::Dim, legend);
    format!("{name}{separator}{legend}")
}

/// What the timeline shows of a node. If several fall in one column, the greatest is shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NodeMark {
    Follower,
    Candidate,
    LeaderOfSomeKeys,
    Leader,
    Paused,
    Crashed,
}

impl NodeMark {
    const LEGEND_ORDER: [NodeMark; 6] = [
        NodeMark::Leader,
        NodeMark::LeaderOfSomeKeys,
        NodeMark::Candidate,
        NodeMark::Follower,
        NodeMark::Crashed,
        NodeMark::Paused,
    ];

    /// Returns the mark of `node` in a run in which each of `shards` has had a leader.
    fn of(node: &NodeState, shards: &BTreeSet<KeyScope>) -> NodeMark {
        let leads = |scope| node.role_in(scope) == Some(Role::Leader);
        match node.role() {
            None => NodeMark::Crashed,
            _ if node.process.is_paused => NodeMark::Paused,
            Some(Role::Leader) if leads(KeyScope::All) || shards.iter().copied().all(leads) => NodeMark::Leader,
            Some(Role::Leader) => NodeMark::LeaderOfSomeKeys,
            Some(Role::Candidate) => NodeMark::Candidate,
            Some(Role::Follower) => NodeMark::Follower,
        }
    }

    /// Returns the character that the rows of `run` show for this mark, and its meaning.
    fn describe(self, run: &CompletedRun) -> (char, String) {
        let leader = run.role_names.leader();
        let initial = leader.chars().next().expect("a role has a name");

        match self {
            NodeMark::Leader => (initial.to_ascii_uppercase(), leader.into()),
            NodeMark::LeaderOfSomeKeys => (initial, format!("{leader} of some keys")),
            NodeMark::Candidate => ('c', "candidate".into()),
            NodeMark::Crashed => ('x', "crashed".into()),
            NodeMark::Paused => ('~', "paused".into()),
            NodeMark::Follower if reports_roles(&run.trace) => ('.', run.role_names.follower().into()),
            NodeMark::Follower => ('.', "running".into()),
        }
    }

    fn highlight(self) -> Highlight {
        match self {
            NodeMark::Leader => Highlight::Good,
            NodeMark::LeaderOfSomeKeys => Highlight::Strong,
            NodeMark::Crashed => Highlight::Bad,
            NodeMark::Paused | NodeMark::Candidate => Highlight::Warn,
            NodeMark::Follower => Highlight::Dim,
        }
    }
}

#[derive(Clone, Copy)]
struct TimeScale {
    end: ScenarioTime,
}

impl TimeScale {
    fn column(self, time: ScenarioTime) -> usize {
        let column = u128::from(time.as_nanos()) * AXIS_WIDTH as u128 / (u128::from(self.end.as_nanos()) + 1);
        (column as usize).min(AXIS_WIDTH - 1)
    }

    /// Renders the time axis. Each label starts at the column of its time.
    fn axis(self, style: TerminalStyle) -> String {
        const ROUND_STEPS_S: [u64; 10] = [1, 2, 5, 10, 20, 30, 60, 120, 300, 600];
        const MAX_LABELS: u64 = 8;

        // Use the smallest round step that gives few enough labels, or else divide the run evenly.
        let end_s = self.end.round_up(Duration::from_secs(1)).since_start().as_secs();
        let round_step = ROUND_STEPS_S.into_iter().find(|step| end_s / step < MAX_LABELS);
        let step = round_step.unwrap_or(end_s / MAX_LABELS);

        let mut axis = String::new();
        for second in (0..=end_s).step_by(step as usize) {
            let time = ScenarioTime::from_secs(second);
            let label = format!("{second} s");
            let column = self.column(time);
            let has_room = column >= axis.len() && column + label.len() <= AXIS_WIDTH;
            if time <= self.end && has_room {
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

/// Returns one row for each kind of fault, in the order of the schedule, that shows when such a fault is active.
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
    let mut rows = Vec::new();
    for kind in kinds {
        let mut cells = [' '; AXIS_WIDTH];
        for fault in schedule.iter().filter(|fault| fault.kind.descriptor().title == kind) {
            let from = scale.column(fault.start());
            let to = scale.column(fault.end().unwrap_or(scale.end));
            cells[from..=to].fill(band);
        }

        let cells: String = cells.iter().collect();
        rows.push(fit_label(kind) + &style.paint(Highlight::Warn, cells.trim_end()));
    }
    rows
}

/// Returns one row per node, and a legend of the marks that occur in the rows.
fn node_rows(run: &CompletedRun, scale: TimeScale, style: TerminalStyle) -> (Vec<String>, String) {
    // Another run on the same scale may last longer.
    let end = run.trace.events.last().map_or(scale.end, |event| event.time);
    let end = run.outcome.ended_early_ms().map_or(end, ScenarioTime::from_millis);
    let last_column = scale.column(end);

    let mut rows = Vec::new();
    let mut shown_marks = BTreeSet::new();
    for (node, marks) in run.trace.node_ids().zip(node_marks(&run.trace, scale)) {
        let cells = &marks.cells[..=last_column];
        shown_marks.extend(cells.iter().copied());

        let mut row = fit_label(&format!(" {} {}", run.trace.name(node), site_of(run, node)));
        for stretch in cells.chunk_by(|a, b| a == b) {
            let mark = stretch[0];
            let (symbol, _) = mark.describe(run);
            row += &style.paint(mark.highlight(), &symbol.to_string().repeat(stretch.len()));
        }
        rows.push(row);
    }

    (rows, format_legend(&shown_marks, run))
}

fn format_legend(shown: &BTreeSet<NodeMark>, run: &CompletedRun) -> String {
    let marks = NodeMark::LEGEND_ORDER
        .into_iter()
        .filter(|mark| shown.contains(mark))
        .map(|mark| mark.describe(run));
    let legend: Vec<String> = marks.map(|(symbol, meaning)| format!("{symbol} {meaning}")).collect();
    format!("({})", legend.join("  "))
}

fn site_of(run: &CompletedRun, node: HostId) -> &str {
    let topology = &run.plan.spec.topology;
    topology.site_index(node).map_or("", |site| &topology.sites[site].name)
}

/// Returns the mark of each node in each column.
fn node_marks(trace: &Trace, scale: TimeScale) -> Vec<MarkRow> {
    let shards: BTreeSet<KeyScope> = leader_periods(trace).iter().map(|period| period.scope).collect();

    let mut cluster = ClusterState::new(trace);
    let mut rows: Vec<MarkRow> = trace.node_ids().map(|_| MarkRow::new()).collect();
    for event in &trace.events {
        if cluster.is_node(event.host) {
            cluster.apply(event);
            let mark = NodeMark::of(cluster.node(event.host), &shards);
            rows[event.host.index() - 1].change_to(mark, scale.column(event.time));
        }
    }

    for row in &mut rows {
        row.extend_to(AXIS_WIDTH - 1);
    }
    rows
}

/// The marks of one node, which are filled in from left to right.
struct MarkRow {
    cells: [NodeMark; AXIS_WIDTH],
    /// The node's current mark, which it has had since `column`.
    mark: NodeMark,
    column: usize,
}

impl MarkRow {
    fn new() -> MarkRow {
        MarkRow {
            cells: [NodeMark::Follower; AXIS_WIDTH],
            mark: NodeMark::Follower,
            column: 0,
        }
    }

    fn change_to(&mut self, mark: NodeMark, column: usize) {
        self.extend_to(column);
        self.mark = mark;
    }

    /// Continues the current mark up to and including `column`.
    fn extend_to(&mut self, column: usize) {
        for cell in &mut self.cells[self.column..=column] {
            *cell = self.mark.max(*cell);
        }
        self.column = column;
    }
}

/// Returns `true` if a violation of `check` occurs at a point in time, as opposed to over a period.
fn is_instantaneous(check: CheckName) -> bool {
    check.is_safety() || check == CheckName::Reconfiguration
}

/// Returns the IDs of the operations that the instantaneous violations of `run` cite.
fn cited_operations(run: &CompletedRun) -> BTreeSet<u32> {
    run.outcome
        .violations
        .iter()
        .filter(|violation| is_instantaneous(violation.check))
        .flat_map(|violation| &violation.certificate.operations)
        .copied()
        .collect()
}

/// Returns a row that marks the period of each violation that has one. For an instantaneous violation, it marks the
/// time and the end of each cited operation.
fn violation_row(run: &CompletedRun, scale: TimeScale, style: TerminalStyle) -> Option<String> {
    let mut cells = [' '; AXIS_WIDTH];
    for violation in &run.outcome.violations {
        let certificate = &violation.certificate;
        match (certificate.since, certificate.at) {
            (Some(since), Some(at)) => cells[scale.column(since)..=scale.column(at)].fill('!'),
            (None, Some(at)) if is_instantaneous(violation.check) => cells[scale.column(at)] = '!',
            _ => {}
        }
    }

    let cited = cited_operations(run);
    for operation in &run.history.operations {
        if cited.contains(&operation.id) {
            cells[scale.column(operation.end)] = '!';
        }
    }

    let cells: String = cells.iter().collect();
    let marks = cells.trim_end();
    if marks.is_empty() {
        return None;
    }
    Some(fit_label(" violations") + &style.paint(Highlight::Bad, marks))
}
