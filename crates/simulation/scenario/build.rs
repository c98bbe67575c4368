//! Tells the crate where the files of `sims/` are.
//!
//! A published package contains copies of them, because `cargo package` follows the symbolic link in this directory. A
//! checkout does not use the link, which Git for Windows turns into a text file.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::path::Path::new("Cargo.toml.orig").exists() {
        println!("cargo::rustc-cfg=packaged");
    }
}
