//! The Raft store under load.

use crate::client::Connection;
use crate::cluster::{Cluster, wait_for};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

/// The time after which a client tries another node. It must be well below the limit of [`wait_for`], because wine does not
/// always report that the process at the other end of a connection has been killed.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// A client that keeps its connection to a node for as long as that serves it.
struct Client {
    ports: Vec<u16>,
    connection: Option<Connection>,
}

impl Client {
    fn new(cluster: &Cluster) -> Client {
        Client {
            ports: (1..=cluster.size).map(|node| cluster.port(node)).collect(),
            connection: None,
        }
    }

    /// Makes one attempt at a request, and returns the body if its status is one of `final_statuses`.
    fn attempt(&mut self, head: &str, body: &[u8], final_statuses: &[u16]) -> Option<Vec<u8>> {
        let mut connection = self.connection.take().or_else(|| {
            self.ports.rotate_left(1);
            Connection::open_with_timeout(self.ports[0], ATTEMPT_TIMEOUT).ok()
        })?;

        let response = connection.request(head, body).ok()?;
        if !final_statuses.contains(&response.status) {
            return None;
        }
        self.connection = Some(connection);
        Some(response.body)
    }

    fn try_put(&mut self, key: u64, value: &[u8]) -> Option<()> {
        self.attempt(&format!("PUT /kv/{key}"), value, &[204]).map(drop)
    }

    fn get(&mut self, key: u64) -> Vec<u8> {
        wait_for("a read", || self.attempt(&format!("GET /kv/{key}"), b"", &[200, 404]))
    }
}

/// Calls `send` once for each of `numbers`, from `client_count` clients at a time.
fn in_parallel(cluster: &Cluster, client_count: usize, numbers: Range<u64>, send: impl Fn(&mut Client, u64) + Sync) {
    let next = AtomicU64::new(numbers.start);
    let take_number = || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|number| numbers.contains(number));

    thread::scope(|scope| {
        for _ in 0..client_count {
            let mut client = Client::new(cluster);
            let send = &send;
            scope.spawn(move || {
                while let Some(number) = take_number() {
                    send(&mut client, number);
                }
            });
        }
    });
}

fn put_all(cluster: &Cluster, numbers: Range<u64>, key_count: u64, value: &[u8]) {
    in_parallel(cluster, 64, numbers, |client, number| {
        wait_for("a write", || client.try_put(number % key_count, value));
    });
}

/// Sets the flag when it is dropped, so that the clients also stop if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Kills the leader, any node or all nodes in turn, while eight clients write. Every write has its own key, so none hides the
/// loss of another.
fn assert_kills_lose_no_write(rounds: u32) {
    // On a slow machine, the retries of many more clients can delay every vote beyond the short election timeout.
    const CLIENTS: usize = 8;

    let options = [
        "--heartbeat-ms",
        "30",
        "--election-ms",
        "200",
        "--snapshot-entries",
        "50",
    ];
    let mut cluster = Cluster::found(3, &options);
    let next_key = AtomicU64::new(0);
    let acknowledged_count = AtomicU64::new(0);
    let has_ended = AtomicBool::new(false);

    let write_until_the_end = |mut client: Client| {
        let mut acknowledged = Vec::new();
        while !has_ended.load(Ordering::Relaxed) {
            let key = next_key.fetch_add(1, Ordering::Relaxed);
            if client.try_put(key, key.to_string().as_bytes()).is_some() {
                acknowledged.push(key);
                acknowledged_count.fetch_add(1, Ordering::Relaxed);
            } else {
                thread::sleep(Duration::from_millis(5));
            }
        }
        acknowledged
    };

    let acknowledged: Vec<u64> = thread::scope(|scope| {
        let stop = StopOnDrop(&has_ended);
        let clients = (0..CLIENTS).map(|_| Client::new(&cluster));
        let writers: Vec<_> = clients
            .map(|client| scope.spawn(|| write_until_the_end(client)))
            .collect();

        for round in 0..rounds {
            let goal = acknowledged_count.load(Ordering::Relaxed) + rand::random_range(20..200);
            wait_for("more writes", || {
                (acknowledged_count.load(Ordering::Relaxed) >= goal).then_some(())
            });

            let victims = match round % 3 {
                0 => vec![cluster.leader()],
                1 => vec![rand::random_range(1..=3)],
                _ => vec![1, 2, 3],
            };
            for node in &victims {
                cluster.kill(*node);
            }
            for node in victims {
                cluster.start(node, &options);
            }
        }

        drop(stop);
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect()
    });

    in_parallel(&cluster, CLIENTS, 0..acknowledged.len() as u64, |client, index| {
        let key = acknowledged[index as usize];
        assert_eq!(String::from_utf8_lossy(&client.get(key)), key.to_string());
    });
    println!(
        "{rounds} rounds lost none of {} acknowledged writes",
        acknowledged.len()
    );
}

#[test]
fn kills_under_load_lose_no_acknowledged_write() {
    assert_kills_lose_no_write(6);
}

#[test]
#[ignore = "takes minutes"]
fn two_hundred_kills_under_load_lose_no_acknowledged_write() {
    assert_kills_lose_no_write(200);
}

#[test]
#[ignore = "needs a release build"]
#[cfg(target_os = "linux")]
fn memory_and_disk_use_stay_flat_over_a_million_writes() {
    let cluster = Cluster::found(3, &[]);
    let peak_memory_kb = |node| -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", cluster.processes[&node].0.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with("VmHWM")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    };
    let journal_kb = |node| cluster.node_dir(node).join("journal").metadata().unwrap().len() >> 10;
    let usage_after = |writes: Range<u64>| {
        put_all(&cluster, writes.clone(), 1000, &[b'x'; 100]);
        let memory = (1..=3).map(peak_memory_kb).max().unwrap();
        let disk = (1..=3).map(journal_kb).max().unwrap();
        println!(
            "after {} writes: {memory} KiB of memory, {disk} KiB on disk",
            writes.end
        );
        (memory, disk)
    };

    let (early_memory, early_disk) = usage_after(0..200_000);
    let (memory, disk) = usage_after(200_000..1_000_000);
    assert!(memory < early_memory * 3 / 2);
    assert!(disk < early_disk * 3 / 2);
}

#[test]
#[ignore = "needs a release build"]
fn new_node_catches_up_with_100_mb_without_an_election() {
    let mut cluster = Cluster::found(3, &[]);
    let term = cluster.status(cluster.leader())["term"].clone();
    put_all(&cluster, 0..10_000, 10_000, &[b'x'; 10_000]);

    let new = cluster.start_new_node(&[]);
    assert_eq!(cluster.add(new).status, 204);
    cluster.wait_for_catch_up(new);

    let journal_bytes = cluster.node_dir(new).join("journal").metadata().unwrap().len();
    assert!(journal_bytes >= 100_000_000);
    for node in 1..=new {
        assert_eq!(cluster.status(node)["term"], term, "{}", cluster.log(node));
    }
}
