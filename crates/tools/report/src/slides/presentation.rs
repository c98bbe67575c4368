//! Slides that have been checked against their runs.

use crate::slides::cursor::Cursor;
use crate::slides::error::{SlideError, check_count, find_name};
use crate::slides::picture::Picture;
use crate::slides::shown_run::ShownRun;
use crate::slides::slide::{Question, Slide};
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use std::ops::RangeInclusive;
use std::time::Duration;

// What fits in the frame of `pages/slides/frame.mjs`, at a size that the back of a room can read.
const CHOICES: RangeInclusive<usize> = 2..=4;
const NARRATION_WORDS: RangeInclusive<usize> = 1..=25;
const NARRATION_CHARS: RangeInclusive<usize> = 1..=180;
const HEADING_CHARS: RangeInclusive<usize> = 1..=220;
/// The choices share this length equally.
const MAX_CHARS_OF_CHOICES: usize = 120;

/// A [`Slide`] with times in place of its events, and values in place of its facts.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct CheckedSlide {
    /// The title, or the text of the question.
    pub heading: String,
    /// The choices and the answer.
    pub question: Option<CheckedQuestion>,
    /// The runs that are shown, as indexes into [`Presentation::runs`].
    pub runs: Vec<usize>,
    /// What is drawn of them.
    pub picture: Picture,
    /// The time at which the slide starts.
    #[serde(rename = "from_ns")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub from: ScenarioTime,
    /// The time at which the slide stops.
    #[serde(rename = "until_ns")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub until: ScenarioTime,
    /// The narration.
    pub text: String,
    /// The notes for the teacher.
    pub notes: String,
    /// The rows of a table that follows the notes. The first has the headings.
    pub notes_table: Vec<Vec<String>>,
}

/// The choices of a question, and its answer.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct CheckedQuestion {
    /// The text of each choice.
    pub choices: Vec<String>,
    /// The index of the correct choice.
    pub answer: usize,
}

/// Runs, and slides that agree with them. `pages/slides/types.d.ts` describes the serialized form.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Presentation {
    /// The title of the page.
    pub title: String,
    /// The runs.
    pub runs: Vec<ShownRun>,
    /// The slides, in order.
    pub slides: Vec<CheckedSlide>,
}

impl Presentation {
    /// Creates a presentation of `runs` without slides.
    pub fn new(title: String, runs: Vec<ShownRun>) -> Presentation {
        Presentation {
            title,
            runs,
            slides: Vec::new(),
        }
    }

    /// Checks `slide` against its runs, and appends it.
    ///
    /// # Errors
    /// Returns an error if the slide is malformed or does not fit in a frame, if its event does not occur, or if the
    /// runs contradict its conditions.
    pub fn push(&mut self, slide: &Slide) -> Result<(), SlideError> {
        let runs = slide.find_runs(self.runs.iter().map(|run| run.name.as_str()))?;
        slide.picture.check(runs.iter().map(|index| &self.runs[*index]))?;

        let mut start = Cursor::new(runs.iter().map(|index| &self.runs[*index]));
        match &slide.from {
            Some(conditions) => start.advance_until(conditions)?,
            None => start.advance_to(self.last_shown_time(&runs)),
        }

        let mut stop = start.clone();
        stop.advance_until(&slide.until)?;
        stop.advance_to(stop.time() + Duration::from_millis(slide.then_ms.into()));
        stop.check(&slide.expect)?;

        let question = match &slide.question {
            Some(question) => Some(CheckedQuestion::new(&fill_question(question, &start, &stop)?)?),
            None => None,
        };

        let checked = CheckedSlide {
            heading: start.fill(slide.heading()?)?,
            question,
            runs,
            picture: slide.picture.clone(),
            from: start.time(),
            until: stop.time(),
            text: stop.fill(&slide.text)?,
            notes: stop.fill(&slide.notes)?,
            notes_table: slide.notes_table.clone(),
        };
        checked.check_lengths()?;

        self.slides.push(checked);
        Ok(())
    }

    /// Returns the time at which the last slide with any of `runs` stopped.
    pub(crate) fn last_shown_time(&self, runs: &[usize]) -> ScenarioTime {
        let shares_a_run = |slide: &&CheckedSlide| slide.runs.iter().any(|run| runs.contains(run));
        let previous = self.slides.iter().rfind(shares_a_run);
        previous.map_or(ScenarioTime::ZERO, |slide| slide.until)
    }
}

fn fill_question(question: &Question, start: &Cursor, stop: &Cursor) -> Result<Question, SlideError> {
    let choices = question.choices.iter().map(|choice| start.fill(choice));
    Ok(Question {
        prompt: start.fill(&question.prompt)?,
        choices: choices.collect::<Result<_, _>>()?,
        answer: stop.fill(&question.answer)?,
    })
}

impl CheckedSlide {
    /// Checks that the texts fit in a frame.
    ///
    /// # Errors
    /// Returns an error if one is empty or too long, or if the rows of the table differ in length.
    pub fn check_lengths(&self) -> Result<(), SlideError> {
        check_count("characters in the heading", self.heading.chars().count(), HEADING_CHARS)?;
        check_count("words in `text`", self.text.split_whitespace().count(), NARRATION_WORDS)?;
        check_count("characters in `text`", self.text.chars().count(), NARRATION_CHARS)?;

        let columns = self.notes_table.first().map_or(0, Vec::len);
        for row in &self.notes_table {
            check_count("cells in a row of `notes_table`", row.len(), columns..=columns)?;
        }
        Ok(())
    }
}

impl CheckedQuestion {
    /// Checks a question whose placeholders have been filled in.
    ///
    /// # Errors
    /// Returns an error if the choices do not fit in a frame, if two are equal, or if none is the answer.
    pub fn new(Question { choices, answer, .. }: &Question) -> Result<CheckedQuestion, SlideError> {
        check_count("choices", choices.len(), CHOICES)?;
        let max_chars = MAX_CHARS_OF_CHOICES / choices.len();

        for (index, choice) in choices.iter().enumerate() {
            check_count("characters in a choice", choice.chars().count(), 1..=max_chars)?;
            if choices[..index].contains(choice) {
                let problem = format!("two choices are `{choice}`");
                return Err(SlideError::new(problem, "change one of them"));
            }
        }

        Ok(CheckedQuestion {
            choices: choices.clone(),
            answer: find_name("answer", answer, choices)?,
        })
    }
}
