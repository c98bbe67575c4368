//! Warnings and errors on stderr.

use schism::history::text_escaping::escape_control_chars;
use std::io::{Write, stderr};

/// Prints a line to stderr, with control characters escaped. Write errors are ignored, because they cannot be reported.
pub fn warn(text: &str) {
    let _ = writeln!(stderr().lock(), "{}", escape_control_chars(text));
}
