//! Presents the slides of a lesson on its own runs.
//!
//! A student may change any parameter, so a slide that does not apply is left out, where a deck would be rejected.

use super::lesson_file::LessonFile;
use super::lesson_text::SkipReason;
use super::network_layout::NetworkLayout;
use super::network_run::NetworkRun;
use super::network_slides::{CheckedNetworkPicture, NetworkPresentation};
use super::slide_text::{LessonPicture, LessonSlide, SlideQuestion, fill_slide};
use super::variant_comparison::VariantComparison;
use schism_lesson_models::model_description::LessonVariant;
use schism_lesson_models::text_template::TextValues;
use schism_report::html::viewer_data::to_compressed_json;
use schism_report::slides::{
    CheckedSlide, DeckError, Presentation, Question, ShownRun, Slide, SlideError, SlideErrorKind, render_slides_page,
};
use schism_scenario::{ScenarioError, TomlDocument};
use serde::Serialize;
use toml::Spanned;

/// The slides that agree with a lesson's runs. The pages read it like a [`Presentation`].
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LessonPresentation {
    /// The title of the lesson.
    pub title: String,
    /// The runs that the slides show.
    pub runs: Vec<LessonRun>,
    /// The slides, in order.
    pub slides: Vec<CheckedLessonSlide>,
    /// A sentence about each slide that is left out.
    pub notices: Vec<String>,
}

/// A run that the slides of a lesson show.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(untagged)]
pub enum LessonRun {
    /// The run of a cluster.
    Cluster(#[cfg_attr(test, ts(as = "schism_typescript::Foreign<ShownRun>"))] Box<ShownRun>),
    /// A run with traced requests.
    Network {
        /// The name of the variant.
        name: String,
        /// The text above its picture.
        title: String,
        /// The [`NetworkRunData`](super::network_run::NetworkRunData), as compressed JSON.
        network: String,
    },
}

/// A slide that has been checked against its runs.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct CheckedLessonSlide {
    /// The texts, the runs and the period.
    #[serde(flatten)]
    #[cfg_attr(test, ts(skip))]
    pub slide: CheckedSlide,
    /// How traced requests are drawn, or `None` if the runs are those of a cluster.
    pub network: Option<CheckedNetworkPicture>,
}

impl LessonPresentation {
    /// Renders the page that plays the slides on a projector.
    pub fn to_html(&self) -> String {
        render_slides_page(&self.title, &to_compressed_json(self))
    }
}

/// The slides of a presentation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// Those before the first question, without their notes or any later event.
    Introduction,
    All,
}

impl LessonFile {
    /// Checks the slides against the runs of `comparison`, which must have every variant that they show.
    ///
    /// # Errors
    /// Returns an error if a slide is malformed, or if a simulation cannot be run.
    pub fn present(&self, comparison: &VariantComparison) -> Result<LessonPresentation, DeckError> {
        let values = self.values.after_runs(&comparison.runs);
        let mut slides = self.lesson.slides.clone();

        let introduction_length = self.lesson.introductory_slides().len();
        for (index, slide) in slides.iter_mut().enumerate().skip(introduction_length) {
            fill_slide(slide, &values).map_err(|error| {
                let error = SlideError::new(error.cause.problem, error.cause.help);
                self.locate(index, error)
            })?;
        }
        self.present_slides(&slides, comparison, &values, Extent::All)
    }

    /// Like [`LessonFile::present`], for a student who has not answered: slides and runs end before the first question.
    /// `comparison` needs only the [`LessonFile::introductory_variants`].
    pub(crate) fn present_introduction(&self, comparison: &VariantComparison) -> Result<LessonPresentation, DeckError> {
        let slides = self.lesson.introductory_slides();
        let mut introduction =
            self.present_slides(slides, comparison, &self.values.before_runs, Extent::Introduction)?;
        for CheckedLessonSlide { slide, .. } in &mut introduction.slides {
            slide.notes.clear();
            slide.notes_table.clear();
        }
        Ok(introduction)
    }

