//! `real`: a scenario on real processes and a real kernel.

use super::fidelity::Fidelity;
use super::power::Power;
use super::{make, named, outages};
use crate::{Disks, Loss, Punctuality, Real};
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use schism::report::json;
use schism::report::page::page;
use schism::rng::seeds::Seeds;
use schism::run;
use schism_cli::report::comparison::ComparisonReport;
use schism_cli::report::timeline;
use schism_cli::unwritten::Unwritten;
use schism_cli::{Exit, Failure, OneSeed, ScenarioArgs, Terminal, comparison_exit, recordings};
use schism_viewer::Program;
use std::path::PathBuf;

/// `real`, and its subcommands.
pub enum RealArgs {
    /// Makes one run.
    One(Box<One>),
    /// Anything else.
    Other(Task),
}

/// What else to do on real processes.
#[derive(Subcommand)]
pub enum Task {
    /// Run several stores under the same faults and the same clients, one after the other, and compare them.
    Compare(Several),
    /// Run our own systems in the simulator and on real processes, and say how much the two resemble each other.
    Fidelity(Fidelity),
    /// Let the power fail under real stores, and say what they had acknowledged and lost.
    Power(Power),
}

/// One run.
#[derive(Args)]
pub struct One {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// What to run: etcd, redis-sentinel, mongodb, nats, postgres or another subject (docs/REAL.md has all), one of our own systems
    /// (raft, dual-primary, ...), or the path of a subject file.
    #[arg(long, value_name = "NAME|FILE", default_value = "etcd")]
    subject: String,
    #[command(flatten)]
    seed: OneSeed,
    /// What a power loss takes of what was not synced.
    #[arg(long, value_enum, default_value_t)]
    loss: Loss,
    /// Show the run as a picture as well.
    #[arg(long)]
    timeline: bool,
    /// Write the run as a page to look into: one HTML file that needs no server.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// Several runs.
#[derive(Args)]
pub struct Several {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// What to run, separated by commas: names or paths, as with `real --subject`.
    #[arg(long, value_delimiter = ',', value_name = "NAME|FILE,...", default_value = "etcd,redis-sentinel")]
    subjects: Vec<String>,
    #[command(flatten)]
    seed: OneSeed,
    /// Run each of these seeds, and print a table in Markdown: for how long nobody could write, and two nodes led, by fault.
    #[arg(long, conflicts_with_all = ["seed", "verbose", "html"])]
    seeds: Option<Seeds>,
    /// What a power loss takes of what was not synced.
    #[arg(long, value_enum, default_value_t)]
    loss: Loss,
    /// Show every figure, every certificate and every fault.
    #[arg(long, short)]
    verbose: bool,
    /// Write the comparison as a page to look into: one HTML file that needs no server.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

// A scenario is required to run, and not by every subcommand, which the derived parsers cannot say of one command.
impl Args for RealArgs {
    fn augment_args(command: Command) -> Command {
        let about = command.get_about().cloned();
        let command = Task::augment_subcommands(One::augment_args(command));
        let command = command.args_conflicts_with_subcommands(true).subcommand_negates_reqs(true);
        command.about(about.unwrap_or_default())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for RealArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<RealArgs, clap::Error> {
        match matches.subcommand() {
            Some(_) => Task::from_arg_matches(matches).map(RealArgs::Other),
            None => Ok(RealArgs::One(Box::new(One::from_arg_matches(matches)?))),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl RealArgs {
    /// Runs, prints, and says whether it was as expected.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match self {
            RealArgs::One(one) => one.run(terminal),
            RealArgs::Other(Task::Compare(several)) => several.run(terminal),
            RealArgs::Other(Task::Fidelity(fidelity)) => fidelity.run(terminal),
            RealArgs::Other(Task::Power(power)) => power.run(terminal),
        }
    }
}

/// What there is to say about how punctual the router was.
fn remark(real: &Real, terminal: &mut Terminal) -> Result<(), Failure> {
    let Punctuality { packets, median_ns, most_ns } = real.punctuality;
    let ms = |ns: u64| ns as f64 / 1e6;
    terminal.remark(&format!(
        "routed: {packets} packets, half of them at most {:.3} ms late, 99 of 100 at most {:.3} ms",
        ms(median_ns),
        ms(most_ns)
    ))?;
    disks(real, terminal)
}

/// What there is to say about disks and faults.
fn disks(real: &Real, terminal: &mut Terminal) -> Result<(), Failure> {
    real.left_out.iter().try_for_each(|why| terminal.remark(&format!("left out: {why}")))?;
    let Some(Disks { loss, power_losses, lost_writes, lost_names, ended }) = &real.disks else { return Ok(()) };
    terminal.remark(&format!(
        "disks: the power went {power_losses} times and took {lost_writes} unsynced writes and {lost_names} names of files; \
         what was not synced is lost {}",
        loss.words()
    ))?;
    ended.iter().try_for_each(|why| {
        let (what, last) = (why.lines().next().unwrap_or_default(), why.lines().next_back().unwrap_or_default());
        terminal.remark(&format!("started again: {what} {last}"))
    })
}

impl One {
    fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let (scenario, what) = (self.scenario.load()?, named(&self.subject)?);
        let seed = self.seed.or_that_of(&scenario);
        let real = make(&self.scenario.options(), &scenario, &what, seed, self.loss, terminal)?;
        let done = &real.run;
        let mut unwritten = Unwritten::default();
        terminal.report(&done.outcome)?;
        if self.timeline && !terminal.json {
            terminal.print(&format!("\n{}", timeline::timeline(std::slice::from_ref(done), terminal.style)))?;
        }
        remark(&real, terminal)?;
        if let Some(path) = &self.html {
            let scenario = recordings::portable(&self.scenario.scenario);
            let subject = recordings::portable(&self.subject);
            let command = Program::REAL.command(&format!("real {scenario} --subject {subject} --seed {seed}"));
            let page = page(std::slice::from_ref(done), None, &command);
            unwritten.attempt(recordings::write_page(&page, path, terminal), "name another file with --html")?;
        }
        if terminal.json {
            real.disks.iter().try_for_each(|disks| terminal.line(&json::line("disks", disks)))?;
        }
        Ok(unwritten.exit(done.outcome.verdict.into()))
    }
}

impl Several {
    fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let mut scenario = self.scenario.load()?;
        let subjects = self.subjects.iter().map(|name| named(name)).collect::<Result<Vec<_>, _>>()?;
        if let Some(seeds) = self.seeds {
            return outages::table(&self.scenario.options(), &scenario, &subjects, seeds, self.loss, terminal);
        }
        let (mut runs, seed) = (Vec::new(), self.seed.or_that_of(&scenario));
        for what in &subjects {
            scenario = what.expected_of(&scenario);
            let real = make(&self.scenario.options(), &scenario, what, seed, self.loss, terminal)?;
            disks(&real, terminal)?;
            runs.push(real.run);
        }
        let compared = run::compare::judge(&scenario, runs);
        let mut unwritten = Unwritten::default();
        terminal.report(&ComparisonReport { comparison: &compared, verbose: self.verbose })?;
        if let Some(path) = &self.html {
            let names: Vec<String> = self.subjects.iter().map(|name| recordings::portable(name)).collect();
            let of = recordings::portable(&self.scenario.scenario);
            let command =
                Program::REAL.command(&format!("real compare {of} --subjects {} --seed {seed}", names.join(",")));
            let page = page(&compared.runs, Some(&compared), &command);
            unwritten.attempt(recordings::write_page(&page, path, terminal), "name another file with --html")?;
        }
        Ok(unwritten.exit(comparison_exit(&compared)))
    }
}
