//! Tests the lock sessions of the etcd client against a real server.

use schism_service::{ClusterLayout, Program};
use schism_system_file::clients::adapter::AdapterPipes;
use schism_system_file::clients::{
    ByteStream, ClientHosts, LocalBoxFuture, LockRequest, LockSession, StoreClient, StoreClients,
};
use schism_system_file::spec::{AdapterConfig, SystemSpec};
use schism_trace::HostId;
use std::error::Error;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::TcpStream;

/// Connects every client to the server at this address.
struct SingleServer(String);

impl ClientHosts for SingleServer {
    fn connect(&self, _: HostId, _: HostId, _: u16) -> LocalBoxFuture<'_, io::Result<Box<dyn ByteStream>>> {
        Box::pin(async {
            let stream = TcpStream::connect(&self.0).await?;
            Ok(Box::new(stream) as Box<dyn ByteStream>)
        })
    }

    fn spawn(&self, task: LocalBoxFuture<'static, ()>) {
        tokio::task::spawn_local(task);
    }

    fn start_adapter(&self, _: HostId, _: &AdapterConfig) -> io::Result<AdapterPipes> {
        unreachable!("the etcd client needs no adapter")
    }

    fn run_program<'a>(
        &'a self,
        _: HostId,
        _: &'a Program,
        _: Duration,
    ) -> LocalBoxFuture<'a, Result<(), Box<dyn Error>>> {
        unreachable!("the etcd client runs no program")
    }
}

fn etcd_client(address: &str) -> Rc<dyn StoreClient> {
    let spec = SystemSpec::load("etcd").unwrap();
    let scenario = schism_scenario::load("split-brain").unwrap();
    let layout = ClusterLayout::new(&scenario.settings);
    StoreClients::new(&spec, &layout, Rc::new(SingleServer(address.to_owned()))).store
}

/// Waits for the server and opens a session that outlasts the test.
async fn open_session(client: &dyn StoreClient) -> Box<dyn LockSession> {
    let host = HostId(1);
    for _ in 0..600 {
        match client.open_session(host, host, Duration::from_secs(600)).await {
            Ok((session, _)) => return session,
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
    panic!("etcd did not start");
}

/// Runs `etcdctl lease` with `arguments`, and returns its output.
fn lease_command(address: &str, arguments: &[&str]) -> String {
    let output = std::process::Command::new("etcdctl")
        .args(["--endpoints", address, "lease"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn unused_address() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

/// Starts a server that is killed at the latest when the test ends.
fn start_etcd(address: &str, dir: &std::path::Path) -> std::process::Child {
    let url = format!("http://{address}");
    std::process::Command::new("setpriv")
        .args(["--pdeathsig", "KILL", "etcd"])
        .args(["--listen-peer-urls", "http://127.0.0.1:0"])
        .args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
        .current_dir(dir)
        .stderr(std::process::Stdio::null())
        .spawn()
        .unwrap()
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn late_release_does_not_delete_the_lock_of_another_session() {
    let address = unused_address();
    let dir = tempfile::tempdir().unwrap();
    let mut server = start_etcd(&address, dir.path());

    let test = async {
        let send =
            async |session: &mut Box<dyn LockSession>, request| session.request(request).await.unwrap().is_granted;
        let client = etcd_client(&address);
        let expired = &mut open_session(&*client).await;
        let first_leases = lease_command(&address, &["list"]);
        let holder = &mut open_session(&*client).await;
        let waiter = &mut open_session(&*client).await;
        assert!(send(expired, LockRequest::Acquire).await);

        // Revoking the first session's lease frees the lock, as its expiry would. The list starts with a count.
        for lease in first_leases.lines().skip(1) {
            lease_command(&address, &["revoke", lease]);
        }
        assert!(send(holder, LockRequest::Acquire).await);

        send(expired, LockRequest::Release).await;
        assert!(!send(waiter, LockRequest::Acquire).await, "the lock was granted twice");

        send(holder, LockRequest::Release).await;
        assert!(send(waiter, LockRequest::Acquire).await);
    };
    tokio::task::LocalSet::new().run_until(test).await;

    server.kill().unwrap();
    server.wait().unwrap();
}
