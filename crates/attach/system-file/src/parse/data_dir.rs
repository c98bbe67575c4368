//! Validates the path of the data directory.

use super::{Checked, Parser};
use std::path::Path;

/// The directories whose contents the kernel or the simulator provides.
const SPECIAL_DIRS: [&str; 3] = ["/dev", "/proc", "/sys"];
/// The directories that programs need, and that the data must therefore not hide.
const SYSTEM_DIRS: [&str; 10] = [
    "/bin",
    "/etc",
    "/lib",
    "/lib64",
    "/sbin",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/lib64",
    "/usr/sbin",
];
/// The longest path, in bytes. No part of it then exceeds the limit of Linux on a name.
const MAX_PATH_BYTES: usize = 255;
const HELP: &str = r#"name a directory that holds only the data, such as data_dir = "/var/lib/store""#;

impl Parser<'_, '_> {
    /// Returns the value `text` of `data_dir` without redundant slashes. `file_dir` contains the system file.
    pub(super) fn parse_data_dir(&self, text: &str, file_dir: Option<&Path>) -> Checked<String> {
        let reject = |problem: &str, help| self.error_at(self.root, "data_dir", format!("`data_dir` {problem}"), help);
        let names: Vec<&str> = text.split('/').filter(|name| !["", "."].contains(name)).collect();
        let path = format!("/{}", names.join("/"));

        if text.contains(['{', '}']) {
            return reject(
                "cannot have placeholders",
                "remove them: each node has its own data at the same path",
            );
        }
        if !text.starts_with('/') || names.contains(&"..") {
            return reject("must be an absolute path without `..`", HELP);
        }
        if text.contains(|c: char| c.is_control() || c == '\\') {
            return reject("contains a control character or a backslash", HELP);
        }
        if path.len() > MAX_PATH_BYTES {
            return reject(&format!("is longer than {MAX_PATH_BYTES} bytes"), HELP);
        }

        if let Some(dir) = SPECIAL_DIRS.iter().find(|dir| Path::new(&path).starts_with(dir)) {
            return reject(&format!("cannot be in {dir}"), HELP);
        }
        if let Some(dir) = SYSTEM_DIRS.iter().find(|dir| Path::new(dir).starts_with(&path)) {
            return reject(&format!("would hide {dir}"), HELP);
        }
        if file_dir.is_some_and(|dir| dir.starts_with(&path)) {
            return reject(
                "would hide the directory of this file",
                "move the project, or choose another path",
            );
        }
        Ok(path)
    }
}
