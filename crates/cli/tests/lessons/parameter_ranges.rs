//! Property tests: a lesson is true for every value that its sliders reach, and for every other value that it accepts.
//!
//! `PROPTEST_CASES` sets the number of runs per lesson, `PROPTEST_RNG_SEED` draws other values, and `SCHISM_LESSON`
//! selects one lesson. Runs are slow, so failures are not shrunk. Each is listed as a command instead.

use crate::runs::failed_claims;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::strategy::{Union, ValueTree};
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};
use schism_lesson_models::model_description::as_number;
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::text_template::UNAVAILABLE;
use schism_lessons::lessons::lesson_registry::LESSONS;
use schism_lessons::lessons::slider::Slider;
use schism_lessons::lessons::{LessonFile, VariantComparison, compare_variants, find_lesson};
use schism_trace::rng::hash_bytes;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The number of draws for a check that needs no run.
const DRAWS_WITHOUT_RUNS: usize = 50;

/// Changed parameters, and the seed to run them with.
#[derive(Debug, Clone)]
struct Experiment {
    changes: Vec<(String, f64)>,
    seed: u64,
}

impl Experiment {
    fn table(&self) -> toml::Table {
        let changes = self.changes.iter();
        changes.map(|(name, value)| (name.clone(), (*value).into())).collect()
    }

    /// Formats `problems` below the command that shows them.
    fn report(&self, file: &LessonFile, problems: &[String]) -> String {
        let mut text = format!("schism lesson {}", file.name);
        for (name, value) in &self.changes {
            text += &format!(" --set {name}={value}");
        }
        format!("{text} --seed {} --reveal\n    {}", self.seed, problems.join("\n    "))
    }
}

/// Returns the lesson that `SCHISM_LESSON` names, or else all lessons.
fn lessons() -> Vec<LessonFile> {
    let names = match std::env::var("SCHISM_LESSON") {
        Ok(name) => vec![name],
        Err(_) => LESSONS.iter().map(|lesson| lesson.name.to_owned()).collect(),
    };
    let find = |name: &String| find_lesson(name).unwrap_or_else(|| panic!("no lesson is named `{name}`"));
    names.iter().map(find).collect()
}

fn config() -> ProptestConfig {
    contextualize_config(ProptestConfig {
        cases: 2,
        rng_seed: RngSeed::Fixed(0),
        ..ProptestConfig::default()
    })
}

/// Draws experiments without end.
fn draw(file: &LessonFile, changes: impl Strategy<Value = Vec<(String, f64)>>) -> impl Iterator<Item = Experiment> {
    let mut config = config();
    // With one seed for all lessons, the few cases would put the sliders of each in the same positions.
    if let RngSeed::Fixed(seed) = &mut config.rng_seed {
        *seed = hash_bytes(*seed, file.name.as_bytes());
    }

    let mut runner = TestRunner::new(config);
    let experiments = (changes, 0..10_000_u64).prop_map(|(changes, seed)| Experiment { changes, seed });
    std::iter::repeat_with(move || experiments.new_tree(&mut runner).unwrap().current())
}

/// Rounds `value` to a number that a user could have given for the parameter `name`.
fn rounding(model: &dyn LessonModel, name: &str) -> fn(f64) -> f64 {
    if model.parameters()[name].is_integer() {
        f64::round
    } else {
        |value| format!("{value:.3e}").parse().unwrap()
    }
}

/// Draws an end of the slider, one of its steps, or a value between them.
fn slider_value(model: &dyn LessonModel, slider: &Slider) -> impl Strategy<Value = (String, f64)> + use<> {
    let Slider { min, max, step, .. } = *slider;
    let step_count = ((max - min) / step).round() as u32;
    let round = rounding(model, &slider.parameter);

    let values = prop_oneof![
        2 => select(vec![min, max]),
        1 => (0..=step_count).prop_map(move |steps| round(min + f64::from(steps) * step).clamp(min, max)),
        1 => (min..=max).prop_map(move |value| round(value).clamp(min, max)),
    ];
    (Just(slider.parameter.clone()), values)
}

