//! What programs in a sandbox see of the machine's files: what is installed, and what was handed in. All of it is read-only.

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use rustix::fs::{Mode, StatVfsMountFlags, statvfs};
use rustix::process::{chdir, pivot_root, umask};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// Where they find what was handed in.
pub(crate) const HAND_IN: &str = "/hand-in";

/// Where the new root is made. No program needs what the kernel shows there.
const ROOT: &str = "/sys";
/// What is installed for everybody.
const SYSTEM: [&str; 9] = ["/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/nix/store", "/gnu/store"];
/// What belongs to a program beside the folder that is on the PATH, for those that are installed in a folder of their own.
const BESIDE: [&str; 10] =
    ["bin", "conf", "lib", "lib64", "libexec", "pyvenv.cfg", "release", "shims", "version", "versions"];
/// What programs read in `/etc`; Java keeps its settings there, too.
const SETTINGS: [&str; 10] = [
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
/// The most that may be handed in.
const MOST: &str = "1 GiB";

const NONE: Option<&str> = None;

/// What to show.
pub(crate) struct View<'a> {
    /// The folder that was handed in.
    pub hand_in: Option<&'a Path>,
    /// The variable PATH: these folders are shown as well.
    pub path: Vec<PathBuf>,
    /// The user's home, of which nothing else is shown.
    pub home: Option<PathBuf>,
    /// What must not be seen, should any of it lie in a folder that is shown.
    pub hidden: &'a [PathBuf],
}

impl View<'_> {
    /// Makes this view the root of this process, which must have a mount namespace of its own and no other thread.
    ///
    /// # Errors
    /// What cannot be shown, and why.
    pub(crate) fn enter(&self) -> io::Result<()> {
        umask(Mode::from_raw_mode(0o022));
        let root = Path::new(ROOT);
        let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("tmpfs"), root, Some("tmpfs"), plain, Some("mode=755,size=1g"))
            .map_err(|error| said(ROOT, &error))?;
        for folder in SYSTEM {
            show(Path::new(folder))?;
        }
        for folder in self.path.iter().filter(|folder| folder.is_absolute()) {
            self.installed(folder)?;
        }
        self.settings()?;
        for device in DEVICES {
            show(&Path::new("/dev").join(device))?;
        }
        for (name, target) in
            [("fd", "/proc/self/fd"), ("shm", "/tmp"), ("stdin", "fd/0"), ("stdout", "fd/1"), ("stderr", "fd/2")]
        {
            symlink(target, root.join("dev").join(name))?;
        }
        // Some are there already: a folder of the PATH may be below them.
        fs::create_dir_all(root.join("var"))?;
        fs::create_dir_all(root.join("tmp"))?;
        if !root.join("var/tmp").exists() {
            symlink("/tmp", root.join("var/tmp"))?;
        }
        let there = place(Path::new(HAND_IN));
        match self.hand_in {
            Some(folder) => copy(folder, &there)?,
            None => fs::create_dir(&there)?,
        }
        read_only()?;
        self.hide()?;
        show(Path::new("/proc"))?;
        mount(NONE, root, NONE, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY | plain, NONE)?;
        chdir(root)?;
        pivot_root(".", ".")?;
        umount2(".", MntFlags::MNT_DETACH)?;
        Ok(chdir("/")?)
    }

    /// Shows a folder that is on the PATH, with what its programs need beside it.
    fn installed(&self, folder: &Path) -> io::Result<()> {
        show(folder)?;
        match folder.parent() {
            Some(beside) if beside != Path::new("/") && Some(beside) != self.home.as_deref() => {
                BESIDE.iter().try_for_each(|name| show(&beside.join(name)))
            }
            _ => Ok(()),
        }
    }

    fn settings(&self) -> io::Result<()> {
        fs::create_dir_all(place(Path::new("/etc")))?;
        for entry in fs::read_dir("/etc")?.flatten() {
            let name = entry.file_name();
            if SETTINGS.iter().any(|known| *known == name) || name.to_string_lossy().starts_with("java") {
                copy(&entry.path(), &place(&entry.path()))?;
            }
        }
        Ok(())
    }

    /// Covers what must not be seen.
    fn hide(&self) -> io::Result<()> {
        let own = fs::metadata(ROOT)?.dev();
        for path in self.hidden {
            let there = place(path);
            // What is not from a folder that is shown was made here, and holds nothing else.
            if there.metadata().is_ok_and(|there| there.dev() == own) {
                continue;
            }
            let plain = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_RDONLY;
            if there.is_dir() {
                mount(Some("tmpfs"), &there, Some("tmpfs"), plain, NONE).map_err(|error| said(&shown(path), &error))?;
            } else if there.exists() {
                mount(Some("/dev/null"), &there, NONE, MsFlags::MS_BIND, NONE)
                    .map_err(|error| said(&shown(path), &error))?;
            }
        }
        Ok(())
    }
}

