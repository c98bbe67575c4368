//! The `schism` command.

fn main() -> std::process::ExitCode {
    schism_cli::main::<schism_cli::ExternalCommand>()
}
