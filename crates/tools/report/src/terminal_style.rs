//! Text styling: colour, character set and line width. The caller is responsible for detecting terminal capabilities.

use schism_checks::history::text_escaping::escape_control_chars;
use std::borrow::Cow;
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};

/// The output width, in columns.
pub const LINE_WIDTH: usize = 80;

/// The capabilities of the output terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TerminalStyle {
    /// Whether to use ANSI colours.
    pub colour: bool,
    /// Whether to use non-ASCII characters.
    pub unicode: bool,
}

/// The semantic role of a piece of text, which determines its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Highlight {
    /// A heading, shown in bold.
    Strong,
    /// A success, shown in green.
    Good,
    /// A failure, shown in red.
    Bad,
    /// A warning, shown in yellow.
    Warn,
    /// Secondary information, shown dimmed.
    Dim,
}

impl Highlight {
    /// The SGR code that resets all attributes.
    const RESET: &str = "0";
    /// All SGR codes that [`TerminalStyle::paint`] emits.
    const CODES: [&str; 6] = [
        Highlight::RESET,
        Highlight::Strong.code(),
        Highlight::Good.code(),
        Highlight::Bad.code(),
        Highlight::Warn.code(),
        Highlight::Dim.code(),
    ];

    /// Returns the SGR code (ECMA-48).
    const fn code(self) -> &'static str {
        match self {
            Highlight::Strong => "1",
            Highlight::Good => "32",
            Highlight::Bad => "31",
            Highlight::Warn => "33",
            Highlight::Dim => "2",
        }
    }
}

impl TerminalStyle {
    /// ASCII without colour, for files, pipes and basic terminals.
    pub const PLAIN: TerminalStyle = TerminalStyle {
        colour: false,
        unicode: false,
    };

    /// Applies `highlight` to `text` if colour is enabled.
    pub fn paint(&self, highlight: Highlight, text: &str) -> String {
        if !self.colour {
            return text.to_string();
        }
        format!("\x1b[{}m{text}\x1b[{}m", highlight.code(), Highlight::RESET)
    }

    /// Escapes all control characters except the colour codes emitted by [`paint`](Self::paint). The text may contain
    /// names from an untrusted file.
    pub fn sanitize<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if !self.colour {
            return escape_control_chars(text);
        }

        let mut output = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(index) = rest.find('\x1b') {
            let (before, escape) = rest.split_at(index);
            output += &escape_control_chars(before);

            let own_code = Highlight::CODES
                .iter()
                .map(|code| format!("\x1b[{code}m"))
                .find(|own_code| escape.starts_with(own_code));
            if let Some(own_code) = own_code {
                output += &own_code;
                rest = &escape[own_code.len()..];
            } else {
                output += &escape_control_chars(&escape[..1]);
                rest = &escape[1..];
            }
        }

        Cow::Owned(output + &escape_control_chars(rest))
    }

    /// Replaces non-ASCII characters with `?` unless Unicode is enabled.
    pub fn replace_unsupported_chars(&self, text: &str) -> String {
        if self.unicode {
            return text.to_string();
        }
        text.chars()
            .map(|character| if character.is_ascii() { character } else { '?' })
            .collect()
    }
}

/// Wraps `text` at spaces to `width` columns, indenting all lines but the first by `indent`.
///
/// Words longer than a line are not split. Use [`wrap_with_prefix`] if the text follows a label.
pub fn wrap_text(text: &str, width: usize, indent: usize) -> String {
    fill("", text, width, indent)
}

/// Wraps `text` to [`LINE_WIDTH`] columns, starting with `prefix` and indenting subsequent lines by `indent`.
pub fn wrap_with_prefix(prefix: &str, text: &str, indent: usize) -> String {
    fill(prefix, text, LINE_WIDTH, indent)
}

fn fill(prefix: &str, text: &str, width: usize, indent: usize) -> String {
    // textwrap would keep the line breaks and the indentation of the source.
    let normalized = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if normalized.is_empty() {
        return prefix.into();
    }

    let indent = " ".repeat(indent);
    let options = options(width).word_splitter(WordSplitter::NoHyphenation);
    textwrap::fill(&normalized, options.initial_indent(prefix).subsequent_indent(&indent))
}

/// Wraps a name at hyphens and spaces to `width` columns. Segments longer than a line are not split.
pub fn wrap_name(name: &str, width: usize) -> Vec<String> {
    textwrap::wrap(name, options(width))
        .into_iter()
        .map(Cow::into_owned)
        .collect()
}

