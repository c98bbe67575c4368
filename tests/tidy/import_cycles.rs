//! Detects import cycles between files.
//!
//! Imports between a file and a `mod.rs` above it are ignored, as are those within a group of directories that involve the
//! `mod.rs` of one of them. A name that a `mod.rs` only re-exports is attributed to
//! the file that defines it.

use super::import_paths::{module_path, referenced_paths, resolve_internal_path};
use super::{FileTree, is_within, sources};
use petgraph::algo::tarjan_scc;
use petgraph::graphmap::DiGraphMap;
use std::collections::BTreeMap;

/// The file of each module.
type Files<'a> = BTreeMap<String, &'a str>;

/// The paths that each file refers to.
type Paths<'a> = BTreeMap<&'a str, Vec<Vec<String>>>;

/// Returns `true` if the file is the root module of its directory.
fn is_module_root(file: &str) -> bool {
    file.ends_with("/mod.rs") || file.ends_with("/lib.rs")
}

/// Returns the file that defines a crate-internal path.
fn find_defining_file<'a>(files: &Files<'a>, path: &str) -> Option<&'a str> {
    let mut prefix = path;
    loop {
        if let Some(file) = files.get(prefix) {
            return Some(file);
        }
        prefix = prefix.rsplit_once('/')?.0;
    }
}

/// Returns the file that defines a name re-exported by a `mod.rs`.
fn find_reexport_source<'a>(paths_by_file: &Paths, files: &Files<'a>, dir: &str, name: &str) -> Option<&'a str> {
    let defining_file = |path: &Vec<String>| {
        let is_name = path.len() > 1 && path.last().is_some_and(|last| last == name);
        is_name.then(|| resolve_internal_path(dir, path)).flatten().and_then(|path| find_defining_file(files, &path))
    };
    paths_by_file[dir].iter().filter_map(defining_file).find(|file| *file != dir)
}

/// Returns one message per cycle, listing its files.
pub(crate) fn find_cycles(tree: &FileTree, groups: &[Vec<String>]) -> Vec<String> {
    let files: Files = sources(tree).map(|(file, _)| (module_path(file), file.as_str())).collect();
    let paths_by_file: Paths = sources(tree).map(|(file, code)| (file.as_str(), referenced_paths(code))).collect();
    let mut graph: DiGraphMap<&str, ()> = DiGraphMap::new();
    for (&file, paths) in &paths_by_file {
        for path in paths {
            let Some(path) = resolve_internal_path(file, path) else { continue };
            let Some(mut target) = find_defining_file(&files, &path) else { continue };
            let name = path.rsplit('/').next().unwrap_or_default();
            if is_module_root(target) {
                target = find_reexport_source(&paths_by_file, &files, target, name).unwrap_or(target);
            }
            let (own, other) = (module_path(file), module_path(target));
            let is_in_group = |above: &str, below: &str| {
                let has_both = |group: &Vec<String>| {
                    group.iter().any(|dir| dir == above) && group.iter().any(|dir| is_within(below, dir))
                };
                is_within(below, above) || groups.iter().any(has_both)
            };
            let is_parent = |dir: &str, above: &str, below: &str| is_module_root(dir) && is_in_group(above, below);
            if !is_parent(target, &other, &own) && !is_parent(file, &own, &other) {
                graph.add_edge(file, target, ());
            }
        }
    }
    let describe = |mut files: Vec<&str>| {
        files.sort_unstable();
        format!("these files import each other in a cycle: {}", files.join(", "))
    };
    tarjan_scc(&graph).into_iter().filter(|files| files.len() > 1).map(describe).collect()
}
