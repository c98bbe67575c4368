//! A test as one thinks it: its code asks the service, cuts links and kills nodes through a [`Cluster`].

use super::service::{Service, Unanswered};
use super::stage::{Op, Ret, Stage};
use crate::fault::chaos::Chaos;
use crate::fault::kind::Flaps;
use crate::fault::kinds::{FaultKind, Isolate, Kill, Latency, Messages, OneWay, Partition, Pause, PowerLoss};
use crate::fault::topology::Target;
use crate::host::Host;
use crate::trace::HostId;
use std::fmt::Display;
use std::future::Future;
use std::panic::Location;
use std::rc::Rc;
use std::time::Duration;

/// How often [`Cluster::until`] looks.
const LOOK: Duration = Duration::from_millis(10);

/// A running service in the hands of a test: `#[schism::test(nodes = 3)] async fn name(cluster: Cluster<Log>)`.
///
/// Nodes are called `n1`, `n2`, and so on. Wherever hosts are named, sites can be, too: `"east"`, `"east.nodes"`,
/// `"east.clients"`. With `nodes = 3` there is one site, `lan`. A name that stands for nothing fails the test.
///
/// Faults last until they are ended. What happens to links happens at once. Processes die, stop and start within a tick of
/// the simulator (1 ms), before anything that is sent later can reach them.
pub struct Cluster<S: Service> {
    stage: Rc<Stage<S>>,
    client: Host,
}

impl<S: Service> Clone for Cluster<S> {
    fn clone(&self) -> Cluster<S> {
        Cluster { stage: self.stage.clone(), client: self.client.clone() }
    }
}

/// Faults that a test has begun, for [`Cluster::end`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Begun(Vec<u32>);

/// Names of hosts: one, or several.
pub trait Names {
    /// As a fault holds them.
    fn targets(&self) -> Vec<Target>;
}

impl Names for str {
    fn targets(&self) -> Vec<Target> {
        vec![self.into()]
    }
}

impl Names for String {
    fn targets(&self) -> Vec<Target> {
        self.as_str().targets()
    }
}

impl<T: Names> Names for [T] {
    fn targets(&self) -> Vec<Target> {
        self.iter().flat_map(Names::targets).collect()
    }
}

impl<T: Names, const N: usize> Names for [T; N] {
    fn targets(&self) -> Vec<Target> {
        self.as_slice().targets()
    }
}

impl<T: Names> Names for Vec<T> {
    fn targets(&self) -> Vec<Target> {
        self.as_slice().targets()
    }
}

impl<T: Names + ?Sized> Names for &T {
    fn targets(&self) -> Vec<Target> {
        (**self).targets()
    }
}

/// What the code of a test may return: nothing, or a `Result` whose error fails it.
pub trait Ending {
    /// The error, in words.
    fn error(self) -> Option<String>;
}

impl Ending for () {
    fn error(self) -> Option<String> {
        None
    }
}

impl<E: Display> Ending for Result<(), E> {
    fn error(self) -> Option<String> {
        self.err().map(|error| error.to_string())
    }
}

/// Asking.
impl<S: Service> Cluster<S> {
    pub(super) fn new(stage: Rc<Stage<S>>, client: Host) -> Cluster<S> {
        Cluster { stage, client }
    }

    /// Asks a node, once, through [`Service::call`]. As every operation, it is in the history that the service's model
    /// judges at the end.
    ///
    /// # Errors
    /// When there is no answer within the time that clients wait for one (0.5 s unless a scenario says otherwise).
    #[track_caller]
    pub fn call(&self, node: &str, op: Op<S>) -> impl Future<Output = Result<Ret<S>, Unanswered>> + use<S> {
        let host = self.client.fabric().host(node).filter(|host| self.client.fabric().is_node(*host));
        let Some(host) = host else { panic!("`{node}` is no node; there are {}", self.nodes().join(", ")) };
        self.perform(Some(host), op)
    }

    /// Asks one node after the other until one answers, as the clients of generated tests do: after a refusal, and after an
    /// unknown outcome if [`Service::is_idempotent`] allows it.
    ///
    /// # Errors
    /// When nobody has answered for ten of the longest election time-outs (12 s), or the outcome is unknown.
    #[track_caller]
    pub fn call_any(&self, op: Op<S>) -> impl Future<Output = Result<Ret<S>, Unanswered>> + use<S> {
        self.perform(None, op)
    }

