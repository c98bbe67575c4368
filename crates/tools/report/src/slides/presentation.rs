//! Slides that have been checked against their runs.

use crate::slides::cursor::Cursor;
use crate::slides::error::{SlideError, find_name};
use crate::slides::picture::Picture;
use crate::slides::shown_run::ShownRun;
use crate::slides::slide::{Question, Slide};
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use std::ops::RangeInclusive;
use std::time::Duration;

// What fits in the frame of `pages/slides/frame.mjs`, at a size that the back of a room can read.
const RUNS_PER_SLIDE: RangeInclusive<usize> = 1..=2;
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
        let runs = self.find_runs(slide)?;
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

        let heading = start.fill(heading_of(slide)?)?;
        check_count("characters in the heading", heading.chars().count(), HEADING_CHARS)?;

        let text = stop.fill(&slide.text)?;
        check_count("words in `text`", text.split_whitespace().count(), NARRATION_WORDS)?;
        check_count("characters in `text`", text.chars().count(), NARRATION_CHARS)?;

        let question = match &slide.question {
            Some(question) => Some(check_question(question, &start, &stop)?),
            None => None,
        };

        let columns = slide.notes_table.first().map_or(0, Vec::len);
        for row in &slide.notes_table {
            check_count("cells in a row of `notes_table`", row.len(), columns..=columns)?;
        }

        self.slides.push(CheckedSlide {
            heading,
            question,
            runs,
            picture: slide.picture.clone(),
            from: start.time(),
            until: stop.time(),
            text,
            notes: stop.fill(&slide.notes)?,
            notes_table: slide.notes_table.clone(),
        });
        Ok(())
    }

    fn find_runs(&self, slide: &Slide) -> Result<Vec<usize>, SlideError> {
        let is_title_slide = slide.show.is_empty() && slide.question.is_none();
        if !is_title_slide {
            check_count("runs in `show`", slide.show.len(), RUNS_PER_SLIDE)?;
        }

        let find = |name: &String| find_name("run", name, self.runs.iter().map(|run| &run.name));
        slide.show.iter().map(find).collect()
    }

    /// Returns the time at which the last slide with any of `runs` stopped.
    pub(crate) fn last_shown_time(&self, runs: &[usize]) -> ScenarioTime {
        let shares_a_run = |slide: &&CheckedSlide| slide.runs.iter().any(|run| runs.contains(run));
        let previous = self.slides.iter().rfind(shares_a_run);
        previous.map_or(ScenarioTime::ZERO, |slide| slide.until)
    }
}

fn heading_of(slide: &Slide) -> Result<&str, SlideError> {
    match (&slide.title, &slide.question) {
        (Some(title), None) => Ok(title),
        (None, Some(question)) => Ok(&question.prompt),
        _ => Err(SlideError::new(
            "it needs exactly one heading",
            "set either `title` or `question`",
        )),
    }
}

fn check_question(question: &Question, start: &Cursor, stop: &Cursor) -> Result<CheckedQuestion, SlideError> {
    check_count("choices", question.choices.len(), CHOICES)?;
    let max_chars = MAX_CHARS_OF_CHOICES / question.choices.len();

    let mut choices = Vec::new();
    for template in &question.choices {
        let choice = start.fill(template)?;
        check_count("characters in a choice", choice.chars().count(), 1..=max_chars)?;
        if choices.contains(&choice) {
            return Err(SlideError::new(
                format!("two choices are `{choice}`"),
                "change one of them",
            ));
        }
        choices.push(choice);
    }

    let answer = find_name("answer", &stop.fill(&question.answer)?, &choices)?;
    Ok(CheckedQuestion { choices, answer })
}

fn check_count(items: &str, count: usize, allowed: RangeInclusive<usize>) -> Result<(), SlideError> {
    if allowed.contains(&count) {
        return Ok(());
    }
    let help = format!("allowed: {} to {}", allowed.start(), allowed.end());
    Err(SlideError::new(format!("the number of {items} is {count}"), help))
}
