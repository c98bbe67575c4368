//! Finds the interpreter behind the command `python`.
//!
//! A version manager such as pyenv installs a script under that name, which needs the user's environment and is slow to
//! start. The name also varies: Debian has only `python3`, while on Windows that is often a shortcut to the Microsoft Store.

use crate::linux;
use schism_sim::host::lock;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

/// The commands that may start Python 3. The last is the launcher of Windows.
const NAMES: [&str; 3] = ["python3", "python", "py"];

/// Returns the interpreter that `program` starts if it is Python, and otherwise `program`. The interpreter of a virtual
/// environment is returned as it is. If `program` has no directory and does not start Python 3, the other names of Python
/// are tried.
pub fn resolve_interpreter(program: PathBuf) -> PathBuf {
    static KNOWN: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::new(BTreeMap::new());

    let name = program.file_name().unwrap_or_default();
    if !NAMES.iter().any(|known| name == *known) {
        return program;
    }

    lock(&KNOWN)
        .entry(program)
        .or_insert_with_key(|python| find_interpreter(python))
        .clone()
}

fn find_interpreter(python: &Path) -> PathBuf {
    let mut candidates = vec![python];
    let has_directory = python.components().count() > 1;
    if !has_directory {
        candidates.extend(NAMES.iter().map(Path::new).filter(|name| *name != python));
    }

    candidates
        .into_iter()
        .find_map(query)
        .unwrap_or_else(|| python.to_owned())
}

fn query(python: &Path) -> Option<PathBuf> {
    linux::remove_traps();
    // Python 2 rejects `-X`. Without this option, Windows would print the path in a legacy encoding.
    let output = Command::new(python)
        .args(["-Xutf8", "-c", "import sys; print(sys.executable)"])
        .output()
        .ok()?;
    let path = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim_end());
    path.is_file().then_some(path)
}
