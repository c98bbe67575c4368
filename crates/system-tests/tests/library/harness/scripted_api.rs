//! Scripted tests, whose code sends requests and injects partitions and crashes.

use super::{
    InjectedBug, SingleServer, env_assignment, failure_output, read_frame, send_request, single_server, text_after,
    unwrapped, write_frame,
};
use schism::fault::{Clock, Flapping, Wipe};
use schism::host::BlockDevice;
use schism::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::error::Error;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const LEADER: &str = "n1";
const CLIENT_PORT: u16 = 7;
const REPLICATION_PORT: u16 = 8;

/// A replicated log led by n1. An entry is acknowledged once a second node has it.
#[derive(Default)]
struct Log {
    entries: Mutex<BTreeMap<String, Vec<u32>>>,
    /// Whether the leader acknowledges entries without replicating them.
    skips_replication: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum LogRequest {
    Append(u32),
    Read,
}

struct LogModel;

impl Model for LogModel {
    type State = Vec<u32>;
    type Op = LogRequest;
    type Ret = Vec<u32>;

    fn initial(&self) -> Vec<u32> {
        Vec::new()
    }

    fn step(&self, log: &Vec<u32>, request: &LogRequest, response: Option<&Vec<u32>>) -> Option<Vec<u32>> {
        let mut after = log.clone();
        if let LogRequest::Append(entry) = request {
            after.push(*entry);
        }
        response.is_none_or(|response| *response == after).then_some(after)
    }
}

impl WorkloadModel for LogModel {
    fn map_operation(&self, op: &Op) -> LogRequest {
        op.written_value()
            .map_or(LogRequest::Read, |value| LogRequest::Append(value as u32))
    }
}

impl Log {
    /// Applies a request to the leader's log, and returns the whole log.
    fn apply(&self, request: LogRequest) -> Vec<u32> {
        let mut entries = self.entries.lock().unwrap();
        let log = entries.entry(LEADER.to_owned()).or_default();
        if let LogRequest::Append(entry) = request {
            log.push(entry);
        }
        log.clone()
    }

    /// Serves one connection: the leader receives client requests, and a follower receives the leader's log.
    async fn serve(self: Arc<Self>, host: Host, mut stream: Stream) {
        while let Some(request) = read_frame(&mut stream).await {
            let log = if host.name() == LEADER {
                let log = self.apply(postcard::from_bytes(&request).unwrap());
                let may_acknowledge = self.skips_replication || self.replicate(&host, &log).await;
                if !may_acknowledge {
                    return;
                }
                log
            } else {
                postcard::from_bytes(&request).unwrap()
            };

            write_frame(&mut stream, &postcard::to_vec(&log).unwrap()).await;
            self.entries.lock().unwrap().insert(host.name().to_owned(), log);
        }
    }

    /// Sends the log to a follower. Returns `true` if one acknowledged it.
    async fn replicate(&self, host: &Host, log: &[u32]) -> bool {
        for peer in ["n2", "n3"] {
            let replication = async {
                let mut stream = host.connect(peer, REPLICATION_PORT).await.ok()?;
                write_frame(&mut stream, &postcard::to_vec(log).unwrap()).await?;
                read_frame(&mut stream).await
            };
            if let Ok(Some(_)) = tokio::time::timeout(Duration::from_millis(100), replication).await {
                return true;
            }
        }
        false
    }
}

impl Service for Log {
    type Model = LogModel;