    #[track_caller]
    fn perform(&self, node: Option<HostId>, op: Op<S>) -> impl Future<Output = Result<Ret<S>, Unanswered>> + use<S> {
        let (cluster, here) = (self.clone(), Location::caller());
        async move {
            let Cluster { stage, client } = cluster;
            stage.acts(here, Duration::from_nanos(client.now_ns()), stage.recovery);
            let (asking, at) = (stage.clone(), client.clone());
            stage.spawn(&client, async move { asking.perform(&at, node, op).await }).await
        }
    }

    /// The same cluster, asked by clients at another site of the scenario.
    #[track_caller]
    pub fn at(&self, site: &str) -> Cluster<S> {
        let host = self.client.fabric().host(&format!("{site}.clients"));
        let Some(host) = host else { panic!("no site called `{site}` has clients") };
        Cluster { stage: self.stage.clone(), client: self.stage.host(host) }
    }

    /// The host of the clients, for the service's own client library. What it asks is not in the history.
    pub fn client(&self) -> &Host {
        &self.client
    }

    /// The service under test: what it keeps there outlives its processes.
    pub fn service(&self) -> &S {
        &self.stage.served.service
    }

    /// The names of all nodes, `n1` first.
    pub fn nodes(&self) -> Vec<String> {
        self.client.nodes()
    }

    /// The node that leads, if nodes say that they do ([`Host::record_role`]): the one with the highest term.
    pub fn leader(&self) -> Option<String> {
        let leader = self.client.fabric().recorder().leader()?;
        Some(self.client.fabric().name(leader).to_owned())
    }
}

/// Time.
impl<S: Service> Cluster<S> {
    /// Simulated time since the start of the run.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.client.now_ns())
    }

    /// Waits, in simulated time: an hour takes seconds.
    #[track_caller]
    pub fn sleep(&self, span: Duration) -> impl Future<Output = ()> + use<S> {
        let (cluster, here) = (self.clone(), Location::caller());
        async move {
            cluster.stage.acts(here, cluster.now(), span);
            tokio::time::sleep(span).await;
        }
    }

    /// Waits until `look` finds something: `cluster.until(|| cluster.leader()).await`. If it never does, the test fails after
    /// two simulated minutes.
    #[track_caller]
    pub fn until<T>(&self, mut look: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        let here = Location::caller();
        async move {
            self.stage.acts(here, self.now(), Duration::ZERO);
            loop {
                if let Some(found) = look() {
                    return found;
                }
                tokio::time::sleep(LOOK).await;
            }
        }
    }

    /// Runs a part of the test beside the rest, such as load; a panic in it fails the test. What it returns can be awaited. The
    /// run ends with the test's function.
    pub fn spawn<F: Future<Output: 'static> + 'static>(&self, part: F) -> impl Future<Output = F::Output> + use<S, F> {
        self.stage.spawn(&self.client, part)
    }
}

/// Faults.
impl<S: Service> Cluster<S> {
    /// Cuts the links between two groups of hosts, both ways: `cluster.cut(["n1"], ["n2", "n3"])`.
    #[track_caller]
    pub fn cut(&self, a: impl Names, b: impl Names) -> Begun {
        self.begin(Partition { groups: vec![a.targets(), b.targets()] })
    }

    /// Cuts the links from one group of hosts to another, in this direction only.
    #[track_caller]
    pub fn cut_one_way(&self, from: impl Names, to: impl Names) -> Begun {
        self.begin(OneWay { from: from.targets(), to: to.targets() })
    }

    /// Cuts a node off from all other nodes. Clients still reach it.
    #[track_caller]
    pub fn isolate(&self, node: impl AsRef<str>) -> Begun {
        self.begin(Isolate { target: node.as_ref().into(), from_clients: false })
    }

    /// Makes messages between two groups of hosts take longer, both ways, by `extra` (whole milliseconds).
    #[track_caller]
    pub fn slow(&self, a: impl Names, b: impl Names, extra: Duration) -> Begun {
        self.begin(Latency { a: a.targets(), b: b.targets(), extra_ms: extra.as_millis() as u64 })
    }

