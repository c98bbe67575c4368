//! The store as an [`Application`].

use crate::store::{Bug, LARGE_VALUE, Put, Store, TypeConfig, Values};
use crate::{BUG_VAR, assert_reports, injected_bug, test_command};
use openraft::ReadPolicy;
use proptest::collection::vec;
use proptest::prelude::*;
use schism_openraft::{Application, Disk, Node};
use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

const TEST_WITH_BUG: &str = "generated_cases::with_injected_bug";

/// Whether some node has applied a command. Each run has its own process.
static HAS_DATA: AtomicBool = AtomicBool::new(false);

struct KeyValueStore(Option<Bug>);

impl Application for KeyValueStore {
    type Config = TypeConfig;
    type Log = Store;
    type StateMachine = Store;
    type State = Values;

    fn node(&self, number: u64) -> (String, ()) {
        (format!("node-{}", 100 - number), ())
    }

    async fn open(&self, disk: &Disk) -> io::Result<(Store, Store)> {
        let is_replacement = disk.keep("is replacement", || HAS_DATA.load(Ordering::Relaxed));
        if self.0 == Some(Bug::CannotOpenNewDisk) && is_replacement {
            return Err(io::Error::other("the file is not a database"));
        }

        let store = Store::open(disk.keep("store", Default::default), self.0);
        Ok((store.clone(), store))
    }

    fn commands(&self) -> impl Strategy<Value = Put> {
        vec((0..4u32, 0..1000u64), 1..=3).prop_map(|pairs| Put(pairs.into_iter().collect()))
    }

    async fn state(&self, store: &Store) -> Values {
        store.values().await
    }

    fn invariant(&self, values: &Values) {
        HAS_DATA.fetch_or(!values.is_empty(), Ordering::Relaxed);
        if self.0 == Some(Bug::InvariantForbidsLargeValue) {
            assert!(values.values().all(|value| *value < LARGE_VALUE));
        }
    }

    async fn read(&self, node: &Node<Self>) -> Result<Values, Box<dyn Error>> {
        let store = node.state_machine().await?;
        if self.0 != Some(Bug::ReadsLocally) {
            node.raft().ensure_linearizable(ReadPolicy::ReadIndex).await?;
        }
        Ok(store.values().await)
    }
}

#[schism_openraft::test(cases = 100)]
fn correct_store_passes() -> KeyValueStore {
    KeyValueStore(None)
}

#[schism_openraft::test]
#[ignore = "the other tests run it, and expect it to fail"]
fn with_injected_bug() -> KeyValueStore {
    KeyValueStore(injected_bug())
}

#[track_caller]
fn assert_found(bug: Bug, phrases: &[&str]) {
    assert_reports(&mut test_command(TEST_WITH_BUG, bug), phrases);
}

#[test]
fn data_that_a_restart_loses_is_reported() {
    assert_found(Bug::EntriesNotFlushed, &["fails log_durability", "on turmoil"]);
    assert_found(Bug::VoteNotRestored, &["`read_vote` returned no vote"]);
    assert_found(
        Bug::PurgeNotRestored,
        &["`get_log_state` returned a log without purged entries"],
    );
    assert_found(
        Bug::SnapshotNotRestored,
        &["`get_current_snapshot` returned no snapshot"],
    );
}

#[test]
fn node_that_cannot_start_is_reported_with_its_error() {
    assert_found(
        Bug::CannotOpenNewDisk,
        &["fails liveness", "cannot start", "the file is not a database"],
    );
}

#[test]
fn call_that_breaks_the_contract_is_named() {
    assert_found(
        Bug::TruncatesOneTooMany,
        &["fails storage_contract", "`truncate_after` left"],
    );
    assert_found(Bug::PurgesOneTooMany, &["fails storage_contract", "`purge` left"]);
    assert_found(Bug::IgnoresMembership, &["`apply` left no membership"]);
    assert_found(Bug::NoResponseToLargeValue, &["`apply` sent no response"]);
}

#[test]
fn diverging_replica_is_reported_with_its_state() {
    assert_found(Bug::StoresLocalTime, &["`apply` left another state", "expected: {0: "]);
    assert_found(Bug::InstallKeepsOldValues, &["`install_snapshot` left another state"]);
}

