//! The private `/tmp` of a host.
//!
//! It hides the machine's `/tmp`, in which software may be installed. An entry of that directory is therefore *imported*
//! when a program first looks up a path in it: it is mounted read-only under its own name, and left out of listings. Only
//! software is imported, because the sockets, locks and data that a server has left on the machine must not affect a run.

use super::Sandbox;
use crate::TEMP_DIR;
use crate::linux::installed_software::{contains_code, interpreter};
use crate::mount_point::MountNamespace;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

/// The path at which the machine's `/tmp` remains available as the source of mounts.
pub(super) const MACHINE_TEMP_DIR: &str = "/dev/host/tmp";
/// The directory in the sandbox's memory that is mounted on `/tmp`.
const CONTENTS: &str = "/dev/shm/.tmp/contents";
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

/// What a sandbox knows about the machine's `/tmp`.
#[derive(Default)]
pub(super) struct Imports {
    /// The names of the imported entries.
    names: RefCell<BTreeSet<OsString>>,
    /// The read-only files that lookups have passed through, each with its target if it is a symbolic link.
    link_targets: RefCell<BTreeMap<OsString, Option<PathBuf>>>,
}

/// The way in which a lookup has reached `/tmp`.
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

/// Returns the path in a sandbox of the machine's file at `path`, which has no symbolic links.
pub(super) fn mount_source(path: &Path) -> PathBuf {
    match path.strip_prefix(TEMP_DIR) {
        Ok(relative) => Path::new(MACHINE_TEMP_DIR).join(relative),
        Err(_) => path.to_owned(),
    }
}

impl Sandbox {
    pub(super) fn mount_temp_dir(&self) -> io::Result<()> {
        let contents = self.outside_path(CONTENTS);
        fs::create_dir_all(&contents)?;
        fs::set_permissions(&contents, Permissions::from_mode(0o1777))?;

        fs::write(self.outside_path(SPARE_FILE), "")?;
        for index in 0..SPARE_DIR_COUNT {
            fs::create_dir(self.outside_path(&format!("{SPARE_DIR}{index}")))?;
        }

        fs::create_dir(self.outside_path(MACHINE_TEMP_DIR))?;
        self.bind(Path::new(TEMP_DIR), Path::new(MACHINE_TEMP_DIR))?;
        self.bind(Path::new(CONTENTS), Path::new(TEMP_DIR))
    }

    /// Returns `true` if the entry `name` of `/tmp` belongs to the machine.
    pub(in crate::linux) fn is_imported(&self, name: &OsStr) -> bool {
        self.imports.names.borrow().contains(name)
    }

    /// Returns `true` if `path` is `/tmp`, or one of the host's own files in it.
    pub(super) fn is_temporary(&self, path: &Path) -> bool {
        let Ok(relative) = path.strip_prefix(TEMP_DIR) else {
            return false;
        };
        relative.iter().next().is_none_or(|name| !self.is_imported(name))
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
        let mut resolution = self.resolve(path, Route::Direct)?;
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

            if resolved == Path::new(TEMP_DIR) && !self.is_imported(name) {
                if !self.should_import(name, remainder, route) {
                    return Ok(Resolution::Private);
                }
                self.import(name)?;
            }

            resolved.push(name);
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

    /// Decides whether a lookup of `remainder` in the entry `name` of `/tmp` concerns the machine's file.
    fn should_import(&self, name: &OsStr, remainder: &Path, route: Route) -> bool {
        let entry = Path::new(TEMP_DIR).join(name);
        let path: PathBuf = entry.iter().chain(remainder).collect();
        let host_has_entry = self.access_path(&entry).symlink_metadata().is_ok();
        if host_has_entry || !(path.is_file() || path.is_dir()) {
            return false;
        }

        let contains_project = self.project_dir().is_some_and(|dir| dir.starts_with(&entry));
        route == Route::MachineLink || contains_project || contains_code(&entry)
    }

    fn import(&self, name: &OsStr) -> io::Result<()> {
        let entry = Path::new(TEMP_DIR).join(name);
        let source = entry.canonicalize()?;

        let mount_point = self.outside_path(CONTENTS).join(name);
        let index = self.imports.names.borrow().len();
        if !source.is_dir() {
            fs::hard_link(self.outside_path(SPARE_FILE), mount_point)?;
        } else if index < SPARE_DIR_COUNT {
            fs::rename(self.outside_path(&format!("{SPARE_DIR}{index}")), mount_point)?;
        } else {
            fs::create_dir(mount_point)?;
        }

        self.bind(&mount_source(&source), &entry)?;
        self.imports.names.borrow_mut().insert(name.to_owned());
        Ok(())
    }
}
