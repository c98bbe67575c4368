//! Sequences of faults that lead a cluster, one step after another, into a situation that single faults hardly reach.
//!
//! Most failures that cut networks have caused in real systems needed a few events in a certain order (Alquraan, Takruri,
//! Alfatafta, Al-Kiswany: An Analysis of Network-Partitioning Failures in Cloud Systems, OSDI 2018). Faults that are drawn one
//! by one come in such an order once in hundreds of runs. So the order is written down here, and drawn are nodes, kinds and
//! lengths. Nothing is said of what a system might do wrong then.

use super::mutate::{Mutator, strike_at_operation, strike_soon};
use schism::fault::aim::{Aim, Moment};
use schism::fault::draw::Draw;
use schism::fault::kind::Kind;
use schism::fault::kinds::{
    Clock, DiskErrors, FaultKind, Isolate, Kill, Membership, OneWay, Pause, PowerLoss, SlowDisk,
};
use schism::fault::model::{Fault, Target};
use schism::fault::ranges::Ranges;
use schism::fault::topology::TargetRole;
use schism::scenario::swarm::near;
use schism::scenario::{Scenario, Swarm};

/// So many sequences are tried for one schedule; those that do not fit in are left out.
const MOST_SEQUENCES: u64 = 8;
/// So many times the keys of the scenario at most.
const MORE_KEYS: u64 = 8;
/// So many times its share of reads at most.
const MORE_READS: u64 = 4;
/// What takes a node from the others.
const AWAY: [&str; 4] =
    [Isolate::DESCRIPTION.name, Kill::DESCRIPTION.name, Pause::DESCRIPTION.name, PowerLoss::DESCRIPTION.name];
/// What goes wrong with a node that is in trouble already.
const UPSET: [&[&str]; 3] = [
    &[Clock::DESCRIPTION.name],
    &[Kill::DESCRIPTION.name, Pause::DESCRIPTION.name],
    &[PowerLoss::DESCRIPTION.name, SlowDisk::DESCRIPTION.name, DiskErrors::DESCRIPTION.name],
];
/// What a node starts again after.
const RESTART: [&str; 2] = [Kill::DESCRIPTION.name, PowerLoss::DESCRIPTION.name];

/// Every sequence.
const SEQUENCES: [fn(&mut Stage); 8] =
    [returned_node_leads, cut_off_leader_errs, deaf_node, rolling_restart, short_reigns, members, interrupted, echo];

/// The scenario with a load under which it shows that a node is behind: most keys are seldom written and often read, a node that was
/// away soon needs a snapshot, and where a log is replicated, each node that takes itself for the leader is read at from its own
/// machine: clients have left it when it is cut off.
pub(super) fn telling(scenario: &Scenario, draw: &mut Draw) -> Scenario {
    let mut telling = scenario.clone();
    let workload = &mut telling.workload;
    workload.keys *= draw.between(1, MORE_KEYS) as u32;
    workload.get *= draw.between(1, MORE_READS) as u32;
    workload.reads_at_primaries = true;
    if draw.one_in(2) {
        telling.snapshot_entries = Some(draw.within(Swarm::default().snapshot_entries));
    }
    if telling.check().is_ok() { telling } else { scenario.clone() }
}

impl Mutator {
    /// The scenario with sequences of faults in place of its schedule, one after the other; `None` if none fits in.
    pub(crate) fn sequenced(&self, parent: &Scenario, draw: &mut Draw) -> Option<Scenario> {
        let (topology, ranges) = (parent.topology(), Ranges::default());
        // The nodes of this schedule: a swarm draws others for each.
        let mut draw = Draw::named("sequences", &topology, &ranges, draw.between(0, u64::MAX - 1));
        let wanted = self.nemesis.wanted(&topology);
        let is_wanted = |fault: &Fault| wanted.contains(&fault.kind.name());
        let mut made = parent.clone();
        made.explicit.as_mut()?.schedule.clear();
        let mut begin_ms = self.nemesis.start_ms;
        for _ in 0..MOST_SEQUENCES {
            let (scenario, draw, faults) = (parent, &mut draw, Vec::new());
            let mut stage = Stage { mutator: self, scenario, wanted: &wanted, draw, begin_ms, faults };
            SEQUENCES[stage.draw.between(0, SEQUENCES.len() as u64 - 1) as usize](&mut stage);
            let (pause_ms, faults) = (stage.takeover(), stage.faults);
            let end_ms = faults.iter().filter_map(Fault::ends_ms).max().unwrap_or(begin_ms);
            let mut longer = made.clone();
            longer.explicit.as_mut()?.schedule.extend(faults);
            let mut faults = longer.explicit.iter().flat_map(|explicit| &explicit.schedule);
            if faults.all(is_wanted) && self.is_fair(&longer, parent) && longer.check().is_ok() {
                (made, begin_ms) = (longer, end_ms + pause_ms);
            }
        }
        let schedule = &mut made.explicit.as_mut()?.schedule;
        schedule.sort_by_key(|fault| fault.at_ms);
        (!schedule.is_empty()).then_some(made)
    }
}

