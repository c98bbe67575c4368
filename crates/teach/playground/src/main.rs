//! The executable to which `cargo run -- playground` hands over. It contains only the two stores, and builds the complete
//! executable when the page first needs more.

use clap::Subcommand;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};
use schism_playground::cli::PlaygroundArgs;
use schism_playground::engine::Engine;
use schism_run::System;
use std::process::ExitCode;

#[derive(Subcommand)]
enum Command {
    Playground(PlaygroundArgs),
}

impl CliExtension for Command {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let Command::Playground(command) = self;
        command.run(Engine::STORES_ONLY, terminal)
    }
}

fn main() -> ExitCode {
    System::register(schism_kv::SYSTEMS);
    schism_commands::main::<Command>()
}
