//! Tests of the lessons. They check that the predictions hold for every seed, and fail when a parameter is changed.
//! They also check that the transcripts in the chapters match the output of a process that has no network access.
//!
//! Running every lesson takes more than a minute on two cores, so most tests use only the short ones.

use super::test_dir::{CommandOutput, TestDir, assert_contains, assert_omits};
use crate::exit;
use schism_classroom::lessons::LessonVariant;
use schism_classroom::lessons::choice_simulation::simulate_choice;
use schism_classroom::lessons::lesson_registry::{BuiltinLesson, LESSONS, find_builtin_lesson};
use schism_classroom::lessons::lesson_text::{grade_answers, student_seed};
use schism_classroom::lessons::predictions::{CheckedClaim, DecidingClaim, check_predictions};
use schism_classroom::lessons::question::{AnswerChoice, Question, find_choice_letter};
use schism_classroom::lessons::{self, LessonFile, VariantComparison, VariantRun, builtin_lessons, find_lesson};
use schism_classroom::report::evidence_chart::EvidenceChart;
use schism_core::metrics::request_spans::{RequestTimeline, SpanKind};
use schism_core::rng::seed_range::{SEEDS_ENV_VAR, SeedRange};
use schism_core::trace::time::ScenarioTime;
use std::ffi::OsStr;
use std::process::Command;
use std::time::Duration;

/// Runs all variants of a lesson with one seed.
pub(crate) fn run_lesson(file: &LessonFile, seed: u64) -> VariantComparison {
    lessons::compare_variants(&*file.model, file.model.variants(), seed).unwrap()
}

/// The kind of choice with which a student answers every multiple-choice question.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Choices {
    Correct,
    Wrong,
}

/// Builds a student's answers. Every numeric question is answered with `number`. The choices are shuffled per student,
/// so their letters depend on `student`.
pub(crate) fn student_answers(lesson: &str, student: &str, number: &str, choices: Choices) -> String {
    let file = find_lesson(lesson)
        .unwrap()
        .with_shuffled_choices(student_seed(student, lesson));

    let is_correct = choices == Choices::Correct;
    let answer = |question: &Question| match question.as_numeric() {
        Some(_) => number.to_string(),
        None => find_choice_letter(&question.choices, |choice| choice.correct == is_correct),
    };
    file.lesson.questions.iter().map(answer).collect::<Vec<_>>().join(",")
}

const RAFT_LESSONS: [&str; 5] = [
    "raft-intro",
    "raft-election",
    "raft-replication",
    "raft-log-repair",
    "raft-figure-8",
];

/// Returns the lessons that run in a second or two.
fn short_lessons() -> impl Iterator<Item = LessonFile> {
    [
        "split-brain",
        "latency-not-bandwidth",
        "tcp-states",
        "head-of-line",
        "retry-storm",
    ]
    .into_iter()
    .chain(RAFT_LESSONS)
    .map(|name| find_lesson(name).unwrap())
}

/// Returns the short lessons, or all of them if `SCHISM_SEEDS` is set.
pub(crate) fn selected_lessons() -> Vec<LessonFile> {
    if std::env::var_os(SEEDS_ENV_VAR).is_some() {
        builtin_lessons()
    } else {
        short_lessons().collect()
    }
}

/// Runs a command in a network namespace without network access. Runs it normally if user namespaces are disabled.
fn run_offline(dir: &TestDir, args: &str) -> CommandOutput {
    let unshare = |program: &OsStr| {
        let mut command = Command::new("unshare");
        command.arg("-rn").arg(program);
        command
    };
    let has_namespaces = unshare("true".as_ref()).status().is_ok_and(|status| status.success());
    if !has_namespaces {
        return dir.run(args);
    }

    let schism = dir.command(args);
    let mut command = unshare(schism.get_program());
    command
        .args(schism.get_args())
        .current_dir(schism.get_current_dir().unwrap());
    CommandOutput::from(command.output().unwrap())
}

