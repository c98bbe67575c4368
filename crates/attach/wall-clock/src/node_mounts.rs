//! Shows a node its own `/run`, and its data at the path that its system file names. All nodes use these paths, so each
//! process gets its own mount namespace.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use schism_linux::{MountNamespace, MountPoint, RUN_DIR};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

/// The mount point of a private tmpfs that holds node data and is discarded when the run ends. This path was chosen
/// because it exists on every Linux system and mounting over it hides no programs.
pub(crate) const DATA_ROOT: &str = "/dev/shm";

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

    fn change_root(&self, path: &Path) -> io::Result<()> {
        std::os::unix::fs::chroot(path)
    }
}

/// Returns the directory that the node with this data directory sees as `/run`.
fn private_run_dir(data: &Path) -> PathBuf {
    data.with_extension("run")
}

/// Creates the `/run` of the node with this data directory. Of the machine's entries, it has only those that contain
/// one of the `needed` paths, because software can be installed there, as on NixOS.
///
/// # Errors
/// Returns an error if a directory cannot be created or mounted.
pub(crate) fn create_run_dir(data: &Path, needed: &[PathBuf]) -> io::Result<()> {
    let run_dir = private_run_dir(data);
    let lock_dir = run_dir.join("lock");
    fs::create_dir_all(&lock_dir)?;
    fs::set_permissions(lock_dir, Permissions::from_mode(0o1777))?;

    for path in needed.iter().filter(|path| path.exists()) {
        let Ok(relative) = path.strip_prefix(RUN_DIR) else {
            continue;
        };
        let Some(name) = relative.iter().next() else { continue };

        let source = Path::new(RUN_DIR).join(name);
        let target = run_dir.join(name);
        if source.is_dir() && !target.exists() {
            fs::create_dir(&target)?;
            ThreadNamespace.bind(&source, &target)?;
        }
    }
    Ok(())
}

/// Starts `command` with the `/run` of its node, in the data directory `data`. It sees that at `fixed_path`, if there is one.
///
/// # Errors
/// Returns an error if a directory cannot be mounted, or the process cannot be started.
pub(crate) fn spawn_with_mounts(command: &mut Command, data: &Path, fixed_path: Option<&Path>) -> io::Result<Child> {
    let cannot_mount = |path: &Path, error| io::Error::other(format!("cannot mount its {}: {error}", path.display()));
    let spawn = || {
        enter_namespace(data).map_err(|error| cannot_mount(RUN_DIR.as_ref(), error))?;
        if let Some(path) = fixed_path {
            mount_data(data, path).map_err(|error| cannot_mount(path, error))?;
        }
        command.current_dir(fixed_path.unwrap_or(data)).spawn()
    };

    // A new thread inherits the caller's network namespace, and need not leave the mount namespace again.
    std::thread::scope(|scope| scope.spawn(spawn).join().expect("starting a process does not panic"))
}

/// Moves the calling thread into a new mount namespace, with the `/run` of the node that has this data directory.
fn enter_namespace(data: &Path) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;

    // A minimal container lacks this directory.
    let run_dir = Path::new(RUN_DIR);
    if run_dir.is_dir() {
        ThreadNamespace.bind(&private_run_dir(data), run_dir)?;
    }
    Ok(())
}

fn mount_data(data: &Path, path: &Path) -> io::Result<()> {
    let scratch = Path::new(DATA_ROOT).join("mounts");
    fs::create_dir_all(&scratch)?;
    mount(Some("tmpfs"), &scratch, Some("tmpfs"), MsFlags::empty(), NONE)?;

    let mount_point = MountPoint::create(&ThreadNamespace, path, &scratch.join("ancestor"))?;
    ThreadNamespace.bind(data, &mount_point.path)
}
