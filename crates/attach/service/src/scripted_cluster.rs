//! The API of scripted tests, which send requests and inject faults through a [`Cluster`].

use crate::scripted_test_state::{Op, Ret, ScriptState};
use crate::service_traits::{ClientError, Service};
use schism_faults::definition::FlapIntervals;
use schism_faults::kinds::{Crash, FaultKind, Isolate, Latency, Messages, OneWay, Partition, Pause, PowerLoss};
use schism_faults::message_chaos::MessageChaos;
use schism_faults::topology::Target;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::HostId;
use schism_trace::time::{DurationExt, ScenarioTime};
use std::fmt::Display;
use std::future::Future;
use std::panic::Location;
use std::rc::Rc;
use std::time::Duration;

/// The polling interval of [`Cluster::wait_for`].
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A handle to the running service in a scripted test:
/// `#[schism::test(nodes = 3)] async fn name(cluster: Cluster<Log>)`.
///
/// Nodes are named `n1`, `n2`, and so on. Methods that take host names also accept sites: `"east"`, `"east.nodes"` or
/// `"east.clients"`. With `nodes = 3`, there is one site, `lan`. An unknown name fails the test.
///
/// Faults last until they are ended. Link faults take effect immediately. Crashes, pauses and restarts take effect
/// within one simulator tick (1 ms), before any later message can reach the node.
pub struct Cluster<S: Service> {
    state: Rc<ScriptState<S>>,
    client: Host,
}

impl<S: Service> Clone for Cluster<S> {
    fn clone(&self) -> Cluster<S> {
        Cluster {
            state: self.state.clone(),
            client: self.client.clone(),
        }
    }
}

/// A handle to injected faults. Pass it to [`Cluster::end_fault`] to end them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultHandle(Vec<u32>);

/// One or more host or site names.
pub trait HostNames {
    /// Converts the names to fault targets.
    #[doc(hidden)]
    fn to_targets(&self) -> Vec<Target>;
}

impl HostNames for str {
    fn to_targets(&self) -> Vec<Target> {
        vec![self.into()]
    }
}

impl HostNames for String {
    fn to_targets(&self) -> Vec<Target> {
        self.as_str().to_targets()
    }
}

impl<T: HostNames> HostNames for [T] {
    fn to_targets(&self) -> Vec<Target> {
        self.iter().flat_map(HostNames::to_targets).collect()
    }
}

impl<T: HostNames, const N: usize> HostNames for [T; N] {
    fn to_targets(&self) -> Vec<Target> {
        self.as_slice().to_targets()
    }
}

impl<T: HostNames> HostNames for Vec<T> {
    fn to_targets(&self) -> Vec<Target> {
        self.as_slice().to_targets()
    }
}

impl<T: HostNames + ?Sized> HostNames for &T {
    fn to_targets(&self) -> Vec<Target> {
        (**self).to_targets()
    }
}

/// The return type of a scripted test: `()`, or a `Result` whose error fails the test.
pub trait TestReturn {
    /// Returns the error message, or `None` on success.
    fn into_error_message(self) -> Option<String>;
}

impl TestReturn for () {
    fn into_error_message(self) -> Option<String> {
        None
    }
}

impl<E: Display> TestReturn for Result<(), E> {
    fn into_error_message(self) -> Option<String> {
        self.err().map(|error| error.to_string())
    }
}

/// Requests and cluster information.
impl<S: Service> Cluster<S> {
    pub(crate) fn new(state: Rc<ScriptState<S>>, client: Host) -> Cluster<S> {
        Cluster { state, client }
    }

    /// Sends `op` to `node` once, using [`Service::call`]. The operation is recorded in the history, which is checked
    /// against the service's model when the test ends.
    ///
    /// # Errors
    /// Returns an error if the node refuses the request, or if the outcome is unknown, for example after the attempt
    /// timeout (0.5 s by default).
    ///
    /// # Panics
    /// Panics if `node` is not the name of a node.
    #[track_caller]
    pub fn call(&self, node: &str, op: Op<S>) -> impl Future<Output = Result<Ret<S>, ClientError>> + use<S> {
        let sim_state = self.client.sim_state();
        match sim_state.host_by_name(node) {
            Some(host) if sim_state.is_node(host) => self.perform(Some(host), op),
            _ => panic!("unknown node `{node}`; expected one of {}", self.nodes().join(", ")),
        }
    }

    /// Sends `op` to each node in turn until one accepts it, like the clients of a generated workload.
    ///
    /// Retries after a refusal, and after an unknown outcome if [`Service::is_idempotent`] returns `true`.
    ///
    /// # Errors
    /// Returns an error if no node accepts the request within ten times the maximum election timeout (12 s by default),
    /// or if the outcome is unknown and the operation cannot be retried.
    #[track_caller]
    pub fn call_any(&self, op: Op<S>) -> impl Future<Output = Result<Ret<S>, ClientError>> + use<S> {
        self.perform(None, op)
    }