/// Where a sequence is put together.
struct Stage<'s, 'd, 't> {
    mutator: &'s Mutator,
    scenario: &'s Scenario,
    /// The kinds of fault that the nemesis may draw here.
    wanted: &'s [&'static str],
    draw: &'d mut Draw<'t>,
    begin_ms: u64,
    faults: Vec<Fault>,
}

impl Stage<'_, '_, '_> {
    /// A fault so long after the beginning of the sequence.
    fn add(&mut self, after_ms: u64, for_ms: u64, kind: impl Into<FaultKind>) {
        let fault = Fault { at_ms: self.begin_ms + after_ms, for_ms: Some(for_ms), kind: kind.into(), when: None };
        self.faults.push(fault);
    }

    /// A fault that waits for a moment from so long after the beginning on.
    fn add_when(&mut self, event: Moment, delay_ms: u64, after_ms: u64, for_ms: u64, kind: impl Into<FaultKind>) {
        self.add(after_ms, for_ms, kind);
        self.faults.last_mut().expect("it was just added").when = Some(Aim { event, delay_ms });
    }

    /// So many per cent of the time after which another node leads for sure, if a leader is gone.
    fn takeovers(&mut self, least: u64, most: u64) -> u64 {
        let longest_ms = self.scenario.timing.election_max_ms.max(self.scenario.takeover_ms());
        longest_ms * self.draw.between(least, most) / 100
    }

    /// Long enough for another node to lead.
    fn takeover(&mut self) -> u64 {
        self.takeovers(110, 250)
    }

    /// A short time: about a heartbeat, or up to an election.
    fn moment(&mut self) -> u64 {
        near(&[self.scenario.timing.heartbeat_ms], self.scenario.timing.election_min_ms, self.draw)
    }

    /// One of these kinds of fault at this target, as strong as the nemesis may draw it; an isolation, if it may draw none of them.
    fn one_of(&mut self, kinds: &[&str], target: &Target) -> FaultKind {
        let kinds: Vec<String> =
            kinds.iter().filter(|kind| self.wanted.contains(kind)).map(|kind| (*kind).into()).collect();
        let kinds = if kinds.is_empty() { vec![Isolate::DESCRIPTION.name.to_owned()] } else { kinds };
        let mut kind = self.mutator.of_kinds(self.scenario, kinds, self.draw).kind.aimed_at(target);
        strike_soon(&mut kind, self.draw);
        kind
    }

    /// Something else goes wrong with a node: its clock, its process or its disk, each as likely as any other.
    fn upset(&mut self, target: &Target) -> FaultKind {
        let families: Vec<&[&str]> =
            UPSET.into_iter().filter(|kinds| kinds.iter().any(|kind| self.wanted.contains(kind))).collect();
        let last = families.len().saturating_sub(1) as u64;
        let kinds = families.get(self.draw.between(0, last) as usize).copied().unwrap_or_default();
        let mut kind = self.one_of(kinds, target);
        let bounds = &self.mutator.bounds;
        if let FaultKind::Clock(clock) = &mut kind
            && bounds.max_offset_ms > 0
        {
            // Wrong by what matters to somebody who counts time.
            let offset_ms = near(&self.scenario.thresholds_ms(), bounds.max_offset_ms, self.draw) as i64;
            let drifts = self.draw.one_in(2) && bounds.max_drift_ppm > 0;
            let sign = if self.draw.one_in(2) { 1 } else { -1 };
            (clock.offset_ms, clock.drift_ppm) =
                if drifts { (0, sign * bounds.max_drift_ppm as i64) } else { (sign * offset_ms, 0) };
        }
        kind
    }

    /// The leader is away for long enough that another node leads, so long after the beginning. Returns until when.
    fn succession(&mut self, after_ms: u64) -> u64 {
        let (for_ms, kind) = (self.takeover(), self.one_of(&AWAY, &Draw::leader()));
        self.add(after_ms, for_ms, kind);
        after_ms + for_ms
    }

    /// A node is away for so long that it has much to catch up with. Returns until when.
    fn long_absence(&mut self) -> u64 {
        let (node, for_ms) = (self.draw.node(), self.takeovers(200, 800));
        let kind = self.one_of(&AWAY, &node);
        self.add(0, for_ms, kind);
        for_ms
    }
}

fn there() -> Target {
    Target(TargetRole::There.name().to_owned())
}

/// A node was away and catches up, and later one leader after the other is taken away, so that it may lead too.
fn returned_node_leads(stage: &mut Stage) {
    let mut after_ms = stage.long_absence();
    for _ in 0..stage.draw.between(1, 3) {
        after_ms += stage.takeover();
        after_ms = stage.succession(after_ms);
    }
}

