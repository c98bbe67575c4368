//! Protects the machine's files from the programs of a run, in the simulator and on the wall clock.

use crate::MountNamespace;
use nix::errno::Errno;
use nix::libc::{self, MOUNT_ATTR_NODEV, MOUNT_ATTR_RDONLY};
use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The devices that programs may open. None of them holds data or reaches outside the run.
const DEVICES: [&str; 6] = ["full", "fuse", "null", "random", "urandom", "zero"];

/// Returns the paths of the machine's devices that programs may open.
pub fn harmless_devices() -> impl Iterator<Item = PathBuf> {
    let paths = DEVICES.into_iter().map(|name| Path::new("/dev").join(name));
    paths.filter(|path| path.exists())
}

/// Makes the mounts at and below `path` read-only. Also forbids their devices, which a read-only mount does not protect.
///
/// # Errors
/// Returns the error of mount_setattr(2).
pub fn make_read_only(namespace: &impl MountNamespace, path: &Path) -> io::Result<()> {
    namespace.change_mounts(path, MOUNT_ATTR_RDONLY | MOUNT_ATTR_NODEV, 0)
}

/// Makes the mounts at and below `path` writable again.
///
/// # Errors
/// Returns the error of mount_setattr(2).
pub fn allow_writes(namespace: &impl MountNamespace, path: &Path) -> io::Result<()> {
    namespace.change_mounts(path, 0, MOUNT_ATTR_RDONLY)
}

/// Mounts the device `source` on `target`, where programs can open it.
///
/// # Errors
/// Returns the error of the kernel.
pub fn allow_device(namespace: &impl MountNamespace, source: &Path, target: &Path) -> io::Result<()> {
    namespace.bind(source, target)?;
    namespace.change_mounts(target, 0, MOUNT_ATTR_NODEV)
}

/// Implements [`MountNamespace::change_mounts`] for the namespace of the calling thread.
///
/// # Errors
/// Returns the error of mount_setattr(2).
#[allow(unsafe_code, reason = "neither nix nor rustix has this call")]
pub fn change_own_mounts(path: &Path, set: u64, clear: u64) -> io::Result<()> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let attributes = [set, clear, 0, 0];
    // SAFETY: The kernel reads a terminated string and the given number of bytes of `attributes`, and writes nothing.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            libc::AT_FDCWD,
            path.as_ptr(),
            libc::AT_RECURSIVE,
            attributes.as_ptr(),
            size_of_val(&attributes),
        )
    };
    Errno::result(result)?;
    Ok(())
}
