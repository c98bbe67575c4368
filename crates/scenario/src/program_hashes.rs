//! The hashes of the programs that ran as simulated processes. A recording replays identically only with the same
//! programs.

use schism_trace::digest::{self, Digest};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

/// The hash of each executable and script of a run, by path.
pub type ProgramHashes = BTreeMap<String, Digest>;

/// Hashes the given files, and omits those that cannot be read. A file is read again only if it has been modified.
pub fn hash_programs(paths: &BTreeSet<PathBuf>) -> ProgramHashes {
    paths.iter().filter_map(|path| Some((path.display().to_string(), hash_file(path)?))).collect()
}

fn hash_file(path: &Path) -> Option<Digest> {
    static CACHE: Mutex<BTreeMap<(PathBuf, SystemTime), Digest>> = Mutex::new(BTreeMap::new());
    let key = (path.to_owned(), path.metadata().ok()?.modified().ok()?);
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if !cache.contains_key(&key) {
        cache.insert(key.clone(), digest::compute_bytes(&std::fs::read(path).ok()?));
    }
    Some(cache[&key])
}

/// Describes each `recorded` program that is not among those of a replay. A program that has only moved is the same.
pub fn describe_changed_programs(recorded: &ProgramHashes, replayed: &BTreeSet<PathBuf>) -> Vec<String> {
    let replayed = hash_programs(replayed);
    let changed = recorded.iter().filter(|(_, hash)| !replayed.values().any(|other| other == *hash));
    let describe = |path: &String| match (replayed.contains_key(path), Path::new(path).exists()) {
        (true, _) => format!("{path} differs from the recorded program"),
        (false, true) => format!("the recorded program {path} did not run"),
        (false, false) => format!("the recorded program {path} is missing"),
    };
    changed.map(|(path, _)| describe(path)).collect()
}
