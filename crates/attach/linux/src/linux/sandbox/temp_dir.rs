//! The temporary directories of a host: its private `/tmp` and `/run`.
//!
//! Each hides the machine's, in which software may be installed. An entry of that directory is therefore *imported*
//! when a program first looks up a path in it: it is mounted read-only under its own name, and left out of listings. Only
//! software is imported, because the sockets, locks and data that a server has left on the machine must not affect a run.

use super::Sandbox;
use crate::command::{RUN_DIR, TEMP_DIR};
use crate::fixed_paths::FIXED_ROOT;
use crate::installed_software::{contains_code, interpreter};
use crate::mount_point::MountNamespace;
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

/// The temporary directories. The machine's remain available below [`FIXED_ROOT`], as the source of mounts.
const TEMP_DIRS: [&str; 2] = [TEMP_DIR, RUN_DIR];
const LOCK_DIR: &str = "/run/lock";
/// The older names of directories in `/run`, with the current ones.
const ALIASES: [(&str, &str); 2] = [("/var/run", RUN_DIR), ("/var/lock", LOCK_DIR)];
/// The directory in the sandbox's memory that holds the contents of the temporary directories, under their names.
const CONTENTS: &str = "/dev/shm/.tmp";
/// The prefix of the mount points that are created in advance, so that an import does not change the inode numbers of
/// later files.
const SPARE_DIR: &str = "/dev/shm/.tmp/directory";
const SPARE_DIR_COUNT: usize = 8;
/// The file whose hard links are the mount points of files.
const SPARE_FILE: &str = "/dev/shm/.tmp/file";
/// The number of symbolic links in a path after which Linux gives up.
const MAX_LINKS: usize = 40;
/// The length of the longest chain of interpreters that Linux follows, with the program and the dynamic loader.
const MAX_INTERPRETERS: usize = 7;

/// What a sandbox knows about the machine's temporary directories.
#[derive(Default)]
pub(super) struct Imports {
    /// The paths of the imported entries.
    entries: RefCell<BTreeSet<PathBuf>>,
    /// The read-only files that lookups have passed through, each with its target if it is a symbolic link.
    link_targets: RefCell<BTreeMap<OsString, Option<PathBuf>>>,
}

/// The way in which a lookup has reached a temporary directory.
#[derive(Clone, Copy, PartialEq)]
enum Route {
    /// The program has named it, and may mean a temporary file.
    Direct,
    /// A symbolic link of the machine leads there, and means a file of the machine.
    MachineLink,
}

/// The result of following a path as far as its first symbolic link.
enum Resolution {
    /// The path, which has no links.
    Complete(PathBuf),
    /// The path in which the first link has been replaced with its target.
    Link(PathBuf),
    /// The path leads to a file that the machine does not provide.
    Private,
}

/// Returns the temporary directory that is or contains `path`.
fn temp_dir_of(path: &Path) -> Option<&'static Path> {
    TEMP_DIRS.into_iter().map(Path::new).find(|dir| path.starts_with(dir))
}

/// Returns the absolute `path` as if the directory `root` were `/`.
fn below(root: &str, path: &Path) -> PathBuf {
    Path::new(root).join(path.strip_prefix("/").unwrap_or(path))
}

/// Replaces `/var/run` or `/var/lock` at the start of `path`. If the simulator followed these links itself, it would
/// reach the machine's `/run`.
pub(in crate::linux) fn without_alias(path: &Path) -> Cow<'_, Path> {
    for (alias, dir) in ALIASES {
        if let Ok(relative) = path.strip_prefix(alias) {
            return Path::new(dir).join(relative).into();
        }
    }
    path.into()
}

/// Returns the path in a sandbox of the machine's file at `path`, which has no symbolic links.
pub(super) fn mount_source(path: &Path) -> PathBuf {
    match temp_dir_of(path) {
        Some(_) => below(FIXED_ROOT, path),
        None => path.to_owned(),
    }
}

/// Returns `true` if the machine has a directory at `path`, and not a link to one.
fn is_real_dir(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir())
}

/// Returns the temporary directories that the machine has. A minimal container lacks `/run`.
pub(super) fn existing_temp_dirs() -> impl Iterator<Item = &'static Path> {
    TEMP_DIRS.into_iter().map(Path::new).filter(|dir| dir.is_dir())
}

impl Sandbox {
    pub(super) fn mount_temp_dirs(&self) -> io::Result<()> {
        for (dir, mode) in [(TEMP_DIR, 0o1777), (RUN_DIR, 0o755), (LOCK_DIR, 0o1777)] {
            let contents = self.access_path(&below(CONTENTS, Path::new(dir)));
            fs::create_dir_all(&contents)?;
            fs::set_permissions(&contents, Permissions::from_mode(mode))?;
        }

        fs::write(self.outside_path(SPARE_FILE), "")?;
        for index in 0..SPARE_DIR_COUNT {
            fs::create_dir(self.outside_path(&format!("{SPARE_DIR}{index}")))?;
        }

        for dir in existing_temp_dirs() {
            fs::create_dir(self.access_path(&mount_source(dir)))?;
            self.bind(dir, &mount_source(dir))?;
            self.bind(&below(CONTENTS, dir), dir)?;
        }

        // On most machines, these are links, which already lead to the host's `/run`.
        for (alias, dir) in ALIASES {
            if is_real_dir(Path::new(alias)) {
                self.bind(&below(CONTENTS, Path::new(dir)), Path::new(alias))?;
            }
        }
        Ok(())
    }

