//! A course in which students build a replicated store in steps. Each step has trials that a program must pass, and
//! hints for failures (see `docs/guides/course.md`).
//!
//! A course consists of a TOML file and the scenarios that it references. A *trial* is a scenario with a set of seeds.
//! *Practice* seeds are public, while *held-out* seeds are derived from the instructor's secret salt.
//!
//! * [`trial_runner`]: runs the seeds of a trial.
//! * [`diagnosis`]: explains a run that did not pass.
//! * [`evidence`]: the events and states that show its failure.
//! * [`varied_settings`]: the settings that differ between seeds.
//! * [`limits`]: limits on messages and other counts.
//! * [`minimizer`]: minimizes a failing run.
//! * [`starter`]: the directory that students start from.
//! * [`built_in`]: the files of the default course.

pub(crate) mod built_in;
pub(crate) mod diagnosis;
pub(crate) mod evidence;
pub(crate) mod limits;
pub(crate) mod minimizer;
pub(crate) mod starter;
pub(crate) mod trial_runner;
pub(crate) mod varied_settings;

use diagnosis::{Diagnosis, FailureReason};
use limits::Limits;
use schism_checks::CheckName;
use schism_node_protocol::NodeService;
use schism_scenario::Scenario;
use schism_scenario::units::mention_unit_at;
use schism_trace::rng::seed_range::{SeedError, SeedRange};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use strum::VariantNames;
use varied_settings::VariedSettings;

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
    hints: Hints,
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
    hints: Hints,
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
    /// The settings that differ between seeds.
    #[serde(default)]
    pub vary: VariedSettings,
    /// The limits for each run.
    #[serde(default)]
    pub limits: Limits,
    /// Hints by failure reason, which override those of the step.
    #[serde(default, skip_serializing)]
    hints: Hints,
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

