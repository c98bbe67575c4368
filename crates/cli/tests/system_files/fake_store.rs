//! The store and adapter in `fake_store.py`. The tests of runs on the wall clock use this file too.

use crate::write_files;
use tempfile::TempDir;

const SYSTEM_FILE: &str = r#"
version = 1
name = "fake"
title = "A store in memory"
install = "install python3"
single_node = true
process = [{ command = ["python3", "fake_store.py", "server", "BUG"] }]

[protocol]
kind = "adapter"
command = ["python3", "fake_store.py"]
install = "pip install fake-client==1.0"
settings = { bug = "BUG" }
"#;

/// Creates a directory with the scenario in `calm.toml`, and the fake store with the given bug in `store/fake.toml`.
/// `prelude` is prepended to its source.
pub(crate) fn write_store(bug: &str, prelude: &str, scenario: &str) -> TempDir {
    let system = SYSTEM_FILE.replace("BUG", bug);
    let store = format!("{prelude}\n{}", include_str!("fake_store.py"));
    write_files(&[
        ("store/fake.toml", &system),
        ("store/fake_store.py", &store),
        ("calm.toml", scenario),
    ])
}
