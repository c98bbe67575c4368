//! A typical hand-written replicated key-value store over TCP, with the bugs that such stores often ship with. It never
//! reports its leader, and keeps its data in a database that faults do not affect.
//!
//! A majority elects one leader. The leader acknowledges a write once a majority has stored it. It serves a read once a
//! majority has confirmed its leadership, or under a lease.

use super::{failure_output, read_frame, run, run_service, serve, write_frame};
use schism::kv::Command;
use schism::prelude::*;
use schism::run::Verdict;
use schism::trace::HostId;
use schism_kv::kv::{ApplyResult, DEFAULT_MAX_SESSIONS, KvStore};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum election timeout. With leases, a node also refuses to vote for this long after hearing from the leader.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(400);
/// The lease duration. It is shorter than the election timeout to allow for clock drift.
const LEASE: Duration = Duration::from_millis(360);
const PORT: u16 = 7400;

/// A variant of the implementation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    Correct,
    /// Also correct: the leader serves reads under a lease granted by a majority.
    Leasing,
    /// Reuses a connection while a response is still outstanding.
    AcceptsLateResponses,
    /// Loses its term and vote in a crash.
    ForgetsVotes,
    /// The leader serves reads without confirming its leadership.
    UnconfirmedReads,
    /// Starts the lease when the responses arrive instead of when the requests were sent.
    LeasesTooLong,
}

/// The store: the node state that survives restarts, and the clients' idle connections.
pub(crate) struct ReplicatedStore {
    variant: Variant,
    known_failures: Vec<KnownFailure>,
    nodes: Mutex<BTreeMap<String, Arc<Mutex<Node>>>>,
    idle: Mutex<BTreeMap<(HostId, String), Vec<Stream>>>,
}

/// The state that a node persists.
#[derive(Default)]
struct PersistentState {
    term: u64,
    vote: Option<String>,
    log: Vec<Entry>,
}

/// A log entry. A new leader's first entry has no command.
#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    term: u64,
    command: Option<Command>,
}

#[derive(Default)]
struct Node {
    persistent: PersistentState,
    is_leader: bool,
    leader: Option<String>,
    votes: BTreeSet<String>,
    /// The local time at which the node last heard from a leader or granted a vote.
    last_contact_ns: u64,
    store: KvStore,
    /// The results of the committed entries.
    applied: Vec<Option<ApplyResult>>,
    followers: BTreeMap<String, Follower>,
}

/// The leader's view of one follower.
#[derive(Default, Clone, Copy)]
struct Follower {
    next_index: usize,
    match_index: usize,
    /// The send time of the latest request to which the follower responded.
    confirmed_ns: u64,
}

#[derive(Serialize, Deserialize)]
enum RpcRequest {
    Vote {
        term: u64,
        candidate: String,
        last: (u64, usize),
    },
    Append {
        term: u64,
        leader: String,
        before: (u64, usize),
        entries: Vec<Entry>,
        committed: usize,
    },
    Client(Command),
}

#[derive(Serialize, Deserialize)]
enum RpcResponse {
    Vote {
        term: u64,
        is_granted: bool,
    },
    /// The response to an append request. `result` holds the length of the matching log prefix or, on a mismatch, the
    /// index from which to resend.
    Appended {
        term: u64,
        result: Result<usize, usize>,
    },
    Done(Response),
    Redirect(Option<String>),
    Unknown,
}

/// Sends one request and waits for its response.
async fn exchange(stream: &mut Stream, request: &RpcRequest) -> Option<RpcResponse> {
    write_frame(stream, &postcard::to_stdvec(request).unwrap()).await?;
    Some(postcard::from_bytes(&read_frame(stream).await?).unwrap())
}

impl Node {
    fn last_log_id(&self) -> (u64, usize) {
        (
            self.persistent.log.last().map_or(0, |entry| entry.term),
            self.persistent.log.len(),
        )
    }

    /// Steps down and adopts `term` if it is higher than the current term.
    fn observe_term(&mut self, term: u64) {
        if term > self.persistent.term {
            (self.persistent.term, self.persistent.vote, self.is_leader, self.leader) = (term, None, false, None);
        }
    }

    fn commit(&mut self, upto: usize) {
        while self.applied.len() < upto {
            let command = &self.persistent.log[self.applied.len()].command;
            self.applied.push(
                command
                    .as_ref()
                    .map(|command| self.store.apply(command, DEFAULT_MAX_SESSIONS)),
            );
        }
    }

