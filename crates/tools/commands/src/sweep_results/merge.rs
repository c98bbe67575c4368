//! Merges the logs of one sweep from several machines or attempts.
//!
//! The result depends only on the set of lines, not on the order of the files or on duplicates. A merged log can
//! therefore be merged again, even with logs that it already contains.

use super::log::{LogError, LogHeader, ParsedLog, SeedEntry, ShardInfo};
use schism_trace::rng::seed_range::SeedShard;
use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;
use std::ops::Range;

/// An accumulator that combines the logs of one sweep.
#[derive(Default)]
pub(crate) struct LogMerger {
    /// The combined log.
    pub log: ParsedLog,
    lines: BTreeMap<u64, SeedLines>,
}

/// The distinct raw log lines of one seed.
#[derive(Default)]
struct SeedLines {
    outcomes: BTreeSet<String>,
    aborts: BTreeSet<String>,
}

/// A range of seeds that is divided into shards.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ShardedSweep {
    shard_count: u64,
    first_seed: u64,
    seeds: u64,
}

impl ShardedSweep {
    fn from_shard(part: &ShardInfo) -> ShardedSweep {
        ShardedSweep {
            shard_count: part.shard.of,
            first_seed: part.first_seed,
            seeds: part.seeds,
        }
    }

    fn shards(self) -> impl Iterator<Item = ShardInfo> {
        (1..=self.shard_count).map(move |index| ShardInfo {
            shard: SeedShard {
                index,
                of: self.shard_count,
            },
            first_seed: self.first_seed,
            seeds: self.seeds,
        })
    }
}

impl LogMerger {
    /// Adds a log.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is not a log of the same sweep.
    pub(crate) fn read(&mut self, file: impl BufRead) -> Result<(), LogError> {
        self.log.read_lines(file, |seed, entry, line| {
            let lines = self.lines.entry(seed).or_default();
            match entry {
                SeedEntry::Outcome(_) => lines.outcomes.insert(line.into()),
                SeedEntry::NoOutcome(_) => lines.aborts.insert(line.into()),
            };
        })
    }

    /// Returns the headers of the merged log, without redundant ones. The shards of a complete, bounded sweep are
    /// combined into one header.
    pub(crate) fn headers(&self) -> Vec<LogHeader> {
        // The machines may have named the scenario differently. Choose a name regardless of the order of the logs.
        let Some(argument) = self.log.headers.iter().map(|header| &header.argument).min() else {
            return Vec::new();
        };
        let mut headers = self.log.headers.clone();
        for header in &mut headers {
            header.argument.clone_from(argument);
        }

        // Add one header for each complete set of shards. It covers their headers, which are dropped below.
        headers.extend(complete_sweep_headers(&headers));

        // Sort each header before those that it covers.
        headers.sort_by_key(|header| {
            (
                header.is_unbounded,
                header.first_seed,
                std::cmp::Reverse(header.seeds),
                header.shard_info,
            )
        });
        headers.dedup();

        let mut merged: Vec<LogHeader> = Vec::new();
        for header in headers {
            if !merged.iter().any(|wider| covers(wider, &header)) {
                merged.push(header);
            }
        }
        merged
    }

    /// Returns each shard that has no log, although other shards of the same sweep do, with its seeds.
    pub(crate) fn missing_shards(&self) -> Vec<(SeedShard, Range<u64>)> {
        let headers = self.headers();
        let logged_shards: BTreeSet<ShardInfo> = headers.iter().filter_map(|header| header.shard_info).collect();
        let sweeps: BTreeSet<ShardedSweep> = logged_shards.iter().map(ShardedSweep::from_shard).collect();
        let is_in_unsharded_log = |seed| {
            headers
                .iter()
                .any(|header| header.shard_info.is_none() && header.contains(seed))
        };

        let mut missing = Vec::new();
        for info in sweeps.into_iter().flat_map(ShardedSweep::shards) {
            // A shard without seeds needs no log.
            let Some(seeds) = info.seed_range() else { continue };
            if !logged_shards.contains(&info) && !is_in_unsharded_log(seeds.start) {
                missing.push((info.shard, seeds));
            }
        }
        missing
    }

    /// Returns the lines of all seeds in seed order, without line breaks. If a seed has an outcome, its `no_outcome`
    /// lines are omitted. If a seed has two different outcomes, both are returned, because they show nondeterminism.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.values().flat_map(|SeedLines { outcomes, aborts }| {
            // If a seed has no outcome, keep only the lexicographically first of its `no_outcome` lines, so that the
            // result does not depend on the order of the logs.
            let reason = if outcomes.is_empty() { aborts.first() } else { None };
            outcomes.iter().chain(reason).map(String::as_str)
        })
    }
}

/// Returns a combined header for each sweep whose shards are all present.
fn complete_sweep_headers(headers: &[LogHeader]) -> Vec<LogHeader> {
    // In an unbounded sweep, each shard stops at its own last seed, so the per-shard headers must be kept.
    let bounded = headers.iter().filter(|header| !header.is_unbounded);
    let given: BTreeSet<ShardInfo> = bounded.filter_map(|header| header.shard_info).collect();
    let sweeps: BTreeSet<ShardedSweep> = given.iter().map(ShardedSweep::from_shard).collect();

    let is_given_or_empty = |part: ShardInfo| given.contains(&part) || part.seed_range().is_none();
    sweeps
        .into_iter()
        .filter(|sweep| sweep.shards().all(is_given_or_empty))
        .map(|sweep| LogHeader {
            first_seed: sweep.first_seed,
            seeds: sweep.seeds,
            shard_info: None,
            ..headers[0].clone()
        })
        .collect()
}

