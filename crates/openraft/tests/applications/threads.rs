//! The store on files, which it writes from other threads.

use crate::flushers::FlusherKind;
use crate::store::{Bug, Put, Store, TypeConfig, Values};
use crate::{BUG_VAR, assert_passes, assert_reports, between, injected_bug, test_command};
use openraft::ReadPolicy;
use proptest::collection::hash_map;
use proptest::prelude::*;
use schism_openraft::{Application, Disk, Node, PortableSnapshots};
use std::error::Error;
use std::io::{self, Cursor};
use std::path::{Path, PathBuf};
use std::process::Command;
use strum::VariantArray;

/// The variable that selects the flusher of an ignored test.
const FLUSHER_VAR: &str = "INJECTED_FLUSHER";

/// A state machine whose snapshots are files.
type FileSnapshots = PortableSnapshots<TypeConfig, Store, PathBuf>;

fn with_file_snapshots(store: Store, dir: &Path) -> FileSnapshots {
    let path = dir.join("snapshot");
    let write = move |values: Values| write_file(path.clone(), serde_json::to_vec(&values).unwrap());
    let read = async |path: PathBuf| Ok(serde_json::from_slice(&std::fs::read(path)?)?);
    PortableSnapshots::new(store, write, read)
}

async fn write_file(path: PathBuf, bytes: Vec<u8>) -> io::Result<PathBuf> {
    std::fs::write(&path, bytes)?;
    Ok(path)
}

struct FileStore {
    flusher: FlusherKind,
    bug: Option<Bug>,
}

impl FileStore {
    fn from_env() -> FileStore {
        FileStore {
            flusher: std::env::var(FLUSHER_VAR).unwrap().parse().unwrap(),
            bug: injected_bug(),
        }
    }
}

impl Application for FileStore {
    type Config = TypeConfig;
    type Log = Store;
    type StateMachine = PortableSnapshots<TypeConfig, FileSnapshots, Cursor<Vec<u8>>>;
    type State = Values;

    fn node(&self, number: u64) -> (String, ()) {
        (format!("node-{number}"), ())
    }

    async fn open(&self, disk: &Disk) -> io::Result<(Store, Self::StateMachine)> {
        // Output must not disturb the connection to the simulator.
        println!("opening {}", disk.dir().display());
        if self.bug == Some(Bug::KeepsMemory) {
            disk.keep("memory", || ());
        }

        let (restored, flusher) = self.flusher.open(disk.dir())?;
        let store = Store::new(restored, flusher, self.bug);

        let received = disk.dir().join("received");
        let export = async |path: PathBuf| Ok(Cursor::new(std::fs::read(path)?));
        let import = move |bytes: Cursor<Vec<u8>>| write_file(received.clone(), bytes.into_inner());
        let machine = with_file_snapshots(store.clone(), disk.dir());
        Ok((store, PortableSnapshots::new(machine, export, import)))
    }

    fn commands(&self) -> impl Strategy<Value = Put> {
        hash_map(0..4u32, 0..1000u64, 1).prop_map(Put)
    }

    async fn state(&self, machine: &Self::StateMachine) -> io::Result<Values> {
        Ok(machine.values().await)
    }

    async fn read(&self, node: &Node<Self>) -> Result<Values, Box<dyn Error>> {
        let reader = node.state_reader().await?;
        match self.bug {
            Some(Bug::SharesStateMachine) => drop(node.state_machine().await?),
            Some(Bug::ReadsLocally) => {}
            _ => drop(node.raft().ensure_linearizable(ReadPolicy::ReadIndex).await?),
        }
        Ok(reader.read().await?)
    }
}

#[schism_openraft::test(threads = true)]
#[ignore = "the other tests run it"]
fn with_threads() -> FileStore {
    FileStore::from_env()
}

#[schism_openraft::test]
#[ignore = "the other tests run it, and expect it to fail"]
fn without_threads() -> FileStore {
    FileStore::from_env()
}

fn with_bug(flusher: FlusherKind, bug: Bug) -> Command {
    let mut command = test_command("threads::with_threads", bug);
    command.env(FLUSHER_VAR, flusher.to_string());
    command
}

#[track_caller]
fn assert_found(bug: Bug, phrases: &[&str]) {
    assert_reports(&mut with_bug(FlusherKind::FlushThread, bug), phrases);
}

