//! Tests the registry under faults. The setup differs from `main.rs` by one type parameter and three wrappers.

use openraft::{BasicNode, Entry, Raft};
use registry::in_process_network::InProcessNetwork;
use registry::log_store::LogStore;
use registry::node::{RegistryRequest, RegistryResponse, initial_members, raft_config, send_request, serve};
use registry::state_machine::RegistryStateMachine;
use registry::type_config::RegisterCommand;
use schism::harness::{CallRequest, CallResult, KeyValue, Service};
use schism::host::Host;
use schism::kv::{Op, Response};
use schism::systems::raft::faulty_log::FaultyLog;
use schism::systems::raft::faulty_network::FaultyNetworkFactory;
use schism::systems::raft::observed_storage::{ObservedLog, ObservedStateMachine};
use schism::systems::raft::runtime::HostRuntime;
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, Mutex};

openraft::declare_raft_types!(
    /// The type configuration for a simulated host.
    pub Simulated:
        D = RegisterCommand,
        R = (),
        NodeId = u64,
        Node = BasicNode,
        Entry = Entry<Simulated>,
        SnapshotData = Cursor<Vec<u8>>,
        AsyncRuntime = HostRuntime,
);

/// The durable state of the nodes and the router between them.
#[derive(Default)]
struct Registry {
    disks: Mutex<BTreeMap<u64, (LogStore<Simulated>, RegistryStateMachine)>>,
    router: InProcessNetwork<Simulated>,
}

impl Service for Registry {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let (id, nodes) = (u64::from(host.id().0), host.nodes().len() as u64);
        let (log, machine) = self.disks.lock().unwrap().entry(id).or_default().clone();
        let network = FaultyNetworkFactory::new(self.router.clone(), host.clone());
        let observed = ObservedLog::new(FaultyLog::new(log, host.clone()), host.clone(), ());
        let applied = ObservedStateMachine::new(machine.clone(), host.clone(), ());
        let raft = Raft::new(id, raft_config(), network, observed, applied)
            .await
            .expect("the node should start from its stored state");
        self.router.register(id, raft.clone());
        if id == 1 && !raft.is_initialized().await.expect("the node should be running") {
            raft.initialize(initial_members(nodes))
                .await
                .expect("an uninitialized node should be able to initialize the cluster");
        }
        let listener = host.listen(80).expect("the port should be free");
        loop {
            // The client handles broken connections.
            host.spawn(serve(listener.accept().await, raft.clone(), machine.clone()));
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let name = call.op.key().to_string();
        let request = match call.op.written_value() {
            Some(value) => RegistryRequest::Register(RegisterCommand {
                request: (call.request_id.session, call.request_id.sequence),
                name,
                address: value.to_string(),
            }),
            None => RegistryRequest::LookUp(name),
        };
        let connection = match client.connect(call.node, 80).await {
            Ok(connection) => connection,
            Err(error) => return error.into(),
        };
        match send_request(connection, &request).await {
            Ok(RegistryResponse::Registered) => CallResult::Ok(Response::Done),
            Ok(RegistryResponse::Address(address)) => CallResult::Ok(Response::Value(
                address.map(|value| value.parse().expect("only numbers should be registered")),
            )),
            Ok(RegistryResponse::NotLeader(leader)) => {
                CallResult::Refused { leader_hint: leader.map(|id| format!("n{id}")) }
            }
            Ok(RegistryResponse::Unknown) => CallResult::Unknown,
            Err(error) => error.into(),
        }
    }

    /// Returns `true`, because the state machine deduplicates registrations by sequence number.
    fn is_idempotent(&self, _op: &Op) -> bool {
        true
    }
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5, isolation = "thread")]
fn lookups_are_never_stale() -> Registry {
    Registry::default()
}
