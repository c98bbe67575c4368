//! The effects of faults, and the situations in which the rules of Raft matter. A test that rarely reached one might pass
//! even if the corresponding rule were missing.

use schism_core::fault::active_faults::affected_links;
use schism_core::fault::message_chaos::MessageFaultKind;
use schism_core::fault::schedule::FaultKind;
use schism_core::run::CompletedRun;
use schism_core::scenario::CoveragePoint;
use schism_core::systems::client_protocol::ClientReply;
use schism_core::trace::{DropReason, EventKind, HostId, HostSet, MessageKind, Role};
use std::collections::BTreeMap;
use std::fmt;

/// A situation, and whether it occurred in a run.
pub(crate) struct Situation {
    pub name: &'static str,
    /// The percentage of the cases in which it must occur.
    required_percent: f64,
    pub has_occurred: bool,
}

impl Situation {
    fn new(name: &'static str, required_percent: f64, has_occurred: bool) -> Situation {
        Situation {
            name,
            required_percent,
            has_occurred,
        }
    }
}

/// The number of cases that reached each situation.
#[derive(Default)]
pub(crate) struct Coverage {
    cases: u32,
    rows: Vec<CoverageRow>,
}

struct CoverageRow {
    name: &'static str,
    required_percent: f64,
    cases: u32,
}

impl Coverage {
    pub(crate) fn add(&mut self, run: &CompletedRun) {
        self.cases += 1;

        for situation in find(run) {
            let cases = if situation.has_occurred { 1 } else { 0 };
            match self.rows.iter_mut().find(|row| row.name == situation.name) {
                Some(row) => row.cases += cases,
                None => self.rows.push(CoverageRow {
                    name: situation.name,
                    required_percent: situation.required_percent,
                    cases,
                }),
            }
        }
    }

    /// Returns the names of the situations that too few cases reached.
    pub(crate) fn rare_situations(&self) -> Vec<&'static str> {
        self.rows
            .iter()
            .filter(|row| self.percent(row) < row.required_percent)
            .map(|row| row.name)
            .collect()
    }

    fn percent(&self, row: &CoverageRow) -> f64 {
        100.0 * f64::from(row.cases) / f64::from(self.cases)
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heading = format!("situation ({} conclusive cases)", self.cases);
        writeln!(f, "{heading:<42}{:>6}{:>10}{:>10}", "cases", "share", "required")?;

        for row in &self.rows {
            writeln!(
                f,
                "{:<42}{:>6}{:>8.1} %{:>8.1} %",
                row.name,
                row.cases,
                self.percent(row),
                row.required_percent
            )?;
        }
        Ok(())
    }
}

/// Returns every situation, and whether it occurred in `run`.
pub(crate) fn find(run: &CompletedRun) -> Vec<Situation> {
    let mut situations = network_situations(run);
    situations.extend(machine_situations(run));
    situations.extend(protocol_situations(run));
    situations
}

/// Lists the network's situations, each with the percentage of runs that must reach it and whether `run` did.
fn network_situations(run: &CompletedRun) -> Vec<Situation> {
    let has_partition = has_drop(run, DropReason::Partition);
    let has_loss = has_drop(run, DropReason::Loss);
    let has_delay = run
        .message_faults
        .iter()
        .any(|fault| fault.action == MessageFaultKind::Delay);
    let has_reordering = has_delay && run.outcome.counters.messages_reordered > 0;

    vec![
        Situation::new("message_dropped_by_partition", 80.0, has_partition),
        Situation::new("message_lost", 40.0, has_loss),
        Situation::new("message_reordered", 40.0, has_reordering),
        Situation::new(
            "partition_loss_and_reordering",
            20.0,
            has_partition && has_loss && has_reordering,
        ),
        Situation::new("message_duplicated", 25.0, run.outcome.counters.messages_duplicated > 0),
        Situation::new("cluster_split_in_half", 0.2, is_split_in_half(run)),
    ]
}

/// Lists the situations of members and disks, each with the percentage of runs that must reach it and whether `run` did.
fn machine_situations(run: &CompletedRun) -> Vec<Situation> {
    let has_exit = |reason| run.outcome.exits.iter().any(|exit| exit.contains(reason));
    let all_nodes = run.plan.spec.topology.all_nodes();
    let wipes = run.trace.events.iter().filter(|event| event.kind == EventKind::Wipe);
    let wiped: HostSet = wipes.map(|event| event.host).collect();

    let is_removal = |kind| match kind {
        EventKind::Members {
            voters,
            joint,
            learners,
            ..
        } => voters.union(joint).union(learners) != all_nodes,
        _ => false,
    };
    let is_election = |kind| matches!(kind, EventKind::Role { role: Role::Leader, .. });

    vec![
        Situation::new("node_removed", 20.0, has_event(run, is_removal)),
        Situation::new("election_with_learner", 3.0, has_election_with_learner(run)),
        Situation::new(
            "node_with_new_disk_rejoined",
            5.0,
            follows_wipe(run, |kind| matches!(kind, EventKind::Commit { .. })),
        ),
        Situation::new("node_with_new_disk_elected", 0.2, follows_wipe(run, is_election)),
        Situation::new("majority_of_disks_replaced", 0.2, wiped.is_majority_of(all_nodes)),
        Situation::new("node_stopped_by_failed_disk", 3.0, has_exit("disk failure")),
        Situation::new("node_stopped_by_full_disk", 0.2, has_exit("no storage space")),
        Situation::new("node_refused_damaged_journal", 0.5, has_exit("is corrupt")),
        Situation::new(
            "journal_compacted",
            40.0,
            has_event(run, |kind| kind == EventKind::JournalCompacted),
        ),
    ]
}

