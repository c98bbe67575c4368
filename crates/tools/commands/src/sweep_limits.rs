//! The seeds that a sweep runs and the limits that stop it early.

use super::exit_status::CliError;
use crate::sweep_results::log::ShardInfo;
use clap::Args;
use schism_report::terminal_style::pluralize;
use schism_search::SearchControl;
use schism_trace::rng::seed_range::{SEEDS_ENV_VAR, SeedRange, SeedShard, ShardError, parse_seed};
use std::time::{Duration, Instant};

/// The number of seeds per shard in an unbounded sweep. No machine can run this many.
const UNBOUNDED_SEEDS: u64 = 1_000_000_000_000;

/// The number of seeds if none are specified.
const DEFAULT_SEEDS: u64 = 100;

/// The time limit of `fuzz` if neither it nor the seeds are specified.
const FUZZ_TIME_LIMIT: Duration = Duration::from_secs(300);

/// The arguments that select a sweep's seeds and stop conditions.
#[derive(Args, Clone)]
pub(crate) struct SweepLimits {
    /// Seeds to run: a range such as 0..500, or a number of seeds starting at 0 [default: 100, one for each schedule
    /// with --enumerate, or else unbounded with --time-limit or --max-failures].
    #[arg(long, alias = "runs", env = SEEDS_ENV_VAR)]
    seeds: Option<SeedRange>,
    /// Start at this seed instead of 0, so that an unbounded sweep does not repeat an earlier one.
    #[arg(long, value_name = "SEED", conflicts_with = "seeds", value_parser = parse_seed)]
    first_seed: Option<u64>,
    /// Start no new seed after this time, such as 90s, 10m or 8h.
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    time_limit: Option<Duration>,
    /// Stop after COUNT failures. Running seeds finish. Inconclusive seeds do not count.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    max_failures: Option<u64>,
    /// Same as --max-failures 1.
    #[arg(long, conflicts_with = "max_failures")]
    until_failure: bool,
    /// Run one shard of the seeds, such as 1/8 for the first of eight; `schism sweep merge` combines the logs. `job/8`
    /// takes the index from Kubernetes (JOB_COMPLETION_INDEX) or Slurm (SLURM_ARRAY_TASK_ID).
    #[arg(long, env = "SCHISM_SHARD", value_name = "INDEX/COUNT", value_parser = parse_shard)]
    shard: Option<SeedShard>,
}

impl SweepLimits {
    /// Sets the time limit of `fuzz`, unless the seeds or another time limit are given.
    pub(crate) fn set_fuzz_default(&mut self) {
        if self.time_limit.is_none() && self.seeds.is_none() {
            self.time_limit = Some(FUZZ_TIME_LIMIT);
        }
    }

    /// Selects `count` seeds, unless others are given.
    pub(crate) fn set_default_count(&mut self, count: u64) {
        self.seeds = Some(self.seeds_or(count));
    }

    /// Returns `true` if the sweep has no last seed and ends on a time or failure limit.
    pub(crate) fn is_unbounded(&self) -> bool {
        self.seeds.is_none() && (self.time_limit.is_some() || self.failure_limit().is_some())
    }

    /// Returns the seeds of all shards.
    fn all_seeds(&self) -> SeedRange {
        if !self.is_unbounded() {
            return self.seeds_or(DEFAULT_SEEDS);
        }

        let shards = self.shard.map_or(1, |shard| shard.of);
        self.seeds_or(UNBOUNDED_SEEDS.saturating_mul(shards))
    }

    /// Returns the given seeds, or else `default_count` of them.
    fn seeds_or(&self, default_count: u64) -> SeedRange {
        // The range ends early if it would exceed the largest seed.
        let first = self.first_seed.unwrap_or(0).min(u64::MAX - 1);
        self.seeds
            .or(SeedRange::new(first, first.saturating_add(default_count)))
            .expect("the range should not be empty")
    }

    /// Returns the seeds of this shard.
    pub(crate) fn seeds(&self) -> Result<SeedRange, CliError> {
        let all = self.all_seeds();
        let Some(shard) = self.shard else { return Ok(all) };
        let empty_shard_error = || {
            CliError::Usage(format!(
                "--shard {shard} is empty because the sweep has only {}",
                pluralize(all.count(), "seed")
            ))
        };
        shard.select_seeds(all).ok_or_else(empty_shard_error)
    }

    /// Returns this machine's shard, if the sweep is sharded.
    pub(crate) fn shard_info(&self) -> Option<ShardInfo> {
        let all = self.all_seeds();
        self.shard.map(|shard| ShardInfo {
            shard,
            first_seed: all.iter().start,
            seeds: all.count(),
        })
    }

    fn failure_limit(&self) -> Option<u64> {
        if self.until_failure { Some(1) } else { self.max_failures }
    }

