//! A replicated key-value store over TCP as a small team writes it, which never says who leads and keeps its data in a database
//! that no fault reaches; and the bugs that its kind is shipped with.
//!
//! One node leads, by the votes of a majority. It acknowledges a write once a majority has it, and answers a read once a majority
//! has confirmed that it still leads, or under a lease.

use super::{read, run, write};
use schism::kv::{Applied, Command, Store};
use schism::prelude::*;
use schism::run::{Options, Verdict, run_subject};
use schism::trace::HostId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;

const HEARTBEAT: Duration = Duration::from_millis(100);
/// No node gives up on its leader before this time, nor votes for another if there are leases.
const ELECTION: Duration = Duration::from_millis(400);
/// Shorter than that: clocks differ.
const LEASE: Duration = Duration::from_millis(360);
const PORT: u16 = 7400;

/// How it was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edition {
    Sound,
    /// Sound, too: a leader answers reads for a while after a majority has heard from it.
    Leasing,
    /// A connection is used again although an answer is still to come.
    TakesLateAnswers,
    /// Term and vote are gone when the process dies.
    ForgetsVotes,
    /// A leader answers reads without asking anybody.
    ReadsAlone,
    /// The lease begins when the answers arrive.
    LeasesTooLong,
}

/// The store: what outlives the processes of its nodes, and the connections of its clients.
pub(crate) struct Replicated {
    edition: Edition,
    nodes: Mutex<BTreeMap<String, Arc<Mutex<Node>>>>,
    idle: Mutex<BTreeMap<(HostId, String), Vec<Stream>>>,
}

/// What a node keeps in its database.
#[derive(Default)]
struct Kept {
    term: u64,
    vote: Option<String>,
    log: Vec<Entry>,
}

/// A command, or none: a leader's first entry.
#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    term: u64,
    command: Option<Command>,
}

#[derive(Default)]
struct Node {
    kept: Kept,
    leads: bool,
    leader: Option<String>,
    votes: BTreeSet<String>,
    /// When it last heard from a leader or voted for one, by its own clock.
    heard_ns: u64,
    store: Store,
    /// What the entries that are known to be on a majority have returned.
    applied: Vec<Option<Applied>>,
    followers: BTreeMap<String, Follower>,
}

/// What a leader knows of another node.
#[derive(Default, Clone, Copy)]
struct Follower {
    next: usize,
    has: usize,
    /// When the last request was sent that it has answered.
    confirmed_ns: u64,
}

#[derive(Serialize, Deserialize)]
enum Ask {
    Vote { term: u64, candidate: String, last: (u64, usize) },
    Append { term: u64, leader: String, before: (u64, usize), entries: Vec<Entry>, committed: usize },
    Client(Command),
}

#[derive(Serialize, Deserialize)]
enum Told {
    Vote {
        term: u64,
        is_granted: bool,
    },
    /// How much of the log is the leader's, and if that was not enough, from where on to send it.
    Appended {
        term: u64,
        has: Result<usize, usize>,
    },
    Done(Response),
    Elsewhere(Option<String>),
    Unsure,
}

/// One request and its answer.
async fn exchange(stream: &mut Stream, ask: &Ask) -> Option<Told> {
    write(stream, &postcard::to_stdvec(ask).unwrap()).await?;
    Some(postcard::from_bytes(&read(stream).await?).unwrap())
}

impl Node {
    fn last(&self) -> (u64, usize) {
        (self.kept.log.last().map_or(0, |entry| entry.term), self.kept.log.len())
    }

    /// Whoever shows a later term is right: nobody leads in an earlier one.
    fn hears_of(&mut self, term: u64) {
        if term > self.kept.term {
            (self.kept.term, self.kept.vote, self.leads, self.leader) = (term, None, false, None);
        }
    }

    fn commit(&mut self, upto: usize) {
        while self.applied.len() < upto {
            let command = &self.kept.log[self.applied.len()].command;
            self.applied.push(command.as_ref().map(|command| self.store.apply(command)));
        }
    }

    /// The greatest value that a majority reaches, if this node itself has `own`.
    fn majority(&self, own: u64, of: impl Fn(&Follower) -> u64) -> u64 {
        let mut all: Vec<u64> = self.followers.values().map(of).chain([own]).collect();
        all.sort_unstable();
        all[(all.len() - 1) / 2]
    }
}

/// A process of a node.
#[derive(Clone)]
struct Process {
    host: Host,
    edition: Edition,
    node: Arc<Mutex<Node>>,
    /// Followers are to be asked now, not at the next heartbeat.
    wanted: Arc<Notify>,
    /// A follower has answered.
    answered: Arc<Notify>,
}

