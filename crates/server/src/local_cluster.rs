//! Runs a whole cluster on this machine: one process for each node, in the directories `n1`, `n2` and so on.

use crate::address::Address;
use crate::data_dir::{DataDir, IDENTITY_FILE};
use crate::error::Error;
use crate::http_client;
use crate::serve::{ServeArgs, join};
use crate::store::{Status, System};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper::{Request, Response, StatusCode};
use schism_kv::host::NodeNumber;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio_util::sync::CancellationToken;

pub(crate) const CLUSTER_FILE: &str = "cluster.json";
/// The interval at which starting nodes are asked for their status.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The content of [`CLUSTER_FILE`].
#[derive(Serialize, Deserialize)]
struct Description {
    system: System,
    cluster: String,
    nodes: u16,
    /// Whether every node has started once. After that, an empty directory is a lost disk, and must not found the cluster again.
    is_founded: bool,
}

struct LocalCluster<'a> {
    args: &'a ServeArgs,
    dir: DataDir,
    description: Description,
    executable: PathBuf,
    addresses: Vec<Address>,
}

/// Runs a cluster of `nodes` nodes until `stop` is cancelled, or until all of them have ended.
pub(crate) async fn run(args: &ServeArgs, nodes: u16, stop: CancellationToken) -> Result<(), Error> {
    let mut cluster = LocalCluster::open(args, nodes)?;

    let mut processes = FuturesUnordered::new();
    for node in (1..=nodes).map(NodeNumber) {
        let child = cluster.start(node)?;
        processes.push(supervise(node, child, stop.clone()));
    }

    let ready = tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        Some((node, status)) = processes.next() => Err(start_failure(node, status)),
        () = cluster.wait_until_ready() => cluster.announce(),
    };
    if ready.is_err() {
        stop.cancel();
    }

    // The others go on without a node that has ended, which is what a class will want to see.
    while let Some((node, status)) = processes.next().await {
        if !stop.is_cancelled() {
            let status = status.map_or("an unknown status".to_owned(), |status| status.to_string());
            println!(
                "{node} has ended with {status}. To start it again:\n  {}",
                cluster.command_line(node)
            );
        }
    }

    if !stop.is_cancelled() {
        return Err(Error::Failure("all nodes have ended".to_owned()));
    }
    ready
}

/// Waits until the process of `node` ends, and asks it to once `stop` is cancelled.
async fn supervise(node: NodeNumber, mut child: Child, stop: CancellationToken) -> (NodeNumber, Option<ExitStatus>) {
    let stdin = child.stdin.take();
    stop.run_until_cancelled(child.wait()).await;

    drop(stdin);
    (node, child.wait().await.ok())
}

async fn get(address: &Address, path: &str) -> Option<Response<Bytes>> {
    let request = Request::get(path).body(Bytes::new()).ok()?;
    http_client::send(address, request).await.ok()
}

/// Returns the error for a node that has ended at its start, with the same exit code.
fn start_failure(node: NodeNumber, status: Option<ExitStatus>) -> Error {
    let message = format!("{node} could not start, for the reason above");
    let data_error = Error::DataDir(message.clone());

    let is_data_error = status.and_then(|status| status.code()) == Some(data_error.exit_code().into());
    if is_data_error {
        data_error
    } else {
        Error::Failure(message)
    }
}

