//! Users' text stays text in every output format.
//!
//! One property test puts an arbitrary string wherever a user can put text, and reads every output with an independent
//! parser. The output must have the same markup as with a plain word, and must still contain the string.

#![cfg(unix)]

mod outputs;
mod parsers;
#[path = "../class/server.rs"]
#[allow(dead_code, reason = "the tests of a class use the rest")]
mod server;
#[path = "../cli/test_dir.rs"]
mod test_dir;

use outputs::{Output, write_outputs};
use parsers::Document;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Text that has a meaning in at least one format.
#[rustfmt::skip]
const SYNTAX: &[&str] = &[
    // Spreadsheets and CSV. A formula counts only at the start of a cell.
    "=1+1", "@", ",", "\"", "\r\n",
    // Shells and GitHub's annotations.
    "$(echo x)", "$HOME", "'", ";", "  ", "%0A", "::",
    // HTML, XML and our templates.
    "<b>", "</title>", "</script>", "<!--", "]]>", "&amp;", "&", "{{strip}}", "{{data}}", "{{title}}", "\u{ffff}",
    // Markdown.
    "*a*", "_a_", "`", "``", "~~a~~", "[a](b)", "|", "\\|", "\n# ", "\n\n", "\n* ",
    // JSON, EDN and TOML.
    "\\", "\\u0041", "}", "#_", "'''", "\n[",
    // Terminals.
    "\u{1b}[2J", "\u{9b}", "\u{202e}", "\u{8}", "\t", "\u{7f}", "\0", "🌍",
];

/// The maximum number of pieces in a random text. Like all of [`SYNTAX`], it must fit in a title and in a file's name.
const MAX_PIECES: usize = 20;

/// Returns what is wrong with `output`, which is compared with the `plain` one of the same command.
fn find_fault(output: &Output, plain: &Document) -> Option<String> {
    let document = match output.parse() {
        Ok(document) => document,
        Err(error) => return Some(format!("cannot be parsed: {error}")),
    };
    if document.markup != plain.markup {
        return Some(format!("has the markup {:?}, not {:?}", document.markup, plain.markup));
    }

    let missing = output.user_texts.iter().find(|text| !document.contains(text))?;
    Some(format!("lacks {missing:?}"))
}

#[test]
fn users_text_stays_text_in_every_output_format() {
    let parse = |output: &Output| {
        let document = output.parse();
        document.unwrap_or_else(|error| panic!("{}: {error}\n{}", output.name, output.content))
    };
    let plain: Vec<Document> = write_outputs("plain").iter().map(parse).collect();

    let list_faults = |pieces: &[String]| {
        // The last letter keeps the text from being blank, and from losing its end to a trim.
        let text = pieces.concat() + "z";
        let mut faults = String::new();
        for (output, plain) in write_outputs(&text).iter().zip(&plain) {
            if let Some(fault) = find_fault(output, plain) {
                faults += &format!(
                    "with {text:?}, {} {fault:.600}\n{:.600}\n\n",
                    output.name, output.content
                );
            }
        }
        faults
    };

    // Each case starts many processes, so there are few, and the first has all of the syntax.
    let syntax: Vec<String> = SYNTAX.iter().map(ToString::to_string).collect();
    let faults = list_faults(&syntax);
    assert!(faults.is_empty(), "{faults}");

    let piece = prop_oneof![3 => select(syntax), 1 => any::<char>().prop_map(String::from)];
    let mut config = Config::default();
    // `PROPTEST_CASES` and `PROPTEST_RNG_SEED` select a longer search.
    if std::env::var_os("PROPTEST_CASES").is_none() {
        config.cases = 1;
        config.rng_seed = RngSeed::Fixed(0);
    }
    config.failure_persistence = None;

    let result = TestRunner::new(config).run(&prop::collection::vec(piece, 1..=MAX_PIECES), |pieces| {
        let faults = list_faults(&pieces);
        prop_assert!(faults.is_empty(), "{faults}");
        Ok(())
    });
    result.unwrap_or_else(|error| panic!("{error}"));
}
