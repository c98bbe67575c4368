//! Lets the simulator see the calls of in-process code that no simulated file system receives.

use std::cell::Cell;
use std::io;
use std::path::PathBuf;

/// A call on a descriptor that has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileCall {
    /// `read`, `readv` or `pread`.
    Read,
    /// `write`, `writev` or `pwrite`.
    Write,
    /// `fsync` or `fdatasync`.
    Sync,
}

/// A function that gets each call and its descriptor.
pub type FileObserver = dyn Fn(FileCall, i32);

/// A function that performs `syncfs` of a descriptor, or `sync` if there is none, and returns whether that has succeeded.
/// It returns `None` to leave the call to the kernel.
pub type SyncHandler = fn(Option<i32>) -> Option<bool>;

thread_local! {
    // The overrides read these at any time, so they must have no destructors.
    pub(crate) static FILE_OBSERVER: Cell<Option<&'static FileObserver>> = const { Cell::new(None) };
    pub(crate) static SYNC_HANDLER: Cell<Option<SyncHandler>> = const { Cell::new(None) };
}

/// Passes the calls that this thread makes through libc to `observer`, apart from the observer's own.
pub fn observe_file_calls(observer: &'static FileObserver) {
    FILE_OBSERVER.set(Some(observer));
}

/// Passes each `sync` and `syncfs` of simulated code on this thread to `handler`. Linux does not pass them to a FUSE server.
///
/// # Errors
/// Returns an error if the kernel does not accept a seccomp filter, which requires `CAP_SYS_ADMIN` in the user namespace.
pub fn redirect_syncs(handler: SyncHandler) -> io::Result<()> {
    if SYNC_HANDLER.replace(Some(handler)).is_some() {
        return Ok(());
    }

    #[cfg(all(
        feature = "overrides",
        target_os = "linux",
        target_env = "gnu",
        not(target_feature = "crt-static"),
        any(target_arch = "x86_64", target_arch = "aarch64")
    ))]
    crate::libc_overrides::sync_trap::install()?;
    Ok(())
}

/// Returns a link to the file that `descriptor` refers to.
pub fn descriptor_link(descriptor: i32) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{descriptor}"))
}
