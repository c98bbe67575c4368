//! The verdict of a search of the server in `search.py`: measurements, slow systems, promises and known failures.

use super::{assert_prints, edit, write_files};
use crate::exit;
use tempfile::TempDir;

const SYSTEM: &str = r#"
version = 1
failover = false
lists = { all = "{node}" }
parameters = { slowdown = 1, bug = "none" }
assumptions = { nodes = [3], excluded_faults = ["crash", "stop", "power_loss"] }
process = [{ command = ["python3", "-I", "-S", "server.py", "{number}", "{all}", "{slowdown}", "{bug}"] }]
protocol = { kind = "http", get = { url = "http://{address}/{key}" }, put = { url = "http://{address}/{key}" } }
"#;
const SEARCH: &str = "fuzz --determinism-samples 0 --system store.toml";

fn write_store() -> TempDir {
    write_files(&[("store.toml", SYSTEM), ("server.py", include_str!("search.py"))])
}

#[test]
fn verdicts_do_not_depend_on_the_speed_of_the_system() {
    let dir = write_store();
    for slowdown in [1, 10, 100] {
        assert_prints(
            &dir,
            &format!("{SEARCH}:slowdown={slowdown} --seeds 2"),
            exit::OK,
            "no node took over",
        );
        assert_prints(
            &dir,
            &format!("{SEARCH}:slowdown={slowdown}:bug=takeover --seeds 1"),
            exit::VIOLATION,
            "lost_write",
        );
    }
}

#[test]
fn violation_in_a_measurement_fails_the_search_and_its_merged_log() {
    // Before its search, `fuzz` measures each cluster size with a reserved seed. This is the seed for five nodes.
    const MEASUREMENT_SEED: u64 = 9_000_000_000_000_000_005;

    let dir = write_store();
    // Declare more cluster sizes.
    edit(&dir, "store.toml", "[3]", "[2, 3, 5]");

    let output = assert_prints(
        &dir,
        &format!("{SEARCH}:bug=second-primary --seeds 1 --out log"),
        exit::VIOLATION,
        "3/5 nodes",
    );
    assert!(output.contains("a cluster of 2 is left out"), "{output}");

    let merged = assert_prints(
        &dir,
        "sweep merge log",
        exit::VIOLATION,
        &format!("seed {MEASUREMENT_SEED}: "),
    );
    assert!(merged.contains("settings not covered: 3_nodes, 5_nodes"), "{merged}");
    assert_prints(
        &dir,
        &format!("run service --system store.toml:bug=second-primary --seed {MEASUREMENT_SEED}"),
        exit::VIOLATION,
        "n5",
    );
}

#[test]
fn listed_size_that_does_not_work_prevents_a_pass() {
    let dir = write_store();
    // Seven nodes are more than the scenario asks for.
    edit(&dir, "store.toml", "[3]", "[3, 7]");
    edit(&dir, "server.py", "size == 2", "size == 7");

    let search = format!("{SEARCH} --seeds 1 --junit junit.xml");
    assert_prints(&dir, &search, exit::INCONCLUSIVE, "the system lists a cluster of 7");
    let junit = std::fs::read_to_string(dir.path().join("junit.xml")).unwrap();
    assert!(junit.contains("<failure"), "{junit}");
}

#[test]
fn promise_of_failover_must_be_exercised() {
    let dir = write_store();
    edit(&dir, "store.toml", "failover = false", "failover = true");
    let output = assert_prints(
        &dir,
        &format!("{SEARCH} --seeds 1..2"),
        exit::VIOLATION,
        "connected_majority: no operations are served",
    );
    assert!(output.contains("put `failover = false`"), "{output}");

    assert_prints(
        &dir,
        "fuzz --system raft --seeds 2..3",
        exit::INCONCLUSIVE,
        "no seed exercised connected_majority",
    );
    assert_prints(
        &dir,
        "fuzz --system raft --seeds 1..2",
        exit::OK,
        "1 seed on fast: pass",
    );
}

#[test]
fn failed_run_ends_early_and_replays_identically() {
    let dir = write_store();
    let system = "--system store.toml:bug=exit";
    let output = assert_prints(
        &dir,
        &format!("run service {system} --out run.toml"),
        exit::VIOLATION,
        "the run ended early, at ",
    );
    assert!(!output.contains("liveness:"), "{output}");

    let recording = std::fs::read_to_string(dir.path().join("run.toml")).unwrap();
    assert!(recording.contains("ended_early_ms = "));
    assert_prints(&dir, &format!("replay run.toml {system}"), exit::VIOLATION, "identical");
}

#[test]
fn known_failure_is_counted_and_does_not_fail_the_search() {
    let dir = write_store();
    let search = format!("{SEARCH}:bug=second-primary --seeds 1");
    edit(&dir, "store.toml", "[3]", "[3, 5]");
    let known = |symptom: &str| format!("{{ symptom = '{symptom}', because = 'n5 is misconfigured.' }}");
    let list = ["linearizability", "lost_write", "split_brain"].map(known).join(", ");
    edit(
        &dir,
        "store.toml",
        "failover",
        &format!("known_failures = [{list}]\nfailover"),
    );
    assert_prints(&dir, &search, exit::OK, "): n5 is misconfigured.");

    edit(&dir, "store.toml", "'linearizability'", "'panic'");
    assert_prints(&dir, &search, exit::VIOLATION, "failed linearizability: wrong result");

    edit(&dir, "store.toml", "'panic'", "'stale read'");
    assert_prints(&dir, &search, exit::BAD_INPUT, "unknown check `stale read`");
}