    #[track_caller]
    fn perform(&self, node: Option<HostId>, op: Op<S>) -> impl Future<Output = Result<Ret<S>, ClientError>> + use<S> {
        let cluster = self.clone();
        let location = Location::caller();
        async move {
            let state = cluster.state.clone();
            let client = cluster.client.clone();
            state.record_activity(location, cluster.now(), state.recovery_timeout);

            let task = async move { state.perform(&client, node, op).await };
            cluster.spawn(task).await
        }
    }

    /// Returns a handle that sends requests from the clients at `site`.
    ///
    /// # Panics
    /// Panics if the site does not exist or has no clients.
    #[track_caller]
    pub fn at_site(&self, site: &str) -> Cluster<S> {
        let host = self.client.sim_state().host_by_name(&format!("{site}.clients"));
        let Some(host) = host else {
            panic!("site `{site}` does not exist or has no clients")
        };
        Cluster {
            state: self.state.clone(),
            client: self.state.host(host),
        }
    }

    /// Returns the client host, for use with the service's own client library. Requests sent this way are not recorded
    /// in the history.
    pub fn client_host(&self) -> &Host {
        &self.client
    }

    /// Returns the service under test. Its state survives node restarts.
    pub fn service(&self) -> &S {
        &self.state.adapter.service
    }

    /// Returns the names of all nodes, starting with `n1`.
    pub fn nodes(&self) -> Vec<String> {
        self.client.nodes()
    }

    /// Returns the leader with the highest term, as reported by the nodes through [`Host::record_role`].
    pub fn leader(&self) -> Option<String> {
        let leader = self.client.sim_state().recorder().leader()?;
        Some(self.client.sim_state().host_name(leader).to_owned())
    }
}

/// Time and tasks.
impl<S: Service> Cluster<S> {
    /// Returns the simulated time, which is zero at the start of the test.
    pub fn now(&self) -> ScenarioTime {
        self.client.scenario_time()
    }

    /// Waits for `duration` of simulated time. A simulated hour takes a few seconds.
    #[track_caller]
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<S> {
        let cluster = self.clone();
        let location = Location::caller();
        async move {
            cluster.state.record_activity(location, cluster.now(), duration);
            tokio::time::sleep(duration).await;
        }
    }

