//! Runs a workload on turmoil, the default simulator.
//!
//! Each node and each client host is a turmoil host with one UDP socket. Every request and response is a datagram on
//! turmoil's network. turmoil implements latency, partitions, crashes and restarts.
//!
//! Loss, duplication, extra delay and holds are applied before the send, by [`crate::network::link_model`], so that each
//! can be recorded and shrunk. turmoil 0.7's own mechanisms do not fit: `fail_rate` drops bursts rather than single
//! messages, `release` also repairs partitions, and turmoil's TCP does not retransmit.
//!
//! Faults are applied between ticks, so a fault starts up to one tick after its scheduled time.

use super::process_control::{ProcessControl, start_process};
use super::run_controller::RunController;
use super::simulation_error::SimulationError;
use super::simulation_spec::SimulationSpec;
use super::workload::SimWorkload;
use crate::host::{Host, SimStateAccess};
use litemap::LiteMap;
use schism_trace::HostId;
use schism_trace::time::{DurationExt, TrueTime};
use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use turmoil::Sim;
use turmoil::net::UdpSocket;

/// The UDP port of every host.
const PORT: u16 = 7000;
/// The maximum number of datagrams that a socket may queue. turmoil silently drops any further datagrams, so the limit
/// is far more than a socket receives in one tick.
const SOCKET_CAPACITY: usize = 1 << 24;

/// Runs the hosts tick by tick until the controller ends the run.
pub(crate) fn run(
    spec: &SimulationSpec,
    hosts: &[Host],
    workload: &Rc<dyn SimWorkload>,
    mut controller: RunController,
    check_continue: &dyn Fn() -> Result<(), SimulationError>,
) -> Result<RunController, SimulationError> {
    let mut cluster = TurmoilCluster::new(spec, hosts, tick_duration(spec), |host| {
        start_process(host, &**workload)
    });
    loop {
        let now = cluster.now();
        let has_ended = controller.begin_instant(&mut cluster, now);
        if has_ended {
            return Ok(controller);
        }
        check_continue()?;

        cluster.step()?;
        controller.sim_state.network().end_tick(cluster.now());
    }
}

/// turmoil's network, for processes that run outside its hosts.
///
/// turmoil cannot pause the tasks that a library starts with `tokio::spawn`, nor continue after one has panicked. Such a
/// process therefore has a runtime of its own, and its turmoil host has only the socket.
pub(super) struct TurmoilNetwork<'a>(TurmoilCluster<'a>);

impl<'a> TurmoilNetwork<'a> {
    pub(super) fn new(spec: &SimulationSpec, hosts: &'a [Host]) -> TurmoilNetwork<'a> {
        TurmoilNetwork(TurmoilCluster::new(spec, hosts, tick_duration(spec) / 2, |_| ()))
    }

    pub(super) fn tick(&self) -> Duration {
        self.0.network.tick
    }

    /// Runs the tick that starts at `now`. turmoil takes two steps: one delivers the datagrams that are due before
    /// `run_processes`, and the other takes those that the processes have sent.
    pub(super) fn run_tick(&mut self, now: TrueTime, run_processes: impl FnOnce()) -> Result<(), SimulationError> {
        let sim_state = self.0.hosts[0].sim_state();
        self.step_unless_idle(now)?;

        sim_state.recorder().start_step();
        run_processes();

        self.step_unless_idle(now)?;
        sim_state.network().end_tick(now + self.tick());
        Ok(())
    }

    /// Only the latency of datagrams depends on turmoil's clock, so it may stand still while there are none.
    fn step_unless_idle(&mut self, now: TrueTime) -> Result<(), SimulationError> {
        let sim_state = self.0.hosts[0].sim_state();
        sim_state.recorder().set_step(now);

        if sim_state.network().links.has_external_frames() {
            // No code of a process runs here, and tokio reads the simulated clock far more slowly than the real one.
            schism_interpose::without_interposition(|| self.0.step())?;
        }
        Ok(())
    }
}

/// The hosts of a run, as a turmoil simulation.
struct TurmoilCluster<'a> {
    sim: Sim<'a>,
    /// The hosts, indexed by ID. Entry 0, `HostId::WORLD`, is not a turmoil host.
    hosts: &'a [Host],
    network: Rc<UdpNetwork>,
    /// The state of turmoil's link between each pair of hosts `(a, b)`.
    partitions: LiteMap<(HostId, HostId), DroppedDirections>,
}

/// The directions in which turmoil drops the messages between two hosts.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct DroppedDirections {
    a_to_b: bool,
    b_to_a: bool,
}

/// The state that the sockets of all hosts share.
struct UdpNetwork {
    /// The IP addresses, indexed by host ID.
    addresses: Vec<IpAddr>,
    tick: Duration,
    /// The length of the longest datagram so far, in bytes. A shorter receive buffer would truncate it.
    max_datagram: Cell<usize>,
}

impl<'a> TurmoilCluster<'a> {
    fn now(&self) -> TrueTime {
        TrueTime::ZERO + self.sim.elapsed()
    }

    /// Creates a turmoil simulation with a host for each process, and a link for each pair of them.
    ///
    /// `step` is the length of turmoil's steps, which divides a tick. `on_start` is called whenever a host starts.
    fn new(
        spec: &SimulationSpec,
        hosts: &'a [Host],
        step: Duration,
        on_start: impl Fn(&Host) + Copy + 'a,
    ) -> TurmoilCluster<'a> {
        let tick = tick_duration(spec);
        let mut sim = turmoil::Builder::new()
            .simulation_duration(Duration::MAX)
            .tick_duration(step)
            .udp_capacity(SOCKET_CAPACITY)
            .rng_seed(spec.seed)
            .build();

