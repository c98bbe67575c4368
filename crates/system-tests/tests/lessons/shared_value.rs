//! A value that the hosts of a test share with the test.

use schism_sim::host::lock;
use std::sync::{Arc, Mutex};

#[derive(Clone)]
pub(crate) struct SharedValue<T>(Arc<Mutex<T>>);

impl<T: Default> SharedValue<T> {
    pub(crate) fn new(value: T) -> SharedValue<T> {
        SharedValue(Arc::new(value.into()))
    }

    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut T) -> R) -> R {
        f(&mut lock(&self.0))
    }

    pub(crate) fn take(&self) -> T {
        self.with(std::mem::take)
    }
}
