//! The read-only file system that sandboxed programs see: the installed software and the submission.

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{Mode, StatVfsMountFlags, statvfs};
use rustix::process::{chdir, pivot_root, umask};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// The path of the submission inside the sandbox.
pub(crate) const SUBMISSION_DIR: &str = "/submission";

/// The mount point at which the new root is built. Mounting hides the directory's original contents, which no program
/// needs.
const STAGING_ROOT: &str = "/sys";
/// The directories with system-wide software.
const SYSTEM_DIRS: [&str; 9] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/libx32",
    "/nix/store",
    "/gnu/store",
];
/// The entries of an installation prefix that its software needs at run time. For each directory on `PATH`, these
/// entries of its parent directory are also exposed.
const PREFIX_ENTRIES: [&str; 10] = [
    "bin",
    "conf",
    "lib",
    "lib64",
    "libexec",
    "pyvenv.cfg",
    "release",
    "shims",
    "version",
    "versions",
];
/// The entries of `/etc` that programs need. Java's configuration is copied as well.
const ETC_ENTRIES: [&str; 10] = [
    "alternatives",
    "group",
    "ld.so.cache",
    "ld.so.conf",
    "ld.so.conf.d",
    "localtime",
    "nsswitch.conf",
    "os-release",
    "passwd",
    "timezone",
];
const DEVICES: [&str; 5] = ["full", "null", "random", "urandom", "zero"];
/// The maximum size of a submission, for error messages.
const MAX_SUBMISSION_SIZE: &str = "1 GiB";

const NONE: Option<&str> = None;

/// The specification of the file system visible in the sandbox.
pub(crate) struct FileSystemView<'a> {
    /// The submission directory.
    pub submission: Option<&'a Path>,
    /// The directories on PATH, which are also exposed.
    pub path_dirs: Vec<PathBuf>,
    /// The user's home directory, which is not treated as an installation prefix.
    pub home: Option<PathBuf>,
    /// The paths to hide if they are inside an exposed directory or the submission.
    pub hidden: &'a [PathBuf],
}

impl FileSystemView<'_> {
    /// Makes this view the root of the current process, which must be single-threaded and have its own mount namespace.
    ///
    /// # Errors
    /// Returns an error if a path cannot be mounted or copied. Its kind is `FileTooLarge` if the submission does not fit.
    pub(crate) fn enter(&self) -> io::Result<()> {
        umask(Mode::from_raw_mode(0o022));
        let root = Path::new(STAGING_ROOT);
        let base_flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("tmpfs"), root, Some("tmpfs"), base_flags, Some("mode=755,size=1g"))
            .map_err(|error| with_context(STAGING_ROOT, &error))?;

        for dir in SYSTEM_DIRS {
            expose(Path::new(dir))?;
        }
        for dir in self.path_dirs.iter().filter(|dir| dir.is_absolute()) {
            self.expose_installation(dir)?;
        }
        self.copy_etc()?;
        create_dev(root)?;
        create_tmp(root)?;

        let submission_dir = staged_path(Path::new(SUBMISSION_DIR));
        match self.submission {
            Some(dir) => copy_tree(&dir.canonicalize()?, &submission_dir, self.hidden)?,
            None => fs::create_dir(&submission_dir)?,
        }

        remount_read_only()?;
        self.mask_hidden()?;
        expose(Path::new("/proc"))?;
        let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
        mount(NONE, root, NONE, read_only | base_flags, NONE)?;

        chdir(root)?;
        // The old root ends up mounted over the new one, from where it is detached; see pivot_root(2).
        pivot_root(".", ".")?;
        umount2(".", MntFlags::MNT_DETACH)?;
        Ok(chdir("/")?)
    }

    /// Exposes a PATH directory and the sibling entries that its programs need.
    fn expose_installation(&self, dir: &Path) -> io::Result<()> {
        // The machine's temporary files stay hidden, even if their directory is on PATH.
        if dir == Path::new("/tmp") {
            return Ok(());
        }
        expose(dir)?;

        let Some(prefix) = dir.parent() else { return Ok(()) };
        if prefix == Path::new("/") || Some(prefix) == self.home.as_deref() {
            return Ok(());
        }

        for name in PREFIX_ENTRIES {
            expose(&prefix.join(name))?;
        }
        Ok(())
    }

    fn copy_etc(&self) -> io::Result<()> {
        fs::create_dir_all(staged_path(Path::new("/etc")))?;
        for entry in fs::read_dir("/etc")?.flatten() {
            let name = entry.file_name();
            if ETC_ENTRIES.iter().any(|known| *known == name) || name.to_string_lossy().starts_with("java") {
                copy_tree(&entry.path(), &staged_path(&entry.path()), self.hidden)?;
            }
        }
        Ok(())
    }

    /// Hides each path in `hidden` by mounting an empty directory or `/dev/null` over it.
    fn mask_hidden(&self) -> io::Result<()> {
        let root_device = fs::metadata(STAGING_ROOT)?.dev();
        for path in self.hidden {
            let target = staged_path(path);
            // Skip paths on the new root's own tmpfs. They were created for the sandbox and contain nothing secret.
            if target.metadata().is_ok_and(|target| target.dev() == root_device) {
                continue;
            }

            let base_flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_RDONLY;
            if target.is_dir() {
                mount(Some("tmpfs"), &target, Some("tmpfs"), base_flags, NONE)
                    .map_err(|error| with_context(&path_string(path), &error))?;
            } else if target.exists() {
                mount(Some("/dev/null"), &target, NONE, MsFlags::MS_BIND, NONE)
                    .map_err(|error| with_context(&path_string(path), &error))?;
            }
        }
        Ok(())
    }
}