/// An error with what it is about.
fn said(what: &str, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("{what}: {error}"))
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

/// Where a path lies below the new root.
fn place(path: &Path) -> PathBuf {
    Path::new(ROOT).join(path.strip_prefix("/").unwrap_or(path))
}

/// Shows a file or folder in its place, if there is one and it is not shown yet. Of a link in the root only where it leads is
/// said.
fn show(path: &Path) -> io::Result<()> {
    let there = place(path);
    let (Ok(kind), Some(above)) = (path.symlink_metadata(), there.parent()) else { return Ok(()) };
    if there.symlink_metadata().is_ok() {
        return Ok(());
    }
    fs::create_dir_all(above)?;
    if kind.is_symlink() && path.parent() == Some(Path::new("/")) {
        return symlink(fs::read_link(path)?, there);
    }
    match path.metadata() {
        Ok(kind) if kind.is_dir() => fs::create_dir(&there)?,
        Ok(_) => drop(File::create(&there)?),
        Err(_) => return Ok(()),
    }
    mount(Some(path), &there, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .map_err(|error| said(&shown(path), &error))
}

/// Copies what everybody may read then. A link stays a link: it leads to what is seen here, and never to a neighbour's work.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let refused = |error: io::Error| match error.kind() {
        io::ErrorKind::StorageFull => io::Error::other(format!("it has more than {MOST}")),
        _ => said(&shown(from), &error),
    };
    let kind = from.symlink_metadata().map_err(refused)?;
    if kind.is_symlink() {
        return symlink(fs::read_link(from)?, to).map_err(refused);
    }
    if kind.is_dir() {
        fs::create_dir(to).map_err(refused)?;
        for entry in fs::read_dir(from).map_err(refused)? {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()))?;
        }
    } else if kind.is_file() {
        fs::copy(from, to).map_err(refused)?;
        let runs = kind.permissions().mode() & 0o100 != 0;
        fs::set_permissions(to, Permissions::from_mode(if runs { 0o755 } else { 0o644 }))?;
    }
    // Devices, pipes and sockets are no work.
    Ok(())
}

/// Makes everything below the new root read-only, with what is mounted within a folder that is shown.
fn read_only() -> io::Result<()> {
    for line in fs::read_to_string("/proc/self/mountinfo")?.lines() {
        let Some(path) = line.split(' ').nth(4).map(|path| path.replace("\\040", " ")) else { continue };
        if Path::new(&path).parent().is_none_or(|above| !above.starts_with(ROOT)) {
            continue;
        }
        // What the kernel showed there before is still in the list.
        if !Path::new(&path).exists() {
            continue;
        }
        // A user who is not root must leave these as they are.
        let kept = [
            (StatVfsMountFlags::NOSUID, MsFlags::MS_NOSUID),
            (StatVfsMountFlags::NODEV, MsFlags::MS_NODEV),
            (StatVfsMountFlags::NOEXEC, MsFlags::MS_NOEXEC),
            (StatVfsMountFlags::NOATIME, MsFlags::MS_NOATIME),
            (StatVfsMountFlags::NODIRATIME, MsFlags::MS_NODIRATIME),
            (StatVfsMountFlags::RELATIME, MsFlags::MS_RELATIME),
        ];
        let has = statvfs(path.as_str())?.f_flag;
        let kept = kept.into_iter().filter(|(flag, _)| has.contains(*flag)).map(|(_, flag)| flag);
        let flags = kept.fold(MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY, |all, flag| all | flag);
        mount(NONE, path.as_str(), NONE, flags, NONE).map_err(|error| said(&path, &error))?;
    }
    Ok(())
}
