//! Records the machine's files that programs read, and decides which of them are the system under test.
//!
//! If in doubt, a file is not part of the system, because only a change of the system can count as a fix.

use super::machine::Machine;
use super::process::Process;
use crate::exit_description::file_name;
use crate::fixed_paths::{PROJECT_TREE, real_path};
use crate::installed_software::contains_code;
use schism_sim::host::SimStateAccess;
use std::path::{Path, PathBuf};

/// The programs that only run others, without their version numbers.
const INTERPRETERS: [&str; 11] = [
    "bash", "dash", "env", "java", "node", "perl", "python", "ruby", "setpriv", "sh", "unshare",
];
/// The beginnings of the names under which a project keeps caches and installed packages.
const GENERATED: [&str; 5] = ["__pycache__", "node_modules", "python3.", "pyvenv.cfg", "site-packages"];

fn is_generated(path: &Path) -> bool {
    path.iter().any(|part| {
        GENERATED
            .iter()
            .any(|name| part.as_encoded_bytes().starts_with(name.as_bytes()))
    })
}

fn is_interpreter(path: &Path) -> bool {
    let name = file_name(path);
    let without_version = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    INTERPRETERS.contains(&without_version)
}

/// The part that a file plays in a run.
enum InputKind {
    SystemUnderTest,
    Other,
}

impl Machine {
    /// Records a file that a program has opened as `path`. `resolved` is that path without symbolic links.
    pub(super) fn record_file(&self, path: &Path, resolved: &Path) {
        let project_dir = self.sandbox.project_dir().filter(|dir| dir.parent().is_some());
        let is_in_project = project_dir.is_some_and(|dir| path.starts_with(PROJECT_TREE) || resolved.starts_with(dir));
        let kind = if is_in_project && !is_generated(resolved) {
            InputKind::SystemUnderTest
        } else {
            InputKind::Other
        };
        self.record_input(resolved, kind);

        // Python reads the bytecode of a module instead of its source, unless that has changed.
        if let Some(cache) = resolved.parent().filter(|dir| dir.ends_with("__pycache__")) {
            let source = format!("{}.py", file_name(resolved).split('.').next().unwrap_or_default());
            self.record_file(path, &cache.with_file_name(source));
        }
    }

    /// Records the executable that `process` has loaded.
    pub(super) fn record_executable(&self, path: &Path, process: &Process) {
        if is_interpreter(path) {
            self.record_input(path, InputKind::Other);
        } else if process.is_started_by_command() {
            self.record_input(path, InputKind::SystemUnderTest);
        } else {
            self.record_file(path, path);
        }
    }

    /// Records a script or another file that a command line names.
    pub(super) fn record_named_file(&self, path: &Path) {
        // `path` is that on the machine. Below `/tmp`, the sandbox does not show it until a program looks it up.
        let is_in_project = self.sandbox.project_dir().is_some_and(|dir| path.starts_with(dir));
        if self.sandbox.is_machine_path(path) || is_in_project || contains_code(path) {
            self.add_input(path.to_owned(), InputKind::SystemUnderTest);
        }
    }

    fn record_input(&self, path: &Path, kind: InputKind) {
        if self.sandbox.is_machine_path(path) {
            self.add_input(real_path(path, self.sandbox.project_dir()), kind);
        }
    }

    fn add_input(&self, path: PathBuf, kind: InputKind) {
        self.host.sim_state().with_inputs(|inputs| {
            let paths = match kind {
                InputKind::SystemUnderTest => &mut inputs.programs,
                InputKind::Other => &mut inputs.files,
            };
            paths.insert(path);
        });
    }
}