/// Gives a cell its own writable `/tmp`. Installations that the view exposes below `/tmp` remain visible and read-only.
///
/// # Errors
/// Returns an error if a mount fails.
pub(super) fn mount_private_tmp() -> io::Result<()> {
    // The descriptor still refers to the view's directory after the mount has covered it.
    let covered = File::open("/tmp")?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), "/tmp", Some("tmpfs"), flags, Some("mode=1777,size=256m"))?;

    for entry in fs::read_dir(format!("/proc/self/fd/{}", covered.as_raw_fd()))? {
        let entry = entry?;
        bind_mount(&entry.path(), &Path::new("/tmp").join(entry.file_name()))?;
    }
    Ok(())
}

/// Creates `/dev` below `root`, with the [`DEVICES`] and the usual links.
fn create_dev(root: &Path) -> io::Result<()> {
    for device in DEVICES {
        expose(&Path::new("/dev").join(device))?;
    }

    for (name, target) in [
        ("fd", "/proc/self/fd"),
        ("shm", "/tmp"),
        ("stdin", "fd/0"),
        ("stdout", "fd/1"),
        ("stderr", "fd/2"),
    ] {
        symlink(target, root.join("dev").join(name))?;
    }
    Ok(())
}

/// Creates `/tmp` and `/var/tmp` below `root`.
fn create_tmp(root: &Path) -> io::Result<()> {
    // These may already exist if a PATH directory is below them.
    fs::create_dir_all(root.join("var"))?;
    fs::create_dir_all(root.join("tmp"))?;
    if !root.join("var/tmp").exists() {
        symlink("/tmp", root.join("var/tmp"))?;
    }
    Ok(())
}

/// Returns an I/O error that prefixes `error` with `context`.
fn with_context(context: &str, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("{context}: {error}"))
}

fn path_string(path: &Path) -> String {
    path.display().to_string()
}

/// Returns the location of `path` below the new root.
fn staged_path(path: &Path) -> PathBuf {
    Path::new(STAGING_ROOT).join(path.strip_prefix("/").unwrap_or(path))
}

