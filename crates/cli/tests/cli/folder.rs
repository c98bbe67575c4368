//! A folder in which the command is run, as its users run it. Shared by the tests of all crates that add to the command: each says
//! in `PROGRAM` which program that is.

use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;

/// Two data centres cut for three seconds: the smallest run in which dual-primary forks and Raft refuses.
pub(crate) const BRIEF: &str = include_str!("../scenarios/brief.toml");

/// Three nodes, cut apart for two seconds and stepped coarsely: cheap enough to be run a hundred times.
pub(crate) const SMALL: &str = include_str!("../scenarios/small.toml");

/// A folder with the scenarios above in `brief.toml` and `small.toml`; commands run in it.
pub(crate) struct Folder {
    directory: TempDir,
    program: PathBuf,
}

impl Folder {
    pub(crate) fn new() -> Folder {
        let folder = Folder { directory: tempfile::tempdir().unwrap(), program: super::PROGRAM.into() };
        folder.write("brief.toml", BRIEF);
        folder.write("small.toml", SMALL);
        folder
    }

    /// A folder that holds nothing but a copy of the program, as if it had been installed there.
    pub(crate) fn installed() -> Folder {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join(Path::new(super::PROGRAM).file_name().unwrap());
        std::fs::copy(super::PROGRAM, &program).unwrap();
        // A child that another test forked during the copy keeps the file open for writing until it executes.
        let is_busy = |error: std::io::Error| error.kind() == std::io::ErrorKind::ExecutableFileBusy;
        while Command::new(&program).arg("--version").output().is_err_and(is_busy) {}
        Folder { directory, program }
    }

    /// A folder with the cargo aliases of the repository, so that hints are those of a checkout.
    pub(crate) fn checkout() -> Folder {
        let folder = Folder::new();
        std::fs::create_dir(folder.path(".cargo")).unwrap();
        folder.write(".cargo/config.toml", include_str!("../../../../.cargo/config.toml"));
        folder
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

    /// The recorded run whose file has this name, and the digest that follows it.
    pub(crate) fn recorded(&self, stem: &str) -> String {
        let (folder, name) = stem.rsplit_once('/').unwrap();
        let files = std::fs::read_dir(self.path(folder)).unwrap().map(|file| file.unwrap().file_name());
        let files: Vec<String> = files.map(|file| file.into_string().unwrap()).collect();
        let is_it = |file: &&String| file.strip_prefix(name).is_some_and(|rest| rest.len() == "-01234567.toml".len());
        let found: Vec<&String> = files.iter().filter(|file| file.ends_with(".toml")).filter(is_it).collect();
        assert_eq!(found.len(), 1, "{stem}: {files:?}");
        format!("{folder}/{}", found[0])
    }

    pub(crate) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(self.directory.path()).args(arguments.split_whitespace());
        // The developer's own environment must not affect the tests.
        for variable in ["SCHISM_SEED", "SCHISM_SEEDS", "SCHISM_JOBS", "SCHISM_LOG", "CI", "NO_COLOR"] {
            command.env_remove(variable);
        }
        command
    }

    pub(crate) fn run(&self, arguments: &str) -> Ran {
        Ran::from(self.command(arguments).output().unwrap())
    }
}

/// What a command did.
pub(crate) struct Ran {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl From<Output> for Ran {
    fn from(output: Output) -> Ran {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        Ran { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
    }
}

impl Ran {
    /// The objects on stdout; every line must be one.
    pub(crate) fn lines(&self) -> Vec<Value> {
        let line =
            |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in `{line}`; {}", self.err));
        self.out.lines().map(line).collect()
    }

    pub(crate) fn last(&self) -> Value {
        self.lines().pop().unwrap_or_else(|| panic!("no output; {}", self.err))
    }
}

/// The fields that the document promises, by kind of line.
fn promised() -> BTreeMap<String, Vec<String>> {
    let doc = include_str!("../../../../docs/COMMANDS.md");
    let mut fields: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut inside = false;
    for line in doc.lines() {
        if line.starts_with("```") {
            inside = line == "```fields";
        } else if inside {
            let (kind, names) = line.split_once(": ").unwrap();
            fields.entry(kind.into()).or_default().extend(names.split_whitespace().map(String::from));
        }
    }
    fields
}

pub(crate) fn missing(line: &Value) -> Vec<String> {
    let promised = promised();
    let kind = line["kind"].as_str().unwrap();
    let fields = promised.get(kind).unwrap_or_else(|| panic!("{kind} is not documented"));
    fields.iter().filter(|field| line.get(field.as_str()).is_none()).cloned().collect()
}
