//! An 80-column text timeline of a run, with faults at the top, one row per node, and violations marked.

use schism_checks::CheckName;
use schism_checks::leader_tenures::{LeaderTenure, tenures};
use schism_report::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle};
use schism_run::CompletedRun;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, KeyScope, Role};
use std::collections::BTreeSet;
use std::ops::Range;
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

/// The state of a node. If several fall in one column, the greatest is shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NodeState {
    Follower,
    Candidate,
    LeaderOfSomeKeys,
    Leader,
    Paused,
    Crashed,
}

impl NodeState {
    const LEGEND_ORDER: [NodeState; 6] = [
        NodeState::Leader,
        NodeState::LeaderOfSomeKeys,
        NodeState::Candidate,
        NodeState::Follower,
        NodeState::Crashed,
        NodeState::Paused,
    ];

    /// Returns the mark that the rows of `run` show for this state, and the mark's meaning.
    fn describe(self, run: &CompletedRun) -> (char, &'static str) {
        // The roles follow the system's own name. Raft and most other systems call them leader and follower.
        let has_primary = run.outcome.system.contains("primary");
        let has_roles = || {
            run.trace
                .events
                .iter()
                .any(|event| matches!(event.kind, EventKind::Role { .. }))
        };

        match self {
            NodeState::Leader if has_primary => ('P', "primary"),
            NodeState::Leader => ('L', "leader"),
            NodeState::LeaderOfSomeKeys if has_primary => ('p', "primary of some keys"),
            NodeState::LeaderOfSomeKeys => ('l', "leader of some keys"),
            NodeState::Candidate => ('c', "candidate"),
            NodeState::Crashed => ('x', "crashed"),
            NodeState::Paused => ('~', "paused"),
            NodeState::Follower if has_primary => ('.', "backup"),
            NodeState::Follower if has_roles() => ('.', "follower"),
            NodeState::Follower => ('.', "running"),
        }
    }

