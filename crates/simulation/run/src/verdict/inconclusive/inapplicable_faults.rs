//! Detects faults that cannot affect a system. For example, a test that partitions links without traffic would pass
//! for the wrong reason.
//!
//! If a system does not report roles, a fault on the leader targets the node that last acknowledged a write.
//!
//! Problems that appear only at run time, such as tasks that escape a pause, are reported by the host.

use super::fault_status::{Cause, FaultEvidence, FaultStatus};
use schism_checks::history::Operation;
use schism_faults::active_faults::affected_links;
use schism_faults::kinds::{FaultKind, FaultKindId};
use schism_faults::schedule::MessageChaos;
use schism_faults::topology::TargetRole;
use schism_trace::{EventKind, HostId, MessageKind, Role};

/// Help text for a fault that targets a role that no node reports.
const ROLE_HELP: &str = "call Host::record_role(Role::Leader, KeyScope::All, term) when a node becomes leader, and \
    with Role::Follower when it steps down, or target a node by name";
/// The equivalent of [`ROLE_HELP`] for an external program.
const EXTERNAL_ROLE_HELP: &str = "write a `role` line (see docs/reference/node-protocol.md), or target a node by name";
/// The message for a duplication-only fault in a system that uses only byte streams.
const DUPLICATION_ON_STREAMS: &str = "duplication has no effect on byte streams, which discard duplicates; also set \
    `loss_ppm`, `reorder_ppm` or `jitter_ms`";
/// The message for a `clock` fault in a service that knows only true time.
const CLOCK_NOT_USED: &str = "clock has no effect: no node used `SystemTime` or its host's clock, and neither `Instant` \
    nor tokio's timers drift (use host.local_time and host.sleep)";
/// The message for a `slow_disk` fault in a service whose syncs take no time.
const DISK_LATENCY_NOT_USED: &str = "slow_disk has no effect: no node waited for host.disk_latency before a sync";

/// The two classes of link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LinkClass {
    BetweenNodes,
    WithClient,
}

/// The features that the system has used in a run, and on which faults can therefore act.
pub(super) struct ObservedFeatures<'a> {
    evidence: &'a FaultEvidence<'a>,
    used_links: Vec<LinkClass>,
    has_roles: bool,
    has_leader: bool,
    has_disk: bool,
    has_streams_only: bool,
}

impl<'a> ObservedFeatures<'a> {
    pub(super) fn new(evidence: &'a FaultEvidence<'a>) -> ObservedFeatures<'a> {
        let mut features = ObservedFeatures {
            evidence,
            used_links: Vec::new(),
            has_roles: false,
            has_leader: false,
            has_disk: !evidence.output.disk_failures.is_empty(),
            has_streams_only: true,
        };

