//! The `schism` command with scenarios on real processes.

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    schism_cli::main::<schism_real::cli::Commands>()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("this needs Linux: namespaces, and a network that packets can be taken from");
    std::process::exit(64);
}