/// The reason why a course file is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CourseError {
    #[error(transparent)]
    Toml(#[from] TomlError),
    #[error("unsupported format version {0}; this build reads version {FORMAT_VERSION}")]
    UnsupportedVersion(u32),
    #[error("step `{name}`: {error}")]
    InStep { name: String, error: Box<CourseError> },
    #[error("trial `{name}`: {error}")]
    InTrial { name: String, error: Box<CourseError> },
    #[error("invalid {kind} name `{name}`: use only lowercase letters, digits and hyphens")]
    InvalidName { kind: &'static str, name: String },
    #[error("duplicate {kind} `{name}`")]
    DuplicateName { kind: &'static str, name: String },
    #[error("expected at least one {kind}")]
    Empty { kind: &'static str },
    #[error("unknown failure reason `{name}` in [hints]; expected one of {}", .known.join(", "))]
    UnknownReason { name: String, known: Vec<&'static str> },
    #[error("practice = \"{practice}\": {error}")]
    InvalidPracticeSeeds { practice: String, error: SeedError },
    #[error("practice = \"{practice}\": at most {MAX_SEEDS} seeds are allowed")]
    TooManyPracticeSeeds { practice: String },
    #[error("at most {MAX_SEEDS} seeds can be held out")]
    TooManyHeldOutSeeds,
    #[error("at most {MAX_POINTS} points can be awarded")]
    TooManyPoints,
}

impl Course {
    /// Parses and validates a course file.
    ///
    /// # Errors
    /// Returns an error if the course is invalid. The message includes the line number where available.
    pub(crate) fn parse(text: &str) -> Result<Course, CourseError> {
        let text = &schism_scenario::normalize_line_endings(text);
        let course: Course = toml::from_str(text).map_err(|error| TomlError::new(text, &error))?;
        if course.version != FORMAT_VERSION {
            return Err(CourseError::UnsupportedVersion(course.version));
        }

        let names = course.steps.iter().map(|step| step.name.as_str());
        validate_names("step", names)?;
        for step in &course.steps {
            step.validate().map_err(|error| CourseError::InStep {
                name: step.name.clone(),
                error: Box::new(error),
            })?;
        }
        Ok(course)
    }

    /// Returns the scenario of every trial, relative to the course directory.
    pub(crate) fn scenario_paths(&self) -> impl Iterator<Item = &str> {
        let trials = self.steps.iter().flat_map(|step| &step.trials);
        trials.map(|trial| trial.scenario.as_str())
    }

    /// Returns the most specific hint for a failure in `trial` of `step`.
    pub(crate) fn hint<'a>(&'a self, step: &'a CourseStep, trial: &'a Trial, failure: &Diagnosis) -> Option<&'a str> {
        for (phrase, hint) in &self.cause_hints {
            if failure.message.contains(phrase) {
                return Some(hint);
            }
        }

        let reason = ReasonName(failure.reason.name().to_owned());
        [&trial.hints, &step.hints, &self.hints]
            .into_iter()
            .find_map(|hints| hints.get(&reason))
            .map(String::as_str)
    }
}

impl CourseStep {
    fn validate(&self) -> Result<(), CourseError> {
        validate_names("trial", self.trials.iter().map(|trial| trial.name.as_str()))?;
        for trial in &self.trials {
            trial.validate().map_err(|error| CourseError::InTrial {
                name: trial.name.clone(),
                error: Box::new(error),
            })?;
        }
        Ok(())
    }
}

impl Trial {
    fn validate(&self) -> Result<(), CourseError> {
        self.practice_seeds()?;

        if self.points > MAX_POINTS {
            return Err(CourseError::TooManyPoints);
        }
        if self.held_out > MAX_SEEDS {
            return Err(CourseError::TooManyHeldOutSeeds);
        }
        Ok(())
    }

    /// Describes the faults and the limits, on one line.
    pub(crate) fn describe(&self) -> String {
        let faults = self.faults.trim().replace('\n', " ");
        match self.limits.describe() {
            Some(limits) => format!("{faults} {limits}"),
            None => faults,
        }
    }

    /// Returns the practice seeds.
    ///
    /// # Errors
    /// Returns an error if the seed list is malformed or too long.
    pub(crate) fn practice_seeds(&self) -> Result<Vec<u64>, CourseError> {
        if self.practice.is_empty() {
            return Ok(Vec::new());
        }

        let practice = self.practice.clone();
        match practice.parse::<SeedRange>() {
            Ok(seeds) if seeds.count() <= MAX_SEEDS => Ok(seeds.iter().collect()),
            Ok(_) => Err(CourseError::TooManyPracticeSeeds { practice }),
            Err(error) => Err(CourseError::InvalidPracticeSeeds { practice, error }),
        }
    }

    /// Derives the held-out seeds from `salt`. They differ for each step and trial.
    fn held_out_seeds(&self, step: &CourseStep, salt: &str) -> Vec<u64> {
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

/// An error in a TOML file, which is displayed on one line.
#[derive(Debug, thiserror::Error)]
pub(crate) struct TomlError {
    line: Option<usize>,
    message: String,
}

impl TomlError {
    /// Locates `error` in the `text` that was parsed.
    pub(crate) fn new(text: &str, error: &toml::de::Error) -> TomlError {
        let before = error.span().and_then(|span| text.get(..span.start));
        TomlError {
            line: before.map(|before| before.matches('\n').count() + 1),
            message: mention_unit_at(error.message().to_owned(), text, error.span().unwrap_or(0..0)),
        }
    }
}

impl fmt::Display for TomlError {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        if let Some(line) = self.line {
            write!(formatter, "line {line}: ")?;
        }
        formatter.write_str(&self.message)
    }
}

/// A step with its scenarios loaded.
pub(crate) struct LoadedStep<'a> {
    /// The step definition.
    pub step: &'a CourseStep,
    /// The selected trials.
    pub trials: Vec<LoadedTrial<'a>>,
}

/// A trial with its scenario loaded.
pub(crate) struct LoadedTrial<'a> {
    pub trial: &'a Trial,
    pub scenario: Scenario,
}

impl LoadedTrial<'_> {
    /// Returns the held-out seeds. Those of an enumeration are consecutive, so that they cover its schedules in turn.
    pub(crate) fn held_out_seeds(&self, step: &CourseStep, salt: &str) -> Vec<u64> {
        let seeds = self.trial.held_out_seeds(step, salt);
        match seeds.first() {
            Some(&first) if self.scenario.enumerate.is_some() => (first..first + self.trial.held_out).collect(),
            _ => seeds,
        }
    }
}

