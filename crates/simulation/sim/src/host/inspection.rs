//! Access to the programs of a host from outside the simulation, between steps or while a run is stopped.

use super::Host;
use std::cell::RefCell;
use std::path::PathBuf;
use std::rc::{Rc, Weak};

/// A process of an unmodified program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessInfo {
    /// The process ID outside the simulation.
    pub pid: i32,
    /// The file name of the executable.
    pub name: String,
    /// Whether the process is a shell or a client adapter, and so is unlikely to be the one under test.
    pub is_auxiliary: bool,
}

/// The unmodified programs of a host.
pub trait HostPrograms {
    /// Returns the processes, oldest first.
    fn processes(&self) -> Vec<ProcessInfo>;

    /// Sends the signal with this name, such as `QUIT`, to a process. Returns `false` if there is no such signal.
    fn send_signal(&self, pid: i32, signal: &str) -> bool;

    /// Stops a process and ends its tracing, so that a debugger can attach. The run cannot continue afterwards.
    fn detach(&self, pid: i32);

    /// Returns the path of the data directory, unless it is on the simulated disk.
    fn data_dir_in_memory(&self) -> Option<PathBuf>;

    /// Has the kernel write the modified pages of shared mappings to the simulated disk.
    ///
    /// # Errors
    /// Returns an error if the data directory is inaccessible.
    fn write_back(&self) -> std::io::Result<()>;
}

type ProgramsSlot = RefCell<Option<Weak<dyn HostPrograms>>>;

#[doc(hidden)]
impl Host {
    /// Sets the result of [`Host::programs`].
    pub fn set_programs(&self, programs: Weak<dyn HostPrograms>) {
        self.run_local::<ProgramsSlot>().replace(Some(programs));
    }

    /// Returns the programs of this host, or `None` if it has never started one.
    pub fn programs(&self) -> Option<Rc<dyn HostPrograms>> {
        self.run_local::<ProgramsSlot>().borrow().as_ref()?.upgrade()
    }
}
