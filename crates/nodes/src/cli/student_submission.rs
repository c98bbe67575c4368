//! Student submissions: directories with a `nodes.toml` that specifies how to start a node.

use crate::course::format_toml_error;
use schism_cli::CliError;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The name of the manifest file in a submission.
pub(crate) const MANIFEST_FILE: &str = "nodes.toml";
/// The maximum size of a manifest, in bytes.
const MAX_MANIFEST_BYTES: u64 = 64 << 10;

/// The contents of `nodes.toml`: the command lines that start a node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SubmissionManifest {
    /// The default command line, for steps without an entry in `steps`.
    node: Option<String>,
    /// Command lines by step name.
    #[serde(default)]
    steps: BTreeMap<String, String>,
}

impl SubmissionManifest {
    /// Returns the command line that starts the nodes for `step`.
    pub(crate) fn command_for(&self, step: &str) -> Option<&str> {
        self.steps.get(step).or(self.node.as_ref()).map(String::as_str)
    }
}

/// A student's submission directory.
pub(crate) struct Submission {
    /// The name of the directory, which identifies the student.
    pub student: String,
    /// The absolute path of the directory.
    pub dir: PathBuf,
    /// The parsed manifest, or an error code and message if it is invalid.
    pub manifest: Result<SubmissionManifest, (&'static str, String)>,
}

impl Submission {
    /// Returns the manifest and the paths that its command lines may refer to.
    pub(crate) fn files(&self) -> impl Iterator<Item = PathBuf> {
        let commands = self.manifest.iter().flat_map(|manifest| manifest.steps.values().chain(&manifest.node));
        commands.flat_map(|command| command.split_whitespace()).chain([MANIFEST_FILE]).map(|name| self.dir.join(name))
    }
}

/// Returns `dir` itself if it is a single submission, and otherwise its subdirectories, sorted by name.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub(crate) fn find_submissions(dir: &Path) -> Result<Vec<Submission>, CliError> {
    let to_error = |error| CliError::input(format!("cannot read {}: {error}", dir.display()));
    let root = std::path::absolute(dir).and_then(|path| path.canonicalize()).map_err(to_error)?;
    let mut subdirs = Vec::new();
    for entry in std::fs::read_dir(&root).map_err(to_error)? {
        let entry = entry.map_err(to_error)?;
        let kind = entry.file_type().map_err(to_error)?;
        // Include symbolic links to directories so that they are reported. Ignore other files.
        let is_dir = kind.is_dir() || kind.is_symlink() && entry.path().is_dir();
        if is_dir && !entry.file_name().to_string_lossy().starts_with('.') {
            subdirs.push(entry.path());
        }
    }
    subdirs.sort();
    let has_manifest = |dir: &Path| dir.join(MANIFEST_FILE).symlink_metadata().is_ok();
    if has_manifest(&root) || !subdirs.iter().any(|dir| has_manifest(dir)) {
        return Ok(vec![read_submission(root)]);
    }
    Ok(subdirs.into_iter().map(read_submission).collect())
}

fn read_submission(dir: PathBuf) -> Submission {
    let student = dir.file_name().map_or_else(|| "/".to_owned(), |name| name.to_string_lossy().into_owned());
    let manifest = if dir.is_symlink() {
        Err(("link", "the directory is a symbolic link, which may point to another student's submission".to_owned()))
    } else {
        read_manifest(&dir.join(MANIFEST_FILE))
    };
    Submission { student, dir, manifest }
}

fn read_manifest(path: &Path) -> Result<SubmissionManifest, (&'static str, String)> {
    let Ok(metadata) = path.symlink_metadata() else {
        return Err((
            "missing",
            format!(
                "{MANIFEST_FILE} not found; it must specify how to start a node, for example node = \"python3 node.py\""
            ),
        ));
    };
    if metadata.is_symlink() {
        return Err((
            "link",
            format!("{MANIFEST_FILE} is a symbolic link, which may point to another student's submission"),
        ));
    }
    if !metadata.is_file() {
        return Err(("unreadable", format!("{MANIFEST_FILE} is not a regular file")));
    }
    let unreadable = |reason: String| ("unreadable", format!("{MANIFEST_FILE}: {reason}"));
    let file = std::fs::File::open(path).map_err(|error| unreadable(error.to_string()))?;
    let mut text = String::new();
    let length =
        file.take(MAX_MANIFEST_BYTES + 1).read_to_string(&mut text).map_err(|error| unreadable(error.to_string()))?;
    if length as u64 > MAX_MANIFEST_BYTES {
        return Err((
            "too_large",
            format!(
                "{MANIFEST_FILE} is larger than {} KiB; it should contain only command lines",
                MAX_MANIFEST_BYTES >> 10
            ),
        ));
    }
    toml::from_str(&text).map_err(|error| unreadable(format_toml_error(&text, &error)))
}
