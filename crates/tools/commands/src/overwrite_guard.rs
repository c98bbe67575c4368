//! Prevents a command from overwriting one of its inputs, or one of its outputs with another. Every command that has an
//! option for an output file calls [`ensure_no_overwrite`] before it starts its work.

use super::exit_status::CliError;
use schism_report::recording_file::trace_path;
use schism_report::split_command;
use schism_run::System;
use schism_scenario::system_names::split_parameters;
use schism_scenario::{RunInput, built_in_sources, is_system_file};
use std::path::{Component, Path, PathBuf};

/// The maximum number of symbolic links to follow in one path, as on Linux.
const MAX_LINKS: u32 = 40;

/// Checks that each output is a different file from all `inputs` and from the other outputs, regardless of links and of
/// how the paths are spelled. An output is the name of an option and its value, if given.
///
/// Inputs that do not exist are ignored. So are devices and pipes, which hold no data to overwrite.
///
/// # Errors
/// Returns a usage error that names the option and the file.
pub fn ensure_no_overwrite(
    inputs: impl IntoIterator<Item = impl Into<PathBuf>>,
    outputs: &[(&str, &Option<PathBuf>)],
) -> Result<(), CliError> {
    // Each file that is in use, with its description.
    let mut files: Vec<(FileId, String)> = Vec::new();
    for path in inputs.into_iter().map(Into::into).filter(|path| path.is_file()) {
        if let Some(id) = FileId::new(&path) {
            files.push((id, format!("the input file {}", path.display())));
        }
    }

    for (option, path) in outputs {
        let Some(path) = path else { continue };
        let Some(id) = FileId::new(path) else { continue };
        if let Some((_, file)) = files.iter().find(|(other, _)| *other == id) {
            return Err(CliError::Usage(format!(
                "{option} would overwrite {file}; choose another file"
            )));
        }
        files.push((id, format!("{}, the output of {option}", path.display())));
    }
    Ok(())
}

/// Returns the files that may be read to run `input`, which was loaded from `argument`, with `systems`: the scenario
/// file, the trace of a recording, system files, and the files that the commands of their programs name.
pub fn scenario_inputs(argument: &str, input: &RunInput, systems: &[System]) -> Vec<PathBuf> {
    let mut inputs = Vec::new();
    let is_built_in = built_in_sources().iter().any(|(name, _)| *name == argument);
    if !is_built_in {
        inputs.push(PathBuf::from(argument));
    }
    if input.recording().is_some() {
        inputs.push(trace_path(Path::new(argument)));
    }

    // Any word of the command in a name such as `nodes:python3 node.py` may be a file.
    for system in systems {
        if let Some((_, command)) = system.name().split_once(':')
            && let Some(words) = split_command(command)
        {
            inputs.extend(words.into_iter().map(PathBuf::from));
        }
    }

    for system in systems.iter().filter(|system| is_system_file(system.name())) {
        let (file, _) = split_parameters(system.name());
        inputs.push(PathBuf::from(file));
    }

    for program in systems.iter().filter_map(|system| system.program()) {
        inputs.extend(program.inputs.clone());
    }
    inputs
}

/// The identity of a regular file that may not exist yet.
#[derive(PartialEq)]
enum FileId {
    /// The device and inode numbers, which hard links share.
    #[cfg(unix)]
    Inode(u64, u64),
    /// The absolute path without symbolic links.
    Path(PathBuf),
}

impl FileId {
    /// Returns `None` if `path` exists and is not a regular file.
    fn new(path: &Path) -> Option<FileId> {
        let resolved = resolve(&std::path::absolute(path).ok()?, &mut 0);
        match path.metadata().or_else(|_| resolved.metadata()) {
            Ok(metadata) if !metadata.is_file() => None,
            #[cfg(unix)]
            Ok(metadata) => {
                use std::os::unix::fs::MetadataExt;
                Some(FileId::Inode(metadata.dev(), metadata.ino()))
            }
            _ => Some(FileId::Path(resolved.canonicalize().unwrap_or(resolved))),
        }
    }
}

/// Resolves symbolic links and `..` in an absolute path. Unlike [`Path::canonicalize`], this also works if parts of the
/// path do not exist: `new/../input` names `input` as soon as a write has created the directory `new`.
fn resolve(path: &Path, links_followed: &mut u32) -> PathBuf {
    let mut resolved = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }

        resolved.push(component);
        if let Ok(target) = resolved.read_link()
            && *links_followed < MAX_LINKS
        {
            *links_followed += 1;
            resolved.pop();
            resolved = resolve(&resolved.join(target), links_followed);
        }
    }
    resolved
}