pub(crate) fn failed_claims(claims: &[CheckedClaim]) -> Vec<String> {
    let describe = |claim: &CheckedClaim| {
        format!(
            "{}: {}: measured {:?}, predicted {}",
            claim.variant, claim.name, claim.measured, claim.predicted
        )
    };
    claims.iter().filter(|claim| !claim.holds).map(describe).collect()
}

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
    for run in &comparison.runs {
        let name = &file.name;
        let variant = run.setup.variant;
        let timelines = &run.results.timelines;
        assert!(timelines.len() > 1, "{name}, {variant}: no requests were traced");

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

/// Asserts that a lesson's evidence yields at least one non-empty chart.
fn assert_evidence_has_a_chart(file: &LessonFile, comparison: &VariantComparison) {
    let evidence_run = comparison
        .runs
        .iter()
        .find(|run| run.setup.variant == file.lesson.evidence)
        .unwrap();
    let mut charts = evidence_run.results.evidence.iter().map(EvidenceChart::from_table);
    assert!(
        charts.any(|chart| !chart.series.is_empty() && !chart.labels.is_empty()),
        "{}",
        file.name
    );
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
            assert_evidence_has_a_chart(&file, &comparison);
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
            let claims = lessons::compare_variants(&*model, model.variants(), seed)
                .unwrap()
                .claims;
            assert_eq!(
                failed_claims(&claims),
                Vec::<String>::new(),
                "{name}, {parameter} = {value}"
            );
        }
    }
}

#[test]
fn predictions_hold_near_the_bounds_of_parameters() {
    for (name, variant, changes) in [
        ("load-balancer", "two-balancers", "fails_in_s = 0.4"),
        ("connection-storm", "per-request", "ports = 1750\nstorm_s = 2.0"),
        (
            "million-connections",
            "shared-connections",
            "open_files = 200000\none_in = 2000",
        ),
        (
            "million-connections",
            "many-addresses",
            "open_files = 226000\none_in = 2000",
        ),
    ] {
        let file = find_lesson(name).unwrap();
        let model = file.model.with_parameters(&changes.parse().unwrap()).unwrap();

        let comparison = lessons::compare_variants(&*model, model.variant(variant), 7).unwrap();
        assert_eq!(failed_claims(&comparison.claims), Vec::<String>::new(), "{changes}");
    }
}

#[test]
fn parameters_outside_a_model_are_rejected_with_their_range() {
    for (name, changes, expected) in [
        ("connection-storm", "ports = 1000", "`ports` is 1000; allowed: 1747 to"),
        (
            "connection-storm",
            "syn_backlog = 8",
            "`syn_backlog` is 8; allowed: 45 to",
        ),
        (
            "million-connections",
            "open_files = 40000\none_in = 1000",
            "`open_files` is 40000; allowed: 100000 to",
        ),
    ] {
        let file = find_lesson(name).unwrap();
        let error = file.model.with_parameters(&changes.parse().unwrap()).err().unwrap();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}

/// Checks the answer key by simulating each choice. Returns an error message for each choice whose `correct` flag
/// disagrees with the simulation, or whose question has no criteria.
fn answer_key_errors(file: &LessonFile, seed: u64) -> Vec<String> {
    // A question with a measurement has no answer key.
    let questions = file
        .lesson
        .questions
        .iter()
        .filter(|question| question.measurement().is_none());

    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for question in questions {
            for choice in &question.choices {
                threads.push(scope.spawn(move || choice_error(file, question, choice, seed)));
            }
        }

        threads
            .into_iter()
            .filter_map(|thread| thread.join().unwrap())
            .collect()
    })
}

fn choice_error(file: &LessonFile, question: &Question, choice: &AnswerChoice, seed: u64) -> Option<String> {
    let wrong = |reason: &str| {
        Some(format!(
            "{}: `{}`, marked {}: {reason}",
            file.name, choice.text, choice.correct
        ))
    };
    if question.criteria.is_empty() {
        return wrong("the question has no criteria");
    }

    // Parsing guarantees that a choice without a simulation states a reason.
    let result = simulate_choice(&*file.model, question, choice, seed).unwrap()?;
    let passes = result.iter().all(|result| result.met);
    if passes == choice.correct {
        None
    } else {
        wrong(&format!("{result:?}"))
    }
}