/// Returns `true` if `wider` makes `header` redundant.
fn covers(wider: &LogHeader, header: &LogHeader) -> bool {
    !wider.is_unbounded
        && !header.is_unbounded
        && wider.shard_info.is_none()
        && wider.first_seed <= header.first_seed
        && header.end_seed() <= wider.end_seed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep_results::log::{AbortedSeed, test_header};
    use crate::test_fixtures::passing_outcome;
    use schism_report::json_lines;
    use schism_run::{ErrorClass, RunOutcome};
    use schism_trace::digest;

    fn shard(shard: SeedShard, total: u64) -> LogHeader {
        let part = ShardInfo {
            shard,
            first_seed: 0,
            seeds: total,
        };
        let seeds = part.seed_range().unwrap();
        LogHeader {
            shard_info: Some(part),
            ..test_header(seeds.start, seeds.end - seeds.start)
        }
    }

    fn log(header: &LogHeader, lines: &[String]) -> String {
        let mut text = json_lines::to_json_line("log", header) + "\n";
        for line in lines {
            text += &format!("{line}\n");
        }
        text
    }

    fn passing_line(seed: u64) -> String {
        json_lines::outcome_to_json_line(&passing_outcome(seed))
    }

    fn aborted_line(reason: &str) -> String {
        let aborted = AbortedSeed {
            seed: 0,
            cause: ErrorClass::TimedOut,
            reason: reason.into(),
        };
        json_lines::to_json_line("no_outcome", aborted)
    }

    fn outcomes(header: &LogHeader) -> String {
        let lines: Vec<String> = (header.first_seed..header.end_seed()).map(passing_line).collect();
        log(header, &lines)
    }

    fn merger(texts: &[&str]) -> LogMerger {
        let mut merger = LogMerger::default();
        for text in texts {
            merger.read(text.as_bytes()).unwrap();
        }
        merger
    }

    fn merged(texts: &[&str]) -> String {
        let merge = merger(texts);
        let headers = merge.headers();
        let headers = headers
            .iter()
            .map(|header| json_lines::to_json_line("log", header) + "\n");
        headers
            .chain(merge.lines().map(|line| line.to_string() + "\n"))
            .collect()
    }

    #[test]
    fn merged_shards_equal_unsharded_log_in_any_order() {
        let seed_count = 7;
        let unsharded = outcomes(&test_header(0, seed_count));
        let shard_log = |index| outcomes(&shard(SeedShard { index, of: 3 }, seed_count));
        let one: &str = &shard_log(1);
        let two: &str = &shard_log(2);
        let three: &str = &shard_log(3);
        for order in [[one, two, three], [three, one, two], [two, three, one]] {
            assert_eq!(merged(&order), unsharded);
        }

        let missing = merger(&[three, one]).missing_shards();
        assert_eq!(missing, [(SeedShard { index: 2, of: 3 }, 2..4)]);

        let partial = merged(&[three, one]);
        assert_eq!(merged(&[two, &partial]), unsharded, "a merged log can be merged again");
        assert_eq!(merged(&[&partial, one]), partial, "duplicates should be ignored");
        assert_eq!(merged(&[&unsharded, two]), unsharded);
        assert_eq!(merger(&[&unsharded, two]).missing_shards(), []);
    }

    #[test]
    fn empty_shards_need_no_log() {
        // Of four shards, only the second and the fourth have a seed.
        let seed_count = 2;
        let second = outcomes(&shard(SeedShard { index: 2, of: 4 }, seed_count));
        let fourth = outcomes(&shard(SeedShard { index: 4, of: 4 }, seed_count));

        assert_eq!(merged(&[&fourth, &second]), outcomes(&test_header(0, seed_count)));
    }

    #[test]
    fn outcome_replaces_abort() {
        let header = test_header(0, 2);

        // Seed 0 is aborted in both logs. The reason that sorts first is kept.
        let first = log(&header, &[aborted_line("b"), passing_line(1)]);
        let second = log(&header, &[aborted_line("a")]);
        let expected = log(&header, &[aborted_line("a"), passing_line(1)]);
        assert_eq!(merged(&[&first, &second]), expected);
        assert_eq!(merged(&[&second, &first]), expected);

        let completed = log(&header, &[passing_line(0)]);
        assert_eq!(merged(&[&completed, &first]), outcomes(&header));
    }

    #[test]
    fn differing_outcomes_are_kept() {
        let header = test_header(0, 2);
        let completed = log(&header, &[passing_line(0)]);
        let differing = RunOutcome {
            digest: digest::compute(&2),
            ..passing_outcome(0)
        };
        let other = log(&header, &[json_lines::outcome_to_json_line(&differing)]);
        assert_eq!(merger(&[&other, &completed]).log.nondeterministic_seeds, [0]);

        let both = merged(&[&other, &completed]);
        assert_eq!(both.lines().count(), 3, "the header and both outcomes");
        assert_eq!(merger(&[&both]).log.nondeterministic_seeds, [0]);
    }
}
