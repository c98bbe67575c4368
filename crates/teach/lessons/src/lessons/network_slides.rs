//! Slides that show runs with traced requests.

use super::lesson_slides::{CheckedLessonSlide, LessonRun};
use super::network_layout::NumberTemplate;
use super::network_run::NetworkRun;
use super::slide_text::{LessonPicture, NetworkView};
use schism_lesson_models::predictions::{Prediction, claim_names, claim_unit, measured_value};
use schism_lesson_models::text_template::{TextValues, format_rounded};
use schism_lesson_models::traced_request::TracedRequest;
use schism_lesson_models::validation_error::ValidationError;
use schism_report::html::viewer_data::to_compressed_json;
use schism_report::slides::{CheckedQuestion, CheckedSlide, Picture, Question, Slide, SlideError, find_name};
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use std::collections::BTreeSet;
use std::ops::Range;

/// How a slide draws runs with traced requests.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct CheckedNetworkPicture {
    /// The kind of picture.
    pub view: NetworkView,
    /// One entry for each run of the slide.
    pub panels: Vec<NetworkPanel>,
}

/// What a slide shows of one of its runs.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct NetworkPanel {
    /// The indexes of the requests to draw, or `None` for all of them.
    pub requests: Option<Vec<usize>>,
    /// The measurement that is shown once the slide has played.
    pub result: Option<PanelResult>,
}

/// A measurement, as text.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PanelResult {
    /// The name of the claim.
    pub label: String,
    /// The value and its unit.
    pub value: String,
}

/// Runs with traced requests, and the slides that have been checked against them.
pub(super) struct NetworkPresentation<'a> {
    /// The runs and their titles.
    pub runs: Vec<(NetworkRun<'a>, &'a str)>,
    pub predictions: Vec<Prediction>,
    pub values: &'a TextValues,
    pub slides: Vec<CheckedLessonSlide>,
}

impl NetworkPresentation<'_> {
    /// Checks `slide` against its runs, and appends it.
    ///
    /// # Errors
    /// Returns an error if the slide is malformed or does not fit in a frame, or if a run lacks what it shows.
    pub(super) fn push(&mut self, slide: &Slide<Question, LessonPicture>) -> Result<(), SlideError> {
        slide.picture.reject_cluster_fields()?;
        if slide.from.is_some() || !slide.until.is_empty() || !slide.expect.is_empty() || slide.then_ms > 0 {
            let help = "set `picture.from_s` and `picture.until_s`, and put conditions in the text";
            return Err(SlideError::new("only a cluster has facts", help));
        }

        let runs = slide.find_runs(self.runs.iter().map(|(run, _)| run.variant))?;
        let shown: Vec<&NetworkRun> = runs.iter().map(|index| &self.runs[*index].0).collect();
        let places: BTreeSet<&str> = shown.iter().flat_map(|run| run.places()).collect();
        for place in &slide.picture.focus {
            find_name("place", place, &places)?;
        }

        let (period, panels) = self.build_panels(&slide.picture, &shown)?;
        let question = slide.question.as_ref().map(CheckedQuestion::new);
        let checked = CheckedSlide {
            heading: slide.heading()?.to_owned(),
            question: question.transpose()?,
            runs,
            picture: Picture {
                focus: slide.picture.focus.clone(),
                ..Picture::default()
            },
            from: period.start,
            until: period.end,
            text: slide.text.clone(),
            notes: slide.notes.clone(),
            notes_table: slide.notes_table.clone(),
        };
        checked.check_lengths()?;

        let view = slide.picture.view.unwrap_or(NetworkView::Flow);
        self.slides.push(CheckedLessonSlide {
            slide: checked,
            network: Some(CheckedNetworkPicture { view, panels }),
        });
        Ok(())
    }

    /// Returns the period for which the slide plays, and what it shows of each run.
    fn build_panels(
        &self,
        picture: &LessonPicture,
        runs: &[&NetworkRun],
    ) -> Result<(Range<ScenarioTime>, Vec<NetworkPanel>), SlideError> {
        let from = self.evaluate_time(picture.from_s.as_ref())?;
        let until = self.evaluate_time(picture.until_s.as_ref())?;

        let mut panels = Vec::new();
        let mut selected: Vec<&TracedRequest> = Vec::new();
        for run in runs {
            let requests = select_requests(picture, run, from, until)?;
            let traced = &run.results.traces.requests;
            selected.extend(requests.iter().flatten().map(|index| &traced[*index]));

            let result = picture.result.as_ref().map(|claim| self.describe_result(claim, run));
            panels.push(NetworkPanel {
                requests,
                result: result.transpose()?,
            });
        }

        let periods = find_periods(&selected, &picture.stages)?;
        let first_start = periods.iter().map(|period| period.start).min();
        let last_end = periods.iter().map(|period| period.end).max();
        let (Some(from), Some(until)) = (from.or(first_start), until.or(last_end)) else {
            let help = "set `picture.from_s` and `picture.until_s`, or select requests with `picture.requests`";
            return Err(SlideError::new("it has no period", help));
        };

        let has_ended = |run: &&NetworkRun| run.results.simulated_s + 1e-6 < until.as_secs_f64();
        if from >= until || runs.iter().any(has_ended) {
            let from_s = from.as_secs_f64();
            let until_s = until.as_secs_f64();
            let problem = format!("its run has no period from {from_s} s to {until_s} s");
            return Err(SlideError::contradiction(problem));
        }
        Ok((from..until, panels))
    }

    fn evaluate_time(&self, seconds: Option<&NumberTemplate>) -> Result<Option<ScenarioTime>, SlideError> {
        let Some(seconds) = seconds else { return Ok(None) };
        let seconds = seconds
            .evaluate(self.values)
            .map_err(|error| SlideError::contradiction(error.problem))?;
        Ok(Some(ScenarioTime::from_micros((seconds * 1e6).round() as u64)))
    }

    fn describe_result(&self, claim: &str, run: &NetworkRun) -> Result<PanelResult, SlideError> {
        find_name("claim", claim, claim_names(&self.predictions))?;
        let unit = claim_unit(&self.predictions, claim).expect("the claim is predicted");

        let measured = measured_value(&run.results.measured, claim).filter(|value| value.is_finite());
        let Some(value) = measured else {
            return Err(SlideError::contradiction(format!(
                "`{}` has no value of `{claim}`",
                run.variant
            )));
        };

        let decimals = if value.abs() < 10.0 { 1 } else { 0 };
        Ok(PanelResult {
            label: claim.to_owned(),
            value: format!("{} {unit}", format_rounded(value, decimals)).trim_end().into(),
        })
    }

    /// Encodes each run up to the end of its last slide.
    ///
    /// # Errors
    /// Returns an error if the layout does not fit a run.
    pub(super) fn encode_runs(&self) -> Result<Vec<LessonRun>, ValidationError> {
        let mut encoded = Vec::new();
        for (index, (run, title)) in self.runs.iter().enumerate() {
            let slides = self.slides.iter().map(|checked| &checked.slide);
            let showing = slides.filter(|slide| slide.runs.contains(&index));
            let until = showing.map(|slide| slide.until).max().unwrap_or_default();

            encoded.push(LessonRun::Network {
                name: run.variant.to_owned(),
                title: (*title).to_owned(),
                network: to_compressed_json(&run.encode(until)?),
            });
        }
        Ok(encoded)
    }
}

