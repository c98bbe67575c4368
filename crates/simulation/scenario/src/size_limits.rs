//! Size limits for scenarios.
//!
//! A scenario may come from an untrusted source. The limits ensure that a run fits in a few GB of memory and that its
//! recording can be read back.

use crate::text_input;
use std::io;
use std::path::Path;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

/// The maximum file size in bytes.
pub(crate) const MAX_FILE_BYTES: u64 = 16 << 20;
/// The maximum number of TOML values in a file. A parsed value takes about 100 times the memory of its text.
pub const MAX_TOML_VALUES: usize = 1_500_000;
/// The weight of a table, whose first entry allocates room for several.
const VALUES_PER_TABLE: usize = 4;
/// The maximum number of generated or recorded operations.
pub const MAX_OPERATIONS: u32 = 100_000;
/// The maximum number of recorded message faults.
pub const MAX_MESSAGE_FAULTS: usize = 100_000;
/// The maximum number of keys. Every node stores all keys, and each key is read at the end of a run.
pub const MAX_KEYS: u32 = 100_000;
/// The maximum total number of clients. A waiting client uses about 70 KB, including its events.
pub const MAX_CLIENTS: usize = 10_000;
/// The maximum product of clients and keys. Each client stores its own permutation of all keys.
pub(crate) const MAX_CLIENT_KEY_PAIRS: u64 = 10_000_000;
/// The maximum number of manually specified or recorded faults.
pub const MAX_FAULTS: usize = 2_000;
/// The maximum total number of state changes of flapping links.
pub const MAX_FLAPS: u64 = 100_000;
/// The maximum length of a name, in characters.
pub const MAX_NAME_CHARS: usize = 64;
/// The maximum length of a client's or key's display name, in characters.
pub(crate) const MAX_DISPLAY_NAME_CHARS: usize = 24;
/// The maximum length of a title, in characters.
pub(crate) const MAX_TITLE_CHARS: usize = 200;

/// Reads a file into a string, stopping at the size limit for scenarios.
///
/// # Errors
/// Returns an error if the file cannot be read, is not text, or exceeds the limit.
pub fn read_scenario_file(path: &Path) -> io::Result<String> {
    text_input::read_file(path, MAX_FILE_BYTES).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => {
            let mebibytes = MAX_FILE_BYTES >> 20;
            let message = format!("file exceeds the size limit for scenarios ({mebibytes} MiB)");
            io::Error::new(io::ErrorKind::FileTooLarge, message)
        }
        _ => error,
    })
}

/// Returns an upper bound on the number of values in a TOML document, without parsing it. A table counts as several.
pub fn estimate_value_count(text: &str) -> usize {
    let count = |kind| match kind {
        TokenKind::Equals | TokenKind::Comma | TokenKind::LeftSquareBracket => 1,
        // Each dot of a key such as `a.b.c` creates a table too.
        TokenKind::LeftCurlyBracket | TokenKind::Dot => VALUES_PER_TABLE,
        _ => 0,
    };
    Source::new(text).lex().map(|token| count(token.kind())).sum()
}
