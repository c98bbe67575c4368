//! The subcommand `serve`: its options, and the start and the stop of one node.

use crate::address::{Address, DEFAULT_PORT};
use crate::data_dir::{DataDir, IDENTITY_FILE, Identity};
use crate::error::Error;
use crate::listener::Listener;
use crate::local_cluster::{self, CLUSTER_FILE};
use crate::store::{Settings, Store, System};
use crate::{http, peers};
use clap::value_parser;
use schism_kv::host::NodeNumber;
use schism_kv::raft::node_id::Bootstrap;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

/// The time that the requests of clients get to finish when the node stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// Enough for the connections in both directions, and for the data directory.
const MAX_OPEN_FILES: u64 = 1024;

const EXAMPLES: &str = "Examples:
  schism serve --nodes 3 --dir cluster
  schism serve --id 2 --peers 192.168.1.11,192.168.1.12,192.168.1.13 --new-cluster --dir data";

/// The arguments of `serve`.
#[derive(clap::Args)]
#[command(after_help = EXAMPLES, group = clap::ArgGroup::new("mode").args(["nodes", "id"]).required(true))]
pub struct ServeArgs {
    /// The directory for the data, which is created if necessary and reused at the next start.
    #[arg(long, default_value = "schism-data")]
    pub(crate) dir: PathBuf,
    /// The design of the store [default: that of DIR, or else raft].
    #[arg(long)]
    pub(crate) system: Option<System>,

    /// Start this number of nodes, as processes on loopback.
    #[arg(long, help_heading = "A cluster on this machine", value_parser = value_parser!(u16).range(1..=9))]
    nodes: Option<u16>,
    /// The HTTP port of the first node. The others follow it.
    #[arg(long, help_heading = "A cluster on this machine", conflicts_with = "id", default_value_t = DEFAULT_PORT)]
    pub(crate) port: u16,

    /// Run one node, at this position in --peers, counted from 1.
    #[arg(long, help_heading = "One node", requires = "peers", value_parser = value_parser!(u16).range(1..))]
    id: Option<u16>,
    /// The address of every node, as HOST or HOST:PORT, in the same order on all of them. Clients use that port (by default
    /// 7401), and nodes the one that is 100 higher.
    #[arg(
        long,
        help_heading = "One node",
        conflicts_with = "nodes",
        value_name = "ADDRESS,...",
        value_delimiter = ','
    )]
    peers: Vec<Address>,
    /// Found a cluster with --peers. Pass this only at the first start, and never to replace a lost disk.
    #[arg(long, help_heading = "One node", conflicts_with = "nodes")]
    new_cluster: bool,
    /// The name of the cluster. Nodes of different clusters refuse each other [default: that of DIR, or else a hash of --peers].
    #[arg(long, help_heading = "One node", conflicts_with = "nodes", value_name = "NAME", value_parser = parse_cluster_name)]
    cluster: Option<String>,
    /// The IP address on which to listen, such as 0.0.0.0 for all [default: the node's own in --peers].
    #[arg(long, help_heading = "One node", conflicts_with = "nodes", value_name = "IP")]
    listen: Option<IpAddr>,
    /// Stop when the standard input ends. A node of --nodes thus ends with its parent, however that ends.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,

    #[command(flatten, next_help_heading = "Timing")]
    pub(crate) timing: Timing,
}

#[derive(clap::Args)]
pub(crate) struct Timing {
    /// The interval between heartbeats.
    #[arg(long, value_name = "MS", default_value_t = 150, value_parser = value_parser!(u32).range(1..))]
    heartbeat_ms: u32,
    /// Raft's longest election timeout, and the silence after which dual-primary takes over.
    #[arg(long, value_name = "MS", default_value_t = 1200)]
    election_ms: u32,
    /// The least number of log entries between two snapshots.
    #[arg(long, value_name = "COUNT", default_value_t = 1000, value_parser = value_parser!(u32).range(1..))]
    snapshot_entries: u32,
}

impl Timing {
    pub(crate) fn raft_config(&self) -> Result<openraft::Config, Error> {
        Settings::raft_config(
            self.heartbeat_ms.into(),
            self.election_ms.into(),
            self.snapshot_entries.into(),
        )
    }

    /// Returns the options that give another process the same timing.
    pub(crate) fn to_arguments(&self) -> [String; 3] {
        [
            format!("--heartbeat-ms={}", self.heartbeat_ms),
            format!("--election-ms={}", self.election_ms),
            format!("--snapshot-entries={}", self.snapshot_entries),
        ]
    }
}

fn parse_cluster_name(name: &str) -> Result<String, &'static str> {
    let is_word = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !is_word || !(1..=64).contains(&name.len()) {
        return Err("expected up to 64 letters, digits, hyphens and underscores");
    }
    Ok(name.to_owned())
}

impl ServeArgs {
    /// Runs the cluster or the node until it is told to stop.
    ///
    /// # Errors
    /// Returns an error if a node cannot start, or if its disk fails.
    pub async fn run(self) -> Result<(), Error> {
        let stop = CancellationToken::new();
        cancel_on_signal(&stop).map_err(|error| Error::failure("cannot handle signals", error))?;
        if self.stop_with_stdin {
            cancel_at_end_of_stdin(stop.clone());
        }

        match (self.id, self.nodes) {
            (Some(id), _) => self.run_node(NodeNumber(id), stop).await,
            (None, Some(nodes)) => local_cluster::run(&self, nodes, stop).await,
            (None, None) => unreachable!("clap requires one of them"),
        }
    }

