//! Starts and stops the processes of a test.

use crate::client::{Connection, Response, request};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::{NamedTempFile, TempDir};

/// The distance from a node's port for clients to its port for peers.
pub(crate) const PEER_PORT_OFFSET: u16 = 100;

pub(crate) fn server() -> Command {
    Command::new(env!("CARGO_BIN_EXE_schism-server"))
}

/// Runs `command`, asserts its exit code, and returns what it has printed.
pub(crate) fn assert_exits(command: &mut Command, code: i32) -> String {
    // With a pipe, the test would hang on a node that starts although it should not.
    let output = NamedTempFile::new().unwrap();
    let file = output.reopen().unwrap();
    command.stdout(file.try_clone().unwrap()).stderr(file);

    let mut process = Process(command.spawn().unwrap());
    let status = wait_for("the command to end", || process.0.try_wait().unwrap());

    let printed = fs::read_to_string(output).unwrap();
    assert_eq!(status.code(), Some(code), "{command:?}: {printed}");
    printed
}

/// Repeats `attempt` until it returns something. The limit only keeps a failed test from hanging.
pub(crate) fn wait_for<T>(description: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "gave up waiting for {description}"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A process that ends with the test.
pub(crate) struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The ports, directories and processes of up to nine nodes.
pub(crate) struct Cluster {
    pub processes: BTreeMap<u16, Process>,
    pub dir: TempDir,
    /// The number of nodes in `--peers`.
    pub size: u16,
    /// The port before that of n1. The test listens on it, so that no other test chooses the same range.
    reservation: TcpListener,
}

impl Cluster {
    /// Reserves the ports of a cluster, and starts no node.
    pub(crate) fn new(size: u16) -> Cluster {
        let bind = |port: u16| TcpListener::bind(("127.0.0.1", port)).ok();
        let is_free = |port: u16| bind(port).is_some() && bind(port + PEER_PORT_OFFSET).is_some();
        // These are below the ephemeral ports of all platforms.
        let reservation = wait_for("free ports", || {
            let base = 12_000 + 200 * rand::random_range(0..70) + 10 * rand::random_range(0..10);
            let reservation = bind(base)?;
            let mut node_ports = base + 1..base + 10;
            node_ports.all(is_free).then_some(reservation)
        });

        Cluster {
            processes: BTreeMap::new(),
            dir: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
            size,
            reservation,
        }
    }

    /// Founds a cluster, and waits until it serves.
    pub(crate) fn found(size: u16, options: &[&str]) -> Cluster {
        let mut cluster = Cluster::new(size);
        for node in 1..=size {
            cluster.start(node, &[options, &["--new-cluster"]].concat());
        }
        cluster.leader();
        cluster
    }

    pub(crate) fn port(&self, node: u16) -> u16 {
        self.reservation.local_addr().unwrap().port() + node
    }

    pub(crate) fn address(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.port(node))
    }

    pub(crate) fn peers(&self) -> String {
        (1..=self.size)
            .map(|node| self.address(node))
            .collect::<Vec<_>>()
            .join(",")
    }

    pub(crate) fn node_dir(&self, node: u16) -> PathBuf {
        self.dir.path().join(format!("n{node}"))
    }

    /// Returns the command that runs `node` on the directory of the node `owner`.
    pub(crate) fn command(&self, node: u16, owner: u16) -> Command {
        let mut command = server();
        command.args(["serve", "--id", &node.to_string(), "--peers", &self.peers()]);
        command.arg("--dir").arg(self.node_dir(owner));
        command
    }

    /// Starts `node`, and waits until it responds.
    pub(crate) fn start(&mut self, node: u16, options: &[&str]) {
        let log = File::options()
            .append(true)
            .create(true)
            .open(self.log_path(node))
            .unwrap();
        let mut command = self.command(node, node);
        command
            .args(options)
            .arg("--stop-with-stdin")
            .stdin(Stdio::piped())
            .stderr(log);
        let mut process = Process(command.spawn().unwrap());

        wait_for("the node to start", || {
            assert_eq!(process.0.try_wait().unwrap(), None, "{}", self.log(node));
            Connection::open(self.port(node)).ok()?.request("GET /status", "").ok()
        });
        self.processes.insert(node, process);
    }

    /// Ends `node` as `kill -9` does.
    pub(crate) fn kill(&mut self, node: u16) {
        self.processes.remove(&node);
    }

    fn log_path(&self, node: u16) -> PathBuf {
        self.dir.path().join(format!("n{node}.log"))
    }

    pub(crate) fn log(&self, node: u16) -> String {
        fs::read_to_string(self.log_path(node)).unwrap()
    }

    pub(crate) fn status(&self, node: u16) -> Value {
        serde_json::from_slice(&request(self.port(node), "GET /status", "").body).unwrap()
    }

    /// Waits until a node serves reads, and returns the first that does.
    pub(crate) fn leader(&self) -> u16 {
        let serves = |node: &u16| request(self.port(*node), "GET /kv/never-written", "").status == 404;
        wait_for("a leader", || self.processes.keys().copied().find(serves))
    }

    /// Sends a request to the leader, and repeats it while it is refused.
    pub(crate) fn request(&self, head: &str, body: impl AsRef<[u8]>) -> Response {
        wait_for("a node to accept the request", || {
            let response = request(self.port(self.leader()), head, &body);
            (![307, 503].contains(&response.status)).then_some(response)
        })
    }

    /// Waits until `node` has applied all that the leader has.
    pub(crate) fn wait_for_catch_up(&self, node: u16) {
        let applied = |node| self.status(node)["applied"].as_u64();
        let target = applied(self.leader());
        wait_for("the node to catch up", || (applied(node) >= target).then_some(()));
    }

    /// Starts the next node with an empty directory, and without adding it.
    pub(crate) fn start_new_node(&mut self, options: &[&str]) -> u16 {
        let status = self.status(self.leader());
        self.size += 1;
        self.start(
            self.size,
            &[options, &["--cluster", status["cluster"].as_str().unwrap()]].concat(),
        );
        self.size
    }

    pub(crate) fn add(&self, node: u16) -> Response {
        self.request(&format!("PUT /members/{node}"), self.address(node))
    }
}
