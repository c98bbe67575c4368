//! The `schism` command with other engines, planted bugs, and searches.

fn main() -> std::process::ExitCode {
    schism_experiments::systems::register();
    schism_cli::main::<schism_experiments::cli::Experiments>()
}
