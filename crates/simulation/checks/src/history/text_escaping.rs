//! Escaping of untrusted text for display.
//!
//! A name, key or path may contain escape sequences that move a terminal's cursor, rename its window or reverse a line.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns `true` for control characters, other than line feed and tab, for bidirectional formatting characters
/// (Boucher and Anderson, "Trojan Source", USENIX Security 2023), and for the two noncharacters that XML forbids.
pub fn needs_escaping(character: char) -> bool {
    (character.is_control() && !matches!(character, '\n' | '\t'))
        || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}')
}

/// Escapes control characters in the form `\u001b`, which is also valid in JSON and EDN.
pub fn escape_control_chars(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escaping) {
        return Cow::Borrowed(text);
    }

    let mut escaped = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        if needs_escaping(character) {
            let _ = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    Cow::Owned(escaped)
}

/// Replaces each control character with one question mark per byte, which preserves byte offsets.
pub fn mask_control_chars(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escaping) {
        return Cow::Borrowed(text);
    }

    let mut output = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_escaping(character) {
            output.extend(std::iter::repeat_n('?', character.len_utf8()));
        } else {
            output.push(character);
        }
    }
    Cow::Owned(output)
}

/// Escapes `text` for a spreadsheet cell, prefixing an apostrophe if it would be parsed as a formula (OWASP, "CSV
/// injection").
pub fn escape_spreadsheet_cell(text: &str) -> String {
    let is_formula = text.starts_with(['=', '+', '-', '@', '\t', '\r']);
    format!("{}{}", if is_formula { "'" } else { "" }, escape_control_chars(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        assert!(matches!(escape_control_chars("Zoë\n\t→ k1"), Cow::Borrowed(_)));
        assert_eq!(
            escape_control_chars("a\u{1b}]0;b\u{7}c\r\u{9b}d\u{202e}"),
            "a\\u001b]0;b\\u0007c\\u000d\\u009bd\\u202e"
        );

        let masked = mask_control_chars("a\u{1b}b\u{9b}c\u{202e}d");
        assert_eq!(masked, "a?b??c???d");
    }
}