/// Returns the options for wrapping text. The algorithms are set explicitly, because their defaults depend on cargo
/// features that another crate may enable.
fn options<'a>(width: usize) -> Options<'a> {
    Options::new(width)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .wrap_algorithm(WrapAlgorithm::FirstFit)
}

/// Formats a count with a singular or plural noun: `1 fault`, `2 faults`.
pub fn pluralize(number: u64, noun: &str) -> String {
    let suffix = match number {
        1 => "",
        _ if noun.ends_with("sh") || noun.ends_with("ss") => "es",
        _ => "s",
    };
    format!("{number} {noun}{suffix}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sanitize_keeps_own_colours_and_escapes_other_sequences() {
        let colour = TerminalStyle {
            colour: true,
            unicode: true,
        };
        let painted = colour.paint(Highlight::Bad, "k\x1b[2J");
        assert_eq!(colour.sanitize(&painted), "\x1b[31mk\\u001b[2J\x1b[0m");
        assert_eq!(TerminalStyle::PLAIN.sanitize("k\x1b[31m"), "k\\u001b[31m");

        for highlight in [
            Highlight::Strong,
            Highlight::Good,
            Highlight::Bad,
            Highlight::Warn,
            Highlight::Dim,
        ] {
            let painted = colour.paint(highlight, "text");
            assert_eq!(colour.sanitize(&painted), painted);
        }
    }

    #[test]
    fn names_wrap_only_at_hyphens() {
        assert_eq!(wrap_name("primary-backup-async", 16), ["primary-backup-", "async"]);
        assert_eq!(wrap_name("raft", 2), ["raft"]);
        assert_eq!(wrap_name("split-brain", 40), ["split-brain"]);
    }

    #[test]
    fn wrapped_lines_fit_and_preserve_all_words() {
        let text = "a certificate names both operations and the nodes that acknowledged them ".repeat(4);
        let wrapped = wrap_text(&text, 40, 4);

        assert!(wrapped.lines().all(|line| line.chars().count() <= 40), "{wrapped}");
        assert!(wrapped.lines().skip(1).all(|line| line.starts_with("    ")));

        let words = |text: &str| text.split_whitespace().map(String::from).collect::<Vec<_>>();
        assert_eq!(words(&wrapped), words(&text));
    }

    #[test]
    fn prefixed_lines_use_the_full_width() {
        const PREFIX_WIDTH: usize = 30;
        let text = "one two three four five ".repeat(20);
        let wrapped = wrap_with_prefix(&format!("{:PREFIX_WIDTH$}", "name"), &text, PREFIX_WIDTH);
        let lines: Vec<_> = wrapped.lines().collect();
        let (last_line, full_lines) = lines.split_last().unwrap();

        // The longest word has five letters. A line that is more than five columns short of the limit was therefore
        // wrapped too early.
        for line in full_lines {
            assert!((LINE_WIDTH - 5..=LINE_WIDTH).contains(&line.len()), "{wrapped}");
        }
        assert!(last_line.len() <= LINE_WIDTH, "{wrapped}");

        let indentation = " ".repeat(PREFIX_WIDTH);
        for line in &lines[1..] {
            assert!(line.starts_with(&indentation), "{wrapped}");
        }

        let words_after_prefix: Vec<_> = wrapped.split_whitespace().skip(1).collect();
        assert_eq!(words_after_prefix.join(" "), text.trim());
    }

    #[test]
    fn prefix_is_kept_for_empty_text_and_long_words() {
        assert_eq!(wrap_with_prefix("name  ", " ", 6), "name  ");

        let word = "x-".repeat(LINE_WIDTH);
        assert_eq!(
            wrap_with_prefix("name  ", &format!("{word}\n  end"), 6),
            format!("name  {word}\n      end")
        );
    }

    #[test]
    fn pluralize_uses_singular_only_for_one() {
        assert_eq!(pluralize(0, "run"), "0 runs");
        assert_eq!(pluralize(1, "run"), "1 run");
        assert_eq!(pluralize(2, "run"), "2 runs");
        assert_eq!(pluralize(2, "crash"), "2 crashes");
        assert_eq!(pluralize(2, "power loss"), "2 power losses");
    }

    #[test]
    fn plain_style_is_ascii_without_escapes() {
        assert_eq!(TerminalStyle::PLAIN.paint(Highlight::Bad, "x"), "x");
        assert_eq!(TerminalStyle::PLAIN.replace_unsupported_chars("Zürich"), "Z?rich");

        let coloured = TerminalStyle {
            colour: true,
            unicode: true,
        };
        assert_eq!(coloured.paint(Highlight::Bad, "x"), "\x1b[31mx\x1b[0m");
    }
}
