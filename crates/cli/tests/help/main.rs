//! Tests of the help and the lists, which cover the subcommands and systems of every crate.

mod help_text;
mod installed_binary;
mod line_width;
#[path = "../cli/test_dir.rs"]
mod test_dir;
#[path = "../cli/transcript.rs"]
mod transcript;
