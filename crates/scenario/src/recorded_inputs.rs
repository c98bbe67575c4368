//! The inputs of a run's external programs, as a recording stores them, and their comparison with those of a replay.

use schism_sim::host::program_inputs::ProgramInputs;
use schism_trace::digest::{self, Digest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

/// The XXH128 hash of each file, by path.
pub type FileHashes = BTreeMap<String, Digest>;

/// [`ProgramInputs`] with the hash of each file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RecordedInputs {
    /// The hash of the executable, if a test made the recording.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test_executable: Option<Digest>,
    /// The files of the system under test.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub programs: FileHashes,
    /// The other files that its programs read.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: FileHashes,
    /// The properties of the machine, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub machine: BTreeMap<String, String>,
}

/// The differences between the inputs of a recording and those of a replay.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct InputChanges {
    /// One sentence for each difference, starting with the system under test.
    pub descriptions: Vec<String>,
    /// Whether a file of the system under test has other contents. A run that diverges may read more or fewer files of
    /// the same system, so that does not count.
    pub has_system_changed: bool,
}

impl From<&ProgramInputs> for RecordedInputs {
    /// Hashes the files, and omits those that cannot be read.
    fn from(
        ProgramInputs {
            programs,
            files,
            machine,
        }: &ProgramInputs,
    ) -> RecordedInputs {
        let entry = |path: &PathBuf| Some((path.display().to_string(), hash_file(path)?));
        RecordedInputs {
            test_executable: None,
            programs: programs.iter().filter_map(entry).collect(),
            files: files.difference(programs).filter_map(entry).collect(),
            machine: machine.clone(),
        }
    }
}

impl RecordedInputs {
    /// Returns `true` if any program ran as a simulated process.
    pub fn has_processes(&self) -> bool {
        !self.machine.is_empty()
    }

    /// Returns the path and the hash of every file, starting with the system under test.
    pub fn all_files(&self) -> impl Iterator<Item = (&String, &Digest)> {
        self.programs.iter().chain(&self.files)
    }

    /// Adds the files of `other`, and returns those that are new or have another hash.
    pub fn merge(&mut self, other: RecordedInputs) -> RecordedInputs {
        let add = |known: &mut FileHashes, mut new: FileHashes| {
            new.retain(|path, hash| known.insert(path.clone(), *hash) != Some(*hash));
            new
        };
        let (programs, files) = (
            add(&mut self.programs, other.programs),
            add(&mut self.files, other.files),
        );
        RecordedInputs {
            programs,
            files,
            ..RecordedInputs::default()
        }
    }

    /// Compares these inputs with those of a replay. A file is identified by its name, so it may have moved.
    pub fn compare(&self, replayed: &RecordedInputs) -> InputChanges {
        let mut added = Vec::from_iter(replayed.files_missing_from(self));
        let (mut changes, mut unread) = (InputChanges::default(), Vec::new());
        for (path, hash) in self.files_missing_from(replayed) {
            let position = added.iter().position(|(other, _)| *other == path);
            let position = position.or_else(|| added.iter().position(|(other, _)| has_same_name(other, path)));
            let current = match position {
                Some(position) => added.remove(position).0,
                None if hash_file(Path::new(path)).is_some_and(|current| current != *hash) => path,
                None => {
                    unread.push(format!("the replay did not read {path}"));
                    continue;
                }
            };
            changes
                .descriptions
                .push(format!("{current} differs from the recorded file"));
            changes.has_system_changed |= self.programs.contains_key(path);
        }
        changes
            .descriptions
            .extend(self.machine.iter().filter_map(|(name, recorded)| {
                let current = replayed.machine.get(name).filter(|current| *current != recorded)?;
                Some(format!("{name} is {current}, but was {recorded}"))
            }));
        changes.descriptions.extend(unread);
        changes.descriptions.extend(
            added
                .iter()
                .map(|(path, _)| format!("the recorded run did not read {path}")),
        );
        if changes.descriptions.is_empty() {
            let moved = replayed
                .programs
                .keys()
                .filter(|path| !self.programs.contains_key(*path));
            changes
                .descriptions
                .extend(moved.map(|path| format!("{path} was in another directory")));
        }
        changes
    }

    /// Returns the files for which `other` has none with the same name and contents.
    fn files_missing_from<'a>(&'a self, other: &'a RecordedInputs) -> impl Iterator<Item = (&'a String, &'a Digest)> {
        self.all_files().filter(|(path, hash)| {
            !other
                .all_files()
                .any(|(other_path, other_hash)| *hash == other_hash && has_same_name(path, other_path))
        })
    }
}

fn has_same_name(a: &str, b: &str) -> bool {
    Path::new(a).file_name() == Path::new(b).file_name()
}

/// Returns the hash of a regular file, unless it cannot be read. A file is read again only if it has been modified.
pub fn hash_file(path: &Path) -> Option<Digest> {
    static CACHE: Mutex<BTreeMap<(PathBuf, SystemTime), Digest>> = Mutex::new(BTreeMap::new());
    let key = (
        path.to_owned(),
        path.metadata()
            .ok()
            .filter(|metadata| metadata.is_file())?
            .modified()
            .ok()?,
    );
    let mut cache = CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if !cache.contains_key(&key) {
        cache.insert(key.clone(), digest::compute_file(path).ok()?);
    }
    Some(cache[&key])
}

/// Returns the hash of this process's executable, unless it cannot be read.
pub fn hash_executable() -> Option<Digest> {
    hash_file(&std::env::current_exe().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(programs: &[(&str, u128)], files: &[(&str, u128)], kernel: &str) -> RecordedInputs {
        let hashes = |files: &[(&str, u128)]| {
            files
                .iter()
                .map(|(path, hash)| (path.to_string(), Digest(*hash)))
                .collect()
        };
        let machine = BTreeMap::from([("kernel".to_owned(), kernel.to_owned())]);
        RecordedInputs {
            test_executable: None,
            programs: hashes(programs),
            files: hashes(files),
            machine,
        }
    }

    #[test]
    fn only_other_contents_of_a_program_are_a_change_of_the_system() {
        let recorded = inputs(
            &[("/alice/server", 1), ("/alice/recovery", 2)],
            &[("/old/libc.so", 3)],
            "6.1",
        );
        let compare = |replayed| {
            let InputChanges {
                descriptions,
                has_system_changed,
            } = recorded.compare(&replayed);
            (descriptions.join("; "), has_system_changed)
        };
        assert_eq!(compare(recorded.clone()), (String::new(), false));
        let elsewhere = inputs(
            &[("/bob/server", 1)],
            &[("/new/libc.so", 4), ("/new/extra.pth", 5)],
            "6.8",
        );
        let expected = "/new/libc.so differs from the recorded file; kernel is 6.8, but was 6.1; the replay did not read \
            /alice/recovery; the recorded run did not read /new/extra.pth";
        assert_eq!(compare(elsewhere), (expected.to_owned(), false));
        let fixed = inputs(
            &[("/bob/server", 1), ("/bob/recovery", 6)],
            &[("/old/libc.so", 3)],
            "6.1",
        );
        assert_eq!(
            compare(fixed),
            ("/bob/recovery differs from the recorded file".to_owned(), true)
        );
    }
}
