//! The admin client, which applies the membership changes that active faults request.
//!
//! The admin client runs on a client host and is subject to that host's partitions. It tries each node in turn, follows
//! leader hints, and retries until a node reports success or a different membership is requested.

use super::shared_state::SharedClientState;
use crate::fault::kinds::Membership;
use crate::fault::schedule::IneffectiveFault;
use crate::host::Host;
use crate::systems::{ReconfigureRequest, ReconfigureResult};
use crate::trace::HostId;
use std::rc::Rc;
use std::time::Duration;

/// The interval between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout for a membership request. A request may need three commits: one to add a learner and two to change the
/// configuration.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// Runs the admin client on `host` until the run ends. Initially, all nodes are voters.
pub(super) async fn run_admin(host: Host, shared: Rc<SharedClientState>) {
    let all = host.sim_state().with_active_faults(|active| active.topology().all_nodes());
    let nodes: Vec<HostId> = all.iter().collect();
    // `confirmed` is the current set of voters, if it is known.
    let (mut confirmed, mut target) = (Some(all), 0);
    loop {
        let voters = host.sim_state().with_active_faults(|active| active.voters());
        if confirmed == Some(voters) {
            // Polling would change the order in which hosts run. If no membership fault is triggered, the replay has no
            // admin client, and would then diverge.
            host.sim_state().voters_changed().await;
            continue;
        }
        let request = ReconfigureRequest { client: &host, node: nodes[target], voters, timeout: REQUEST_TIMEOUT };
        let Some(response) = shared.cluster.reconfigure(request) else {
            host.sim_state().report_ineffective_fault(IneffectiveFault::new::<Membership>(
                "membership faults have no effect: the members of this system are fixed",
            ));
            return;
        };
        shared.absent_nodes.update(|absent| absent.union(all.difference(voters)));
        let next = (target + 1) % nodes.len();
        target = match response.await {
            ReconfigureResult::Done => {
                confirmed = Some(voters);
                shared.reconfigured_ns.set(host.scenario_ns());
                // A node whose time to recover has passed while it was absent is not tested again.
                let failed = shared.recovery.failed_nodes();
                shared.absent_nodes.update(|absent| all.difference(voters).union(absent.intersection(failed)));
                continue;
            }
            ReconfigureResult::Refused { hint: Some(leader) } => {
                nodes.iter().position(|node| *node == leader).unwrap_or(next)
            }
            ReconfigureResult::Refused { hint: None } | ReconfigureResult::Unknown => next,
        };
        // The membership is unknown until a node reports success.
        confirmed = None;
        host.sleep(RETRY_INTERVAL).await;
    }
}
