//! The scenarios in which a system is measured.
//!
//! Each has a reserved seed of the adaptive scenario, so that a violation in it is logged, recorded and reproduced like
//! any other.

use super::adaptive_sampling::{IsolationScope, outage};
use super::materialize::materialize;
use crate::{ClientBehaviour, DisplayNames, RunSpec, Scenario, ScenarioError, SiteConfig, SystemProfile, TimingConfig};
use schism_faults::kinds::{Crash, FaultKindId};
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::schedule::Fault;

/// The seed of [`MeasurementRun::Latency`]. No sweep or replacement gets this far from 0.
const FIRST_SEED: u64 = 9_000_000_000_000_000_000;
/// The offset of the seed of the first [`MeasurementRun::Failover`]. Those of the sizes precede it.
const FAILOVER_OFFSET: u64 = 100;
/// The timeout of a request while the latency is unknown, in milliseconds.
const FIRST_TIMEOUT_MS: u64 = 15_000;
/// The shortest isolation, in milliseconds, and the factor by which each exceeds the previous one.
const MIN_ISOLATION_MS: u64 = 5000;
const ISOLATION_GROWTH: u64 = 8;
/// The downtime of the nodes, in milliseconds.
const RESTART_MS: u64 = 100;
/// The number of operations of a run with faults, which determines the resolution. Others have a quarter.
const OPERATIONS: u32 = 120;

/// A run that measures a system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MeasurementRun {
    /// The usual cluster, without faults and with long timeouts. The other runs depend on its latency.
    Latency,
    /// A cluster of this size, without faults.
    Size(u16),
    /// The usual cluster, in which the leader is isolated and all nodes then restart. The number counts the earlier
    /// isolations, which were too short.
    Failover(u32),
}

impl MeasurementRun {
    /// The runs that measure the failover. The last is only for a system that promises one.
    pub const FAILOVERS: [MeasurementRun; 3] = [Self::Failover(0), Self::Failover(1), Self::Failover(2)];

    /// Returns the seed that stands for this run.
    pub fn seed(self) -> u64 {
        let offset = match self {
            MeasurementRun::Latency => 0,
            MeasurementRun::Size(nodes) => nodes.into(),
            MeasurementRun::Failover(number) => FAILOVER_OFFSET + u64::from(number),
        };
        FIRST_SEED + offset
    }

    /// Returns the run that `seed` stands for, if any.
    pub fn from_seed(seed: u64, profile: &SystemProfile) -> Option<MeasurementRun> {
        let sizes = profile.assumptions.nodes.iter().copied().map(MeasurementRun::Size);
        sizes
            .chain(MeasurementRun::FAILOVERS)
            .chain([MeasurementRun::Latency])
            .find(|run| run.seed() == seed)
    }

    /// Returns the time for which this run isolates the leader, in milliseconds, or `None` if it does not.
    pub fn isolation_ms(self, profile: &SystemProfile) -> Option<u64> {
        let MeasurementRun::Failover(earlier_runs) = self else {
            return None;
        };
        let can_isolate = profile.usual_members() > 1 && !profile.outage_kinds().is_empty();
        if !can_isolate {
            return None;
        }

        // The last and longest isolation is only for a system that promises a failover.
        let all_runs = MeasurementRun::FAILOVERS.len() as u32;
        let allowed_runs = if profile.promises_failover {
            all_runs
        } else {
            all_runs - 1
        };
        if earlier_runs >= allowed_runs {
            return None;
        }

        let shortest_ms = MIN_ISOLATION_MS.max(5 * profile.min_timeout_ms());
        let grown_ms = shortest_ms * ISOLATION_GROWTH.pow(earlier_runs);
        let declared_ms = 2 * profile.election_ms.unwrap_or(0);
        if earlier_runs == 0 {
            return Some(grown_ms.max(declared_ms));
        }

        // The first run already lasts for the declared time, so a later one is useful only if it is longer.
        (grown_ms > declared_ms).then_some(grown_ms)
    }

