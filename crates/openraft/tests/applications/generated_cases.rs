//! The store as an [`Application`].

use crate::log_places::{LogPlace, PLACE_VAR, REAL_DIR_VAR};
use crate::store::{Bug, LARGE_VALUE, Put, Store, TypeConfig, Values};
use crate::{BUG_VAR, assert_passes, assert_reports, between, injected_bug, test_command};
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::storage::RaftStateMachine;
use openraft::{Config, OptionalSerde, Raft, ReadPolicy, SnapshotPolicy, StepDownPolicy};
use proptest::collection::vec;
use proptest::prelude::*;
use schism_openraft::{Application, Disk, Node};
use schism_scenario::{Recording, Scenario};
use std::collections::BTreeMap;
use std::error::Error;
use std::fs::File;
use std::io;
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const TEST_WITH_BUG: &str = "generated_cases::with_injected_bug";
/// The variable that selects the application's own configuration.
const CONFIG_VAR: &str = "INJECTED_CONFIG";
/// The variable with the path of the file that [`Bug::FailsOnlyOnce`] creates.
const MARKER_VAR: &str = "INJECTED_MARKER";

/// Whether some node has applied a command. Each run has its own process.
static HAS_DATA: AtomicBool = AtomicBool::new(false);

/// The command of each client and sequence number.
static REQUESTS: Mutex<BTreeMap<(u64, u64), Put>> = Mutex::new(BTreeMap::new());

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
        if let Some(place) = LogPlace::from_env() {
            let store = place.open(disk)?;
            return Ok((store.clone(), store));
        }

        let is_replacement = disk.keep("is replacement", || HAS_DATA.load(Ordering::Relaxed));
        if self.0 == Some(Bug::CannotOpenNewDisk) && is_replacement {
            return Err(io::Error::other("the file is not a database"));
        }

        if self.0 == Some(Bug::FailsOnlyOnce) && is_replacement {
            let is_first_time = File::create_new(std::env::var(MARKER_VAR).unwrap()).is_ok();
            assert!(!is_first_time);
        }

        let store = Store::open(disk.keep("store", Default::default), self.0);
        Ok((store.clone(), store))
    }

    fn commands(&self) -> impl Strategy<Value = Put> {
        vec((0..4u32, 0..1000u64), 1..=3).prop_map(|pairs| Put(pairs.into_iter().collect()))
    }

    async fn state(&self, store: &Store) -> io::Result<Values> {
        let values = store.values().await;
        if self.0 == Some(Bug::CannotReadLargeValue) && values.values().any(|value| *value >= LARGE_VALUE) {
            return Err(io::Error::other("the page is unreadable"));
        }
        Ok(values)
    }

    fn config(&self) -> Option<Config> {
        let mut config = Config {
            heartbeat_interval: 500,
            election_timeout_min: 1500,
            election_timeout_max: 3000,
            ..Config::default()
        };
        match std::env::var(CONFIG_VAR).ok()?.as_str() {
            "relaxed reads" => {
                config.enable_relaxed_read = Some(true);
                config.enable_pre_vote = Some(true);
            }
            "no snapshots" => config.snapshot_policy = SnapshotPolicy::Never,
            "manual step-down" => config.removed_leader_step_down = StepDownPolicy::Never,
            "no elections" => config.enable_elect = false,
            _ => {}
        }
        Some(config)
    }

    fn add_request_id(&self, command: Put, client: u64, sequence: u64) -> Put {
        let mut requests = REQUESTS.lock().unwrap();
        let first = requests.entry((client, sequence)).or_insert_with(|| command.clone());
        assert_eq!(first.0, command.0, "only a retry should repeat an ID");
        command
    }

    fn round_trip<T: OptionalSerde>(&self, message: &T) -> Result<Option<T>, Box<dyn Error>> {
        if self.0 == Some(Bug::SerdeDropsKey) {
            return Ok(None);
        }

        let mut json = serde_json::to_string(message)?;
        if self.0 == Some(Bug::SerializationDropsValues) {
            json = json.replace(r#""3":"#, r#""2":"#);
        }
        Ok(Some(serde_json::from_str(&json)?))
    }

    fn invariant(&self, values: &Values) {
        HAS_DATA.fetch_or(!values.is_empty(), Ordering::Relaxed);
        if self.0 == Some(Bug::InvariantForbidsLargeValue) {
            assert!(values.values().all(|value| *value < LARGE_VALUE));
        }
    }

    async fn read(&self, node: &Node<Self>) -> Result<Values, Box<dyn Error>> {
        let own = self.config().unwrap_or_default();
        let used = node.raft().config();
        assert_eq!(used.enable_pre_vote, own.enable_pre_vote);
        assert_eq!(
            used.removed_leader_step_down == StepDownPolicy::Never,
            own.removed_leader_step_down == StepDownPolicy::Never
        );

        let store = node.state_machine().await?;
        match self.0 {
            Some(Bug::ReadsLocally) => {}
            Some(Bug::ReadsWithoutWaiting) => drop(node.raft().get_read_linearizer(ReadPolicy::ReadIndex).await?),
            _ => confirm_leadership(node.raft()).await?,
        }
        Ok(store.values().await)
    }
}