#[test]
fn storage_calls_overlap() {
    assert_found(Bug::SnapshotTakesLockTwice, &["`install_snapshot` left another state"]);
    assert_found(
        Bug::OlderSnapshotReplacesNewer,
        &["`get_current_snapshot` returned a snapshot up to"],
    );
}

#[test]
fn results_must_follow_the_committed_order() {
    assert_found(
        Bug::RespondsFromStartOfBatch,
        &["fails linearizability", "got another response"],
    );
    assert_found(
        Bug::ReadsLocally,
        &["fails linearizability", "a read returned the state"],
    );
}

#[test]
fn panic_is_reported_with_its_location() {
    assert_found(
        Bug::PanicsOnLargeValue,
        &["fails panic", "store.rs:", "the value is too large"],
    );
}

#[test]
fn thread_leaves_no_verdict() {
    assert_found(Bug::StartsThread, &["has no verdict", "use `std::fs`"]);
}

#[test]
fn failure_shrinks_to_the_simplest_command_and_replays_until_it_is_fixed() {
    let mut command = test_command(TEST_WITH_BUG, Bug::InvariantForbidsLargeValue);
    command.env_remove("SCHISM_SHRINK");
    command.env_remove("PROPTEST_MAX_SHRINK_ITERS");
    let phrases = ["the invariant does not hold", &format!("state: {{0: {LARGE_VALUE}}}")];
    let report = assert_reports(&mut command, &phrases);

    let (_, minimized) = report.split_once("minimized to this run:").unwrap();
    let (steps, replay) = minimized.split_once("replay: SCHISM_REPLAY=").unwrap();
    let (recording, _) = replay.split_once(" cargo ").unwrap();
    let recording = recording.trim_matches('\'');
    command.env("SCHISM_REPLAY", recording);
    let replayed = assert_reports(&mut command, &phrases);
    assert!(replayed.contains(&format!("{steps}replay: ")), "{replayed}");

    // A replay without the violation shows a fix only if the test has been built again.
    assert_reports(command.env_remove(BUG_VAR), &["is inconclusive"]);

    let text = std::fs::read_to_string(recording).unwrap();
    let hash = between(&text, "test_executable = \"", "\"");
    std::fs::write(recording, text.replace(hash, &"0".repeat(hash.len()))).unwrap();
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn range_of_seeds_selects_the_cases() {
    let report_with = |variables: &[(&str, &str)]| {
        let mut command = test_command(TEST_WITH_BUG, Bug::IgnoresMembership);
        let report = assert_reports(command.envs(variables.iter().copied()), &[" in this run: "]);
        between(&report, "with_injected_bug: case", "replay: ").to_owned()
    };

    let selected = report_with(&[("SCHISM_SEEDS", "7+50"), ("SCHISM_JOBS", "2")]);
    assert_eq!(selected, report_with(&[("PROPTEST_RNG_SEED", "7")]));
    assert_ne!(selected, report_with(&[]));
}

#[test]
fn html_report_of_a_failure_has_its_replay_command() {
    let mut command = test_command(TEST_WITH_BUG, Bug::IgnoresMembership);
    let report = assert_reports(command.env("SCHISM_HTML", "1"), &[]);

    let html = std::fs::read_to_string(between(&report, " report: ", " ")).unwrap();
    assert!(html.contains("SCHISM_REPLAY="));
}

#[test]
fn variables_that_test_nothing_are_rejected() {
    for (name, value, message) in [
        ("SCHISM_SEED", "1", "SCHISM_SEED does not apply"),
        ("SCHISM_JOBS", "0", "invalid SCHISM_JOBS value `0`"),
        ("PROPTEST_CASES", "0", "nothing was tested, because PROPTEST_CASES is 0"),
    ] {
        let mut command = test_command(TEST_WITH_BUG, Bug::IgnoresMembership);
        assert_reports(command.env_remove(BUG_VAR).env(name, value), &[message]);
    }
}

/// Returns the part of `text` between `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).expect(text);
    rest.split_once(end).expect(text).0
}
