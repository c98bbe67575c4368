//! Tests that the determinism check detects nondeterminism. When a source of nondeterminism is injected into a small
//! cluster, repeated runs must differ. Without one, they must be identical.

use crate::harness::spawn_drop_recorders;
use crate::session_store::{ApplyResult, KvStore};
use schism::host::Host;
use schism_run::RunPlan;
use schism_run::clients::ClusterSimulation;
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_run::systems::{
    Cluster, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency, SystemCapabilities,
    SystemProperties, SystemUnderTest,
};
use schism_scenario::Scenario;
use schism_search::runner::determinism;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_sim::sim::simulate;
use schism_trace::digest::{Digest, DigestHasher};
use schism_trace::kv::{Command, Key, Value};
use schism_trace::time::DurationExt;
use schism_trace::{EventKind, HostId, MessageKind, Trace};
use std::collections::{BTreeMap, HashSet};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

#[derive(Clone, Copy, PartialEq, Debug)]
enum NondeterminismSource {
    None,
    HashOrder,
    RealClock,
    UnbiasedSelect,
    TokioSpawn,
    ProcessCounter,
}

/// A cluster in which n1 acknowledges each command and then notifies the other nodes, which only redirect clients.
#[derive(Clone)]
struct LeakyCluster {
    leak: NondeterminismSource,
    nodes: Vec<HostId>,
    store: Arc<Mutex<KvStore>>,
    started: Instant,
}

static PROCESS_COUNTER: AtomicU64 = AtomicU64::new(0);

impl LeakyCluster {
    fn peers(&self) -> Vec<HostId> {
        let peers = self.nodes[1..].iter().copied();
        match self.leak {
            NondeterminismSource::HashOrder => peers.collect::<HashSet<_>>().into_iter().collect(),
            _ => peers.collect(),
        }
    }

    /// Returns the nondeterministic value to add to each message between nodes.
    async fn leaked_value(&self) -> u64 {
        match self.leak {
            NondeterminismSource::RealClock => self.started.elapsed().whole_nanos(),
            NondeterminismSource::ProcessCounter => PROCESS_COUNTER.fetch_add(1, Ordering::Relaxed),
            // `futures_util::select!` uses an unseeded thread-local generator, whereas tokio's `select!` is seeded
            // through the runtime.
            NondeterminismSource::UnbiasedSelect => futures_util::select! {
                one = futures_util::future::ready(1) => one,
                two = futures_util::future::ready(2) => two,
            },
            _ => 0,
        }
    }
}

impl Cluster for LeakyCluster {
    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::AfterFaults,
            needs_warm_up: false,
            exposes_state: true,
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities::ALL,
            observability: Observability::Events,
            executor: ExecutorRequirement::Any,
            election_timeout: None,
            max_round_trip: None,
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let this = Rc::new(self.clone());
        Box::pin(async move {
            if this.leak == NondeterminismSource::TokioSpawn {
                spawn_drop_recorders(&host);
            }

            let handler_host = host.clone();
            let handler = move |incoming: RpcRequest| -> Pin<Box<dyn Future<Output = Option<Vec<u8>>>>> {
                Box::pin(this.clone().handle_rpc(handler_host.clone(), incoming))
            };
            host.serve(Rc::new(handler)).await.unwrap();
        })
    }

    fn node_state(&self, _node: HostId) -> Option<BTreeMap<Key, Value>> {
        Some(self.store.lock().unwrap().values().clone())
    }
}

impl SystemUnderTest for LeakyCluster {}

impl LeakyCluster {
    async fn handle_rpc(self: Rc<Self>, host: Host, incoming: RpcRequest) -> Option<Vec<u8>> {
        if incoming.kind != MessageKind::Request {
            return Some(Vec::new());
        }

        let ClientRequest { command } = postcard::from_bytes(&incoming.payload).ok()?;
        let reply = self.handle(&host, command).await;
        postcard::to_vec(&reply).ok()
    }

