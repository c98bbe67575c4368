//! Finds the interpreter behind the command `python`.
//!
//! A version manager such as pyenv installs a script under that name, which needs the user's environment and is slow to
//! start.

use crate::linux;
use schism_sim::host::lock;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

/// Returns the interpreter that `program` starts if it is Python, and otherwise `program`. The interpreter of a virtual
/// environment is returned as it is.
pub fn resolve_interpreter(program: PathBuf) -> PathBuf {
    static KNOWN: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::new(BTreeMap::new());
    if !program.file_name().is_some_and(|name| name == "python" || name == "python3") {
        return program;
    }
    lock(&KNOWN).entry(program).or_insert_with_key(|python| query(python).unwrap_or_else(|| python.clone())).clone()
}

fn query(python: &Path) -> Option<PathBuf> {
    linux::remove_traps();
    let output = Command::new(python).args(["-c", "import sys; print(sys.executable)"]).output().ok()?;
    let path = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim_end());
    path.is_file().then_some(path)
}