    fn model(&self) -> LogModel {
        LogModel
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        // A `clock` fault is inconclusive unless a node reads its clock.
        let _started = host.wall_time();

        let is_leader = host.name() == LEADER;
        if is_leader {
            host.record_role(Role::Leader, KeyScope::All, 1);
        }

        let port = if is_leader { CLIENT_PORT } else { REPLICATION_PORT };
        let listener = host.listen(port).unwrap();
        loop {
            let stream = listener.accept().await;
            host.spawn(self.clone().serve(host.clone(), stream));
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, LogRequest>) -> CallResult<Vec<u32>> {
        send_request(client, call.node, call.op).await
    }
}

impl SystemUnderTest for Log {}

async fn assert_isolated_leader_does_not_acknowledge(cluster: Cluster<Log>) -> Result<(), Box<dyn Error>> {
    assert_eq!(cluster.leader().as_deref(), Some("n1"));
    assert_eq!(cluster.call("n1", LogRequest::Append(1)).await?, [1]);

    cluster.partition("n1", ["n2", "n3"]);
    assert_eq!(
        cluster.call("n1", LogRequest::Append(2)).await,
        Err(ClientError::Unknown)
    );

    cluster.repair();
    assert_eq!(cluster.call_any(LogRequest::Append(3)).await?.last(), Some(&3));
    assert!(matches!(
        cluster.call("n2", LogRequest::Read).await,
        Err(ClientError::Refused { .. })
    ));
    Ok(())
}

#[schism::test(nodes = 3)]
async fn isolated_leader_acknowledges_nothing(cluster: Cluster<Log>) -> Result<(), Box<dyn Error>> {
    assert_isolated_leader_does_not_acknowledge(cluster).await
}

#[schism::test(service = Log { skips_replication: true, ..Log::default() })]
#[ignore = "expected to fail; run as a subprocess by other tests"]
async fn unreplicated_leader(cluster: Cluster<Log>) -> Result<(), Box<dyn Error>> {
    assert_isolated_leader_does_not_acknowledge(cluster).await
}

#[schism::test(nodes = 2, service = single_server(InjectedBug::LosesData))]
#[ignore = "expected to fail; run as a subprocess by other tests"]
async fn nothing_asserted(cluster: Cluster<SingleServer>) {
    let key = kv::Key(1);
    cluster.call("n1", Op::Put { key, value: 5 }).await.unwrap();
    cluster.restart("n1");
    cluster.call_any(Op::Get { key }).await.unwrap();
}

#[schism::test(nodes = 3)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
async fn waiting_forever(cluster: Cluster<Log>) {
    cluster
        .wait_for(|| cluster.leader().filter(|leader| leader == "n2"))
        .await;
}

#[schism::test(nodes = 3)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
async fn partitioning_unknown_node(cluster: Cluster<Log>) {
    cluster.partition("n1", ["n2", "n4"]);
}

#[schism::test(nodes = 2, service = single_server(InjectedBug::None))]
#[ignore = "expected to fail; run as a subprocess by other tests"]
async fn partitioning_idle_link(cluster: Cluster<SingleServer>) {
    cluster.partition("n1", "n2");
    cluster.call("n1", Op::Get { key: kv::Key(1) }).await.unwrap();
}

#[schism::test(nodes = 3, seeds = 2)]
async fn every_fault_starts_and_ends(cluster: Cluster<Log>) -> Result<(), Box<dyn Error>> {
    check_partitions(&cluster).await;
    check_crash_and_pause(&cluster).await;
    check_isolation_loss_and_latency(&cluster).await;
    check_flapping(&cluster).await;

    let clock_fault = cluster.inject(Clock::new("@leader").with_offset_ms(5000));
    cluster.end_fault(clock_fault);

    // Calls can run concurrently.
    let read = || cluster.call("n1", LogRequest::Read);
    let (first, second) = tokio::join!(read(), cluster.spawn(read()));
    assert_eq!(first?, second?);
    Ok(())
}

async fn is_n1_reachable(cluster: &Cluster<Log>) -> bool {
    cluster.call("n1", LogRequest::Read).await.is_ok()
}

async fn check_partitions(cluster: &Cluster<Log>) {
    // A partition starts and ends immediately.
    let partition = cluster.partition("n1", "lan.clients");
    assert!(!is_n1_reachable(cluster).await);
    cluster.end_fault(partition);
    assert!(is_n1_reachable(cluster).await);

    cluster.partition_oneway("n1", "lan.clients");
    cluster.repair();
    assert!(is_n1_reachable(cluster).await);
}

async fn check_crash_and_pause(cluster: &Cluster<Log>) {
    let read = || cluster.call("n1", LogRequest::Read);

    // A crash is immediate, and a restart takes effect shortly after.
    cluster.crash("n1");
    assert_eq!(read().await, Err(ClientError::Refused { leader_hint: None }));
    cluster.restart("n1");
    cluster.sleep(Duration::from_millis(1)).await;
    assert!(is_n1_reachable(cluster).await);

    cluster.pause("n1");
    assert_eq!(read().await, Err(ClientError::Unknown));
    cluster.resume("n1");
    assert!(is_n1_reachable(cluster).await);
}

async fn check_isolation_loss_and_latency(cluster: &Cluster<Log>) {
    // The leader is n1.
    cluster.isolate("@leader");
    assert!(!is_n1_reachable(cluster).await);
    cluster.repair();

    cluster.drop_messages("lan.clients", "n1", 1.0);
    assert!(!is_n1_reachable(cluster).await);
    cluster.repair();

    let before = cluster.now();
    cluster.add_latency("lan.clients", "n1", Duration::from_millis(100));
    assert!(is_n1_reachable(cluster).await);
    assert!(cluster.now() - before >= Duration::from_millis(200));
    cluster.repair();
}

async fn check_flapping(cluster: &Cluster<Log>) {
    cluster.inject(Flapping {
        groups: vec![vec!["n1".into()], vec!["lan.clients".into()]],
        down_ms: 1000,
        up_ms: 1000,
    });
    // The link is down in the first and the third second. The failed call also takes time, until it times out.
    assert!(!is_n1_reachable(cluster).await);
    cluster.sleep(Duration::from_millis(600)).await;
    assert!(is_n1_reachable(cluster).await);
    cluster.sleep(Duration::from_millis(900)).await;
    assert!(!is_n1_reachable(cluster).await);
    cluster.repair();
}

/// A service that, on each start, records the length of the data on its disk. It also appends two bytes and syncs only
/// the first.
#[derive(Default)]
struct DiskAppender {
    lengths: Mutex<Vec<u64>>,
}

impl DiskAppender {
    fn lengths(&self) -> Vec<u64> {
        self.lengths.lock().unwrap().clone()
    }
}

impl Service for DiskAppender {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let disk = host.disk();
        let length = disk.len().unwrap();
        self.lengths.lock().unwrap().push(length);