    async fn handle(&self, host: &Host, command: Command) -> ClientReply {
        let leader = self.nodes[0];
        if host.id() != leader {
            return ClientReply::Refused { hint: Some(leader) };
        }

        let applied = self.store.lock().unwrap().apply(&command);

        // These messages carry the possibly nondeterministic value into the trace. Their replies do not matter.
        for peer in self.peers() {
            let leaked = self.leaked_value().await;
            let payload = postcard::to_vec(&(command, leaked)).unwrap();
            let transport = host.transport();
            host.spawn(async move {
                let timeout = Duration::from_millis(200);
                let _ = transport
                    .call(peer, MessageKind::Replicate, payload, timeout, None)
                    .await;
            });
        }

        match applied {
            ApplyResult::Fresh(outcome) | ApplyResult::Repeated(outcome) => ClientReply::Ok {
                outcome,
                acknowledged_by: host.id(),
                term: 1,
            },
            ApplyResult::Stale => ClientReply::Unknown,
        }
    }
}

const SCENARIO: &str = r#"
version = 1
name = "leaks"
title = "A node crashes while clients write"
sites = [{ name = "here", nodes = 4, clients = 2 }]
latency = { local_ms = 1 }
timing = { duration_ms = 1000 }
workload = { operations = 60, start_ms = 200, keys = 3, get = 0, cas = 0 }
messages = { loss_ppm = 20_000, reorder_ppm = 50_000, reorder_ms = 20 }
faults = [{ fault = "crash", at_ms = 500, for_ms = 200, target = "n3" }]
"#;

fn simulate_with(leak: NondeterminismSource, seed: u64) -> Trace {
    let run_spec = Scenario::parse("leaks", SCENARIO).unwrap().generate(seed).unwrap();
    let plan = RunPlan::new(&run_spec);
    let nodes = plan.spec.topology.node_ids().collect();
    let cluster = LeakyCluster {
        leak,
        nodes,
        store: Arc::default(),
        started: Instant::now(),
    };

    let clients = ClusterSimulation::new(&plan.spec, &plan.load, Arc::new(cluster), None);
    let (output, _) = simulate(&plan.spec, &Rc::new(clients)).unwrap();
    output.trace
}

fn digest(trace: &Trace) -> Digest {
    let mut hasher = DigestHasher::default();
    for event in &trace.events {
        hasher.add(event);
    }
    hasher.finish()
}

/// Returns `true` if any repetition of the run differs from the first.
fn is_detected(leak: NondeterminismSource) -> bool {
    let run = |seed| Ok::<_, ()>(digest(&simulate_with(leak, seed)));
    let first = run(7).unwrap();

    // Process-wide state may return to the same value by chance, so allow several rounds.
    let rounds = if leak == NondeterminismSource::None { 1 } else { 10 };
    for _ in 0..rounds {
        let repetitions = determinism::repeat_in_process(7, run).unwrap();
        if repetitions.iter().any(|(_, replayed)| *replayed != first) {
            return true;
        }
    }
    false
}

#[test]
fn cluster_without_leak_is_deterministic() {
    assert!(!is_detected(NondeterminismSource::None));
}

#[test]
fn hash_map_order_on_send_path_is_detected() {
    assert!(is_detected(NondeterminismSource::HashOrder));
}

#[test]
fn wall_clock_is_detected() {
    assert!(is_detected(NondeterminismSource::RealClock));
}

#[test]
fn unbiased_select_is_detected() {
    assert!(is_detected(NondeterminismSource::UnbiasedSelect));
}

#[test]
fn tokio_spawn_with_crash_is_detected() {
    assert!(is_detected(NondeterminismSource::TokioSpawn));
}

#[test]
fn process_wide_counter_is_detected() {
    assert!(is_detected(NondeterminismSource::ProcessCounter));
}

#[test]
fn swapping_deliveries_within_a_tick_changes_digest() {
    let trace = simulate_with(NondeterminismSource::None, 7);
    let delivered = |index: usize| match trace.events[index].kind {
        EventKind::Deliver { .. } => Some((trace.events[index].time, trace.events[index].host)),
        _ => None,
    };
    let index =
        (1..trace.events.len()).find(|index| delivered(*index).is_some() && delivered(*index) == delivered(index - 1));
    let index = index.expect("some host should receive two frames in one tick");

    let mut swapped = trace.clone();
    swapped.events[index - 1].kind = trace.events[index].kind;
    swapped.events[index].kind = trace.events[index - 1].kind;
    assert_ne!(digest(&swapped), digest(&trace));
}
