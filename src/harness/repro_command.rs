//! Builds the shell command that reproduces a test run.

use super::test_settings::TestSettings;
use std::path::Path;

/// Returns a shell command that runs only this test, with the environment variable `variable` set to `value`.
pub(super) fn repro_command(test: &TestSettings, variable: &str, value: &str) -> String {
    let (package, name) = (test.location.package, test.libtest_name());
    let target = format!("{}{}", target_flag(test), features_flag(test));
    // An ignored test must be requested explicitly.
    let is_ignored = std::env::args().any(|arg| arg == "--ignored" || arg == "--include-ignored");
    let run = match (std::env::var_os("NEXTEST").is_some(), is_ignored) {
        (true, false) => format!("cargo nextest run -p {package} {target} -E 'test(={name})'"),
        (true, true) => format!("cargo nextest run -p {package} {target} --run-ignored all -E 'test(={name})'"),
        (false, false) => format!("cargo test -p {package} {target} -- --exact {name}"),
        (false, true) => format!("cargo test -p {package} {target} -- --include-ignored --exact {name}"),
    };
    if cfg!(windows) { format!("$env:{variable}='{value}'; {run}") } else { format!("{variable}={value} {run}") }
}

/// Returns the cargo flag that selects the test's target.
fn target_flag(test: &TestSettings) -> String {
    let name = test.location.module.split("::").next().unwrap_or_default();
    let components: Vec<&str> = test.location.file.split(['/', '\\']).collect();
    let entry_under = |dir: &str| {
        let index = components.iter().rposition(|component| *component == dir)?;
        components.get(index + 1).map(|component| component.trim_end_matches(".rs").to_owned())
    };
    // The module path replaces hyphens with underscores, so prefer the file name if it matches.
    let is_crate = |stem: &String| stem.replace('-', "_") == name;
    match entry_under("tests").filter(is_crate) {
        Some(stem) => format!("--test {stem}"),
        None if entry_under("tests").is_some() => format!("--test {name}"),
        None if test.location.package.replace('-', "_") == name && !test.location.file.ends_with("main.rs") => {
            "--lib".to_owned()
        }
        None => format!("--bin {name}"),
    }
}

/// Returns the `--features` flag that enables the non-default features that the test requires, or an empty string if
/// there are none. The flag has a leading space, as in ` --features simulation`.
fn features_flag(test: &TestSettings) -> String {
    let manifest =
        std::fs::read_to_string(Path::new(test.location.manifest_dir).join("Cargo.toml")).unwrap_or_default();
    let manifest: toml::Table = manifest.parse().unwrap_or_default();
    let tests = manifest.get("test").and_then(toml::Value::as_array).into_iter().flatten();
    let target_name = test.location.module.split("::").next().unwrap_or_default();
    let is_this_target = |entry: &&toml::Value| {
        entry.get("name").and_then(toml::Value::as_str).is_some_and(|name| name.replace('-', "_") == target_name)
    };
    let required = tests.filter(is_this_target).filter_map(|entry| entry.get("required-features")?.as_array());
    let defaults = manifest.get("features").and_then(|features| features.get("default")?.as_array());
    let is_default = |feature: &&toml::Value| defaults.is_some_and(|defaults| defaults.contains(feature));
    let required = required.flatten().filter(|feature| !is_default(feature));
    let features: Vec<&str> = required.filter_map(toml::Value::as_str).collect();
    if features.is_empty() { String::new() } else { format!(" --features {}", features.join(",")) }
}
