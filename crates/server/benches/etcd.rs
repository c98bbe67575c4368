//! Compares the writes per CPU second of the Raft store with those of the `etcd` in `PATH`. Linux only.
//!
//! Usage: `cargo bench --package schism-server`
//!
//! Both run three nodes on loopback with their default options, so both sync before they acknowledge. 64 clients, each with its
//! own connection to the leader, write values of 100 bytes to 1,000 keys. etcd gets gRPC, because its gateway for JSON would add
//! to its cost. Only the CPU time of the three servers counts, in user and kernel mode.

use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::error::Error;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const CLIENTS: u64 = 64;
const KEYS: u64 = 1000;
const VALUE: [u8; 100] = [b'x'; 100];
const WARM_UP: Duration = Duration::from_secs(1);
const DURATION: Duration = Duration::from_secs(8);
const ROUNDS: usize = 3;
const PORTS: [u16; 3] = [27_601, 27_602, 27_603];
/// The unit of the times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug, Clone, Copy)]
enum Store {
    Schism,
    Etcd,
}

impl Store {
    fn start_node(self, index: usize, dir: &Path) -> Result<Child> {
        let port = PORTS[index];
        let dir = dir.join(port.to_string());
        let mut command = Command::new(match self {
            Store::Schism => env!("CARGO_BIN_EXE_schism-server"),
            Store::Etcd => "etcd",
        });

        match self {
            Store::Schism => {
                let peers = PORTS.map(|port| format!("127.0.0.1:{port}")).join(",");
                command.args([
                    "serve",
                    "--new-cluster",
                    "--id",
                    &(index + 1).to_string(),
                    "--peers",
                    &peers,
                ]);
                command.arg("--dir").arg(dir);
            }
            Store::Etcd => {
                let url = |port: u16| format!("http://127.0.0.1:{port}");
                let cluster = PORTS.map(|port| format!("{port}={}", url(port + 100))).join(",");
                command.args(["--name", &port.to_string(), "--initial-cluster", &cluster]);
                command.args([
                    "--listen-client-urls",
                    &url(port),
                    "--advertise-client-urls",
                    &url(port),
                ]);
                command.args(["--listen-peer-urls", &url(port + 100)]);
                command.args(["--initial-advertise-peer-urls", &url(port + 100)]);
                command.arg("--data-dir").arg(dir);
            }
        }
        Ok(command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?)
    }