    /// Polls `condition` until it returns a value: `cluster.wait_for(|| cluster.leader()).await`.
    ///
    /// The test fails if this takes more than two simulated minutes.
    #[track_caller]
    pub fn wait_for<T>(&self, mut condition: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        let location = Location::caller();
        async move {
            self.state.record_activity(location, self.now(), Duration::ZERO);
            loop {
                if let Some(value) = condition() {
                    return value;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Runs `task` concurrently with the test, for example to generate load, and returns a future for its output.
    ///
    /// A panic in the task fails the test. The task is cancelled when the test function returns.
    pub fn spawn<F: Future<Output: 'static> + 'static>(&self, task: F) -> impl Future<Output = F::Output> + use<S, F> {
        self.state.spawn(&self.client, task)
    }
}

/// Fault injection.
impl<S: Service> Cluster<S> {
    /// Partitions two groups of hosts in both directions: `cluster.partition(["n1"], ["n2", "n3"])`.
    #[track_caller]
    pub fn partition(&self, a: impl HostNames, b: impl HostNames) -> FaultHandle {
        self.inject(Partition {
            groups: vec![a.to_targets(), b.to_targets()],
        })
    }

    /// Blocks messages from one group of hosts to another. The reverse direction is unaffected.
    #[track_caller]
    pub fn partition_oneway(&self, from: impl HostNames, to: impl HostNames) -> FaultHandle {
        self.inject(OneWay {
            from: from.to_targets(),
            to: to.to_targets(),
        })
    }

    /// Partitions a node from all other nodes. Clients can still reach it.
    #[track_caller]
    pub fn isolate(&self, node: impl AsRef<str>) -> FaultHandle {
        self.inject(Isolate::new(node.as_ref()))
    }

    /// Adds `extra` latency, truncated to milliseconds, between two groups of hosts in both directions.
    #[track_caller]
    pub fn add_latency(&self, a: impl HostNames, b: impl HostNames, extra: Duration) -> FaultHandle {
        self.inject(Latency {
            a: a.to_targets(),
            b: b.to_targets(),
            extra_ms: extra.whole_millis(),
        })
    }

    /// Drops a `fraction` (0 to 1) of the messages between two groups of hosts in both directions. Streams retransmit
    /// dropped data.
    #[track_caller]
    pub fn drop_messages(&self, a: impl HostNames, b: impl HostNames, fraction: f64) -> FaultHandle {
        let chaos = MessageChaos {
            loss_ppm: (fraction * 1e6) as u32,
            ..MessageChaos::NONE
        };
        let one_way = |from: &dyn HostNames, to: &dyn HostNames| {
            self.inject(Messages::between(from.to_targets(), to.to_targets(), chaos))
        };

        let FaultHandle(forward) = one_way(&a, &b);
        let FaultHandle(reverse) = one_way(&b, &a);
        FaultHandle([forward, reverse].concat())
    }

    /// Ends all link faults: partitions, added latency and message loss. Crashed and paused nodes are unaffected.
    pub fn repair(&self) {
        self.end_matching(|kind| kind.descriptor().family.affects_links());
    }

    /// Crashes a node's process. Data written to its disk is preserved.
    #[track_caller]
    pub fn crash(&self, node: impl AsRef<str>) -> FaultHandle {
        self.inject(Crash {
            target: node.as_ref().into(),
        })
    }

    /// Simulates a power loss: the node crashes, and its disk ([`Host::disk`]) loses all unsynced writes.
    #[track_caller]
    pub fn power_off(&self, node: impl AsRef<str>) -> FaultHandle {
        self.inject(PowerLoss::new(node.as_ref()))
    }

    /// Restarts a node, crashing it first if it is running.
    #[track_caller]
    pub fn restart(&self, node: impl AsRef<str>) {
        let node = node.as_ref();
        let targets_node = |kind: &FaultKind| kind.target().is_some_and(|target| target.0 == node);
        let was_down = self.end_matching(|kind| targets_node(kind) && stops_node(kind));
        if !was_down {
            let handle = self.crash(node);
            self.end_fault(handle);
        }
    }

    /// Pauses a node's process, like `SIGSTOP`.
    #[track_caller]
    pub fn pause(&self, node: impl AsRef<str>) -> FaultHandle {
        self.inject(Pause {
            target: node.as_ref().into(),
        })
    }

    /// Resumes a paused node.
    pub fn resume(&self, node: impl AsRef<str>) {
        let node = node.as_ref();
        self.end_matching(|kind| matches!(kind, FaultKind::Pause(Pause { target }) if target.0 == node));
    }

    /// Sets whether the service's [`buggify!`](schism_sim::buggify) fault points may fire. Initially they may not.
    pub fn set_fault_points(&self, may_fire: bool) {
        let until = if may_fire {
            ScenarioTime::NEVER
        } else {
            ScenarioTime::ZERO
        };
        self.client.sim_state().fault_points().allow_until(until);
    }

    /// Injects any [fault](schism_faults::kinds) that a scenario can contain:
    /// `cluster.inject(SlowDisk { target: "n1".into(), extra_ms: 200 })`.
    ///
    /// # Panics
    /// Panics if the fault is invalid, is a membership change, or targets a role that no node currently holds.
    #[track_caller]
    pub fn inject(&self, fault: impl Into<FaultKind>) -> FaultHandle {
        let fault = fault.into();
        let sim_state = self.client.sim_state();
        self.state
            .record_activity(Location::caller(), self.now(), Duration::ZERO);

        assert!(
            !matches!(fault, FaultKind::Membership(_)),
            "membership faults are not supported; change the membership through the service's own API"
        );
        if let Some(role) = fault.role() {
            assert!(
                sim_state.role_holder(role).is_some(),
                "no node currently reports the role {role}"
            );
        }

        let flaps = fault.flap_intervals();
        let fault_id = match sim_state.inject_fault(fault) {
            Ok(fault_id) => fault_id,
            Err(error) => panic!("`{}`, `{}`: {}; {}", error.kind, error.field, error.problem, error.help),
        };
        if let Some(intervals) = flaps {
            self.start_flapping(fault_id, intervals);
        }
        FaultHandle(vec![fault_id])
    }

    /// Starts a task that alternately repairs and cuts the links of a flapping fault, until the fault ends.
    fn start_flapping(&self, fault_id: u32, FlapIntervals { down, up }: FlapIntervals) {
        let sim_state = self.client.sim_state().clone();
        drop(self.spawn(async move {
            while sim_state.with_active_faults(|active| active.active_indices().any(|active| active == fault_id)) {
                tokio::time::sleep(down).await;
                sim_state.flap(fault_id, false);

                tokio::time::sleep(up).await;
                sim_state.flap(fault_id, true);
            }
        }));
    }

    /// Ends the faults identified by `handle`.
    pub fn end_fault(&self, handle: FaultHandle) {
        for fault in handle.0 {
            self.client.sim_state().end_fault(fault);
        }
    }

    /// Ends the active faults that match `predicate`. Returns `true` if there were any.
    fn end_matching(&self, predicate: impl Fn(&FaultKind) -> bool) -> bool {
        let matching = self.client.sim_state().with_active_faults(|active| -> Vec<u32> {
            active
                .active_indices()
                .filter(|fault| predicate(&active.schedule().faults[*fault as usize].kind))
                .collect()
        });

        let has_match = !matching.is_empty();
        self.end_fault(FaultHandle(matching));
        has_match
    }
}

/// Returns `true` if the fault keeps its node down until it ends.
fn stops_node(kind: &FaultKind) -> bool {
    matches!(
        kind,
        FaultKind::Crash(_)
            | FaultKind::PowerLoss(_)
            | FaultKind::Wipe(_)
            | FaultKind::Stop(_)
            | FaultKind::CorruptFile(_)
    )
}
