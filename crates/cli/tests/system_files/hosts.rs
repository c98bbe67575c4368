//! Stateless nodes, host names, the first start and the date.

use crate::{assert_prints, edit, exit, write_files};
use schism_faults::kinds::FaultKind;
use schism_scenario::{DeclaredSystem, Generator, Scenario};
use tempfile::TempDir;

const SYSTEM: &str = r#"version = 1
hostnames = ["db1", "db2", "db3", "gateway-a", "gateway-b.example.org"]
stateless_nodes = [4, 5]
serving_nodes = [4, 5]
date = 2031-05-06
parameters.needed = 2
lists.members = { item = "{hostname}", nodes = [1, 2, 3] }

[protocol]
kind = "http"
get.url = "http://{hostname}/{key}"
put = { url = "http://{hostname}/{key}/{value}", body = "" }

[[process]]
name = "store"
command = ["python3", "-IS", "hosts.py", "{hostname}", "{members}", "{needed}"]
first_start_args = ["--found"]
first_start_nodes = [2]
"#;

const SCENARIO: &str = r#"version = 1
name = "hosts"
title = "Five nodes"
sites = [{ name = "local", nodes = 5, clients = 2 }]
timing = { duration_ms = 12000, heartbeat_ms = 50, election_min_ms = 100, election_max_ms = 200, attempt_timeout_ms = 200, operation_timeout_ms = 600 }
workload = { operations = 150, start_ms = 100, keys = 2 }
"#;

const RUN: &str = "run scenario.toml --system system.toml --out run.toml";

fn project(faults: &[impl AsRef<str>]) -> TempDir {
    let tables: Vec<String> = faults.iter().map(|fault| format!("{{ {} }}", fault.as_ref())).collect();
    write_files(&[
        ("system.toml", SYSTEM),
        ("hosts.py", include_str!("hosts.py")),
        ("scenario.toml", &format!("{SCENARIO}faults = [{}]", tables.join(", "))),
    ])
}

fn crash(node: &str) -> String {
    format!("fault = 'crash', target = '{node}', at_ms = 1000, for_ms = 4000")
}

#[test]
fn gateways_do_not_complete_a_majority() {
    let dir = project(&["n2", "n3"].map(crash));
    assert_prints(
        &dir,
        RUN,
        exit::OK,
        "no majority stayed connected to itself and to clients for more than 2.000 s",
    );

    edit(&dir, "system.toml", "stateless_nodes = [4, 5]", "");
    assert_prints(&dir, RUN, exit::VIOLATION, "list any gateway in `stateless_nodes`");
}

#[test]
fn majority_of_members_must_serve_through_a_gateway() {
    let dir = project(&["n3", "n5"].map(crash));
    assert_prints(&dir, RUN, exit::OK, "1 period");

    let needs_all_members = format!("{RUN} --set needed=3");
    assert_prints(
        &dir,
        &needs_all_members,
        exit::VIOLATION,
        "n1, n2 and n4 formed a connected majority",
    );
}

#[test]
fn members_need_not_serve_without_a_gateway() {
    let dir = project(&["n4", "n5"].map(crash));
    assert_prints(&dir, RUN, exit::OK, "no majority stayed connected");

    edit(&dir, "scenario.toml", ", for_ms = 4000", "");
    assert_prints(&dir, RUN, exit::INCONCLUSIVE, "leaves no connected majority");
}

#[test]
fn leader_is_a_member_although_gateways_acknowledge_the_writes() {
    let dir = project(&["fault = 'isolate', target = '@leader', at_ms = 1000, for_ms = 4000"]);
    assert_prints(&dir, RUN, exit::VIOLATION, "n2, n3, n4 and n5 formed");
}

