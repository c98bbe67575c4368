//! The storage of a node that outlives its processes.

use schism_sim::host::Host;
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// A node's simulated disk. It survives restarts, and is empty after the machine has been replaced.
pub struct Disk {
    host: Host,
    has_files: Cell<bool>,
}

/// The values of [`Disk::keep`], by the number of disks that the host had before, and by name.
type KeptValues = RefCell<BTreeMap<(u32, String), Box<dyn Any>>>;

impl Disk {
    pub(crate) fn new(host: &Host) -> Disk {
        Disk {
            host: host.clone(),
            has_files: Cell::new(false),
        }
    }

    /// Returns whether the application has asked for the directory, which is itself subject to disk faults.
    pub(crate) fn has_files(&self) -> bool {
        self.has_files.get()
    }

    /// Returns the node's data directory. A crash keeps all writes, but destructors cannot add
    /// any. A power loss discards or tears the unsynced ones, and can interrupt any write or sync. These can also fail.
    ///
    /// # Panics
    /// Panics if this machine lacks FUSE or user namespaces. The test then fails with the remedy.
    #[cfg(target_os = "linux")]
    pub fn dir(&self) -> &std::path::Path {
        self.has_files.set(true);
        self.host.data_dir()
    }

    /// Returns a clone of the value called `name`, and first calls `create` if this disk has none. If clones share their
    /// data, as those of an `Arc` do, every change survives crashes and power losses.
    ///
    /// # Panics
    /// Panics if the value has another type.
    pub fn keep<T: Clone + 'static>(&self, name: &str, create: impl FnOnce() -> T) -> T {
        let key = (self.host.disk_wipe_count(), name.to_owned());
        let values = self.host.run_local::<KeptValues>();

        if let Some(kept) = values.borrow().get(&key) {
            let value = kept.downcast_ref::<T>();
            return value
                .unwrap_or_else(|| panic!("`{name}` is kept with two types; use two names"))
                .clone();
        }

        let value = create();
        values.borrow_mut().insert(key, Box::new(value.clone()));
        value
    }
}