#[test]
fn answer_keys_match_the_simulations() {
    for file in selected_lessons() {
        for seed in SeedRange::from_env(1).unwrap().iter() {
            let wrong = answer_key_errors(&file, seed);
            assert!(wrong.is_empty(), "seed {seed}: {wrong:#?}");
        }
    }
}

/// `answer_key_errors` must report a choice that is marked wrong but meets the criteria, and a choice that is marked
/// correct but does not meet them.
#[test]
fn incorrect_answer_key_is_detected() {
    let seed = 11;
    for (name, from, to, misgraded_choice) in [
        // With three voters in the east and two in the west, adding a sixth voter does not give the west a quorum.
        (
            "split-brain",
            "east_with_witness = 2, west",
            "east_with_witness = 3, west",
            "2 in the east and 1 in the third site",
        ),
        // If the database can process all audit records concurrently, a bigger pool fixes the problem.
        (
            "pool-exhaustion",
            "slow_concurrency = 100",
            "slow_concurrency = 250",
            "Give the pool more connections",
        ),
        // A short backlog is served before any client times out, whatever the retry policy.
        ("retry-storm", "stall_s = 2.0", "stall_s = 0.4", "Exponential backoff"),
    ] {
        let text = find_builtin_lesson(name).unwrap().text;
        assert!(text.contains(from), "{name} does not contain `{from}`");
        let file = LessonFile::parse("own.toml", &text.replace(from, to)).unwrap();
        let errors = answer_key_errors(&file, seed);
        assert!(
            errors.iter().any(|error| error.contains(misgraded_choice)),
            "{name}: {misgraded_choice} in {errors:#?}"
        );
    }
}

/// Changing a lesson's parameters may change which choice is correct. The measurement then replaces its explanation.
#[test]
fn modified_lesson_gets_its_answer_key_from_simulation() {
    const CHOICE_QUESTION: usize = 1;

    let seed = 7;
    let text = find_builtin_lesson("pool-exhaustion").unwrap().text;
    let text = text.replace("slow_concurrency = 100", "slow_concurrency = 400");
    let mut file = LessonFile::parse("own.toml", &text)
        .unwrap()
        .with_shuffled_choices(seed);
    file.lesson.compute_answer_key(&*file.model, seed).unwrap();

    let lesson = file.explain(&run_lesson(&file, seed));
    assert_contains(&lesson.background, "400 of them");

    // With this concurrency, a bigger pool becomes a correct choice.
    let bigger_pool = find_choice_letter(&lesson.questions[CHOICE_QUESTION].choices, |choice| {
        choice.text.starts_with("Give the pool more")
    });
    let graded = grade_answers(&lesson, &["50".into(), bigger_pool], &[]).remove(CHOICE_QUESTION);
    assert!(graded.is_correct, "{graded:?}");
    assert_eq!(graded.explanation, "Run: Fast calls served in time: 100.0 %. Good.");
}

#[test]
fn edited_split_brain_lesson_describes_its_own_runs() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("split-brain").unwrap().text;
    for (change, expected, contradiction) in [
        ("west = 4", "4 servers in the west", "Both systems had two leaders"),
        ("west = 1", "1 server in the west", "1 servers"),
        ("partition_s = 0.5", "standby never took over", "Ana loses 14C"),
        (
            "partition_s = 1.5",
            "depends on exact timing",
            "Both systems had two leaders",
        ),
        ("partition_s = 2.5", "Ana loses 14C", "It cannot commit"),
        (
            "partition_s = 7",
            "Run with witness_side = \"west\": Served in time, west",
            "Good. Served in time, west",
        ),
    ] {
        let (name, _) = change.split_once(" = ").unwrap();
        // The comment sign disables the previous value.
        dir.write(
            "own.toml",
            &text.replacen(&format!("\n{name} = "), &format!("\n{change} #"), 1),
        );

        let output = dir.run_expecting(exit::OK, "lesson own.toml --seed 7 --reveal").out;
        let output = output.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_contains(&output, expected);
        assert_omits(&output, contradiction);
    }
}