/// Like a server that also sends snapshots, this needs to know their type.
async fn confirm_leadership(
    raft: &Raft<TypeConfig, impl RaftStateMachine<TypeConfig, SnapshotData = Values>>,
) -> Result<(), Box<dyn Error>> {
    // Unless the configuration enables relaxed reads, this is an ordinary one.
    let option = LinearizerOption::from(ReadPolicy::ReadIndex).with_relaxed(true);
    raft.get_read_linearizer(option).await?.await_ready(raft).await?;
    Ok(())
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
fn difference_after_apply_is_not_a_failure_of_snapshots() {
    let phrases = [
        "fails state_machine_safety",
        "`apply` left another state",
        "expected: {0: ",
    ];
    assert_found(Bug::StoresLocalTime, &phrases);
}

#[test]
fn wrong_installation_is_told_from_wrong_snapshot() {
    for bug in [
        Bug::InstallKeepsOldValues,
        Bug::InstallKeepsOldValuesOfLiveSnapshot,
        Bug::InstallIgnoresValues,
    ] {
        let phrases = ["fails snapshot_agreement", "`install_snapshot` left another state"];
        let report = assert_reports(&mut test_command(TEST_WITH_BUG, bug), &phrases);
        assert!(!report.contains("`build_snapshot`"), "{report}");
    }

    let phrases = ["fails snapshot_agreement", "from `build_snapshot` on n"];
    let report = assert_reports(&mut test_command(TEST_WITH_BUG, Bug::BuildOmitsKey), &phrases);
    assert!(!report.contains("`install_snapshot`"), "{report}");
}

#[test]
fn state_that_cannot_be_read_is_reported_with_its_error() {
    assert_found(Bug::CannotReadLargeValue, &["the page is unreadable"]);
}

#[test]
fn serialization_that_changes_a_message_is_named() {
    assert_found(Bug::SerializationDropsValues, &["`round_trip` changed a message"]);
    assert_found(Bug::SerdeDropsKey, &["does not survive serde", "expected: "]);
}

#[test]
fn failure_that_does_not_repeat_is_reported_as_nondeterminism() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = test_command(TEST_WITH_BUG, Bug::FailsOnlyOnce);
    command.env(MARKER_VAR, dir.path().join("marker"));
    assert_reports(&mut command, &["has no verdict: not deterministic: first violation"]);
}

/// Returns the command that runs a few cases of the correct store with a configuration of its own.
fn with_config(name: &str) -> Command {
    let mut command = test_command(TEST_WITH_BUG, Bug::IgnoresMembership);
    command
        .env_remove(BUG_VAR)
        .env(CONFIG_VAR, name)
        .env("PROPTEST_CASES", "20");
    command
}

