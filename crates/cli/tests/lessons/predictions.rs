//! Tests that the predictions hold for every seed, and fail when a parameter is changed.

use crate::runs::{RAFT_LESSONS, failed_claims, run_lesson, selected_lessons};
use schism_lesson_models::model_description::LessonVariant;
use schism_lesson_models::predictions::{DecidingClaim, check_predictions};
use schism_lessons::lessons::lesson_registry::{BuiltinLesson, LESSONS};
use schism_lessons::lessons::lesson_text::grade_answers;
use schism_lessons::lessons::{LessonFile, VariantComparison, compare_variants, find_lesson};
use schism_trace::rng::seed_range::SeedRange;

/// Returns `true` if `answer` is graded as correct for the question at `index`, when the others are left blank.
fn is_accepted(file: &LessonFile, comparison: &VariantComparison, index: usize, answer: String) -> bool {
    let mut given = vec![String::new(); file.lesson.questions.len()];
    given[index] = answer;
    grade_answers(&file.lesson, &given, &comparison.claims)[index].is_correct
}

/// Returns an error message for each sample answer that the run contradicts, and for each numeric question that lacks
/// sample answers.
fn sample_answer_errors(file: &LessonFile, comparison: &VariantComparison) -> Vec<String> {
    let mut errors = Vec::new();
    for (index, question) in file.lesson.questions.iter().enumerate() {
        if question.as_numeric().is_none() {
            continue;
        }

        let number = index + 1;
        let answers = match &question.answers {
            Some(answers) if !answers.correct.is_empty() && !answers.wrong.is_empty() => answers,
            _ => {
                errors.push(format!("question {number} needs both correct and wrong sample answers"));
                continue;
            }
        };

        for answer in &answers.correct {
            if !is_accepted(file, comparison, index, answer.to_string()) {
                errors.push(format!("question {number}: the correct answer {answer} is rejected"));
            }
        }
        for answer in &answers.wrong {
            if is_accepted(file, comparison, index, answer.to_string()) {
                errors.push(format!("question {number}: the wrong answer {answer} is accepted"));
            }
        }
    }
    errors
}

/// Asserts that each request's spans cover its latency exactly, without gaps.
fn assert_spans_are_contiguous(file: &LessonFile, comparison: &VariantComparison) {
    // The picture of a cluster is drawn from its events.
    if file.lesson.network.is_none() {
        return;
    }

    for run in &comparison.runs {
        let name = &file.name;
        let variant = run.setup.variant;
        let timelines = &run.results.traces.requests;
        assert!(!timelines.is_empty(), "{name}, {variant}: no requests were traced");

        for timeline in timelines {
            let mut covered_until = timeline.at;
            for span in &timeline.spans {
                assert_eq!(span.from, covered_until, "{name}, {variant}: {timeline:?}");
                covered_until = span.until;
            }
            if let Some(ended) = timeline.ended {
                assert_eq!(ended, covered_until, "{name}, {variant}: {timeline:?}");
                assert!(
                    timeline.served.is_some(),
                    "{name}, {variant}: completed without an outcome: {timeline:?}"
                );
            }
        }

        // A request that fails immediately, for example because no port is free, has no spans.
        let with_latency = timelines
            .iter()
            .filter(|timeline| timeline.ended.is_some_and(|ended| ended > timeline.at));
        let spans: usize = with_latency.clone().map(|timeline| timeline.spans.len()).sum();
        assert!(spans >= with_latency.count(), "{name}, {variant}: {spans} spans");
    }
}

/// Asserts that a lesson's evidence has a table with rows.
fn assert_evidence_is_not_empty(file: &LessonFile, comparison: &VariantComparison) {
    let evidence_run = comparison
        .runs
        .iter()
        .find(|run| run.setup.variant == file.lesson.evidence)
        .unwrap();
    let tables = &evidence_run.results.evidence;
    assert!(tables.iter().any(|table| !table.rows.is_empty()), "{}", file.name);
}

/// Asserts that the runs meet every condition in the explanations and the takeaway.
fn assert_statements_hold(file: &LessonFile, comparison: &VariantComparison) {
    let values = file.values.after_runs(&comparison.runs);
    for text in file.lesson.texts() {
        let failed = values.fill(text).unwrap().failed_conditions;
        assert!(failed.is_empty(), "{}, seed {}: {failed:?}", file.name, comparison.seed);
    }
}

/// Asserts that every naive variant scores worse than every fixed one on the deciding claim.
fn assert_naive_variants_are_worse(file: &LessonFile, comparison: &VariantComparison) {
    if file.model.variants().len() == 1 {
        return;
    }

    let DecidingClaim { claim, more_is_better } = file.decides.clone().unwrap_or_else(|| panic!("{}", file.name));
    let name = &file.name;
    let mut best_naive = f64::NEG_INFINITY;
    let mut worst_fixed = f64::INFINITY;
    for variant in file.model.variants() {
        let checked = comparison
            .claims
            .iter()
            .find(|checked| checked.variant == variant.name && checked.name == claim);
        let Some(measured) = checked.and_then(|checked| checked.measured) else {
            continue;
        };

        let score = if more_is_better { measured } else { -measured };
        if variant.naive {
            best_naive = best_naive.max(score);
        } else {
            worst_fixed = worst_fixed.min(score);
        }
    }

    assert!(best_naive.is_finite(), "{name}: no naive variant measures `{claim}`");
    assert!(worst_fixed.is_finite(), "{name}: no fixed variant measures `{claim}`");
    assert!(
        best_naive < worst_fixed,
        "{name}: {claim}, naive {best_naive}, fixed {worst_fixed}"
    );
}