fn slider_values(file: &LessonFile) -> impl Strategy<Value = Vec<(String, f64)>> + use<> {
    let values = file.sliders.iter().map(|slider| slider_value(&*file.model, slider));
    values.collect::<Vec<_>>()
}

/// Draws a value within a factor of four of the default, or else one of the parameter's bounds.
fn parameter_value(model: &dyn LessonModel, name: String, default: f64) -> BoxedStrategy<(String, f64)> {
    let round = rounding(model, &name);
    let scaled = (-2.0..=2.0_f64).prop_map(move |exponent| round(default * exponent.exp2()));
    let mut values = vec![(2, scaled.boxed())];

    // The constant and the derived bounds both apply.
    let constant = model.description().bounds.get(name.as_str()).copied();
    let derived = model.bounds().into_iter().filter(|(bounded, _)| *bounded == name);
    let ranges = derived.map(|(_, range)| range.into_inner()).chain(constant);
    if let Some((mut min, mut max)) = ranges.reduce(|a, b| (a.0.max(b.0), a.1.min(b.1))) {
        if model.parameters()[&name].is_integer() {
            min = min.ceil();
            max = max.floor();
        }
        values.push((1, select(vec![min, max]).boxed()));
    }
    (Just(name), Union::new_weighted(values)).boxed()
}

/// Draws values for one or two of the numeric parameters.
fn parameter_values(file: &LessonFile) -> impl Strategy<Value = Vec<(String, f64)>> + use<> {
    let mut values = Vec::new();
    for (name, default) in file.model.parameters() {
        if let Some(default) = as_number(&default) {
            values.push(parameter_value(&*file.model, name, default));
        }
    }

    let most = values.len().min(2);
    subsequence(values, 1..=most).prop_flat_map(|chosen| chosen)
}

/// Runs `experiment`, and returns its false claims and what `inspect` finds.
fn run_experiment(
    file: &LessonFile,
    experiment: &Experiment,
    inspect: fn(&LessonFile, &VariantComparison) -> Vec<String>,
) -> Vec<String> {
    let run = || {
        let file = match file.with_parameters(&experiment.table()) {
            Ok(file) => file,
            Err(error) => return vec![format!("rejected: {error}")],
        };
        let comparison = match compare_variants(&*file.model, file.model.variants(), experiment.seed) {
            Ok(comparison) => comparison,
            Err(error) => return vec![format!("cannot be run: {error}")],
        };

        let mut problems = failed_claims(&comparison.claims);
        if comparison.claims.is_empty() {
            problems.push("nothing is predicted".into());
        }
        problems.extend(inspect(&file, &comparison));
        problems
    };
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| vec!["panics".into()])
}

/// Returns the texts that cannot be filled in.
fn text_problems(file: &LessonFile, comparison: &VariantComparison) -> Vec<String> {
    let values = file.values.after_runs(&comparison.runs);
    let problem = |template: &str| match values.fill(template) {
        Ok(filled) => Some(filled.text).filter(|text| text.contains(UNAVAILABLE)),
        Err(error) => Some(error.to_string()),
    };
    file.lesson.texts().into_iter().filter_map(problem).collect()
}

/// Returns the problems of the texts and the slides. The last slide must be presented, because the sliders replay it.
fn story_problems(file: &LessonFile, comparison: &VariantComparison) -> Vec<String> {
    let mut problems = text_problems(file, comparison);
    let presentation = match file.present(comparison) {
        Ok(presentation) => presentation,
        Err(error) => return [problems, vec![error.to_string()]].concat(),
    };

    let slides = serde_json::to_string(&presentation.slides).unwrap();
    if slides.contains(UNAVAILABLE) {
        problems.push(format!("a slide says `{UNAVAILABLE}`"));
    }

    let values = file.values.after_runs(&comparison.runs);
    let is_last_presented = match (file.lesson.slides.last(), presentation.slides.last()) {
        (Some(written), Some(presented)) => {
            let narration = values.fill(&written.text).unwrap().text;
            narration.split_whitespace().eq(presented.slide.text.split_whitespace())
        }
        _ => false,
    };
    if !is_last_presented {
        problems.push(format!("the last slide is missing: {:?}", presentation.notices.last()));
    }
    problems
}

