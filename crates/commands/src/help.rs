//! The computed parts of the help pages.

use super::{Cli, CliExtension, default_stores};
use clap::{Command, CommandFactory, Parser};
use schism_viewer::command_name;

const EXAMPLE_HEADING: &str = "Example:\n  ";

/// Returns the `after_help` text of a subcommand, which shows the command with `arguments`.
pub fn example(arguments: &str) -> String {
    format!("{EXAMPLE_HEADING}{} {arguments}", command_name())
}

/// Returns the help of an option that selects systems: `description`, followed by the most common values.
pub fn with_system_names(description: &str) -> String {
    let stores: Vec<&str> = default_stores().iter().map(|system| system.name()).collect();
    let stores = stores.join(", ");
    format!("{description} [possible values: {stores}, FILE.toml, nodes:COMMAND, and others (see `list --all`)]")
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
        let arguments = help.strip_prefix(&example("")).unwrap_or_default();
        let words: Vec<&str> = ["schism"].into_iter().chain(arguments.split_whitespace()).collect();

        let is_own_example = words[1..].starts_with(&path);
        assert!(
            is_own_example,
            "the help of {path:?} should end in an example of that subcommand, not `{help}`"
        );
        if let Err(error) = Cli::<M>::try_parse_from(words) {
            panic!("{help}\n{error}");
        }

        assert_subcommand_examples_parse::<M>(command, &path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hand_over::NoExtension;
    use crate::{CliError, CommandStatus, Terminal};

    #[derive(clap::Subcommand)]
    enum Greeter {
        #[command(after_help = example("greet --no-such-option"))]
        Greet,
    }

    impl CliExtension for Greeter {
        fn run(self, _: &mut Terminal) -> Result<CommandStatus, CliError> {
            Ok(CommandStatus::Expected)
        }
    }

    #[test]
    #[should_panic(expected = "unexpected argument '--no-such-option'")]
    fn invalid_example_is_detected() {
        schism_core::run::System::register(schism_kv::SYSTEMS);
        assert_examples_parse::<Greeter>();
    }

    #[test]
    fn system_option_shows_default_and_values() {
        schism_core::run::System::register(schism_kv::SYSTEMS);
        let help = Cli::<NoExtension>::command()
            .find_subcommand_mut("run")
            .unwrap()
            .render_help()
            .to_string();
        let help = help.split_whitespace().collect::<Vec<_>>().join(" ");

        assert!(
            help.contains("otherwise the first value] [possible values: raft, dual-primary,"),
            "{help}"
        );
    }
}
