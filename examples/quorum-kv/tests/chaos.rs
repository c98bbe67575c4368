//! Runs `system.toml` from `cargo test`.

use schism::{SystemFile, SystemFileError};

fn store() -> Result<SystemFile, SystemFileError> {
    SystemFile::load("system.toml")?.with_parameter("server", env!("CARGO_BIN_EXE_quorum-kv"))
}

#[schism::test(seeds = 2)]
fn store_is_linearizable() -> Result<SystemFile, SystemFileError> {
    store()
}

#[schism::test]
#[ignore = "expected to fail"]
fn acknowledges_before_sync() -> Result<SystemFile, SystemFileError> {
    store()?.with_parameter("bug", "--no-sync")
}

#[path = "../../failing/mod.rs"]
mod failing;

#[test]
fn missing_sync_is_found() {
    let report = failing::failure("acknowledges_before_sync");
    assert!(report.contains("linearizability"), "{report}");
}
