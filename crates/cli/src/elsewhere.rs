//! Commands and systems that other crates of this repository have: the lean command says how to get them.

use super::More;
use super::exit::{Exit, Failure};
use super::recordings::quoted;
use super::terminal::Terminal;
use clap::{Arg, ArgMatches, Command, FromArgMatches, Subcommand};

/// The commands that crates add, each with the alias that runs it (`.cargo/config.toml`).
const COMMANDS: [(&str, &str); 8] = [
    ("lesson", "classroom lesson"),
    ("lab", "classroom lab"),
    ("hunt", "experiments hunt"),
    ("table", "experiments table"),
    ("bugs", "experiments bugs"),
    ("museum", "experiments museum"),
    ("course", "nodes course"),
    ("real", "real"),
];

/// Where systems are that this program does not have.
pub const SYSTEMS: &str =
    "\n  Other engines and planted bugs are in `cargo experiments`, programs in any\n  language in `cargo nodes`.";

/// What follows the name of the command.
const ARGUMENTS: &str = "arguments";

/// A command that this program does not have.
pub struct Elsewhere {
    /// What to type instead.
    cargo: String,
}

impl FromArgMatches for Elsewhere {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Elsewhere, clap::Error> {
        let (name, matches) = matches.subcommand().expect("a command is required");
        let (_, alias) = COMMANDS.iter().find(|(command, _)| *command == name).expect("the parser knows no others");
        let words = matches.get_many::<String>(ARGUMENTS).unwrap_or_default().map(|word| format!(" {}", quoted(word)));
        Ok(Elsewhere { cargo: format!("cargo {alias}{}", words.collect::<String>()) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Subcommand for Elsewhere {
    fn augment_subcommands(command: Command) -> Command {
        let any = || Arg::new(ARGUMENTS).num_args(0..).trailing_var_arg(true).allow_hyphen_values(true);
        let hidden = |(name, _)| Command::new(name).hide(true).disable_help_flag(true).arg(any());
        command.subcommands(COMMANDS.map(hidden))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        COMMANDS.iter().any(|(command, _)| *command == name)
    }
}

impl More for Elsewhere {
    fn run(self, _terminal: &mut Terminal) -> Result<Exit, Failure> {
        Err(Failure::Usage(format!(
            "this has a program of its own, which is built when it is first used:\n\n  {}\n",
            self.cargo
        )))
    }
}
