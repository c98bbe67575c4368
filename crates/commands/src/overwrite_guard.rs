//! Prevents a command from overwriting one of its inputs, or one of its outputs with another. Every command that has an
//! option for an output file calls [`ensure_no_overwrite`] before it starts its work.

use super::exit_status::CliError;
use schism_core::report::recording_file::trace_path;
use schism_core::run::System;
use schism_core::scenario::system_names::split_parameters;
use schism_core::scenario::{RunInput, built_in_sources, is_system_file};
use schism_viewer::split_command;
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
    let mut files: Vec<(FileId, String)> = Vec::new();
    for path in inputs.into_iter().map(Into::into).filter(|path| path.is_file()) {
        files.extend(FileId::new(&path).map(|id| (id, format!("the input file {}", path.display()))));
    }
    for (option, path) in outputs {
        let Some((path, id)) = path.as_ref().and_then(|path| Some((path, FileId::new(path)?))) else {
            continue;
        };
        if let Some((_, file)) = files.iter().find(|(other, _)| *other == id) {
            return Err(CliError::Usage(format!(
                "{option} would overwrite {file}; choose another file"
            )));
        }
        files.push((id, format!("{}, the output of {option}", path.display())));
    }
    Ok(())
}

/// Returns the files that may be read to run `scenario`, which was loaded from `argument`, with `systems`: the scenario
/// file, the trace of a recording, system files, and the files that the commands of their programs name.
pub fn scenario_inputs(argument: &str, input: &RunInput, systems: &[System]) -> Vec<PathBuf> {
    let file = built_in_sources()
        .iter()
        .all(|(name, _)| *name != argument)
        .then(|| PathBuf::from(argument));
    let trace = input.recording().map(|_| trace_path(Path::new(argument)));
    let commands = systems
        .iter()
        .filter_map(|system| Some(system.name().split_once(':')?.1));
    let system_files = systems
        .iter()
        .map(|system| system.name())
        .filter(|name| is_system_file(name))
        .map(|name| split_parameters(name).0);
    let named = commands
        .filter_map(split_command)
        .flatten()
        .chain(system_files.map(str::to_owned));
    let programs = systems
        .iter()
        .filter_map(|system| system.program())
        .flat_map(|program| program.inputs.clone());
    file.into_iter()
        .chain(trace)
        .chain(named.map(PathBuf::from))
        .chain(programs)
        .collect()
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
        if let Some(target) = resolved.read_link().ok().filter(|_| *links_followed < MAX_LINKS) {
            *links_followed += 1;
            resolved.pop();
            resolved = resolve(&resolved.join(target), links_followed);
        }
    }
    resolved
}
