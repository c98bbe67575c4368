//! Runs three nodes in one process, registers a service and looks it up.

use openraft::Raft;
use registry::in_process_network::InProcessNetwork;
use registry::log_store::LogStore;
use registry::node::{RegistryRequest, initial_members, raft_config, send_request, serve};
use registry::state_machine::RegistryStateMachine;
use registry::type_config::{Production, RegisterCommand};
use std::error::Error;
use std::time::Duration;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let router = InProcessNetwork::<Production>::default();
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let machine = RegistryStateMachine::default();
        let raft = Raft::new(id, raft_config(), router.clone(), LogStore::default(), machine.clone()).await?;
        router.register(id, raft.clone());
        nodes.push((raft, machine));
    }
    nodes[0].0.initialize(initial_members(3)).await?;
    nodes[0].0.wait(Some(Duration::from_secs(5))).current_leader(1, "node 1 is the leader").await?;
    let mut request = RegistryRequest::Register(RegisterCommand {
        request: (1, 1),
        name: "billing".into(),
        address: "10.0.0.7:443".into(),
    });
    for (raft, machine) in nodes.iter().take(1).cycle().take(2) {
        let (client, server) = tokio::io::duplex(4096);
        tokio::spawn(serve(server, raft.clone(), machine.clone()));
        println!("{request:?}: {:?}", send_request(client, &request).await?);
        request = RegistryRequest::LookUp("billing".into());
    }
    Ok(())
}
