//! The launcher, which `cargo run` starts. See [`schism_commands::launcher`].

fn main() -> std::process::ExitCode {
    schism_commands::launcher::main()
}