#[track_caller]
fn assert_store_passes(command: &mut Command, cases: u32) {
    command.env("PROPTEST_CASES", cases.to_string());

    let summary = assert_passes(command, &["outlasts an election (4)"]);
    assert!(!summary.contains("durability"), "{summary}");
}

/// A read then waits for a builder, which must still get its own request.
#[test]
fn correct_store_passes_although_its_builder_holds_a_lock() {
    assert_store_passes(&mut with_bug(FlusherKind::FlushThread, Bug::BuilderHoldsLock), 10);
}

#[test]
#[ignore = "takes minutes, so only .ci/full runs it"]
fn slow_correct_store_passes_with_every_flusher() {
    for flusher in FlusherKind::VARIANTS {
        let mut command = with_bug(*flusher, Bug::EntriesNotSynced);
        assert_store_passes(command.env_remove(BUG_VAR), 100);
    }
}

#[track_caller]
fn assert_missing_sync_is_found(flusher: FlusherKind, replays: usize) {
    let mut command = with_bug(flusher, Bug::EntriesNotSynced);
    let report = assert_reports(&mut command, &["fails log_durability"]);
    let steps = between(&report, "in this run:", "replay: ");

    let recording = between(&report, "replay: SCHISM_REPLAY=", " cargo ").trim_matches('\'');
    command.env("SCHISM_REPLAY", recording);
    for number in 0..replays {
        // The storage inherits the environment, whose size must not matter.
        command.env("UNRELATED", "x".repeat(number * 1000));
        assert_reports(&mut command, &[steps]);
    }
}

#[test]
fn missing_sync_is_found_and_replays_identically() {
    assert_missing_sync_is_found(FlusherKind::TokioFs, 2);
}

#[test]
#[ignore = "takes minutes, so only .ci/full runs it"]
fn slow_missing_sync_is_found_with_every_flusher() {
    for flusher in FlusherKind::VARIANTS {
        assert_missing_sync_is_found(*flusher, 10);
    }
}

#[test]
#[ignore = "takes minutes, so only .ci/full runs it"]
fn slow_failure_is_minimized() {
    let mut command = with_bug(FlusherKind::SpawnBlocking, Bug::PanicsOnLargeValue);
    command.env("SCHISM_SHRINK", "30").env("PROPTEST_MAX_SHRINK_ITERS", "5");
    assert_reports(
        &mut command,
        &["and was minimized", "store.rs:", "the value is too large"],
    );
}

#[test]
fn bugs_are_reported_as_without_threads() {
    assert_found(Bug::PanicsOnLargeValue, &["store.rs:", "the value is too large"]);
    assert_found(Bug::NoResponseToLargeValue, &["`apply` sent no response"]);
    assert_found(Bug::BuildOmitsKey, &["from `build_snapshot` on n"]);
}

#[test]
#[ignore = "takes minutes, so only .ci/full runs it"]
fn slow_further_bugs_are_reported_as_without_threads() {
    assert_found(Bug::EntriesNotFlushed, &["fails log_durability"]);
    assert_found(Bug::VoteNotRestored, &["`read_vote` returned no vote"]);
    assert_found(Bug::PurgesOneTooMany, &["`purge` left"]);
    assert_found(Bug::RespondsFromStartOfBatch, &["got another response"]);
    assert_found(Bug::InstallIgnoresValues, &["`install_snapshot` left another state"]);
    assert_found(Bug::ReadsLocally, &["a read returned the state"]);
}

#[test]
fn features_that_need_one_process_say_so() {
    assert_found(Bug::KeepsMemory, &["has no verdict", "use files in `Disk::dir`"]);
    assert_found(Bug::SharesStateMachine, &["has no verdict", "use `Node::state_reader`"]);
}

#[test]
fn store_without_the_option_gets_an_error_that_names_it() {
    for flusher in FlusherKind::VARIANTS {
        let mut command = test_command("threads::without_threads", Bug::EntriesNotSynced);
        command.env_remove(BUG_VAR).env(FLUSHER_VAR, flusher.to_string());
        assert_reports(
            &mut command,
            &["has no verdict", "#[schism_openraft::test(threads = true)]"],
        );
    }
}