    /// Returns `true` if `entry`, the path of an entry of a temporary directory, belongs to the machine.
    pub(in crate::linux) fn is_imported(&self, entry: &Path) -> bool {
        self.imports.entries.borrow().contains(entry)
    }

    pub(in crate::linux) fn has_imports(&self) -> bool {
        !self.imports.entries.borrow().is_empty()
    }

    /// Returns `true` if `path` is a temporary directory, or one of the host's own files in it.
    pub(in crate::linux) fn is_temporary(&self, path: &Path) -> bool {
        let path = without_alias(path);
        let imported = self.imports.entries.borrow();
        temp_dir_of(&path).is_some() && !imported.iter().any(|entry| path.starts_with(entry))
    }

    /// Imports what the kernel needs to execute the file at the absolute path `program`.
    pub(in crate::linux) fn import_program(&self, program: &Path) -> io::Result<()> {
        let mut program = program.to_owned();
        for _ in 0..MAX_INTERPRETERS {
            let Some(file) = self.import_path(&program)? else { break };
            let Some(next) = interpreter(&self.access_path(&file)) else {
                break;
            };
            program = next;
        }
        Ok(())
    }

    /// Imports the entries through which the absolute `path` leads. Returns it without symbolic links, unless it leads to
    /// a file that the machine does not provide.
    pub(in crate::linux) fn import_path(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let mut resolution = self.resolve(&without_alias(path), Route::Direct)?;
        for _ in 0..MAX_LINKS {
            match resolution {
                Resolution::Complete(path) => return Ok(Some(path)),
                Resolution::Link(path) => resolution = self.resolve(&path, Route::MachineLink)?,
                Resolution::Private => break,
            }
        }
        Ok(None)
    }

    fn resolve(&self, path: &Path, route: Route) -> io::Result<Resolution> {
        if !self.is_machine_path(path) && !self.is_temporary(path) {
            return Ok(Resolution::Private);
        }

        let mut resolved = PathBuf::from("/");
        let mut components = path.components();
        while let Some(component) = components.next() {
            if component == Component::ParentDir {
                resolved.pop();
            }
            let Component::Normal(name) = component else { continue };
            let remainder = components.as_path();

            let is_in_temp_dir = temp_dir_of(&resolved) == Some(&resolved);
            resolved.push(name);
            if is_in_temp_dir && !self.is_imported(&resolved) {
                if !self.should_import(&resolved, remainder, route) {
                    return Ok(Resolution::Private);
                }
                self.import(&resolved)?;
            }

            if let Some(target) = self.link_target(&resolved) {
                resolved.pop();
                return Ok(Resolution::Link(resolved.join(target).join(remainder)));
            }
        }
        Ok(Resolution::Complete(resolved))
    }

    fn link_target(&self, path: &Path) -> Option<PathBuf> {
        let mut known = self.imports.link_targets.borrow_mut();
        if let Some(target) = known.get(path.as_os_str()) {
            return target.clone();
        }
        if !self.is_machine_path(path) {
            return None;
        }

        let target = match self.access_path(path).read_link() {
            Ok(target) => Some(target),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => None,
            // A later command may create this link.
            Err(_) => return None,
        };
        known.insert(path.into(), target.clone());
        target
    }

    /// Decides whether a lookup of `remainder` in an `entry` of a temporary directory concerns the machine's file.
    fn should_import(&self, entry: &Path, remainder: &Path, route: Route) -> bool {
        let path: PathBuf = entry.iter().chain(remainder).collect();
        let host_has_entry = self.access_path(entry).symlink_metadata().is_ok();
        if host_has_entry || !(path.is_file() || path.is_dir()) {
            return false;
        }

        let contains_project = self.project_dir().is_some_and(|dir| dir.starts_with(entry));
        route == Route::MachineLink || contains_project || contains_code(entry)
    }

    fn import(&self, entry: &Path) -> io::Result<()> {
        let source = entry.canonicalize()?;

        let mount_point = self.access_path(&below(CONTENTS, entry));
        let index = self.imports.entries.borrow().len();
        if !source.is_dir() {
            fs::hard_link(self.outside_path(SPARE_FILE), mount_point)?;
        } else if index < SPARE_DIR_COUNT {
            fs::rename(self.outside_path(&format!("{SPARE_DIR}{index}")), mount_point)?;
        } else {
            fs::create_dir(mount_point)?;
        }

        self.bind(&mount_source(&source), entry)?;
        self.imports.entries.borrow_mut().insert(entry.to_owned());
        Ok(())
    }
}
