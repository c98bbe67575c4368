//! What a run shows, in figures, and a cell of many runs.

use schism::check::CheckName;
use schism::kv::{Op, Response, Tag};
use schism::run::{Run, System, Verdict};
use schism::scenario::{Safety, Scenario};
use schism::trace::{HostId, Trace, What};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What a table may show of its runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Figure {
    /// What the checks found, and in how many seeds.
    Found,
    /// The share of operations served in time.
    InTime,
    /// The longest time without an acknowledgement.
    Silence,
    /// How soon every site is served again.
    BackAfter,
    /// Acknowledged writes that are lost or contradict each other.
    Harmed,
    /// Messages for each operation.
    Messages,
    /// Bytes for each operation.
    Bytes,
    /// Syncs of disks for each operation.
    Syncs,
}

impl Figure {
    /// Its name, and what it means.
    pub(crate) fn meaning(self) -> (&'static str, &'static str) {
        match self {
            Figure::Found => (
                "found",
                "what the checks found, and in how many seeds. forks: two nodes acknowledged conflicting operations; loses: an \
                 acknowledged write is gone; stale: an answer was older than one given before; breaks: another check of safety \
                 failed; stuck: a check of liveness failed",
            ),
            Figure::InTime => (
                "in time",
                "of all operations offered while faults were active (in the whole run, if there are none), the share served in time",
            ),
            Figure::Silence => (
                "silence",
                "the longest time without any acknowledgement, in ms: the median over the seeds / the longest",
            ),
            Figure::BackAfter => (
                "back after",
                "from the end of the last fault until every site was served again, in ms: median / longest; never: in some seed it \
                 was not",
            ),
            Figure::Harmed => ("harmed", "acknowledged writes that are lost or contradict each other, over all seeds"),
            Figure::Messages => {
                ("messages", "messages between nodes for each operation acknowledged, the median (a reply is one, too)")
            }
            Figure::Bytes => ("bytes", "payload of these, for each operation acknowledged"),
            Figure::Syncs => ("syncs", "syncs of all nodes' disks for each operation acknowledged"),
        }
    }
}

/// What the checks found in a run, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Finding {
    /// A certified split-brain.
    Forks,
    /// An acknowledged write is gone.
    Loses,
    /// An answer was older than one that was given before.
    Stale,
    /// Another check of safety failed.
    Breaks,
    /// A check of liveness failed.
    Stuck,
}

impl Finding {
    /// What `run` shows; `None`: nothing failed.
    pub(crate) fn of(run: &Run) -> Option<Finding> {
        let outcome = &run.outcome;
        match () {
            () if written_in_vain(run, CheckName::SplitBrain) => Some(Finding::Forks),
            () if written_in_vain(run, CheckName::LostWrite) || swapped_twice(run) => Some(Finding::Loses),
            () if outcome.linearizable == Some(false) => Some(Finding::Stale),
            () if outcome.violations.iter().any(|violation| violation.check.is_safety()) => Some(Finding::Breaks),
            () if outcome.verdict == Verdict::Violation => Some(Finding::Stuck),
            () => None,
        }
    }
}

/// Whether a violation of this kind names an acknowledged write that no majority applied. To a client a stale read looks like a lost
/// write if a later one overwrites the key, and a leader that got its predecessor's writes in a snapshot has no events of applying
/// them; what the nodes recorded decides.
fn written_in_vain(run: &Run, check: CheckName) -> bool {
    let violations = run.outcome.violations.iter().filter(|violation| violation.check == check);
    // The second operation of a lost write is the read that proves it.
    let concerned = if check == CheckName::LostWrite { 1 } else { usize::MAX };
    let ids: BTreeSet<u32> =
        violations.flat_map(|violation| violation.certificate.operations.iter().take(concerned)).copied().collect();
    let mut operations = run.history.operations.iter().filter(|operation| ids.contains(&operation.id));
    operations.any(|operation| !is_applied_by_majority(&run.trace, operation.tag))
}

/// Whether two swaps of one value were acknowledged: each value is written once, so one acknowledgement was wrong.
fn swapped_twice(run: &Run) -> bool {
    let mut swapped = BTreeSet::new();
    run.history.operations.iter().any(|operation| match (operation.op, operation.outcome()) {
        (Op::Cas { key, expected: Some(value), .. }, Some(Response::Swapped)) => !swapped.insert((key, value)),
        _ => false,
    })
}

fn is_applied_by_majority(trace: &Trace, wanted: Tag) -> bool {
    let applied = trace.events.iter().filter_map(|event| match event.what {
        What::Apply { tag, .. } if tag == wanted => Some(event.host),
        _ => None,
    });
    applied.collect::<BTreeSet<HostId>>().len() * 2 > trace.nodes
}

/// The figures of a run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Figures {
    finding: Option<Finding>,
    is_inconclusive: bool,
    served_in_time: u64,
    offered: u64,
    silence_ms: u64,
    back_after_ms: Option<u64>,
    harmed: u64,
    messages: f64,
    bytes: f64,
    syncs: f64,
}

impl Figures {
    /// Those of `run`.
    pub(crate) fn of(run: &Run) -> Figures {
        let outcome = &run.outcome;
        let has_faults = outcome.availability.iter().any(|figure| figure.during == "faults");
        let served = outcome.served(if has_faults { "faults" } else { "run" });
        let is_node = |host: HostId| (1..=run.trace.nodes).contains(&host.index());
        let count = |wanted: &dyn Fn(HostId, &What) -> bool| {
            run.trace.events.iter().filter(|event| wanted(event.host, &event.what)).count() as u64
        };
        let each = |number: u64| number as f64 / outcome.acked.max(1) as f64;
        Figures {
            finding: Finding::of(run),
            is_inconclusive: outcome.verdict == Verdict::Inconclusive,
            served_in_time: served.served_in_time,
            offered: served.offered,
            silence_ms: silence_ms(&run.trace),
            back_after_ms: outcome.recovered_ms,
            harmed: outcome.lost_acked_writes + outcome.conflicting_acks,
            messages: each(count(&|host, what| matches!(what, What::Send { to, .. } if is_node(host) && is_node(*to)))),
            bytes: each(run.bytes_between_nodes),
            syncs: each(count(&|_, what| matches!(what, What::Sync { .. }))),
        }
    }
}

