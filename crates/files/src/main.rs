//! Runs commands on a simulated disk, with a power loss between each command and the next.

#[cfg(target_os = "linux")]
mod linux {
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;
    use schism_files::crash_model::CrashModel;
    use schism_files::faults::DiskFaults;
    use schism_files::mount::{DiskClient, MountedDisk};
    use std::os::unix::process::CommandExt;
    use std::path::Path;
    use std::process::{Command, ExitCode};
    use std::time::Duration;

    const USAGE: &str = "\
usage: schism-files [--crash-model ext4|posix] [--torn SEED] DIR COMMAND...
 Mounts an empty disk on DIR, visible only to the commands, and runs each command with `sh -c`. After each one, kills
 its remaining processes and simulates a power loss, so the next command sees only durable data.
 --crash-model  which unsynced data survives: as on ext4 with default options (the default), or only what POSIX guarantees
 --torn         preserve a random part of the unsynced data, selected by SEED";
    /// The environment variable that marks the process running inside the namespaces.
    const INSIDE_VAR: &str = "SCHISM_FILES_INSIDE";
    /// The capacity of the disk.
    const CAPACITY_BYTES: u64 = 4 << 30;

    struct Arguments {
        crash_model: CrashModel,
        torn: Option<u64>,
        dir: String,
        commands: Vec<String>,
    }

    fn parse_arguments() -> Option<Arguments> {
        let (mut crash_model, mut torn) = (CrashModel::default(), None);
        let mut args = std::env::args().skip(1).peekable();
        while let Some(option) = args.next_if(|arg| arg.starts_with("--")) {
            let value = args.next()?;
            match option.as_str() {
                "--crash-model" => crash_model = CrashModel::ALL.into_iter().find(|(name, _)| *name == value)?.1,
                "--torn" => torn = Some(value.parse().ok()?),
                _ => return None,
            }
        }
        let (dir, commands) = (args.next()?, args.collect::<Vec<_>>());
        (!commands.is_empty()).then_some(Arguments { crash_model, torn, dir, commands })
    }

    pub(crate) fn main() -> ExitCode {
        let Some(arguments) = parse_arguments() else {
            eprintln!("{USAGE}");
            return ExitCode::from(64);
        };
        let result = if std::env::var_os(INSIDE_VAR).is_some() { run(&arguments) } else { enter_namespaces() };
        result.unwrap_or_else(|error| {
            eprintln!("schism-files: {error}");
            ExitCode::from(70)
        })
    }

    /// Re-executes this program in new namespaces, as root and as PID 1, so that its exit kills all other processes.
    fn enter_namespaces() -> std::io::Result<ExitCode> {
        let namespaces =
            ["--user", "--map-root-user", "--mount", "--pid", "--fork", "--kill-child=KILL", "--mount-proc"];
        let mut command = Command::new("unshare");
        command.args(namespaces).arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).env(INSIDE_VAR, "1");
        Err(command.exec())
    }

    fn run(arguments: &Arguments) -> std::io::Result<ExitCode> {
        let mut disk =
            MountedDisk::new(Path::new(&arguments.dir), arguments.crash_model, CAPACITY_BYTES, DiskClient::Processes)?;
        let faults =
            DiskFaults { torn: arguments.torn.is_some(), sync_latency: Duration::ZERO, ..DiskFaults::default() };
        disk.file_system().set_faults(faults);
        let mut code = 0;
        for (index, command) in arguments.commands.iter().enumerate() {
            if index > 0 {
                // Kill all other processes in the namespace, if there are any.
                let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
                let lost = disk.power_off(arguments.torn.unwrap_or(0) + index as u64);
                eprintln!("power loss: {} writes and {} directory entries lost", lost.writes, lost.dir_entries);
                disk.power_on()?;
            }
            let status = Command::new("sh").args(["-c", command]).env_remove(INSIDE_VAR).status()?;
            code = status.code().unwrap_or(70);
        }
        Ok(ExitCode::from(code as u8))
    }
}

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    linux::main()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("schism-files requires Linux, because it mounts a file system in its own namespace");
    std::process::exit(64);
}
