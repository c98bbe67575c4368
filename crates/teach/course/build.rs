//! Generates the table of the built-in course's files. The solutions are not among them.
//!
//! A published package contains copies of the files, because `cargo package` follows the symbolic links in `built-in/`. A
//! checkout does not use the links, which Git for Windows turns into text files.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Each link in `built-in/`, with the path of its target in the repository.
const SOURCES: [(&str, &str); 8] = [
    ("course.toml", "examples/course/course.toml"),
    ("sims", "examples/course/sims"),
    ("starter", "examples/course/starter"),
    ("go-library", "examples/nodes/go/node.go"),
    ("java-library", "examples/nodes/java/Node.java"),
    ("javascript-library", "examples/nodes/javascript/node.mjs"),
    ("python-library", "examples/nodes/python/node.py"),
    ("node-protocol", "docs/reference/node-protocol.md"),
];

/// The extensions of source files, as opposed to those that compilers leave next to them.
const EXTENSIONS: [&str; 6] = [".go", ".java", ".md", ".mjs", ".py", ".toml"];

fn main() -> io::Result<()> {
    let is_packaged = Path::new("Cargo.toml.orig").exists();
    let mut rows = Vec::new();
    for (link, name) in SOURCES {
        let path = if is_packaged {
            format!("built-in/{link}")
        } else {
            format!("../../../{name}")
        };
        println!("cargo::rerun-if-changed={path}");
        add_rows(name, &path, &mut rows)?;
    }
    rows.sort();

    let out_dir = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(out_dir.join("built_in_files.rs"), format!("&[{}]", rows.join(",\n")))
}

/// Adds the name and the text of each source file at or below `path`, as a Rust expression.
fn add_rows(name: &str, path: &str, rows: &mut Vec<String>) -> io::Result<()> {
    if fs::metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            let child = entry?.file_name().display().to_string();
            add_rows(&format!("{name}/{child}"), &format!("{path}/{child}"), rows)?;
        }
    } else if EXTENSIONS.iter().any(|extension| name.ends_with(extension)) {
        rows.push(format!("({name:?}, {:?})", fs::read_to_string(path)?));
    }
    Ok(())
}
