//! The path at which the programs of a host see its data directory.

use super::{Sandbox, without_alias};
use crate::DATA_DIR;
use crate::linux::injector::Arg::{Bytes, Int};
use crate::mount_point::{MountNamespace, MountPoint};
use nix::libc;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use syscalls::Sysno;

/// The directory that replaces an ancestor of the data directory.
const REPLACEMENT: &str = "/dev/host/ancestor";

/// The paths of a data directory.
pub(super) struct DataPaths {
    /// The path that programs are given.
    pub requested: PathBuf,
    /// The same path without symbolic links.
    pub mount_point: String,
}

impl Default for DataPaths {
    fn default() -> DataPaths {
        DataPaths {
            requested: DATA_DIR.into(),
            mount_point: DATA_DIR.into(),
        }
    }
}

impl Sandbox {
    /// Makes the data directory of a new sandbox appear at the absolute `path`.
    pub(in crate::linux) fn place_data_dir(&mut self, path: &Path) -> io::Result<()> {
        if path == self.data_dir() {
            return Ok(());
        }

        let mount_point = self.create_mount_point(path)?;
        self.bind(Path::new(DATA_DIR), &mount_point)?;
        self.data = DataPaths {
            requested: path.to_owned(),
            mount_point: mount_point.display().to_string(),
        };
        Ok(())
    }

    fn create_mount_point(&self, path: &Path) -> io::Result<PathBuf> {
        if self.is_temporary(path) {
            let path: PathBuf = without_alias(path).components().collect();
            fs::create_dir_all(self.access_path(&path))?;
            return Ok(path);
        }

        let mount_point = MountPoint::create(self, path, Path::new(REPLACEMENT))?;
        if let Some(ancestor) = &mount_point.replaced_ancestor {
            let read_only = libc::MS_REMOUNT | libc::MS_BIND | libc::MS_RDONLY;
            self.mount("", &ancestor.to_string_lossy(), read_only, "")?;
        }
        Ok(mount_point.path)
    }

    pub(in crate::linux) fn data_dir(&self) -> &Path {
        &self.data.requested
    }

    pub(in crate::linux) fn is_in_data_dir(&self, path: &Path) -> bool {
        path.starts_with(&self.data.requested) || path.starts_with(&self.data.mount_point)
    }
}

impl MountNamespace for Sandbox {
    fn access_path(&self, path: &Path) -> PathBuf {
        self.outside_path("/").join(path.strip_prefix("/").unwrap_or(path))
    }

    fn create_empty_file(&self, path: &Path) -> io::Result<()> {
        let args = [Bytes(&null_terminated(path)), Int(libc::S_IFREG.into()), Int(0)];
        self.init.run(Sysno::mknod, &args).map(drop)
    }

    fn bind(&self, source: &Path, target: &Path) -> io::Result<()> {
        let source = null_terminated(source);
        let target = null_terminated(target);
        let flags = libc::MS_BIND | libc::MS_REC;
        let args = [Bytes(&source), Bytes(&target), Int(0), Int(flags as i64), Int(0)];
        self.init.run(Sysno::mount, &args).map(drop)
    }

    fn change_mounts(&self, path: &Path, set: u64, clear: u64) -> io::Result<()> {
        let path = null_terminated(path);
        let attributes = [set, clear, 0, 0];
        let args = [
            Int(libc::AT_FDCWD.into()),
            Bytes(&path),
            Int(libc::AT_RECURSIVE.into()),
            Bytes(bytemuck::cast_slice(&attributes)),
            Int(size_of_val(&attributes) as i64),
        ];
        self.init.run(Sysno::mount_setattr, &args).map(drop)
    }

    fn change_root(&self, path: &Path) -> io::Result<()> {
        self.init.run(Sysno::chroot, &[Bytes(&null_terminated(path))]).map(drop)
    }
}

fn null_terminated(path: &Path) -> Vec<u8> {
    [path.as_os_str().as_bytes(), &[0]].concat()
}
