//! State that the tasks of a node share.

use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A handle to a value that only its store changes. Clones refer to the same value.
#[derive(Debug, Default)]
pub struct Shared<T>(Arc<Mutex<T>>);

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Shared<T> {
        Shared(self.0.clone())
    }
}

impl<T> Shared<T> {
    pub(crate) fn new(value: T) -> Shared<T> {
        Shared(Arc::new(Mutex::new(value)))
    }

    /// Borrows the value. The result must be dropped before the next `await`, and before the value is borrowed again.
    pub fn read(&self) -> impl Deref<Target = T> {
        self.lock()
    }

    /// A panic ends the node, so the lock can be poisoned only for a test that examines the value afterwards.
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
