//! Creates a directory at any path of a mount namespace, without root and without changing the machine.
//!
//! The nearest ancestor that exists is covered with a replacement, on which each of its entries is mounted. An overlay
//! file system would need fewer mounts, but a user namespace cannot create one over a directory that has mounts below it.

use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// A private mount namespace that shows the machine's files. Paths are absolute, and those of the namespace.
pub trait MountNamespace {
    /// Returns the path by which the calling thread can access `path`.
    fn access_path(&self, path: &Path) -> PathBuf;

    /// Creates an empty file.
    ///
    /// # Errors
    /// Returns the error of the kernel.
    fn create_empty_file(&self, path: &Path) -> io::Result<()>;

    /// Mounts `source`, with the mounts below it, on `target`.
    ///
    /// # Errors
    /// Returns the error of mount(2).
    fn bind(&self, source: &Path, target: &Path) -> io::Result<()>;

    /// Sets and clears attributes of the mounts at and below `path`.
    ///
    /// # Errors
    /// Returns the error of mount_setattr(2).
    fn change_mounts(&self, path: &Path, set: u64, clear: u64) -> io::Result<()>;

    /// Changes the root directory of the programs that start afterwards.
    ///
    /// # Errors
    /// Returns the error of chroot(2).
    fn change_root(&self, path: &Path) -> io::Result<()>;
}

/// A directory on which a file system can be mounted.
pub struct MountPoint {
    /// Its path, without symbolic links.
    pub path: PathBuf,
    /// The ancestor that has been replaced, unless the machine has the directory.
    pub replaced_ancestor: Option<PathBuf>,
}

impl MountPoint {
    /// Makes the absolute `path` a directory of `namespace`. `replacement` is an unused path at which a directory can be
    /// created.
    ///
    /// # Errors
    /// Returns an error if a file cannot be created or mounted.
    pub fn create(namespace: &impl MountNamespace, path: &Path, replacement: &Path) -> io::Result<MountPoint> {
        // A file, or a directory that this user may not read, counts as missing.
        let existing = path.ancestors().find(|dir| fs::read_dir(dir).is_ok());
        let existing = existing.ok_or(io::ErrorKind::NotFound)?;
        let missing = path.strip_prefix(existing).map_err(io::Error::other)?;
        let existing = existing.canonicalize()?;
        if missing.as_os_str().is_empty() {
            return Ok(MountPoint {
                path: existing,
                replaced_ancestor: None,
            });
        }

        fs::create_dir_all(namespace.access_path(&replacement.join(missing)))?;
        for entry in fs::read_dir(&existing)? {
            let entry = entry?;
            if missing.starts_with(entry.file_name()) {
                continue;
            }
            match mirror_entry(namespace, &entry, replacement) {
                // The entry has just been removed, or is inaccessible on the machine too.
                Err(_) if entry.path().symlink_metadata().is_err() => {}
                result => result?,
            }
        }

        namespace.bind(replacement, &existing)?;
        if existing.parent().is_none() {
            // `/` still means the covered directory, whereas `/..` leads to the mount on top of it.
            namespace.change_root(Path::new("/.."))?;
        }
        Ok(MountPoint {
            path: existing.join(missing),
            replaced_ancestor: Some(existing),
        })
    }
}

/// Makes `entry` appear in the directory `replacement`.
fn mirror_entry(namespace: &impl MountNamespace, entry: &DirEntry, replacement: &Path) -> io::Result<()> {
    let target = replacement.join(entry.file_name());
    let file_type = entry.file_type()?;
    if file_type.is_symlink() {
        return symlink(entry.path().read_link()?, namespace.access_path(&target));
    }

    if file_type.is_dir() {
        fs::create_dir(namespace.access_path(&target))?;
    } else {
        namespace.create_empty_file(&target)?;
    }
    namespace.bind(&entry.path(), &target)
}
