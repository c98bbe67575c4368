//! Passes cargo's build profile to the program. Sweeps print the profile and use it to build other revisions.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let profile = std::env::var("PROFILE").expect("cargo should set PROFILE");
    println!("cargo::rustc-env=SCHISM_PROFILE={profile}");
}
