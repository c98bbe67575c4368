//! A node's folder: files on a disk of its own, for whatever works with files.
//!
//! Only with the feature `files`, and on Linux; elsewhere no host has one.

#[cfg(all(feature = "files", target_os = "linux"))]
mod mounted;

#[cfg(not(all(feature = "files", target_os = "linux")))]
use absent as here;
#[cfg(all(feature = "files", target_os = "linux"))]
use mounted as here;

pub(super) use here::Folder;
pub use here::{begin, found};

/// Why no run of this process can have one, in the words of a test that wants its runs to share it.
pub const ASIDE: &str = "host.folder() needs a process for each run: leave `isolation` at \"process\"";

/// What there is to say of the folders of a run.
#[derive(Debug, Clone, Default)]
pub struct Found {
    /// Why there are none, though a node asked for one.
    pub missing: Option<String>,
    /// The names of threads that worked in them beside the nodes' own.
    pub threads: Vec<String>,
}

#[cfg(not(all(feature = "files", target_os = "linux")))]
mod absent {
    use super::Found;
    use crate::host::fabric::Fabric;
    use schism_trace::HostId;
    use std::path::PathBuf;
    use std::sync::Arc;
    use std::time::Duration;

    /// None.
    pub(crate) struct Folder;

    impl Folder {
        pub(crate) fn new(_host: HostId, _fabric: Arc<Fabric>) -> Folder {
            Folder
        }

        pub(crate) fn begin_step(&self, _now: Duration) {}

        pub(crate) fn end_step(&self) -> (Duration, Option<u32>) {
            (Duration::ZERO, None)
        }

        pub(crate) fn is_dirty(&self) -> bool {
            false
        }

        pub(crate) fn power_off(&self) -> u32 {
            0
        }

        pub(crate) fn detach(&self) {}

        pub(crate) fn power_on(&self) {}
    }

    /// A run begins on this thread.
    pub fn begin(_folders: Option<PathBuf>) {}

    /// What there is to say of it.
    pub fn found() -> Found {
        Found::default()
    }
}
