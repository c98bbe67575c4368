//! Runs the bank as three processes, with real files and TCP.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;
use tokio::net::TcpSocket;

const BANK: &str = env!("CARGO_BIN_EXE_bank");
const MAX_ATTEMPTS: u64 = 9;

#[test]
fn balances_survive_a_failover_and_a_restart() {
    let mut nodes = [1, 2, 3].map(Node::new);
    for node in &mut nodes {
        node.start();
    }
    init(&nodes);

    let deposit = call(&nodes, "deposit", &["alice", "1000"]);
    let to_bob = call(&nodes, "transfer", &["alice", "bob", "30"]);

    let leader = call(&nodes, "leader", &[]).output;
    let leader = nodes.iter_mut().find(|node| node.address() == leader.trim()).unwrap();
    leader.kill();

    let to_carol = call(&nodes, "transfer", &["alice", "carol", "20"]);
    try_call(&nodes, "transfer", &["bob", "carol", "500"]).expect_err("bob has insufficient funds");

    for node in &mut nodes {
        node.kill();
    }
    for node in &mut nodes {
        node.start();
    }

    let balances = balances(&nodes);
    deposit.assert_effect(1000, balances.values().sum());
    to_bob.assert_effect(30, balances["bob"]);
    to_carol.assert_effect(20, balances["carol"]);
}

struct Node {
    id: u64,
    dir: TempDir,
    /// Reserves the port, even while the node is down. Linux lets the node bind it too, as this socket never listens.
    reservation: TcpSocket,
    process: Option<Child>,
}

impl Node {
    fn new(id: u64) -> Node {
        let reservation = TcpSocket::new_v4().unwrap();
        reservation.set_reuseaddr(true).unwrap();
        reservation.bind("127.0.0.1:0".parse().unwrap()).unwrap();

        Node {
            id,
            dir: TempDir::new().unwrap(),
            reservation,
            process: None,
        }
    }

    fn address(&self) -> String {
        self.reservation.local_addr().unwrap().to_string()
    }

    /// Starts the process, and waits until it listens.
    fn start(&mut self) {
        let mut process = Command::new(BANK)
            .args(["serve", &self.id.to_string(), &self.address()])
            .arg(self.dir.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let stdout = process.stdout.take().unwrap();
        self.process = Some(process);

        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).unwrap();
        assert!(line.contains("listening"), "node {} did not start", self.id);
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

struct Success {
    output: String,
    attempts: u64,
}

impl Success {
    /// Asserts that a write of `amount` took effect at least once, and at most once for each attempt.
    #[track_caller]
    fn assert_effect(&self, amount: u64, actual: u64) {
        let possible: Vec<u64> = (1..=self.attempts).map(|count| count * amount).collect();
        assert!(possible.contains(&actual), "{actual} is not one of {possible:?}");
    }
}

fn init(nodes: &[Node]) {
    // The request can time out and still take effect. If it does not, the next call finds no leader.
    if let Err(error) = try_call(nodes, "init", &[]) {
        eprint!("init: {error}");
    }
}

fn balances(nodes: &[Node]) -> BTreeMap<String, u64> {
    let mut balances = BTreeMap::new();
    for line in call(nodes, "balances", &[]).output.lines() {
        let (account, balance) = line.split_once(' ').unwrap();
        balances.insert(account.to_owned(), balance.parse().unwrap());
    }

    balances
}

/// Runs the client until it succeeds, because any call can time out on a busy machine.
fn call(nodes: &[Node], subcommand: &str, arguments: &[&str]) -> Success {
    for attempts in 1..=MAX_ATTEMPTS {
        match try_call(nodes, subcommand, arguments) {
            Ok(output) => return Success { output, attempts },
            Err(error) => eprint!("{subcommand}: {error}"),
        }
    }

    panic!("{subcommand} failed {MAX_ATTEMPTS} times");
}

/// Runs the client once, and returns its output or its error message.
fn try_call(nodes: &[Node], subcommand: &str, arguments: &[&str]) -> Result<String, String> {
    let addresses: Vec<String> = nodes.iter().map(Node::address).collect();
    let output = Command::new(BANK)
        .args([subcommand, &addresses.join(",")])
        .args(arguments)
        .output()
        .unwrap();

    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}
