//! Locking of the state that the hosts of a run share.

use std::sync::{Mutex, MutexGuard};

/// Locks a mutex, ignoring poisoning.
///
/// A run is single-threaded and a panic ends it, so inconsistent state is never observed.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
