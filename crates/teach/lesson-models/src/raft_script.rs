//! Scripted runs of `raft-paper`, for the lessons on Raft.
//!
//! A script decides when each node times out, which links work and where each client request goes. The nodes' own
//! election timeouts are too long to expire first, so every seed gives the same elections and logs.

use schism_designs::{RAFT_PAPER, RAFT_PAPER_FIGURE_8};
use schism_faults::kinds::{Crash, ElectionTimeout, FaultKind, Partition};
use schism_faults::schedule::{Fault, Target};
use schism_run::{CompletedRun, RunError, RunOptions, System, execute, generate};
use schism_scenario::{
    FaultRule, LatencyConfig, RunSettings, RunSpec, ScriptedOp, SiteConfig, TimingConfig, find_built_in,
};
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;

/// The one-way latency within a site.
pub(crate) const LOCAL_MS: u64 = 50;
/// The one-way latency between sites.
pub(crate) const REMOTE_MS: u64 = 150;
/// The time from a node's election timeout until it has won within its site, but its first entry is still in flight.
pub(crate) const ELECTED_MS: u64 = 2 * LOCAL_MS + LOCAL_MS / 2;
/// The earliest time at which a script can make a node time out. At time 0, the node has no timer yet.
pub(crate) const START_MS: u64 = 1;
/// The shortest election timeout, after which `n1` starts the first election unless the script has started one.
const ELECTION_MIN_MS: u64 = 6000;
/// The only key.
const KEY: Key = Key(0);

/// Returns the systems that lessons and the playground offer: the built-in ones and those that teach Raft.
///
/// The registry has more in a native build. They would make it differ from the WebAssembly build, and let a request to
/// the playground start a third-party server.
pub fn classroom_systems() -> Vec<System> {
    [
        &schism_kv::SYSTEMS[..],
        schism_designs::DESIGNS,
        &[RAFT_PAPER, RAFT_PAPER_FIGURE_8],
    ]
    .concat()
}

/// A scripted run. Times are in whole milliseconds, as in the faults that it generates. Nodes are numbered from 1.
#[derive(Debug, Clone, PartialEq)]
pub struct RaftScript {
    /// The system to run.
    pub(crate) system: System,
    /// The moment at which the student predicts what happens next.
    pub(crate) question_ms: u64,
    /// The end of the part of the run that the lesson is about. The clients' final checks follow it.
    pub(crate) end_ms: u64,
    /// The time after which a client gives up a request.
    pub(crate) client_timeout_ms: u64,
    sites: Vec<(&'static str, u16)>,
    faults: Vec<Fault>,
    /// The requests, in order of time.
    requests: Vec<ClientRequest>,
}

#[derive(Debug, Clone, PartialEq)]
struct ClientRequest {
    at_ms: u64,
    node: u16,
    op: Op,
}

fn node_target(node: u16) -> Target {
    Target(format!("n{node}"))
}

impl RaftScript {
    /// Creates an empty script for sites with the given names and numbers of nodes. Clients are at the first site.
    pub(crate) fn new(sites: &[(&'static str, u16)]) -> RaftScript {
        RaftScript {
            system: RAFT_PAPER,
            question_ms: 0,
            end_ms: 0,
            client_timeout_ms: 12 * LOCAL_MS,
            sites: sites.to_vec(),
            faults: Vec::new(),
            requests: Vec::new(),
        }
    }

    /// Returns the moment at which the student predicts what happens next.
    pub(crate) fn question_time(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.question_ms)
    }

    /// Returns the end of the part of the run that the lesson is about.
    pub(crate) fn end(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.end_ms)
    }

    fn inject(&mut self, at_ms: u64, for_ms: Option<u64>, kind: impl Into<FaultKind>) {
        self.faults.push(Fault::new(at_ms, for_ms, kind));
    }

    /// Makes the election timer of `node` expire.
    pub(crate) fn time_out(&mut self, at_ms: u64, node: u16) {
        let target = node_target(node);
        self.inject(at_ms, None, ElectionTimeout { target });
    }

    /// Crashes `node`, and restarts it at `until_ms`.
    pub(crate) fn crash(&mut self, at_ms: u64, until_ms: u64, node: u16) {
        let target = node_target(node);
        self.inject(at_ms, Some(until_ms - at_ms), Crash { target });
    }

