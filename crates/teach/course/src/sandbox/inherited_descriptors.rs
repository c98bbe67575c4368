//! Closes inherited file descriptors so that graded programs cannot use them.

use nix::unistd::close;
use std::fs;
use std::path::Path;

/// The directories that list the file descriptors of this process.
const FD_DIRS: [&str; 2] = ["/dev/fd", "/proc/self/fd"];

/// Closes all file descriptors except the standard streams. Must be called before this process opens any descriptors of
/// its own.
pub(crate) fn close_inherited() {
    let Ok(open) = fs::read_dir(FD_DIRS[1]) else { return };
    let open: Vec<i32> = open
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect();
    // The list includes the descriptor used to read the directory, which is already closed.
    for fd in open.into_iter().filter(|fd| *fd > 2) {
        let _ = close(fd);
    }
}

/// Closes the file descriptor that `path` names, such as `/dev/fd/3`. Does nothing if `path` is an ordinary path or
/// names a standard stream.
pub(crate) fn close_named(path: &Path) {
    let fd = FD_DIRS
        .iter()
        .find_map(|dir| path.strip_prefix(dir).ok()?.to_str()?.parse::<i32>().ok());
    if let Some(fd) = fd.filter(|fd| *fd > 2) {
        let _ = close(fd);
    }
}
