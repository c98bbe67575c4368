//! The command that `cargo run` starts: `run`, `compare`, `partitions`, `present`, `sweep`, `replay`, `shrink` and
//! `list`, for the stores of this package.
//!
//! For any other subcommand or system, it builds `crates/teach/playground` or the complete executable (`crates/cli`), and hands
//! the command line over. The first comparison therefore does not wait for the rest of the workspace to compile.

use schism_commands::hand_over::{self, OtherSystems};
use schism_run::System;
// The crate is empty, and only unifies the features of dependencies.
use schism_workspace_hack as _;
use std::process::ExitCode;

/// The systems of `crates/teach/designs`, other than injected bugs. Any other unknown name is reported without a build.
const OTHER_SYSTEMS: OtherSystems = OtherSystems {
    designs: &["primary-backup-async", "primary-backup-sync", "lease", "quorum"],
    libraries: &["raft-rs", "raft-paper", "raft-paper-figure-8"],
};

fn main() -> ExitCode {
    System::register(schism_kv::SYSTEMS);
    hand_over::main(OTHER_SYSTEMS)
}
