//! A course in which students build a replicated store in steps. Each step has trials that a program must pass, and
//! hints for failures (see `docs/guides/course.md`).
//!
//! A course consists of a TOML file and the scenarios that it references. A *trial* is a scenario with a set of seeds.
//! *Practice* seeds are public, while *held-out* seeds are derived from the instructor's secret salt.
//!
//! * [`trial_runner`]: runs the seeds of a trial.
//! * [`diagnosis`]: explains a run that did not pass.
//! * [`limits`]: limits on messages and other counts.
//! * [`minimizer`]: minimizes a failing run.
//! * [`starter`]: the directory that students start from.

pub(crate) mod diagnosis;
pub(crate) mod limits;
pub(crate) mod minimizer;
pub(crate) mod starter;
pub(crate) mod trial_runner;

use diagnosis::{Diagnosis, FailureReason};
use limits::Limits;
use schism::check::CheckName;
use schism::rng::seed_range::SeedRange;
use schism::scenario::Scenario;
use schism_node_protocol::NodeService;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use strum::VariantNames;

/// The version of the file format that this build reads.
pub(crate) const FORMAT_VERSION: u32 = 1;
/// The maximum number of practice seeds, and of held-out seeds, in a trial.
const MAX_SEEDS: u64 = 10_000;
/// The maximum number of points for a trial.
const MAX_POINTS: u32 = 10_000;
/// The number of bits in a derived seed. Seeds are kept short so that they are easy to type.
const SEED_BITS: u32 = 40;

/// The contents of a course file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Course {
    /// The version of the file format, which must be [`FORMAT_VERSION`].
    pub version: u32,
    /// A one-line title.
    pub title: String,
    /// The steps, in the order in which students complete them.
    pub steps: Vec<CourseStep>,
    /// Hints by failure reason. A step can override them.
    #[serde(default)]
    pub hints: BTreeMap<String, String>,
    /// Hints by a phrase in the failure's message, which override all others. One reason can have several causes.
    #[serde(default)]
    pub cause_hints: BTreeMap<String, String>,
}

/// One assignment of a course.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CourseStep {
    /// An identifier of lowercase letters, digits and hyphens.
    pub name: String,
    /// A one-line title.
    pub title: String,
    /// The service that the nodes implement.
    #[serde(default)]
    pub service: NodeService,
    /// The task description.
    pub build: String,
    /// The trials that a program must pass.
    pub trials: Vec<Trial>,
    /// Hints by failure reason, which override those of the course.
    #[serde(default, skip_serializing)]
    pub hints: BTreeMap<String, String>,
}

/// A scenario with the seeds under which a program is graded.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Trial {
    /// An identifier of lowercase letters, digits and hyphens.
    pub name: String,
    /// The path of the scenario file, relative to the course directory.
    pub scenario: String,
    /// A description of the faults that the trial injects.
    pub faults: String,
    /// The points awarded for passing all practice seeds. The same number is awarded for passing all held-out seeds.
    pub points: u32,
    /// The public seeds, in the syntax of `schism sweep --seeds`, or an empty string for none.
    pub practice: String,
    /// The number of held-out seeds.
    pub held_out: u64,
    /// The limits for each run.
    #[serde(default)]
    pub limits: Limits,
    /// Hints by failure reason, which override those of the step.
    #[serde(default, skip_serializing)]
    pub hints: BTreeMap<String, String>,
}

/// One of the two seed sets of a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SeedSet {
    /// The public seeds.
    Practice,
    /// The seeds derived from the salt.
    HeldOut,
}

impl Course {
    /// Parses and validates a course file.
    ///
    /// # Errors
    /// Returns an error if the course is invalid. The message includes the line number where available.
    pub(crate) fn parse(text: &str) -> Result<Course, String> {
        let text = &schism::scenario::normalize_line_endings(text);
        let course: Course = toml::from_str(text).map_err(|error| format_toml_error(text, &error))?;
        if course.version != FORMAT_VERSION {
            return Err(format!(
                "unsupported format version {}; this build reads version {FORMAT_VERSION}",
                course.version
            ));
        }
        let names = course.steps.iter().map(|step| step.name.as_str());
        validate_names("step", names)?;
        validate_hints(&course.hints)?;
        for step in &course.steps {
            let in_step = |reason: String| format!("step `{}`: {reason}", step.name);
            validate_hints(&step.hints).map_err(in_step)?;
            validate_names("trial", step.trials.iter().map(|trial| trial.name.as_str())).map_err(in_step)?;
            for trial in &step.trials {
                trial
                    .practice_seeds()
                    .and_then(|_| validate_hints(&trial.hints))
                    .map_err(|reason| in_step(format!("trial `{}`: {reason}", trial.name)))?;
                if trial.points > MAX_POINTS {
                    return Err(in_step(format!(
                        "trial `{}`: at most {MAX_POINTS} points can be awarded",
                        trial.name
                    )));
                }
                if trial.held_out > MAX_SEEDS {
                    return Err(in_step(format!(
                        "trial `{}`: at most {MAX_SEEDS} seeds can be held out",
                        trial.name
                    )));
                }
            }
        }
        Ok(course)
    }

    /// Returns the most specific hint for a failure in `trial` of `step`.
    pub(crate) fn hint<'a>(&'a self, step: &'a CourseStep, trial: &'a Trial, failure: &Diagnosis) -> Option<&'a str> {
        let by_cause = self
            .cause_hints
            .iter()
            .find(|(phrase, _)| failure.message.contains(*phrase));
        let by_reason = [&trial.hints, &step.hints, &self.hints].map(|hints| hints.get(failure.reason.name()));
        by_cause
            .map(|(_, hint)| hint)
            .or(by_reason.into_iter().flatten().next())
            .map(String::as_str)
    }
}

