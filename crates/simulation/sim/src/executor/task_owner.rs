//! The host to which a task belongs, and the host whose code is running.

use super::process_table::ProcessTable;
use schism_trace::HostId;
use std::any::Any;
use std::cell::RefCell;
use std::mem;
use std::sync::Arc;

/// The panic message for code that needs a host and runs outside one.
pub(crate) const NO_CURRENT_HOST: &str = "no current host: spawn the task through Host::spawn";

/// The part of a host that the executor needs to run its tasks.
pub(crate) trait TaskOwner: Any + Send + Sync {
    /// Returns the ID of the host.
    fn id(&self) -> HostId;

    /// Returns the table that holds the state of the host's process.
    fn processes(&self) -> &ProcessTable;
}

thread_local! {
    /// The owner of the task that is being polled or dropped.
    static CURRENT: RefCell<Option<Arc<dyn TaskOwner>>> = const { RefCell::new(None) };
}

/// Returns the owner of the running task, or `None` outside a simulation.
pub(crate) fn current_owner() -> Option<Arc<dyn TaskOwner>> {
    // This may be called while the thread's locals are being destroyed.
    CURRENT.try_with(|owner| owner.borrow().clone()).ok()?
}

/// A guard that makes an owner the current one.
pub(crate) struct CurrentOwnerGuard<'a>(&'a mut Option<Arc<dyn TaskOwner>>);

impl CurrentOwnerGuard<'_> {
    /// Swaps `owner` with the current owner until the guard is dropped.
    pub(crate) fn enter(owner: &mut Option<Arc<dyn TaskOwner>>) -> CurrentOwnerGuard<'_> {
        CURRENT.with_borrow_mut(|current| mem::swap(current, owner));
        CurrentOwnerGuard(owner)
    }
}

impl Drop for CurrentOwnerGuard<'_> {
    fn drop(&mut self) {
        CURRENT.with_borrow_mut(|current| mem::swap(current, self.0));
    }
}