/// A refused request that was in flight when the service moved is counted in the period after the move.
#[test]
fn no_request_is_refused_before_the_dns_move() {
    let file = lessons::find_lesson("dns-failover").unwrap();
    for seed in 0..3 {
        let comparison = lessons::compare_variants(&*file.model, file.model.variant("long-ttl"), seed).unwrap();
        let rows = &comparison.runs[0].results.evidence[0].rows;
        let refused = |row: &Vec<String>| row[3].parse::<u32>().unwrap();
        let (before, after): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row[0].starts_with('-'));
        assert_eq!(before.len(), 2, "seed {seed}: {rows:?}");
        assert!(before.iter().all(|row| refused(row) == 0), "seed {seed}: {rows:?}");
        assert!(after.iter().all(|row| refused(row) > 100), "seed {seed}: {rows:?}");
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
            let comparison = lessons::compare_variants(&*file.perturbed, [variant], seed).unwrap();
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
        let file = lessons::find_lesson(name).unwrap();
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

#[test]
fn digest_is_the_same_in_another_process() {
    let dir = TestDir::new();
    for file in selected_lessons() {
        let args = format!(
            "lesson {} --seed 5 --answer {} --format json",
            file.name,
            file.lesson.example_answers()
        );
        let summary = dir.run_expecting(exit::OK, &args).last();
        assert_eq!(
            summary["digest"],
            run_lesson(&file, 5).digest().to_string(),
            "{}",
            file.name
        );
    }
}

#[test]
fn solutions_are_hidden_until_answered() {
    let dir = TestDir::new();
    for file in selected_lessons() {
        let explained = file.explain(&run_lesson(&file, 5));
        for format in ["text", "json"] {
            let output = dir.run_expecting(exit::OK, &format!("lesson {} --seed 5 --format {format}", file.name));

            let choices = explained.questions.iter().flat_map(|question| &question.choices);
            let mut solutions: Vec<&str> = choices.map(|choice| choice.explanation.as_str()).collect();
            solutions.push(&explained.takeaway);
            for text in solutions {
                let start: String = text.chars().take(30).collect();
                assert!(!output.out.contains(&start), "{} {format} reveals `{start}`", file.name);
            }

            assert_omits(&output.out, "claims hold");
            assert_omits(&output.out, "\"claims\"");
            assert_omits(&output.out, "\"is_correct\"");
        }
    }

    let revealed = dir.run_expecting(exit::OK, "lesson retry-storm --seed 5 --reveal");
    assert_contains(&revealed.out, "claims hold");
}

#[test]
fn answering_prints_only_the_results() {
    let answers = student_answers("latency-not-bandwidth", "ada", "4800", Choices::Wrong);
    let arguments = format!("lesson latency-not-bandwidth --student ada --answer {answers}");
    let output = TestDir::new().run_expecting(exit::OK, &arguments).out;
    assert!(
        output.starts_with("\nResults\n\n1. 4800 ms: within tolerance. The answer is "),
        "{output}"
    );

    // Every explanation has the letter of its choice, including that of the wrong answer.
    let (_, explanations) = output.split_once("incorrect. The answer is ").unwrap();
    let letters: String = explanations
        .lines()
        .filter_map(|line| line.strip_prefix("   ")?.split_once(") "))
        .map(|(letter, _)| letter)
        .collect();
    assert!(letters.starts_with("abc"), "{output}");
}

/// Edits the submissions in `class`, and adds further files. The comments name the expected states.
fn tamper_with_submissions(dir: &TestDir) {
    let file = |student: &str| format!("class/{student}-retry-storm.json");
    let read = |student: &str| dir.read(file(student));

    // `ok`: a byte order mark, other line endings and a neutral file name are harmless.
    dir.write(&file("bob"), &format!("\u{feff}{}", read("bob").replace('\n', "\r\n")));
    std::fs::rename(dir.path(&file("zoe")), dir.path("class/homework.json")).unwrap();

    // `edited`: eve corrects her number.
    dir.write(&file("eve"), &read("eve").replace("\"99\"", "\"0\""));
    // `wrong_version`.
    dir.write(
        &file("old"),
        &read("old").replace("\"lesson_version\": 3", "\"lesson_version\": 0"),
    );
    // `duplicate`, which counts for both copies.
    std::fs::create_dir(dir.path("class/late")).unwrap();
    dir.write("class/late/two-retry-storm.json", &read("two"));
    // `renamed`: mal hands in ada's file.
    dir.write(&file("mal"), &read("ada"));
    // `unreadable`.
    dir.write("class/notes.json", "{}");
}

#[test]
fn grading_reports_scores_and_tampered_submissions() {
    let dir = TestDir::new();
    let submit = |student: &str, answers: &str| {
        dir.run_expecting(
            exit::OK,
            &format!("lesson retry-storm --student {student} --out class --answer {answers}"),
        );
    };
    // The lesson has a numeric question, for which 0 is correct, and two with choices.
    let ada = student_answers("retry-storm", "ada", "0", Choices::Correct);
    let bob = student_answers("retry-storm", "bob", "0", Choices::Wrong);
    submit("ada", &ada);
    submit("bob", &bob);
    submit("eve", &student_answers("retry-storm", "eve", "99", Choices::Correct));
    submit("old", &student_answers("retry-storm", "old", "0", Choices::Correct));
    submit("two", &student_answers("retry-storm", "two", "0", Choices::Correct));
    submit("zoe", &ada);

    let again = dir.run_expecting(
        exit::USAGE,
        "lesson retry-storm --student ada --out class --answer 0,a,a",
    );
    assert_contains(&again.err, "already exists and is not overwritten");

    tamper_with_submissions(&dir);

    let output = dir.run_expecting(exit::VIOLATION, "lesson grade class --format json");
    let summary = output.last();
    for (state, count) in [
        ("files", 9),
        ("ok", 3),
        ("edited", 1),
        ("renamed", 1),
        ("duplicate", 2),
        ("wrong_version", 1),
        ("unreadable", 1),
    ] {
        assert_eq!(summary[state], count, "{state} in {}", output.out);
    }

    let csv = dir.run_expecting(exit::VIOLATION, "lesson grade class --csv");
    assert!(
        csv.out
            .starts_with("student,lesson,score,max_score,answer,state,reason,file\n"),
        "{}",
        csv.out
    );
    assert_contains(
        &csv.out,
        &format!("ada,retry-storm,3,3,\"{ada}\",ok,,ada-retry-storm.json"),
    );
    assert_contains(&csv.out, &format!("bob,retry-storm,1,3,\"{bob}\",ok,"));

    dir.run_expecting(exit::BAD_INPUT, "lesson grade nowhere");
}

/// The background and a progress message are printed before the simulation starts, so that the user has something to
/// read.
#[cfg(unix)]
#[test]
fn background_is_printed_before_the_simulation() {
    for (name, before, after) in [
        ("retry-storm", "garbage", "1. The stall is over"),
        ("dns-is-slow", "Is it an attack", "You have 30 minutes"),
    ] {
        let shell_command = format!("{} lesson {name} 2>&1 < /dev/null", env!("CARGO_BIN_EXE_schism"));
        let output = Command::new("sh").args(["-c", &shell_command]).output().unwrap();
        let message = String::from_utf8(output.stdout).unwrap();

        let offsets = [before, "Simulating ...", after]
            .map(|part| message.find(part).unwrap_or_else(|| panic!("{part}: {message}")));
        assert!(offsets.is_sorted(), "{message}");
    }
}

#[test]
fn invalid_arguments_report_allowed_values() {
    let dir = TestDir::new();
    for (args, code, expected) in [
        ("lesson retry-strom", exit::BAD_INPUT, "`retry-storm`?"),
        (
            "lesson retry-storm --answer 1",
            exit::USAGE,
            "expected 3 answers, found 1",
        ),
        ("lesson retry-storm --answer 1,z,a", exit::USAGE, "allowed: a, b, c, d"),
        (
            "lesson retry-storm --answer 150,a,a",
            exit::USAGE,
            "`150` is out of range; allowed: 0 to 100",
        ),
        (
            "lesson dns-outage --answer=-27,a",
            exit::USAGE,
            "allowed: 0 or more queries",
        ),
        (
            "lesson retry-storm --student ../x --answer 1,a",
            exit::USAGE,
            "expected 1 to 64",
        ),
        ("lesson retry-storm --html page.html", exit::USAGE, "--reveal"),
        (
            "lesson retry-storm --ask 1",
            exit::USAGE,
            "`retry-storm` is a lesson and does not accept --ask; answer with --answer 50,a,a",
        ),
        ("lesson", exit::USAGE, "Usage"),
    ] {
        let output = dir.run_expecting(code, args);
        assert!(output.err.contains(expected), "{args}: {}", output.err);
    }
}

#[test]
fn custom_lesson_runs_by_path() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("retry-storm").unwrap().text;
    dir.write("own.toml", &text.replace("stall_s = 2.0", "stall_s = 1.5"));
    let custom = dir
        .run_expecting(exit::OK, "lesson own.toml --reveal --format json")
        .last();
    assert_ne!(
        custom["digest"],
        dir.run_expecting(exit::OK, "lesson retry-storm --reveal --format json")
            .last()["digest"]
    );

    let answered = dir.run_expecting(exit::OK, "lesson own.toml --answer 0,a,a").out;
    assert!(
        answered.contains("To see all measurements:\n  schism lesson own.toml --seed 0 --reveal"),
        "{answered}"
    );
}

