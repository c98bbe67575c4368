//! Runs commands on a disk whose power goes between them.

#[cfg(target_os = "linux")]
mod linux {
    use nix::sys::signal::{Signal, kill};
    use nix::unistd::Pid;
    use schism_files::faults::Faults;
    use schism_files::mount::{Disk, User};
    use schism_files::promise::Promise;
    use std::os::unix::process::CommandExt;
    use std::path::Path;
    use std::process::{Command, ExitCode};
    use std::time::Duration;

    const USAGE: &str = "\
usage: schism-files [--loss ext4|posix] [--torn SEED] FOLDER COMMAND...
  Puts an empty disk on FOLDER, where only the commands see it, and gives each of them to `sh -c`. When one ends, all
  processes that it has left are killed and the power goes: the next one finds what was durable.
  --loss    what survives without a sync: what ext4 does with its defaults (the default), or only what POSIX promises
  --torn    some of what was not synced survives in part, drawn from this number";
    /// Set where this program has its namespaces.
    const INSIDE: &str = "SCHISM_FILES_INSIDE";
    /// Memory for what the commands write.
    const BYTES: u64 = 4 << 30;

    struct Arguments {
        promise: Promise,
        torn: Option<u64>,
        folder: String,
        commands: Vec<String>,
    }

    fn arguments() -> Option<Arguments> {
        let (mut promise, mut torn) = (Promise::default(), None);
        let mut words = std::env::args().skip(1).peekable();
        while let Some(option) = words.next_if(|word| word.starts_with("--")) {
            let value = words.next()?;
            match option.as_str() {
                "--loss" => promise = Promise::ALL.into_iter().find(|(name, _)| *name == value)?.1,
                "--torn" => torn = Some(value.parse().ok()?),
                _ => return None,
            }
        }
        let (folder, commands) = (words.next()?, words.collect::<Vec<_>>());
        (!commands.is_empty()).then_some(Arguments { promise, torn, folder, commands })
    }

    pub(crate) fn main() -> ExitCode {
        let Some(arguments) = arguments() else {
            eprintln!("{USAGE}");
            return ExitCode::from(64);
        };
        let failed = if std::env::var_os(INSIDE).is_some() { run(&arguments) } else { enter() };
        failed.unwrap_or_else(|error| {
            eprintln!("schism-files: {error}");
            ExitCode::from(70)
        })
    }

    /// Becomes the same program with namespaces of its own: root in them, and the first process, with which all others end.
    fn enter() -> std::io::Result<ExitCode> {
        let namespaces =
            ["--user", "--map-root-user", "--mount", "--pid", "--fork", "--kill-child=KILL", "--mount-proc"];
        let mut command = Command::new("unshare");
        command.args(namespaces).arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).env(INSIDE, "1");
        Err(command.exec())
    }

    fn run(arguments: &Arguments) -> std::io::Result<ExitCode> {
        let mut disk = Disk::new(Path::new(&arguments.folder), arguments.promise, BYTES, User::Processes)?;
        let faults = Faults { torn: arguments.torn.is_some(), sync_takes: Duration::ZERO, ..Faults::default() };
        disk.files().set_faults(faults);
        let mut code = 0;
        for (number, command) in arguments.commands.iter().enumerate() {
            if number > 0 {
                // All but this one; there may be none.
                let _ = kill(Pid::from_raw(-1), Signal::SIGKILL);
                let lost = disk.power_off(arguments.torn.unwrap_or(0) + number as u64);
                eprintln!("power lost: {} writes and {} names are gone", lost.writes, lost.names);
                disk.power_on()?;
            }
            let done = Command::new("sh").args(["-c", command]).env_remove(INSIDE).status()?;
            code = done.code().unwrap_or(70);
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
    eprintln!("this needs Linux: it mounts a file system in a namespace of its own");
    std::process::exit(64);
}
