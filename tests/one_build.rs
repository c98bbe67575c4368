//! Tests that no documented cargo command recompiles a library that another has built, and that the README's commands
//! compile only the core.
//!
//! Cargo compiles a library again if its features, its profile or its dependencies differ. The tests compare these in
//! cargo's unit graphs, which needs no compilation.

use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// The commands that must compile only the core.
const CORE_COMMANDS: [&str; 3] = ["run", "test", "test --test split_brain"];
const OTHER_COMMANDS: [&str; 4] = [
    "build",
    "build --bin schism",
    "test --workspace",
    // As in `.ci/steps`.
    "test --workspace --exclude schism-check-core --exclude schism-commands --exclude schism-core --exclude schism-scenario \
     --exclude schism-sim --exclude schism-tests --exclude schism-trace --exclude schism-viewer",
];
/// The crates that only the complete executable needs, together with their many dependencies.
const LARGE_CRATES: [&str; 9] = [
    "schism_check",
    "schism_classroom",
    "schism_course",
    "schism_engines",
    "schism_node_protocol",
    "schism_process",
    "schism_search",
    "schism_system_file",
    "schism_wall_clock",
];

#[derive(Deserialize)]
struct UnitGraph {
    units: Vec<Unit>,
    roots: Vec<usize>,
}

/// One invocation of the compiler or of a build script.
#[derive(Deserialize)]
struct Unit {
    pkg_id: String,
    target: Target,
    mode: String,
    features: Vec<String>,
    profile: BTreeMap<String, Value>,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Dependency {
    index: usize,
}

impl Unit {
    fn has_kind(&self, kinds: [&str; 2]) -> bool {
        self.target.kind.iter().any(|kind| kinds.contains(&kind.as_str()))
    }
}

/// When a library's code runs. Cargo resolves features separately for each stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    BuildTime,
    RunTime,
}

impl UnitGraph {
    fn from_command(command: &str) -> UnitGraph {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.args(command.split(' ')).args(["--locked", "--unit-graph", "-Zunstable-options"]);
        let output =
            cargo.env("RUSTC_BOOTSTRAP", "1").current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).output().unwrap();
        // Ignore the exit status, because `cargo run` prints the graph and then finds nothing to run.
        serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("cargo {command}: {error}\n{}", String::from_utf8_lossy(&output.stderr)))
    }

    /// Returns the settings of each library, by package and stage.
    fn libraries(&self) -> BTreeMap<(String, Stage), BTreeSet<String>> {
        let mut uses = BTreeSet::new();
        let mut pending = Vec::from_iter(self.roots.iter().map(|&root| (root, Stage::RunTime)));
        while let Some((index, stage)) = pending.pop() {
            let unit = &self.units[index];
            let stage = if unit.has_kind(["proc-macro", "custom-build"]) { Stage::BuildTime } else { stage };
            if uses.insert((index, stage)) {
                pending.extend(unit.dependencies.iter().map(|dependency| (dependency.index, stage)));
            }
        }
        let library = |&(index, stage): &(usize, Stage)| {
            let unit = &self.units[index];
            let features = unit.features.iter().map(|feature| format!("the feature `{feature}`"));
            let profile = unit.profile.iter().filter(|(key, _)| *key != "name");
            let dependencies = unit.dependencies.iter().map(|dependency| &self.units[dependency.index].pkg_id);
            let settings = features
                .chain(profile.map(|(key, value)| format!("{key} = {value}")))
                .chain(dependencies.map(|package| format!("the dependency {package}")))
                // A unit that serves both stages gets the LTO flags of run time, which the graph does not show.
                .chain(uses.contains(&(index, Stage::RunTime)).then(|| "a use at run time".to_owned()));
            let is_library = unit.mode == "build" && unit.has_kind(["lib", "proc-macro"]);
            is_library.then(|| ((unit.pkg_id.clone(), stage), settings.collect()))
        };
        uses.iter().filter_map(library).collect()
    }
}

#[test]
fn documented_commands_share_one_build() {
    let (mut first_builds, mut errors) = (BTreeMap::new(), Vec::new());
    for command in CORE_COMMANDS.into_iter().chain(OTHER_COMMANDS) {
        let graph = UnitGraph::from_command(command);
        for name in LARGE_CRATES {
            let is_compiled = graph.units.iter().any(|unit| unit.target.name == name);
            if is_compiled && CORE_COMMANDS.contains(&command) {
                errors.push(format!("`cargo {command}` compiles {name}, which is not part of the core"));
            }
        }
        for ((package, stage), settings) in graph.libraries() {
            let (first, expected) = first_builds.entry((package.clone(), stage)).or_insert((command, settings.clone()));
            for setting in settings.symmetric_difference(expected) {
                let (with, without) = if settings.contains(setting) { (command, *first) } else { (*first, command) };
                errors.push(format!(
                    "{package} ({stage:?}) has {setting} in `cargo {with}` but not in `cargo {without}`"
                ));
            }
        }
    }
    let remedy = "if a dev-dependency adds a feature, remove it there or enable it in a regular dependency as well";
    assert!(errors.is_empty(), "{}\n{remedy}", errors.join("\n"));
}
