//! Choices that can be run: what a choice stands for, and what a run must show for it to be the cure.
//!
//! A lesson that marks a choice wrong makes a claim about the world, as a prediction does. So a choice that is a variant
//! or a parameter says which, its question says which results are required, and a test runs every one: the right choice
//! meets all requirements, each wrong one fails at least one. Of a story with other parameters the runs themselves mark the
//! choices.

use super::claim::{Measurement, claims, is_claimed, quantity, yes_or_no};
use super::compare::run_setup;
use super::model::{Complaint, Model};
use super::question::{Choice, Play, Question, Trial};
use schism::run::RunError;
use schism::scenario::suggest::allowed;
use serde::Serialize;
use std::sync::Arc;

/// The result of a trial.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Tried {
    /// What was measured.
    pub claim: String,
    /// Its value, in the claim's unit; `None`: nothing was measured.
    pub measured: Option<f64>,
    /// Whether it meets the requirement.
    pub met: bool,
}

impl Tried {
    /// What was found, and whether it is enough, in words; `unit` is that of the claim.
    pub(crate) fn said(&self, unit: &str) -> String {
        let found = match (self.measured, yes_or_no(&self.claim)) {
            (None, _) => format!("{}: nothing was measured", self.claim),
            (Some(value), None) => format!("{}: {}", self.claim, quantity(value, unit).trim_end()),
            (Some(0.0), Some(what)) => format!("no {what}"),
            (Some(_), Some(what)) => what.to_owned(),
        };
        let first = found.chars().next().map_or(String::new(), |first| first.to_uppercase().to_string());
        let enough = if self.met { "Good." } else { "Not good enough." };
        format!("{first}{}. {enough}", found.chars().skip(1).collect::<String>())
    }
}

/// Checks that each choice of a question can be run, or says why it cannot.
///
/// # Errors
/// If one does neither.
pub(crate) fn check(model: &dyn Model, question: &Question) -> Result<(), Complaint> {
    if question.trials.is_empty() {
        return match question.choices.iter().any(|choice| choice.plays.is_some()) {
            true => Err(Complaint::new("a choice `plays`, and nothing is asked of its run", "give `trials`")),
            false => Ok(()),
        };
    }
    let predictions = model.predict();
    for trial in &question.trials {
        if !is_claimed(&predictions, &trial.claim) {
            let help = allowed(&trial.claim, claims(&predictions));
            return Err(Complaint::new(format!("nothing measures `{}`", trial.claim), help));
        }
        if trial.at_least.is_none() && trial.at_most.is_none() {
            return Err(Complaint::new(
                format!("anything meets the trial of `{}`", trial.claim),
                "give `at_least`, `at_most`",
            ));
        }
    }
    for choice in &question.choices {
        match (&choice.plays, &choice.unplayed) {
            (Some(play), None) => {
                if model.variant(&play.variant).is_none() {
                    let help = allowed(&play.variant, model.variant_names());
                    return Err(Complaint::new(format!("there is no variant `{}`", play.variant), help));
                }
                question.trials.iter().try_for_each(|trial| played(model, play, trial).map(drop))?;
            }
            (None, Some(_)) if !choice.right => {}
            _ => {
                let help = "give `plays`, or, if it is wrong and cannot be run, `unplayed` with the reason";
                return Err(Complaint::new(format!("`{}` is not run", choice.text), help));
            }
        }
    }
    Ok(())
}

/// What a choice and the circumstances change about the parameters; the choice takes precedence.
fn changes(play: &Play, trial: &Trial) -> toml::Table {
    trial.parameters.clone().into_iter().chain(play.parameters.clone()).collect()
}

/// The story with what a choice and the circumstances change.
fn played(model: &dyn Model, play: &Play, trial: &Trial) -> Result<Arc<dyn Model>, Complaint> {
    model.with(&changes(play, trial))
}

/// Runs a choice under the trials of its question, up to the first that it fails; `None` if it cannot be run. Trials of
/// one run share it.
///
/// # Errors
/// As [`schism::run::run`].
///
/// # Panics
/// If code of the story panics.
pub fn play(
    model: &dyn Model,
    question: &Question,
    choice: &Choice,
    seed: u64,
) -> Result<Option<Vec<Tried>>, RunError> {
    let Some(play) = &choice.plays else { return Ok(None) };
    let variant = model.variant(&play.variant).expect("a choice is checked when its file is read");
    let mut ran: Vec<(toml::Table, Vec<Measurement>)> = Vec::new();
    let mut tried = Vec::new();
    for trial in &question.trials {
        let changes = changes(play, trial);
        let known = ran.iter().position(|(known, _)| *known == changes);
        let at = known.unwrap_or(ran.len());
        if known.is_none() {
            let model = played(model, play, trial).expect("a choice is checked when its file is read");
            let run = run_setup(&*model, model.setup(variant, seed))?;
            ran.push((changes, run.observed.measured));
        }
        let measured = ran[at].1.iter().find(|found| found.claim == trial.claim).map(|found| found.value);
        let met = measured.is_some_and(|measured| trial.is_met(measured));
        tried.push(Tried { claim: trial.claim.clone(), measured, met });
        if !met {
            break;
        }
    }
    Ok(Some(tried))
}

/// Marks each choice of a question as its run shows, and says what that measured where nothing else is said. Several may be
/// right; returns whether one is, and another one not.
///
/// # Errors
/// As [`play`].
///
/// # Panics
/// As [`play`].
pub fn mark(model: &dyn Model, question: &mut Question, seed: u64) -> Result<bool, RunError> {
    let asked = &*question;
    let all: Vec<_> = std::thread::scope(|scope| {
        let start = |choice| scope.spawn(move || play(model, asked, choice, seed));
        let started: Vec<_> = asked.choices.iter().map(start).collect();
        started
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });
    let predictions = model.predict();
    let unit = |claim: &str| predictions.iter().find(|known| known.claim == claim).map_or("", |known| known.unit);
    for (choice, tried) in question.choices.iter_mut().zip(all) {
        let Some(tried) = tried? else { continue };
        choice.right = tried.iter().all(|tried| tried.met);
        if choice.because.is_empty() {
            choice.because = tried.iter().map(|tried| tried.said(unit(&tried.claim))).collect::<Vec<_>>().join(" ");
        }
    }
    let mut played = question.choices.iter().filter(|choice| choice.plays.is_some());
    Ok(played.clone().any(|choice| choice.right) && !played.all(|choice| choice.right))
}

#[cfg(test)]
mod tests {
    use super::super::file::StoryFile;
    use super::super::list::listed;

    #[test]
    fn a_choice_that_cannot_be_run_says_so() {
        let text = listed("retry-storm").unwrap().text;
        for (from, to, part) in [
            ("plays = { variant = \"budget\" }", "", "is not run"),
            ("plays = { variant = \"budget\" }", "unplayed = \"it is obvious\"", "is not run"),
            ("plays = { variant = \"budget\" }", "plays = { variant = \"bugdet\" }", "did you mean `budget`?"),
            ("retries = 5", "retries = 500", "`retries` is 500"),
            ("retries = 5", "retrys = 5", "unknown field `retrys`"),
            ("at_least = 95.0\n", "", "anything meets the trial"),
        ] {
            assert!(text.contains(from), "`{from}` is in the story");
            let said = StoryFile::parse("own.toml", &text.replacen(from, to, 1)).unwrap_err().plain();
            assert!(said.starts_with("own.toml:") && said.contains(part), "{part} in:\n{said}");
        }
    }
}
