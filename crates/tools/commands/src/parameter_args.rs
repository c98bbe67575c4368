//! The `--set` option, which sets a parameter of a system file.

use super::exit_status::CliError;
use clap::Args;
use schism_run::System;
use schism_scenario::is_system_file;
use schism_scenario::system_names::split_parameters;

/// The `--set` option.
#[derive(Args, Clone, Default)]
pub struct ParameterArgs {
    /// Set a parameter of the system file; may be repeated. FILE.toml:NAME=VALUE does the same for one system.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    assignments: Vec<String>,
}

impl ParameterArgs {
    /// Returns `names`, with the parameters appended to each that is a system file.
    ///
    /// # Errors
    /// Returns an error if an assignment is malformed, or if there is one but no system file.
    pub fn apply_to_names(&self, names: &[&str]) -> Result<Vec<String>, CliError> {
        let mut suffix = String::new();
        for assignment in &self.assignments {
            if !Self::is_single_assignment(assignment) {
                return Err(CliError::Usage(format!(
                    "--set {assignment}: expected NAME=VALUE, with a value in which no `=` follows a `:`"
                )));
            }
            if !names.iter().any(|name| is_system_file(name)) {
                return Err(CliError::Usage(format!(
                    "--set {assignment}: only a system file has parameters; select one by its path"
                )));
            }
            suffix += &format!(":{assignment}");
        }

        let with_parameters = names.iter().map(|name| {
            if is_system_file(name) {
                format!("{name}{suffix}")
            } else {
                name.to_string()
            }
        });
        Ok(with_parameters.collect())
    }

    /// Returns `true` if `text` is read as exactly one `NAME=VALUE` when it is appended to the name of a system file.
    fn is_single_assignment(text: &str) -> bool {
        let sample_name = format!(".toml:{text}");
        let (_, parameters) = split_parameters(&sample_name);
        text.contains('=') && parameters.len() <= 1
    }

    /// Returns `systems`, with the parameters set in each that is a system file.
    ///
    /// # Errors
    /// Returns an error if [`ParameterArgs::apply_to_names`] would, or if a file does not declare a parameter.
    pub(crate) fn apply(&self, systems: &[System]) -> Result<Vec<System>, CliError> {
        if self.assignments.is_empty() {
            return Ok(systems.to_vec());
        }

        let names: Vec<&str> = systems.iter().map(|system| system.name()).collect();
        self.apply_to_names(&names)?
            .iter()
            .map(|name| System::from_trusted_name(name).map_err(CliError::input))
            .collect()
    }
}