    /// Returns the greatest value that a majority has reached, where `own` is this node's value.
    fn majority_value(&self, own: u64, value_of: impl Fn(&Follower) -> u64) -> u64 {
        let mut all: Vec<u64> = self.followers.values().map(value_of).chain([own]).collect();
        all.sort_unstable();
        all[(all.len() - 1) / 2]
    }
}

/// A running process of a node.
#[derive(Clone)]
struct Process {
    host: Host,
    variant: Variant,
    node: Arc<Mutex<Node>>,
    /// Wakes the replication tasks before the next heartbeat.
    replicate_now: Arc<Notify>,
    /// Notified when a follower responds.
    responded: Arc<Notify>,
}

impl Process {
    fn node(&self) -> MutexGuard<'_, Node> {
        self.node.lock().unwrap()
    }

    fn peers(&self) -> impl Iterator<Item = String> + use<> {
        let own = self.host.name().to_owned();
        self.host.nodes().into_iter().filter(move |name| *name != own)
    }

    fn uses_leases(&self) -> bool {
        matches!(self.variant, Variant::Leasing | Variant::LeasesTooLong)
    }

    async fn election_loop(self) {
        loop {
            let election_timeout = ELECTION_TIMEOUT + Duration::from_millis(self.host.random_below(400));
            self.host.sleep(election_timeout / 4).await;
            let mut node = self.node();
            if node.is_leader || self.host.local_ns() < node.last_contact_ns + election_timeout.as_nanos() as u64 {
                continue;
            }
            let (term, candidate) = (node.persistent.term + 1, self.host.name().to_owned());
            node.observe_term(term);
            node.persistent.vote = Some(candidate.clone());
            node.votes = BTreeSet::from([candidate.clone()]);
            node.last_contact_ns = self.host.local_ns();
            let last = node.last_log_id();
            for peer in self.peers() {
                let (this, request) = (
                    self.clone(),
                    RpcRequest::Vote {
                        term,
                        candidate: candidate.clone(),
                        last,
                    },
                );
                self.host.spawn(async move {
                    let rpc = async { exchange(&mut this.host.connect(&peer, PORT).await.ok()?, &request).await };
                    if let Ok(Some(RpcResponse::Vote {
                        term: peer_term,
                        is_granted,
                    })) = timeout(ELECTION_TIMEOUT, rpc).await
                    {
                        this.count_vote(peer, term, peer_term, is_granted);
                    }
                });
            }
        }
    }

    fn count_vote(&self, voter: String, term: u64, peer_term: u64, is_granted: bool) {
        let mut node = self.node();
        node.observe_term(peer_term);
        if node.persistent.term != term || node.is_leader || !is_granted {
            return;
        }
        node.votes.insert(voter);
        if node.votes.len() * 2 > self.peers().count() + 1 {
            let next_index = node.persistent.log.len();
            node.persistent.log.push(Entry { term, command: None });
            (node.is_leader, node.leader) = (true, Some(self.host.name().to_owned()));
            node.followers = self
                .peers()
                .map(|peer| {
                    (
                        peer,
                        Follower {
                            next_index,
                            match_index: 0,
                            confirmed_ns: 0,
                        },
                    )
                })
                .collect();
            self.peers()
                .for_each(|peer| drop(self.host.spawn(self.clone().replicate(peer, term))));
        }
    }

    /// Replicates the log to a follower for as long as this node is leader in `term`.
    async fn replicate(self, to: String, term: u64) {
        let mut stream = None;
        loop {
            let replicate_now = self.replicate_now.notified();
            let (request, upto) = {
                let node = self.node();
                if !node.is_leader || node.persistent.term != term {
                    return;
                }
                let (next, log) = (node.followers[&to].next_index, &node.persistent.log);
                let before = (if next == 0 { 0 } else { log[next - 1].term }, next);
                let (leader, committed) = (self.host.name().to_owned(), node.applied.len());
                (
                    RpcRequest::Append {
                        term,
                        leader,
                        before,
                        entries: log[next..].to_vec(),
                        committed,
                    },
                    log.len(),
                )
            };
            let sent_ns = self.host.local_ns();
            let rpc = async {
                let mut open = match stream.take() {
                    Some(open) => open,
                    None => self.host.connect(&to, PORT).await.ok()?,
                };
                let response = exchange(&mut open, &request).await?;
                stream = Some(open);
                Some(response)
            };
            match timeout(ELECTION_TIMEOUT, rpc).await {
                Ok(Some(RpcResponse::Appended {
                    term: peer_term,
                    result,
                })) => self.handle_append_response(&to, term, peer_term, result, sent_ns),
                _ => self.host.sleep(HEARTBEAT_INTERVAL / 4).await,
            }
            let is_behind = self
                .node()
                .followers
                .get(&to)
                .is_some_and(|follower| follower.match_index < upto);
            if !is_behind {
                let _ = timeout(HEARTBEAT_INTERVAL, replicate_now).await;
            }
        }
    }

    fn handle_append_response(
        &self,
        peer: &str,
        term: u64,
        peer_term: u64,
        matched: Result<usize, usize>,
        sent_ns: u64,
    ) {
        let mut node = self.node();
        node.observe_term(peer_term);
        if !node.is_leader || node.persistent.term != term {
            return;
        }
        let confirmed_ns = if self.variant == Variant::LeasesTooLong {
            self.host.local_ns()
        } else {
            sent_ns
        };
        let follower = node.followers.get_mut(peer).unwrap();
        follower.confirmed_ns = confirmed_ns;
        match matched {
            Ok(matched) => (follower.next_index, follower.match_index) = (matched, follower.match_index.max(matched)),
            Err(next) => follower.next_index = next,
        }
        let upto =
            node.majority_value(node.persistent.log.len() as u64, |follower| follower.match_index as u64) as usize;
        // An entry from an earlier term can still be overwritten even if a majority has it.
        if upto > 0 && node.persistent.log[upto - 1].term == term {
            node.commit(upto);
        }
        drop(node);
        self.responded.notify_waiters();
    }

    fn handle_vote(&self, term: u64, candidate: String, last: (u64, usize)) -> RpcResponse {
        let (mut node, now_ns) = (self.node(), self.host.local_ns());
        let is_promised = self.uses_leases()
            && (node.is_leader || now_ns < node.last_contact_ns + ELECTION_TIMEOUT.as_nanos() as u64);
        if !is_promised {
            node.observe_term(term);
        }
        let is_free = node.persistent.vote.as_ref().is_none_or(|vote| *vote == candidate);
        let is_granted = !is_promised && term == node.persistent.term && is_free && last >= node.last_log_id();
        if is_granted {
            (node.persistent.vote, node.last_contact_ns) = (Some(candidate), now_ns);
        }
        RpcResponse::Vote {
            term: node.persistent.term,
            is_granted,
        }
    }

    fn handle_append(
        &self,
        term: u64,
        leader: String,
        before: (u64, usize),
        entries: Vec<Entry>,
        committed: usize,
    ) -> RpcResponse {
        let mut node = self.node();
        node.observe_term(term);
        let (current_term, at) = (node.persistent.term, before.1);
        if term < current_term {
            return RpcResponse::Appended {
                term: current_term,
                result: Err(0),
            };
        }
        (node.leader, node.last_contact_ns) = (Some(leader), self.host.local_ns());
        if at > 0
            && node
                .persistent
                .log
                .get(at - 1)
                .is_none_or(|entry| entry.term != before.0)
        {
            return RpcResponse::Appended {
                term: current_term,
                result: Err(node.applied.len()),
            };
        }
        let matched_len = at + entries.len();
        for (index, entry) in (at..).zip(entries) {
            if node
                .persistent
                .log
                .get(index)
                .is_none_or(|known| known.term != entry.term)
            {
                node.persistent.log.truncate(index);
                node.persistent.log.push(entry);
            }
        }
        node.commit(committed.min(matched_len));
        RpcResponse::Appended {
            term: current_term,
            result: Ok(matched_len),
        }
    }

    async fn handle_command(&self, command: Command) -> RpcResponse {
        let (term, at, received_ns) = {
            let mut node = self.node();
            if !node.is_leader {
                return RpcResponse::Redirect(node.leader.clone());
            }
            let term = node.persistent.term;
            if command.op.is_write() {
                node.persistent.log.push(Entry {
                    term,
                    command: Some(command),
                });
            }
            (term, node.persistent.log.len(), self.host.local_ns())
        };
        self.replicate_now.notify_waiters();
        loop {
            let responded = self.responded.notified();
            {
                let node = self.node();
                if !node.is_leader || node.persistent.term != term {
                    return RpcResponse::Unknown;
                }
                if command.op.is_write() {
                    match node.applied.get(at - 1) {
                        Some(Some(ApplyResult::Fresh(done) | ApplyResult::Repeated(done))) => {
                            return RpcResponse::Done(*done);
                        }
                        Some(_) => return RpcResponse::Unknown,
                        None => {}
                    }
                } else {
                    let has_committed_in_term =
                        node.applied.last().is_some() && node.persistent.log[node.applied.len() - 1].term == term;
                    let now_ns = self.host.local_ns();
                    let confirmed_ns = node.majority_value(now_ns, |follower| follower.confirmed_ns);
                    let needed_ns = match self.variant {
                        Variant::UnconfirmedReads => 0,
                        _ if self.uses_leases() => now_ns.saturating_sub(LEASE.as_nanos() as u64),
                        _ => received_ns,
                    };
                    if has_committed_in_term && confirmed_ns >= needed_ns {
                        return RpcResponse::Done(Response::Value(node.store.get(command.op.key())));
                    }
                }
            }
            responded.await;
        }
    }
}

