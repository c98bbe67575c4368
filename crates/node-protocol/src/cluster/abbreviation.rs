//! Shortens a program's input and output for error messages.

/// Truncates a line for use in an error message.
pub fn abbreviate(line: &str) -> String {
    const MAX_CHARS: usize = 160;
    let line = line.trim();
    match line.char_indices().nth(MAX_CHARS) {
        Some((offset, _)) => format!("{}...", &line[..offset]),
        None => line.to_owned(),
    }
}