    fn highlight(self) -> Highlight {
        match self {
            NodeState::Leader => Highlight::Good,
            NodeState::LeaderOfSomeKeys => Highlight::Strong,
            NodeState::Crashed => Highlight::Bad,
            NodeState::Paused | NodeState::Candidate => Highlight::Warn,
            NodeState::Follower => Highlight::Dim,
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
    let tenures = tenures(&run.trace);
    let shards: BTreeSet<KeyScope> = tenures.iter().map(|tenure| tenure.scope).collect();
    // Another run on the same scale may last longer.
    let end = run.trace.events.last().map_or(scale.end, |event| event.time);
    let end = run.outcome.ended_early_ms().map_or(end, ScenarioTime::from_millis);
    let last_column = scale.column(end);

    let mut rows = Vec::new();
    let mut shown_states = BTreeSet::new();
    for node in run.trace.node_ids() {
        let mut states = StateRow::new(scale);
        states.add_tenures(node, &tenures, &shards);
        states.add_events(node, run);
        let cells = &states.cells[..=last_column];
        shown_states.extend(cells.iter().copied());

        let mut row = fit_label(&format!(" {} {}", run.trace.name(node), site_of(run, node)));
        for stretch in cells.chunk_by(|a, b| a == b) {
            let state = stretch[0];
            let (mark, _) = state.describe(run);
            row += &style.paint(state.highlight(), &mark.to_string().repeat(stretch.len()));
        }
        rows.push(row);
    }

    (rows, format_legend(&shown_states, run))
}

fn format_legend(states: &BTreeSet<NodeState>, run: &CompletedRun) -> String {
    let marks = NodeState::LEGEND_ORDER
        .into_iter()
        .filter(|state| states.contains(state))
        .map(|state| state.describe(run));
    let legend: Vec<String> = marks.map(|(mark, meaning)| format!("{mark} {meaning}")).collect();
    format!("({})", legend.join("  "))
}

fn site_of(run: &CompletedRun, node: HostId) -> &str {
    let topology = &run.plan.spec.topology;
    topology.site_index(node).map_or("", |site| &topology.sites[site].name)
}

/// The state of one node in each column.
struct StateRow {
    scale: TimeScale,
    cells: [NodeState; AXIS_WIDTH],
}

impl StateRow {
    fn new(scale: TimeScale) -> StateRow {
        StateRow {
            scale,
            cells: [NodeState::Follower; AXIS_WIDTH],
        }
    }

    /// Marks the periods in which `node` leads some or all of `shards`.
    fn add_tenures(&mut self, node: HostId, tenures: &[LeaderTenure], shards: &BTreeSet<KeyScope>) {
        let tenures: Vec<&LeaderTenure> = tenures.iter().filter(|tenure| tenure.node == node).collect();
        for tenure in &tenures {
            let has_all_keys = tenure.scope == KeyScope::All || shards.len() == 1;
            let state = if has_all_keys {
                NodeState::Leader
            } else {
                NodeState::LeaderOfSomeKeys
            };
            self.fill(tenure.from, tenure.until, state);
        }

        if shards.len() > 1 && !shards.contains(&KeyScope::All) {
            for period in periods_leading_all(shards, &tenures, ScenarioTime::ZERO..self.scale.end) {
                self.fill(period.start, period.end, NodeState::Leader);
            }
        }
    }

    /// Marks the periods in which `node` is a candidate, crashed or paused.
    fn add_events(&mut self, node: HostId, run: &CompletedRun) {
        let mut candidate_since = None;
        let mut crashed_since = None;
        let mut paused_since = None;

        for event in run.trace.events.iter().filter(|event| event.host == node) {
            let time = event.time;
            match event.kind {
                EventKind::Role {
                    role: Role::Candidate, ..
                } => {
                    candidate_since.get_or_insert(time);
                }
                EventKind::Role { .. } => self.end_period(&mut candidate_since, time, NodeState::Candidate),
                EventKind::Crash => {
                    self.end_period(&mut candidate_since, time, NodeState::Candidate);
                    self.end_period(&mut paused_since, time, NodeState::Paused);
                    crashed_since.get_or_insert(time);
                }
                EventKind::Start => self.end_period(&mut crashed_since, time, NodeState::Crashed),
                EventKind::Pause => {
                    paused_since.get_or_insert(time);
                }
                EventKind::Resume => self.end_period(&mut paused_since, time, NodeState::Paused),
                _ => {}
            }
        }

        let end = self.scale.end;
        self.end_period(&mut candidate_since, end, NodeState::Candidate);
        self.end_period(&mut crashed_since, end, NodeState::Crashed);
        self.end_period(&mut paused_since, end, NodeState::Paused);
    }

    fn end_period(&mut self, since: &mut Option<ScenarioTime>, to: ScenarioTime, state: NodeState) {
        if let Some(from) = since.take() {
            self.fill(from, to, state);
        }
    }

    fn fill(&mut self, from: ScenarioTime, to: ScenarioTime, state: NodeState) {
        for cell in &mut self.cells[self.scale.column(from)..=self.scale.column(to)] {
            *cell = state.max(*cell);
        }
    }
}

/// Returns the parts of `whole_run` in which a node with these `tenures` leads every one of `shards`.
fn periods_leading_all(
    shards: &BTreeSet<KeyScope>,
    tenures: &[&LeaderTenure],
    whole_run: Range<ScenarioTime>,
) -> Vec<Range<ScenarioTime>> {
    let mut periods = vec![whole_run];
    for shard in shards {
        let mut overlaps = Vec::new();
        for tenure in tenures.iter().filter(|tenure| tenure.scope == *shard) {
            for period in &periods {
                let overlap = tenure.from.max(period.start)..tenure.until.min(period.end);
                if !overlap.is_empty() {
                    overlaps.push(overlap);
                }
            }
        }
        periods = overlaps;
    }
    periods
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