#[test]
fn summary_lists_changed_settings_and_what_was_not_tested() {
    let phrases = [
        "of the cases and 32 of the schedules",
        "snapshot installation that outlasts an election (4)",
        "Changed in `config`: heartbeat_interval 50 (from 500)",
        "snapshot_policy 1 to 5000 (from 5000)",
        "lease reads under clock drift",
        "syncs of directories (see `crash_model`)",
    ];
    // Real files that are not storage do not prevent the pass.
    let dir = tempfile::tempdir().unwrap();
    let mut command = with_config("relaxed reads");
    command.env(PLACE_VAR, LogPlace::MemoryAndScratchFiles.to_string());

    let summary = assert_passes(command.env(REAL_DIR_VAR, dir.path()), &phrases);
    assert!(!summary.contains("round_trip"), "{summary}");
    assert!(!summary.contains("enable_pre_vote"), "{summary}");
}

fn with_log_in(place: LogPlace) -> Command {
    let mut command = with_config("manual step-down");
    command.env(PLACE_VAR, place.to_string());
    command
}

/// Returns the command that makes a single run with a power loss, whose file is in `dir`. A whole test takes about fifty.
fn under_power_loss(place: LogPlace, dir: &Path) -> Command {
    let scenario = Scenario::parse("power-loss.toml", include_str!("power-loss.toml")).unwrap();
    let recording = Recording::without_result(scenario.generate(0).unwrap(), "any");
    let file = dir.join("run.toml");
    std::fs::write(&file, recording.to_toml()).unwrap();

    let mut command = with_log_in(place);
    command.env("SCHISM_REPLAY", file);
    command
}

#[test]
fn log_in_the_simulated_directory_passes_with_its_own_options() {
    let dir = tempfile::tempdir().unwrap();
    assert_passes(&mut under_power_loss(LogPlace::Dir, dir.path()), &[]);
}

#[test]
fn missing_sync_is_a_violation() {
    let dir = tempfile::tempdir().unwrap();
    assert_reports(
        &mut under_power_loss(LogPlace::DirWithoutSync, dir.path()),
        &["log_durability"],
    );
}

#[test]
fn storage_on_the_real_disk_has_no_verdict() {
    let dir = tempfile::tempdir().unwrap();
    for (place, file) in [
        (LogPlace::RealDisk, "state"),
        (LogPlace::OnlyRealDisk, "state"),
        (LogPlace::MemoryAndRealFile, "snapshot"),
    ] {
        let phrases = ["has no verdict", &format!("/{file} on the real disk")];
        assert_reports(with_log_in(place).env(REAL_DIR_VAR, dir.path()), &phrases);
    }
}

#[test]
fn log_that_no_power_loss_reaches_does_not_pass() {
    let dir = tempfile::tempdir().unwrap();
    let phrases = ["is inconclusive", "synced no file in `Disk::dir`"];
    assert_reports(&mut under_power_loss(LogPlace::Static, dir.path()), &phrases);
}

#[test]
fn configuration_of_the_application_is_used() {
    let phrases = [
        "snapshots, because `snapshot_policy` is `Never`",
        "availability during long partitions, which needs `enable_pre_vote`",
    ];
    assert_passes(
        with_config("no snapshots").env(BUG_VAR, Bug::BuildOmitsKey.to_string()),
        &phrases,
    );
    assert_reports(&mut with_config("no elections"), &["set `enable_elect`"]);
}

#[test]
fn storage_calls_overlap() {
    assert_found(
        Bug::SnapshotTakesLockTwice,
        &["from `build_snapshot`", "its data does not match its metadata"],
    );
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
    for bug in [Bug::ReadsLocally, Bug::ReadsWithoutWaiting] {
        assert_found(bug, &["fails linearizability", "a read returned the state"]);
    }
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
    assert_found(Bug::StartsThread, &["has no verdict", "threads = true"]);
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
