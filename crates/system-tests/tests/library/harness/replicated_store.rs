//! A typical replicated key-value store over TCP, with the bugs that such stores often ship with. It never
//! reports its leader, and keeps its data in a database that faults do not affect.
//!
//! A majority elects one leader. The leader acknowledges a write once a majority has stored it. It serves a read once a
//! majority has confirmed its leadership, or under a lease.

use super::{failure_output, read_frame, run, run_service, serve, unwrapped, write_frame};
use crate::session_store::{ApplyResult, KvStore};
use schism::host::HostId;
use schism::prelude::*;
use schism_checks::Verdict;
use schism_trace::kv::Command;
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

/// A client host and the node to which it is connected.
type PoolKey = (HostId, String);

/// The store: the node state that survives restarts, and the clients' idle connections.
pub(crate) struct ReplicatedStore {
    variant: Variant,
    known_failures: Vec<KnownFailure>,
    nodes: Mutex<BTreeMap<String, Arc<Mutex<Node>>>>,
    idle: Mutex<BTreeMap<PoolKey, Vec<Stream>>>,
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
    last_contact: LocalTime,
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
    confirmed_at: LocalTime,
}

/// The end of a prefix of a log. The greater one is more up to date.
#[derive(Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize)]
struct LogEnd {
    /// The term of the last entry, or 0 if there is none.
    term: u64,
    length: usize,
}

#[derive(Serialize, Deserialize)]
struct AppendRequest {
    term: u64,
    leader: String,
    before: LogEnd,
    entries: Vec<Entry>,
    committed: usize,
}

#[derive(Serialize, Deserialize)]
enum RpcRequest {
    Vote { term: u64, candidate: String, last: LogEnd },
    Append(AppendRequest),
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
    write_frame(stream, &postcard::to_vec(request).unwrap()).await?;
    let response = read_frame(stream).await?;
    Some(postcard::from_bytes(&response).unwrap())
}

impl Node {
    fn end_of_prefix(&self, length: usize) -> LogEnd {
        let term = self.persistent.log[..length].last().map_or(0, |entry| entry.term);
        LogEnd { term, length }
    }

    fn log_end(&self) -> LogEnd {
        self.end_of_prefix(self.persistent.log.len())
    }

    fn has_prefix(&self, end: LogEnd) -> bool {
        end.length <= self.persistent.log.len() && self.end_of_prefix(end.length) == end
    }

    fn leads(&self, term: u64) -> bool {
        self.is_leader && self.persistent.term == term
    }

    /// Stores `entries` from index `start` onwards. Only a conflict truncates the log.
    fn store_entries(&mut self, start: usize, entries: Vec<Entry>) {
        let log = &mut self.persistent.log;
        for (index, entry) in (start..).zip(entries) {
            let is_stored = log.get(index).is_some_and(|known| known.term == entry.term);
            if !is_stored {
                log.truncate(index);
                log.push(entry);
            }
        }
    }

    /// Returns the response to the write at `index`, once that has been applied.
    fn write_response(&self, index: usize) -> Option<RpcResponse> {
        match self.applied.get(index)? {
            Some(ApplyResult::Fresh(done) | ApplyResult::Repeated(done)) => Some(RpcResponse::Done(*done)),
            _ => Some(RpcResponse::Unknown),
        }
    }

    /// Steps down and adopts `term` if it is higher than the current term.
    fn observe_term(&mut self, term: u64) {
        if term > self.persistent.term {
            self.persistent.term = term;
            self.persistent.vote = None;
            self.is_leader = false;
            self.leader = None;
        }
    }

    fn commit(&mut self, upto: usize) {
        while self.applied.len() < upto {
            let Some(command) = &self.persistent.log[self.applied.len()].command else {
                self.applied.push(None);
                continue;
            };
            let result = self.store.apply(command);
            self.applied.push(Some(result));
        }
    }

