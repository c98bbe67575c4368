//! Builds the shell command that reproduces a test run.

use super::test_settings::TestSettings;
use schism_viewer::shell_quote;
use std::path::Path;

/// Returns a shell command that runs only this test, with the environment variable `variable` set to `value`.
pub(super) fn repro_command(test: &TestSettings, variable: &str, value: &str) -> String {
    let (package, name) = (test.location.package, test.libtest_name());
    let is_nextest = std::env::var_os("NEXTEST").is_some();
    let manifest = std::fs::read_to_string(Path::new(test.location.manifest_dir).join("Cargo.toml"));
    let features = feature_flags(&manifest.unwrap_or_default(), test.location.features);
    let profile = profile_flag(&std::env::current_exe().unwrap_or_default(), is_nextest);
    let target = format!("{}{features}{profile}", target_flag(test));
    // An ignored test must be requested explicitly.
    let is_ignored = std::env::args().any(|arg| arg == "--ignored" || arg == "--include-ignored");
    let run = match (is_nextest, is_ignored) {
        (true, false) => format!("cargo nextest run -p {package} {target} -E 'test(={name})'"),
        (true, true) => format!("cargo nextest run -p {package} {target} --run-ignored all -E 'test(={name})'"),
        (false, false) => format!("cargo test -p {package} {target} -- --exact {name}"),
        (false, true) => format!("cargo test -p {package} {target} -- --include-ignored --exact {name}"),
    };
    if cfg!(windows) {
        format!("$env:{variable}='{value}'; {run}")
    } else {
        format!("{variable}={} {run}", shell_quote(value))
    }
}

/// Returns the cargo flag that selects the test's target.
fn target_flag(test: &TestSettings) -> String {
    let name = test.location.module.split("::").next().unwrap_or_default();
    let components: Vec<&str> = test.location.file.split(['/', '\\']).collect();
    let entry_under = |dir: &str| {
        let index = components.iter().rposition(|component| *component == dir)?;
        components
            .get(index + 1)
            .map(|component| component.trim_end_matches(".rs").to_owned())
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

/// Returns the cargo flags that enable exactly the `enabled` features of the package with this manifest. Each flag has
/// a leading space.
fn feature_flags(manifest: &str, enabled: &[&str]) -> String {
    let manifest: toml::Table = manifest.parse().unwrap_or_default();
    let implied_by = |feature: &str| manifest.get("features")?.get(feature)?.as_array();
    let (mut explicit, mut implied) = (enabled.to_vec(), vec!["default"]);
    while let Some(feature) = implied.pop() {
        if let Some(index) = explicit.iter().position(|known| *known == feature) {
            explicit.remove(index);
            implied.extend(
                implied_by(feature)
                    .into_iter()
                    .flatten()
                    .filter_map(toml::Value::as_str),
            );
        }
    }
    let lacks_default = implied_by("default").is_some() && !enabled.contains(&"default");
    let no_default = if lacks_default { " --no-default-features" } else { "" };
    if explicit.is_empty() {
        no_default.to_owned()
    } else {
        format!("{no_default} --features {}", explicit.join(","))
    }
}

/// Returns the flag that selects the profile of a test executable, which cargo writes to `PROFILE/deps`. The flag has a
/// leading space.
fn profile_flag(executable: &Path, is_nextest: bool) -> String {
    let deps = executable.parent().filter(|dir| dir.ends_with("deps"));
    match deps.and_then(|deps| deps.parent()?.file_name()?.to_str()) {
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
        let flag = |dir: &str, is_nextest| profile_flag(&Path::new(dir).join("chaos-0a1b"), is_nextest);
        assert_eq!([flag("target/debug/deps", false), flag("bin", false)], ["", ""]);
        assert_eq!(flag("target/x86_64-unknown-linux-gnu/release/deps", true), " --release");
        assert_eq!(
            [false, true].map(|is_nextest| flag("target/ci/deps", is_nextest)),
            [" --profile ci", " --cargo-profile ci"]
        );
    }
}
