//! Checks that the repository follows `docs/ARCHITECTURE.md`: layers, forbidden names, import cycles, undeclared files
//! and documentation paths.
//!
//! Each check takes a file tree, so that the tests below can pass it a tree with violations.

mod import_cycles;
mod import_paths;

use import_cycles::find_cycles;
use import_paths::{module_path, referenced_paths, resolve_internal_path};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The text files of a repository, keyed by path with forward slashes.
type FileTree = BTreeMap<String, String>;

/// The machine-checkable rules of the architecture document.
struct ArchitectureRules {
    /// The layers from top to bottom. Each layer holds groups of directories that may import each other.
    layers: Vec<Vec<Vec<String>>>,
    /// The restrictions on names, as `(directories, only, names)`. If `only` is true, the names may be used only in
    /// these directories. If it is false, the names must not be used in them.
    forbidden: Vec<(Vec<String>, bool, Vec<String>)>,
    toplevel: BTreeSet<String>,
}

fn fenced_block_lines<'a>(doc: &'a str, name: &str) -> impl Iterator<Item = &'a str> {
    let start = format!("```{name}");
    doc.lines().skip_while(move |line| *line != start).skip(1).take_while(|line| *line != "```")
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(String::from).collect()
}

impl ArchitectureRules {
    fn parse(doc: &str) -> ArchitectureRules {
        let group = |entry: &str| entry.split('+').map(String::from).collect();
        let restriction = |line: &str| {
            let (dirs, names) =
                line.split_once(": ").unwrap_or_else(|| panic!("expected `directory: names`, found `{line}`"));
            match dirs.strip_prefix("only ") {
                Some(dirs) => (words(dirs), true, words(names)),
                None => (words(dirs), false, words(names)),
            }
        };
        ArchitectureRules {
            layers: fenced_block_lines(doc, "layers")
                .map(|line| line.split_whitespace().map(group).collect())
                .collect(),
            forbidden: fenced_block_lines(doc, "forbidden").map(restriction).collect(),
            toplevel: fenced_block_lines(doc, "toplevel").flat_map(words).collect(),
        }
    }

    /// Returns the layer and group of a module path such as `fault/generate`. If several listed directories contain the
    /// module, the most specific one is used.
    fn layer_of(&self, module: &str) -> Option<(usize, usize)> {
        let mut best: Option<(usize, usize, usize)> = None;
        for (layer, groups) in self.layers.iter().enumerate() {
            for (group, dirs) in groups.iter().enumerate() {
                for dir in dirs.iter().filter(|dir| is_within(module, dir)) {
                    if best.is_none_or(|(length, ..)| dir.len() > length) {
                        best = Some((dir.len(), layer, group));
                    }
                }
            }
        }
        best.map(|(_, layer, group)| (layer, group))
    }
}

