//! Loads the stores that a command names, and generates and performs their runs.

use crate::run_launcher::{NamedStore, RealRun, run_on_real_processes};
use schism_commands::{CliError, Terminal};
use schism_run::{RunOptions, System};
use schism_scenario::{DeclaredSystem, Generator, RunInput, RunSpec, StartDate, is_program};
use schism_system_file::spec::SystemSpec;

/// Loads a system file by name or path.
///
/// # Errors
/// Returns an error if `name` is another kind of system, or if the file is missing or invalid.
pub fn resolve_system(name: &str) -> Result<NamedStore, CliError> {
    if name.parse::<System>().is_ok_and(|system| system.program().is_none()) || is_program(name) {
        return Err(CliError::Usage(format!(
            "`{name}` runs only in the simulator, because it has no sockets of its own; use `run` or `compare`"
        )));
    }
    Ok(NamedStore {
        argument: name.to_owned(),
        spec: SystemSpec::load(name)?,
    })
}

/// Returns the run of `seed` for each of `stores`. It is the one that the simulator would execute.
///
/// # Errors
/// Returns an error if the scenario is adaptive, or if a run needs the simulator.
pub fn generate(mut input: RunInput, stores: &[NamedStore], seed: u64) -> Result<Vec<RunSpec>, CliError> {
    // A kind of fault that one store excludes is excluded for all of them.
    let mut excluded = Vec::new();
    for store in stores {
        // A recording may already have the expectation that applied to its run.
        let SystemSpec { name, expect, .. } = &store.spec;
        if input.recording().is_none() || !input.settings().expect.contains_key(name) {
            input.settings_mut().add_expectation(name, expect)?;
        }
        excluded.extend(&store.spec.assumptions.excluded_faults);
    }

    let mut specs = Vec::new();
    for store in stores {
        let mut assumptions = store.spec.assumptions.clone();
        assumptions.excluded_faults = excluded.clone();

        let declared = DeclaredSystem {
            assumptions,
            hosts: store.spec.definitions.hosts.clone(),
            ..DeclaredSystem::default()
        };
        let spec = Generator::without_measurement(input.clone(), declared)?.generate(seed)?;

        ensure_supported(&spec)?;
        specs.push(spec);
    }
    Ok(specs)
}

/// Returns an error if the run has a fixed date, phases, or a disk fault. Real processes keep their data in plain memory.
fn ensure_supported(spec: &RunSpec) -> Result<(), CliError> {
    let name = &spec.settings.name;
    if matches!(spec.settings.hosts.date, Some(StartDate::Fixed(_))) {
        return Err(CliError::Usage(
            "only the simulator can set the date, because real processes share the machine's clock; use `run`, or write \
             `date = \"now\"` in the system file".to_owned(),
        ));
    }
    if !spec.reactions.phases.is_empty() {
        return Err(CliError::Usage(format!(
            "only the simulator can enumerate the schedules of {name}; use `sweep`"
        )));
    }

    let Some(fault) = spec.faults.iter().find(|fault| fault.kind.is_disk_fault()) else {
        return Ok(());
    };
    Err(CliError::Usage(format!(
        "seed {} of {name} has the disk fault `{}`, which only the simulator can inject; use `run` or `compare`, or \
         remove the disk faults from the scenario and its nemesis",
        spec.seed,
        fault.kind.name()
    )))
}

/// Performs one run in real time, showing a progress indicator.
pub(super) fn run_with_progress(
    options: &RunOptions,
    spec: &RunSpec,
    system: &NamedStore,
    terminal: &Terminal,
) -> Result<RealRun, CliError> {
    let seconds = spec.settings.timing.duration().as_secs();
    let bar = terminal.progress_bar(None, &format!("{}: {seconds} s in real time", system.spec.name));
    bar.enable_steady_tick(std::time::Duration::from_millis(500));

    let result = run_on_real_processes(spec, system, options);
    bar.finish_and_clear();
    Ok(result?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_scenario::load;

    #[test]
    fn adaptive_scenario_is_refused() {
        let stores = [resolve_system("etcd").unwrap()];
        let error = generate(load("service").unwrap().into(), &stores, 0).unwrap_err();

        assert!(
            matches!(&error, CliError::Input(message) if message.contains("must first measure")),
            "{error:?}"
        );
    }
}
