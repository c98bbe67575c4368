//! The order of tasks that are ready at one instant. tokio runs them first in, first out, so that no seed would ever try another
//! order, and no race within a node would show. Here a task that is woken sometimes lets others go first.
//!
//! Only in nodes of somebody else's service: what the testbed's own systems do is compared from version to version.

use std::task::Context;

/// One time in so many a woken task goes to the end of the queue,
const ONE_IN: u64 = 4;
/// and from there again, up to two to this power times: what it races with may take several steps.
const MOST_DOUBLINGS: u64 = 6;

/// How often a task still lets others go first before it does something; `None`: that is not decided yet.
#[derive(Debug, Default)]
pub(crate) struct Turn(Option<u32>);

impl Turn {
    /// Whether the task goes to the end of the queue, in which case it has been woken again. Ask before each step that it could
    /// make, and return `Pending` while this is true. `draw` gives a random number, or none where the order is tokio's.
    pub(crate) fn waits(&mut self, draw: impl FnOnce() -> Option<u64>, context: &Context<'_>) -> bool {
        if self.0.is_none() {
            let Some(drawn) = draw() else { return false };
            self.0 = Some(if drawn.is_multiple_of(ONE_IN) { 1 << (drawn / ONE_IN % MOST_DOUBLINGS) } else { 0 });
        }
        match self.0.take() {
            None | Some(0) => false,
            Some(left) => {
                self.0 = Some(left - 1);
                context.waker().wake_by_ref();
                true
            }
        }
    }
}