impl Process {
    fn node(&self) -> MutexGuard<'_, Node> {
        self.node.lock().unwrap()
    }

    fn others(&self) -> impl Iterator<Item = String> + use<> {
        let own = self.host.name().to_owned();
        self.host.nodes().into_iter().filter(move |name| *name != own)
    }

    fn leases(&self) -> bool {
        matches!(self.edition, Edition::Leasing | Edition::LeasesTooLong)
    }

    async fn elect(self) {
        loop {
            let patience = ELECTION + Duration::from_millis(self.host.random_below(400));
            self.host.sleep(patience / 4).await;
            let mut node = self.node();
            if node.leads || self.host.local_ns() < node.heard_ns + patience.as_nanos() as u64 {
                continue;
            }
            let (term, candidate) = (node.kept.term + 1, self.host.name().to_owned());
            node.hears_of(term);
            node.kept.vote = Some(candidate.clone());
            node.votes = BTreeSet::from([candidate.clone()]);
            node.heard_ns = self.host.local_ns();
            let last = node.last();
            for other in self.others() {
                let (this, ask) = (self.clone(), Ask::Vote { term, candidate: candidate.clone(), last });
                self.host.spawn(async move {
                    let asked = async { exchange(&mut this.host.connect(&other, PORT).await.ok()?, &ask).await };
                    if let Ok(Some(Told::Vote { term: theirs, is_granted })) = timeout(ELECTION, asked).await {
                        this.counts(other, term, theirs, is_granted);
                    }
                });
            }
        }
    }

    fn counts(&self, voter: String, term: u64, theirs: u64, is_granted: bool) {
        let mut node = self.node();
        node.hears_of(theirs);
        if node.kept.term != term || node.leads || !is_granted {
            return;
        }
        node.votes.insert(voter);
        if node.votes.len() * 2 > self.others().count() + 1 {
            let next = node.kept.log.len();
            node.kept.log.push(Entry { term, command: None });
            (node.leads, node.leader) = (true, Some(self.host.name().to_owned()));
            node.followers = self.others().map(|other| (other, Follower { next, has: 0, confirmed_ns: 0 })).collect();
            self.others().for_each(|other| drop(self.host.spawn(self.clone().replicate(other, term))));
        }
    }

    /// Sends the log to a follower for as long as this node leads in this term.
    async fn replicate(self, to: String, term: u64) {
        let mut stream = None;
        loop {
            let wanted = self.wanted.notified();
            let (ask, upto) = {
                let node = self.node();
                if !node.leads || node.kept.term != term {
                    return;
                }
                let (next, log) = (node.followers[&to].next, &node.kept.log);
                let before = (if next == 0 { 0 } else { log[next - 1].term }, next);
                let (leader, committed) = (self.host.name().to_owned(), node.applied.len());
                (Ask::Append { term, leader, before, entries: log[next..].to_vec(), committed }, log.len())
            };
            let sent_ns = self.host.local_ns();
            let asked = async {
                let mut open = match stream.take() {
                    Some(open) => open,
                    None => self.host.connect(&to, PORT).await.ok()?,
                };
                let told = exchange(&mut open, &ask).await?;
                stream = Some(open);
                Some(told)
            };
            match timeout(ELECTION, asked).await {
                Ok(Some(Told::Appended { term: theirs, has })) => self.appended(&to, term, theirs, has, sent_ns),
                _ => self.host.sleep(HEARTBEAT / 4).await,
            }
            let is_behind = self.node().followers.get(&to).is_some_and(|follower| follower.has < upto);
            if !is_behind {
                let _ = timeout(HEARTBEAT, wanted).await;
            }
        }
    }

    fn appended(&self, by: &str, term: u64, theirs: u64, has: Result<usize, usize>, sent_ns: u64) {
        let mut node = self.node();
        node.hears_of(theirs);
        if !node.leads || node.kept.term != term {
            return;
        }
        let confirmed_ns = if self.edition == Edition::LeasesTooLong { self.host.local_ns() } else { sent_ns };
        let follower = node.followers.get_mut(by).unwrap();
        follower.confirmed_ns = confirmed_ns;
        match has {
            Ok(has) => (follower.next, follower.has) = (has, follower.has.max(has)),
            Err(next) => follower.next = next,
        }
        let upto = node.majority(node.kept.log.len() as u64, |follower| follower.has as u64) as usize;
        // An entry of an earlier term may yet be replaced, though a majority has it.
        if upto > 0 && node.kept.log[upto - 1].term == term {
            node.commit(upto);
        }
        drop(node);
        self.answered.notify_waiters();
    }

    fn votes(&self, term: u64, candidate: String, last: (u64, usize)) -> Told {
        let (mut node, now_ns) = (self.node(), self.host.local_ns());
        let is_promised = self.leases() && (node.leads || now_ns < node.heard_ns + ELECTION.as_nanos() as u64);
        if !is_promised {
            node.hears_of(term);
        }
        let is_free = node.kept.vote.as_ref().is_none_or(|vote| *vote == candidate);
        let is_granted = !is_promised && term == node.kept.term && is_free && last >= node.last();
        if is_granted {
            (node.kept.vote, node.heard_ns) = (Some(candidate), now_ns);
        }
        Told::Vote { term: node.kept.term, is_granted }
    }

    fn appends(&self, term: u64, leader: String, before: (u64, usize), entries: Vec<Entry>, committed: usize) -> Told {
        let mut node = self.node();
        node.hears_of(term);
        let (own, at) = (node.kept.term, before.1);
        if term < own {
            return Told::Appended { term: own, has: Err(0) };
        }
        (node.leader, node.heard_ns) = (Some(leader), self.host.local_ns());
        if at > 0 && node.kept.log.get(at - 1).is_none_or(|entry| entry.term != before.0) {
            return Told::Appended { term: own, has: Err(node.applied.len()) };
        }
        let has = at + entries.len();
        for (index, entry) in (at..).zip(entries) {
            if node.kept.log.get(index).is_none_or(|known| known.term != entry.term) {
                node.kept.log.truncate(index);
                node.kept.log.push(entry);
            }
        }
        node.commit(committed.min(has));
        Told::Appended { term: own, has: Ok(has) }
    }

    async fn serves(&self, command: Command) -> Told {
        let (term, at, asked_ns) = {
            let mut node = self.node();
            if !node.leads {
                return Told::Elsewhere(node.leader.clone());
            }
            let term = node.kept.term;
            if command.op.is_write() {
                node.kept.log.push(Entry { term, command: Some(command) });
            }
            (term, node.kept.log.len(), self.host.local_ns())
        };
        self.wanted.notify_waiters();
        loop {
            let answered = self.answered.notified();
            {
                let node = self.node();
                if !node.leads || node.kept.term != term {
                    return Told::Unsure;
                }
                if command.op.is_write() {
                    match node.applied.get(at - 1) {
                        Some(Some(Applied::Fresh(done) | Applied::Repeated(done))) => return Told::Done(*done),
                        Some(_) => return Told::Unsure,
                        None => {}
                    }
                } else {
                    let is_new = node.applied.last().is_some() && node.kept.log[node.applied.len() - 1].term == term;
                    let now_ns = self.host.local_ns();
                    let confirmed_ns = node.majority(now_ns, |follower| follower.confirmed_ns);
                    let needed_ns = match self.edition {
                        Edition::ReadsAlone => 0,
                        _ if self.leases() => now_ns.saturating_sub(LEASE.as_nanos() as u64),
                        _ => asked_ns,
                    };
                    if is_new && confirmed_ns >= needed_ns {
                        return Told::Done(Response::Value(node.store.get(command.op.key())));
                    }
                }
            }
            answered.await;
        }
    }
}