/// Runs the configured number of `experiments`, and returns a report for each that fails.
fn run_experiments(
    file: &LessonFile,
    experiments: impl Iterator<Item = Experiment>,
    inspect: fn(&LessonFile, &VariantComparison) -> Vec<String>,
) -> Vec<String> {
    let mut failures = Vec::new();
    for experiment in experiments.take(config().cases as usize) {
        let problems = run_experiment(file, &experiment, inspect);
        if !problems.is_empty() {
            let report = experiment.report(file, &problems);
            // A long test shows each failure at once with `--nocapture`.
            println!("{report}");
            failures.push(report);
        }
    }
    failures
}

fn assert_no_failures(failures: &[String]) {
    assert!(failures.is_empty(), "{} cases fail; see above", failures.len());
}

#[test]
fn slider_values_are_accepted() {
    for file in lessons() {
        for experiment in draw(&file, slider_values(&file)).take(DRAWS_WITHOUT_RUNS) {
            if let Err(error) = file.model.with_parameters(&experiment.table()) {
                panic!("{}", experiment.report(&file, &[error.to_string()]));
            }
        }
    }
}

#[test]
fn slider_values_keep_the_story_true() {
    let mut failures = Vec::new();
    for file in lessons() {
        failures.extend(run_experiments(
            &file,
            draw(&file, slider_values(&file)),
            story_problems,
        ));
    }
    assert_no_failures(&failures);
}

#[test]
fn accepted_parameters_keep_the_claims_true() {
    let mut failures = Vec::new();
    for file in lessons() {
        let defaults = file.model.parameters();
        let is_accepted_change = |experiment: &Experiment| {
            let changed = file.model.with_parameters(&experiment.table());
            changed.is_ok_and(|model| model.parameters() != defaults)
        };

        // Bounds that reject almost everything would make the property trivial.
        let sample = draw(&file, parameter_values(&file)).take(DRAWS_WITHOUT_RUNS);
        let accepted = sample.filter(is_accepted_change).count();
        assert!(
            accepted >= DRAWS_WITHOUT_RUNS / 5,
            "{} accepts only {accepted} of {DRAWS_WITHOUT_RUNS} changes",
            file.name
        );

        let experiments = draw(&file, parameter_values(&file)).filter(is_accepted_change);
        failures.extend(run_experiments(&file, experiments, text_problems));
    }
    assert_no_failures(&failures);
}

#[test]
fn networking_lessons_end_with_the_fix_beside_the_failure() {
    for file in lessons().iter().filter(|file| file.lesson.network.is_some()) {
        let name = &file.name;
        assert!(matches!(file.sliders.len(), 2 | 3), "{name} needs two or three sliders");

        let last = file.lesson.slides.last().expect(name);
        let decides = file.decides.as_ref().expect(name);
        assert_eq!(last.picture.result.as_ref(), Some(&decides.claim), "{name}");

        let is_naive = |variant: &String| file.model.variant(variant).expect(name).naive;
        let shown: Vec<bool> = last.show.iter().map(is_naive).collect();
        assert_eq!(shown, [true, false], "{name} must show a naive and a fixed variant");
    }
}

#[test]
fn derived_bounds_have_reasons() {
    for file in lessons() {
        let mut bounded: Vec<&str> = file.model.bounds().iter().map(|(name, _)| *name).collect();
        bounded.sort_unstable();
        bounded.dedup();

        let explained: Vec<&str> = file.model.description().bound_reasons.keys().copied().collect();
        assert_eq!(explained, bounded, "{}: `[bound_reasons]`", file.name);
    }
}
