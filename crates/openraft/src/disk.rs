//! The storage of a node that outlives its processes.

use schism_sim::host::Host;
use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A node's simulated disk. It survives restarts, and is empty after the machine has been replaced.
pub struct Disk {
    location: Location,
    /// The name that separates this storage from the others on its host, if there are any.
    subdirectory: Option<String>,
    /// The directory, once the application has asked for it.
    dir: OnceCell<PathBuf>,
    keeps_values: Cell<bool>,
}

/// The parts of a [`Disk`] for which the application has asked.
#[derive(Clone, Copy)]
pub(crate) struct DiskUse {
    /// [`Disk::dir`], which is itself subject to disk faults.
    pub has_files: bool,
    /// [`Disk::keep`].
    pub keeps_values: bool,
}

/// The process in which the storage runs.
pub(crate) enum Location {
    /// That of the simulator, on this host.
    Simulator(Host),
    /// One of its own, in which the simulated disk is an ordinary directory.
    #[cfg(feature = "threads")]
    OwnProcess,
}

/// The values of [`Disk::keep`].
type KeptValues = RefCell<BTreeMap<KeptKey, Box<dyn Any>>>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct KeptKey {
    /// The number of disks that the host had before.
    wipe_count: u32,
    subdirectory: Option<String>,
    name: String,
}

impl Disk {
    pub(crate) fn new(location: Location, subdirectory: Option<&str>) -> Disk {
        Disk {
            location,
            subdirectory: subdirectory.map(str::to_owned),
            dir: OnceCell::new(),
            keeps_values: Cell::new(false),
        }
    }

    pub(crate) fn usage(&self) -> DiskUse {
        DiskUse {
            has_files: self.dir.get().is_some(),
            keeps_values: self.keeps_values.get(),
        }
    }

    /// Returns the node's data directory. A crash keeps all writes, but destructors cannot add
    /// any. A power loss discards or tears the unsynced ones, and can interrupt any write or sync. These can also fail.
    /// The test does not pass if the log is in other files, or if the storage syncs one or reads it after a restart.
    ///
    /// # Panics
    /// Panics if this machine lacks FUSE or user namespaces. The test then fails with the remedy.
    #[cfg(target_os = "linux")]
    pub fn dir(&self) -> &std::path::Path {
        self.dir.get_or_init(|| {
            let mut dir = match &self.location {
                Location::Simulator(host) => host.data_dir().to_owned(),
                #[cfg(feature = "threads")]
                Location::OwnProcess => PathBuf::from(schism_linux::DATA_DIR),
            };

            if let Some(subdirectory) = &self.subdirectory {
                dir.push(subdirectory);
                std::fs::create_dir(&dir).expect("only a host without faults has subdirectories");
            }
            dir
        })
    }

    /// Returns a clone of the value called `name`, and first calls `create` if this disk has none. If clones share their
    /// data, as those of an `Arc` do, every change survives crashes and power losses.
    ///
    /// # Panics
    /// Panics if the value has another type. With `threads = true`, it ends the test without a verdict, because no memory
    /// outlives the process of the storage.
    pub fn keep<T: Clone + 'static>(&self, name: &str, create: impl FnOnce() -> T) -> T {
        let host = self.host();
        self.keeps_values.set(true);
        let key = KeptKey {
            wipe_count: host.disk_wipe_count(),
            subdirectory: self.subdirectory.clone(),
            name: name.to_owned(),
        };
        let values = host.run_local::<KeptValues>();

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

    fn host(&self) -> &Host {
        match &self.location {
            Location::Simulator(host) => host,
            #[cfg(feature = "threads")]
            Location::OwnProcess => crate::threads::reject(
                "`Disk::keep` is not available with `threads = true`, because no memory outlives the process of the \
                 storage; use files in `Disk::dir`",
            ),
        }
    }
}
