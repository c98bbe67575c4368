//! Runs a lesson's variants and compares the measurements with the predictions.

use rayon::prelude::*;
use schism_lesson_models::model_description::LessonVariant;
use schism_lesson_models::model_trait::{LessonModel, VariantResults, VariantSetup};
use schism_lesson_models::predictions::{CheckedClaim, check_predictions};
use schism_playground::engine::{RequestMonitor, RunProgress};
use schism_run::RunError;
use schism_sim::sim::SimulationError;
use schism_trace::digest::{Digest, DigestHasher, compute};

/// The run of one variant.
#[derive(Debug, Clone)]
pub struct VariantRun {
    /// The input of the run.
    pub setup: VariantSetup,
    /// The results of the run.
    pub results: VariantResults,
    /// The digest of the events, load, faults and measurements.
    pub digest: Digest,
}

/// The runs of a lesson's variants under the same load and faults.
#[derive(Debug, Clone)]
pub struct VariantComparison {
    /// The seed of all runs.
    pub seed: u64,
    /// One run per variant.
    pub runs: Vec<VariantRun>,
    /// The predictions, paired with their measurements.
    pub claims: Vec<CheckedClaim>,
}

impl VariantComparison {
    /// Returns whether there is at least one claim and every claim holds.
    pub fn all_claims_hold(&self) -> bool {
        !self.claims.is_empty() && self.claims.iter().all(|claim| claim.holds)
    }

    /// Returns the combined digest of all runs.
    pub fn digest(&self) -> Digest {
        compute(&self.runs.iter().map(|run| run.digest).collect::<Vec<_>>())
    }
}

/// Runs the variants in parallel and compares the measurements with the predictions.
///
/// # Errors
/// Returns the error of the first variant that cannot be run; see [`schism_run::run`].
///
/// # Panics
/// Panics if the lesson's code panics.
pub fn compare_variants(
    model: &dyn LessonModel,
    variants: impl IntoIterator<Item = &'static LessonVariant>,
    seed: u64,
) -> Result<VariantComparison, RunError> {
    compare_with_progress(model, variants, seed, &|| ())
}

/// Runs the variants like [`compare_variants`], and calls `on_done` after each run.
///
/// # Errors
/// Returns the error of the first variant that cannot be run.
///
/// # Panics
/// Panics if the lesson's code panics.
pub fn compare_with_progress(
    model: &dyn LessonModel,
    variants: impl IntoIterator<Item = &'static LessonVariant>,
    seed: u64,
    on_done: &(dyn Fn() + Sync),
) -> Result<VariantComparison, RunError> {
    let variants: Vec<_> = variants.into_iter().collect();
    let run = |variant| run_variant(model, model.setup(variant, seed));

    // rayon would return any of several errors, so the first is selected afterwards.
    let results: Vec<_> = variants
        .into_par_iter()
        .with_max_len(1)
        .map(run)
        .inspect(|_| on_done())
        .collect();
    let runs = results.into_iter().collect::<Result<_, _>>()?;
    Ok(build_comparison(model, seed, runs))
}

/// Runs the variants like [`compare_variants`], but sequentially, because the WebAssembly build has no threads.
/// Reports to `monitor` before each run and after the last.
///
/// # Errors
/// Returns an error if a variant cannot be run or if `monitor` cancels the runs.
pub fn compare_sequentially(
    model: &dyn LessonModel,
    variants: impl IntoIterator<Item = &'static LessonVariant>,
    seed: u64,
    monitor: RequestMonitor<'_>,
) -> Result<VariantComparison, RunError> {
    let variants: Vec<_> = variants.into_iter().collect();
    let total = variants.len();
    let report = |done| (monitor.on_progress)(RunProgress { done, total });

    let mut runs = Vec::new();
    for variant in variants {
        report(runs.len());
        if !(monitor.should_continue)() {
            return Err(SimulationError::Stopped.into());
        }
        runs.push(run_variant(model, model.setup(variant, seed))?);
    }
    report(total);
    Ok(build_comparison(model, seed, runs))
}

fn build_comparison(model: &dyn LessonModel, seed: u64, runs: Vec<VariantRun>) -> VariantComparison {
    let predictions = model.predict();
    let claims = runs
        .iter()
        .flat_map(|run| check_predictions(&predictions, run.setup.variant, &run.results.measured))
        .collect();
    VariantComparison { seed, runs, claims }
}

/// Runs one variant with the given setup.
///
/// # Errors
/// Returns an error if the simulation cannot be run; see [`schism_run::run`].
///
/// # Panics
/// Panics if the lesson's code panics.
pub(crate) fn run_variant(model: &dyn LessonModel, setup: VariantSetup) -> Result<VariantRun, RunError> {
    let results = model.run(&setup)?;

    let mut hasher = DigestHasher::default();
    hasher.add(setup.variant);
    hasher.add(&setup.load);
    // Use JSON, because postcard cannot encode the flattened representation of faults.
    hasher.add(&serde_json::to_string(&setup.faults).expect("faults serialize to JSON"));
    hasher.add(&results.trace_digest);
    hasher.add(&results.measured);

    Ok(VariantRun {
        setup,
        digest: hasher.finish(),
        results,
    })
}