#[test]
fn invalid_parameter_of_custom_lesson_is_reported_with_its_line() {
    let dir = TestDir::new();
    let text = find_builtin_lesson("retry-storm").unwrap().text;
    dir.write("own.toml", &text.replace("stall_s = 2.0", "stall_s = \"2 s\""));
    let line = text.lines().position(|line| line == "stall_s = 2.0").unwrap() + 1;
    let output = dir.run_expecting(exit::BAD_INPUT, "lesson own.toml");
    assert_contains(&output.err, &format!("own.toml:{line}:"));
}

#[test]
fn question_without_an_answer_under_modified_parameters_is_skipped() {
    let dir = TestDir::new();
    let head_of_line = find_builtin_lesson("head-of-line").unwrap().text;
    dir.write("own.toml", &head_of_line.replace("work_ms = 1000.0", "work_ms = 30.0"));
    let output = dir.run_expecting(exit::OK, "lesson own.toml");
    assert_contains(&output.out, "question 3 is skipped");
}

#[test]
fn scenario_is_rejected_as_a_lesson() {
    let dir = TestDir::new();
    let (_, scenario_text) = schism_core::scenario::built_in_sources()[0];
    dir.write("scenario.toml", scenario_text);
    let output = dir.run_expecting(exit::BAD_INPUT, "lesson scenario.toml");
    assert_contains(&output.err, "scenario.toml is not a lesson file");
}

