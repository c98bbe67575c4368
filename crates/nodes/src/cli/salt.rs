//! The salt of a course's held-out seeds: read once, and then nowhere to be found.

use crate::cluster::process_group::SALT;
use schism_cli::Failure;
use std::ffi::OsStr;
use std::path::Path;

/// The value of the variable, or the name of the file, that stands for standard input.
const INPUT: &str = "-";
/// The longest salt, in bytes: one that a pipe holds.
const LONGEST: usize = 1024;

/// The salt, if there is one: the first line of this file, or of standard input, or the variable's value.
///
/// Everybody of the same user can read in `/proc` with what variables a process has begun, and what its standard input is. So a
/// process that got the salt in one of these ways begins anew, without the variable, and with a pipe that it empties. A
/// descriptor that the file's name stands for is closed.
pub(crate) fn salt(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let salt = read(file)?;
    #[cfg(target_os = "linux")]
    file.into_iter().for_each(crate::sandbox::descriptors::close_named);
    Ok(salt)
}

fn read(file: Option<&Path>) -> Result<Option<String>, Failure> {
    let variable = std::env::var_os(SALT);
    if variable.as_deref() == Some(OsStr::new(INPUT)) {
        let text = std::io::read_to_string(std::io::stdin())?;
        return if text.is_empty() { Ok(None) } else { checked(&text, SALT).map(Some) };
    }
    let salt = match (file, &variable) {
        (None, None) => None,
        (None, Some(text)) => {
            let text = text.to_str().ok_or_else(|| Failure::Usage(format!("{SALT} is not text")))?;
            Some(checked(text, SALT)?)
        }
        (Some(path), _) if path == Path::new(INPUT) => {
            Some(checked(&std::io::read_to_string(std::io::stdin())?, INPUT)?)
        }
        (Some(path), _) => {
            let refused = |error| Failure::input(format!("{}: {error}", path.display()));
            Some(checked(&std::fs::read_to_string(path).map_err(refused)?, &path.display().to_string())?)
        }
    };
    if variable.is_some() || file == Some(Path::new(INPUT)) {
        anew(salt.as_deref().unwrap_or_default())?;
    }
    Ok(salt)
}

fn checked(text: &str, place: &str) -> Result<String, Failure> {
    let salt = text.lines().next().unwrap_or_default().trim();
    let refused = |why: String| Err(Failure::Usage(format!("{place}: {why}")));
    match salt.len() {
        0..8 => refused("a salt of fewer than 8 characters is guessed; `openssl rand -hex 16` makes one".to_owned()),
        8..=LONGEST => Ok(salt.to_owned()),
        _ => refused(format!("a salt has at most {LONGEST} bytes")),
    }
}

/// Begins this process anew, with the same arguments, and hands it the salt through a pipe. Returns only if that fails.
#[cfg(unix)]
fn anew(salt: &str) -> Result<(), Failure> {
    use std::io::Write;
    use std::os::unix::process::CommandExt;
    let (reader, mut writer) = std::io::pipe()?;
    writer.write_all(salt.as_bytes())?;
    drop(writer);
    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(std::env::current_exe()?);
    command.arg0(arguments.next().unwrap_or_default()).args(arguments).env(SALT, INPUT).stdin(reader);
    Err(command.exec().into())
}

/// Elsewhere a process cannot begin anew.
#[cfg(not(unix))]
fn anew(_salt: &str) -> Result<(), Failure> {
    Ok(())
}
