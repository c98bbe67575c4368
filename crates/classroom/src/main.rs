//! The `schism` command with lessons, cases and the playground.

fn main() -> std::process::ExitCode {
    schism_cli::main::<schism_classroom::cli::Classroom>()
}
