//! Runs the programs in `programs/` on simulated hosts. This needs gcc and Python.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

mod cleanup;
mod conformance;
mod determinism;
mod environment;
mod faults;
mod limits;
mod mapped_files;
mod paths;
mod sequences;
mod simulation;
mod spinning;
