//! The network of each host: a namespace whose only external interface is a TUN device owned by the router.
//!
//! A thread enters a namespace temporarily to open a socket or start a process. A socket stays in the namespace in
//! which it was opened.

use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::sethostname;
use schism_faults::topology::Topology;
use schism_sim::network::ip_address::host_address;
use schism_trace::HostId;
use std::fs::File;
use std::io::{self, Write};
use std::process::{Command, Stdio};
use tokio::net::{TcpSocket, TcpStream};
use tun_rs::{DeviceBuilder, SyncDevice};

const DEVICE_NAME: &str = "eth0";
/// The maximum packet size in bytes, as on Ethernet.
pub(crate) const MTU: u16 = 1500;
/// The length of the network prefix. All hosts are on the same link.
const PREFIX_LEN: u8 = 16;

/// The namespaces that give one host its network and its name.
struct HostNamespaces {
    network: File,
    uts: File,
}

impl HostNamespaces {
    fn from_current_thread() -> io::Result<HostNamespaces> {
        Ok(HostNamespaces {
            network: File::open("/proc/thread-self/ns/net")?,
            uts: File::open("/proc/thread-self/ns/uts")?,
        })
    }

    fn enter(&self) -> nix::Result<()> {
        setns(&self.uts, CloneFlags::CLONE_NEWUTS)?;
        setns(&self.network, CloneFlags::CLONE_NEWNET)
    }
}

/// The network namespaces of all hosts except `HostId::WORLD`.
pub(crate) struct NetworkNamespaces {
    original: HostNamespaces,
    hosts: Vec<HostNamespaces>,
}

impl NetworkNamespaces {
    /// Creates a namespace for each host and returns their devices in order, starting with host 1.
    ///
    /// # Errors
    /// Returns an error if a namespace or a device cannot be created.
    ///
    /// # Panics
    /// Panics if the thread that creates a namespace panics.
    pub(crate) fn new(topology: &Topology) -> io::Result<(NetworkNamespaces, Vec<SyncDevice>)> {
        // A thread could not return to the machine's UTS namespace, which belongs to another user namespace.
        unshare(CloneFlags::CLONE_NEWUTS)?;

        let mut networks = NetworkNamespaces {
            original: HostNamespaces::from_current_thread()?,
            hosts: Vec::new(),
        };
        let mut devices = Vec::new();

        for id in topology.all_hosts().iter() {
            let name = topology.dns_name(id).to_owned();
            // Use a separate thread so that a partial failure leaves no thread in the wrong namespace.
            let result = std::thread::spawn(move || create_namespace(id, &name))
                .join()
                .expect("creating a namespace does not panic");
            let (namespace, device) = result?;
            networks.hosts.push(namespace);
            devices.push(device);
        }
        Ok((networks, devices))
    }

    /// Runs `task` with the calling thread in the namespace of `host`.
    ///
    /// # Errors
    /// Returns an error if the namespace cannot be entered.
    ///
    /// # Panics
    /// Panics if the thread cannot return to its original namespace, because it would then act on the wrong host.
    pub(crate) fn run_in_namespace<T>(&self, host: HostId, task: impl FnOnce() -> T) -> io::Result<T> {
        self.hosts[host.index() - 1].enter()?;
        let result = task();
        self.original.enter().expect("a thread may return to its own namespace");
        Ok(result)
    }

    /// Opens a TCP connection from one host to another, or to itself.
    ///
    /// # Errors
    /// Returns an error if the socket cannot be created or `connect(2)` fails.
    pub(crate) async fn connect(&self, from: HostId, to: HostId, port: u16) -> io::Result<TcpStream> {
        let socket = self.run_in_namespace(from, TcpSocket::new_v4)??;
        socket.set_nodelay(true)?;
        socket.connect((host_address(to), port).into()).await
    }
}

/// Moves the calling thread into new namespaces with a host name, a TUN device and an address.
fn create_namespace(id: HostId, name: &str) -> io::Result<(HostNamespaces, SyncDevice)> {
    unshare(CloneFlags::CLONE_NEWUTS)?;
    sethostname(name).map_err(|error| with_context("cannot set a host name", &error))?;

    unshare(CloneFlags::CLONE_NEWNET).map_err(|error| with_context("cannot create a network namespace", &error))?;
    let device = DeviceBuilder::new()
        .name(DEVICE_NAME)
        .build_sync()
        .map_err(|error| with_context("/dev/net/tun", &error))?;
    device.set_nonblocking(true)?;

    let address = host_address(id);
    run_ip(&format!(
        "link set lo up\n\
         link set {DEVICE_NAME} mtu {MTU} addrgenmode none up\n\
         addr add {address}/{PREFIX_LEN} dev {DEVICE_NAME}\n"
    ))?;
    Ok((HostNamespaces::from_current_thread()?, device))
}

/// Returns an I/O error that prefixes `error` with `context`.
fn with_context(context: &str, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("{context}: {error}"))
}

/// Runs a batch of `ip` commands in the namespace of the calling thread.
fn run_ip(commands: &str) -> io::Result<()> {
    let mut child = Command::new("ip")
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| with_context("cannot run `ip`", &error))?;

    child
        .stdin
        .take()
        .expect("stdin is piped")
        .write_all(commands.as_bytes())?;

    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(with_context("ip", &String::from_utf8_lossy(&output.stderr).trim()));
    }
    Ok(())
}