fn is_within(module: &str, dir: &str) -> bool {
    module.strip_prefix(dir).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns `true` if the file contains only tests.
fn is_test(file: &str) -> bool {
    file.ends_with("/tests.rs") || file.contains("/tests/")
}

/// Returns `true` if the file belongs to a workspace crate.
fn is_source(file: &str) -> bool {
    file.starts_with("src/") || file.strip_prefix("crates/").is_some_and(|rest| rest.split('/').nth(1) == Some("src"))
}

fn sources(tree: &FileTree) -> impl Iterator<Item = (&String, &String)> {
    // The paths in a macro's output are imports of the crate that uses it.
    let is_checked = |file: &str| is_source(file) && !is_test(file) && !file.starts_with("crates/macros/");
    tree.iter().filter(move |(file, _)| is_checked(file) && file.ends_with(".rs"))
}

/// Reports imports from a higher layer or from another group of the same layer.
fn layer_violations(tree: &FileTree, rules: &ArchitectureRules) -> Vec<String> {
    let mut errors = Vec::new();
    for (file, code) in sources(tree).filter(|(file, _)| *file != "src/lib.rs" && !file.ends_with("src/main.rs")) {
        let Some(own) = rules.layer_of(&module_path(file)) else {
            // Skip a crate root that only lists its modules.
            if file.ends_with("/lib.rs") {
                continue;
            }
            errors.push(format!("{file} has no layer in docs/ARCHITECTURE.md"));
            continue;
        };
        for path in referenced_paths(code) {
            let Some(target) = resolve_internal_path(file, &path) else { continue };
            let is_explicit = path[0] == "crate" || path[0] == "super" || path[0].starts_with("schism");
            match rules.layer_of(&target) {
                Some(other) if other == own || other.0 > own.0 => {}
                Some(_) => errors.push(format!("{file} imports {target}, which is not below it")),
                None if is_explicit && target.contains('/') => {
                    errors.push(format!("{file} imports {target}, which has no layer"))
                }
                None => {}
            }
        }
    }
    errors
}

/// Reports uses of names that are forbidden in a directory.
fn forbidden_names(tree: &FileTree, rules: &ArchitectureRules) -> Vec<String> {
    let mut errors = Vec::new();
    for (file, code) in sources(tree) {
        let own = module_path(file);
        let used_paths: BTreeSet<String> = referenced_paths(code)
            .into_iter()
            .flat_map(|path| {
                let inside = path[0] == "crate" || path[0] == "super" || path[0].starts_with("schism");
                let inside = inside.then(|| resolve_internal_path(file, &path)).flatten();
                [inside.map(|path| format!("crate::{}", path.replace('/', "::"))), Some(path.join("::"))]
            })
            .flatten()
            .collect();
        for (dirs, only, names) in &rules.forbidden {
            if dirs.iter().any(|dir| is_within(&own, dir)) == *only {
                continue;
            }
            for name in names {
                if let Some(found) =
                    used_paths.iter().find(|path| is_within(&path.replace("::", "/"), &name.replace("::", "/")))
                {
                    errors.push(format!("{file} uses the forbidden name {found}"));
                }
            }
        }
    }
    errors
}

/// Reports source files that no `mod` item declares, and that are therefore never compiled.
fn undeclared_files(tree: &FileTree) -> Vec<String> {
    let declares = |parent: &str, name: &str| {
        let code = tree.get(parent)?;
        let line = |line: &str| {
            let line = line
                .trim()
                .trim_start_matches("pub ")
                .trim_start_matches("pub(crate) ")
                .trim_start_matches("pub(super) ");
            line.strip_prefix("mod ")
                .is_some_and(|rest| rest.starts_with(name) && rest[name.len()..].starts_with([';', ' ']))
        };
        code.lines().any(line).then_some(())
    };
    let is_undeclared = |file: &&String| {
        let own = file.trim_end_matches(".rs").trim_end_matches("/mod");
        let (dir, name) = own.rsplit_once('/').unwrap_or(("", own));
        let parents = ["/mod.rs", ".rs", "/lib.rs", "/main.rs", "/extended.rs"].map(|ending| format!("{dir}{ending}"));
        !parents.iter().any(|parent| declares(parent, name).is_some())
    };
    let roots = [
        "/lib.rs",
        "/main.rs",
        "/extended.rs",
        "src/playground/engine.rs",
        "tests/split_brain.rs",
        "/build.rs",
        "/benches/check.rs",
    ];
    tree.keys()
        .filter(|file| file.ends_with(".rs") && ["src/", "tests/", "crates/"].iter().any(|top| file.starts_with(top)))
        .filter(|file| !roots.iter().any(|root| file.ends_with(root)))
        .filter(is_undeclared)
        .map(|file| format!("{file} is not declared by any `mod`"))
        .collect()
}

/// Reports paths in the documentation that do not exist.
fn missing_paths(tree: &FileTree, rules: &ArchitectureRules) -> Vec<String> {
    let exists = |path: &str| tree.keys().any(|file| is_within(file, path.trim_end_matches('/')));
    let mut missing = Vec::new();
    for (doc, text) in tree.iter().filter(|(file, _)| file.ends_with(".md")) {
        let dir = doc.rsplit_once('/').map_or("", |(dir, _)| dir);
        for link in text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(link, _)| link) {
            let mut target = link.split('#').next().unwrap_or("");
            let mut dir = dir;
            while let Some(above) = target.strip_prefix("../") {
                target = above;
                dir = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
            }
            let path = if dir.is_empty() { target.to_string() } else { format!("{dir}/{target}") };
            if !target.is_empty() && !target.contains("://") && !exists(&path) {
                missing.push(format!("{doc} has a broken link to {link}"));
            }
        }
        for word in
            text.split('`').skip(1).step_by(2).filter(|word| word.contains('/') && !word.contains([' ', '*', '\n']))
        {
            let top = word.split('/').next().unwrap_or("");
            if rules.toplevel.contains(top) && top != "target" && !exists(word) {
                missing.push(format!("{doc} mentions {word}, which does not exist"));
            }
        }
    }
    missing
}