/// Checks that there is at least one name, and that the names are unique and safe to use in tables and file names.
fn validate_names<'a>(kind: &'static str, names: impl Iterator<Item = &'a str>) -> Result<(), CourseError> {
    let mut seen = BTreeSet::new();
    for name in names {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || !name.chars().all(is_allowed) {
            return Err(CourseError::InvalidName {
                kind,
                name: name.into(),
            });
        }

        let is_new = seen.insert(name);
        if !is_new {
            return Err(CourseError::DuplicateName {
                kind,
                name: name.into(),
            });
        }
    }

    if seen.is_empty() {
        return Err(CourseError::Empty { kind });
    }
    Ok(())
}

/// Hints by failure reason.
type Hints = BTreeMap<ReasonName, String>;

/// The name of a known failure reason. It is checked while it is deserialized, so that an error has its line.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
struct ReasonName(String);

impl TryFrom<String> for ReasonName {
    type Error = CourseError;

    fn try_from(name: String) -> Result<ReasonName, CourseError> {
        let known = [CheckName::VARIANTS, FailureReason::NON_CHECK_NAMES].concat();
        if known.iter().all(|reason| *reason != name) {
            return Err(CourseError::UnknownReason { name, known });
        }
        Ok(ReasonName(name))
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
        assert_eq!(trial.practice_seeds().unwrap(), [0, 1, 2]);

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

    #[test]
    fn held_out_seeds_of_an_enumeration_are_consecutive() {
        let course = Course::parse(MINIMAL_COURSE).unwrap();
        let step = &course.steps[0];
        let text = built_in::read("examples/course/sims/partitions.toml".as_ref()).unwrap();
        let loaded = LoadedTrial {
            trial: &step.trials[0],
            scenario: Scenario::parse("partitions", &text).unwrap(),
        };

        assert_eq!(
            loaded.held_out_seeds(step, "a salt"),
            [0, 1, 2, 3].map(|offset| PINNED_SEEDS[0] + offset)
        );
    }

    const PINNED_SEEDS: [u64; 4] = [604_422_968_975, 559_126_177_593, 106_709_663_253, 459_687_200_849];

    #[test]
    fn invalid_courses_are_rejected_with_a_reason() {
        let error_with = |from: &str, to: &str| {
            assert!(MINIMAL_COURSE.contains(from));
            Course::parse(&MINIMAL_COURSE.replace(from, to))
                .unwrap_err()
                .to_string()
        };

        assert!(error_with("version = 1", "version = 2").contains("unsupported format version 2"));
        assert!(error_with("points = 2", "points = -2").contains("`-2`"));
        assert!(error_with("points = 2", "points = 2\nvary.snapshot_entries = [0]").contains("nonzero"));
        assert!(error_with("0..3", "x..3").contains("step `one`: trial `calm`: practice"));
        assert!(error_with("held_out = 4", "held_out = 99999").contains("at most 10000"));
        assert!(error_with("linearizability", "linearisability").contains("expected one of linearizability"));
        assert!(error_with("name = \"calm\"", "name = \"Calm\"").contains("lowercase"));
        assert!(error_with("title = \"One\"", "titel = \"One\"").contains("unknown field"));

        let error = Course::parse("version = 1\ntitle = \"x\"\nsteps = []").unwrap_err();
        assert!(error.to_string().contains("at least one step"));
    }
}