impl ReplicatedStore {
    pub(crate) fn new(variant: Variant) -> ReplicatedStore {
        ReplicatedStore {
            variant,
            known_failures: Vec::new(),
            nodes: Mutex::default(),
            idle: Mutex::default(),
        }
    }
}

/// A guard that returns a connection to the pool when dropped, even if the caller was cancelled.
struct PooledConnection<'a>(&'a ReplicatedStore, (HostId, String), Option<Stream>);

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        let PooledConnection(store, pool_key, stream) = self;
        store
            .idle
            .lock()
            .unwrap()
            .entry(pool_key.clone())
            .or_default()
            .extend(stream.take());
    }
}

impl Service for ReplicatedStore {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let node = self
            .nodes
            .lock()
            .unwrap()
            .entry(host.name().to_owned())
            .or_default()
            .clone();
        let (replicate_now, responded) = Default::default();
        let process = Process {
            host: host.clone(),
            variant: self.variant,
            node,
            replicate_now,
            responded,
        };
        {
            let mut node = process.node();
            let mut persistent = std::mem::take(&mut node.persistent);
            if self.variant == Variant::ForgetsVotes {
                (persistent.term, persistent.vote) = (0, None);
            }
            // After a restart, the node does not know to which leader it granted a lease. It therefore refuses all
            // votes until any such lease has expired.
            let last_contact_ns = if process.uses_leases() { host.local_ns() } else { 0 };
            *node = Node {
                persistent,
                last_contact_ns,
                ..Node::default()
            };
        }
        host.spawn(process.clone().election_loop());
        let respond = async move |request: RpcRequest| match request {
            RpcRequest::Vote { term, candidate, last } => process.handle_vote(term, candidate, last),
            RpcRequest::Append {
                term,
                leader,
                before,
                entries,
                committed,
            } => process.handle_append(term, leader, before, entries, committed),
            RpcRequest::Client(command) => process.handle_command(command).await,
        };
        serve(&host, PORT, respond).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let pool_key = (client.id(), call.node.to_owned());
        let idle = self.idle.lock().unwrap().get_mut(&pool_key).and_then(Vec::pop);
        let stream = match idle {
            Some(stream) => stream,
            None => match client.connect(call.node, PORT).await {
                Ok(stream) => stream,
                Err(error) => return error.into(),
            },
        };
        let request = RpcRequest::Client(Command {
            request_id: call.request_id,
            op: *call.op,
        });
        let reply = if self.variant == Variant::AcceptsLateResponses {
            let mut pooled = PooledConnection(self, pool_key, Some(stream));
            exchange(pooled.2.as_mut().unwrap(), &request).await
        } else {
            let mut stream = stream;
            let reply = exchange(&mut stream, &request).await;
            // If the caller is cancelled before this point, the connection is closed.
            drop(PooledConnection(self, pool_key, reply.is_some().then_some(stream)));
            reply
        };
        match reply {
            Some(RpcResponse::Done(response)) => CallResult::Ok(response),
            Some(RpcResponse::Redirect(leader_hint)) => CallResult::Refused { leader_hint },
            _ => CallResult::Unknown,
        }
    }

    /// The store deduplicates commands by request ID.
    fn is_idempotent(&self, _op: &Op) -> bool {
        true
    }
}

