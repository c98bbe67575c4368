//! The parts of the help pages that depend on the running program.

use super::{Cli, CliExtension};
use clap::{Command, CommandFactory, Parser};
use schism::run::System;
use schism_viewer::Program;

/// The maximum number of systems that the help of an option names. The injected bugs would fill a screen.
const MAX_SYSTEMS_SHOWN: usize = 12;

const EXAMPLE_HEADING: &str = "Example:\n  ";

/// Returns the `after_help` text of a subcommand, which shows the running program with `arguments`.
pub fn example(arguments: &str) -> String {
    format!("{EXAMPLE_HEADING}{}", Program::current().command_line(arguments))
}

/// Returns the help of an option that selects systems: `description`, followed by the systems of the running program.
pub(crate) fn with_system_names(description: &str) -> String {
    let mut names = System::names();
    if names.len() > MAX_SYSTEMS_SHOWN {
        names.truncate(MAX_SYSTEMS_SHOWN);
        names.push("... (see `list`)");
    }
    if Program::current() == Program::NODES {
        names.push("nodes:COMMAND");
    } else if Program::current() == Program::REAL {
        names.push("FILE.toml");
    }
    format!("{description} [possible values: {}]", names.join(", "))
}

/// Asserts that every visible subcommand has an [`example`] that parses and invokes that subcommand. For use in tests.
///
/// # Panics
/// Panics if an example is missing or invalid.
pub fn assert_examples_parse<M: CliExtension>() {
    assert_subcommand_examples_parse::<M>(&Cli::<M>::command(), &[]);
}

fn assert_subcommand_examples_parse<M: CliExtension>(parent: &Command, parent_path: &[&str]) {
    for command in parent.get_subcommands().filter(|command| !command.is_hide_set()) {
        let path = [parent_path, &[command.get_name()]].concat();
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let words = Vec::from_iter(help.strip_prefix(EXAMPLE_HEADING).unwrap_or_default().split_whitespace());
        let is_own_example = words.get(1..).is_some_and(|arguments| arguments.starts_with(&path));
        assert!(is_own_example, "the help of {path:?} should end in an example of that subcommand, not `{help}`");
        if let Err(error) = Cli::<M>::try_parse_from(words) {
            panic!("{help}\n{error}");
        }
        assert_subcommand_examples_parse::<M>(command, &path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CliError, CommandStatus, ExternalCommand, Terminal};

    #[derive(clap::Subcommand)]
    enum Greeter {
        #[command(after_help = example("greet --no-such-option"))]
        Greet,
    }

    impl CliExtension for Greeter {
        const ABOUT: &str = "Greets the user";

        fn run(self, _: &mut Terminal) -> Result<CommandStatus, CliError> {
            Ok(CommandStatus::Expected)
        }
    }

    #[test]
    fn help_examples_parse() {
        assert_examples_parse::<ExternalCommand>();
    }

    #[test]
    #[should_panic(expected = "unexpected argument '--no-such-option'")]
    fn invalid_example_is_detected() {
        assert_examples_parse::<Greeter>();
    }

    #[test]
    fn help_starts_with_the_extension() {
        let help = Cli::<Greeter>::command().render_help().to_string();
        assert!(help.starts_with("Greets the user\n") && help.contains("Commands:\n  greet"), "{help}");
    }

    #[test]
    fn system_option_shows_default_and_values() {
        let help = Cli::<ExternalCommand>::command().find_subcommand_mut("run").unwrap().render_help().to_string();
        let help = Vec::from_iter(help.split_whitespace()).join(" ");
        assert!(help.contains("[default: raft,") && help.contains(&System::names().join(", ")), "{help}");
    }
}
