//! The pattern that assumes nothing about how a system may fail.
//!
//! Most failures in real systems need a few events in a specific order (Alquraan, Takruri, Alfatafta and Al-Kiswany, "An
//! Analysis of Network-Partitioning Failures in Cloud Systems", OSDI 2018), which independent faults rarely have. In a
//! sequence, each step therefore follows a reaction to the previous one, and favours the nodes that are involved in it.

use super::{FaultGuard, Steps};
use crate::fault::kinds::{FaultKind, FaultKindId, Hold, Latency, OneWay, Partition};
use crate::fault::schedule::Target;
use schism_trace::HostId;

/// The range of the number of steps.
const STEPS: [u64; 2] = [2, 7];
/// The number of faults that may last from one step to the next.
const MAX_LASTING_FAULTS: usize = 2;
/// The longest wait between two steps, in failover times.
const MAX_WAIT_FAILOVERS: u64 = 2;
/// The time after which a sequence takes no more steps, in failover times.
const MAX_FAILOVERS: u64 = 4;
/// The last disk operation that a fault can select, counting from its start.
const MAX_DISK_OPERATION: u64 = 8;

impl<'a> Steps<'a, '_> {
    pub(super) async fn random_sequence(&mut self) -> Option<()> {
        let (context, failover_ms) = (self.context, self.context.schedule.failover_ms);
        let deadline_ms = context.now_ms.get() + MAX_FAILOVERS * failover_ms;
        let (mut lasting, mut involved) = (Vec::new(), self.leader);
        for _ in 0..self.sampler.uniform_in(STEPS) {
            self.leader = context.sim_state.recorder().leader().unwrap_or(self.leader);
            let any_node = self.any_node();
            let (node, kind) = (
                self.sampler.choose(&[self.leader, involved, any_node]),
                self.any_kind()?,
            );
            match self.sampler.uniform_between(1, 6) {
                1 if !lasting.is_empty() => drop(lasting.remove(0)),
                // The leader fails just as another node returns.
                2 if !lasting.is_empty() => lasting = vec![self.start(kind, self.leader)],
                3 | 4 => {
                    // The faults of processes and disks often have a common cause.
                    let is_common = self.sampler.one_in(2) && kind_has_one_node(kind);
                    let nodes = if is_common {
                        context.topology.node_ids().collect()
                    } else {
                        vec![node]
                    };
                    let _brief: Vec<_> = nodes.into_iter().map(|node| self.start(kind, node)).collect();
                    context.sleep(self.sampler.log_uniform_in([1, failover_ms])).await;
                }
                _ => lasting.push(self.start(kind, node)),
            }
            lasting.drain(..lasting.len().saturating_sub(MAX_LASTING_FAULTS));
            // A fault lasts for at least a millisecond.
            context.sleep(1).await;
            involved = self.wait_for_anything(node).await.unwrap_or(node);
            if context.now_ms.get() >= deadline_ms {
                break;
            }
        }
        Some(())
    }

    /// Samples a kind of fault. Flapping and membership changes must be known before a run starts.
    pub(super) fn any_kind(&mut self) -> Option<FaultKindId> {
        let mut kinds = self.context.schedule.kinds.clone();
        kinds.retain(|kind| ![FaultKindId::Flapping, FaultKindId::Membership].contains(kind));
        (!kinds.is_empty()).then(|| self.sampler.choose(&kinds))
    }

    /// Starts a fault of `kind` that involves `node`.
    pub(super) fn start(&mut self, kind: FaultKindId, node: HostId) -> FaultGuard<'a> {
        let mut kind = FaultKind::sample(kind, self.sampler).with_target(&self.target(node));
        let (own, others) = (vec![self.target(node)], self.any_hosts_except(node));
        let max_delay_ms = MAX_WAIT_FAILOVERS * self.context.schedule.failover_ms;
        let operation = self.sampler.log_uniform_in([1, MAX_DISK_OPERATION]);
        match &mut kind {
            FaultKind::Partition(partition) => {
                *partition = Partition {
                    groups: vec![own, others],
                }
            }
            FaultKind::OneWay(one_way) if self.sampler.one_in(2) => *one_way = OneWay { from: own, to: others },
            FaultKind::OneWay(one_way) => *one_way = OneWay { from: others, to: own },
            FaultKind::Hold(hold) => *hold = Hold { a: own, b: others },
            FaultKind::Latency(latency) => {
                *latency = Latency {
                    a: own,
                    b: others,
                    extra_ms: self.sampler.log_uniform_in([1, max_delay_ms]),
                }
            }
            FaultKind::SlowDisk(disk) => disk.extra_ms = self.sampler.log_uniform_in([1, max_delay_ms]),
            FaultKind::DiskErrors(errors) => errors.at_operation = (!self.sampler.one_in(4)).then_some(operation),
            FaultKind::PowerLoss(loss) => {
                (loss.at_operation, loss.from_seek) = (self.sampler.one_in(3).then_some(operation), false)
            }
            _ => {}
        }
        self.context.inject(kind)
    }

    /// Samples a non-empty set of the other nodes, or sometimes the client hosts.
    fn any_hosts_except(&mut self, node: HostId) -> Vec<Target> {
        let mut hosts = self.context.peers(node);
        if hosts.is_empty() || self.sampler.one_in(6) {
            hosts = self.context.topology.all_clients().iter().collect();
        } else if self.sampler.one_in(2) {
            self.sampler.shuffle(&mut hosts);
            hosts.truncate(self.sampler.uniform_between(1, hosts.len() as u64) as usize);
            hosts.sort();
        }
        hosts.into_iter().map(|host| self.target(host)).collect()
    }

    /// Waits for a random time or a random kind of event, and returns the node on which the event occurred.
    async fn wait_for_anything(&mut self, node: HostId) -> Option<HostId> {
        let context = self.context;
        let (recorder, limit_ms) = (
            context.sim_state.recorder(),
            MAX_WAIT_FAILOVERS * context.schedule.failover_ms,
        );
        match (self.sampler.uniform_between(1, 10), context.seen_triggers()) {
            (1..=4, _) => {
                let (before, _) = recorder.write_acks();
                context
                    .wait(limit_ms, || {
                        recorder.write_acks().1.filter(|_| recorder.write_acks().0 > before)
                    })
                    .await
            }
            (5, _) => context.request(node).await.and(Some(node)),
            (6..=8, triggers) if !triggers.is_empty() => {
                let trigger = self.sampler.choose(&triggers);
                context
                    .event(limit_ms, |event| context.firing_node(trigger, event))
                    .await
            }
            _ => {
                context.sleep(self.sampler.log_uniform_in([1, limit_ms])).await;
                None
            }
        }
    }
}

fn kind_has_one_node(kind: FaultKindId) -> bool {
    !kind.descriptor().family.affects_links()
}