        disk.write(length, &[1]).unwrap();
        disk.sync_data().unwrap();
        disk.write(length + 1, &[2]).unwrap();
        std::future::pending().await
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, Op>) -> CallResult<Response> {
        CallResult::refused()
    }
}

impl SystemUnderTest for DiskAppender {}

#[schism::test(nodes = 1, seeds = 2)]
async fn unsynced_data_survives_crash_but_not_power_loss(cluster: Cluster<DiskAppender>) {
    cluster.sleep(Duration::from_millis(10)).await;
    cluster.crash("n1");
    cluster.restart("n1");

    cluster.sleep(Duration::from_millis(10)).await;
    cluster.power_off("n1");
    cluster.restart("n1");

    let has_started_three_times = || cluster.service().lengths().len() == 3;
    cluster.wait_for(|| has_started_three_times().then_some(())).await;
    assert_eq!(cluster.service().lengths(), [0, 2, 3]);
}

#[schism::test(nodes = 1, seeds = 1)]
async fn wipe_erases_synced_data(cluster: Cluster<DiskAppender>) {
    cluster.sleep(Duration::from_millis(10)).await;
    cluster.inject(Wipe { target: "n1".into() });
    cluster.restart("n1");
    cluster.sleep(Duration::from_millis(10)).await;
    assert_eq!(cluster.service().lengths(), [0, 0]);
}

#[schism::test(scenario = "tests/library/harness/one-site.toml", seeds = 2)]
async fn scenario_provides_sites(cluster: Cluster<Log>) {
    assert_eq!(cluster.nodes(), ["n1", "n2"]);
    cluster.sleep(Duration::from_millis(1500)).await;
    let at_east = cluster.at_site("east");
    assert_eq!(at_east.call("n1", LogRequest::Append(1)).await, Ok(vec![1]));
}

#[schism::test(scenario = "tests/library/harness/between-nodes.toml")]
#[ignore = "expected to fail; run as a subprocess by another test"]
async fn with_listed_fault(_cluster: Cluster<Log>) {}

#[test]
fn scenario_with_faults_is_rejected() {
    let lines = failure_output("scripted_api::with_listed_fault", &[]);
    let report = unwrapped(&lines.join(" "));
    assert!(report.contains("remove `faults`, `workload` from"), "{report}");
}

#[test]
fn failed_assertion_reports_location_and_seed() {
    let first = failure_output("scripted_api::unreplicated_leader", &[("SCHISM_HTML", "1")]);
    let headline = &first[0];
    let assertion = &first[1];
    let table_row = &first[4];
    assert!(
        headline.ends_with("unreplicated_leader failed with seed 0 (1 of 5): assertion"),
        "{first:#?}"
    );
    assert!(
        assertion.contains(" s: crates/system-tests/tests/library/harness/scripted_api.rs:"),
        "{first:#?}"
    );
    assert!(assertion.contains("left == right"), "{first:#?}");
    assert!(
        table_row.starts_with("> client 0  Append(2)  [1, 2]  n1  0."),
        "{first:#?}"
    );

    let (text_report, html_line) = first.split_at(first.len() - 1);
    assert_seed_determines_report(text_report);

    let path = text_after(html_line, "report:    ");
    let html = std::fs::read_to_string(path).unwrap();
    assert!(html.contains("data-verdict=\"violation\""));
    assert!(html.contains("unreplicated leader"));
    std::fs::remove_file(path).unwrap();
}

/// Asserts that the seed in this `report` of `unreplicated_leader` gives the same lines after the headline, and that
/// another seed does not.
fn assert_seed_determines_report(report: &[String]) {
    let (seed_var, seed) = env_assignment(report, "reproduce:");
    let replayed = failure_output("scripted_api::unreplicated_leader", &[(&seed_var, &seed)]);
    assert_eq!(replayed[1..], report[1..]);

    // The second line includes the time of the failed assertion.
    let other = failure_output("scripted_api::unreplicated_leader", &[(&seed_var, "1")]);
    assert_ne!(report[1], other[1], "another seed should have different latencies");
}

#[test]
fn model_checks_history_without_assertions() {
    let lines = failure_output("scripted_api::nothing_asserted", &[]);
    assert!(lines[0].contains("linearizability"), "{lines:#?}");
}

#[test]
fn endless_wait_times_out() {
    let lines = failure_output("scripted_api::waiting_forever", &[]);
    let all = unwrapped(&lines.join(" "));
    assert!(all.contains("the test is stuck: no cluster call"), "{all}");
    assert!(
        all.contains("since crates/system-tests/tests/library/harness/scripted_api.rs:"),
        "{all}"
    );
}

#[test]
fn unknown_target_name_fails_test() {
    let lines = unwrapped(&failure_output("scripted_api::partitioning_unknown_node", &[]).join(" "));
    let lines = unwrapped(&lines);
    assert!(lines.contains("unknown node or site `n4`;"), "{lines}");
    assert!(lines.contains("allowed: n1, n2, n3, lan"), "{lines}");
}

#[test]
fn partition_without_traffic_is_inconclusive() {
    let lines = failure_output("scripted_api::partitioning_idle_link", &[]).join(" ");
    assert!(lines.contains("is inconclusive"), "{lines}");
    assert!(lines.contains("nothing was sent between nodes"), "{lines}");
}

/// A log whose nodes n1 and n2 name each other as the leader in the first second.
#[derive(Default)]
struct CyclicHints(Arc<Log>);

impl Service for CyclicHints {
    type Model = LogModel;

    fn model(&self) -> LogModel {
        LogModel
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        self.0.clone().run_node(host).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, LogRequest>) -> CallResult<Vec<u32>> {
        if client.scenario_time() >= ScenarioTime::from_secs(1) {
            return self.0.call(client, call).await;
        }

        let other = if call.node == "n1" { "n2" } else { "n1" };
        CallResult::Refused {
            leader_hint: Some(other.to_owned()),
        }
    }
}

impl SystemUnderTest for CyclicHints {}

#[schism::test(nodes = 3, seeds = 1)]
async fn time_passes_while_hints_form_a_cycle(cluster: Cluster<CyclicHints>) {
    assert_eq!(cluster.call_any(LogRequest::Append(1)).await, Ok(vec![1]));
    assert_eq!(cluster.call_any(LogRequest::Read).await, Ok(vec![1]));
}