#[test]
fn lesson_is_written_as_slides_or_else_as_charts() {
    let dir = TestDir::new();
    for (arguments, expected) in [
        ("retry-storm --reveal", "claims hold"),
        ("raft-figure-8", "text of the slide"),
        ("split-brain --reveal", "text of the slide"),
    ] {
        dir.run_expecting(exit::OK, &format!("lesson {arguments} --seed 7 --html page.html"));
        let page = std::fs::read_to_string(dir.path("page.html")).unwrap();
        assert!(page.contains(expected), "{arguments}");
    }
}

#[test]
fn edited_lesson_names_the_slides_that_it_leaves_out() {
    let dir = TestDir::new();
    let text = include_str!("../../../classroom/lessons/raft-figure-8.toml");
    dir.write(
        "mine.toml",
        &text.replace("current_term_copies = 3", "current_term_copies = 2"),
    );

    let output = dir.run_expecting(exit::OK, "lesson mine.toml --html page.html");
    assert_contains(&output.out, "slide 9 is left out");
    assert!(dir.path("page.html").exists());
}

mod chapters {
    //! Checks that each lesson's chapter contains the lesson's actual output.

    use super::*;
    use rayon::prelude::*;
    use schism_classroom::lessons::case_study::all_cases;
    use std::path::{Path, PathBuf};

    /// The seed of every transcript.
    const SEED: u64 = 7;

    /// Returns the command that shows a lesson's questions, and the command that answers them.
    fn commands(file: &LessonFile) -> [String; 2] {
        let ask = format!("lesson {} --seed {SEED}", file.name);
        let answer = format!("{ask} --answer {}", file.lesson.example_answers());
        [ask, answer]
    }

