//! Recognizes programs and libraries among the machine's files.

use elf::ElfStream;
use elf::abi::{ELFMAGIC, PT_INTERP};
use elf::endian::LittleEndian;
use std::collections::VecDeque;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The extensions of code that a runtime loads, and that need not start with `#!`.
const CODE_EXTENSIONS: [&str; 24] = [
    "beam", "cjs", "class", "clj", "dll", "egg", "exs", "jar", "java", "js", "lua", "mjs", "php", "pl", "pm", "py",
    "pyc", "pyz", "rb", "sh", "ts", "war", "wasm", "whl",
];
/// The number of files and directories after which the search for code ends.
const MAX_SEARCHED_FILES: usize = 10_000;
/// The number of bytes that the kernel reads to find the interpreter of a script.
const HEADER_BYTES: usize = 256;

/// Returns `true` if `path` is a program or a library, or a directory that contains one.
pub fn contains_code(path: &Path) -> bool {
    let mut pending = VecDeque::from([path.to_owned()]);
    for _ in 0..MAX_SEARCHED_FILES {
        let Some(path) = pending.pop_front() else { break };
        if is_code(&path) {
            return true;
        }

        if let Ok(entries) = fs::read_dir(&path) {
            pending.extend(entries.flatten().map(|entry| entry.path()));
        }
    }
    false
}

fn is_code(path: &Path) -> bool {
    let Some(file) = open_regular_file(path) else {
        return false;
    };

    let header = read_header(&file, 0);
    let extension = path.extension().and_then(OsStr::to_str).unwrap_or_default();
    header.starts_with(&ELFMAGIC) || header.starts_with(b"#!") || CODE_EXTENSIONS.contains(&extension)
}

/// Returns the file that the kernel loads to execute `program`: the interpreter of a script, or the dynamic loader.
pub(crate) fn interpreter(program: &Path) -> Option<PathBuf> {
    let file = open_regular_file(program)?;
    if let Some(line) = read_header(&file, 0).strip_prefix(b"#!") {
        return first_word(line);
    }

    let executable = ElfStream::<LittleEndian, _>::open_stream(&file).ok()?;
    let segment = executable
        .segments()
        .iter()
        .find(|segment| segment.p_type == PT_INTERP)?;
    first_word(&read_header(&file, segment.p_offset))
}

fn first_word(bytes: &[u8]) -> Option<PathBuf> {
    let mut words = bytes.split(|byte| byte.is_ascii_whitespace() || *byte == 0);
    let word = words.find(|word| !word.is_empty())?;
    Some(OsStr::from_bytes(word).into())
}

/// Opens a file unless it is of a kind for which that could block, such as a named pipe.
fn open_regular_file(path: &Path) -> Option<File> {
    if path.is_file() { File::open(path).ok() } else { None }
}

/// Returns the bytes at `offset`, or none if they cannot be read.
fn read_header(file: &File, offset: u64) -> Vec<u8> {
    let mut bytes = vec![0; HEADER_BYTES];
    let length = file.read_at(&mut bytes, offset).unwrap_or(0);
    bytes.truncate(length);
    bytes
}
