//! The name of the command in hints and reproduction commands.

use std::path::Path;
use std::sync::LazyLock;

/// Returns the command that starts schism: `cargo run --` if cargo started this process inside a checkout, and `schism`
/// otherwise.
pub fn command_name() -> &'static str {
    static IS_IN_CHECKOUT: LazyLock<bool> = LazyLock::new(|| {
        let is_started_by_cargo = std::env::var_os("CARGO").is_some();
        is_started_by_cargo && std::env::current_dir().is_ok_and(|here| here.ancestors().any(is_checkout))
    });
    if *IS_IN_CHECKOUT { "cargo run --" } else { "schism" }
}

fn is_checkout(directory: &Path) -> bool {
    let manifest = std::fs::read_to_string(directory.join("crates/tools/commands/Cargo.toml"));
    manifest.is_ok_and(|manifest| manifest.contains(r#"name = "schism-commands""#))
}
