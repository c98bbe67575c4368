//! Merges the logs of one sweep from several machines or attempts.
//!
//! The result depends only on the set of lines, not on the order of the files or on duplicates. A merged log can
//! therefore be merged again, even with logs that it already contains.

use super::log::{LogError, LogHeader, ParsedLog, ShardInfo};
use schism_core::rng::seed_range::SeedShard;
use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;
use std::ops::Range;

/// An accumulator that combines the logs of one sweep.
#[derive(Default)]
pub(crate) struct LogMerger {
    /// The combined log.
    pub log: ParsedLog,
    /// The raw log lines of each seed, in two sets: the lines that have an outcome and the lines that do not.
    lines: BTreeMap<u64, [BTreeSet<String>; 2]>,
}

impl LogMerger {
    /// Adds a log.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is not a log of the same sweep.
    pub(crate) fn read(&mut self, file: impl BufRead) -> Result<(), LogError> {
        let lines = &mut self.lines;
        self.log.read_lines(file, |seed, is_outcome, line| {
            lines.entry(seed).or_default()[usize::from(!is_outcome)].insert(line.into());
        })
    }

    /// Returns the headers of the merged log, without redundant ones. The shards of a complete, bounded sweep are
    /// combined into one header.
    pub(crate) fn headers(&self) -> Vec<LogHeader> {
        let argument = self.log.headers.iter().map(|header| &header.argument).min();
        let mut headers = self.log.headers.clone();
        for header in &mut headers {
            header
                .argument
                .clone_from(argument.expect("there should be at least one header"));
        }
        headers.extend(complete_sweep_headers(&headers));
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
        let given: BTreeSet<ShardInfo> = headers.iter().filter_map(|header| header.shard_info).collect();
        let sweeps: BTreeSet<(u64, u64, u64)> = given
            .iter()
            .map(|part| (part.shard.of, part.first_seed, part.seeds))
            .collect();
        let shards = sweeps.into_iter().flat_map(|(of, first_seed, seeds)| {
            (1..=of).map(move |index| ShardInfo {
                shard: SeedShard { index, of },
                first_seed,
                seeds,
            })
        });
        let is_merged = |seed| {
            headers
                .iter()
                .any(|header| header.shard_info.is_none() && header.contains(seed))
        };
        let missing = shards
            .filter(|part| !given.contains(part))
            .filter_map(|part| Some((part.shard, part.seed_range()?)));
        missing.filter(|(_, seeds)| !is_merged(seeds.start)).collect()
    }

    /// Returns the lines of all seeds in seed order, without line breaks. If a seed has an outcome, its `no_outcome`
    /// lines are omitted. If a seed has two different outcomes, both are returned, because they show nondeterminism.
    pub(crate) fn lines(&self) -> impl Iterator<Item = &str> {
        self.lines.values().flat_map(|[outcomes, aborted]| {
            // If a seed has no outcome, keep only the lexicographically first of its `no_outcome` lines, so that the
            // result does not depend on the order of the logs.
            let reason = aborted.iter().take(usize::from(outcomes.is_empty()));
            outcomes.iter().chain(reason).map(String::as_str)
        })
    }
}

