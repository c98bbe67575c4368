//! State that belongs to a host for one run, and that cannot be sent between threads.

use super::Host;
use schism_trace::HostId;
use std::any::Any;
use std::cell::RefCell;
use std::rc::Rc;

thread_local! {
    static VALUES: RefCell<Vec<(HostId, Rc<dyn Any>)>> = RefCell::default();
}

/// A guard that drops the values of this thread's run.
pub(crate) struct RunLocals;

impl Drop for RunLocals {
    fn drop(&mut self) {
        VALUES.take();
    }
}

#[doc(hidden)]
impl Host {
    /// Returns this host's value of type `T`, creating it on first use. The value survives crashes and disk wipes, and
    /// is dropped when the simulation ends.
    pub fn run_local<T: Default + 'static>(&self) -> Rc<T> {
        value_of(self.id())
    }

    /// Like [`Host::run_local`], but all hosts share the value. It is meant for observers, not for the system under test.
    pub fn run_global<T: Default + 'static>(&self) -> Rc<T> {
        value_of(HostId::WORLD)
    }
}

fn value_of<T: Default + 'static>(owner: HostId) -> Rc<T> {
    VALUES.with_borrow_mut(|values| {
        let mut own = values.iter().filter(|(host, _)| *host == owner);
        if let Some(value) = own.find_map(|(_, value)| value.clone().downcast().ok()) {
            return value;
        }

        let value = Rc::<T>::default();
        values.push((owner, value.clone()));
        value
    })
}
