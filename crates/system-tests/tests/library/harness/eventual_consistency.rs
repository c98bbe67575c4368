//! Tests of the convergence check, on a store whose nodes accept updates locally and exchange them by gossip.

use super::run_service;
use schism::model::ConvergentModel;
use schism::net::UdpSocket;
use schism::prelude::*;
use schism_checks::Verdict;
use schism_scenario::Scenario;
use serde::{Serialize, de::DeserializeOwned};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const GOSSIP_INTERVAL: Duration = Duration::from_millis(100);
const GOSSIP_PORT: u16 = 1;
const CLIENT_PORT: u16 = 2;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Bug {
    None,
    /// Claims to be linearizable.
    ClaimsTooMuch,
    /// Loses the updates that it has not yet sent to another node when it crashes.
    Volatile,
    /// Sends each update once, so a partition loses it.
    SendsOnce,
    /// Converges, but to the oldest write.
    FirstWriterWins,
    /// n2 applies the updates twice.
    AppliesTwice,
    /// n2 refuses all requests.
    Refuses,
}

/// The updates that a node knows, ordered by Lamport time and node.
type Updates<M> = BTreeMap<(u64, u16), <M as Model>::Op>;

struct Gossip<M: WorkloadModel> {
    model: M,
    bug: Bug,
    /// Returns the response to a request in a state.
    respond: fn(&M::State, &M::Op) -> M::Ret,
    /// Returns the update that a request causes in a state.
    to_update: fn(&M::State, M::Op) -> Option<M::Op>,
    disks: Mutex<BTreeMap<String, Updates<M>>>,
}

impl<M: WorkloadModel> Gossip<M> {
    fn with_updates<T>(&self, host: &Host, f: impl FnOnce(&mut Updates<M>) -> T) -> T {
        f(self.disks.lock().unwrap().entry(host.name().to_owned()).or_default())
    }

    /// Returns the state of `key` after the `updates` that the node on `host` knows.
    fn state_of(&self, key: u64, host: &Host, updates: &Updates<M>) -> M::State {
        let mut known: Vec<&M::Op> = updates.values().filter(|known| self.model.key(known) == key).collect();
        match self.bug {
            Bug::FirstWriterWins => known.reverse(),
            Bug::AppliesTwice if host.name() == "n2" => known.extend(known.clone()),
            _ => {}
        }

        let mut state = self.model.initial();
        for op in known {
            state = self.model.step(&state, op, None).unwrap();
        }
        state
    }

    fn handle(&self, host: &Host, op: M::Op, updates: &mut Updates<M>) -> M::Ret {
        let state = self.state_of(self.model.key(&op), host, updates);
        let response = (self.respond)(&state, &op);

        if let Some(update) = (self.to_update)(&state, op)
            && !self.model.is_read(&update)
        {
            let time = updates.keys().next_back().map_or(0, |(last_time, _)| last_time + 1);
            updates.insert((time, host.id().0), update);
        }
        response
    }

    /// Returns the updates for the next round of gossip. With [`Bug::SendsOnce`], `sent` collects those of all rounds.
    fn updates_to_send(&self, host: &Host, sent: &mut Updates<M>) -> Updates<M> {
        let mut updates = self.with_updates(host, |updates| updates.clone());
        if self.bug == Bug::SendsOnce {
            updates.retain(|id, _| !sent.contains_key(id));
            sent.extend(updates.clone());
        }
        updates
    }
}

impl<M> Service for Gossip<M>
where
    M: WorkloadModel<Op: Serialize + DeserializeOwned, Ret: Serialize + DeserializeOwned> + ConvergentModel + Copy,
{
    type Model = M;

    fn model(&self) -> M {
        self.model
    }

    fn consistency(&self) -> Consistency<M> {
        match self.bug {
            Bug::ClaimsTooMuch => Consistency::linearizable(),
            _ => Consistency::eventual(2 * GOSSIP_INTERVAL),
        }
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        if self.bug == Bug::Volatile {
            self.with_updates(&host, BTreeMap::clear);
        }

        let peers = UdpSocket::bind(("0.0.0.0", GOSSIP_PORT)).await.unwrap();
        let clients = UdpSocket::bind(("0.0.0.0", CLIENT_PORT)).await.unwrap();
        let mut gossip = vec![0; 65_536];
        let mut request = [0; 64];
        let mut timer = tokio::time::interval(GOSSIP_INTERVAL);
        let mut sent = Updates::<M>::new();

        loop {
            tokio::select! {
                _ = timer.tick() => {
                    let updates = self.updates_to_send(&host, &mut sent);
                    let message = postcard::to_vec(&updates).unwrap();
                    for node in host.nodes().into_iter().filter(|node| node != host.name()) {
                        peers.send_to(&message, (node, GOSSIP_PORT)).await.unwrap();
                    }
                }
                _ = peers.recv(&mut gossip) => {
                    let mut received = postcard::from_bytes(&gossip).unwrap();
                    self.with_updates(&host, |updates| updates.append(&mut received));
                }
                Ok((_, client)) = clients.recv_from(&mut request) => {
                    let op = postcard::from_bytes(&request).unwrap();
                    let response = self.with_updates(&host, |updates| self.handle(&host, op, updates));
                    clients.send_to(&postcard::to_vec(&response).unwrap(), client).await.unwrap();
                }
            }
        }
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, M::Op>) -> CallResult<M::Ret> {
        if self.bug == Bug::Refuses && call.node == "n2" {
            return CallResult::refused();
        }

        let socket = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        let request = postcard::to_vec(call.op).unwrap();
        socket.send_to(&request, (call.node, CLIENT_PORT)).await.unwrap();

        let mut response = vec![0; 4096];
        socket.recv(&mut response).await.unwrap();
        CallResult::Ok(postcard::from_bytes(&response).unwrap())
    }
}

