//! The `schism` binary, extended with lessons, case studies and the playground.

fn main() -> std::process::ExitCode {
    schism_classroom::lessons::raft_script::register_systems();
    schism_cli::main::<schism_classroom::cli::ClassroomCommand>()
}
