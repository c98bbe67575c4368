//! Finds out whether the test that has saved a regression still exists, so that no renaming skips it silently.

use crate::test_settings::TestLocation;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The directories of a package in which Cargo finds crates by the names of their files.
const CRATE_DIRS: [&str; 4] = ["tests", "examples", "benches", "src/bin"];

/// Returns `true` if `system` is the qualified name of a test that the package of the `running` one does not have.
pub(crate) fn is_missing_test(system: &str, running: &TestLocation) -> bool {
    // A recording of the command line has another kind of name.
    let segments: Vec<&str> = system.split("::").map(|name| name.trim_start_matches("r#")).collect();
    let [krate, modules @ .., function] = segments.as_slice() else {
        return false;
    };
    let package = Path::new(running.manifest_dir);
    if !segments.iter().all(|name| name.chars().all(is_in_name)) || !package.join("Cargo.toml").exists() {
        return false;
    }

    // The tests of another crate check its regressions.
    let (running_crate, running_modules) = running.module.split_once("::").unwrap_or((running.module, ""));
    if running_crate != *krate {
        return !has_crate(package, krate);
    }

    let is_neighbour = modules.join("::") == running_modules;
    let may_define = |file: &PathBuf| {
        let text = fs::read_to_string(file).unwrap_or_default();
        // A macro or an attribute can give a module any name.
        let has_path = |module: &&str| text.contains("#[path") && text.contains(&format!("mod {module};"));
        if text.contains("mod $") && has_word(&text, function) {
            return true;
        }
        if modules.iter().any(has_path) && !is_neighbour {
            return true;
        }

        let path = file.strip_prefix(package).unwrap_or(file);
        let has_module = |module: &&str| {
            path.iter()
                .any(|name| Path::new(name).file_stem().is_some_and(|stem| stem == *module))
                || text.contains(&format!("mod {module} {{"))
        };
        // The path of the running test's source is relative to the root of the workspace.
        let is_running_test = *function == running.function
            && file.ends_with(running.file)
            && text.matches(&format!("fn {function}(")).count() == 1;
        let is_module = if is_neighbour {
            file.ends_with(running.file)
        } else {
            modules.iter().all(has_module)
        };
        is_module && has_word(&text, function) && !is_running_test
    };
    // The executable does not list the tests of disabled features, and the sources do not name those of some macros.
    !list_sources(package).iter().any(may_define) && !is_in_executable(system)
}

fn has_crate(package: &Path, name: &str) -> bool {
    let has_name = |path: PathBuf| {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        stem.replace('-', "_") == name
    };
    let entries = CRATE_DIRS.iter().filter_map(|dir| package.join(dir).read_dir().ok());
    let mut paths = entries.flatten().flatten().map(|entry| entry.path());

    let manifest = fs::read_to_string(package.join("Cargo.toml")).unwrap_or_default();
    let is_named = |line: &str| line.contains("name") && has_word(&line.replace('-', "_"), name);
    paths.any(has_name) || manifest.lines().any(is_named)
}

/// Returns the Rust files below `dir`, apart from those that Cargo has generated.
fn list_sources(dir: &Path) -> Vec<PathBuf> {
    let mut sources = Vec::new();
    for entry in dir.read_dir().into_iter().flatten().flatten() {
        let path = entry.path();
        if path.extension().is_some_and(|extension| extension == "rs") {
            sources.push(path);
        } else if entry.file_type().is_ok_and(|kind| kind.is_dir()) && !path.join("CACHEDIR.TAG").exists() {
            sources.extend(list_sources(&path));
        }
    }
    sources
}

fn is_in_executable(system: &str) -> bool {
    let (_crate_name, name) = system.split_once("::").unwrap_or_default();
    let list = std::env::current_exe().and_then(|executable| Command::new(executable).arg("--list").output());
    let line = format!("{name}: test");
    list.is_ok_and(|list| {
        String::from_utf8_lossy(&list.stdout)
            .lines()
            .any(|listed| listed == line)
    })
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|character| !is_in_name(character))
        .any(|found| found == word)
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}
