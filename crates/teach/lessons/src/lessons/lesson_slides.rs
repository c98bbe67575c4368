//! Presents the slides of a lesson on its own runs.
//!
//! A student may change any parameter, so a slide that does not apply is left out, where a deck would be rejected.

use super::lesson_file::LessonFile;
use super::lesson_text::SkipReason;
use super::slide_text::{LessonSlide, SlideQuestion};
use schism_report::slides::{DeckError, Presentation, Question, ShownRun, SlideError, SlideErrorKind};
use schism_scenario::{ScenarioError, TomlDocument};
use serde::Serialize;
use toml::Spanned;

/// The slides that agree with a lesson's runs.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LessonPresentation {
    /// The slides and their runs. A lesson without slides has neither.
    #[serde(flatten)]
    #[cfg_attr(test, ts(skip))]
    pub presentation: Presentation,
    /// A sentence about each slide that is left out.
    pub notices: Vec<String>,
}

impl LessonFile {
    /// Runs the variants that the slides show, and checks the slides against them.
    ///
    /// # Errors
    /// Returns an error if a slide is malformed, or if a simulation cannot be run.
    pub fn present(&self, seed: u64) -> Result<LessonPresentation, DeckError> {
        self.present_slides(&self.lesson.slides, seed)
    }

    /// Like [`LessonFile::present`], for a student who has not answered: slides and runs end before the first question.
    pub(crate) fn present_introduction(&self, seed: u64) -> Result<LessonPresentation, DeckError> {
        let mut introduction = self.present_slides(self.lesson.introductory_slides(), seed)?;
        introduction.presentation.hide_later_events();
        Ok(introduction)
    }

    fn present_slides(&self, slides: &[LessonSlide], seed: u64) -> Result<LessonPresentation, DeckError> {
        let mut presentation = Presentation::new(self.title.clone(), self.run_shown_variants(slides, seed)?);
        let mut notices = Vec::new();

        for (index, slide) in slides.iter().enumerate() {
            let reason = match self.skip_reason(slide) {
                Some(reason) => format!("with these parameters, {reason}"),
                None => match self.push_slide(slide, &mut presentation) {
                    Ok(()) => continue,
                    Err(error) if error.kind == SlideErrorKind::Contradicted => error.problem,
                    Err(error) => return Err(self.locate(index, error).into()),
                },
            };
            notices.push(format!("The file's slide {} is left out: {reason}.", index + 1));
        }
        Ok(LessonPresentation { presentation, notices })
    }

    fn run_shown_variants(&self, slides: &[LessonSlide], seed: u64) -> Result<Vec<ShownRun>, DeckError> {
        let mut runs = Vec::new();
        for (name, title) in &self.lesson.runs {
            let Some(first_slide) = slides.iter().position(|slide| slide.show.contains(name)) else {
                continue;
            };

            let variant = self.model.variant(name).expect("parsing has checked the names");
            let Some(run) = self.model.run_for_slides(&self.model.setup(variant, seed))? else {
                let error = SlideError::new("slides cannot draw the runs of this model", "remove the slides");
                return Err(self.locate(first_slide, error).into());
            };
            runs.push(ShownRun {
                name: name.clone(),
                title: title.clone(),
                run,
            });
        }
        Ok(runs)
    }

    /// Returns why the parameters rule out `slide`, if they do.
    fn skip_reason(&self, slide: &LessonSlide) -> Option<SkipReason> {
        if let Some(SlideQuestion::Number(number)) = &slide.question
            && let Some(reason) = self.lesson.skipped.get(number)
        {
            return Some(*reason);
        }
        slide.text.is_empty().then_some(SkipReason::FalsePremise)
    }

    fn push_slide(&self, slide: &LessonSlide, presentation: &mut Presentation) -> Result<(), SlideError> {
        let question = match &slide.question {
            Some(SlideQuestion::Number(number)) => Some(self.slide_question(*number)?),
            Some(SlideQuestion::Own(question)) => Some(question.clone()),
            None => None,
        };
        presentation.push(&slide.clone().with_question(question))
    }

    /// Returns one of the lesson's questions in the form of a slide's.
    fn slide_question(&self, number: usize) -> Result<Question, SlideError> {
        let not_found = || {
            let help = "count `[[lesson.questions]]` from 1, or give the slide a question of its own";
            SlideError::new(format!("the lesson has no multiple-choice question {number}"), help)
        };
        let mut questions = self.lesson.questions.iter();
        let question = questions
            .find(|question| question.number == number)
            .ok_or_else(not_found)?;
        let correct = question
            .choices
            .iter()
            .find(|choice| choice.correct)
            .ok_or_else(not_found)?;

        Ok(Question {
            prompt: question.prompt.clone(),
            choices: question.choices.iter().map(|choice| choice.text.clone()).collect(),
            answer: correct.text.clone(),
        })
    }

    /// Makes `error` point to the slide at `index` in the file.
    fn locate(&self, index: usize, error: SlideError) -> ScenarioError {
        let document = TomlDocument::new(&self.file_name, &self.source);
        let root = document.parse().expect("the file has been parsed before").into_inner();

        let slides = root["lesson"].get_ref().get("slides");
        let slide = slides.and_then(|slides| slides.get_ref().get(index));
        let problem = format!("slide {}: {}", index + 1, error.problem);
        document.error(slide.map_or(0..0, Spanned::span), problem, error.help)
    }
}
