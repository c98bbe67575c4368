//! Quotes the arguments of commands that a user may copy, and splits the commands that a user has written.

use schism_checks::history::text_escaping::needs_escaping;

/// Quotes `word` for the shell, if necessary.
#[expect(clippy::missing_panics_doc, reason = "a word with a NUL does not reach `shlex`")]
pub fn shell_quote(word: &str) -> String {
    // `shlex` knows only POSIX shells. Slashes and double quotes work in `cmd.exe`, PowerShell and Git Bash alike.
    if cfg!(windows) {
        let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || br"-_./:=@+,\".contains(&byte);
        return if !word.is_empty() && word.bytes().all(is_safe) {
            word.replace('\\', "/")
        } else {
            format!("\"{word}\"")
        };
    }

    if word.contains(is_unprintable) {
        return quote_with_escapes(word);
    }
    shlex::try_quote(word)
        .expect("only a NUL cannot be quoted, and it is unprintable")
        .into_owned()
}

/// Returns `true` for a character that a terminal or a report would not show as it is.
fn is_unprintable(character: char) -> bool {
    character.is_control() || needs_escaping(character)
}

/// Quotes `word` as `$'...'` (POSIX.1-2024, section 2.2.4), which `shlex` cannot write.
fn quote_with_escapes(word: &str) -> String {
    let mut quoted = String::from("$'");
    for character in word.chars() {
        if is_unprintable(character) || matches!(character, '\'' | '\\') {
            // An octal escape has at most three digits, so it cannot absorb the next character.
            for byte in character.to_string().bytes() {
                quoted += &format!("\\{byte:03o}");
            }
        } else {
            quoted.push(character);
        }
    }
    quoted + "'"
}

/// Splits `command` into words as a POSIX shell does, or returns `None` if its quotes are unbalanced.
///
/// Outside quotes, a backslash escapes only a space or a quote, and is otherwise this platform's path separator. A command
/// that was written on Windows therefore works on every platform.
pub fn split_command(command: &str) -> Option<Vec<String>> {
    shlex::split(&escape_path_separators(command))
}

/// Rewrites each backslash that separates a path as this platform's separator, escaped for a POSIX shell.
fn escape_path_separators(command: &str) -> String {
    let mut posix = String::new();
    let mut open_quote = None;
    let mut characters = command.chars().peekable();

    while let Some(character) = characters.next() {
        let next_needs_escape = matches!(characters.peek(), Some(' ' | '"' | '\''));
        let is_path_separator = character == '\\' && open_quote.is_none() && !next_needs_escape;
        if is_path_separator {
            posix.extend(['\\', std::path::MAIN_SEPARATOR]);
            continue;
        }

        posix.push(character);
        let starts_escape = character == '\\' && open_quote != Some('\'');
        if !starts_escape {
            open_quote = open_quote_after(character, open_quote);
        } else if let Some(escaped) = characters.next() {
            // An escaped character is copied at once, so that it cannot open or close a quote.
            posix.push(escaped);
        }
    }

    posix
}

/// Returns the quote that is open after the unescaped `character`.
fn open_quote_after(character: char, open_quote: Option<char>) -> Option<char> {
    match open_quote {
        None if matches!(character, '"' | '\'') => Some(character),
        Some(quote) if character == quote => None,
        unchanged => unchanged,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unquoted_backslashes_separate_directories() {
        let path = ["nodes", "echo.py"].join(std::path::MAIN_SEPARATOR_STR);
        let words = split_command(r#"py "C:\My Files\a" 'it"\n' "\"\d" my\ file nodes\echo.py"#).unwrap();
        assert_eq!(words, ["py", r"C:\My Files\a", r#"it"\n"#, r#""\d"#, "my file", &path]);
    }

    #[test]
    fn quotes_only_when_necessary() {
        assert_eq!(shell_quote("sims/a-b.toml"), "sims/a-b.toml");
        if !cfg!(windows) {
            assert_eq!(shell_quote("my file"), "'my file'");
            assert_eq!(shell_quote("my file's"), r#""my file's""#);
            assert_eq!(shell_quote(""), "''");
            assert_eq!(shell_quote(r"a\b"), r#""a\\b""#);
        }
    }
}