    /// Returns a description of the limit that has been reached, if any.
    pub(crate) fn stop_reason(&self, started: Instant, failures: u64) -> Option<String> {
        if let Some(limit) = self.time_limit
            && started.elapsed() >= limit
        {
            let limit = humantime::format_duration(limit).to_string().replace(' ', "");
            return Some(format!("--time-limit {limit}"));
        }

        if self.failure_limit().is_some_and(|limit| failures >= limit) {
            return Some(pluralize(failures, "failure"));
        }
        None
    }

    /// Returns whether the sweep should continue or finish.
    pub(crate) fn sweep_control(&self, started: Instant, failures: u64) -> SearchControl {
        if self.stop_reason(started, failures).is_some() {
            SearchControl::Finish
        } else {
            SearchControl::Continue
        }
    }

    /// Returns the length of the progress bar, or `None` for an unbounded sweep.
    pub(crate) fn progress_length(&self, seeds: SeedRange) -> Option<u64> {
        (!self.is_unbounded()).then(|| seeds.count())
    }
}

/// An invalid value of `--shard`.
#[derive(Debug, thiserror::Error)]
enum ShardArgError {
    #[error(transparent)]
    Invalid(#[from] ShardError),
    #[error("{name}={value} is not a job index")]
    InvalidJobIndex { name: &'static str, value: String },
    #[error(
        "cannot determine the shard index: neither JOB_COMPLETION_INDEX nor SLURM_ARRAY_TASK_ID is set; \
         specify it, as in 3/8"
    )]
    NoJobIndex,
    #[error(
        "the shard index is ambiguous: both JOB_COMPLETION_INDEX and SLURM_ARRAY_TASK_ID are set; specify \
         it, as in 3/8"
    )]
    AmbiguousJobIndex,
}

/// Parses a shard whose index may come from a job scheduler's environment variable.
fn parse_shard(text: &str) -> Result<SeedShard, ShardArgError> {
    let variable = |name: &str| std::env::var(name).ok();
    let text = resolve_job_index(text, &variable)?;
    Ok(text.parse()?)
}

/// Replaces `job` in a shard such as `job/8` with the scheduler's index of this job, counted from 1.
fn resolve_job_index(text: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<String, ShardArgError> {
    let Some(shard_count) = text.strip_prefix("job/") else {
        return Ok(text.into());
    };

    let read_index = |name: &'static str| {
        let Some(value) = variable(name) else { return Ok(None) };
        match value.parse::<u64>() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Err(ShardArgError::InvalidJobIndex { name, value }),
        }
    };

    // Kubernetes counts from 0, and Slurm from the array's first index.
    let one_based = |index: u64, first_index: u64| index.saturating_add(1).saturating_sub(first_index);
    let kubernetes = read_index("JOB_COMPLETION_INDEX")?.map(|index| one_based(index, 0));
    let first_slurm_index = read_index("SLURM_ARRAY_TASK_MIN")?.unwrap_or(1);
    let slurm = read_index("SLURM_ARRAY_TASK_ID")?.map(|index| one_based(index, first_slurm_index));

    match (kubernetes, slurm) {
        (Some(index), None) | (None, Some(index)) => Ok(format!("{index}/{shard_count}")),
        (None, None) => Err(ShardArgError::NoJobIndex),
        (Some(_), Some(_)) => Err(ShardArgError::AmbiguousJobIndex),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Resolves the shard `job/8` with these environment variables.
    fn resolve_with(environment: &[(&str, &str)]) -> Result<String, ShardArgError> {
        resolve_job_index("job/8", &|name: &str| {
            let (_, value) = environment.iter().find(|(key, _)| *key == name)?;
            Some(value.to_string())
        })
    }

    #[test]
    fn shard_index_comes_from_scheduler() {
        assert_eq!(resolve_with(&[("JOB_COMPLETION_INDEX", "0")]).unwrap(), "1/8");
        assert_eq!(resolve_with(&[("SLURM_ARRAY_TASK_ID", "8")]).unwrap(), "8/8");

        let zero_based_array = [("SLURM_ARRAY_TASK_ID", "0"), ("SLURM_ARRAY_TASK_MIN", "0")];
        assert_eq!(resolve_with(&zero_based_array).unwrap(), "1/8");

        assert_eq!(resolve_job_index("3/8", &|_| None).unwrap(), "3/8");
    }

    #[test]
    fn missing_ambiguous_or_invalid_job_index_is_rejected() {
        assert!(
            resolve_with(&[])
                .unwrap_err()
                .to_string()
                .contains("JOB_COMPLETION_INDEX")
        );
        assert!(resolve_with(&[("JOB_COMPLETION_INDEX", "0"), ("SLURM_ARRAY_TASK_ID", "8")]).is_err());

        let error = resolve_with(&[("JOB_COMPLETION_INDEX", "x")]).unwrap_err();
        assert!(error.to_string().contains("JOB_COMPLETION_INDEX=x"));
    }
}