impl SystemUnderTest for ReplicatedStore {
    fn known_failures(&self) -> Vec<KnownFailure> {
        self.known_failures.clone()
    }
}

#[schism::test(isolation = "thread")]
fn correct_store_passes_default_scenario() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Correct)
}

#[schism::test(isolation = "thread", seeds = 10)]
fn store_with_leases_passes_default_scenario() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Leasing)
}

#[schism::test(scenario = "tests/library/harness/enumerated.toml", isolation = "thread", seeds = 5)]
fn correct_store_passes_every_partition() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Correct)
}

#[schism::test(scenario = "chaos", isolation = "thread", seeds = 2)]
fn correct_store_passes_chaos() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Correct)
}

#[schism::test(scenario = "every-fault", isolation = "thread", seeds = 4)]
fn correct_store_passes_every_fault() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Correct)
}

#[schism::test(scenario = "lossy-wan", isolation = "thread", seeds = 2)]
fn correct_store_passes_lossy_wan() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Correct)
}

#[schism::test(scenario = "swarm", isolation = "thread", seeds = 6)]
fn correct_store_passes_swarm() -> ReplicatedStore {
    ReplicatedStore::new(Variant::Correct)
}

#[test]
fn default_scenario_finds_each_bug_within_twenty_seeds() {
    let mut scenario = schism::scenario::load("service").unwrap();
    // A target serves only one run, so it cannot be measured first.
    scenario.swarm = None;

    let variants = [
        Variant::AcceptsLateResponses,
        Variant::ForgetsVotes,
        Variant::UnconfirmedReads,
        Variant::LeasesTooLong,
    ];
    for variant in variants {
        let fails = |seed: &u64| {
            run_service(ReplicatedStore::new(variant), &scenario, *seed)
                .outcome
                .verdict
                == Verdict::Violation
        };
        assert!((0..20).find(fails).is_some(), "{variant:?} was not detected");
    }
}

