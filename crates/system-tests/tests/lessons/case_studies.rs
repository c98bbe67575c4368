//! Tests that the evidence, causes and fixes of each case study agree with its runs.

use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::predictions::Measurement;
use schism_lessons::lessons::case_study::{CaseRun, CaseStudy, LookalikeRun, all_cases};
use schism_lessons::lessons::choice_simulation::{simulate_choice, validate_simulations};
use schism_lessons::lessons::question::{ChoiceSimulation, find_choice_letter};
use schism_lessons::lessons::{compare_variants, find_lesson};
use std::sync::Arc;

const SEED: u64 = 3;

#[test]
fn correct_letters_differ_between_cases() {
    // For each case, collect the letters of the correct cause and the correct fix under ten seeds.
    let mut letters: Vec<Vec<String>> = Vec::new();
    for case in all_cases() {
        let mut cause_letters = Vec::new();
        let mut fix_letters = Vec::new();
        for seed in 0..10 {
            let shuffled = case.clone().shuffled(seed);
            cause_letters.push(find_choice_letter(&shuffled.causes, |cause| cause.correct));
            fix_letters.push(find_choice_letter(&shuffled.fix.choices, |choice| choice.correct));
        }
        letters.push(cause_letters);
        letters.push(fix_letters);
    }

    // Each sequence uses the first three letters, and differs from all earlier sequences.
    for (number, sequence) in letters.iter().enumerate() {
        for letter in ["A", "B", "C"] {
            assert!(sequence.contains(&letter.to_string()), "{letters:?}");
        }
        assert!(!letters[..number].contains(sequence), "{letters:?}");
    }
}

/// Asserts that a text has one placeholder for its measured value. Without a value, it must contain no number.
fn assert_every_number_is_measured(case: &CaseStudy, run_result: &CaseRun) {
    for evidence in run_result.findings.iter().chain([&run_result.symptom]) {
        let context = format!("{}: {}", case.name, evidence.text);
        let placeholders = evidence.text.matches("{}").count();
        if evidence.value.is_some() {
            assert_eq!(placeholders, 1, "{context}");
        } else {
            assert_eq!(placeholders, 0, "{context}");
            let has_number = evidence.text.contains(|c: char| c.is_ascii_digit());
            assert!(!has_number, "unmeasured number: {context}");
        }
    }
}

#[test]
fn incident_is_reproducible_and_has_measured_evidence_and_representative_requests() {
    for case in all_cases() {
        let run_result = case.run_incident(SEED).unwrap();
        let rerun = case.run_incident(SEED).unwrap();
        assert_eq!(rerun.digest, run_result.digest, "{}", case.name);

        assert_every_number_is_measured(&case, &run_result);

        if case.inquiries.iter().any(|inquiry| inquiry.shows_traces) {
            let served: Vec<_> = run_result
                .representative_requests
                .iter()
                .map(|request| request.served)
                .collect();
            assert_eq!(
                served,
                [Some(false), Some(true)],
                "{}: expected one failed and one successful request",
                case.name
            );
        }
    }
}

fn model_with_parameters(lesson: &str, simulation: &ChoiceSimulation) -> Arc<dyn LessonModel> {
    let model = find_lesson(lesson).expect(lesson).model;
    model.with_parameters(&simulation.parameters).unwrap()
}

fn assert_shows_symptom(lookalike: &LookalikeRun, context: &str) {
    let model = model_with_parameters(&lookalike.lesson, &lookalike.simulation);
    let variant = model.variant(&lookalike.simulation.variant).unwrap();
    let run = compare_variants(&*model, [variant], SEED).unwrap().runs.remove(0);

    let claim = &lookalike.symptom.claim;
    let Some(Measurement { value, .. }) = run.results.measured.iter().find(|measured| measured.claim == claim) else {
        panic!("{context}: {claim} is not measured");
    };
    assert!(lookalike.symptom.is_met(*value), "{context}: {claim} is {value}");
}

#[test]
fn every_cause_fits_the_symptom_and_is_decided_by_evidence() {
    for case in all_cases() {
        let correct_causes = case.causes.iter().filter(|cause| cause.correct).count();
        assert_eq!(correct_causes, 1, "{}", case.name);

        for cause in &case.causes {
            let context = format!("{}: {}", case.name, cause.text);
            assert!(!cause.decided_by.is_empty(), "{context}: no inquiry decides this cause");
            let exists = |number: &usize| (1..=case.inquiries.len()).contains(number);
            assert!(cause.decided_by.iter().all(exists), "{context}");

            assert_eq!(
                cause.correct,
                cause.lookalike.is_none(),
                "{context}: exactly the incorrect causes need a lookalike run"
            );

            let Some(lookalike) = &cause.lookalike else { continue };
            assert_ne!(lookalike.lesson, case.lesson, "{context}");
            assert_shows_symptom(lookalike, &context);
        }
    }
}

#[test]
fn only_correct_fix_works() {
    for case in all_cases() {
        let model = model_with_parameters(&case.lesson, &case.incident);
        validate_simulations(&*model, &case.fix).unwrap();
        for choice in &case.fix.choices {
            let Some(results) = simulate_choice(&*model, &case.fix, choice, SEED).unwrap() else {
                continue;
            };
            let is_fixed = results.iter().all(|criterion| criterion.met);
            assert_eq!(is_fixed, choice.correct, "{}: {}: {results:?}", case.name, choice.text);
        }
    }
}

#[test]
fn budget_excludes_some_evidence() {
    for case in all_cases() {
        // The time budget covers the inquiries that decide the correct cause, but not all inquiries.
        let all: Vec<usize> = (1..=case.inquiries.len()).collect();
        assert!(case.minutes_for(&all).is_err(), "{}", case.name);
        let needed = &case.causes.iter().find(|cause| cause.correct).unwrap().decided_by;
        assert!(case.minutes_for(needed).is_ok(), "{}", case.name);

        // Inquiries are numbered from 1, so neither of these exists.
        assert!(case.minutes_for(&[0]).is_err());
        assert!(case.minutes_for(&[99]).is_err());
    }
}