    fn chapter(name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../docs/lessons")
            .join(name)
    }

    /// Compares a chapter's transcript of `commands` with their actual output. If `BLESS` is set, updates the chapter
    /// instead.
    fn check_transcript(page: &str, commands: &[String], dir: &TestDir) {
        let first_command = &commands[0];
        let path = chapter(page);
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let opening = format!("```console\n$ cargo run -- {first_command}\n");
        let (before, rest) = text
            .split_once(&opening)
            .unwrap_or_else(|| panic!("{} has no transcript of `{first_command}`", path.display()));
        let (documented, after) = rest.split_once("```").unwrap();

        // The opening includes the first command, so only the others need a prompt.
        let output = |command: &String| run_offline(dir, &format!("{command} --ascii")).out;
        let mut printed = output(first_command);
        for next in &commands[1..] {
            printed += &format!("$ cargo run -- {next}\n{}", output(next));
        }
        assert!(!printed.contains(" ."), "a quantity is missing its unit in:\n{printed}");
        assert!(
            printed.lines().all(|line| line.chars().count() <= 80),
            "a line is too long in:\n{printed}"
        );

        if documented == printed {
            return;
        }

        let may_write = std::env::var_os("BLESS").is_some() && std::env::var_os("CI").is_none();
        assert!(
            may_write,
            "{} shows\n{}\nbut the command prints\n{printed}\nto update it, run:\n  BLESS=1 cargo test -p schism-cli \
             --test cli chapters",
            path.display(),
            documented
        );
        std::fs::write(&path, format!("{before}{opening}{printed}```{after}")).unwrap();
    }

    #[test]
    fn lesson_transcripts_are_current() {
        let dir = TestDir::checkout();
        let chapters: Vec<_> = builtin_lessons()
            .iter()
            .map(|file| (format!("{}.md", file.name), commands(file)))
            .collect();
        chapters
            .par_iter()
            .with_max_len(1)
            .for_each(|(page, commands)| check_transcript(page, commands, &dir));
    }

    #[test]
    fn case_transcripts_are_current() {
        let dir = TestDir::checkout();
        for case in all_cases() {
            let case = case.shuffled(SEED);
            let letter = find_choice_letter(&case.causes, |cause| cause.correct);
            let cause = case.causes.iter().find(|cause| cause.correct).unwrap();
            let inquiries: Vec<String> = cause.decided_by.iter().map(usize::to_string).collect();
            let inquiries = inquiries.join(",");
            let command = format!(
                "lesson {} --seed {SEED} --ask {inquiries} --cause {letter} --fix a",
                case.name
            );
            check_transcript("cases.md", &[command], &dir);
        }
    }

    #[test]
    fn teacher_guide_links_every_lesson() {
        let page = std::fs::read_to_string(chapter("README.md")).unwrap();
        for file in builtin_lessons() {
            assert!(
                page.contains(&format!("({}.md)", file.name)),
                "docs/lessons/README.md does not link {}",
                file.name
            );
        }
    }
}

/// Checks that the span kinds agree with what the lessons measure independently.
mod span_kinds {
    use super::*;

    /// Returns the mean time per request in spans of `kind`.
    fn mean_ms(timelines: &[RequestTimeline], kind: SpanKind) -> f64 {
        let matching = timelines
            .iter()
            .flat_map(|timeline| &timeline.spans)
            .filter(|span| span.kind == kind);
        let sum: Duration = matching.map(|span| span.until - span.from).sum();
        sum.div_duration_f64(Duration::from_millis(1)) / timelines.len() as f64
    }

    fn measured(run: &VariantRun, claim: &str) -> f64 {
        run.results
            .measured
            .iter()
            .find(|measurement| measurement.claim == claim)
            .map(|measurement| measurement.value)
            .unwrap()
    }

