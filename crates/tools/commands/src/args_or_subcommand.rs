//! The arguments of a command that also has subcommands.

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};

/// Either the arguments of a command itself, or one of its subcommands.
pub enum ArgsOrSubcommand<A, S> {
    /// The arguments of the command itself.
    Args(Box<A>),
    /// A subcommand, which needs none of those arguments.
    Subcommand(S),
}

// Implemented manually because clap's derive cannot express that only the command itself has required arguments.
impl<A: Args, S: Subcommand> Args for ArgsOrSubcommand<A, S> {
    fn augment_args(command: Command) -> Command {
        let about = command.get_about().cloned();
        let command = S::augment_subcommands(A::augment_args(command));
        let command = command
            .args_conflicts_with_subcommands(true)
            .subcommand_negates_reqs(true);
        command.about(about.unwrap_or_default())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<A: Args, S: Subcommand> FromArgMatches for ArgsOrSubcommand<A, S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand() {
            Some(_) => S::from_arg_matches(matches).map(Self::Subcommand),
            None => Ok(Self::Args(Box::new(A::from_arg_matches(matches)?))),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Corrects the error for a surplus argument, which clap calls a subcommand if the command has any.
pub(crate) fn correct_surplus_argument(error: clap::Error, parser: &Command) -> clap::Error {
    if error.kind() != ErrorKind::ArgumentConflict {
        return error;
    }
    let Some(argument) = error.get(ContextKind::InvalidSubcommand) else {
        return error;
    };

    let mut corrected = clap::Error::new(ErrorKind::UnknownArgument).with_cmd(parser);
    corrected.insert(ContextKind::InvalidArg, argument.clone());
    if let Some(usage) = error.get(ContextKind::Usage) {
        corrected.insert(ContextKind::Usage, usage.clone());
    }
    corrected
}
