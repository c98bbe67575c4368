//! A node's data directory: a simulated file system for code that uses ordinary files.
//!
//! Available only on Linux, with the `files` feature.

#[cfg(all(feature = "files", target_os = "linux"))]
mod fuse_mount;

#[cfg(not(all(feature = "files", target_os = "linux")))]
use absent as here;
#[cfg(all(feature = "files", target_os = "linux"))]
use fuse_mount as here;

pub(crate) use here::DataDir;
pub use here::{connect_to_parent, is_simulated, serve_child};

#[cfg(not(all(feature = "files", target_os = "linux")))]
mod absent {
    use crate::context::RunContext;
    use crate::executor::process_table::ProcessTable;
    use schism_disk::crash_model::CrashModel;
    use schism_trace::HostId;
    use schism_trace::time::TrueTime;
    use std::io;
    use std::path::Path;
    use std::process::Stdio;
    use std::sync::Arc;

    /// A stub for builds without data directories.
    pub(crate) struct DataDir;

    impl DataDir {
        pub(crate) fn new(_: HostId, _: Arc<RunContext>, _: Arc<ProcessTable>, _: CrashModel) -> DataDir {
            DataDir
        }

        pub(crate) fn sync(&self) {}

        pub(crate) fn begin_step(&self, _now: TrueTime) {}

        pub(crate) fn end_step(&self) -> (u64, Option<u32>) {
            (0, None)
        }

        pub(crate) fn is_dirty(&self) -> bool {
            false
        }

        pub(crate) fn power_off(&self, _torn: bool) -> u32 {
            0
        }

        pub(crate) fn detach(&self) {}

        pub(crate) fn damage(&self, _pattern: &str, _random: u64, _damage: schism_disk::faults::Damage) -> bool {
            false
        }

        pub(crate) fn export(&self, _visit: &mut dyn FnMut(&str, &[u8])) -> bool {
            false
        }

        pub(crate) fn wipe(&self) {}

        pub(crate) fn power_on(&self) {}
    }

    /// Returns an empty standard input, because this build has no data directories.
    ///
    /// # Errors
    /// Never fails.
    pub fn serve_child() -> io::Result<Stdio> {
        Ok(Stdio::null())
    }

    /// Does nothing, because this build has no data directories.
    ///
    /// # Errors
    /// Never fails.
    pub fn connect_to_parent(_root: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Returns `false`, because this build has no data directories.
    pub fn is_simulated(_path: &Path) -> bool {
        false
    }
}
