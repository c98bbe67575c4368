//! Atomic file writes, with errors that include the path.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Atomically creates or replaces a file, creating its parent directories.
///
/// An existing file is unchanged until the new content has been synced. Paths that are not regular files, such as
/// `/dev/stdout` or a pipe, are written directly.
///
/// # Errors
/// Returns an error if `path` is a symbolic link or cannot be written. The message includes the path.
pub fn write_atomic(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let content = content.as_ref();
    let with_path = |error: io::Error| add_path_to_error(path, &error);
    if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
        std::fs::create_dir_all(dir).map_err(with_path)?;
    }
    let existing = std::fs::metadata(path).ok();
    // `/dev/stdout` is also a symbolic link, and points to a regular file if output is redirected.
    let is_device = path.starts_with("/dev") || path.starts_with("/proc");
    if existing
        .as_ref()
        .is_some_and(|existing| is_device || !existing.is_file())
    {
        return std::fs::write(path, content).map_err(with_path);
    }
    if path.is_symlink() {
        let message = "it is a symbolic link; specify the target file instead";
        return Err(with_path(io::Error::new(io::ErrorKind::InvalidInput, message)));
    }
    let (temp_path, opened) = create_temp_file(path);
    let written = opened.and_then(|mut file| {
        file.write_all(content)?;
        if let Some(existing) = &existing {
            file.set_permissions(existing.permissions())?;
        }
        file.sync_all()?;
        std::fs::rename(&temp_path, path)
    });
    match written {
        Ok(()) => Ok(()),
        // The user may be allowed to write the existing file but not to create files in its directory.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && existing.is_some() => {
            std::fs::write(path, content).map_err(with_path)
        }
        Err(error) => {
            let _ = std::fs::remove_file(&temp_path);
            Err(with_path(error))
        }
    }
}

/// Returns a copy of a write error whose message includes `path`.
pub fn add_path_to_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
}

/// Creates a temporary file next to `path`. Several names are tried, because a crashed process may have left a file
/// behind, and PIDs are often reused in containers.
fn create_temp_file(path: &Path) -> (PathBuf, io::Result<File>) {
    let try_create = |number: u32| {
        let mut name = OsString::from(".");
        name.push(path.file_name().unwrap_or_default());
        name.push(format!(".{}.{number}", std::process::id()));
        let temp_path = path.with_file_name(name);
        let opened = File::create_new(&temp_path);
        (temp_path, opened)
    };
    let is_taken =
        |opened: &io::Result<File>| matches!(opened, Err(error) if error.kind() == io::ErrorKind::AlreadyExists);
    (0..99)
        .map(try_create)
        .find(|(_, opened)| !is_taken(opened))
        .unwrap_or_else(|| try_create(99))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_replaced_atomically_without_leftovers() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/one.txt");
        write_atomic(&path, "one").unwrap();
        write_atomic(&path, "two").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "two");
        assert_eq!(std::fs::read_dir(dir.path().join("new")).unwrap().count(), 1);
        // Simulate a process with the same PID that crashed while writing.
        let leftover = path.with_file_name(format!(".one.txt.{}.0", std::process::id()));
        std::fs::write(&leftover, "tw").unwrap();
        write_atomic(&path, "three").unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "three");
        assert_eq!(
            std::fs::read_to_string(&leftover).unwrap(),
            "tw",
            "another process's temporary file should be untouched"
        );
        let below_a_file = path.join("three.txt");
        let error = write_atomic(&below_a_file, "three").unwrap_err().to_string();
        assert!(
            error.starts_with("cannot write ") && error.contains("one.txt/three.txt: ") || cfg!(windows),
            "{error}"
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn full_device_and_symbolic_link_are_errors() {
        let error = write_atomic(Path::new("/dev/full"), "text").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(error.to_string().starts_with("cannot write /dev/full: "), "{error}");
        let dir = tempfile::tempdir().unwrap();
        let (file, link) = (dir.path().join("file"), dir.path().join("link"));
        std::fs::write(&file, "one").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let error = write_atomic(&link, "two").unwrap_err().to_string();
        assert!(error.contains("link: it is a symbolic link"), "{error}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "one");
    }
}
