//! `schism run`: runs one system with one seed.

use super::determinism_check::DeterminismCheck;
use super::exit_status::{CliError, CommandStatus};
use super::fault_args::FaultArgs;
use super::overwrite_guard::scenario_inputs;
use super::recording_files::{format_run_command, portable_scenario_arg};
use super::replay::{ReplayOverrides, replay};
use super::run_output::{Reproduction, RunOutputArgs};
use super::terminal::Terminal;
use super::{ScenarioArgs, SeedArg, SimArg, SystemArg};
use clap::Args;
use schism_report::compare::{find_missed_bound, required_availability};
use schism_run::{execute, generate};

/// Arguments of `schism run`.
#[derive(Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    scenario_args: ScenarioArgs,
    #[command(flatten)]
    system_arg: SystemArg,
    #[command(flatten)]
    seed: SeedArg,
    #[command(flatten)]
    sim: SimArg,
    #[command(flatten)]
    faults: FaultArgs,
    #[command(flatten)]
    output: RunOutputArgs,
}

impl RunArgs {
    /// Runs the scenario, prints the result and records it. If the scenario is a recording, replays it instead.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let argument = &self.scenario_args.scenario;
        let options = self.scenario_args.run_options();
        let input = self.faults.apply(self.scenario_args.load()?)?;
        if input.recording().is_some() {
            let overrides = ReplayOverrides {
                system_arg: self.system_arg.clone(),
                seed: self.seed.explicit(),
                sim: self.sim,
            };
            return replay(argument, &overrides, &options, &self.output, terminal);
        }

        let system = self.system_arg.resolve(&input)?;
        let seed = self.seed.seed;
        let inputs = scenario_inputs(argument, &input, &[system]);
        self.output.ensure_no_overwrite(inputs)?;

        let input = self.sim.apply(input, &[system])?;
        let bounds = required_availability(input.settings(), system.name());
        let spec = generate(input, system, seed)?;
        let run_options = options.with_message_descriptions(self.output.writes_html());
        let result = execute(&spec, system, &run_options)?;

        let determinism = DeterminismCheck {
            spec: &spec,
            system,
            options: &options,
        };
        let arguments = portable_scenario_arg(argument) + &self.faults.to_options();
        let reproduction = Reproduction {
            command: format_run_command(&arguments, system.name(), seed, spec.settings.simulator()),
            is_recorded: false,
        };
        let output_status = self
            .output
            .write_output(&result, &determinism, &reproduction, terminal)?;

        if let Some(problem) = find_missed_bound(&bounds, &result.outcome) {
            terminal.print_note(&format!("not as expected: {problem}"));
            return Ok(output_status.status(CommandStatus::Violation));
        }
        Ok(output_status.status(result.outcome.verdict.into()))
    }
}