impl<M: WorkloadModel> SystemUnderTest for Gossip<M> {}

fn set(bug: Bug) -> Gossip<Set> {
    let respond = |set: &BTreeSet<u64>, op: &SetOp| match op {
        SetOp::Add(_) => SetResponse::Added,
        SetOp::Read => SetResponse::Elements(set.iter().copied().collect()),
    };
    Gossip {
        model: Set,
        bug,
        respond,
        to_update: |_, op| Some(op),
        disks: Mutex::default(),
    }
}

fn counter(bug: Bug) -> Gossip<Counter> {
    let respond = |total: &u64, op: &CounterOp| (*op == CounterOp::Read).then_some(*total);
    Gossip {
        model: Counter,
        bug,
        respond,
        to_update: |_, op| Some(op),
        disks: Mutex::default(),
    }
}

fn key_value(bug: Bug) -> Gossip<KeyValue> {
    let respond = |value: &Option<u64>, op: &Op| match op {
        Op::Get { .. } => Response::Value(*value),
        Op::Put { .. } | Op::Delete { .. } => Response::Done,
        Op::Cas { expected, .. } if expected == value => Response::Swapped,
        Op::Cas { .. } => Response::Mismatch { found: *value },
    };
    let to_update = |value: &Option<u64>, op| match op {
        Op::Cas { key, expected, new } => (expected == *value).then_some(Op::Put { key, value: new }),
        op => Some(op),
    };

    Gossip {
        model: KeyValue,
        bug,
        respond,
        to_update,
        disks: Mutex::default(),
    }
}

fn scenario() -> Scenario {
    schism_scenario::load("tests/library/harness/gossip.toml").unwrap()
}

#[track_caller]
fn assert_fails(service: impl Service, check: &str, text: &str) {
    let outcome = run_service(service, &scenario(), 0).outcome;
    let first = outcome.violations.first().expect("the run should fail");
    assert_eq!(first.check.name(), check, "{first:?}");
    assert!(first.certificate.to_string().contains(text), "{first:?}");
}

#[schism::test(scenario = "tests/library/harness/gossip.toml", seeds = 3)]
fn grow_only_set_passes() -> Gossip<Set> {
    set(Bug::None)
}

#[schism::test(scenario = "tests/library/harness/gossip.toml", seeds = 3)]
fn grow_only_counter_passes() -> Gossip<Counter> {
    counter(Bug::None)
}

#[schism::test(scenario = "tests/library/harness/gossip.toml", seeds = 3)]
fn last_writer_wins_store_passes() -> Gossip<KeyValue> {
    key_value(Bug::None)
}

#[test]
fn gossip_is_not_linearizable() {
    let outcome = run_service(set(Bug::ClaimsTooMuch), &scenario(), 0).outcome;
    assert_eq!(outcome.linearizable, Some(false));
    // It has no leaders, so this is no split-brain.
    assert_fails(
        set(Bug::ClaimsTooMuch),
        "linearizability",
        "one of the two must have been added first",
    );
}

#[test]
fn lost_update_fails_although_the_replicas_agree() {
    assert_fails(
        set(Bug::Volatile),
        "lost_write",
        "lacks an update: the acknowledged add of",
    );
    assert_fails(counter(Bug::Volatile), "lost_write", "but the acknowledged adds sum to");
    assert_fails(key_value(Bug::FirstWriterWins), "lost_write", "later acknowledged");
}

#[test]
fn replicas_that_never_converge_fail() {
    assert_fails(
        key_value(Bug::SendsOnce),
        "convergence",
        "the replicas did not converge",
    );
    assert_fails(set(Bug::Refuses), "convergence", "n2 did not respond to its final read");
}

#[test]
fn read_of_an_update_that_was_never_made_fails() {
    assert_fails(counter(Bug::AppliesTwice), "service", "the read at n2 is impossible");
}

#[test]
fn setting_of_the_raft_store_is_inconclusive() {
    let mut scenario = scenario();
    scenario.settings.pre_vote = Some(false);

    let outcome = run_service(set(Bug::None), &scenario, 0).outcome;
    assert_eq!(outcome.inconclusive.len(), 1, "{:?}", outcome.inconclusive);
    assert!(outcome.inconclusive[0].starts_with("pre_vote was not tested"));
}

#[test]
fn permanent_fault_is_inconclusive() {
    let mut scenario = scenario();
    scenario.faults[0].for_ms = None;

    let outcome = run_service(set(Bug::None), &scenario, 0).outcome;
    assert_eq!(outcome.verdict, Verdict::Inconclusive, "{:?}", outcome.violations);
    assert!(
        outcome.inconclusive.concat().contains("convergence was not checked"),
        "{:?}",
        outcome.inconclusive
    );
}
