//! The files of the course that the executable contains.

use super::Course;
use std::io;
use std::path::{Component, Path, PathBuf};

/// The directory of the course in the repository.
pub(crate) const DIR: &str = "examples/course";

/// The text of each file, by its path in the repository.
const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/built_in_files.rs"));

/// Returns the built-in course.
pub(crate) fn course() -> Course {
    let text = read(&Path::new(DIR).join("course.toml")).expect("the executable contains the course");
    Course::parse(&text).expect("the built-in course is valid")
}

/// Returns the text of the file that has this path in the repository.
///
/// # Errors
/// Returns an error if the executable does not contain the file.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            normalized.pop();
        } else {
            normalized.push(component);
        }
    }

    let file = FILES.iter().find(|(name, _)| Path::new(name) == normalized);
    let (_, text) = file.ok_or(io::ErrorKind::NotFound)?;
    Ok((*text).to_owned())
}