impl Replicated {
    pub(crate) fn new(edition: Edition) -> Replicated {
        Replicated { edition, nodes: Mutex::default(), idle: Mutex::default() }
    }
}

/// A connection that can be used again, even if its user has given up.
struct Lent<'a>(&'a Replicated, (HostId, String), Option<Stream>);

impl Drop for Lent<'_> {
    fn drop(&mut self) {
        let Lent(store, place, stream) = self;
        store.idle.lock().unwrap().entry(place.clone()).or_default().extend(stream.take());
    }
}

impl Service for Replicated {
    type Object = KeyValue;

    fn object(&self) -> KeyValue {
        KeyValue
    }

    async fn node(self: Arc<Self>, host: Host) {
        let node = self.nodes.lock().unwrap().entry(host.name().to_owned()).or_default().clone();
        let (wanted, answered) = Default::default();
        let process = Process { host: host.clone(), edition: self.edition, node, wanted, answered };
        {
            let mut node = process.node();
            let mut kept = std::mem::take(&mut node.kept);
            if self.edition == Edition::ForgetsVotes {
                (kept.term, kept.vote) = (0, None);
            }
            // Whom it promised a lease is forgotten, so it is kept to everybody.
            let heard_ns = if process.leases() { host.local_ns() } else { 0 };
            *node = Node { kept, heard_ns, ..Node::default() };
        }
        host.spawn(process.clone().elect());
        let listener = host.listen(PORT).unwrap();
        loop {
            let (mut stream, process) = (listener.accept().await, process.clone());
            host.spawn(async move {
                while let Some(bytes) = read(&mut stream).await {
                    let told = match postcard::from_bytes(&bytes).unwrap() {
                        Ask::Vote { term, candidate, last } => process.votes(term, candidate, last),
                        Ask::Append { term, leader, before, entries, committed } => {
                            process.appends(term, leader, before, entries, committed)
                        }
                        Ask::Client(command) => process.serves(command).await,
                    };
                    write(&mut stream, &postcard::to_stdvec(&told).unwrap()).await;
                }
            });
        }
    }

