//! A temporary directory in which tests run the executable.
#![allow(dead_code, reason = "several test executables share this file")]

use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_schism");

/// A scenario that partitions two data centres for three seconds. This is the smallest scenario in which dual-primary
/// diverges and Raft rejects requests.
pub(crate) const BRIEF: &str = include_str!("../scenarios/brief.toml");

/// A scenario that partitions three nodes for two seconds. Its coarse tick makes it cheap enough to run a hundred
/// times.
pub(crate) const SMALL: &str = include_str!("../scenarios/small.toml");

/// A temporary working directory that contains `brief.toml` and `small.toml`.
pub(crate) struct TestDir {
    directory: TempDir,
    program: PathBuf,
}

impl TestDir {
    pub(crate) fn new() -> TestDir {
        let dir = TestDir {
            directory: tempfile::tempdir().unwrap(),
            program: PROGRAM.into(),
        };
        dir.write("brief.toml", BRIEF);
        dir.write("small.toml", SMALL);
        dir
    }

    /// Creates a directory that contains only a copy of the binary, as if it had been installed there.
    pub(crate) fn installed() -> TestDir {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join(Path::new(PROGRAM).file_name().unwrap());
        std::fs::copy(PROGRAM, &program).unwrap();

        // Wait until the copy can be executed. If another test forks while the binary is being copied, the child
        // process holds the copy open for writing until the child calls `exec`.
        let is_busy = |error: std::io::Error| error.kind() == std::io::ErrorKind::ExecutableFileBusy;
        while Command::new(&program).arg("--version").output().is_err_and(is_busy) {}
        TestDir { directory, program }
    }

    /// Creates a directory in which the binary prints the same hints as in a checkout.
    pub(crate) fn checkout() -> TestDir {
        let dir = TestDir::new();
        std::fs::create_dir_all(dir.path("crates/tools/commands")).unwrap();
        dir.write(
            "crates/tools/commands/Cargo.toml",
            include_str!("../../../tools/commands/Cargo.toml"),
        );
        dir
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.path(name), text).unwrap();
    }

    pub(crate) fn read(&self, name: impl AsRef<Path>) -> String {
        std::fs::read_to_string(self.directory.path().join(name)).unwrap()
    }

    /// Returns the path of the only recording whose name is `stem` followed by a digest.
    pub(crate) fn recorded(&self, stem: &str) -> String {
        let (dir, name) = stem.rsplit_once('/').unwrap();
        let files = std::fs::read_dir(self.path(dir))
            .unwrap()
            .map(|file| file.unwrap().file_name());
        let files: Vec<String> = files.map(|file| file.into_string().unwrap()).collect();

        let matches_stem = |file: &&String| {
            file.strip_prefix(name)
                .is_some_and(|rest| rest.len() == "-01234567.toml".len())
        };
        let matching: Vec<&String> = files
            .iter()
            .filter(|file| file.ends_with(".toml"))
            .filter(matches_stem)
            .collect();

        assert_eq!(matching.len(), 1, "{stem}: {files:?}");
        format!("{dir}/{}", matching[0])
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(arguments.split_whitespace());
        self.isolate(command)
    }

    fn isolate(&self, mut command: Command) -> Command {
        command.current_dir(self.directory.path());

        // The developer's own environment must not affect the tests.
        for variable in [
            "SCHISM_SEED",
            "SCHISM_SEEDS",
            "SCHISM_JOBS",
            "SCHISM_LOG",
            "CI",
            "NO_COLOR",
        ] {
            command.env_remove(variable);
        }
        command
    }

    pub(crate) fn run(&self, arguments: &str) -> CommandOutput {
        CommandOutput::from(self.command(arguments).output().unwrap())
    }

    /// Runs a command, and asserts its exit code.
    #[track_caller]
    pub(crate) fn run_expecting(&self, code: i32, arguments: &str) -> CommandOutput {
        let output = self.run(arguments);
        assert_eq!(output.code, code, "schism {arguments}\n{}{}", output.out, output.err);
        output
    }

    /// Runs the command in `sh`, with `prefix` before it on the command line.
    pub(crate) fn run_in_shell(&self, prefix: &str, arguments: &str) -> CommandOutput {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", &format!(r#"{prefix} "$0" {arguments}"#)])
            .arg(&self.program);
        CommandOutput::from(self.isolate(shell).output().unwrap())
    }

    /// Asserts that a command refuses to overwrite a file, and changes no file in the directory.
    pub(crate) fn assert_overwrite_is_refused(&self, arguments: &str) {
        let files = || -> BTreeMap<PathBuf, Option<Vec<u8>>> {
            let paths = std::fs::read_dir(self.path(""))
                .unwrap()
                .map(|entry| entry.unwrap().path());
            paths.map(|path| (path.clone(), std::fs::read(path).ok())).collect()
        };
        let before = files();

        let output = self.run(arguments);

        assert_eq!(output.code, 64, "{arguments}: {}", output.err);
        assert!(output.err.contains("would overwrite"), "{arguments}: {}", output.err);
        assert!(files() == before, "{arguments} changed a file");
    }
}

/// The exit code and output of a command.
pub(crate) struct CommandOutput {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> CommandOutput {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        CommandOutput {
            code: output.status.code().unwrap(),
            out: text(output.stdout),
            err: text(output.stderr),
        }
    }
}

impl CommandOutput {
    /// Parses each line of stdout as a JSON object.
    pub(crate) fn lines(&self) -> Vec<Value> {
        let line =
            |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in `{line}`; {}", self.err));
        self.out.lines().map(line).collect()
    }

    pub(crate) fn last(&self) -> Value {
        self.lines().pop().unwrap_or_else(|| panic!("no output; {}", self.err))
    }
}

/// Collapses all whitespace, including line breaks, to single spaces.
pub(crate) fn collapse_whitespace(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Asserts that `text` contains exactly `part`.
#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is missing from:\n{text}");
}

/// Asserts that `text` does not contain `part`.
#[track_caller]
pub(crate) fn assert_omits(text: &str, part: &str) {
    assert!(!text.contains(part), "`{part}` should not be in:\n{text}");
}

/// Asserts that `text` contains `phrase`, wherever its lines are wrapped.
#[track_caller]
pub(crate) fn assert_mentions(text: &str, phrase: &str) {
    assert!(
        collapse_whitespace(text).contains(&collapse_whitespace(phrase)),
        "`{phrase}` is missing from:\n{text}"
    );
}

/// Returns the documented fields for each kind of JSON line.
fn documented_fields() -> BTreeMap<String, Vec<String>> {
    let doc = include_str!("../../../../docs/reference/command-line.md");
    let mut fields: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut in_fields_block = false;
    for line in doc.lines() {
        if line.starts_with("```") {
            in_fields_block = line == "```fields";
        } else if in_fields_block {
            let (kind, names) = line.split_once(": ").unwrap();
            fields
                .entry(kind.into())
                .or_default()
                .extend(names.split_whitespace().map(String::from));
        }
    }
    fields
}

pub(crate) fn missing_fields(line: &Value) -> Vec<String> {
    let documented = documented_fields();
    let kind = line["kind"].as_str().unwrap();
    let fields = documented
        .get(kind)
        .unwrap_or_else(|| panic!("{kind} is not documented"));

    fields
        .iter()
        .filter(|field| line.get(field.as_str()).is_none())
        .cloned()
        .collect()
}
