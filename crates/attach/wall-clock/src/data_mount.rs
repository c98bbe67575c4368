//! Shows a node's data at the path that its system file names. All nodes use that path, so each process gets its own mount
//! namespace.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use schism_linux::{MountNamespace, MountPoint};
use std::fs;
use std::io;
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

/// Starts `command` in the directory `data`, which it sees at `path`.
///
/// # Errors
/// Returns an error if the directory cannot be mounted, or the process cannot be started.
pub(crate) fn spawn_with_data_at(command: &mut Command, data: &Path, path: &Path) -> io::Result<Child> {
    let spawn = || {
        enter_namespace(data, path)
            .map_err(|error| io::Error::other(format!("cannot mount its data at {}: {error}", path.display())))?;
        command.current_dir(path).spawn()
    };

    // A new thread inherits the caller's network namespace, and need not leave the mount namespace again.
    std::thread::scope(|scope| scope.spawn(spawn).join().expect("starting a process does not panic"))
}

fn enter_namespace(data: &Path, path: &Path) -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?;

    let scratch = Path::new(DATA_ROOT).join("mounts");
    fs::create_dir_all(&scratch)?;
    mount(Some("tmpfs"), &scratch, Some("tmpfs"), MsFlags::empty(), NONE)?;

    let mount_point = MountPoint::create(&ThreadNamespace, path, &scratch.join("ancestor"))?;
    ThreadNamespace.bind(data, &mount_point.path)
}
