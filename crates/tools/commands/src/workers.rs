//! Executes the runs of one system in worker processes, with a watchdog and a limit on memory.
//!
//! Several runs share a worker. If a worker crashes, the crash is reported and only the current run is lost. Leaked
//! memory is freed when a worker exits.

use super::MAX_SECONDS;
use super::exit_status::CliError;
use super::worker_process::{self, WorkerRequest, WorkerResponse, WorkerSetup};
use clap::Args;
use schism_run::generator::create_generator;
use schism_run::{ErrorClass, RunError, RunOptions, System, progress};
use schism_scenario::{Generator, RunInput, RunSpec, is_system_file};
use schism_search::runner::{Capture, RunSummary, Runner, watchdog};
use schism_search::worker::worker_pool::WorkerPool;
use schism_search::worker::worker_process::WorkerError;
use std::time::Duration;

/// The number of seeds that a worker runs before it is replaced.
pub(crate) const SEEDS_PER_WORKER: u64 = 50;
/// The default of `--memory`, in MiB.
const DEFAULT_MEMORY_MB: u64 = 4096;

/// The limits of a worker process.
#[derive(Args, Clone, Copy)]
pub(crate) struct WorkerLimits {
    /// Wall-clock time for which a seed may make no progress, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = watchdog::DEFAULT_LIMIT.as_secs())]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=MAX_SECONDS))]
    pub seed_timeout: u64,
    /// Address space limit per worker process, in MiB, for built-in systems on Linux. A worker that exceeds the limit
    /// crashes [default: 4096].
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u64).range(64..))]
    pub memory: Option<u64>,
}

impl WorkerLimits {
    pub(crate) fn timeout(self) -> Duration {
        Duration::from_secs(self.seed_timeout)
    }

    /// Returns the limit on the memory of a worker for `system`, in MiB. There is none if it runs an external program,
    /// which would inherit the limit: some runtimes map far more memory than they use.
    fn memory_mb(self, system: System) -> Option<u64> {
        let is_limited = cfg!(target_os = "linux") && system.program().is_none();
        is_limited.then(|| self.memory.unwrap_or(DEFAULT_MEMORY_MB))
    }

    /// Refuses a `--memory` that would have no effect on `system`.
    pub(crate) fn ensure_applicable(self, system: System) -> Result<(), CliError> {
        if self.memory.is_some() && self.memory_mb(system).is_none() {
            return Err(CliError::Usage(format!(
                "--memory cannot limit {}, only built-in systems on Linux; remove it, or set the limit in a container",
                system.name()
            )));
        }
        Ok(())
    }
}

/// The worker processes for one system.
pub(crate) struct Workers {
    pub pool: WorkerPool,
    pub system: System,
    pub limits: WorkerLimits,
}

/// A runner that starts a fresh worker for each run.
pub(crate) struct FreshWorkers<'a> {
    pub workers: &'a Workers,
    /// A run is cancelled once this returns `false`.
    pub is_needed: &'a (dyn Fn() -> bool + Sync),
}

impl Workers {
    pub(crate) fn new(system: System, options: &RunOptions, limits: WorkerLimits) -> Workers {
        let setup = WorkerSetup::new(system, options, limits.memory_mb(system));
        let spawn = move || setup.spawn(worker_process::command(), |line| progress::print_line(line.trim_end()));
        Workers {
            pool: WorkerPool::new(spawn, SEEDS_PER_WORKER, limits.timeout()),
            system,
            limits,
        }
    }

    /// Fits `input` to the system, and measures the system if the scenario is adaptive.
    pub(crate) fn create_generator(&self, input: &RunInput) -> Result<Generator, RunError> {
        let runner = FreshWorkers {
            workers: self,
            is_needed: &|| true,
        };
        let instance = self.system.instantiate(input.settings());
        create_generator(input.clone(), &*instance.cluster, &|spec| runner.measure(spec))
    }

    /// Executes `request` in a worker that may have served others.
    pub(crate) fn call(
        &self,
        request: &WorkerRequest,
        is_needed: &dyn Fn() -> bool,
    ) -> Result<WorkerResponse, RunError> {
        self.to_response(self.pool.call(request, is_needed))
    }

    /// Converts the failure of a worker into the error of its run.
    fn to_response(
        &self,
        reply: Result<Result<WorkerResponse, RunError>, WorkerError>,
    ) -> Result<WorkerResponse, RunError> {
        reply.map_err(|error| match error {
            WorkerError::TimedOut => watchdog::hang_error(self.limits.timeout(), is_system_file(self.system.name())),
            WorkerError::Cancelled => RunError::new(ErrorClass::Cancelled, error),
            WorkerError::Exited { .. } => match self.limits.memory_mb(self.system) {
                Some(limit) => RunError::new(ErrorClass::Crashed, format!("{error} (--memory allows {limit} MiB)")),
                None => RunError::new(ErrorClass::Crashed, error),
            },
            _ => RunError::new(ErrorClass::Internal, error),
        })?
    }
}

impl Runner for FreshWorkers<'_> {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        let request = WorkerRequest::new(spec.into(), capture);
        let reply = self.workers.pool.call_in_new_worker(&request, self.is_needed);
        Ok(self.workers.to_response(reply)?.summary)
    }
}
