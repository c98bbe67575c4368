//! The inputs of external programs that the scenario and the seed do not determine.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The files that the programs of a run read, and the machine on which they ran.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ProgramInputs {
    /// The files of the system under test: its executables, scripts and configuration.
    pub programs: BTreeSet<PathBuf>,
    /// The other files, such as interpreters, libraries and caches.
    pub files: BTreeSet<PathBuf>,
    /// The properties of the machine that cannot be hidden from a simulated process, by name.
    pub machine: BTreeMap<String, String>,
}

impl ProgramInputs {
    /// Returns `true` if any program ran as a simulated process.
    pub fn has_processes(&self) -> bool {
        !self.machine.is_empty()
    }
}
