//! Detects saved cases that no longer generate the run for which they were saved.
//!
//! proptest saves only the seed of a failing case. After a change to a strategy, that seed gives another run, which may
//! pass although the bug remains. A comment after each saved seed therefore has the fingerprint of its run.

use crate::actions::Focus;
use crate::failure::Failure;
use crate::scenario_builder::Schedule;
use proptest::prelude::*;
use proptest::test_runner::{FailurePersistence, FileFailurePersistence};
use schism_scenario::Scenario;
use schism_trace::digest::{Digest, DigestHasher};
use std::path::{Path, PathBuf};

/// The start of a line on which proptest has saved a seed.
const SEED_PREFIX: &str = "cc ";

/// The start of the comment with the fingerprint of a saved seed.
const COMMENT_PREFIX: &str = "# The seed above generates case ";

/// A digest of the cluster and the steps of a case.
#[derive(Clone, Copy)]
pub(crate) struct Fingerprint(Digest);

impl Fingerprint {
    pub(crate) fn of(schedule: &Schedule) -> Fingerprint {
        let Schedule {
            scenario,
            steps,
            clocks,
            ends_idle,
            seed,
        } = schedule;
        let Scenario {
            settings,
            workload,
            swarm,
            faults,
            ..
        } = scenario;
        let parts = (settings, workload, swarm, faults, steps, clocks, ends_idle, seed);

        let mut hasher = DigestHasher::default();
        hasher.add(&serde_json::to_string(&parts).expect("a schedule is serializable"));
        Fingerprint(hasher.finish())
    }

    fn to_comment(self) -> String {
        format!("{COMMENT_PREFIX}{:.8}.", self.0.to_string())
    }
}

/// The file in which proptest saves the failing cases of a property.
pub(crate) struct SavedCases {
    /// The path relative to the workspace, or `None` if cases are not saved.
    path: Option<PathBuf>,
}

fn extension(focus: Focus) -> &'static str {
    match focus {
        Focus::Network => "network.proptest-regressions",
        Focus::Machines => "machines.proptest-regressions",
        Focus::Disks => "disks.proptest-regressions",
        Focus::Members => "members.proptest-regressions",
        Focus::All => "proptest-regressions",
    }
}

impl SavedCases {
    /// Returns the persistence for a property. Each has its own file, because a seed means nothing to another strategy.
    pub(crate) fn persistence(focus: Focus) -> Box<dyn FailurePersistence> {
        Box::new(FileFailurePersistence::WithSource(extension(focus)))
    }

    pub(crate) fn new(config: &ProptestConfig, focus: Focus) -> SavedCases {
        let path = match (config.source_file, &config.failure_persistence) {
            (Some(source), Some(_)) => Some(Path::new(source).with_extension(extension(focus))),
            _ => None,
        };
        SavedCases { path }
    }

    /// Returns the path and the text of the file, if it exists. proptest warns about one that cannot be read.
    fn read(&self) -> Option<(PathBuf, String)> {
        // A test runs in the directory of its package.
        let relative = self.path.as_ref()?;
        let package = std::env::current_dir().ok()?;
        let mut candidates = package.ancestors().map(|directory| directory.join(relative));

        let file = candidates.find(|file| file.exists())?;
        let text = std::fs::read_to_string(&file).ok()?;
        Some((file, text))
    }

    /// Adds the fingerprint of the `failed` case, if proptest has just saved its seed.
    pub(crate) fn label_new_case(&self, failed: Fingerprint) {
        let Some((file, text)) = self.read() else { return };
        if text.lines().last().is_some_and(|line| line.starts_with(SEED_PREFIX)) {
            // Without its fingerprint, the case is reported as outdated, so an error is not lost.
            let _ = std::fs::write(file, format!("{text}{}\n", failed.to_comment()));
        }
    }

    /// Returns a file of saved cases next to the test's own whose source no longer exists.
    fn find_orphan(&self) -> Option<PathBuf> {
        let relative = self.path.as_ref()?.parent()?;
        let package = std::env::current_dir().ok()?;
        let entries = package
            .ancestors()
            .flat_map(|directory| directory.join(relative).read_dir())
            .next()?;

        let is_orphan = |file: &PathBuf| {
            let Some(stem) = file.file_prefix() else { return false };
            file.extension().is_some_and(|found| found == extension(Focus::All))
                && !file.with_file_name(stem).with_extension("rs").exists()
                && std::fs::read_to_string(file).is_ok_and(|text| text.contains(COMMENT_PREFIX))
        };
        entries.flatten().map(|entry| entry.path()).filter(is_orphan).min()
    }

    /// Returns an error unless each saved case is among those that were `tried`.
    pub(crate) fn check_replayed(&self, tried: &[Fingerprint]) -> Result<(), Failure> {
        if let Some(file) = self.find_orphan() {
            return Err(Failure::OrphanedCases(file));
        }
        let Some((file, text)) = self.read() else {
            return Ok(());
        };

        let tried_comments: Vec<String> = tried.iter().map(|case| case.to_comment()).collect();
        let lines: Vec<&str> = text.lines().collect();
        for (index, line) in lines.iter().enumerate() {
            let next_line = lines.get(index + 1).copied().unwrap_or_default();
            let is_replayed = tried_comments.iter().any(|comment| comment == next_line);
            if line.starts_with(SEED_PREFIX) && !is_replayed {
                return Err(Failure::OutdatedCase { file, line: index + 1 });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScenarioBuilder;
    use proptest::test_runner::TestRunner;

    #[test]
    fn saved_seed_that_generates_another_case_is_outdated() {
        let directory = tempfile::tempdir().unwrap();
        let source = directory.path().join("test.rs");
        std::fs::write(&source, "").unwrap();
        let config = ProptestConfig {
            source_file: Some(source.to_str().unwrap().to_owned().leak()),
            failure_persistence: Some(SavedCases::persistence(Focus::Disks)),
            ..ProptestConfig::default()
        };
        let saved_cases = SavedCases::new(&config, Focus::Disks);
        let [failed, other] = [1, 2].map(|seed| Fingerprint::of(&ScenarioBuilder::new(3).to_schedule(seed)));
        assert!(saved_cases.check_replayed(&[]).is_ok(), "no case is saved");

        let failing = |()| Err(TestCaseError::fail("the property does not hold"));
        TestRunner::new(config).run(&Just(()), failing).unwrap_err();
        assert!(
            saved_cases.check_replayed(&[failed]).is_err(),
            "the seed has no fingerprint"
        );

        saved_cases.label_new_case(failed);
        assert!(saved_cases.check_replayed(&[other, failed]).is_ok());

        let (file, text) = saved_cases.read().unwrap();
        let message = format!("{:?}", saved_cases.check_replayed(&[other]).unwrap_err());
        let location = format!("{}:{}", file.display(), text.lines().count() - 1);
        assert!(message.contains(&location), "{message}");

        std::fs::rename(&file, directory.path().join("renamed.disks.proptest-regressions")).unwrap();
        assert!(matches!(
            saved_cases.check_replayed(&[]),
            Err(Failure::OrphanedCases(_))
        ));
    }
}
