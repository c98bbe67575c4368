//! The computed parts of the help pages.

use super::{Cli, CliExtension, default_stores};
use clap::{Arg, Command, CommandFactory, Parser};
use schism_report::command_name;
use std::collections::BTreeMap;

const EXAMPLE_HEADING: &str = "Example:\n  ";

/// The subcommands in the order of the help, with the common ones first.
const COMMAND_ORDER: [&str; 18] = [
    "run",
    "compare",
    "sweep",
    "fuzz",
    "replay",
    "shrink",
    "list",
    "check",
    "present",
    "playground",
    "lesson",
    "course",
    "partitions",
    "serve",
    "kv",
    "real",
    "export",
    "doctor",
];

/// The headings of the less common options, in the order of the help. All other options come first, under "Options".
///
/// With one table instead of attributes, an option has the same heading and position in every subcommand.
#[rustfmt::skip]
const OPTION_GROUPS: [(&str, &[&str]); 9] = [
    ("Input", &["input-format", "initial"]),
    ("Output", &["verbose", "timeline", "log", "node", "order"]),
    ("Recordings", &["save", "no-record", "update"]),
    ("Debugging", &["at", "copy-data", "signal", "debug", "process"]),
    ("Long sweeps", &["first-seed", "max-failures", "resume", "shard"]),
    ("Class", &["slides", "votes", "sale", "address"]),
    ("Reports", &["junit", "markdown", "annotations", "csv", "gradescope"]),
    ("Simulation", &["sim", "random-sequences", "enumerate", "check-determinism", "determinism-samples"]),
    ("Limits", &["jobs", "budget", "limit", "seed-timeout", "memory", "input-limit", "check-steps", "check-memory"]),
];

/// The heading of the options that every subcommand has.
pub(crate) const GLOBAL_HEADING: &str = "Global options";

/// The largest number of options under one heading.
const MAX_GROUP_SIZE: usize = 8;

/// Orders the subcommands of `parser`, and groups their options.
pub(crate) fn arrange(parser: Command) -> Command {
    parser.mut_subcommands(|command| {
        let position = COMMAND_ORDER.iter().position(|name| *name == command.get_name());
        group_options(command).display_order(position.unwrap_or(COMMAND_ORDER.len()))
    })
}

fn group_options(mut command: Command) -> Command {
    for (heading, names) in OPTION_GROUPS {
        for (position, name) in names.iter().enumerate() {
            let Some(option) = find_option(&command, name) else {
                continue;
            };
            let id = option.get_id().clone();

            // This also moves the option to the end, and clap lists the headings in the order of their first options.
            command = command.mut_arg(id, |option| option.help_heading(heading).display_order(position));
        }
    }
    command.mut_subcommands(group_options)
}

fn find_option<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|option| option.get_long() == Some(name))
}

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
    for command in visible_subcommands(parent) {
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

/// Asserts that the help of the complete executable is ordered and grouped. For use in tests.
///
/// # Panics
/// Panics if a subcommand has no position, if a group is too large or out of order, or if it names an unknown option.
pub fn assert_help_is_arranged<M: CliExtension>() {
    let mut parser = arrange(Cli::<M>::command()).disable_help_subcommand(true);
    parser.build();

    let mut commands: Vec<&Command> = visible_subcommands(&parser).collect();
    commands.sort_by_key(|command| command.get_display_order());
    let names: Vec<&str> = commands.iter().map(|command| command.get_name()).collect();
    assert_eq!(names, COMMAND_ORDER);

    commands.extend(visible_subcommands(&parser).flat_map(visible_subcommands));
    for command in &commands {
        assert_options_are_grouped(command);
    }

    for name in OPTION_GROUPS.iter().flat_map(|(_, names)| *names) {
        let exists = commands.iter().any(|command| find_option(command, name).is_some());
        assert!(exists, "no subcommand has --{name}; remove it from OPTION_GROUPS");
    }
}

fn assert_options_are_grouped(command: &Command) {
    let help = command.clone().render_help().to_string();

    let mut group_sizes = BTreeMap::new();
    for option in command.get_arguments().filter(|argument| !argument.is_positional()) {
        *group_sizes.entry(option.get_help_heading()).or_insert(0) += 1;
    }
    let are_small = group_sizes.values().all(|size| *size <= MAX_GROUP_SIZE);
    assert!(
        are_small,
        "a heading has too many options; regroup them in OPTION_GROUPS\n{help}"
    );

    let mut headings = vec!["Options"];
    headings.extend(OPTION_GROUPS.map(|(heading, _)| heading));
    headings.push(GLOBAL_HEADING);
    let positions = headings
        .iter()
        .filter_map(|heading| help.find(&format!("\n{heading}:\n")));
    assert!(positions.is_sorted(), "the headings are out of order\n{help}");
}

fn visible_subcommands(parent: &Command) -> impl Iterator<Item = &Command> {
    parent.get_subcommands().filter(|command| !command.is_hide_set())
}
