//! The reasons why slides cannot be presented.

use schism_run::RunError;
use schism_scenario::ScenarioError;
use schism_scenario::name_suggestions::allowed_names_help;
use std::ops::RangeInclusive;

/// An error in one slide: it is malformed, or its runs contradict it.
#[derive(Debug, thiserror::Error)]
#[error("{problem}; {help}")]
pub struct SlideError {
    /// What is wrong.
    pub problem: String,
    /// How to correct it.
    pub help: String,
    /// Whether other runs could satisfy the slide.
    pub kind: SlideErrorKind,
}

/// The cause of a [`SlideError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlideErrorKind {
    /// The slide is invalid as it is written.
    Malformed,
    /// Its event does not occur, or one of its conditions does not hold.
    Contradicted,
}

impl SlideError {
    /// Creates the error of a malformed slide.
    pub fn new(problem: impl Into<String>, help: impl Into<String>) -> SlideError {
        SlideError {
            problem: problem.into(),
            help: help.into(),
            kind: SlideErrorKind::Malformed,
        }
    }

    /// Creates the error of a slide that its runs contradict.
    pub fn contradiction(problem: String) -> SlideError {
        SlideError {
            problem,
            help: "change the slide, or undo the change of the seed, the scenario or the store".into(),
            kind: SlideErrorKind::Contradicted,
        }
    }
}

/// The reason why the slides of a file cannot be presented.
#[derive(Debug, thiserror::Error)]
pub enum DeckError {
    /// The file is invalid, or a run contradicts one of its slides.
    #[error("{}", .0.to_plain_text())]
    File(#[from] ScenarioError),
    /// A simulation could not be run.
    #[error(transparent)]
    Run(#[from] RunError),
}

/// Returns the position of `name` in `names`.
///
/// # Errors
/// Returns an error, which calls `name` a `kind` such as a node, if it is missing.
pub fn find_name(kind: &str, name: &str, names: impl IntoIterator<Item: AsRef<str>>) -> Result<usize, SlideError> {
    let names: Vec<_> = names.into_iter().collect();
    let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();

    let position = names.iter().position(|known| *known == name);
    position.ok_or_else(|| SlideError::new(format!("unknown {kind} `{name}`"), allowed_names_help(name, names)))
}

pub(crate) fn check_count(items: &str, count: usize, allowed: RangeInclusive<usize>) -> Result<(), SlideError> {
    if allowed.contains(&count) {
        return Ok(());
    }
    let help = format!("allowed: {} to {}", allowed.start(), allowed.end());
    Err(SlideError::new(format!("the number of {items} is {count}"), help))
}