    /// Returns the greatest value that a majority has reached, where `own` is this node's value.
    fn majority_value<T: Copy + Ord>(&self, own: T, value_of: impl Fn(&Follower) -> T) -> T {
        let mut all: Vec<T> = self.followers.values().map(value_of).chain([own]).collect();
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

    /// Discards the state that does not survive a restart.
    fn recover(&self) {
        let mut node = self.node();
        let mut persistent = std::mem::take(&mut node.persistent);
        if self.variant == Variant::ForgetsVotes {
            persistent.term = 0;
            persistent.vote = None;
        }

        // After a restart, the node does not know to which leader it granted a lease. It therefore refuses all
        // votes until any such lease has expired.
        let last_contact = if self.uses_leases() {
            self.host.local_time()
        } else {
            LocalTime::ZERO
        };
        *node = Node {
            persistent,
            last_contact,
            ..Node::default()
        };
    }

    async fn election_loop(self) {
        loop {
            let election_timeout = ELECTION_TIMEOUT + Duration::from_millis(self.host.random_below(400));
            self.host.sleep(election_timeout / 4).await;

            let mut node = self.node();
            let deadline = node.last_contact + election_timeout;
            if !node.is_leader && self.host.local_time() >= deadline {
                self.start_election(&mut node);
            }
        }
    }

    fn start_election(&self, node: &mut Node) {
        let term = node.persistent.term + 1;
        let candidate = self.host.name().to_owned();
        node.observe_term(term);
        node.persistent.vote = Some(candidate.clone());
        node.votes = BTreeSet::from([candidate]);
        node.last_contact = self.host.local_time();

        for peer in self.peers() {
            self.host.spawn(self.clone().request_vote(peer, term, node.log_end()));
        }
    }

    async fn request_vote(self, peer: String, term: u64, last: LogEnd) {
        let candidate = self.host.name().to_owned();
        let rpc = async {
            let mut stream = self.host.connect(&peer, PORT).await.ok()?;
            exchange(&mut stream, &RpcRequest::Vote { term, candidate, last }).await
        };

        let response = timeout(ELECTION_TIMEOUT, rpc).await;
        if let Ok(Some(RpcResponse::Vote {
            term: peer_term,
            is_granted,
        })) = response
        {
            self.count_vote(peer, term, peer_term, is_granted);
        }
    }

    fn count_vote(&self, voter: String, term: u64, peer_term: u64, is_granted: bool) {
        let mut node = self.node();
        node.observe_term(peer_term);
        if node.persistent.term != term || node.is_leader || !is_granted {
            return;
        }

        node.votes.insert(voter);
        let has_majority = node.votes.len() * 2 > self.host.nodes().len();
        if has_majority {
            self.become_leader(&mut node, term);
        }
    }

    fn become_leader(&self, node: &mut Node, term: u64) {
        let follower = Follower {
            next_index: node.persistent.log.len(),
            match_index: 0,
            confirmed_at: LocalTime::ZERO,
        };
        node.followers = self.peers().map(|peer| (peer, follower)).collect();
        node.persistent.log.push(Entry { term, command: None });
        node.is_leader = true;
        node.leader = Some(self.host.name().to_owned());

        for peer in self.peers() {
            self.host.spawn(self.clone().replicate(peer, term));
        }
    }

    /// Returns a request with all entries that `follower` still needs.
    fn append_request(&self, follower: &str) -> RpcRequest {
        let node = self.node();
        let next = node.followers[follower].next_index;
        RpcRequest::Append(AppendRequest {
            term: node.persistent.term,
            leader: self.host.name().to_owned(),
            before: node.end_of_prefix(next),
            entries: node.persistent.log[next..].to_vec(),
            committed: node.applied.len(),
        })
    }

    /// Sends a request on the `idle` connection, or on a new one. The connection is kept only if a response arrives.
    async fn call_peer(&self, peer: &str, idle: &mut Option<Stream>, request: &RpcRequest) -> Option<RpcResponse> {
        let mut stream = match idle.take() {
            Some(stream) => stream,
            None => self.host.connect(peer, PORT).await.ok()?,
        };
        let response = exchange(&mut stream, request).await?;
        *idle = Some(stream);
        Some(response)
    }

    /// Replicates the log to a follower for as long as this node is leader in `term`.
    async fn replicate(self, to: String, term: u64) {
        let mut stream = None;
        while self.node().leads(term) {
            let replicate_now = self.replicate_now.notified();
            let request = self.append_request(&to);
            let sent_length = self.node().persistent.log.len();
            let sent_at = self.host.local_time();

            let rpc = self.call_peer(&to, &mut stream, &request);
            match timeout(ELECTION_TIMEOUT, rpc).await {
                Ok(Some(RpcResponse::Appended {
                    term: peer_term,
                    result,
                })) => self.handle_append_response(&to, term, peer_term, result, sent_at),
                _ => self.host.sleep(HEARTBEAT_INTERVAL / 4).await,
            }

            // Continue at once if the follower still lacks entries. Otherwise, wait for the next heartbeat or
            // notification.
            let is_behind = self
                .node()
                .followers
                .get(&to)
                .is_some_and(|follower| follower.match_index < sent_length);
            if !is_behind {
                let _ = timeout(HEARTBEAT_INTERVAL, replicate_now).await;
            }
        }
    }

    /// Updates the progress of `peer`, and commits what a majority has. `result` is the length of the matching log or,
    /// if the peer has rejected the entries, the index from which to retry.
    fn handle_append_response(
        &self,
        peer: &str,
        term: u64,
        peer_term: u64,
        result: Result<usize, usize>,
        sent_at: LocalTime,
    ) {
        let mut node = self.node();
        node.observe_term(peer_term);
        if !node.leads(term) {
            return;
        }

        // A lease must count from the request. Counting from the response is the injected bug.
        let confirmed_at = if self.variant == Variant::LeasesTooLong {
            self.host.local_time()
        } else {
            sent_at
        };
        let follower = node.followers.get_mut(peer).unwrap();
        follower.confirmed_at = confirmed_at;
        match result {
            Ok(matching_length) => {
                follower.next_index = matching_length;
                follower.match_index = follower.match_index.max(matching_length);
            }
            Err(retry_index) => follower.next_index = retry_index,
        }

        let own_length = node.persistent.log.len();
        let majority_length = node.majority_value(own_length, |follower| follower.match_index);
        // An entry from an earlier term can still be overwritten even if a majority has it.
        if majority_length > 0 && node.persistent.log[majority_length - 1].term == term {
            node.commit(majority_length);
        }

        drop(node);
        self.responded.notify_waiters();
    }

    fn handle_vote(&self, term: u64, candidate: String, last: LogEnd) -> RpcResponse {
        let mut node = self.node();
        let now = self.host.local_time();

        // While a leader may hold a lease from this node, the request is ignored.
        let has_recent_contact = now < node.last_contact + ELECTION_TIMEOUT;
        let may_have_granted_lease = self.uses_leases() && (node.is_leader || has_recent_contact);
        if may_have_granted_lease {
            return RpcResponse::Vote {
                term: node.persistent.term,
                is_granted: false,
            };
        }

        node.observe_term(term);
        let is_vote_available = node.persistent.vote.as_ref().is_none_or(|vote| *vote == candidate);
        let is_up_to_date = last >= node.log_end();
        let is_granted = term == node.persistent.term && is_vote_available && is_up_to_date;
        if is_granted {
            node.persistent.vote = Some(candidate);
            node.last_contact = now;
        }
        RpcResponse::Vote {
            term: node.persistent.term,
            is_granted,
        }
    }

    fn handle_append(&self, request: AppendRequest) -> RpcResponse {
        let mut node = self.node();
        node.observe_term(request.term);
        let term = node.persistent.term;
        let respond = |result| RpcResponse::Appended { term, result };
        if request.term < term {
            return respond(Err(0));
        }

        node.leader = Some(request.leader);
        node.last_contact = self.host.local_time();
        if !node.has_prefix(request.before) {
            return respond(Err(node.applied.len()));
        }

        let matched_length = request.before.length + request.entries.len();
        node.store_entries(request.before.length, request.entries);
        node.commit(request.committed.min(matched_length));
        respond(Ok(matched_length))
    }

    async fn handle_command(&self, command: Command) -> RpcResponse {
        if !self.node().is_leader {
            return RpcResponse::Redirect(self.node().leader.clone());
        }
        let term = self.node().persistent.term;

        if command.op.is_write() {
            let index = self.node().persistent.log.len();
            self.node().persistent.log.push(Entry {
                term,
                command: Some(command),
            });
            self.replicate_until(term, |node| node.write_response(index)).await
        } else {
            let key = command.op.key();
            let received_at = self.host.local_time();
            self.replicate_until(term, |node| self.read_response(node, key, received_at))
                .await
        }
    }

    /// Contacts the followers, and waits until there is a response for the client or this node no longer leads `term`.
    async fn replicate_until(&self, term: u64, try_respond: impl Fn(&Node) -> Option<RpcResponse>) -> RpcResponse {
        self.replicate_now.notify_waiters();
        loop {
            let responded = self.responded.notified();
            if !self.node().leads(term) {
                return RpcResponse::Unknown;
            }
            if let Some(response) = try_respond(&self.node()) {
                return response;
            }
            responded.await;
        }
    }

    /// Returns the response to a read, once a majority has confirmed this node's leadership recently enough.
    fn read_response(&self, node: &Node, key: kv::Key, received_at: LocalTime) -> Option<RpcResponse> {
        let has_committed_in_term = node.end_of_prefix(node.applied.len()).term == node.persistent.term;
        let now = self.host.local_time();
        let confirmed_at = node.majority_value(now, |follower| follower.confirmed_at);
        let oldest_allowed = match self.variant {
            Variant::UnconfirmedReads => LocalTime::ZERO,
            _ if self.uses_leases() => now - LEASE,
            _ => received_at,
        };

        if !has_committed_in_term || confirmed_at < oldest_allowed {
            return None;
        }
        Some(RpcResponse::Done(Response::Value(node.store.get(key))))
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

    fn return_to_pool(&self, key: PoolKey, stream: Stream) {
        self.idle.lock().unwrap().entry(key).or_default().push(stream);
    }

    /// Sends one request on `stream`, and then keeps that connection for later requests.
    async fn exchange_and_keep(&self, key: PoolKey, mut stream: Stream, request: &RpcRequest) -> Option<RpcResponse> {
        if self.variant == Variant::AcceptsLateResponses {
            let mut pooled = PooledConnection {
                store: self,
                key,
                stream: Some(stream),
            };
            return exchange(pooled.stream.as_mut().unwrap(), request).await;
        }

        // If the exchange fails or is cancelled, the connection is closed.
        let response = exchange(&mut stream, request).await?;
        self.return_to_pool(key, stream);
        Some(response)
    }
}

/// A guard that returns a connection to the pool when dropped, even if the caller was cancelled.
struct PooledConnection<'a> {
    store: &'a ReplicatedStore,
    key: PoolKey,
    stream: Option<Stream>,
}

impl Drop for PooledConnection<'_> {
    fn drop(&mut self) {
        if let Some(stream) = self.stream.take() {
            self.store.return_to_pool(self.key.clone(), stream);
        }
    }
}

