//! Generates and shrinks the application's commands.
//!
//! A recording does not hold the commands, which need not be serializable. Like proptest's own regression files, it holds
//! the seed from which the strategy generates them again.

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use schism_scenario::{RunSpec, ShrinkStep, SimplifiedCommand};
use schism_trace::rng;

/// The number of runs in which the commands of a failure are simplified.
const MAX_SHRINK_RUNS: usize = 120;

/// Returns the command of `operation` in the run of `seed`.
pub(crate) fn generate<S: Strategy>(
    strategy: &S,
    seed: u64,
    operation: u32,
    simplified: &[SimplifiedCommand],
) -> S::Value {
    let mut tree = new_tree(strategy, seed, operation);
    if let Some(command) = simplified.iter().find(|command| command.operation == operation) {
        for step in &command.steps {
            take_step(&mut tree, *step);
        }
    }
    tree.current()
}

/// Simplifies each command in the script of `spec`, for as long as the run `still_fails`.
pub(crate) fn simplify(strategy: &impl Strategy, mut spec: RunSpec, still_fails: &dyn Fn(&RunSpec) -> bool) -> RunSpec {
    let writes = spec.script.iter().filter(|scripted| scripted.op.is_write());
    let operations: Vec<u32> = writes.map(|scripted| scripted.id).collect();
    let runs_per_command = MAX_SHRINK_RUNS / operations.len().max(1);

    for operation in operations {
        let original = spec.clone();
        let mut tree = new_tree(strategy, spec.seed, operation);
        let mut steps = Vec::new();
        let mut step = ShrinkStep::Simplify;

        while steps.len() < runs_per_command && take_step(&mut tree, step) {
            steps.push(step);
            let mut candidate = original.clone();
            candidate.settings.simplified_commands.push(SimplifiedCommand {
                operation,
                steps: steps.clone(),
            });

            if still_fails(&candidate) {
                spec = candidate;
                step = ShrinkStep::Simplify;
            } else {
                step = ShrinkStep::Complicate;
            }
        }
    }
    spec
}

/// Each operation has its own random numbers, so that its command stays the same when others are removed.
fn new_tree<S: Strategy>(strategy: &S, seed: u64, operation: u32) -> S::Tree {
    let halves = [0, 1].map(|half| rng::hash(seed, &[operation.into(), half]).to_le_bytes());
    let rng = TestRng::from_seed(RngAlgorithm::XorShift, halves.as_flattened());

    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    strategy
        .new_tree(&mut runner)
        .unwrap_or_else(|reason| panic!("`Application::commands` has generated no command: {reason}"))
}

/// Returns `false` if the tree has no further value in that direction.
fn take_step(tree: &mut impl ValueTree, step: ShrinkStep) -> bool {
    match step {
        ShrinkStep::Simplify => tree.simplify(),
        ShrinkStep::Complicate => tree.complicate(),
    }
}