/// Returns the pages in `docs/` that the book's table of contents does not list.
fn unlisted_pages(tree: &FileTree) -> Vec<String> {
    tree.keys()
        .filter_map(|file| file.strip_prefix("docs/"))
        .filter(|page| page.ends_with(".md") && *page != "SUMMARY.md")
        .filter(|page| !tree["docs/SUMMARY.md"].contains(&format!("({page})")))
        .map(|page| format!("docs/{page} is not in docs/SUMMARY.md"))
        .collect()
}

fn stray_files(names: impl Iterator<Item = String>, rules: &ArchitectureRules) -> Vec<String> {
    names.filter(|name| !rules.toplevel.contains(name)).map(|name| format!("{name} is not in the code map")).collect()
}

/// Returns the repository's text files and its top-level names.
fn repository() -> (FileTree, Vec<String>) {
    fn walk(dir: &Path, root: &Path, tree: &mut FileTree) {
        for entry in std::fs::read_dir(dir).unwrap().map(Result::unwrap) {
            let path = entry.path();
            if entry.file_type().unwrap().is_dir() {
                if ![".git", "target", "node_modules"].contains(&entry.file_name().to_str().unwrap()) {
                    walk(&path, root, tree);
                }
            } else {
                let name = path.strip_prefix(root).unwrap().to_str().unwrap().replace('\\', "/");
                tree.insert(name, std::fs::read_to_string(&path).unwrap_or_default());
            }
        }
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut tree = FileTree::new();
    walk(root, root, &mut tree);
    let top = std::fs::read_dir(root).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    (tree, top)
}

fn rules(tree: &FileTree) -> ArchitectureRules {
    ArchitectureRules::parse(&tree["docs/ARCHITECTURE.md"])
}

#[test]
fn repository_follows_architecture() {
    let (tree, top) = repository();
    let rules = rules(&tree);
    let mut errors = layer_violations(&tree, &rules);
    errors.extend(forbidden_names(&tree, &rules));
    errors.extend(undeclared_files(&tree));
    errors.extend(find_cycles(&tree, &rules.layers.concat()));
    errors.extend(missing_paths(&tree, &rules));
    errors.extend(unlisted_pages(&tree));
    errors.extend(stray_files(top.into_iter(), &rules));
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// Runs the import checks on a single file and returns the errors.
fn check_file(file: &str, code: &str) -> Vec<String> {
    let rules = rules(&repository().0);
    let tree = FileTree::from([(file.to_string(), code.to_string())]);
    [layer_violations(&tree, &rules), forbidden_names(&tree, &rules)].concat()
}

#[test]
fn upward_and_sideways_imports_are_reported() {
    for (file, code) in [
        ("crates/core/src/kv/store.rs", "use crate::scenario::Scenario;"),
        ("crates/core/src/report/json_lines.rs", "fn f() { crate::harness::main() }"),
        ("crates/core/src/report/json_lines.rs", "use crate::sweep::Pool;"),
        ("crates/core/src/scenario/mod.rs", "use crate::{kv::Key, run::{Options, run}};"),
        ("crates/check-core/src/history/mod.rs", "use crate::linearizability::check;"),
        ("crates/sim/src/fault/schedule.rs", "use super::nemesis::Nemesis;"),
        ("crates/sim/src/fault/mod.rs", "pub use nemesis::Nemesis;"),
        ("crates/sim/src/host/mod.rs", "fn f() { assert!(crate::sim::world()) }"),
        ("src/attic/mod.rs", "fn f() {}"),
    ] {
        assert!(!check_file(file, code).is_empty(), "{file}: {code}");
    }
}

#[test]
fn downward_and_test_only_imports_are_allowed() {
    for (file, code) in [
        ("crates/core/src/clients/mod.rs", "use crate::{kv::Key, history::History};"),
        ("crates/sim/src/fault/nemesis.rs", "use super::schedule::Fault;"),
        ("crates/core/src/kv/store.rs", "#[cfg(test)]\nmod tests { use crate::run::run; }"),
        ("crates/core/src/kv/store.rs", "#[cfg(test)]\nuse crate::run::run;\nfn f() {}"),
        ("crates/core/src/kv/store.rs", "//! See crate::run::run.\nfn f() { \"crate::run::run\"; }"),
        ("crates/check/src/models/tests.rs", "use crate::run::run;"),
        ("crates/commands/src/run.rs", "use schism::run::run; use super::exit::Exit;"),
    ] {
        assert_eq!(check_file(file, code), Vec::<String>::new(), "{file}: {code}");
    }
}

#[test]
fn forbidden_names_are_reported() {
    for (file, code) in [
        ("crates/core/src/systems/mod.rs", "use crate::check::Violation;"),
        ("crates/core/src/run/mod.rs", "use openraft::Vote;"),
        ("crates/core/src/systems/mod.rs", "use crate::fault::model::Fault;"),
        ("crates/core/src/systems/dual_primary/mod.rs", "use tokio::{net::TcpStream, time::sleep};"),
        ("crates/core/src/systems/dual_primary/mod.rs", "use openraft::Raft;"),
        ("crates/core/src/run/mod.rs", "fn f() { println!(\"x\"); }"),
        ("crates/sim/src/sim/boot.rs", "use schism_trace::kv::Key;"),
        ("crates/core/src/clients/client.rs", "fn f() { std::env::var(\"X\"); }"),
    ] {
        assert!(!check_file(file, code).is_empty(), "{file}: {code}");
    }
    assert_eq!(check_file("crates/core/src/systems/raft/mod.rs", "use openraft::Raft;"), Vec::<String>::new());
}

#[test]
fn import_cycles_are_reported() {
    let tree = |files: &[(&str, &str)]| files.iter().map(|(file, code)| (file.to_string(), code.to_string())).collect();
    let cycle: FileTree = tree(&[
        ("src/a/mod.rs", "pub mod one; pub mod two; mod three; pub use three::Three;"),
        ("src/a/one.rs", "use super::two::Two;"),
        ("src/a/two.rs", "use super::Three;"),
        ("src/a/three.rs", "fn f() { crate::a::one::g() }"),
        ("src/a/four.rs", "use super::one; use super::F;"),
    ]);
    let found = find_cycles(&cycle, &[]);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(["one", "two", "three"].iter().all(|name| found[0].contains(&format!("src/a/{name}.rs"))), "{found:?}");
    assert!(!found[0].contains("four"), "{found:?}");
    let acyclic: FileTree = tree(&[
        ("src/a/mod.rs", "pub mod one; pub struct A; fn f() { one::g() }"),
        ("src/a/one.rs", "use super::A; use super::super::b::B;"),
        ("src/b.rs", "#[cfg(test)]\nmod tests { use crate::a::one::g; }"),
    ]);
    assert_eq!(
        find_cycles(&acyclic, &[]),
        Vec::<String>::new(),
        "imports from a parent mod.rs and from tests should be ignored"
    );
}

#[test]
fn undeclared_files_stray_files_and_broken_paths_are_reported() {
    let (mut tree, _) = repository();
    let rules = rules(&tree);
    assert_eq!(undeclared_files(&tree), Vec::<String>::new());
    tree.insert("crates/core/src/kv/orphan.rs".into(), String::new());
    tree.insert("tests/orphan.rs".into(), String::new());
    assert_eq!(undeclared_files(&tree).len(), 2);
    let before = missing_paths(&tree, &rules).len();
    tree.insert(
        "docs/extra.md".into(),
        "See `crates/core/src/kv/nothing.rs`, [this](missing.md) and `crates/core/src/kv/store.rs`.".into(),
    );
    assert_eq!(missing_paths(&tree, &rules).len(), before + 2);
    assert_eq!(unlisted_pages(&tree), ["docs/extra.md is not in docs/SUMMARY.md"]);
    let names = ["src", "notes.txt"].map(String::from);
    assert_eq!(stray_files(names.into_iter(), &rules), ["notes.txt is not in the code map"]);
}