    async fn is_leader(self, port: u16) -> Result<bool> {
        let (path, sign) = match self {
            Store::Schism => ("/status", r#""role": "leader""#),
            Store::Etcd => ("/metrics", "\netcd_server_is_leader 1"),
        };
        let request = Request::get(path).header("host", "localhost").body(Full::default())?;
        let response = connect_http1(port).await?.send_request(request).await?;
        let body = response.into_body().collect().await?.to_bytes();
        Ok(String::from_utf8_lossy(&body).contains(sign))
    }

    async fn find_leader(self) -> Result<u16> {
        for port in PORTS.into_iter().cycle().take(300) {
            sleep(Duration::from_millis(100)).await;
            if self.is_leader(port).await.unwrap_or(false) {
                return Ok(port);
            }
        }
        Err(format!("{self:?} has no leader; are the ports {PORTS:?} free?").into())
    }

    /// Writes from all clients for `duration`, and returns the number of writes. Each must succeed.
    async fn write_for(self, port: u16, duration: Duration) -> Result<u64> {
        let deadline = Instant::now() + duration;
        let clients = (0..CLIENTS).map(async |client| {
            let keys = (0..).map(|number| format!("key{}", (client + number * CLIENTS) % KEYS));
            let keys = keys.take_while(|_| Instant::now() < deadline);
            match self {
                Store::Schism => put_over_http(port, keys).await,
                Store::Etcd => put_over_grpc(port, keys).await,
            }
        });
        Ok(try_join_all(clients).await?.iter().sum())
    }

    /// Starts a new cluster, prints its figures, and returns its writes per CPU second.
    async fn measure(self) -> Result<f64> {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
        let nodes = (0..PORTS.len()).map(|index| self.start_node(index, dir.path()));
        let mut nodes = nodes.collect::<Result<Vec<Child>>>()?;
        let leader = self.find_leader().await?;
        self.write_for(leader, WARM_UP).await?;

        let cpu_before = cpu_seconds(&nodes)?;
        let writes = self.write_for(leader, DURATION).await? as f64;
        let per_cpu_second = writes / (cpu_seconds(&nodes)? - cpu_before);

        for node in &mut nodes {
            node.kill().await?;
        }
        let per_second = writes / DURATION.as_secs_f64();
        println!("{self:?}: {per_second:.0} writes per second, {per_cpu_second:.0} per CPU second");
        Ok(per_cpu_second)
    }
}

async fn connect(port: u16) -> Result<TokioIo<TcpStream>> {
    let stream = TcpStream::connect(("127.0.0.1", port)).await?;
    stream.set_nodelay(true)?;
    Ok(TokioIo::new(stream))
}

async fn connect_http1(port: u16) -> Result<http1::SendRequest<Full<Bytes>>> {
    let (sender, connection) = http1::handshake(connect(port).await?).await?;
    spawn_local(connection);
    Ok(sender)
}

async fn put_over_http(port: u16, keys: impl Iterator<Item = String>) -> Result<u64> {
    let mut sender = connect_http1(port).await?;
    let mut writes = 0;
    for key in keys {
        let request = Request::put(format!("/kv/{key}")).header("host", "localhost");
        sender.ready().await?;
        let response = sender.send_request(request.body(Full::from(&VALUE[..]))?).await?;
        assert_eq!(response.status(), StatusCode::NO_CONTENT);
        writes += 1;
    }
    Ok(writes)
}

async fn put_over_grpc(port: u16, keys: impl Iterator<Item = String>) -> Result<u64> {
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), connect(port).await?).await?;
    spawn_local(connection);

    let mut writes = 0;
    for key in keys {
        // A `PutRequest` has the key in field 1 and the value in field 2. Both are short enough for a length of one byte.
        let message = [
            &[0x0a, key.len() as u8],
            key.as_bytes(),
            &[0x12, VALUE.len() as u8],
            &VALUE,
        ]
        .concat();
        let uncompressed = [0];
        let body = [&uncompressed[..], &(message.len() as u32).to_be_bytes(), &message].concat();

        let request = Request::post("http://localhost/etcdserverpb.KV/Put").header("content-type", "application/grpc");
        let response = sender.send_request(request.body(Full::<Bytes>::from(body))?).await?;
        let response = response.into_body().collect().await?;
        assert_eq!(
            response.trailers().ok_or("etcd has refused a write")?["grpc-status"],
            "0"
        );
        writes += 1;
    }
    Ok(writes)
}

fn cpu_seconds(processes: &[Child]) -> Result<f64> {
    let mut ticks = 0.0;
    for process in processes {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.id().ok_or("a node has ended")?))?;
        // Fields 14 and 15 are the time in user mode and in kernel mode.
        for field in stat.split(' ').skip(13).take(2) {
            ticks += field.parse::<f64>()?;
        }
    }
    Ok(ticks / TICKS_PER_SECOND)
}

fn main() -> Result<()> {
    let version = std::process::Command::new("etcd").arg("--version").output();
    let version = version.map_err(|error| format!("cannot start etcd: {error}; install Debian's etcd-server"))?;
    println!(
        "{}",
        String::from_utf8_lossy(&version.stdout)
            .lines()
            .next()
            .unwrap_or_default()
    );

    tokio::runtime::LocalRuntime::new()?.block_on(async {
        let mut ratios = Vec::new();
        for _ in 0..ROUNDS {
            ratios.push(Store::Schism.measure().await? / Store::Etcd.measure().await?);
        }

        ratios.sort_by(f64::total_cmp);
        println!(
            "writes per CPU second, relative to etcd: {:.2} (median of {ratios:.2?})",
            ratios[ROUNDS / 2]
        );
        Ok(())
    })
}