    async fn call(&self, client: &Host, call: Call<'_, Op>) -> Answer<Response> {
        let place = (client.id(), call.node.to_owned());
        let idle = self.idle.lock().unwrap().get_mut(&place).and_then(Vec::pop);
        let stream = match idle {
            Some(stream) => stream,
            None => match client.connect(call.node, PORT).await {
                Ok(stream) => stream,
                Err(error) => return error.into(),
            },
        };
        let ask = Ask::Client(Command { tag: call.tag, op: *call.op });
        let told = if self.edition == Edition::TakesLateAnswers {
            let mut lent = Lent(self, place, Some(stream));
            exchange(lent.2.as_mut().unwrap(), &ask).await
        } else {
            let mut stream = stream;
            let told = exchange(&mut stream, &ask).await;
            // Whoever gives up before this closes the connection.
            drop(Lent(self, place, told.is_some().then_some(stream)));
            told
        };
        match told {
            Some(Told::Done(response)) => Answer::Ok(response),
            Some(Told::Elsewhere(instead)) => Answer::Refused { instead },
            _ => Answer::Unknown,
        }
    }

    /// The store knows a command by its tag.
    fn is_idempotent(&self, _op: &Op) -> bool {
        true
    }
}

#[schism::test(isolation = "thread")]
fn a_sound_store_passes_what_runs_by_default() -> Replicated {
    Replicated::new(Edition::Sound)
}

#[schism::test(isolation = "thread", seeds = 10)]
fn so_does_one_with_leases() -> Replicated {
    Replicated::new(Edition::Leasing)
}

#[schism::test(scenario = "chaos", isolation = "thread", seeds = 2)]
fn it_passes_chaos() -> Replicated {
    Replicated::new(Edition::Sound)
}

#[schism::test(scenario = "every-fault", isolation = "thread", seeds = 4)]
fn it_passes_every_fault() -> Replicated {
    Replicated::new(Edition::Sound)
}

#[schism::test(scenario = "lossy-wan", isolation = "thread", seeds = 2)]
fn it_passes_a_bad_line() -> Replicated {
    Replicated::new(Edition::Sound)
}

#[schism::test(scenario = "swarm", isolation = "thread", seeds = 6)]
fn it_passes_a_swarm() -> Replicated {
    Replicated::new(Edition::Sound)
}

#[test]
fn each_bug_falls_within_twenty_seeds_of_what_runs_by_default() {
    let scenario = schism::scenario::load("service").unwrap();
    let editions = [Edition::TakesLateAnswers, Edition::ForgetsVotes, Edition::ReadsAlone, Edition::LeasesTooLong];
    for edition in editions {
        let fails = |seed: &u64| {
            let subject = schism::harness::subject("store", Replicated::new(edition));
            run_subject(&scenario, &subject, *seed, &Options::default()).unwrap().outcome.verdict == Verdict::Violation
        };
        assert!((0..20).find(fails).is_some(), "{edition:?} passes");
    }
}

#[test]
fn a_test_that_passes_says_what_that_is_worth() {
    let told = |variables: &[(&str, &str)]| {
        let output = run("replicated::a_sound_store_passes_what_runs_by_default", variables);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let said = told(&[("SCHISM_SEEDS", "2")]);
    let words = said.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains(" passes 2 seeds: ") && words.contains(" leaders replaced, "), "{said}");
    assert!(said.lines().count() <= 4 && words.contains(" never: two leaders at once (host.record_role)"), "{said}");
    assert_eq!(told(&[("SCHISM_SEED", "1")]), "", "who asks for one seed wants to see that");
}
