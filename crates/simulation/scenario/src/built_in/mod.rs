//! Built-in scenarios from `sims/`, and functions that load a scenario by name or path. See
//! `docs/reference/scenario-files.md` for the file format.

/// Embeds a file of `sims/`, whose location `build.rs` explains. The arguments are the parts of its path.
#[cfg(not(packaged))]
macro_rules! include_sim {
    ($($part:literal),*) => { include_str!(concat!("../../../../../sims/", $($part),*)) };
}
#[cfg(packaged)]
macro_rules! include_sim {
    ($($part:literal),*) => { include_str!(concat!("../../sims/", $($part),*)) };
}

pub mod stores;

use crate::{Recording, RunInput, Scenario, ScenarioError, name_suggestions, size_limits};
use std::path::Path;

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_sim!($name, ".toml"))),*]
    };
}

/// Returns the built-in scenarios as (name, TOML source) pairs, in teaching order.
pub fn built_in_sources() -> &'static [(&'static str, &'static str)] {
    embed![
        "seat-14c",
        "split-brain",
        "split-brain-witness",
        "minority-partition",
        "asymmetric-partition",
        "partial-partition",
        "flapping-link",
        "lossy-wan",
        "leader-isolation",
        "deposed-leader",
        "five-data-centres",
        "stale-reads",
        "power-loss",
        "failover",
        "silent-host",
        "lock-holder",
        "clock-drift",
        "clock-set-back",
        "rolling-restart",
        "concurrent-cas",
        "registers",
        "chaos",
        "service",
        "every-fault",
        "swarm",
        "small-cluster",
        "reference",
        "raft-basics",
    ]
}

/// Returns all built-in scenarios.
///
/// # Panics
/// Panics if a built-in scenario is invalid, which the test suite rules out.
pub fn built_in_scenarios() -> Vec<Scenario> {
    built_in_sources().iter().map(parse_built_in).collect()
}

fn parse_built_in((name, text): &(&str, &str)) -> Scenario {
    Scenario::parse(&format!("sims/{name}.toml"), text).expect("built-in scenarios should be valid")
}

/// Returns the built-in scenario called `name`, if there is one.
///
/// # Panics
/// Panics if the built-in scenario is invalid, which the test suite rules out.
pub fn find_built_in(name: &str) -> Option<Scenario> {
    built_in_sources()
        .iter()
        .find(|(known, _)| *known == name)
        .map(parse_built_in)
}

/// Loads the built-in scenario with the given name, or else the scenario file at the given path.
///
/// # Errors
/// Returns an error if neither exists, or if the file is unreadable or invalid.
pub fn load(name_or_path: &str) -> Result<Scenario, ScenarioError> {
    load_input(name_or_path, None)?.into_scenario(name_or_path)
}

/// Loads the recording at `path`.
///
/// # Errors
/// Returns an error if the file is unreadable, invalid, or not a recording.
pub fn load_recording(path: impl AsRef<Path>) -> Result<Recording, ScenarioError> {
    let path = path.as_ref().display().to_string();
    load_input(&path, None)?.into_recording(&path)
}

/// Like [`load`], but the file may also be a recording. If `systems` is given, it may name only those.
///
/// # Errors
/// Returns an error if [`load`] would, or if the file names another system.
pub fn load_input(name_or_path: &str, systems: Option<&[&str]>) -> Result<RunInput, ScenarioError> {
    if let Some((name, text)) = built_in_sources().iter().find(|(name, _)| *name == name_or_path) {
        // Do not restrict systems here, because some built-in scenarios name systems that other crates register.
        return RunInput::parse(&format!("sims/{name}.toml"), text, None);
    }

    if !Path::new(name_or_path).exists() {
        let problem = "no such scenario or file".to_string();
        return Err(ScenarioError::without_location(
            name_or_path,
            problem,
            missing_scenario_help(name_or_path),
        ));
    }
    let text = size_limits::read_scenario_file(Path::new(name_or_path)).map_err(|error| {
        let help = "specify a text file or the name of a built-in scenario".to_string();
        ScenarioError::without_location(name_or_path, format!("cannot read the file: {error}"), help)
    })?;

    let Some(systems) = systems else {
        return RunInput::parse(name_or_path, &text, None);
    };

    // Also allow the systems that are mentioned in built-in scenarios, so that a copy of a built-in scenario file can
    // be loaded.
    let built_in_systems: Vec<String> = built_in_scenarios()
        .into_iter()
        .flat_map(|scenario| scenario.settings.expect.into_keys())
        .collect();
    let mut allowed = systems.to_vec();
    for system in &built_in_systems {
        if !allowed.contains(&system.as_str()) {
            allowed.push(system);
        }
    }
    RunInput::parse(name_or_path, &text, Some(&allowed))
}

/// Suggests a file with a similar name, such as one with another extension, or else lists the built-in scenarios.
fn missing_scenario_help(name_or_path: &str) -> String {
    let path = Path::new(name_or_path);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let directory = Path::new(".").join(path).with_file_name("");
    let files = toml_files_in(&directory);
    let files: Vec<&str> = files.iter().map(String::as_str).collect();

    let extended = files.iter().copied().find(|file| file.starts_with(&format!("{name}.")));
    match extended.or_else(|| name_suggestions::similar_name(&name, &files)) {
        Some(file) => format!("did you mean `{}`?", path.with_file_name(file).display()),
        None => name_suggestions::allowed_names_help(
            name_or_path,
            built_in_sources().iter().map(|(name, _)| *name).collect(),
        ),
    }
}

/// Returns the sorted names in `directory` that contain `.toml`, or none if it cannot be read.
fn toml_files_in(directory: &Path) -> Vec<String> {
    let Ok(entries) = directory.read_dir() else {
        return Vec::new();
    };

    let names = entries
        .flatten()
        .filter_map(|entry| entry.file_name().into_string().ok());
    let mut names: Vec<String> = names.filter(|name| name.contains(".toml")).collect();
    names.sort();
    names
}
