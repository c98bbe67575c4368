//! What a node can do and observe around a power loss or a disk error.

use schism::fault::{DiskErrors, PowerLoss, Wipe};
use schism::net::UdpSocket;
use schism::prelude::*;
use std::fs::{self, File};
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[derive(Clone, Copy)]
enum Behaviour {
    /// Truncates, writes and closes a file at each start, and notes the length that the previous process left.
    Rewrites,
    /// Syncs in a loop. After an error, sends a datagram to `n2` and panics.
    PanicsOnError,
}

/// A service in which `n1` has the given behaviour, and `n2` notes the length of each datagram that it receives.
struct Node {
    behaviour: Behaviour,
    lengths: Mutex<Vec<usize>>,
}

fn node(behaviour: Behaviour) -> Node {
    Node {
        behaviour,
        lengths: Mutex::default(),
    }
}

impl Node {
    fn note_length(&self, length: usize) {
        self.lengths.lock().unwrap().push(length);
    }
}

impl Service for Node {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let path = host.data_dir().join("file");
        let socket = UdpSocket::bind("0.0.0.0:80").await.unwrap();

        // n2 only observes: it notes each datagram that the other node manages to send.
        if host.name() == "n2" {
            loop {
                let (length, _sender) = socket.recv_from(&mut [0; 8]).await.unwrap();
                self.note_length(length);
            }
        }

        match self.behaviour {
            Behaviour::Rewrites => {
                let previous_contents = fs::read(&path).unwrap_or_default();
                self.note_length(previous_contents.len());

                // The empty file is durable, but its contents are never synced.
                let mut file = File::create(&path).unwrap();
                file.sync_all().unwrap();
                file.write_all(&[1; 10_000]).unwrap();
            }
            Behaviour::PanicsOnError => loop {
                tokio::time::sleep(Duration::from_millis(10)).await;
                if let Err(error) = File::create(&path).and_then(|file| file.sync_all()) {
                    socket.send_to(b"x", "n2:80").await.unwrap();
                    panic!("fsync failed: {error}");
                }
            },
        }
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, Op>) -> CallResult<Response> {
        CallResult::refused()
    }
}

impl SystemUnderTest for Node {}

fn lengths(cluster: &Cluster<Node>) -> Vec<usize> {
    cluster.service().lengths.lock().unwrap().clone()
}

/// The harness runs the first seed twice. The runs differ if the time at which the kernel reports a close matters.
#[schism::test(nodes = 1, seeds = 1, service = node(Behaviour::Rewrites))]
async fn rewritten_file_is_torn_deterministically(cluster: Cluster<Node>) {
    for _ in 0..100 {
        cluster.sleep(Duration::from_millis(10)).await;
        cluster.inject(PowerLoss::new("n1").with_torn_writes(true));
        cluster.restart("n1");
    }

    assert!(
        lengths(&cluster).contains(&10_000),
        "a torn power loss keeps some unsynced data"
    );
}

#[schism::test(nodes = 1, seeds = 1, service = node(Behaviour::Rewrites))]
async fn file_survives_a_crash_but_not_a_wipe(cluster: Cluster<Node>) {
    for is_wiped in [false, true, false] {
        cluster.sleep(Duration::from_millis(10)).await;
        if is_wiped {
            cluster.inject(Wipe { target: "n1".into() });
        }
        cluster.restart("n1");
    }
    cluster.sleep(Duration::from_millis(10)).await;

    assert_eq!(lengths(&cluster), [0, 10_000, 0, 10_000]);
}

#[schism::test(nodes = 2, seeds = 1, service = node(Behaviour::PanicsOnError))]
async fn node_without_power_neither_sends_nor_panics(cluster: Cluster<Node>) {
    cluster.inject(PowerLoss::new("n1").at_operation(3));
    cluster.sleep(Duration::from_millis(500)).await;

    assert!(lengths(&cluster).is_empty());
}

#[schism::test(nodes = 2, seeds = 1, service = node(Behaviour::PanicsOnError))]
async fn panic_on_a_disk_error_restarts_the_node(cluster: Cluster<Node>) {
    cluster.sleep(Duration::from_millis(50)).await;
    cluster.inject(DiskErrors::new("n1"));
    cluster.sleep(Duration::from_millis(1500)).await;

    assert_eq!(lengths(&cluster), [1, 1]);
}
