//! Runs the phases of an [enumerated schedule](crate::fault::enumeration).

use super::pattern_context::PatternContext;
use crate::fault::enumeration::Connectivity;
use crate::fault::kinds::{Crash, FaultKind, OneWay, Partition};
use crate::fault::schedule::Target;
use schism_trace::HostId;

/// The downtime of a node that restarts, in milliseconds.
const RESTART_MS: u64 = 10;

/// Runs each phase in turn. Every node must have its own site.
pub(super) async fn run(context: &PatternContext) {
    let (schedule, leader) = (
        &context.schedule,
        context.sim_state.recorder().leader().unwrap_or(HostId(1)),
    );
    let nodes = [vec![leader], context.peers(leader)].concat();
    let sites = Vec::from_iter(
        nodes
            .iter()
            .map(|node| Target(context.topology.sites[node.index() - 1].name.clone())),
    );
    let max_ms = (schedule.until_ms - schedule.start_ms) / schedule.phases.len() as u64;
    for phase in &schedule.phases {
        let _partitions = Vec::from_iter(
            link_faults(phase.connectivity, &sites)
                .into_iter()
                .map(|kind| context.inject(kind)),
        );
        let deadline_ms = context.now_ms.get() + max_ms;
        if let Some(position) = phase.restart {
            let _crash = context.inject(Crash {
                target: context.target(nodes[position]),
            });
            context.sleep(RESTART_MS).await;
        }
        let remaining_ms = deadline_ms.saturating_sub(context.now_ms.get());
        context
            .event(remaining_ms, |event| context.firing_node(phase.until?, event))
            .await;
    }
}

/// Returns the faults that establish `connectivity` between `sites`, which are in the order of their positions.
fn link_faults(connectivity: Connectivity, sites: &[Target]) -> Vec<FaultKind> {
    let select = |positions: Vec<usize>| Vec::from_iter(positions.into_iter().map(|position| sites[position].clone()));
    let one_way = |from: usize| {
        let to = select((0..sites.len()).filter(|to| connectivity.drops(from, *to)).collect());
        (!to.is_empty()).then(|| {
            OneWay {
                from: select(vec![from]),
                to,
            }
            .into()
        })
    };
    match connectivity.groups(sites.len()).filter(|groups| groups.len() > 1) {
        Some(groups) => vec![
            Partition {
                groups: groups.into_iter().map(select).collect(),
            }
            .into(),
        ],
        None => (0..sites.len()).filter_map(one_way).collect(),
    }
}
