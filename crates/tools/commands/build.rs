//! Passes cargo's build profile and target triple to the program. Sweeps print the profile, and the hand-over builds for
//! the same target.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    for name in ["PROFILE", "TARGET"] {
        let value = std::env::var(name).expect("cargo should set the variable");
        println!("cargo::rustc-env=SCHISM_{name}={value}");
    }
}
