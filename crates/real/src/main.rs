//! The `schism` command, extended with subcommands that run scenarios on real processes.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    schism_cli::main::<schism_real::cli::RealCommands>()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("schism-real requires Linux, because it uses namespaces and TUN devices");
    std::process::exit(64);
}