/// Lists the protocol's situations, each with the percentage of runs that must reach it and whether `run` did.
fn protocol_situations(run: &CompletedRun) -> Vec<Situation> {
    let has_expiry = run
        .attempts
        .iter()
        .any(|attempt| matches!(attempt.reply, Some((ClientReply::SessionExpired { .. }, _))));

    let mut situations = vec![
        Situation::new("session_expired", 8.0, has_expiry),
        Situation::new(
            "leadership_transfer_requested",
            5.0,
            has_event(run, is_transfer_request),
        ),
        Situation::new(
            "append_from_earlier_term",
            40.0,
            has_stale_delivery(run, MessageKind::AppendEntries),
        ),
        Situation::new(
            "vote_request_from_earlier_term",
            30.0,
            has_stale_delivery(run, MessageKind::Vote),
        ),
        Situation::new(
            "leader_elected_with_uncommitted_entries",
            30.0,
            has_leader_with_backlog(run),
        ),
    ];

    for (point, hits) in &run.outcome.coverage {
        situations.push(Situation::new(point.name(), required_percent(*point), *hits > 0));
    }
    situations
}

/// Returns the required share of a coverage point. Like the others, it is low enough for any seed to reach it.
fn required_percent(point: CoveragePoint) -> f64 {
    use CoveragePoint::*;
    match point {
        LeaderReplaced | TwoLeadersAtOnce | ResponseAfterTimeout => 50.0,
        RequestToDeposedLeader | LeaderPartitionedMidCommit | SplitVote | EntriesTruncated | SnapshotInstalled => 30.0,
        LeaderCrashed | MembersChanged => 20.0,
        CrashWithRequestInFlight | NodeStopped | LearnerBySnapshot | JointConfigDuringPartition => 3.0,
        LeaderPaused | ElectionDuringSnapshotInstall | PowerLostBeforeSync => 1.0,
        ClockWrongOnLeader | PowerLostOnMajority => 0.2,
    }
}

fn has_event(run: &CompletedRun, is_wanted: impl Fn(EventKind) -> bool) -> bool {
    run.trace.events.iter().any(|event| is_wanted(event.kind))
}

fn has_drop(run: &CompletedRun, cause: DropReason) -> bool {
    has_event(
        run,
        |kind| matches!(kind, EventKind::Drop { reason, .. } if reason == cause),
    )
}

/// Returns whether `kind` sends a leadership transfer. The only other request of its class is empty.
fn is_transfer_request(kind: EventKind) -> bool {
    let EventKind::Send {
        class: MessageKind::Other,
        payload,
        ..
    } = kind
    else {
        return false;
    };
    payload != schism_core::rng::hash_bytes(0, &[])
}

/// Returns whether a node had a wanted event after its disk was wiped.
fn follows_wipe(run: &CompletedRun, is_wanted: impl Fn(EventKind) -> bool) -> bool {
    let mut wiped = HostSet::EMPTY;
    for event in &run.trace.events {
        if event.kind == EventKind::Wipe {
            wiped.insert(event.host);
        }
        if wiped.contains(event.host) && is_wanted(event.kind) {
            return true;
        }
    }
    false
}

/// Returns whether a node was elected while its configuration had a learner.
fn has_election_with_learner(run: &CompletedRun) -> bool {
    let mut nodes_with_learners = HostSet::EMPTY;
    for event in &run.trace.events {
        match event.kind {
            EventKind::Members { learners, .. } if learners.is_empty() => nodes_with_learners.remove(event.host),
            EventKind::Members { .. } => nodes_with_learners.insert(event.host),
            EventKind::Role { role: Role::Leader, .. } if nodes_with_learners.contains(event.host) => return true,
            _ => {}
        }
    }
    false
}

/// Returns whether a partition left a node in contact with exactly half of the cluster, itself included.
fn is_split_in_half(run: &CompletedRun) -> bool {
    let topology = &run.plan.spec.topology;
    let faults = run.plan.faults();
    let mut partitions = faults
        .iter()
        .filter(|fault| matches!(fault.kind, FaultKind::Partition(_)));

    partitions.any(|partition| {
        let cut_links = affected_links(&partition.kind, topology, None);
        let unreachable = topology
            .node_ids()
            .filter(|node| cut_links.contains(&(HostId(1), *node)));
        2 * unreachable.count() == topology.node_count
    })
}

/// Returns whether a request of this kind reached a node with a later term than its sender had.
fn has_stale_delivery(run: &CompletedRun, kind: MessageKind) -> bool {
    let mut node_terms = BTreeMap::new();
    let mut request_terms = BTreeMap::new();

    for event in &run.trace.events {
        let node_term = node_terms.entry(event.host).or_default();
        match event.kind {
            EventKind::Vote { term, .. } => *node_term = term,
            EventKind::Send { message, class, .. } if class == kind => {
                request_terms.insert(message, *node_term);
            }
            EventKind::Deliver { message, .. } => {
                let is_stale = request_terms.get(&message).is_some_and(|term| *term < *node_term);
                if is_stale {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}

/// Returns whether a node was elected with entries that no node had committed (Raft paper, figure 8).
fn has_leader_with_backlog(run: &CompletedRun) -> bool {
    let mut last_indices = BTreeMap::new();
    let mut commit_index = 0;

    for event in &run.trace.events {
        let last_index = last_indices.entry(event.host).or_default();
        match event.kind {
            EventKind::Append { at, .. } => *last_index = at.index,
            EventKind::Commit { upto } => commit_index = upto.index.max(commit_index),
            EventKind::Role { role: Role::Leader, .. } if *last_index > commit_index => return true,
            _ => {}
        }
    }
    false
}