/// Returns a combined header for each sweep whose shards are all present.
fn complete_sweep_headers(headers: &[LogHeader]) -> Vec<LogHeader> {
    let mut shards: BTreeMap<(u64, u64, u64, bool), BTreeSet<u64>> = BTreeMap::new();
    for header in headers {
        let Some(ShardInfo {
            shard,
            first_seed,
            seeds,
        }) = header.shard_info
        else {
            continue;
        };
        shards
            .entry((shard.of, first_seed, seeds, header.is_unbounded))
            .or_default()
            .insert(shard.index);
    }
    let complete = shards.into_iter().filter(|((of, first_seed, seeds, is_open), given)| {
        let is_present = |index: u64| {
            let part = ShardInfo {
                shard: SeedShard { index, of: *of },
                first_seed: *first_seed,
                seeds: *seeds,
            };
            given.contains(&index) || part.seed_range().is_none()
        };
        // In an unbounded sweep, each shard stops at its own last seed, so the per-shard headers must be kept.
        !is_open && (1..=*of).all(is_present)
    });
    let header = |((_, first_seed, seeds, _), _)| LogHeader {
        first_seed,
        seeds,
        shard_info: None,
        ..headers[0].clone()
    };
    complete.map(header).collect()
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
    use schism_core::report::json_lines;
    use schism_core::run::{ErrorClass, RunOutcome};
    use schism_core::trace::digest;

    fn shard(index: u64, of: u64, total: u64) -> LogHeader {
        let part = ShardInfo {
            shard: SeedShard { index, of },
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
        lines
            .iter()
            .fold(json_lines::to_json_line("log", header) + "\n", |text, line| {
                text + line + "\n"
            })
    }

    fn outcomes(header: &LogHeader) -> String {
        let seeds = header.first_seed..header.end_seed();
        log(
            header,
            &seeds
                .map(|seed| json_lines::outcome_to_json_line(&passing_outcome(seed)))
                .collect::<Vec<_>>(),
        )
    }

    fn merged(texts: &[&str]) -> (LogMerger, String) {
        let mut merge = LogMerger::default();
        texts.iter().for_each(|text| merge.read(text.as_bytes()).unwrap());
        let headers = merge.headers();
        let headers = headers
            .iter()
            .map(|header| json_lines::to_json_line("log", header) + "\n");
        let text = headers
            .chain(merge.lines().map(|line| line.to_string() + "\n"))
            .collect();
        (merge, text)
    }

    #[test]
    fn merged_shards_equal_unsharded_log_in_any_order() {
        let unsharded = outcomes(&test_header(0, 7));
        let shards: Vec<String> = (1..=3).map(|index| outcomes(&shard(index, 3, 7))).collect();
        let [one, two, three] = [0, 1, 2].map(|index: usize| shards[index].as_str());
        for order in [[one, two, three], [three, one, two], [two, three, one]] {
            assert_eq!(merged(&order).1, unsharded);
        }
        let (partial, text) = merged(&[three, one]);
        assert_eq!(partial.missing_shards(), [(SeedShard { index: 2, of: 3 }, 2..4)]);
        assert_eq!(merged(&[two, &text]).1, unsharded, "a merged log can be merged again");
        assert_eq!(merged(&[&text, one]).1, text, "duplicates should be ignored");
        assert_eq!(merged(&[&unsharded, two]).1, unsharded);
        assert_eq!(merged(&[&unsharded, two]).0.missing_shards(), []);
        // With more shards than seeds, the empty shards have no log.
        let pair: Vec<String> = [2, 4].map(|index| outcomes(&shard(index, 4, 2))).into();
        assert_eq!(merged(&[&pair[1], &pair[0]]).1, outcomes(&test_header(0, 2)));
    }

    #[test]
    fn outcome_replaces_abort_and_differing_outcomes_are_kept() {
        let header = test_header(0, 2);
        let aborted = |reason: &str| {
            json_lines::to_json_line(
                "no_outcome",
                AbortedSeed {
                    seed: 0,
                    cause: ErrorClass::TimedOut,
                    reason: reason.into(),
                },
            )
        };
        let first = log(
            &header,
            &[aborted("b"), json_lines::outcome_to_json_line(&passing_outcome(1))],
        );
        let second = log(&header, &[aborted("a")]);
        assert_eq!(
            merged(&[&first, &second]).1,
            log(
                &header,
                &[aborted("a"), json_lines::outcome_to_json_line(&passing_outcome(1))]
            )
        );
        assert_eq!(merged(&[&second, &first]).1, merged(&[&first, &second]).1);
        let completed = log(&header, &[json_lines::outcome_to_json_line(&passing_outcome(0))]);
        assert_eq!(merged(&[&completed, &first]).1, outcomes(&header));
        let other = log(
            &header,
            &[json_lines::outcome_to_json_line(&RunOutcome {
                digest: digest::compute(&2),
                ..passing_outcome(0)
            })],
        );
        let (merge, text) = merged(&[&other, &completed]);
        assert_eq!(
            (merge.log.nondeterministic_seeds.as_slice(), text.lines().count()),
            ([0].as_slice(), 3)
        );
        assert_eq!(merged(&[&text]).0.log.nondeterministic_seeds, [0]);
    }
}
