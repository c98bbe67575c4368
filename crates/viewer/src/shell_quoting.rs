//! Quotes the arguments of commands that a user may copy.

/// Quotes `word` for the shell, if necessary.
pub fn shell_quote(word: &str) -> String {
    // `shlex` knows only POSIX shells. On Windows, a backslash is not special, and `cmd.exe` has no single quotes.
    if cfg!(windows) {
        let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || br"-_./:=@+,\".contains(&byte);
        return if !word.is_empty() && word.bytes().all(is_safe) { word.to_owned() } else { format!("\"{word}\"") };
    }
    // Only a NUL cannot be quoted, and no argument can contain one.
    shlex::try_quote(&word.replace('\0', "")).unwrap_or_default().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_only_when_necessary() {
        assert_eq!(shell_quote("sims/a-b.toml"), "sims/a-b.toml");
        if !cfg!(windows) {
            assert_eq!(
                ["my file", "my file's", "", r"a\b"].map(shell_quote),
                ["'my file'", r#""my file's""#, "''", r#""a\\b""#]
            );
        }
    }
}
