//! The `schism` binary, extended with additional engines, injected bugs and fuzzing.

fn main() -> std::process::ExitCode {
    schism_experiments::systems::register_systems();
    schism_cli::main::<schism_experiments::cli::ExperimentCommand>()
}
