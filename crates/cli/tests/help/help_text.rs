//! Tests of the computed parts of the help, and of the check of its examples.

use super::test_dir::TestDir;
use schism_commands::help::{assert_examples_parse, example};
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};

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
    schism_run::System::register(schism_kv::SYSTEMS);
    assert_examples_parse::<Greeter>();
}

#[test]
fn system_option_shows_default_and_values() {
    let help = TestDir::new().run_expecting(0, "run --help").out;
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ");

    assert!(
        help.contains("otherwise the first value] [possible values: raft, dual-primary,"),
        "{help}"
    );
}