        for event in &evidence.output.trace.events {
            match event.kind {
                EventKind::Send { to, class, .. } => {
                    let link = features.link_class(event.host, to);
                    if !features.used_links.contains(&link) {
                        features.used_links.push(link);
                    }
                    features.has_streams_only &= class == MessageKind::Segment;
                }
                EventKind::Role { role, .. } => {
                    features.has_roles = true;
                    features.has_leader |= role == Role::Leader;
                }
                // A fault that found a node for `@leader` also shows that there is a leader.
                EventKind::FaultStart {
                    fault,
                    resolved: Some(_),
                } => {
                    features.has_leader |= evidence.spec.faults[fault as usize]
                        .kind
                        .targets_role(TargetRole::Leader);
                }
                EventKind::Sync { .. } => features.has_disk = true,
                // The node writes to its disk but never syncs.
                EventKind::PowerOff { lost } => features.has_disk |= lost > 0,
                _ => {}
            }
        }
        features
    }

    /// Returns the status of `fault` if it could not have had an effect.
    pub(super) fn unsupported_status(&self, fault: &FaultKind) -> Option<FaultStatus> {
        if let FaultKind::Messages(messages) = fault
            && let Some(status) = self.unsupported_chaos_status(&messages.chaos)
        {
            return Some(status);
        }
        self.missing_role(fault)
            .or_else(|| self.missing_disk(fault))
            .or_else(|| self.missing_timing(fault))
            .or_else(|| self.missing_traffic(fault))
    }

    /// Returns the status of `fault` if it changes a time that the nodes would have to ask for, and none did.
    fn missing_timing(&self, fault: &FaultKind) -> Option<FaultStatus> {
        let output = self.evidence.output;
        let message = match fault.id() {
            FaultKindId::Clock if output.ignores_clocks => CLOCK_NOT_USED,
            FaultKindId::SlowDisk if output.ignores_disk_latency => DISK_LATENCY_NOT_USED,
            _ => return None,
        };
        Some(FaultStatus::Untested(Cause::Unsupported, message.into()))
    }

    /// Returns the status of message faults that could not have had an effect.
    pub(super) fn unsupported_chaos_status(&self, chaos: &MessageChaos) -> Option<FaultStatus> {
        let is_unsupported = self.has_streams_only && chaos.only_duplicates();
        is_unsupported.then(|| FaultStatus::Untested(Cause::Unsupported, DUPLICATION_ON_STREAMS.into()))
    }

    /// Returns the status of `fault` if it targets a role, and no leader was seen in the whole run.
    fn missing_role(&self, fault: &FaultKind) -> Option<FaultStatus> {
        let role = fault.role()?;
        if self.has_leader {
            return None;
        }

        // A system without roles need not report its leader, because the last node to acknowledge a write counts as
        // one.
        let operations = &self.evidence.history.operations;
        let infers_leader = !self.has_roles && operations.iter().any(Operation::is_acknowledged_write);
        let should_have_reported = self.evidence.capabilities.leader && !infers_leader;
        let cause = if should_have_reported {
            Cause::UnreportedLeader
        } else {
            Cause::Leaderless
        };

        let help = if self.evidence.uses_node_protocol {
            EXTERNAL_ROLE_HELP
        } else {
            ROLE_HELP
        };
        let message = format!(
            "{} cannot target {role}: no node reported itself as leader; {help}",
            fault.name()
        );
        Some(FaultStatus::Untested(cause, message))
    }

    /// Returns the status of `fault` if it affects disks, and the run shows no use of a disk. An unsynced write shows
    /// only if it fails or is lost.
    fn missing_disk(&self, fault: &FaultKind) -> Option<FaultStatus> {
        // The trace does not show data that a program has not synced, such as writes to a mapped file.
        let discards_data = matches!(fault.id(), FaultKindId::PowerLoss | FaultKindId::Wipe);
        let may_discard_unseen_data = discards_data && self.evidence.output.inputs.has_processes();
        if !fault.is_disk_fault() || self.has_disk || may_discard_unseen_data {
            return None;
        }

        let cause = if self.evidence.capabilities.disks {
            Cause::UnusedDisk
        } else {
            Cause::Unsupported
        };
        let help = if self.evidence.uses_node_protocol {
            "`save`"
        } else {
            "its data directory, or Host::disk"
        };
        let effect = if discards_data {
            "is only a crash"
        } else {
            "has no effect"
        };
        let message = format!(
            "{} {effect}: no node synced its host's disk ({help}), and no write failed or was lost",
            fault.name()
        );
        Some(FaultStatus::Untested(cause, message))
    }

    fn missing_traffic(&self, fault: &FaultKind) -> Option<FaultStatus> {
        let links = affected_links(fault, &self.evidence.simulation.topology, None);
        let affected: Vec<LinkClass> = links.into_iter().map(|(from, to)| self.link_class(from, to)).collect();
        if self.evidence.uses_node_protocol || self.used_links.iter().any(|class| affected.contains(class)) {
            return None;
        }

        let between = match affected.iter().min()? {
            LinkClass::BetweenNodes => "between nodes",
            LinkClass::WithClient => "between clients and nodes",
        };
        let name = fault.name();
        let message = format!("{name} has no effect: nothing was sent {between} on the simulated network");
        Some(FaultStatus::Untested(Cause::Unsupported, message))
    }

    fn link_class(&self, from: HostId, to: HostId) -> LinkClass {
        let nodes = 1..=self.evidence.simulation.topology.node_count;
        let is_between_nodes = nodes.contains(&from.index()) && nodes.contains(&to.index());
        if is_between_nodes {
            LinkClass::BetweenNodes
        } else {
            LinkClass::WithClient
        }
    }
}
