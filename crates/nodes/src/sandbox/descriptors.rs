//! Descriptors that whoever started this program has left open: no program that is graded gets one.

use nix::unistd::close;
use std::fs;
use std::path::Path;

/// The folders that have a name for each descriptor of this process.
const NAMED: [&str; 2] = ["/dev/fd", "/proc/self/fd"];

/// Closes all that this process has inherited but its three streams. Only where nothing has been opened yet.
pub(crate) fn close_inherited() {
    let Ok(open) = fs::read_dir(NAMED[1]) else { return };
    let open: Vec<i32> = open.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    // The one with which the folder was read is closed already.
    for number in open.into_iter().filter(|number| *number > 2) {
        let _ = close(number);
    }
}

/// Closes the descriptor that a path names, if it names one that was inherited.
pub(crate) fn close_named(path: &Path) {
    let number = NAMED.iter().find_map(|folder| path.strip_prefix(folder).ok()?.to_str()?.parse::<i32>().ok());
    if let Some(number) = number.filter(|number| *number > 2) {
        let _ = close(number);
    }
}
