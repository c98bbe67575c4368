//! Seeded reordering of tasks that are ready at the same instant.
//!
//! tokio polls ready tasks in FIFO order, so no seed would expose a race within a node. This module makes a woken task
//! sometimes yield to the other tasks first. It applies only to nodes of the user's service, because runs of the
//! built-in systems are compared across versions.

use std::task::Context;

/// A woken task yields with a probability of one in this number.
const YIELD_ONE_IN: u64 = 4;
/// The exclusive upper bound on `k`, where a delayed task yields 2^k times. Yielding once is not always enough, because
/// a competing task may need several polls to make progress.
const YIELD_EXPONENT_BOUND: u64 = 6;

/// The number of times that a task must still yield before it runs, or `None` if not yet decided.
#[derive(Debug, Default)]
pub(crate) struct RandomYield(Option<u32>);

impl RandomYield {
    /// Returns whether the task must yield to other tasks.
    ///
    /// Call this method before each poll. If it returns `true`, return `Pending`; the task has already been scheduled
    /// to run again. `sample` must return a random number, or `None` to keep tokio's order.
    pub(crate) fn should_yield(&mut self, sample: impl FnOnce() -> Option<u64>, context: &Context<'_>) -> bool {
        let remaining = match self.0.take() {
            Some(remaining) => remaining,
            None => sample().map_or(0, yield_count),
        };
        if remaining == 0 {
            return false;
        }

        self.0 = Some(remaining - 1);
        context.waker().wake_by_ref();
        true
    }
}

/// Returns the number of times that a woken task yields.
fn yield_count(random: u64) -> u32 {
    if !random.is_multiple_of(YIELD_ONE_IN) {
        return 0;
    }

    let exponent = (random / YIELD_ONE_IN) % YIELD_EXPONENT_BOUND;
    1 << exponent
}
