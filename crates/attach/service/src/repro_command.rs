//! Builds the shell command that reproduces a test run.

use crate::build_directory::profile_dir;
use crate::test_settings::TestSettings;
use schism_report::shell_quote;
use std::path::Path;

/// Returns a shell command that runs only this test, with the environment variable `variable` set to `value`.
pub(crate) fn repro_command(test: &TestSettings, variable: &str, value: &str) -> String {
    let package = test.location.package;
    let name = test.location.libtest_name();
    let is_nextest = std::env::var_os("NEXTEST").is_some();

    let manifest = std::fs::read_to_string(Path::new(test.location.manifest_dir).join("Cargo.toml"));
    let features = feature_flags(&manifest.unwrap_or_default(), test.location.features);
    let profile = profile_flag(&std::env::current_exe().unwrap_or_default(), is_nextest);
    let target = format!("{}{features}{profile}", target_flag(test));

    // An ignored test must be requested explicitly.
    let is_ignored = std::env::args().any(|arg| arg == "--ignored" || arg == "--include-ignored");
    let run = if is_nextest {
        let ignored_flag = if is_ignored { " --run-ignored all" } else { "" };
        format!("cargo nextest run -p {package} {target}{ignored_flag} -E 'test(={name})'")
    } else {
        let ignored_flag = if is_ignored { " --include-ignored" } else { "" };
        format!("cargo test -p {package} {target} --{ignored_flag} --exact {name}")
    };

    if cfg!(windows) {
        format!("$env:{variable}='{value}'; {run}")
    } else {
        format!("{variable}={} {run}", shell_quote(value))
    }
}

/// Returns the cargo flag that selects the test's target.
fn target_flag(test: &TestSettings) -> String {
    let location = &test.location;
    let crate_name = location.module.split("::").next().unwrap_or_default();
    // The module path replaces hyphens with underscores.
    let names_crate = |name: &str| name.replace('-', "_") == crate_name;

    match entry_in_tests_dir(location.file) {
        Some(stem) if names_crate(stem) => format!("--test {stem}"),
        Some(_) => format!("--test {crate_name}"),
        None if names_crate(location.package) && !location.file.ends_with("main.rs") => "--lib".to_owned(),
        None => format!("--bin {crate_name}"),
    }
}

/// Returns `name` for a path that contains `tests/name.rs` or `tests/name/`.
fn entry_in_tests_dir(file: &str) -> Option<&str> {
    let components: Vec<&str> = file.split(['/', '\\']).collect();
    let index = components.iter().rposition(|component| *component == "tests")?;
    let entry = components.get(index + 1)?;
    Some(entry.trim_end_matches(".rs"))
}

/// Returns the cargo flags that enable exactly the `enabled` features of the package with this manifest. Each flag has
/// a leading space.
fn feature_flags(manifest: &str, enabled: &[&str]) -> String {
    let manifest: toml::Table = manifest.parse().unwrap_or_default();
    let mut flags = String::new();

    let declares_default = implied_features(&manifest, "default").is_some();
    if declares_default && !enabled.contains(&"default") {
        flags += " --no-default-features";
    }

    let mut explicit = enabled.to_vec();
    remove_with_implied(&mut explicit, "default", &manifest);
    if !explicit.is_empty() {
        flags += &format!(" --features {}", explicit.join(","));
    }
    flags
}

/// If `features` contains `feature`, removes it and, recursively, those that it implies.
fn remove_with_implied(features: &mut Vec<&str>, feature: &str, manifest: &toml::Table) {
    let Some(index) = features.iter().position(|listed| *listed == feature) else {
        return;
    };
    features.remove(index);

    for implied in implied_features(manifest, feature).unwrap_or_default() {
        remove_with_implied(features, implied, manifest);
    }
}

/// Returns the features that `feature` implies directly, or `None` if the manifest does not declare it.
fn implied_features<'a>(manifest: &'a toml::Table, feature: &str) -> Option<Vec<&'a str>> {
    let implied = manifest.get("features")?.get(feature)?.as_array()?;
    Some(implied.iter().filter_map(toml::Value::as_str).collect())
}

/// Returns the flag that selects the profile of a test executable. The flag has a leading space.
fn profile_flag(executable: &Path, is_nextest: bool) -> String {
    match profile_dir(executable).and_then(|dir| dir.file_name()?.to_str()) {
        None | Some("debug") => String::new(),
        Some("release") => " --release".to_owned(),
        Some(profile) if is_nextest => format!(" --cargo-profile {profile}"),
        Some(profile) => format!(" --profile {profile}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_listed_unless_they_are_default() {
        let manifest = "[features]\ndefault = [\"a\"]\na = [\"b\"]\nb = []\nc = []";
        assert_eq!(feature_flags(manifest, &["a", "b", "default"]), "");
        assert_eq!(feature_flags(manifest, &["a", "b", "c", "default"]), " --features c");
        assert_eq!(
            feature_flags(manifest, &["b", "c"]),
            " --no-default-features --features b,c"
        );
        assert_eq!(feature_flags(manifest, &[]), " --no-default-features");
        assert_eq!(feature_flags("", &["c"]), " --features c");
    }

    #[test]
    fn profile_is_derived_from_the_path_of_the_executable() {
        let cargo_flag = |dir: &str| profile_flag(&Path::new(dir).join("chaos-0a1b"), false);
        assert_eq!(cargo_flag("target/debug/build/store/0a1b/out"), "");
        assert_eq!(cargo_flag("bin"), "");
        assert_eq!(cargo_flag("target/ci/build/store/0a1b/out"), " --profile ci");

        let nextest_flag = |dir: &str| profile_flag(&Path::new(dir).join("chaos-0a1b"), true);
        assert_eq!(
            nextest_flag("target/x86_64-unknown-linux-gnu/release/build/store/0a1b/out"),
            " --release"
        );
        assert_eq!(nextest_flag("target/ci/build/store/0a1b/out"), " --cargo-profile ci");
    }
}