/// Returns the periods that `requests` spend in `stages`, or their whole periods if no stage is named.
fn find_periods(requests: &[&TracedRequest], stages: &[String]) -> Result<Vec<Range<ScenarioTime>>, SlideError> {
    if stages.is_empty() {
        let periods = requests.iter().map(|request| request.at..request.known_until());
        return Ok(periods.collect());
    }

    let spans = requests.iter().flat_map(|request| &request.spans);
    let known: BTreeSet<&str> = spans.clone().map(|span| &*span.stage).collect();
    for stage in stages {
        find_name("stage", stage, &known)?;
    }

    let in_stages = spans.filter(|span| stages.iter().any(|stage| **stage == *span.stage));
    Ok(in_stages.map(|span| span.from..span.until).collect())
}

/// Returns the indexes of the requests that `picture` selects among those offered between `from` and `until`, or `None`
/// if it shows all requests.
fn select_requests(
    picture: &LessonPicture,
    run: &NetworkRun,
    from: Option<ScenarioTime>,
    until: Option<ScenarioTime>,
) -> Result<Option<Vec<usize>>, SlideError> {
    let has_rows = matches!(picture.view, Some(NetworkView::Waterfall | NetworkView::Sequence));
    if picture.requests.is_none() && picture.count.is_none() && !has_rows {
        return Ok(None);
    }

    let is_selected = |request: &TracedRequest| {
        let has_class = picture.requests.as_ref().is_none_or(|class| **class == *request.class);
        has_class && from.is_none_or(|from| from <= request.at) && until.is_none_or(|until| request.at < until)
    };
    let requests = &run.results.traces.requests;
    let indexes = (0..requests.len()).filter(|index| is_selected(&requests[*index]));
    let indexes: Vec<usize> = indexes.take(picture.count.unwrap_or(usize::MAX)).collect();

    if indexes.is_empty() {
        let problem = format!("`{}` has none of the requests that it selects", run.variant);
        return Err(SlideError::contradiction(problem));
    }
    Ok(Some(indexes))
}
