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

/// The paths of the files in which a recorded run and its replay differ.
#[derive(Default)]
struct FileDifferences<'a> {
    changed: Vec<&'a String>,
    only_recorded: Vec<&'a String>,
    only_replayed: Vec<&'a String>,
    has_program_changed: bool,
}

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
    fn from(inputs: &ProgramInputs) -> RecordedInputs {
        let entry = |path: &PathBuf| Some((path.display().to_string(), hash_file(path)?));
        RecordedInputs {
            test_executable: None,
            programs: inputs.programs.iter().filter_map(entry).collect(),
            files: inputs.files.difference(&inputs.programs).filter_map(entry).collect(),
            machine: inputs.machine.clone(),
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
        RecordedInputs {
            programs: merge_hashes(&mut self.programs, other.programs),
            files: merge_hashes(&mut self.files, other.files),
            ..RecordedInputs::default()
        }
    }

    /// Compares these inputs with those of a replay. A file is identified by its name, so it may have moved.
    pub fn compare(&self, replayed: &RecordedInputs) -> InputChanges {
        let files = self.compare_files(replayed);

        let mut descriptions = Vec::new();
        for path in files.changed {
            descriptions.push(format!("{path} differs from the recorded file"));
        }
        descriptions.extend(self.describe_machine_changes(replayed));
        for path in files.only_recorded {
            descriptions.push(format!("the replay did not read {path}"));
        }
        for path in files.only_replayed {
            descriptions.push(format!("the recorded run did not read {path}"));
        }

        if descriptions.is_empty() {
            descriptions = self.describe_moved_programs(replayed);
        }
        InputChanges {
            descriptions,
            has_system_changed: files.has_program_changed,
        }
    }

    /// Classifies the files that only one run has with that name and contents. A recorded file has changed if the
    /// replay read another of that name, or if it now differs on disk.
    fn compare_files<'a>(&'a self, replayed: &'a RecordedInputs) -> FileDifferences<'a> {
        let mut files = FileDifferences {
            only_replayed: replayed.files_missing_from(self).map(|(path, _)| path).collect(),
            ..FileDifferences::default()
        };

        for (path, hash) in self.files_missing_from(replayed) {
            let counterpart = take_counterpart(&mut files.only_replayed, path);
            if counterpart.is_some() || differs_on_disk(path, *hash) {
                files.changed.push(counterpart.unwrap_or(path));
                files.has_program_changed |= self.programs.contains_key(path);
            } else {
                files.only_recorded.push(path);
            }
        }
        files
    }

    fn describe_machine_changes(&self, replayed: &RecordedInputs) -> Vec<String> {
        let mut descriptions = Vec::new();
        for (name, recorded) in &self.machine {
            if let Some(current) = replayed.machine.get(name)
                && current != recorded
            {
                descriptions.push(format!("{name} is {current}, but was {recorded}"));
            }
        }
        descriptions
    }

    fn describe_moved_programs(&self, replayed: &RecordedInputs) -> Vec<String> {
        let moved = replayed
            .programs
            .keys()
            .filter(|path| !self.programs.contains_key(*path));
        moved.map(|path| format!("{path} was in another directory")).collect()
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

/// Adds `hashes` to `known`, and returns those that are new or have changed.
fn merge_hashes(known: &mut FileHashes, mut hashes: FileHashes) -> FileHashes {
    hashes.retain(|path, hash| known.get(path) != Some(hash));
    known.extend(hashes.clone());
    hashes
}

/// Removes and returns the one of `paths` that is `path`, or else the first that has the same file name.
fn take_counterpart<'a>(paths: &mut Vec<&'a String>, path: &str) -> Option<&'a String> {
    let same_path = paths.iter().position(|other| *other == path);
    let index = same_path.or_else(|| paths.iter().position(|other| has_same_name(other, path)))?;
    Some(paths.remove(index))
}

fn differs_on_disk(path: &str, recorded: Digest) -> bool {
    hash_file(Path::new(path)).is_some_and(|current| current != recorded)
}

fn has_same_name(a: &str, b: &str) -> bool {
    Path::new(a).file_name() == Path::new(b).file_name()
}

/// Returns the hash of a regular file, unless it cannot be read. A file is read again only if it has been modified.
pub fn hash_file(path: &Path) -> Option<Digest> {
    static CACHE: Mutex<BTreeMap<(PathBuf, SystemTime), Digest>> = Mutex::new(BTreeMap::new());

    let metadata = path.metadata().ok()?;
    if !metadata.is_file() {
        return None;
    }

    let key = (path.to_owned(), metadata.modified().ok()?);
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
        // The arguments are the programs and the other files, each with the hash of its contents, and the kernel's
        // version.
        let recorded = inputs(
            &[("/alice/server", 1), ("/alice/recovery", 2)],
            &[("/old/libc.so", 3)],
            "6.1",
        );
        assert_eq!(recorded.compare(&recorded), InputChanges::default());

        // The server has only moved. The library and the kernel differ, but are not programs.
        let elsewhere = inputs(
            &[("/bob/server", 1)],
            &[("/new/libc.so", 4), ("/new/extra.pth", 5)],
            "6.8",
        );
        let changes = recorded.compare(&elsewhere);
        let expected = [
            "/new/libc.so differs from the recorded file",
            "kernel is 6.8, but was 6.1",
            "the replay did not read /alice/recovery",
            "the recorded run did not read /new/extra.pth",
        ];
        assert_eq!(changes.descriptions, expected);
        assert!(!changes.has_system_changed);

        // The program `recovery` has other contents.
        let fixed = inputs(
            &[("/bob/server", 1), ("/bob/recovery", 6)],
            &[("/old/libc.so", 3)],
            "6.1",
        );
        let changes = recorded.compare(&fixed);
        assert_eq!(changes.descriptions, ["/bob/recovery differs from the recorded file"]);
        assert!(changes.has_system_changed);
    }
}