impl LocalCluster<'_> {
    fn open(args: &ServeArgs, nodes: u16) -> Result<LocalCluster<'_>, Error> {
        args.timing.raft_config()?;
        let ports = (0..nodes).map(|offset| args.port.saturating_add(offset));
        let addresses: Result<_, _> = ports.map(Address::loopback).collect();
        let addresses = addresses.map_err(|error| Error::Usage(format!("--port is out of range: {error}")))?;
        let executable =
            std::env::current_exe().map_err(|error| Error::failure("cannot find this executable", error))?;

        let dir = DataDir::lock(&args.dir)?;
        if dir.path(IDENTITY_FILE).exists() {
            return Err(dir.error(
                IDENTITY_FILE,
                "the directory belongs to a single node; choose another --dir",
            ));
        }

        let description = match dir.read_json::<Description>(CLUSTER_FILE)? {
            Some(stored) if stored.nodes == nodes && args.system.is_none_or(|system| system == stored.system) => stored,
            Some(Description { system, nodes, .. }) => {
                let problem = format!("the directory holds a {system} cluster of {nodes} nodes; choose another --dir");
                return Err(dir.error(CLUSTER_FILE, problem));
            }
            None => {
                let description = Description {
                    system: args.system.unwrap_or(System::Raft),
                    cluster: format!("{:08x}", rand::random::<u32>()),
                    nodes,
                    is_founded: false,
                };
                dir.write_json(CLUSTER_FILE, &description)?;
                description
            }
        };

        Ok(LocalCluster {
            args,
            dir,
            description,
            executable,
            addresses,
        })
    }

    /// Returns the arguments that start `node`, without its directory.
    fn arguments(&self, node: NodeNumber) -> Vec<String> {
        let mut arguments = vec![
            "serve".to_owned(),
            format!("--id={}", node.0),
            format!("--peers={}", join(&self.addresses)),
            format!("--system={}", self.description.system),
            format!("--cluster={}", self.description.cluster),
        ];
        arguments.extend(self.args.timing.to_arguments());
        arguments
    }

    fn node_dir(&self, node: NodeNumber) -> PathBuf {
        self.dir.path(&node.to_string())
    }

    fn command_line(&self, node: NodeNumber) -> String {
        let arguments = self.arguments(node).join(" ");
        format!(
            "\"{}\" {arguments} --dir \"{}\"",
            self.executable.display(),
            self.node_dir(node).display()
        )
    }

    fn start(&self, node: NodeNumber) -> Result<Child, Error> {
        let mut command = Command::new(&self.executable);
        command.args(self.arguments(node)).arg("--dir").arg(self.node_dir(node));
        command.arg("--stop-with-stdin").stdin(Stdio::piped());
        if !self.description.is_founded {
            command.arg("--new-cluster");
        }

        let child = command
            .spawn()
            .map_err(|error| Error::failure(format!("cannot start {node}"), error))?;
        println!("{node} is process {}", child.id().unwrap_or_default());
        Ok(child)
    }

    /// Waits until every node responds, and one of them serves.
    async fn wait_until_ready(&self) {
        while !self.is_ready().await {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn is_ready(&self) -> bool {
        let mut serves = false;
        for address in &self.addresses {
            let status = get(address, "/status").await;
            let status = status.and_then(|response| serde_json::from_slice::<Status>(response.body()).ok());

            // A node of another cluster may have the port.
            if status.is_none_or(|status| status.identity.cluster != self.description.cluster) {
                return false;
            }

            let read = get(address, "/kv/any").await;
            serves |= read.is_some_and(|read| matches!(read.status(), StatusCode::OK | StatusCode::NOT_FOUND));
        }
        serves
    }

    /// Records that the cluster is founded, and prints commands to try.
    fn announce(&mut self) -> Result<(), Error> {
        self.description.is_founded = true;
        self.dir.write_json(CLUSTER_FILE, &self.description)?;

        let Description { system, nodes, .. } = self.description;
        let first = &self.addresses[0];
        let last = &self.addresses[self.addresses.len() - 1];
        println!(
            "
A {system} cluster of {nodes} nodes is ready, with its data in {}. Try:

  curl -L -X PUT -d free http://{first}/kv/seat-14c
  curl -L -X PUT -d Ana -H 'If-Match: \"free\"' http://{first}/kv/seat-14c
  curl -L http://{last}/kv/seat-14c
  curl http://{last}/status

Then kill one of the processes above, and ask another node. Ctrl-C stops the cluster.",
            self.args.dir.display()
        );
        Ok(())
    }
}
