//! What a name on the command line means: the same for every command.

use super::exit::Failure;
use schism::run::System;
use schism::scenario::{self, Scenario};

/// The scenario of a name or a path; it may only name systems that exist.
///
/// # Errors
/// When there is no such scenario, or the file is not one.
pub fn load(name_or_path: &str) -> Result<Scenario, Failure> {
    Ok(scenario::load_for(name_or_path, Some(&System::names()))?)
}
