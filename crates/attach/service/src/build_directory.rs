//! Finds Cargo's directories from the path of a test executable, because Cargo does not pass them to a running test.

use std::path::{Path, PathBuf};

/// Returns the directory of the profile, such as `target/debug`, or `None` if Cargo has not put `executable` there.
///
/// Since version 1.100, Cargo writes a test executable to `PROFILE/build/PACKAGE/HASH/out`.
pub(crate) fn profile_dir(executable: &Path) -> Option<&Path> {
    let out = executable.parent()?;
    let build = out.ancestors().nth(3)?;
    if !out.ends_with("out") || !build.ends_with("build") {
        return None;
    }
    build.parent()
}

/// Returns `target/schism`, located relative to the test executable.
pub(crate) fn output_dir() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let target = profile_dir(&executable).and_then(Path::parent);
    target.unwrap_or(Path::new("target")).join("schism")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This fails if a release of Cargo changes the layout again.
    #[test]
    fn profile_of_this_executable_is_found() {
        let executable = std::env::current_exe().unwrap();
        let profile = profile_dir(&executable).unwrap();
        assert!(profile.join("build").join(env!("CARGO_PKG_NAME")).is_dir());
    }

    #[test]
    fn copied_executable_has_no_profile() {
        assert_eq!(profile_dir(Path::new("/srv/ci/jobs/7/out/chaos")), None);
        assert_eq!(profile_dir(Path::new("chaos")), None);
    }
}