/// Bind-mounts a file or directory at the same path in the new root. Does nothing if the path is missing or already
/// exposed. If the path is a symbolic link directly under `/`, recreates the link instead of mounting it.
fn expose(path: &Path) -> io::Result<()> {
    let staged = staged_path(path);
    let (Ok(entry), Some(staged_parent)) = (path.symlink_metadata(), staged.parent()) else {
        return Ok(());
    };
    let is_already_exposed = staged.symlink_metadata().is_ok();
    if is_already_exposed {
        return Ok(());
    }

    fs::create_dir_all(staged_parent)?;
    let is_top_level_link = entry.is_symlink() && path.parent() == Some(Path::new("/"));
    if is_top_level_link {
        return symlink(fs::read_link(path)?, staged);
    }

    bind_mount(path, &staged)
}

/// Creates `target` as a file or directory like `path`, and mounts `path` and the mounts below it there.
fn bind_mount(path: &Path, target: &Path) -> io::Result<()> {
    // A dangling link has nothing to mount.
    let Ok(source) = path.metadata() else { return Ok(()) };
    if source.is_dir() {
        fs::create_dir(target)?;
    } else {
        File::create(target)?;
    }

    mount(Some(path), target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .map_err(|error| with_context(&path_string(path), &error))
}

/// Copies a tree without its `hidden` entries, and makes it world-readable. Symbolic links are preserved, so they
/// resolve inside the sandbox and never to another submission.
fn copy_tree(from: &Path, to: &Path, hidden: &[PathBuf]) -> io::Result<()> {
    let to_error = |error: io::Error| match error.kind() {
        io::ErrorKind::StorageFull => io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("the submission is larger than {MAX_SUBMISSION_SIZE}"),
        ),
        _ => with_context(&path_string(from), &error),
    };

    let metadata = from.symlink_metadata().map_err(to_error)?;
    if metadata.is_symlink() {
        return symlink(fs::read_link(from)?, to).map_err(to_error);
    }
    if metadata.is_dir() {
        fs::create_dir(to).map_err(to_error)?;
        for entry in fs::read_dir(from).map_err(to_error)? {
            let entry = entry?;
            if !hidden.contains(&entry.path()) {
                copy_tree(&entry.path(), &to.join(entry.file_name()), hidden)?;
            }
        }
    } else if metadata.is_file() {
        fs::copy(from, to).map_err(to_error)?;
        let is_executable = metadata.permissions().mode() & 0o100 != 0;
        fs::set_permissions(to, Permissions::from_mode(if is_executable { 0o755 } else { 0o644 }))?;
    }
    // Skip devices, pipes and sockets.
    Ok(())
}

/// Remounts everything below the new root as read-only, including mounts nested in exposed directories.
fn remount_read_only() -> io::Result<()> {
    for line in fs::read_to_string("/proc/self/mountinfo")?.lines() {
        // The fifth field is the mount point, with spaces escaped.
        let Some(path) = line.split(' ').nth(4).map(|path| path.replace("\\040", " ")) else {
            continue;
        };
        let is_below_root = Path::new(&path)
            .parent()
            .is_some_and(|parent| parent.starts_with(STAGING_ROOT));
        if !is_below_root {
            continue;
        }
        // Mounts hidden by the new root are still listed.
        if !Path::new(&path).exists() {
            continue;
        }

        let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY | locked_flags(&path)?;
        mount(NONE, path.as_str(), NONE, flags, NONE).map_err(|error| with_context(&path, &error))?;
    }
    Ok(())
}

/// Returns the flags of the mount at `path` that an unprivileged user may not change.
fn locked_flags(path: &str) -> io::Result<MsFlags> {
    let equivalents = [
        (StatVfsMountFlags::NOSUID, MsFlags::MS_NOSUID),
        (StatVfsMountFlags::NODEV, MsFlags::MS_NODEV),
        (StatVfsMountFlags::NOEXEC, MsFlags::MS_NOEXEC),
        (StatVfsMountFlags::NOATIME, MsFlags::MS_NOATIME),
        (StatVfsMountFlags::NODIRATIME, MsFlags::MS_NODIRATIME),
        (StatVfsMountFlags::RELATIME, MsFlags::MS_RELATIME),
    ];

    let current = statvfs(path)?.f_flag;
    let mut flags = MsFlags::empty();
    for (reported_flag, mount_flag) in equivalents {
        if current.contains(reported_flag) {
            flags |= mount_flag;
        }
    }
    Ok(flags)
}
