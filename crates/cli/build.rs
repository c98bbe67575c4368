//! Passes cargo's profile to the program. Sweeps print it, and other revisions are built with it.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let profile = std::env::var("PROFILE").expect("cargo sets it");
    println!("cargo::rustc-env=SCHISM_PROFILE={profile}");
}
