//! Runs unmodified Linux programs on simulated hosts, in virtual time.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! A program that a [`Command`] starts is an ordinary process, which the simulator traces. One thread runs at a time,
//! in an order that the seed determines. The simulator implements the system calls for time, randomness, sockets and
//! waiting, and leaves the others to the kernel. The links, clocks, disks and faults of the [`Host`] therefore apply to
//! the program, and a run is reproducible.
//!
//! ```no_run
//! use schism_linux::Command;
//! use schism_sim::host::Host;
//!
//! async fn run_node(host: Host) {
//!     let server = Command::new("redis-server").args(["--protected-mode", "no"]).spawn(&host);
//!     server.supervise(&[], "TERM").await
//! }
//! ```
//!
//! This requires Linux 5.12 or later on x86-64, and unprivileged user namespaces. It is not a security sandbox.
//! `docs/design/processes.md` describes the design and its limits.
//!
//! [`Host`]: schism_sim::host::Host
#![cfg_attr(not(all(target_os = "linux", target_arch = "x86_64")), allow(dead_code))]

mod child;
mod command;
mod error;
mod exit_description;
mod fixed_paths;
#[cfg(target_os = "linux")]
mod installed_software;
#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
mod linux;
#[cfg(target_os = "linux")]
mod mount_point;
mod output;
mod pipe;
mod placeholders;
mod python;
#[cfg(target_os = "linux")]
mod read_only;
mod spawn;
mod wait_queue;

pub use child::Child;
pub use command::{ASSERTIONS_VARIABLE, Command, DATA_DIR, RUN_DIR, TEMP_DIR};
pub use error::ProcessError;
pub use exit_description::{describe_exit, describe_panic, error_line, is_orderly_exit, last_lines};
pub use fixed_paths::PROJECT_DIR;
#[cfg(target_os = "linux")]
pub use installed_software::contains_code;
pub use linux::CpuPin;
#[cfg(target_os = "linux")]
pub use mount_point::{MountNamespace, MountPoint};
pub use output::OutputTail;
pub use pipe::{PipeReader, PipeWriter};
pub use placeholders::{PlaceholderError, Placeholders};
pub use python::resolve_interpreter;
#[cfg(target_os = "linux")]
pub use read_only::{allow_device, allow_writes, change_own_mounts, harmless_devices, make_read_only};

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
mod linux {
    use crate::ProcessError;
    use crate::child::{ChildEnds, SignalSender};
    use crate::command::ResolvedCommand;
    use schism_sim::host::Host;

    /// A guard that keeps this thread on one CPU. It has no effect on this platform.
    #[derive(Default)]
    pub struct CpuPin {}

    pub(crate) fn check_support() -> Result<(), ProcessError> {
        Err(ProcessError::UnsupportedPlatform)
    }

    pub(crate) fn remove_traps() {}

    pub(crate) fn spawn(_: &Host, _: &ResolvedCommand, _: ChildEnds) -> Result<SignalSender, ProcessError> {
        Err(ProcessError::UnsupportedPlatform)
    }
}