    #[test]
    fn distance_and_queueing_match_the_delays_per_page() {
        for run in run_lesson(&find_lesson("latency-not-bandwidth").unwrap(), 7).runs {
            let timelines = &run.results.timelines;
            let distance = mean_ms(timelines, SpanKind::Distance);
            let queue = mean_ms(timelines, SpanKind::Queueing);
            let expected_distance = measured(&run, "propagation delay per page");
            let expected_queue = measured(&run, "queueing delay per page");

            // The lesson counts all remaining time as propagation delay. Each of the 30 responses is rounded to a tick, and
            // those rounding errors are included.
            assert!(
                (0.0..=31.0).contains(&(expected_distance - distance)),
                "{distance} and {expected_distance}"
            );
            assert!((queue - expected_queue).abs() < 0.1, "{queue} and {expected_queue}");
        }
    }

    /// Each file of the first page spends one second being processed and 40 ms in flight in each direction.
    #[test]
    fn processing_is_separate_from_distance() {
        let head_of_line = find_lesson("head-of-line").unwrap();
        for run in run_lesson(&head_of_line, 7).runs {
            let page = &run.results.timelines[..50];
            let processing = mean_ms(page, SpanKind::Processing);
            let distance = mean_ms(page, SpanKind::Distance);

            assert!(
                (1000.0..1010.0).contains(&processing),
                "{}: {processing}",
                run.setup.variant
            );
            assert!((80.0..100.0).contains(&distance), "{}: {distance}", run.setup.variant);
        }
    }

    /// In these variants, requests wait for a long time. None of that may be attributed to distance, so each span of
    /// that kind must stay within a few network latencies.
    #[test]
    fn queueing_and_waiting_for_lost_responses_are_not_distance() {
        let seed = 7;
        let overrides = "phones = 100000\naccepted_per_s = 1000.0".parse().unwrap();
        for (name, changes, variant, max_distance_ms) in [
            (
                "consistency-or-availability",
                toml::Table::new(),
                "dual-primary",
                4 * 10,
            ),
            ("million-connections", overrides, "one-address", 4 * 20),
        ] {
            let model = find_lesson(name).unwrap().model.with_parameters(&changes).unwrap();
            let run = lessons::compare_variants(&*model, model.variant(variant), seed)
                .unwrap()
                .runs
                .remove(0);

            let spans = run.results.timelines.iter().flat_map(|timeline| &timeline.spans);
            let distances = spans.filter(|span| span.kind == SpanKind::Distance);
            let longest = distances.max_by_key(|span| span.until - span.from).unwrap();
            assert!(
                longest.until - longest.from <= Duration::from_millis(max_distance_ms),
                "{name}: {longest:?}"
            );
        }
    }

    #[test]
    fn request_that_timed_out_is_not_served() {
        let one_region = find_lesson("one-region").unwrap();
        let comparison =
            lessons::compare_variants(&*one_region.model, one_region.model.variant("ipv6-first"), 7).unwrap();
        let timelines = comparison.runs[0]
            .results
            .timelines
            .iter()
            .filter(|timeline| timeline.at > ScenarioTime::from_secs(5));
        let (served, unserved): (Vec<&RequestTimeline>, Vec<&RequestTimeline>) =
            timelines.partition(|timeline| timeline.served == Some(true));

        let percent_unserved = 100.0 * unserved.len() as f64 / (served.len() + unserved.len()) as f64;
        let expected = measured(&comparison.runs[0], "failure rate, all users");
        assert!(
            (percent_unserved - expected).abs() < 0.5,
            "{percent_unserved} and {expected}"
        );
    }

    #[test]
    fn requests_queue_only_during_the_retry_storm() {
        let seed = 7;
        let comparison = run_lesson(&find_lesson("retry-storm").unwrap(), seed);
        let storm = &comparison
            .runs
            .iter()
            .find(|run| run.setup.variant == "immediate")
            .unwrap()
            .results
            .timelines;

        // The stall that starts the storm is at 12 s, so the first 10 s are undisturbed.
        let (before, after): (Vec<RequestTimeline>, Vec<RequestTimeline>) = storm
            .iter()
            .filter(|timeline| timeline.ended.is_some())
            .cloned()
            .partition(|timeline| timeline.at < ScenarioTime::from_secs(10));

        assert!(mean_ms(&before, SpanKind::Queueing) < 10.0);
        assert!(mean_ms(&after, SpanKind::Queueing) > 1000.0);
        assert!(
            before.iter().all(|timeline| timeline.served == Some(true)),
            "every request before the stall must be served"
        );
    }
}