/// The published numbers were produced with `SCHISM_SEEDS=20`. The chapter tests cover every lesson with one seed.
#[test]
fn every_seed_meets_every_prediction() {
    let seeds = SeedRange::from_env(1).unwrap();
    for file in selected_lessons() {
        for seed in seeds.iter() {
            let comparison = run_lesson(&file, seed);
            assert_naive_variants_are_worse(&file, &comparison);
            assert_spans_are_contiguous(&file, &comparison);
            assert_evidence_is_not_empty(&file, &comparison);
            assert_statements_hold(&file, &comparison);
            assert!(
                comparison.all_claims_hold(),
                "{}, seed {seed}: {:?}",
                file.name,
                failed_claims(&comparison.claims)
            );
            assert_eq!(
                sample_answer_errors(&file, &comparison),
                Vec::<String>::new(),
                "{}, seed {seed}",
                file.name
            );

            // These predictions are lower bounds given by the distances.
            if file.name == "five-data-centres" {
                for claim in comparison.claims.iter().filter(|claim| claim.unit == "ms") {
                    assert!(claim.measured >= Some(claim.predicted), "seed {seed}: {claim:?}");
                }
            }
        }
    }
}

/// The scripts leave nothing to the seed, and the predictions hold for every value of the parameters.
#[test]
fn raft_lessons_follow_their_scripts() {
    let changes: [(&str, &str, &[i64]); RAFT_LESSONS.len()] = [
        ("raft-intro", "crashed_nodes", &[1]),
        ("raft-election", "gap_ms", &[0, 99, 100, 145]),
        ("raft-replication", "reachable_followers", &[0, 2, 4]),
        ("raft-log-repair", "candidate", &[2, 3, 4, 6, 7]),
        ("raft-figure-8", "current_term_copies", &[2, 4]),
    ];

    for (name, parameter, values) in changes {
        let file = find_lesson(name).unwrap();
        let evidence_with_seed = |seed| {
            run_lesson(&file, seed)
                .runs
                .into_iter()
                .map(|run| run.results.evidence)
                .collect::<Vec<_>>()
        };
        assert_eq!(evidence_with_seed(1), evidence_with_seed(2), "{name}");

        // Each value runs with a new seed.
        for (seed, value) in (3..).zip(values) {
            let model = file
                .model
                .with_parameters(&[(parameter.into(), (*value).into())].into_iter().collect())
                .unwrap();
            let claims = compare_variants(&*model, model.variants(), seed).unwrap().claims;
            assert_eq!(
                failed_claims(&claims),
                Vec::<String>::new(),
                "{name}, {parameter} = {value}"
            );
        }
    }
}

/// A refused request that was in flight when the service moved is counted in the period after the move.
#[test]
fn no_request_is_refused_before_the_dns_move() {
    let file = find_lesson("dns-failover").unwrap();
    for seed in 0..3 {
        let comparison = compare_variants(&*file.model, file.model.variant("long-ttl"), seed).unwrap();
        let rows = &comparison.runs[0].results.evidence[0].rows;
        let refused = |row: &Vec<String>| row[2].parse::<u32>().unwrap();
        let (before, after): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row[0].starts_with('-'));
        assert_eq!(before.len(), 1, "seed {seed}: {rows:?}");
        assert!(before.iter().all(|row| refused(row) == 0), "seed {seed}: {rows:?}");
        assert!(after.iter().all(|row| refused(row) > 30), "seed {seed}: {rows:?}");
    }
}

/// Checks that the claims can fail. The simulation runs with parameters that differ from those used for the
/// predictions.
#[test]
fn perturbed_parameters_break_the_predictions() {
    let seed = 11;
    for file in selected_lessons() {
        let original_predictions = file.model.predict();
        let breaks_original_predictions = |variant: &'static LessonVariant| {
            let comparison = compare_variants(&*file.perturbed, [variant], seed).unwrap();
            assert!(
                comparison.all_claims_hold(),
                "{}: the perturbed model's own predictions must hold: {:?}",
                file.name,
                failed_claims(&comparison.claims)
            );

            let measured = &comparison.runs[0].results.measured;
            let original_claims = check_predictions(&original_predictions, variant.name, measured);
            original_claims.iter().any(|claim| !claim.holds)
        };

        let is_detected = file.perturbed.variants().iter().any(breaks_original_predictions);
        assert!(
            is_detected,
            "{}: {:?} changes nothing",
            file.name,
            file.perturbed.parameters()
        );
    }
}

/// Any parameter value is either accepted or rejected with a helpful error.
#[test]
fn extreme_parameters_do_not_panic() {
    for BuiltinLesson { name, text, .. } in LESSONS {
        let file = find_lesson(name).unwrap();
        for (field, value) in file.model.parameters() {
            let extremes: &[&str] = if value.is_integer() {
                &["0", "4294967295", "-1"]
            } else {
                &["0.0", "-1.0", "1e300", "nan", "inf"]
            };

            for extreme in extremes {
                let from = text
                    .lines()
                    .find(|line| line.starts_with(&format!("{field} = ")))
                    .unwrap();
                let modified = text.replacen(from, &format!("{field} = {extreme}"), 1);
                if let Err(error) = LessonFile::parse("own.toml", &modified) {
                    let message = error.to_plain_text();
                    assert!(message.starts_with("own.toml:"), "{name}, {field}: {message}");
                    assert!(message.contains("help: "), "{name}, {field}: {message}");
                }
            }
        }
    }
}