    /// Returns the variants that provide the evidence, or that the slides before the first question show.
    pub(crate) fn introductory_variants(&self) -> impl Iterator<Item = &'static LessonVariant> {
        let shown = self.lesson.introductory_slides().iter().flat_map(|slide| &slide.show);
        let names: Vec<&String> = shown.chain([&self.lesson.evidence]).collect();
        let variants = self.model.variants().iter();
        variants.filter(move |variant| names.iter().any(|name| *name == variant.name))
    }

    fn present_slides(
        &self,
        slides: &[LessonSlide],
        comparison: &VariantComparison,
        values: &TextValues,
        extent: Extent,
    ) -> Result<LessonPresentation, DeckError> {
        match &self.lesson.network {
            Some(layout) => self.present_network(slides, layout, comparison, values),
            None => self.present_cluster(slides, comparison.seed, extent),
        }
    }

    fn present_network(
        &self,
        slides: &[LessonSlide],
        layout: &NetworkLayout,
        comparison: &VariantComparison,
        values: &TextValues,
    ) -> Result<LessonPresentation, DeckError> {
        let mut runs = Vec::new();
        for (variant, title) in self.shown_variants(slides) {
            let run = comparison.runs.iter().find(|run| run.setup.variant == variant);
            let results = &run.expect("the comparison has every variant that is shown").results;
            let run = NetworkRun {
                variant,
                results,
                layout,
                values,
            };
            runs.push((run, title));
        }

        let mut presentation = NetworkPresentation {
            runs,
            predictions: self.model.predict(),
            values,
            slides: Vec::new(),
        };
        let notices = self.push_slides(slides, |slide| presentation.push(&slide))?;
        let runs = presentation
            .encode_runs()
            .map_err(|error| self.error_in("network", None, error.problem, error.help))?;

        Ok(LessonPresentation {
            title: self.title.clone(),
            runs,
            slides: presentation.slides,
            notices,
        })
    }

    /// Runs the variants again, because a comparison does not keep the events of a cluster.
    fn present_cluster(
        &self,
        slides: &[LessonSlide],
        seed: u64,
        extent: Extent,
    ) -> Result<LessonPresentation, DeckError> {
        let mut runs = Vec::new();
        for (name, title) in self.shown_variants(slides) {
            let variant = self.model.variant(name).expect("parsing has checked the names");
            let Some(run) = self.model.run_for_slides(&self.model.setup(variant, seed))? else {
                let help = "describe its picture in `[lesson.network]`";
                return Err(self.error_in("runs", None, "this model is not a cluster", help).into());
            };
            runs.push(ShownRun {
                name: name.to_owned(),
                title: title.to_owned(),
                run,
            });
        }

        let mut presentation = Presentation::new(self.title.clone(), runs);
        let notices = self.push_slides(slides, |mut slide| {
            let question = slide.question.take();
            let picture = slide.picture.to_cluster_picture()?;
            presentation.push(&slide.convert(question, picture))
        })?;
        if extent == Extent::Introduction {
            presentation.hide_later_events();
        }

        let runs = presentation.runs.into_iter().map(Box::new).map(LessonRun::Cluster);
        let slides = presentation.slides.into_iter();
        Ok(LessonPresentation {
            title: presentation.title,
            runs: runs.collect(),
            slides: slides
                .map(|slide| CheckedLessonSlide { slide, network: None })
                .collect(),
            notices,
        })
    }

    /// Returns the name and the title of each variant that one of `slides` shows.
    fn shown_variants(&self, slides: &[LessonSlide]) -> Vec<(&str, &str)> {
        let is_shown = |name: &String| slides.iter().any(|slide| slide.show.contains(name));
        let shown = self.lesson.runs.iter().filter(|(name, _)| is_shown(name));
        shown.map(|(name, title)| (name.as_str(), title.as_str())).collect()
    }

    /// Passes each slide that applies to `push`, and returns a notice for each of the others.
    fn push_slides(
        &self,
        slides: &[LessonSlide],
        mut push: impl FnMut(Slide<Question, LessonPicture>) -> Result<(), SlideError>,
    ) -> Result<Vec<String>, ScenarioError> {
        let mut notices = Vec::new();
        for (index, slide) in slides.iter().enumerate() {
            let reason = match self.skip_reason(slide) {
                Some(reason) => format!("with these parameters, {reason}"),
                None => match self.resolve_question(slide).and_then(&mut push) {
                    Ok(()) => continue,
                    Err(error) if error.kind == SlideErrorKind::Contradicted => error.problem,
                    Err(error) => return Err(self.locate(index, error)),
                },
            };
            notices.push(format!("The file's slide {} is left out: {reason}.", index + 1));
        }
        Ok(notices)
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

    fn resolve_question(&self, slide: &LessonSlide) -> Result<Slide<Question, LessonPicture>, SlideError> {
        let question = match &slide.question {
            Some(SlideQuestion::Number(number)) => Some(self.slide_question(*number)?),
            Some(SlideQuestion::Own(question)) => Some(question.clone()),
            None => None,
        };
        Ok(slide.clone().convert(question, slide.picture.clone()))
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
        let problem = format!("slide {}: {}", index + 1, error.problem);
        self.error_in("slides", Some(index), problem, error.help)
    }

    /// Returns an error that points to a field of `[lesson]`, or to one of its items.
    fn error_in(
        &self,
        field: &str,
        index: Option<usize>,
        problem: impl Into<String>,
        help: impl Into<String>,
    ) -> ScenarioError {
        let document = TomlDocument::new(&self.file_name, &self.source);
        let root = document.parse().expect("the file has been parsed before").into_inner();

        let mut value = root["lesson"].get_ref().get(field);
        if let Some(index) = index {
            value = value.and_then(|items| items.get_ref().get(index));
        }
        document.error(value.map_or(0..0, Spanned::span), problem.into(), help.into())
    }
}
