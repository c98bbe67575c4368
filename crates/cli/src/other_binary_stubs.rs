//! Stubs for the commands and systems that other binaries in this repository provide. Each stub tells the user which
//! binary to run.

use super::CliExtension;
use super::exit_status::{CliError, CommandStatus};
use super::recording_files::shell_quote;
use super::terminal::Terminal;
use clap::{Arg, ArgMatches, Command, FromArgMatches, Subcommand};
use schism_viewer::Program;
use schism_viewer::terminal_style::wrap_with_prefix;

/// The subcommands of other binaries, each with the binary that provides it.
const EXTERNAL_COMMANDS: [(&str, Program); 8] = [
    ("lesson", Program::CLASSROOM),
    ("playground", Program::CLASSROOM),
    ("fuzz", Program::EXPERIMENTS),
    ("table", Program::EXPERIMENTS),
    ("bugs", Program::EXPERIMENTS),
    ("upstream", Program::EXPERIMENTS),
    ("course", Program::NODES),
    ("real", Program::REAL),
];

/// Returns a hint that tells the user which binaries provide additional systems. The hint starts with a line break.
pub(crate) fn systems_hint() -> String {
    let (engines, programs, stores) = (Program::EXPERIMENTS, Program::NODES, Program::REAL);
    let text = format!(
        "Other engines and injected bugs are in `{engines}`; external programs in any language are in `{programs}`; \
         etcd, Redis, other stores and system files are in `{stores}`."
    );
    format!("\n{}{}", wrap_with_prefix("  ", &text, 2), engines.install_hint())
}

/// Returns the list of other binaries for `--help`.
pub(crate) fn programs_help() -> String {
    let programs = [
        ("lessons and playground", Program::CLASSROOM, ""),
        ("engines and bugs", Program::EXPERIMENTS, ""),
        ("any language, course", Program::NODES, ""),
        ("etcd, Redis and other stores", Program::REAL, ""),
    ];
    let others = Vec::from_iter(programs.into_iter().filter(|(_, program, _)| *program != Program::current()));
    let lines =
        others.iter().map(|(topic, program, command)| format!("\n  {topic}: `{}`", program.command_line(command)));
    format!("More commands are in separate programs:{}{}", lines.collect::<String>(), others[0].1.install_hint())
}

/// The ID of the argument that collects everything after the subcommand name.
const TRAILING_ARGS_ID: &str = "arguments";

/// A stub for a subcommand that another binary provides. Running it returns a usage error that names that binary.
pub struct ExternalCommand {
    program: Program,
    arguments: String,
}

impl FromArgMatches for ExternalCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ExternalCommand, clap::Error> {
        let (name, matches) = matches.subcommand().expect("clap should require a subcommand");
        let &(_, program) = EXTERNAL_COMMANDS
            .iter()
            .find(|(command, _)| *command == name)
            .expect("clap should accept only known subcommands");
        let args = matches
            .get_many::<String>(TRAILING_ARGS_ID)
            .unwrap_or_default()
            .map(|arg| format!(" {}", shell_quote(arg)));
        Ok(ExternalCommand { program, arguments: format!("{name}{}", args.collect::<String>()) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Subcommand for ExternalCommand {
    fn augment_subcommands(command: Command) -> Command {
        let any = || Arg::new(TRAILING_ARGS_ID).num_args(0..).trailing_var_arg(true).allow_hyphen_values(true);
        let hidden = |(name, _)| Command::new(name).hide(true).disable_help_flag(true).arg(any());
        command.subcommands(EXTERNAL_COMMANDS.map(hidden))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        EXTERNAL_COMMANDS.iter().any(|(command, _)| *command == name)
    }
}

impl CliExtension for ExternalCommand {
    const ABOUT: &str = "A deterministic testbed for consensus and replication under network failures";

    fn run(self, _terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let install = self.program.install_command().map_or(String::new(), |install| format!("  {install}\n"));
        let command = self.program.command_line(&self.arguments);
        Err(CliError::Usage(format!("this command is provided by a separate program:\n\n{install}  {command}\n")))
    }
}
