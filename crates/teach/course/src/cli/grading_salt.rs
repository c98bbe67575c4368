//! Reads the secret salt from which the held-out seeds are derived, and hides the salt from graded programs.

use schism_commands::CliError;
use schism_node_protocol::SALT_VAR;
use schism_scenario::text_input;
use std::ffi::OsStr;
use std::path::Path;

/// The variable value or file name that denotes standard input.
const STDIN_NAME: &str = "-";
/// The maximum length of a salt, in bytes. It must fit in a pipe buffer.
const MAX_SALT_BYTES: usize = 1024;
/// The maximum size of the file whose first line is the salt, in bytes.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// Returns the salt, if one was supplied. The salt is the first line of `file`, of standard input, or of the
/// environment variable.
///
/// Any process of the same user can read this process's initial environment and standard input through `/proc`. If the
/// salt came from either source, the process therefore re-executes itself without the salt in its environment, and
/// reads the salt from a pipe instead. If `file` names an open file descriptor, that descriptor is closed.
pub(crate) fn load_salt(file: Option<&Path>) -> Result<Option<String>, CliError> {
    let salt = read_salt(file)?;
    #[cfg(target_os = "linux")]
    if let Some(file) = file {
        crate::sandbox::inherited_descriptors::close_named(file);
    }
    Ok(salt)
}

/// Reads the salt from `file`, or else from the environment. If `/proc` would reveal its source, this process is
/// executed again, and then takes the salt from its standard input.
fn read_salt(file: Option<&Path>) -> Result<Option<String>, CliError> {
    let variable = std::env::var_os(SALT_VAR);

    // This process was started by the `reexec` below. Empty input means that there is no salt.
    if variable.as_deref() == Some(OsStr::new(STDIN_NAME)) {
        let text = std::io::read_to_string(std::io::stdin())?;
        return if text.is_empty() {
            Ok(None)
        } else {
            parse_salt(&text, SALT_VAR).map(Some)
        };
    }

    let salt = if let Some(path) = file {
        Some(read_salt_file(path)?)
    } else if let Some(value) = &variable {
        let text = value
            .to_str()
            .ok_or_else(|| CliError::Usage(format!("{SALT_VAR} is not valid UTF-8")))?;
        Some(parse_salt(text, SALT_VAR)?)
    } else {
        None
    };

    let is_visible_in_proc = variable.is_some() || file == Some(Path::new(STDIN_NAME));
    if is_visible_in_proc {
        reexec(salt.as_deref().unwrap_or_default())?;
    }
    Ok(salt)
}

/// Reads the salt from `path`, which may name the standard input.
fn read_salt_file(path: &Path) -> Result<String, CliError> {
    if path == Path::new(STDIN_NAME) {
        let text = text_input::read(std::io::stdin(), MAX_FILE_BYTES)?;
        return parse_salt(&text, STDIN_NAME);
    }

    let to_error = |error| CliError::input(format!("cannot read {}: {error}", path.display()));
    let text = text_input::read_file(path, MAX_FILE_BYTES).map_err(to_error)?;
    parse_salt(&text, &path.display().to_string())
}

fn parse_salt(text: &str, source: &str) -> Result<String, CliError> {
    let salt = text.lines().next().unwrap_or_default().trim();
    let usage_error = |reason: String| Err(CliError::Usage(format!("{source}: {reason}")));
    match salt.len() {
        0..8 => usage_error(
            "a salt of fewer than 8 characters is easy to guess; generate one with `openssl rand -hex 16`".to_owned(),
        ),
        8..=MAX_SALT_BYTES => Ok(salt.to_owned()),
        _ => usage_error(format!("the salt must be at most {MAX_SALT_BYTES} bytes long")),
    }
}

/// Re-executes this process with the same arguments, passing the salt through a pipe. Returns only on failure.
#[cfg(unix)]
fn reexec(salt: &str) -> Result<(), CliError> {
    use std::io::Write;
    use std::os::unix::process::CommandExt;

    let (reader, mut writer) = std::io::pipe()?;
    writer.write_all(salt.as_bytes())?;
    drop(writer);

    let mut arguments = std::env::args_os();
    let mut command = std::process::Command::new(std::env::current_exe()?);
    command
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .env(SALT_VAR, STDIN_NAME)
        .stdin(reader);
    Err(command.exec().into())
}

/// Does nothing: `exec` is only available on Unix.
#[cfg(not(unix))]
fn reexec(_salt: &str) -> Result<(), CliError> {
    Ok(())
}