impl Trial {
    /// Describes the faults and the limits, on one line.
    pub(crate) fn describe(&self) -> String {
        Vec::from_iter(
            [self.faults.trim().replace('\n', " ")]
                .into_iter()
                .chain(self.limits.describe()),
        )
        .join(" ")
    }

    /// Returns the practice seeds.
    ///
    /// # Errors
    /// Returns an error if the seed list is malformed or too long.
    pub(crate) fn practice_seeds(&self) -> Result<Vec<u64>, String> {
        if self.practice.is_empty() {
            return Ok(Vec::new());
        }
        let seeds: SeedRange = self
            .practice
            .parse()
            .map_err(|error| format!("practice = \"{}\": {error}", self.practice))?;
        if seeds.count() > MAX_SEEDS {
            return Err(format!(
                "practice = \"{}\": at most {MAX_SEEDS} seeds are allowed",
                self.practice
            ));
        }
        Ok(seeds.iter().collect())
    }

    /// Derives the held-out seeds from `salt`. They differ for each step and trial.
    pub(crate) fn held_out_seeds(&self, step: &CourseStep, salt: &str) -> Vec<u64> {
        let seed = |number: u64| {
            let mut hasher = Sha256::new();
            for part in [salt, &step.name, &self.name, &number.to_string()] {
                hasher.update((part.len() as u64).to_le_bytes());
                hasher.update(part);
            }
            let prefix: [u8; 8] = hasher.finalize()[..8]
                .try_into()
                .expect("a SHA-256 digest has 32 bytes");
            u64::from_le_bytes(prefix) >> (u64::BITS - SEED_BITS)
        };
        (0..self.held_out).map(seed).collect()
    }
}

/// Formats a TOML error on one line, with its line number if known.
pub(crate) fn format_toml_error(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start));
    let message = error.message();
    before.map_or_else(
        || message.to_owned(),
        |before| format!("line {}: {message}", before.matches('\n').count() + 1),
    )
}

/// A step with its scenarios loaded.
pub(crate) struct LoadedStep<'a> {
    /// The step definition.
    pub step: &'a CourseStep,
    /// Each trial with its scenario.
    pub trials: Vec<(&'a Trial, Scenario)>,
}

/// Checks that there is at least one name, and that the names are unique and safe to use in tables and file names.
fn validate_names<'a>(kind: &str, names: impl Iterator<Item = &'a str>) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    for name in names {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Err(format!(
                "invalid {kind} name `{name}`: use only lowercase letters, digits and hyphens"
            ));
        }
        if !seen.insert(name) {
            return Err(format!("duplicate {kind} `{name}`"));
        }
    }
    if seen.is_empty() {
        Err(format!("expected at least one {kind}"))
    } else {
        Ok(())
    }
}

/// Checks that every hint is keyed by a known failure reason.
fn validate_hints(hints: &BTreeMap<String, String>) -> Result<(), String> {
    let known: Vec<&str> = CheckName::VARIANTS
        .iter()
        .chain(FailureReason::NON_CHECK_NAMES)
        .copied()
        .collect();
    match hints.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => Err(format!(
            "unknown failure reason `{name}` in [hints]; expected one of {}",
            known.join(", ")
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINIMAL_COURSE: &str = r#"
version = 1
title = "A course"

[[steps]]
name = "one"
title = "One"
build = "Build it."
hints = { linearizability = "think" }

[[steps.trials]]
name = "calm"
scenario = "calm.toml"
faults = "Nothing."
points = 2
practice = "0..3"
held_out = 4
"#;

    #[test]
    fn held_out_seeds_depend_on_salt_step_and_trial() {
        let course = Course::parse(MINIMAL_COURSE).unwrap();
        let step = &course.steps[0];
        let trial = &step.trials[0];
        assert_eq!(trial.practice_seeds(), Ok(vec![0, 1, 2]));
        let seeds = trial.held_out_seeds(step, "a salt");
        // A salt that is reused in a later semester must produce the same seeds.
        assert_eq!(seeds, trial.held_out_seeds(step, "a salt"));
        assert_eq!(seeds, PINNED_SEEDS);
        assert_ne!(seeds, trial.held_out_seeds(step, "another"));
        let other = CourseStep {
            name: "two".into(),
            ..step.clone()
        };
        assert_ne!(seeds, trial.held_out_seeds(&other, "a salt"));
    }

    const PINNED_SEEDS: [u64; 4] = [604_422_968_975, 559_126_177_593, 106_709_663_253, 459_687_200_849];

    #[test]
    fn invalid_courses_are_rejected_with_a_reason() {
        let error_with = |from: &str, to: &str| {
            assert!(MINIMAL_COURSE.contains(from));
            Course::parse(&MINIMAL_COURSE.replace(from, to)).unwrap_err()
        };
        assert!(error_with("version = 1", "version = 2").contains("unsupported format version 2"));
        assert!(error_with("points = 2", "points = -2").contains("`-2`"));
        assert!(error_with("0..3", "x..3").contains("step `one`: trial `calm`: practice"));
        assert!(error_with("held_out = 4", "held_out = 99999").contains("at most 10000"));
        assert!(error_with("linearizability", "linearisability").contains("expected one of linearizability"));
        assert!(error_with("name = \"calm\"", "name = \"Calm\"").contains("lowercase"));
        assert!(error_with("title = \"One\"", "titel = \"One\"").contains("unknown field"));
        assert!(
            Course::parse("version = 1\ntitle = \"x\"\nsteps = []")
                .unwrap_err()
                .contains("at least one step")
        );
    }
}
