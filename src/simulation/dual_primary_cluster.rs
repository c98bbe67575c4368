//! Dual-primary in the simulator. Its disks take no time and never fail, so that only the network can be blamed for its
//! split-brains.

use super::sim_host::{SimDisk, SimHost};
use super::{JOURNAL_SLACK_BYTES, protocol};
use crate::dual_primary::{Config, Node, PersistentState, ShardLayout, Site, SiteRole};
use crate::shared::Shared;
use crate::storage::Storage;
use futures_util::FutureExt;
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency, RoleNames,
    SiteNodes, SystemCapabilities, SystemProperties, SystemUnderTest,
};
use schism_sim::disk::block_device::MemoryDevice;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::kv::{Key, Value};
use schism_trace::{HostId, HostSet, KeyScope};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// A dual-primary cluster.
pub(super) struct DualPrimaryCluster {
    layout: Arc<ShardLayout>,
    machines: BTreeMap<HostId, Machine>,
}

/// What outlives the processes of one node.
struct Machine {
    disk: MemoryDevice,
    /// The state of the latest process.
    state: RefCell<Shared<PersistentState>>,
}

impl DualPrimaryCluster {
    /// Creates a cluster with empty disks.
    ///
    /// # Panics
    /// Panics if no site can be the home of a key.
    pub(super) fn new(deployment: &Deployment) -> DualPrimaryCluster {
        let layout = Arc::new(ShardLayout::new(&Config {
            sites: deployment.sites.iter().map(to_site).collect(),
            heartbeat: deployment.heartbeat,
            takeover_after: deployment.takeover_after,
        }));

        let new_machine = || Machine {
            disk: MemoryDevice::default(),
            state: RefCell::new(Shared::new(PersistentState::new(&layout))),
        };
        DualPrimaryCluster {
            machines: deployment.nodes().map(|node| (node, new_machine())).collect(),
            layout,
        }
    }
}

fn to_site(site: &SiteNodes) -> Site {
    let role = if site.witness {
        SiteRole::Witness
    } else if site.standby {
        SiteRole::Standby
    } else {
        SiteRole::Home
    };
    let nodes = site.nodes.iter().map(|node| (*node).into()).collect();
    Site { nodes, role }
}

impl Cluster for DualPrimaryCluster {
    /// The nodes take over in the order of their IDs.
    fn decides_by_node_id(&self) -> bool {
        true
    }

    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::AfterFaults,
            needs_warm_up: false,
            exposes_state: true,
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities {
                disks: false,
                members: false,
                leader: true,
            },
            observability: Observability::Events,
            executor: ExecutorRequirement::Any,
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let machine = &self.machines[&host.id()];
        let sim_host = SimHost::without_disk_latency(host.clone());
        let initial = || PersistentState::new(&self.layout);
        let storage = Storage::open(
            sim_host.clone(),
            SimDisk(machine.disk.clone()),
            JOURNAL_SLACK_BYTES,
            initial,
        )
        .expect("a disk in memory should not fail");
        machine.state.replace(storage.state());

        let layout = self.layout.clone();
        let nodes: HostSet = self.machines.keys().copied().collect();
        Box::pin(async move {
            let node = Node::start(sim_host, layout, storage);
            let handler = Rc::new(move |incoming| handle(node.clone(), nodes, incoming).boxed_local());
            host.serve(handler).await.expect("the node's port should be free");
        })
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let state = self.machines[&node].state.borrow();
        Some(protocol::to_values(state.read().values()))
    }

    fn is_in_scope(&self, key: Key, scope: KeyScope) -> bool {
        scope == KeyScope::Shard(self.layout.shard_for_key(&protocol::from_key(key)))
    }
}

impl SystemUnderTest for DualPrimaryCluster {
    fn role_names(&self) -> RoleNames {
        RoleNames::PrimaryAndBackup
    }
}

async fn handle(node: Rc<Node<SimHost>>, nodes: HostSet, incoming: RpcRequest) -> Option<Vec<u8>> {
    let is_from_peer = nodes.contains(incoming.from) && incoming.from != node.number().into();
    if is_from_peer {
        node.handle(incoming.from.into(), &incoming.payload).await
    } else {
        protocol::serve_client(&incoming.payload, async |command| node.execute(command).await).await
    }
}