#[test]
fn nemesis_keeps_a_majority_of_members() {
    let nemesis = "nemesis = { faults = 12, start_ms = 0, until_ms = 12000, kinds = ['crash', 'membership'] }";
    let scenario = Scenario::parse("hosts.toml", &format!("{SCENARIO}{nemesis}")).unwrap();
    let mut system = DeclaredSystem::default();
    system.hosts.stateless_nodes = vec![4, 5];
    let generator = Generator::without_measurement(scenario.into(), system).unwrap();

    for seed in 0..50 {
        let mut spec = generator.generate(seed).unwrap();
        // This rejects a stateless voter.
        spec.validate().unwrap();

        spec.faults.retain(|fault| matches!(fault.kind, FaultKind::Crash(_)));
        for pair in spec.faults.windows(2) {
            assert!(pair[0].end_ms().unwrap() <= pair[1].at_ms, "{pair:?}");
        }
    }
}

#[test]
fn scenario_must_have_the_stateless_nodes() {
    let dir = project(&[crash("n2")]);
    edit(&dir, "scenario.toml", "nodes = 5", "nodes = 3");
    assert_prints(&dir, RUN, exit::BAD_INPUT, "at least 5 nodes");
}

#[test]
fn enumeration_keeps_members_and_stateless_nodes_apart() {
    let dir = project(&[crash("n2")]);
    // Each node gets a site of its own, and this store is too slow for the default latency between sites.
    edit(&dir, "scenario.toml", "faults =", "latency.wan_ms = 1\nfaults =");

    let enumerate = format!("{RUN} --seed 1 --enumerate nodes=5,phases=1,links=partitions");
    assert_prints(&dir, &enumerate, exit::OK, "1 partition");
    assert_prints(
        &dir,
        &format!("{enumerate},symmetric"),
        exit::BAD_INPUT,
        "not interchangeable",
    );
}

#[test]
fn only_the_first_start_gets_its_arguments() {
    let dir = project(&[
        "fault = 'crash_process', target = 'n2', process = 'store', at_ms = 1000, for_ms = 500",
        "fault = 'crash', target = 'n2', at_ms = 3000, for_ms = 500",
        "fault = 'wipe', target = 'n2', at_ms = 5000, for_ms = 500",
    ]);

    let log = assert_prints(&dir, &format!("{RUN} --log"), exit::OK, "db2 with ['--found'] in 2031");
    assert_eq!(log.matches("with ['--found']").count(), 1);
    assert_eq!(log.matches("started db2 with []").count(), 3);
}

#[test]
fn replay_has_the_recorded_present() {
    let dir = project(&[crash("n2")]);
    edit(&dir, "system.toml", "2031-05-06", "'now'");
    assert_prints(&dir, RUN, exit::OK, "");

    let recording = std::fs::read_to_string(dir.path().join("run.toml")).unwrap();
    let date = recording.lines().find(|line| line.starts_with("now = ")).unwrap();
    edit(&dir, "run.toml", date, "now = '2011-01-01'");
    assert_prints(
        &dir,
        "replay run.toml --system system.toml --log",
        exit::OK,
        "db1 with [] in 2011",
    );
}

#[test]
fn certificate_error_names_the_date() {
    let dir = project(&[crash("n2")]);
    edit(&dir, "hosts.py", "values = {}", "sys.exit('certificate has expired')");
    assert_prints(&dir, RUN, exit::HARNESS, "the simulated date is 2031-05-06");
}

#[test]
#[ignore = "needs network namespaces and /dev/net/tun"]
fn wall_clock_has_host_names_and_one_first_start() {
    let dir = project(&[crash("n2")]);
    let real = "real scenario.toml --system system.toml";
    assert_prints(&dir, real, exit::USAGE, "only the simulator can set the date");

    edit(&dir, "system.toml", "2031-05-06", "'now'");
    let founds_once = "if hostname == 'db2': open('founded', 'x' if flags else 'r')\nvalues = {}";
    edit(&dir, "hosts.py", "values = {}", founds_once);

    // An overloaded machine makes the run inconclusive.
    let output = crate::command(&dir, real).output().unwrap();
    assert!(
        matches!(output.status.code(), Some(exit::OK | exit::INCONCLUSIVE)),
        "{output:?}"
    );
}