        let addresses = hosts.iter().map(|host| sim.lookup(host.name())).collect();
        let network = Rc::new(UdpNetwork {
            addresses,
            tick,
            max_datagram: Cell::new(0),
        });

        let mut partitions = LiteMap::new_vec();
        // The host at index 0 is `HostId::WORLD`, which has no process.
        for (index, host) in hosts.iter().enumerate().skip(1) {
            let network = network.clone();
            // turmoil calls this again at each restart, in the host's new runtime.
            sim.host(host.name(), move || {
                on_start(host);
                network.clone().serve(host.clone())
            });

            let earlier_hosts = &hosts[1..index];
            for peer in earlier_hosts {
                let latency = host.network().one_way_latency(peer.id(), host.id());
                // A datagram leaves in the last step of a tick, and must arrive in the first step of a later one.
                sim.set_link_latency(peer.name(), host.name(), latency.saturating_sub(tick - step));
                partitions.insert((peer.id(), host.id()), DroppedDirections::default());
            }
        }

        TurmoilCluster {
            sim,
            hosts,
            network,
            partitions,
        }
    }

    fn step(&mut self) -> Result<(), SimulationError> {
        self.update_partitions();
        self.sim
            .step()
            .map_err(|error| SimulationError::Host(error.to_string()))?;
        Ok(())
    }

    /// Updates turmoil's links to match the active faults. Faults may overlap, so the end of one fault does not
    /// necessarily repair a link.
    fn update_partitions(&mut self) {
        let sim_state = self.hosts[0].sim_state();
        sim_state.with_active_faults(|active| {
            for (&(host_a, host_b), current) in &mut self.partitions {
                let wanted = DroppedDirections {
                    a_to_b: active.link_state(host_a, host_b).partitioned,
                    b_to_a: active.link_state(host_b, host_a).partitioned,
                };
                if *current == wanted {
                    continue;
                }
                *current = wanted;

                let a = self.network.addresses[host_a.index()];
                let b = self.network.addresses[host_b.index()];
                self.sim.repair(a, b);
                match (wanted.a_to_b, wanted.b_to_a) {
                    (true, true) => self.sim.partition(a, b),
                    (true, false) => self.sim.partition_oneway(a, b),
                    (false, true) => self.sim.partition_oneway(b, a),
                    (false, false) => {}
                }
            }
        });
    }
}

impl ProcessControl for TurmoilCluster<'_> {
    fn crash(&mut self, id: HostId) {
        let host = &self.hosts[id.index()];
        host.enter(|| self.sim.crash(host.name()));
    }

    fn start(&mut self, id: HostId) {
        self.sim.bounce(self.hosts[id.index()].name());
    }
}

impl UdpNetwork {
    /// Sends and receives the datagrams of a host until the host crashes.
    ///
    /// This models the kernel, which keeps working while a process is paused. The tasks are therefore not started with
    /// [`Host::spawn`].
    async fn serve(self: Rc<Self>, host: Host) -> turmoil::Result {
        let socket = Rc::new(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PORT)).await?);
        let send = self.clone().send(host.clone(), socket.clone());
        let receive = self.receive(host.clone(), socket);

        let sender = tokio::task::spawn_local(with_host_clock(host.clone(), send));
        let receiver = tokio::task::spawn_local(with_host_clock(host, receive));

        let Err(error) = tokio::select! {
            biased;
            result = sender => result?,
            result = receiver => result?,
        };
        Err(error.into())
    }

    async fn send(self: Rc<Self>, host: Host, socket: Rc<UdpSocket>) -> io::Result<!> {
        loop {
            let (to, datagram) = host.network().next_datagram(host.id(), self.tick).await;
            self.max_datagram.set(self.max_datagram.get().max(datagram.len()));
            socket
                .send_to(&datagram, SocketAddr::new(self.addresses[to.index()], PORT))
                .await?;
        }
    }

    async fn receive(self: Rc<Self>, host: Host, socket: Rc<UdpSocket>) -> io::Result<!> {
        let mut buffer = Vec::new();
        loop {
            socket.readable().await?;
            buffer.resize(self.max_datagram.get(), 0);
            let (length, source) = socket.try_recv_from(&mut buffer)?;

            let from = self
                .addresses
                .iter()
                .position(|address| *address == source.ip())
                .expect("the source should be a known host");
            host.network()
                .receive_datagram(HostId(from as u16), host.id(), &buffer[..length]);
        }
    }
}

/// Polls `task` with the time taken from the runtime of `host`, which is much faster than asking turmoil.
async fn with_host_clock<T>(host: Host, task: impl Future<Output = T>) -> T {
    let mut task = pin!(task);
    poll_fn(|context| {
        let _polling = host.sim_state().recorder().enter_poll(host.id());
        task.as_mut().poll(context)
    })
    .await
}

/// Returns the longest tick that divides every latency and does not exceed `spec.tick`.
///
/// turmoil delivers datagrams only at the start of a tick. With this tick length, each datagram reaches its socket in
/// the tick in which it is due.
fn tick_duration(spec: &SimulationSpec) -> Duration {
    let divides_all = |tick: &Duration| {
        spec.latency
            .iter()
            .all(|latency| latency.as_nanos().is_multiple_of(tick.as_nanos()))
    };

    let mut longest_first = (1..=spec.tick.whole_millis()).rev().map(Duration::from_millis);
    longest_first.find(divides_all).unwrap_or(Duration::from_millis(1))
}
