//! Tests of the messages for code that works in production but cannot run in a simulation.

use super::{failure_output, unwrapped};
use schism::prelude::*;
use std::sync::Arc;

/// The environment variable that selects the mistake.
const MISTAKE_VAR: &str = "TEST_MISTAKE";

struct Mistaken(String);

impl Service for Mistaken {
    type Model = Counter;

    fn model(&self) -> Counter {
        Counter
    }

    async fn run_node(self: Arc<Self>, _: Host) {
        match self.0.as_str() {
            "bind" => drop(tokio::net::TcpListener::bind("127.0.0.1:0").await),
            "std socket" => drop(std::net::UdpSocket::bind("127.0.0.1:0")),
            "socket on a thread" => drop(std::thread::spawn(|| std::net::TcpListener::bind("127.0.0.1:0")).join()),
            "lookup" => drop(tokio::net::TcpStream::connect("n2:80").await),
            "signal" => drop(tokio::signal::ctrl_c().await),
            "subscriber" => tracing_subscriber::fmt::init(),
            "block_on" => tokio::runtime::Handle::current().block_on(async {}),
            "exit" => std::process::exit(0),
            _ => {}
        }
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, CounterOp>) -> CallResult<Option<u64>> {
        if self.0 == "client" {
            drop(tokio::net::UdpSocket::bind("127.0.0.1:0").await);
        }
        CallResult::Ok(Some(0))
    }
}

impl SystemUnderTest for Mistaken {}

#[schism::test(nodes = 2, seeds = 2, service = Mistaken(std::env::var(MISTAKE_VAR).unwrap_or_default()))]
#[ignore = "expected to fail; run as a subprocess by another test"]
async fn mistaken(cluster: Cluster<Mistaken>) {
    cluster.call("n1", CounterOp::Read).await.unwrap();
    cluster.sleep(std::time::Duration::from_millis(100)).await;
}

#[test]
fn each_mistake_is_reported_with_its_remedy() {
    let mut cases = vec![
        ("bind", "use `schism::net` instead of `tokio::net`"),
        ("client", "use `schism::net` instead of `tokio::net`"),
        ("subscriber", "only one global logger; install it in `main`"),
        ("block_on", "use `.await` instead of `block_on`"),
        ("exit", "the service called `std::process::exit`"),
    ];
    if cfg!(all(target_os = "linux", target_env = "gnu")) {
        cases.extend([
            ("lookup", "to resolve `n2`, which exists only in the simulation"),
            ("std socket", "tried to create a real socket"),
            ("socket on a thread", "tried to create a real socket"),
            ("signal", "keep `tokio::signal`"),
        ]);
    }

    for (mistake, expected) in cases {
        let lines = failure_output("unsupported_code::mistaken", &[(MISTAKE_VAR, mistake)]);
        let report = unwrapped(&lines.join(" "));
        assert!(report.contains(expected), "{mistake}: {lines:#?}");
    }
}
