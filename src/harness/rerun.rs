//! The shell command that runs a test again.

use super::settings::Settings;
use std::path::Path;

/// The command that runs this test alone with a variable set, as it can be pasted.
pub(super) fn command(test: &Settings, variable: &str, value: &str) -> String {
    let (package, name) = (test.place.package, test.name_in_binary());
    let target = format!("{}{}", target(test), features(test));
    // An ignored test must be requested explicitly.
    let is_ignored = std::env::args().any(|word| word == "--ignored" || word == "--include-ignored");
    let run = match (std::env::var_os("NEXTEST").is_some(), is_ignored) {
        (true, false) => format!("cargo nextest run -p {package} {target} -E 'test(={name})'"),
        (true, true) => format!("cargo nextest run -p {package} {target} --run-ignored all -E 'test(={name})'"),
        (false, false) => format!("cargo test -p {package} {target} -- --exact {name}"),
        (false, true) => format!("cargo test -p {package} {target} -- --include-ignored --exact {name}"),
    };
    if cfg!(windows) { format!("$env:{variable}='{value}'; {run}") } else { format!("{variable}={value} {run}") }
}

/// The cargo flag that names the test's executable.
fn target(test: &Settings) -> String {
    let name = test.place.module.split("::").next().unwrap_or_default();
    let parts: Vec<&str> = test.place.file.split(['/', '\\']).collect();
    let below = |folder: &str| {
        let at = parts.iter().rposition(|part| *part == folder)?;
        parts.get(at + 1).map(|part| part.trim_end_matches(".rs").to_owned())
    };
    // Only the file's own name distinguishes hyphens from underscores, where it is the target's.
    let is_crate = |stem: &String| stem.replace('-', "_") == name;
    match below("tests").filter(is_crate) {
        Some(stem) => format!("--test {stem}"),
        None if below("tests").is_some() => format!("--test {name}"),
        None if test.place.package.replace('-', "_") == name && !test.place.file.ends_with("main.rs") => {
            "--lib".to_owned()
        }
        None => format!("--bin {name}"),
    }
}

/// The features without which cargo does not build the test, as a flag after another one: ` --features simulation`.
fn features(test: &Settings) -> String {
    let manifest = std::fs::read_to_string(Path::new(test.place.folder).join("Cargo.toml")).unwrap_or_default();
    let manifest: toml::Table = manifest.parse().unwrap_or_default();
    let tests = manifest.get("test").and_then(toml::Value::as_array).into_iter().flatten();
    let own = test.place.module.split("::").next().unwrap_or_default();
    let is_own = |entry: &&toml::Value| {
        entry.get("name").and_then(toml::Value::as_str).is_some_and(|name| name.replace('-', "_") == own)
    };
    let required = tests.filter(is_own).filter_map(|entry| entry.get("required-features")?.as_array());
    let usual = manifest.get("features").and_then(|features| features.get("default")?.as_array());
    let is_usual = |feature: &&toml::Value| usual.is_some_and(|usual| usual.contains(feature));
    let required = required.flatten().filter(|feature| !is_usual(feature));
    let features: Vec<&str> = required.filter_map(toml::Value::as_str).collect();
    if features.is_empty() { String::new() } else { format!(" --features {}", features.join(",")) }
}