    /// Returns this run, with the timeouts and the kinds of operation of `base`. It starts with a calm period. In a run
    /// with faults, the isolation of the leader, if any, and a restart of all nodes follow.
    pub(super) fn generate(self, base: &Scenario, profile: &SystemProfile) -> Result<RunSpec, ScenarioError> {
        let nodes = match self {
            MeasurementRun::Size(nodes) => nodes,
            _ => profile.usual_nodes(),
        };
        let isolation_ms = self.isolation_ms(profile).unwrap_or(0);

        let mut scenario = single_site_scenario(base, nodes);
        let timing = &mut scenario.settings.timing;
        self.extend_timeouts(timing, profile);
        let calm_ms = self.calm_ms(timing, isolation_ms);
        timing.duration_ms = calm_ms + isolation_ms + RESTART_MS;

        // The check `connected_majority` derives its limit from the failover time, which is not yet known. Assume one
        // for which the isolation stays within that limit.
        timing.failover_ms = Some(if self.has_faults() {
            MIN_ISOLATION_MS.max(isolation_ms / 4)
        } else {
            calm_ms
        });

        scenario.workload.operations = if isolation_ms > 0 { OPERATIONS } else { OPERATIONS / 4 };
        scenario.workload.start_ms = calm_ms / 4;
        if self.has_faults() {
            scenario.faults = failover_faults(profile, calm_ms, isolation_ms);
        }

        // The times are measured even if the faults expose a bug.
        Ok(RunSpec {
            ends_on_failure: !self.has_faults(),
            ..materialize(&scenario, self.seed())?
        })
    }

    fn has_faults(self) -> bool {
        matches!(self, MeasurementRun::Failover(_))
    }

    /// Makes the clients wait long enough for the system's responses.
    fn extend_timeouts(self, timing: &mut TimingConfig, profile: &SystemProfile) {
        let min_timeout_ms = match self {
            MeasurementRun::Latency => FIRST_TIMEOUT_MS,
            _ => profile.min_timeout_ms(),
        };
        timing.attempt_timeout_ms = timing.attempt_timeout_ms.max(min_timeout_ms);
        timing.operation_timeout_ms = timing.operation_timeout_ms.max(2 * timing.attempt_timeout_ms);
    }

    /// Returns the time without faults at the start of the run.
    fn calm_ms(self, timing: &TimingConfig, isolation_ms: u64) -> u64 {
        // A system without a warm-up elects its first leader in this time.
        let first_election_ms = 2 * timing.election_max_ms;
        if !self.has_faults() {
            return first_election_ms;
        }
        first_election_ms.max(timing.attempt_timeout_ms).max(isolation_ms / 8)
    }
}

/// Returns `base` without its faults, with `nodes` nodes at one site, and with clients that are pinned to them.
fn single_site_scenario(base: &Scenario, nodes: u16) -> Scenario {
    let mut scenario = Scenario::new(base.settings.clone(), base.workload.clone());
    scenario.settings.names = DisplayNames::default();
    scenario.settings.expect.clear();

    let clients = 2 * nodes.max(2);
    scenario.settings.sites = vec![SiteConfig {
        nodes,
        clients,
        witness: false,
        standby: false,
        ..base.settings.sites[0].clone()
    }];
    scenario.settings.latency.between.clear();

    let workload = &mut scenario.workload;
    workload.keys = 3;
    workload.script.clear();
    workload.clients = ClientBehaviour {
        pinned: clients.into(),
        ..ClientBehaviour::default()
    };
    scenario
}

/// Returns an outage of the leader, unless `isolation_ms` is 0, and then a restart of all nodes, if that is tolerated.
fn failover_faults(profile: &SystemProfile, start_ms: u64, isolation_ms: u64) -> Vec<Fault> {
    let mut faults = Vec::new();
    if isolation_ms > 0 {
        let leader = FaultParameterSampler::leader_target();
        let kind = outage(profile.outage_kinds()[0], leader, IsolationScope::Peers);
        faults.push(Fault::new(start_ms, Some(isolation_ms), kind));
    }

    if profile.tolerates(FaultKindId::Crash) {
        for node in 1..=profile.usual_nodes() {
            let crash = Crash {
                target: format!("n{node}").as_str().into(),
            };
            faults.push(Fault::new(start_ms + isolation_ms, Some(RESTART_MS), crash));
        }
    }
    faults
}