impl Service for ReplicatedStore {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let name = host.name().to_owned();
        let node = self.nodes.lock().unwrap().entry(name).or_default().clone();
        let process = Process {
            host: host.clone(),
            variant: self.variant,
            node,
            replicate_now: Arc::default(),
            responded: Arc::default(),
        };
        process.recover();
        host.spawn(process.clone().election_loop());

        let respond = async move |request: RpcRequest| match request {
            RpcRequest::Vote { term, candidate, last } => process.handle_vote(term, candidate, last),
            RpcRequest::Append(request) => process.handle_append(request),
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
        match self.exchange_and_keep(pool_key, stream, &request).await {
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
    let mut scenario = schism_scenario::load("service").unwrap();
    // A target serves only one run, so it cannot be measured first.
    scenario.swarm = None;

    let variants = [
        Variant::AcceptsLateResponses,
        Variant::ForgetsVotes,
        Variant::UnconfirmedReads,
        Variant::LeasesTooLong,
    ];
    for variant in variants {
        let fails = |seed| {
            let run = run_service(ReplicatedStore::new(variant), &scenario, seed);
            run.outcome.verdict == Verdict::Violation
        };
        assert!((0..20).any(fails), "{variant:?} was not detected");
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
    let summary = unwrapped(&stderr);
    assert!(summary.contains(": 2 seeds passed. Covered: "), "{stderr}");
    assert!(summary.contains(" leader change ("), "{stderr}");
    assert!(summary.contains("a cluster of 1 is left out"), "{stderr}");
    assert!(summary.contains("Settings not covered: "), "{stderr}");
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
    assert!(single_seed.contains(": 1 seed passed."), "{single_seed}");
    assert!(single_seed.contains("No evidence for log_matching"), "{single_seed}");
}

#[schism::test(isolation = "thread", seeds = 4)]
#[ignore = "run as a subprocess by another test, which names the known symptom"]
fn store_with_known_failure() -> ReplicatedStore {
    let mut store = ReplicatedStore::new(Variant::UnconfirmedReads);
    if let Ok(symptom) = std::env::var("KNOWN_SYMPTOM") {
        store.known_failures.push(KnownFailure::new(symptom, "Reported."));
    }
    store
}

#[test]
fn known_failure_is_counted_and_any_other_fails_the_test() {
    let name = "replicated_store::store_with_known_failure";
    let output = run(name, &[("KNOWN_SYMPTOM", "linearizability: inconsistent read")]);
    let notes = unwrapped(&String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{output:?}");
    assert!(notes.contains("seeds: Reported."), "{output:?}");
    assert!(!notes.contains("` in 0 of"), "{output:?}");

    let lines = failure_output(name, &[("KNOWN_SYMPTOM", "lost_write"), ("SCHISM_SHRINK", "0")]);
    assert!(lines[0].ends_with("linearizability"), "{lines:#?}");
}