/// A leader is cut off from the other nodes and not from its clients, and something else goes wrong with it then.
fn cut_off_leader_errs(stage: &mut Stage) {
    let length_ms = stage.takeovers(200, 600);
    stage.add(0, length_ms, Isolate { target: Draw::leader(), from_clients: false });
    for _ in 0..stage.draw.between(1, 2) {
        let for_ms = stage.takeovers(50, 400);
        if stage.draw.one_in(2) {
            // The others have not elected another one yet.
            let (after_ms, kind) = (stage.moment(), stage.upset(&Draw::leader()));
            stage.add(after_ms, for_ms, kind);
        } else {
            let (delay_ms, kind) = (stage.takeovers(10, 200), stage.upset(&there()));
            stage.add_when(Moment::PrimaryUnheard, delay_ms.max(1), 0, for_ms, kind);
        }
    }
}

/// A node and the leader do not hear each other, so that the node wants to lead again and again; then the leader is away.
fn deaf_node(stage: &mut Stage) {
    let (node, length_ms) = (stage.draw.node(), stage.takeovers(300, 800));
    stage.add(0, length_ms, OneWay { from: vec![Draw::leader()], to: vec![node.clone()] });
    if !stage.draw.one_in(3) {
        stage.add(0, length_ms, OneWay { from: vec![node], to: vec![Draw::leader()] });
    }
    let after_ms = stage.takeovers(50, 250);
    stage.succession(after_ms);
}

/// Nodes start again, one after the other, while the leader is cut off.
fn rolling_restart(stage: &mut Stage) {
    let length_ms = stage.takeovers(200, 500);
    stage.add(0, length_ms, Isolate { target: Draw::leader(), from_clients: false });
    let mut after_ms = stage.moment();
    for node in stage.draw.nodes() {
        let (for_ms, kind) = (stage.moment(), stage.one_of(&RESTART, &node));
        stage.add(after_ms, for_ms, kind);
        after_ms += for_ms + stage.moment();
    }
}

/// Each new leader is cut off soon after it was elected, with what it has written (figure 8 of the Raft paper).
fn short_reigns(stage: &mut Stage) {
    stage.succession(0);
    let longest_ms = stage.takeovers(100, 100);
    for reign in 0..stage.draw.between(2, 4) {
        let (delay_ms, for_ms, kind) = (stage.moment(), stage.takeover(), stage.one_of(&AWAY, &there()));
        stage.add_when(Moment::PrimaryElected, delay_ms, 1 + reign * longest_ms, for_ms, kind);
    }
}

/// The members change, and then the leader or another node is gone.
fn members(stage: &mut Stage) {
    let kinds = [Membership::DESCRIPTION.name];
    if !stage.wanted.contains(&kinds[0]) {
        return returned_node_leads(stage);
    }
    let (length_ms, change) = (stage.takeovers(200, 600), stage.one_of(&kinds, &there()));
    stage.add(0, length_ms, change);
    let (delay_ms, for_ms, kind) = (stage.moment(), stage.takeover(), stage.one_of(&AWAY, &there()));
    stage.add_when(Moment::MembersJoint, delay_ms, 0, for_ms, kind);
    let after_ms = stage.takeovers(50, 300);
    stage.succession(after_ms);
}

/// A node that was away is given a snapshot, and its disk or its power fails while it installs that; or something goes wrong with it, or
/// with the leader, somewhat later.
fn interrupted(stage: &mut Stage) {
    let back_ms = stage.long_absence();
    let for_ms = stage.takeover();
    if stage.draw.one_in(2) {
        let mut kind = stage.one_of(&[PowerLoss::DESCRIPTION.name, DiskErrors::DESCRIPTION.name], &there());
        strike_at_operation(&mut kind, stage.draw);
        stage.add_when(Moment::SnapshotSent, 0, back_ms, for_ms, kind);
    } else {
        let target = if stage.draw.one_in(3) { Draw::leader() } else { there() };
        let (delay_ms, kind) = (stage.moment(), stage.upset(&target));
        stage.add_when(Moment::SnapshotArriving, delay_ms, back_ms, for_ms, kind);
    }
    let after_ms = back_ms + stage.takeover();
    stage.succession(after_ms);
}

/// A leader is away, and what it said before arrives when another one leads.
fn echo(stage: &mut Stage) {
    let thresholds = stage.scenario.thresholds_ms();
    let mut late = stage.mutator.exchange(stage.scenario, &thresholds, stage.draw);
    (late.at_ms, late.when) = (stage.begin_ms, None);
    let after_ms = stage.moment();
    late.for_ms = Some(after_ms + stage.moment());
    stage.faults.push(late);
    stage.succession(after_ms);
}