    async fn run_node(&self, node: NodeNumber, stop: CancellationToken) -> Result<(), Error> {
        let raft = self.timing.raft_config()?;
        let addresses = self.addresses()?;
        let Some(address) = addresses.get(&node).cloned() else {
            let count = addresses.len();
            return Err(Error::Usage(format!(
                "--id is {}, but --peers has only {count} addresses",
                node.0
            )));
        };

        // The default of macOS is lower than the limits on connections. Clients could then use up what peers need.
        if let Err(error) = rlimit::increase_nofile_limit(MAX_OPEN_FILES) {
            tracing::warn!("cannot raise the limit on open files: {error}");
        }

        // Nothing is stored before the ports are bound, so that a mistake in --peers does not become part of the cluster.
        let dir = DataDir::lock(&self.dir)?;
        let host = self.listen.map_or(address.host().to_owned(), |ip| ip.to_string());
        let clients = Listener::bind(&host, address.client_port(), http::MAX_CONNECTIONS).await?;
        let peers = Listener::bind(&host, address.peer_port(), peers::server::MAX_CONNECTIONS).await?;
        if !clients.is_loopback() {
            tracing::warn!(
                "there is no authentication or encryption: anyone who reaches {host} can read and change all data"
            );
        }

        let settings = Settings {
            identity: self.identity(&dir, node)?,
            addresses,
            bootstrap: if self.new_cluster {
                Bootstrap::NewCluster
            } else {
                Bootstrap::ExistingCluster
            },
            raft,
        };
        let store = Store::start(settings, &dir).await?;
        tracing::info!("{} serves http://{address}", store.identity());

        let router = http::router(store.clone());
        let serve_clients = async {
            let accept = clients.accept(|stream| http::serve(stream, router.clone(), stop.clone()));
            stop.run_until_cancelled(accept).await;
            // A request that takes longer ends without a response.
            let _ = tokio::time::timeout(STOP_TIMEOUT, clients.close()).await;
        };
        tokio::select! {
            error = store.wait_for_failure() => return Err(error),
            () = peers.accept(|stream| peers::server::serve(stream, store.clone())) => {}
            () = serve_clients => {}
        }

        store.stop().await?;
        tracing::info!("{node} has stopped");
        Ok(())
    }

    /// Returns the address of each node in `--peers`.
    fn addresses(&self) -> Result<BTreeMap<NodeNumber, Address>, Error> {
        for (position, address) in self.peers.iter().enumerate() {
            if self.peers[..position].contains(address) {
                return Err(Error::Usage(format!(
                    "--peers has {address} twice; give each node its own host or port"
                )));
            }
        }
        Ok((1..=u16::MAX).map(NodeNumber).zip(self.peers.iter().cloned()).collect())
    }

    /// Returns the identity that `dir` holds, after checking it against the options. A new directory gets that of the options.
    fn identity(&self, dir: &DataDir, node: NodeNumber) -> Result<Identity, Error> {
        let Some(stored) = dir.read_json::<Identity>(IDENTITY_FILE)? else {
            if dir.path(CLUSTER_FILE).exists() {
                return Err(dir.error(
                    CLUSTER_FILE,
                    format!("this is a whole cluster; use its directory {node}"),
                ));
            }

            return Ok(Identity {
                system: self.system.unwrap_or(System::Raft),
                cluster: self.cluster.clone().unwrap_or_else(|| self.default_cluster_name()),
                node,
            });
        };

        let requested = Identity {
            system: self.system.unwrap_or(stored.system),
            cluster: self.cluster.clone().unwrap_or_else(|| stored.cluster.clone()),
            node,
        };
        if requested != stored {
            let problem = format!("the directory belongs to {stored}, and not to {requested}; choose another --dir");
            return Err(dir.error(IDENTITY_FILE, problem));
        }

        if self.new_cluster {
            tracing::warn!(
                "{node} has started before; remove --new-cluster, which could found a second cluster if its disk is lost"
            );
        }
        Ok(stored)
    }

    /// Returns a name on which all founders agree, provided that they agree on who the founders are.
    fn default_cluster_name(&self) -> String {
        format!("{:08x}", xxh3_64(join(&self.peers).as_bytes()) as u32)
    }
}

/// Formats `addresses` as the value of `--peers`.
pub(crate) fn join(addresses: &[Address]) -> String {
    addresses.iter().map(Address::to_string).collect::<Vec<_>>().join(",")
}

/// Cancels `stop` at Ctrl-C, and on Unix at SIGTERM.
fn cancel_on_signal(stop: &CancellationToken) -> io::Result<()> {
    #[cfg(unix)]
    let signals = {
        use tokio::signal::unix::{SignalKind, signal};
        [signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]
    };
    #[cfg(windows)]
    let signals = [tokio::signal::windows::ctrl_c()?];

    for mut signal in signals {
        let stop = stop.clone();
        tokio::task::spawn_local(async move {
            signal.recv().await;
            stop.cancel();
        });
    }
    Ok(())
}

/// tokio's own `stdin` cannot be cancelled, so it would keep the runtime from ending.
fn cancel_at_end_of_stdin(stop: CancellationToken) {
    #[expect(clippy::disallowed_methods, reason = "this thread has no part in the store")]
    std::thread::spawn(move || {
        // An error ends the input too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        stop.cancel();
    });
}
