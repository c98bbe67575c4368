//! Detects saved cases that no longer generate the run for which they were saved.
//!
//! proptest saves only the seed of a failing case. After a change to the generator, that seed gives another run, which may
//! pass although the bug remains. The comment of each saved seed therefore names the version of the generator.

use crate::case::{Case, cases};
use crate::failure::Failure;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use schism_scenario::{DeclaredSystem, Generator};
use schism_trace::digest::DigestHasher;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The extension of the file of saved cases, which is next to the test's source file.
pub(crate) const EXTENSION: &str = "proptest-regressions";

/// The number of runs from which [`GENERATOR_VERSION`] is computed.
const SAMPLE_RUNS: usize = 32;

/// A digest of some generated runs. Unlike a number, it changes even if nobody remembers to change it.
static GENERATOR_VERSION: LazyLock<String> = LazyLock::new(|| {
    let mut runner = TestRunner::deterministic();
    let strategy = cases();

    let mut hasher = DigestHasher::default();
    for _ in 0..SAMPLE_RUNS {
        let case = strategy.new_tree(&mut runner).unwrap().current();
        let schedule = case.to_schedule(&[]);
        let generator = Generator::without_measurement(schedule.scenario.into(), DeclaredSystem::default()).unwrap();
        let spec = generator.generate(schedule.seed).unwrap();
        hasher.add(&serde_json::to_string(&spec).unwrap());
    }
    format!("generator {:.8}", hasher.finish().to_string())
});

/// A case whose `Debug` form, which proptest saves as a comment, ends with the version of the generator.
pub(crate) struct VersionedCase(pub Case);

impl fmt::Debug for VersionedCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}, {}", self.0, *GENERATOR_VERSION)
    }
}

/// Returns an error if `config` loads a case that another version of the generator has saved.
pub(crate) fn check_versions(config: &ProptestConfig) -> Result<(), Failure> {
    let Some(file) = find_file(config) else {
        return Ok(());
    };

    // proptest has already warned about a file that cannot be read.
    let text = std::fs::read_to_string(&file).unwrap_or_default();
    let is_outdated = |line: &str| line.starts_with("cc ") && !line.trim_end().ends_with(&*GENERATOR_VERSION);
    match text.lines().position(is_outdated) {
        Some(index) => Err(Failure::OutdatedCase { file, line: index + 1 }),
        None => Ok(()),
    }
}

/// Returns the file from which `config` loads saved cases, if it exists.
fn find_file(config: &ProptestConfig) -> Option<PathBuf> {
    config.failure_persistence.as_ref()?;
    let relative = Path::new(config.source_file?).with_extension(EXTENSION);

    // Source paths are relative to the workspace, but a test runs in the directory of its package.
    let package = std::env::current_dir().ok()?;
    let mut candidates = package.ancestors().map(|directory| directory.join(&relative));
    candidates.find(|file| file.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_of_another_generator_is_outdated() {
        let directory = tempfile::tempdir().unwrap();
        let source = directory.path().join("test.rs");
        let config = ProptestConfig {
            source_file: Some(source.to_str().unwrap().to_owned().leak()),
            ..crate::config(1)
        };
        assert!(check_versions(&config).is_ok(), "no case is saved");

        let failing = |_| Err(TestCaseError::fail("the property does not hold"));
        let result = TestRunner::new(config.clone()).run(&cases().prop_map(VersionedCase), failing);
        assert!(result.is_err());
        assert!(check_versions(&config).is_ok(), "this generator has saved the case");

        let file = source.with_extension(EXTENSION);
        let saved = std::fs::read_to_string(&file).unwrap();
        std::fs::write(&file, saved.replace(&*GENERATOR_VERSION, "")).unwrap();

        let message = format!("{:?}", check_versions(&config).unwrap_err());
        let location = format!("{}:{}", file.display(), saved.lines().count());
        assert!(message.contains(&location), "{message}");
    }
}
