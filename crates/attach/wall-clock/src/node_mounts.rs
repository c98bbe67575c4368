//! The files that the programs of a run see. The machine's are read-only. Each host has its own `/tmp` and `/run`, and its
//! data at the path that its system file names. All hosts use these paths, so each process gets its own mount namespace.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use schism_linux::{
    MountNamespace, MountPoint, RUN_DIR, TEMP_DIR, allow_device, allow_writes, change_own_mounts, contains_code,
    harmless_devices, make_read_only,
};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// The mount point of a private tmpfs that holds node data and is discarded when the run ends. This path was chosen
/// because it exists on every Linux system and mounting over it hides no programs.
pub(crate) const DATA_ROOT: &str = "/dev/shm";

/// The directories of which each host has its own.
const PRIVATE_DIRS: [&str; 2] = [TEMP_DIR, RUN_DIR];

const NONE: Option<&str> = None;

/// The mount namespace of the calling thread.
struct ThreadNamespace;

impl MountNamespace for ThreadNamespace {
    fn access_path(&self, path: &Path) -> PathBuf {
        path.to_owned()
    }

    fn create_empty_file(&self, path: &Path) -> io::Result<()> {
        fs::write(path, "")
    }

    fn bind(&self, source: &Path, target: &Path) -> io::Result<()> {
        Ok(mount(
            Some(source),
            target,
            NONE,
            MsFlags::MS_BIND | MsFlags::MS_REC,
            NONE,
        )?)
    }

    fn change_mounts(&self, path: &Path, set: u64, clear: u64) -> io::Result<()> {
        change_own_mounts(path, set, clear)
    }

    fn change_root(&self, path: &Path) -> io::Result<()> {
        std::os::unix::fs::chroot(path)
    }
}

/// Leaves only [`DATA_ROOT`] writable for this process and all that it starts. It must have its own mount namespace.
///
/// # Errors
/// Returns an error if a mount cannot be created or changed.
pub(crate) fn protect_machine() -> io::Result<()> {
    make_read_only(&ThreadNamespace, Path::new("/"))?;
    for device in harmless_devices() {
        allow_device(&ThreadNamespace, &device, &device)?;
    }

    // This `/proc` belongs to the run, and `unshare --map-user` writes to it. The kernel's settings are the machine's.
    let kernel_settings = Path::new("/proc/sys");
    allow_writes(&ThreadNamespace, Path::new("/proc"))?;
    ThreadNamespace.bind(kernel_settings, kernel_settings)?;
    make_read_only(&ThreadNamespace, kernel_settings)?;

    Ok(mount(Some("tmpfs"), DATA_ROOT, Some("tmpfs"), MsFlags::empty(), NONE)?)
}

/// Returns the entries of the machine's `/tmp` and `/run` that hosts must see, because software is installed there. Those
/// are the ones that contain one of the `needed` paths, and in `/tmp` any code. The sockets and the data that a server has
/// left on the machine stay hidden.
pub(crate) fn find_software(needed: &[PathBuf]) -> Vec<PathBuf> {
    let resolved: Vec<PathBuf> = needed.iter().filter_map(|path| path.canonicalize().ok()).collect();

    let mut software = Vec::new();
    for dir in PRIVATE_DIRS {
        let Ok(entries) = fs::read_dir(dir) else { continue };
        for entry in entries.flatten().map(|entry| entry.path()) {
            let is_needed = needed.iter().chain(&resolved).any(|path| path.starts_with(&entry));
            if is_needed || (dir == TEMP_DIR && contains_code(&entry)) {
                software.push(entry);
            }
        }
    }
    software
}

/// Returns what the host with this data directory sees at `path`, which is in one of [`PRIVATE_DIRS`].
fn private_path(data: &Path, path: impl AsRef<Path>) -> PathBuf {
    let relative = path.as_ref().strip_prefix("/").expect("the path should be absolute");
    data.with_extension("private").join(relative)
}

/// Creates the data directory of a host, and its `/tmp` and `/run` with the result of [`find_software`].
///
/// # Errors
/// Returns an error if a directory cannot be created or mounted.
pub(crate) fn create_host_dirs(data: &Path, software: &[PathBuf]) -> io::Result<()> {
    fs::create_dir_all(data)?;
    for shared_dir in [TEMP_DIR, "/run/lock"] {
        let dir = private_path(data, shared_dir);
        fs::create_dir_all(&dir)?;
        fs::set_permissions(dir, Permissions::from_mode(0o1777))?;
    }

    for source in software {
        let target = private_path(data, source);
        if source.is_dir() {
            fs::create_dir_all(&target)?;
        } else {
            ThreadNamespace.create_empty_file(&target)?;
        }
        match ThreadNamespace.bind(source, &target) {
            // Its owner has just removed it.
            Err(_) if !source.exists() => {}
            result => result?,
        }
    }
    Ok(())
}

/// Starts `command` with the `/tmp` and `/run` of the host that has the data directory `data`. It sees that directory at
/// `fixed_path`, if there is one.
///
/// # Errors
/// Returns an error if a directory cannot be mounted, or the process cannot be started.
pub(crate) fn spawn_with_mounts(command: &mut Command, data: &Path, fixed_path: Option<&Path>) -> io::Result<Child> {
    let cannot_mount = |what: &str, error| io::Error::other(format!("cannot mount its {what}: {error}"));
    let spawn = || {
        enter_namespace(data).map_err(|error| cannot_mount("/tmp and /run", error))?;
        if let Some(path) = fixed_path {
            mount_data(data, path).map_err(|error| cannot_mount(&path.to_string_lossy(), error))?;
        }
        command.spawn()
    };

    // A new thread inherits the caller's network namespace, and need not leave the mount namespace again.
    std::thread::scope(|scope| scope.spawn(spawn).join().expect("starting a process does not panic"))
}

/// Moves the calling thread into a new mount namespace, with the private directories of the host that has this data
/// directory.
fn enter_namespace(data: &Path) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;

    // A minimal container lacks `/run`.
    for dir in PRIVATE_DIRS.into_iter().map(Path::new).filter(|dir| dir.is_dir()) {
        ThreadNamespace.bind(&private_path(data, dir), dir)?;
    }
    Ok(())
}

fn mount_data(data: &Path, path: &Path) -> io::Result<()> {
    // Replacing a private directory, as for a missing path of the machine, would separate the processes of the host.
    if PRIVATE_DIRS.iter().any(|dir| path.starts_with(dir)) && fs::create_dir_all(path).is_ok() {
        return ThreadNamespace.bind(data, path);
    }

    let scratch = Path::new(DATA_ROOT).join("mounts");
    fs::create_dir_all(&scratch)?;
    mount(Some("tmpfs"), &scratch, Some("tmpfs"), MsFlags::empty(), NONE)?;

    let mount_point = MountPoint::create(&ThreadNamespace, path, &scratch.join("ancestor"))?;
    ThreadNamespace.bind(data, &mount_point.path)
}