    /// Loses a share (0 to 1) of the messages between two groups of hosts, both ways. A stream sends what is lost again, later.
    #[track_caller]
    pub fn lossy(&self, a: impl Names, b: impl Names, share: f64) -> Begun {
        let chaos = Chaos { loss_ppm: (share * 1e6) as u32, ..Chaos::NONE };
        let one_way = |from: &dyn Names, to: &dyn Names| {
            self.begin(Messages { from: from.targets(), to: to.targets(), kinds: Vec::new(), chaos })
        };
        let (there, back) = (one_way(&a, &b), one_way(&b, &a));
        Begun([there.0, back.0].concat())
    }

    /// Ends every fault of links: cuts, delays, losses. Processes stay as they are.
    pub fn heal(&self) {
        self.end_all(|kind| kind.description().family.affects_links());
    }

    /// Kills the process of a node. What it wrote to its disk stays.
    #[track_caller]
    pub fn kill(&self, node: impl AsRef<str>) -> Begun {
        self.begin(Kill { target: node.as_ref().into() })
    }

    /// Takes the power of a node: its process dies, and its disk ([`Host::disk`]) loses what was not synced.
    #[track_caller]
    pub fn power_loss(&self, node: impl AsRef<str>) -> Begun {
        self.begin(PowerLoss { target: node.as_ref().into(), torn: false, at_operation: None, from_seek: false })
    }

    /// Starts the process of a node again; kills it before if it runs.
    #[track_caller]
    pub fn restart(&self, node: impl AsRef<str>) {
        let node = node.as_ref();
        let is_on = |kind: &FaultKind| kind.target().is_some_and(|target| target.0 == node);
        let is_dead = |kind: &FaultKind| is_on(kind) && matches!(kind, FaultKind::Kill(_) | FaultKind::PowerLoss(_));
        if !self.end_all(is_dead) {
            let killed = self.kill(node);
            self.end(killed);
        }
    }

    /// Stops the process of a node, as SIGSTOP does.
    #[track_caller]
    pub fn pause(&self, node: impl AsRef<str>) -> Begun {
        self.begin(Pause { target: node.as_ref().into() })
    }

    /// Lets a paused process go on.
    pub fn resume(&self, node: impl AsRef<str>) {
        let node = node.as_ref();
        self.end_all(|kind| matches!(kind, FaultKind::Pause(Pause { target }) if target.0 == node));
    }

    /// Begins any [fault](crate::fault::kinds) that a scenario may have, with the same fields:
    /// `cluster.begin(SlowDisk { target: "n1".into(), extra_ms: 200 })`.
    #[track_caller]
    pub fn begin(&self, fault: impl Into<FaultKind>) -> Begun {
        let (fault, fabric) = (fault.into(), self.client.fabric());
        self.stage.acts(Location::caller(), self.now(), Duration::ZERO);
        assert!(!matches!(fault, FaultKind::Membership(_)), "the members of a service are changed by asking it");
        if let Some(role) = fault.role() {
            assert!(fabric.holder(role).is_some(), "no node says that it is {role} now");
        }
        let flaps = fault.flaps();
        let begun = match fabric.begin(fault) {
            Ok(begun) => begun,
            Err(error) => panic!("`{}`, `{}`: {}; {}", error.kind, error.field, error.problem, error.help),
        };
        if let Some(Flaps { down_ms, up_ms }) = flaps {
            let fabric = fabric.clone();
            drop(self.spawn(async move {
                while fabric.with_active(|active| active.faults().any(|active| active == begun)) {
                    for (is_cut, ms) in [(false, down_ms), (true, up_ms)] {
                        tokio::time::sleep(Duration::from_millis(ms)).await;
                        fabric.flap(begun, is_cut);
                    }
                }
            }));
        }
        Begun(vec![begun])
    }

    /// Ends what was begun, and nothing else.
    pub fn end(&self, begun: Begun) {
        begun.0.into_iter().for_each(|fault| self.client.fabric().end(fault));
    }

    /// Ends the active faults for which `is_meant` holds; returns whether there were any.
    fn end_all(&self, is_meant: impl Fn(&FaultKind) -> bool) -> bool {
        let meant = self.client.fabric().with_active(|active| -> Vec<u32> {
            active.faults().filter(|fault| is_meant(&active.schedule().faults[*fault as usize].kind)).collect()
        });
        meant.iter().for_each(|fault| self.client.fabric().end(*fault));
        !meant.is_empty()
    }
}
