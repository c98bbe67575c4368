//! Atomic file writes, with errors that include the path.

use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// The number of names that are tried for a temporary file.
const MAX_TEMP_NAMES: u32 = 100;

/// Atomically creates or replaces a file, creating its parent directories.
///
/// An existing file is unchanged until the new content has been synced, or in a read-only directory, until there is room
/// for it. Paths that are not regular files, such as `/dev/stdout` or a pipe, are written directly.
///
/// # Errors
/// Returns an error if `path` is a symbolic link or cannot be written. The message includes the path.
pub fn write_atomic(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    write_file(path, content.as_ref()).map_err(|error| add_path_to_error(path, &error))
}

/// Replaces a regular file atomically, writes directly to an existing device or pipe, and rejects a symbolic link.
fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    if let Some(dir) = path.parent()
        && !dir.as_os_str().is_empty()
    {
        std::fs::create_dir_all(dir)?;
    }

    let existing = std::fs::metadata(path).ok();
    let is_special_file = existing
        .as_ref()
        .is_some_and(|metadata| names_descriptor(path) || !metadata.is_file());
    if is_special_file {
        // Truncation would erase a file that the shell has opened with `>>`.
        return File::options().append(true).open(path)?.write_all(content);
    }
    if path.is_symlink() {
        let message = "it is a symbolic link; specify the target file instead";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }

    replace_file(path, content, existing.as_ref())
}

/// Returns `true` for a name of an open file descriptor, which resolves to a regular file if output is redirected. Other
/// paths under `/dev`, such as those in `/dev/shm`, can be ordinary files.
fn names_descriptor(path: &Path) -> bool {
    let Some(dir) = path.parent() else { return false };
    let is_standard_stream = path == Path::new("/dev/stdout") || path == Path::new("/dev/stderr");
    is_standard_stream || dir == Path::new("/dev/fd") || (dir.starts_with("/proc") && dir.ends_with("fd"))
}

/// Writes `content` to a temporary file with the permissions of the `existing` one, and renames it to `path`.
fn replace_file(path: &Path, content: &[u8], existing: Option<&Metadata>) -> io::Result<()> {
    let (temp_path, opened) = create_temp_file(path);
    let written = opened.and_then(|mut file| {
        file.write_all(content)?;
        if let Some(existing) = existing {
            file.set_permissions(existing.permissions())?;
        }
        file.sync_all()?;
        std::fs::rename(&temp_path, path)
    });

    let Err(error) = written else { return Ok(()) };
    let _ = std::fs::remove_file(&temp_path);

    // The user may be allowed to write the existing file but not to create files in its directory.
    match existing {
        Some(existing) if error.kind() == io::ErrorKind::PermissionDenied => overwrite(path, content, existing.len()),
        _ => Err(error),
    }
}

/// Overwrites a file in place. The file grows first, so that a full disk or a quota leaves the old content.
fn overwrite(path: &Path, content: &[u8], old_length: u64) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let (head, tail) = content.split_at(old_length.min(content.len() as u64) as usize);

    file.seek(SeekFrom::End(0))?;
    if let Err(error) = file.write_all(tail).and_then(|()| file.sync_all()) {
        file.set_len(old_length)?;
        return Err(error);
    }

    file.rewind()?;
    file.write_all(head)?;
    file.set_len(content.len() as u64)?;
    file.sync_all()
}

/// Returns a copy of a write error whose message includes `path`.
pub fn add_path_to_error(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
}

/// Creates a temporary file next to `path`. Several names are tried, because a crashed process may have left a file
/// behind, and PIDs are often reused in containers.
fn create_temp_file(path: &Path) -> (PathBuf, io::Result<File>) {
    let mut number = 0;
    loop {
        let mut name = OsString::from(".");
        name.push(path.file_name().unwrap_or_default());
        name.push(format!(".{}.{number}", std::process::id()));
        let temp_path = path.with_file_name(name);

        let opened = File::create_new(&temp_path);
        let is_taken = matches!(&opened, Err(error) if error.kind() == io::ErrorKind::AlreadyExists);
        number += 1;
        if !is_taken || number == MAX_TEMP_NAMES {
            return (temp_path, opened);
        }
    }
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
    }

    #[test]
    fn temporary_file_of_another_process_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/one.txt");
        write_atomic(&path, "two").unwrap();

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
    }

    #[test]
    fn overwritten_file_grows_and_shrinks() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        for content in ["a", "a longer text"] {
            std::fs::write(&path, "old").unwrap();
            overwrite(&path, content.as_bytes(), 3).unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap(), content);
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn regular_file_under_dev_is_replaced_not_overwritten() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, "old").unwrap();
        let old_file = File::open(&path).unwrap();

        write_atomic(&path, "new").unwrap();
        assert_eq!(io::read_to_string(old_file).unwrap(), "old");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn redirected_descriptor_keeps_its_content() {
        use std::os::fd::AsRawFd;

        let mut log = tempfile::NamedTempFile::new().unwrap();
        log.write_all(b"one ").unwrap();
        write_atomic(Path::new(&format!("/dev/fd/{}", log.as_raw_fd())), "two").unwrap();
        assert_eq!(std::fs::read_to_string(log.path()).unwrap(), "one two");
    }

    #[test]
    fn error_names_the_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/one.txt");
        write_atomic(&path, "three").unwrap();

        let below_a_file = path.join("three.txt");
        let error = write_atomic(&below_a_file, "three").unwrap_err().to_string();
        if !cfg!(windows) {
            assert!(error.starts_with("cannot write "), "{error}");
            assert!(error.contains("one.txt/three.txt: "), "{error}");
        }
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn full_device_and_symbolic_link_are_errors() {
        let error = write_atomic(Path::new("/dev/full"), "text").unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(error.to_string().starts_with("cannot write /dev/full: "), "{error}");

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        let link = dir.path().join("link");
        std::fs::write(&file, "one").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();

        let error = write_atomic(&link, "two").unwrap_err().to_string();
        assert!(error.contains("link: it is a symbolic link"), "{error}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "one");
    }
}
