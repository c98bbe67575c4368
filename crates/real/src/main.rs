//! The `schism` command, extended with third-party stores and with runs on real processes.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    schism_real::register_systems();
    schism_cli::main::<schism_real::cli::RealCommands>()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("schism-real requires Linux, because it uses namespaces and TUN devices");
    std::process::exit(64);
}