#[test]
fn passing_test_prints_coverage_summary() {
    let stderr_with = |variables: &[(&str, &str)]| {
        let output = run("replicated_store::correct_store_passes_default_scenario", variables);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let stderr = stderr_with(&[("SCHISM_SEEDS", "2")]);
    let summary = stderr.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        summary.contains(": 2 seeds passed. Covered: ") && summary.contains(" leader change ("),
        "{stderr}"
    );
    assert!(
        summary.contains("a cluster of 1 is left out") && summary.contains("Settings not covered: "),
        "{stderr}"
    );
    assert!(
        summary.contains(" Not covered: two concurrent leaders (use host.record_role)"),
        "{stderr}"
    );

    let coverage_lines = stderr.lines().take_while(|line| !line.contains("Measurement: "));
    assert!(coverage_lines.count() <= 4, "{stderr}");
    assert!(
        stderr.lines().count() <= 24,
        "the summary should fit on one screen: {stderr}"
    );

    let single_seed = stderr_with(&[("SCHISM_SEED", "1")]);
    assert!(
        single_seed.contains(": 1 seed passed.") && single_seed.contains("No evidence for log_matching"),
        "{single_seed}"
    );
}

#[schism::test(isolation = "thread", seeds = 4)]
#[ignore = "run as a subprocess by another test, which names the known symptom"]
fn store_with_known_failure() -> ReplicatedStore {
    let known = std::env::var("KNOWN_SYMPTOM").map(|symptom| KnownFailure {
        symptom,
        because: "Reported.".into(),
    });
    ReplicatedStore {
        known_failures: Vec::from_iter(known),
        ..ReplicatedStore::new(Variant::UnconfirmedReads)
    }
}

#[test]
fn known_failure_is_counted_and_any_other_fails_the_test() {
    let name = "replicated_store::store_with_known_failure";
    let output = run(name, &[("KNOWN_SYMPTOM", "linearizability: inconsistent read")]);
    let notes = String::from_utf8_lossy(&output.stderr)
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    assert!(
        output.status.success() && notes.contains("seeds: Reported.") && !notes.contains("` in 0 of"),
        "{output:?}"
    );
    let lines = failure_output(name, &[("KNOWN_SYMPTOM", "lost_write"), ("SCHISM_SHRINK", "0")]);
    assert!(lines[0].ends_with("linearizability"), "{lines:#?}");
}
