//! What a disk keeps: after a kill all that was written, after a power loss all that was synced; and what is not a
//! node's own is refused, not overwritten.

use schism::host::Host;
use schism::host::device::OnFile;
use schism::host::task::Process;
use schism::run::plan;
use schism::scenario::Scenario;
use schism::sim::simulate;
use schism::systems::raft::durable::Change;
use schism::systems::raft::types::Types;
use schism::systems::storage::layout;
use std::fs::File;
use std::path::Path;
use std::rc::Rc;

/// Runs a cluster of one node for so long under these faults.
pub(crate) fn simulate_one(faults: &str, duration_ms: u64, seed: u64, node: impl Fn(Host) -> Process + 'static) {
    let text = format!(
        r#"
version = 1
name = "lives"
title = "A node that dies and comes back"
sites = [{{ name = "a", nodes = 1, clients = 1 }}]
timing = {{ duration_ms = {duration_ms} }}
workload = {{ operations = 1 }}
faults = [{faults}]
"#
    );
    let scenario = Scenario::parse("lives", &text).unwrap();
    simulate(&plan(&scenario, seed).world, &Rc::new(node)).unwrap();
}

fn file(path: &Path) -> OnFile {
    let options = File::options().read(true).write(true).create(true).truncate(false).open(path);
    OnFile::new(options.unwrap()).unwrap()
}

/// Opens a node's storage in a file, and saves a vote for each of these terms.
fn save_votes(path: &Path, terms: std::ops::Range<u64>) {
    let database = layout::open::<Types>(file(path)).unwrap();
    for term in terms {
        let vote = openraft::Vote::new(term, 3);
        layout::write::<Types>(&database, vec![Change::Vote(vote), Change::Truncate(0)]).unwrap();
        database.sync().unwrap();
    }
}

#[test]
fn the_same_storage_lies_in_a_real_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node");
    for terms in [0..3, 3..2000, 2000..2001] {
        let last = terms.end - 1;
        save_votes(&path, terms);
        let (disk, machine) = layout::load::<Types>(&layout::open::<Types>(file(&path)).unwrap()).unwrap();
        let found = (disk.vote, disk.log.len(), machine.applied);
        assert_eq!(found, (Some(openraft::Vote::new(last, 3)), 0, None));
    }
    assert!(std::fs::metadata(&path).unwrap().len() < 200_000, "what is outdated does not pile up");
}

#[test]
fn what_is_not_a_nodes_own_is_refused_and_left_alone() {
    let folder = tempfile::tempdir().unwrap();
    let refused = |path: &Path| layout::open::<Types>(file(path)).err().expect("it is another's").to_string();
    let letter = folder.path().join("letter.txt");
    std::fs::write(&letter, "Dear node, this is no database at all. ".repeat(200)).unwrap();
    let other = folder.path().join("other");
    drop(schism::systems::storage::database::Database::open(file(&other), "schism quorum storage 1").unwrap());
    let late = folder.path().join("late");
    std::fs::write(&late, [&[0; 5000][..], b"data behind an empty beginning"].concat()).unwrap();
    for (path, found) in [(letter, "Dear node"), (other, "schism quorum storage 1"), (late, "data behind")] {
        let before = std::fs::read(&path).unwrap();
        let error = refused(&path);
        assert!(error.contains(found) && error.contains("give the node an empty disk"), "{error}");
        assert!(std::fs::read(&path).unwrap() == before, "{found}");
    }
}

/// A bit that has changed in the middle of a journal is no torn end: what comes after it was synced later.
#[test]
fn a_damaged_record_is_named_and_an_unfinished_one_is_no_damage() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("node");
    save_votes(&path, 0..9);
    let whole = std::fs::read(&path).unwrap();
    let end = whole.iter().rposition(|byte| *byte != 0).unwrap();
    let with = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        layout::open::<Types>(file(&path)).and_then(|database| layout::load::<Types>(&database))
    };
    let error = with(1024 + (end - 1024) / 2).unwrap_err().to_string();
    assert!(error.contains("is damaged") && error.contains("restore the node from another one"), "{error}");
    let (disk, _) = with(end).unwrap();
    assert_eq!(disk.vote, Some(openraft::Vote::new(7, 3)), "the last write was not finished");
}
