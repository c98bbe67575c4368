//! Audits the output of `compare` on generated scenarios.
//!
//! Each cell and each sentence is computed again from the scenario, the history, the attempts and the trace. The rules are
//! slow and simple, and use no code of the checks, the metrics or the reports.
//!
//! * [`scenarios`]: scenarios as people write them.
//! * [`output`]: splits the printed text into cells and sentences.
//! * [`leaders`], [`registers`]: what happened in a run.
//! * [`rules`]: compares the two.
//!
//! ```text
//! PROPTEST_CASES=3000 PROPTEST_RNG_SEED=1 cargo test -p schism-system-tests --test comparison_audit -- --nocapture
//! ```

mod leaders;
mod output;
mod registers;
mod rules;
mod scenarios;

use output::Output;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};
use rules::Audit;
use scenarios::{Draft, drafts};
use schism_commands::report::Report;
use schism_commands::report::system_comparison::ComparisonReport;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_report::TerminalStyle;
use schism_report::compare::compare;
use schism_run::RunOptions;
use schism_scenario::Scenario;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Compares both stores under `draft`. Returns the verdict of each, or else all disagreements and the output.
fn audit(draft: &Draft) -> Result<Vec<String>, String> {
    let scenario = Scenario::parse("audit", &draft.to_string()).map_err(|error| error.to_string())?;
    let comparison = compare(scenario, &[RAFT, DUAL_PRIMARY], draft.seed, &RunOptions::default()).unwrap();
    let report = ComparisonReport {
        comparison: &comparison,
        verbose: true,
    };
    let text = report.to_text(TerminalStyle::PLAIN);

    let mut verdicts = Vec::new();
    let mut disagreements = Vec::new();
    for (column, run) in comparison.runs.iter().enumerate() {
        let system = &run.outcome.system;
        let output = Output::parse(&text, column, system);
        verdicts.push(format!("{system}: {}", output.cell("verdict")));

        for disagreement in Audit::new(draft, run, &output).find_disagreements() {
            disagreements.push(format!("{system}: {disagreement}"));
        }
    }

    if disagreements.is_empty() {
        Ok(verdicts)
    } else {
        Err(format!("{}\n\n{text}", disagreements.join("\n")))
    }
}

#[test]
fn comparison_is_true_in_generated_scenarios() {
    let config = contextualize_config(ProptestConfig {
        cases: 48,
        rng_seed: RngSeed::Fixed(0),
        failure_persistence: None,
        // Each iteration runs both stores.
        max_shrink_iters: 100,
        ..ProptestConfig::default()
    });

    let counts: RefCell<BTreeMap<String, u32>> = RefCell::default();
    let result = TestRunner::new(config).run(&drafts(), |draft| {
        for verdict in audit(&draft).map_err(TestCaseError::fail)? {
            *counts.borrow_mut().entry(verdict).or_default() += 1;
        }
        Ok(())
    });
    if let Err(error) = result {
        panic!("{error}");
    }

    // Most rules would hold for runs in which nothing happens.
    let counts = counts.into_inner();
    println!("{counts:#?}");
    for verdict in ["raft: pass", "dual-primary: pass", "dual-primary: split-brain"] {
        assert!(counts.contains_key(verdict), "no scenario ended in `{verdict}`");
    }
}
