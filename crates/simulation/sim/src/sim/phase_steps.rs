//! Runs the phases of an [enumerated schedule](schism_faults::enumeration).

use super::pattern_context::PatternContext;
use schism_faults::enumeration::Connectivity;
use schism_faults::kinds::{Crash, FaultKind, OneWay, Partition};
use schism_faults::schedule::Target;
use schism_trace::HostId;
use std::time::Duration;

/// The downtime of a node that restarts.
const DOWNTIME: Duration = Duration::from_millis(10);

/// Runs each phase in turn. Every node must have its own site.
pub(super) async fn run(context: &PatternContext) {
    let schedule = &context.schedule;
    let max_duration = (schedule.until() - schedule.start()) / schedule.phases.len() as u32;

    // Phases identify nodes by position, and position 0 is the leader.
    let first_node = HostId(1);
    let leader = context.sim_state.recorder().leader().unwrap_or(first_node);
    let nodes = [vec![leader], context.peers(leader)].concat();
    let site_of = |node: &HostId| Target(context.topology.sites[node.index() - first_node.index()].name.clone());
    let sites: Vec<Target> = nodes.iter().map(site_of).collect();

    for phase in &schedule.phases {
        let deadline = context.now.get() + max_duration;
        let mut partitions = Vec::new();
        for kind in link_faults(phase.connectivity, &sites) {
            partitions.push(context.inject(kind));
        }

        if let Some(position) = phase.restart {
            let _crash = context.inject(Crash {
                target: context.target(nodes[position]),
            });
            context.sleep(DOWNTIME).await;
        }

        // A phase without an event to wait for lasts until its deadline.
        let remaining = deadline - context.now.get();
        context
            .wait_for_event(remaining, |event| context.firing_node(phase.until?, event))
            .await;
        drop(partitions);
    }
}

/// Returns the faults that establish `connectivity` between `sites`, which are in the order of their positions.
fn link_faults(connectivity: Connectivity, sites: &[Target]) -> Vec<FaultKind> {
    let sites_at = |positions: Vec<usize>| positions.into_iter().map(|position| sites[position].clone()).collect();

    // If the sites fall into separate groups, one partition is enough.
    if let Some(groups) = connectivity.groups(sites.len())
        && groups.len() > 1
    {
        let groups = groups.into_iter().map(sites_at).collect();
        return vec![Partition { groups }.into()];
    }

    // Otherwise, each site gets a one-way fault towards the sites that it cannot reach.
    let mut faults = Vec::new();
    for (from, site) in sites.iter().enumerate() {
        let unreachable: Vec<usize> = (0..sites.len()).filter(|to| connectivity.drops(from, *to)).collect();
        if !unreachable.is_empty() {
            faults.push(FaultKind::OneWay(OneWay {
                from: vec![site.clone()],
                to: sites_at(unreachable),
            }));
        }
    }

    faults
}
