//! Commands and systems that other crates of this repository have: the lean command says how to get them.

use super::More;
use super::exit::{Exit, Failure};
use super::recordings::quoted;
use super::terminal::Terminal;
use clap::{Arg, ArgMatches, Command, FromArgMatches, Subcommand};
use schism_viewer::Program;
use schism_viewer::style::hang;

/// The commands that crates add, each with its program.
const COMMANDS: [(&str, Program); 8] = [
    ("lesson", Program::CLASSROOM),
    ("lab", Program::CLASSROOM),
    ("hunt", Program::EXPERIMENTS),
    ("table", Program::EXPERIMENTS),
    ("bugs", Program::EXPERIMENTS),
    ("museum", Program::EXPERIMENTS),
    ("course", Program::NODES),
    ("real", Program::REAL),
];

/// Where systems are that this program does not have, on lines of its own.
pub(crate) fn systems() -> String {
    let (engines, programs) = (Program::EXPERIMENTS, Program::NODES);
    let text = format!("Other engines and planted bugs are in `{engines}`, programs in any language in `{programs}`.");
    format!("\n{}{}", hang("  ", &text, 2), engines.install_hint())
}

/// The other programs, for `--help`.
pub(crate) fn programs() -> String {
    format!(
        "More commands have programs of their own:\n  lessons, a playground: `{}`\n  engines, bugs: `{}`\n  \
         any language, a course: `{}`\n  real processes: `{}`{}",
        Program::CLASSROOM,
        Program::EXPERIMENTS,
        Program::NODES,
        Program::REAL.command("real"),
        Program::CLASSROOM.install_hint()
    )
}

/// What follows the name of the command.
const ARGUMENTS: &str = "arguments";

/// A command that this program does not have.
pub struct Elsewhere {
    program: Program,
    arguments: String,
}

impl FromArgMatches for Elsewhere {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Elsewhere, clap::Error> {
        let (name, matches) = matches.subcommand().expect("a command is required");
        let &(_, program) = COMMANDS.iter().find(|(command, _)| *command == name).expect("the parser knows no others");
        let words = matches.get_many::<String>(ARGUMENTS).unwrap_or_default().map(|word| format!(" {}", quoted(word)));
        Ok(Elsewhere { program, arguments: format!("{name}{}", words.collect::<String>()) })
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
        let install = self.program.install_command().map_or(String::new(), |install| format!("  {install}\n"));
        let command = self.program.command(&self.arguments);
        Err(Failure::Usage(format!("this command has a program of its own:\n\n{install}  {command}\n")))
    }
}