/// The longest time without any acknowledgement, between the first and the last one.
fn silence_ms(trace: &Trace) -> u64 {
    let acknowledged = trace.events.iter().filter(|event| matches!(event.what, What::Acknowledge { .. }));
    let mut at_ns: Vec<u64> = acknowledged.map(|event| event.t_ns).collect();
    at_ns.sort_unstable();
    at_ns.windows(2).map(|pair| (pair[1] - pair[0]) / 1_000_000).max().unwrap_or(0)
}

/// What the runs of a system under a scenario show.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Cell {
    /// The system.
    pub system: &'static str,
    /// The scenario.
    pub scenario: String,
    /// Runs.
    pub seeds: u64,
    /// Runs that prove nothing.
    pub inconclusive: u64,
    /// Runs by what was found.
    pub found: BTreeMap<Finding, u64>,
    /// Whether the scenario expects the system to be safe.
    pub must_hold: bool,
    /// See [`Figure::InTime`], in per cent.
    pub in_time_percent: f64,
    /// See [`Figure::Harmed`].
    pub harmed: u64,
    /// See [`Figure::Silence`]: the median, and the longest.
    pub silence_ms: (u64, u64),
    /// See [`Figure::BackAfter`]: the median, and the longest.
    pub back_after_ms: (u64, u64),
    /// Runs in which not every site was served again.
    pub never_back: u64,
    /// See [`Figure::Messages`].
    pub messages_each: f64,
    /// See [`Figure::Bytes`].
    pub bytes_each: f64,
    /// See [`Figure::Syncs`].
    pub syncs_each: f64,
    #[serde(skip)]
    runs: Vec<Figures>,
}

impl Cell {
    /// One without runs.
    pub(crate) fn new(system: System, scenario: &Scenario, title: &str) -> Cell {
        let expected = scenario.expect.get(system.name()).or(scenario.expect.get(system.promises_as()));
        Cell {
            system: system.name(),
            scenario: title.to_owned(),
            seeds: 0,
            inconclusive: 0,
            found: BTreeMap::new(),
            must_hold: expected.is_some_and(|expected| expected.safety == Safety::Holds),
            in_time_percent: 0.0,
            harmed: 0,
            silence_ms: (0, 0),
            back_after_ms: (0, 0),
            never_back: 0,
            messages_each: 0.0,
            bytes_each: 0.0,
            syncs_each: 0.0,
            runs: Vec::new(),
        }
    }

    /// Adds a run.
    pub(crate) fn add(&mut self, figures: Figures) {
        self.runs.push(figures);
        self.seeds += 1;
        self.inconclusive += u64::from(figures.is_inconclusive);
        figures.finding.into_iter().for_each(|finding| *self.found.entry(finding).or_default() += 1);
        self.harmed += figures.harmed;
        let sum = |figure: fn(&Figures) -> u64| self.runs.iter().map(figure).sum::<u64>() as f64;
        self.in_time_percent = 100.0 * sum(|run| run.served_in_time) / sum(|run| run.offered).max(1.0);
        let back: Vec<u64> = self.runs.iter().filter_map(|run| run.back_after_ms).collect();
        self.never_back = self.seeds - back.len() as u64;
        self.back_after_ms = middle_and_last(back);
        self.silence_ms = middle_and_last(self.runs.iter().map(|run| run.silence_ms).collect());
        let median = |figure: fn(&Figures) -> f64| middle_and_last(self.runs.iter().map(figure).collect()).0;
        self.messages_each = median(|run| run.messages);
        self.bytes_each = median(|run| run.bytes);
        self.syncs_each = median(|run| run.syncs);
    }

    /// Whether it is as safe as the scenario expects.
    pub(crate) fn is_as_expected(&self) -> bool {
        !self.must_hold || self.found.keys().all(|finding| *finding == Finding::Stuck)
    }

    /// A figure as text.
    pub(crate) fn shows(&self, figure: Figure) -> String {
        let pair = |(median, longest): (u64, u64)| format!("{median} / {longest}");
        match figure {
            Figure::Found => match self.found.iter().next() {
                Some((worst, _)) => format!("{} {}", <&str>::from(*worst), self.found.values().sum::<u64>()),
                None if self.inconclusive == self.seeds => "nothing".into(),
                None => "safe".into(),
            },
            Figure::InTime => format!("{:.0} %", self.in_time_percent),
            Figure::Silence => pair(self.silence_ms),
            Figure::BackAfter if self.never_back > 0 => format!("never: {}", self.never_back),
            Figure::BackAfter => pair(self.back_after_ms),
            Figure::Harmed => self.harmed.to_string(),
            Figure::Messages => format!("{:.1}", self.messages_each),
            Figure::Bytes => format!("{:.0}", self.bytes_each),
            Figure::Syncs => format!("{:.2}", self.syncs_each),
        }
    }
}

/// The middle one, and the last.
fn middle_and_last<T: Copy + PartialOrd + Default>(mut figures: Vec<T>) -> (T, T) {
    figures.sort_by(|a, b| a.partial_cmp(b).expect("no figure is NaN"));
    let middle = figures.get(figures.len().saturating_sub(1) / 2).copied().unwrap_or_default();
    (middle, figures.last().copied().unwrap_or_default())
}