    /// Separates the nodes in `group` from the other nodes, if there are any. Clients still reach all nodes.
    pub(crate) fn partition(&mut self, at_ms: u64, until_ms: u64, group: impl IntoIterator<Item = u16>) {
        let group: Vec<Target> = group.into_iter().map(node_target).collect();
        let node_count = self.sites.iter().map(|(_, nodes)| nodes).sum();
        let nodes = (1..=node_count).map(node_target);
        let others: Vec<Target> = nodes.filter(|node| !group.contains(node)).collect();

        if !others.is_empty() {
            let groups = vec![group, others];
            self.inject(at_ms, Some(until_ms - at_ms), Partition { groups });
        }
    }

    /// Sends a write to `node`, which must be at the first site. It arrives after `LOCAL_MS` if an earlier request
    /// has left an idle connection to that node, and otherwise after `3 * LOCAL_MS`.
    pub(crate) fn write(&mut self, at_ms: u64, node: u16) {
        let value = self.requests.len() as u64 + 1;
        let op = Op::Put { key: KEY, value };
        self.requests.push(ClientRequest { at_ms, node, op });
    }

    /// Like [`RaftScript::write`], but reads.
    pub(crate) fn read(&mut self, at_ms: u64, node: u16) {
        let op = Op::Get { key: KEY };
        self.requests.push(ClientRequest { at_ms, node, op });
    }

    /// Runs and checks the script.
    ///
    /// # Errors
    /// Returns an error if the simulation cannot be run; see [`run`].
    pub(crate) fn run(&self, seed: u64) -> Result<CompletedRun, RunError> {
        execute(
            &self.to_spec(seed)?,
            self.system,
            &RunOptions::default().with_message_descriptions(true),
        )
    }

    /// Gives each request a client of its own, whose first choice is the request's node. Client `i` starts with node
    /// `i` modulo the size of its site.
    fn scripted_operations(&self) -> Vec<ScriptedOp> {
        let (_, first_site_nodes) = self.sites[0];
        let site_size = usize::from(first_site_nodes);
        let mut next_clients: Vec<usize> = (0..site_size).collect();

        let mut operations = Vec::new();
        for (id, &ClientRequest { at_ms, node, op }) in (1..).zip(&self.requests) {
            let client = &mut next_clients[usize::from(node) - 1];
            operations.push(ScriptedOp {
                node: None,
                id,
                client: *client as u32,
                at_us: at_ms * 1000,
                op,
                fixed_expectation: false,
            });
            *client += site_size;
        }
        operations
    }

    fn to_spec(&self, seed: u64) -> Result<RunSpec, RunError> {
        let scenario = find_built_in("raft-basics").expect("the scenario is built in");
        let mut spec = generate(scenario, self.system, seed)?;

        // A lesson shows single messages, so its faults need not be exercised by clients.
        spec.requirements.faults = FaultRule::AllSupported;
        spec.faults = self.faults.clone();
        spec.faults.sort_by_key(|fault| fault.at_ms);
        spec.script = self.scripted_operations();

        // All clients are at the first site.
        let no_clients = 0;
        let mut sites: Vec<_> = self
            .sites
            .iter()
            .map(|&(name, nodes)| SiteConfig::new(name, nodes, no_clients))
            .collect();
        if let Some(highest_client) = spec.script.iter().map(|op| op.client as u16).max() {
            sites[0].clients = highest_client + 1;
        }

        spec.settings = RunSettings {
            sites,
            latency: LatencyConfig {
                local_ms: LOCAL_MS,
                wan_ms: REMOTE_MS,
                between: Vec::new(),
            },
            timing: TimingConfig {
                duration_ms: self.end_ms,
                heartbeat_ms: 1000,
                election_min_ms: ELECTION_MIN_MS,
                election_max_ms: 9000,
                attempt_timeout_ms: self.client_timeout_ms,
                operation_timeout_ms: self.client_timeout_ms,
                ..TimingConfig::default()
            },
            description: String::new(),
            expect: Default::default(),
            ..spec.settings
        };
        Ok(spec)
    }
}
