//! `schism doctor`: prints the diagnosis that follows an error if the machine lacks something.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_report::json_lines::to_json_line;
use schism_sim::environment::{Diagnosis, Feature};
use strum::VariantNames;

/// Arguments of `schism doctor`.
#[derive(Args)]
pub(crate) struct DoctorArgs {
    /// What to check: unmodified programs, `host.data_dir()`, the command `real`, or the grader's sandbox.
    #[arg(default_value = "programs")]
    #[arg(value_parser = PossibleValuesParser::new(Feature::VARIANTS).try_map(|name| name.parse::<Feature>()))]
    feature: Feature,
}

impl DoctorArgs {
    /// Prints the status of each requirement, and the remedy for those that are missing.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let diagnosis = Diagnosis::new(self.feature);
        if terminal.json {
            terminal.line(&to_json_line("doctor", &diagnosis));
        } else {
            terminal.line(&diagnosis.to_string());
        }
        terminal.print_note("Built-in systems, lessons and `nodes:` programs need none of these.");

        let Some(is_met) = diagnosis.is_met() else {
            return Ok(CommandStatus::Inconclusive);
        };
        if !is_met {
            return Ok(CommandStatus::Harness);
        }

        if self.feature == Feature::Programs {
            // A real sandbox also reveals restrictions that are not in the table.
            schism_linux::Command::new("true")
                .check()
                .map_err(|error| CliError::Harness(error.to_string()))?;
        }
        #[cfg(target_os = "linux")]
        if self.feature == Feature::Real {
            schism_wall_clock::check_protection().map_err(|error| CliError::Harness(error.to_string()))?;
        }
        Ok(CommandStatus::Expected)
    }
}
