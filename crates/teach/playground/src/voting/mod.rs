//! Votes on the questions of slides.
//!
//! A question is open while the teacher shows it, until its answer has been shown to the class for the first time.
//!
//! * [`teacher_api`]: the projected slides and the table of votes, served only to the local machine.

pub(crate) mod teacher_api;

use crate::class::roster::{Roster, StudentId};
use schism_checks::history::text_escaping::escape_spreadsheet_cell;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The position of a slide, starting at 1.
pub(crate) type SlideNumber = u32;
pub(crate) type Questions = BTreeMap<SlideNumber, AskedQuestion>;

/// A question in the words of the projector.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AskedQuestion {
    prompt: String,
    choices: Vec<String>,
    /// The index of the correct choice.
    answer: usize,
}

/// The part of a slide that the projector shows.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
enum Stage {
    Question,
    /// Voting has closed, and the answer is still hidden.
    Distribution,
    /// The slide plays. That reveals the answer, but the phones must not anticipate it.
    Playing,
    Result,
}

/// A position in the slides.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "VotingStep"))]
pub(crate) struct Step {
    slide: SlideNumber,
    stage: Stage,
}

/// A student's choice, which replaces any earlier one on that slide.
#[derive(Serialize, Deserialize)]
pub(crate) struct Vote {
    pub student: StudentId,
    pub slide: SlideNumber,
    pub choice: usize,
}

/// The current question as one phone shows it. This is all that phones learn about the slides.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct BallotView<'a> {
    slide: SlideNumber,
    prompt: &'a str,
    choices: &'a [String],
    is_open: bool,
    choice: Option<usize>,
    answer: Option<usize>,
}

/// The votes on one question, for the projector.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct Tally {
    /// The number of votes for each choice.
    counts: Vec<usize>,
    is_revealed: bool,
}

/// The questions, the teacher's position and the votes.
#[derive(Default)]
pub(crate) struct Voting {
    /// Empty until the teacher first opens the slides.
    questions: Questions,
    step: Option<Step>,
    /// The last step that was not part of a rehearsal. A reloaded page continues there.
    last_class_step: Option<Step>,
    /// The slides whose result the class has seen.
    revealed: BTreeSet<SlideNumber>,
    choices: BTreeMap<(SlideNumber, StudentId), usize>,
}

impl Voting {
    /// Returns whether the votes so far keep their meaning under `questions`.
    pub(crate) fn can_use(&self, questions: &Questions) -> bool {
        self.choices.is_empty() || self.questions == *questions
    }

    pub(crate) fn set_questions(&mut self, questions: Questions) {
        self.questions = questions;
    }

    /// Moves to `step`. While nobody has joined, the teacher is rehearsing, which reveals nothing.
    pub(crate) fn show(&mut self, step: Option<Step>, roster: &Roster) {
        self.step = step;
        if roster.count() == 0 {
            return;
        }

        self.last_class_step = step;
        if let Some(step) = step
            && matches!(step.stage, Stage::Playing | Stage::Result)
        {
            self.revealed.insert(step.slide);
        }
    }

    pub(crate) fn is_open(&self, slide: SlideNumber) -> bool {
        let Some(step) = self.step else { return false };
        step.slide == slide && step.stage == Stage::Question && !self.revealed.contains(&slide)
    }

    /// Returns whether the slides have been opened, and the last or the current answer has not been shown.
    pub(crate) fn has_questions_ahead(&self) -> bool {
        let is_unanswered = |slide| self.questions.contains_key(&slide) && !self.revealed.contains(&slide);

        let last_slide = self.questions.keys().next_back().copied();
        let current_slide = self.step.map(|step| step.slide);
        last_slide.is_some_and(is_unanswered) || current_slide.is_some_and(is_unanswered)
    }

    pub(crate) fn has_choice(&self, vote: &Vote) -> bool {
        let question = self.questions.get(&vote.slide);
        question.is_some_and(|question| vote.choice < question.choices.len())
    }

    /// Counts a vote for which [`Voting::has_choice`] holds.
    pub(crate) fn count(&mut self, vote: &Vote) {
        self.choices.insert((vote.slide, vote.student), vote.choice);
        self.last_class_step = self.step;
    }

    /// Returns the question of the current slide, if it has one.
    pub(crate) fn ballot(&self, student: StudentId) -> Option<BallotView<'_>> {
        let Step { slide, stage } = self.step?;
        let question = self.questions.get(&slide)?;
        let shows_answer = stage == Stage::Result && self.revealed.contains(&slide);

        Some(BallotView {
            slide,
            prompt: &question.prompt,
            choices: &question.choices,
            is_open: self.is_open(slide),
            choice: self.choices.get(&(slide, student)).copied(),
            answer: shows_answer.then_some(question.answer),
        })
    }

    fn tallies(&self) -> BTreeMap<SlideNumber, Tally> {
        let mut tallies = BTreeMap::new();
        for (slide, question) in &self.questions {
            let tally = Tally {
                counts: vec![0; question.choices.len()],
                is_revealed: self.revealed.contains(slide),
            };
            tallies.insert(*slide, tally);
        }

        for ((slide, _), choice) in &self.choices {
            let tally = tallies.get_mut(slide).expect("every vote has a question");
            tally.counts[*choice] += 1;
        }
        tallies
    }

    /// Writes one row for each vote.
    fn write_csv(&self, roster: &Roster, output: &mut Vec<u8>) -> csv::Result<()> {
        let mut writer = csv::Writer::from_writer(output);
        writer.write_record(["name", "slide", "question", "choice", "correct"])?;

        for (&(slide, student), &choice) in &self.choices {
            let question = &self.questions[&slide];
            let is_correct = choice == question.answer;
            writer.write_record([
                escape_spreadsheet_cell(roster.name(student)),
                slide.to_string(),
                escape_spreadsheet_cell(&question.prompt),
                escape_spreadsheet_cell(&question.choices[choice]),
                is_correct.to_string(),
            ])?;
        }
        Ok(writer.flush()?)
    }
}
