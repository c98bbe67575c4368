//! The log of a sweep: a JSON lines file to which each seed is written as soon as it finishes.
//!
//! The first line has the kind `log` and identifies the sweep and the build. One line per seed follows, in any order.
//! Its kind is `outcome`, or `no_outcome` with a reason. Lines of the kind `inputs` hold the hashes of the files that
//! programs have read. Each line is written with a single call, so killing a sweep
//! can only truncate the last line. [`ParsedLog::read`] reports the truncation and uses the other lines. Several logs
//! of the same sweep are treated as one log, whether they are concatenated or read one by one.

use schism_faults::enumeration::ScheduleBound;
use schism_faults::kinds::FaultKindId;
use schism_run::{ErrorClass, RunOutcome};
use schism_scenario::recorded_inputs::{FileHashes, RecordedInputs};
use schism_scenario::{AvailabilityBound, KnownFailure, SweepTolerance, SystemProfile};
use schism_search::tally::REPLACEMENT_OFFSET;
use schism_sim::sim::SimulatorKind;
use schism_trace::digest::Digest;
use schism_trace::rng::seed_range::{SeedRange, SeedShard};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};
use std::ops::Range;

/// The maximum line length, in bytes. An outcome needs only a few thousand bytes. The limit prevents unbounded memory
/// use when the input is not a log.
pub(crate) const MAX_LINE_BYTES: u64 = 16 << 20;
/// The maximum of a count in the outcome of one seed.
const MAX_COUNT: u64 = u32::MAX as u64;
/// The maximum number of nodes in the measurements of a header.
const MAX_NODES: usize = 15;

/// The first line of a log, which identifies the sweep.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LogHeader {
    /// The scenario's name.
    pub scenario: String,
    /// The scenario argument as given on the command line.
    pub argument: String,
    /// The digest of the entire scenario, including faults, clients and expectations.
    pub scenario_digest: Digest,
    /// The system's name.
    pub system: String,
    /// The simulator that ran the sweep.
    pub sim: SimulatorKind,
    /// The known limitations that the scenario declares for the system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerate: Option<SweepTolerance>,
    /// The failures that the system is known to have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known_failures: Vec<KnownFailure>,
    /// The measurements, if the scenario is adaptive. The log also holds the seeds of those that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<SystemProfile>,
    /// Whether each seed generates its own faults, so that the log may also hold replacements of its seeds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_generated: bool,
    /// The kinds of fault that the user has named in the nemesis.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_kinds: Vec<FaultKindId>,
    /// The bounds on availability that the user has set for the system.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bounds: Vec<AvailabilityBound>,
    /// Whether random sequences were added to the scenario.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub random_sequences: bool,
    /// The bound whose schedules the seeds select.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enumerate: Option<ScheduleBound>,
    /// The first seed.
    pub first_seed: u64,
    /// The number of seeds, starting at `first_seed`.
    pub seeds: u64,
    /// The search checker's step limit.
    pub check_steps: u64,
    /// The version and hash of the executable.
    pub build: String,
    /// The shard that this log covers, if the sweep is sharded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard_info: Option<ShardInfo>,
    /// Whether the sweep is unbounded. If so, `seeds` is only an upper limit, and seeds after the last logged one do
    /// not count as missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unbounded: bool,
}

/// One shard of a sweep, with the seed range of the entire sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ShardInfo {
    /// The shard's index and the number of shards.
    pub shard: SeedShard,
    /// The first seed of the whole sweep.
    pub first_seed: u64,
    /// The number of seeds in the entire sweep.
    pub seeds: u64,
}

impl ShardInfo {
    /// Returns the seeds of this shard, or `None` if it is empty because there are more shards than seeds.
    pub(super) fn seed_range(&self) -> Option<Range<u64>> {
        let all = SeedRange::new(self.first_seed, self.first_seed.saturating_add(self.seeds))?;
        self.shard.select_seeds(all).map(|seeds| seeds.iter())
    }
}

impl LogHeader {
    /// Returns `true` if both headers describe the same sweep, ignoring the seeds and the scenario's path.
    pub(crate) fn is_same_sweep(&self, other: &LogHeader) -> bool {
        let normalized = |header: &LogHeader| LogHeader {
            first_seed: 0,
            seeds: 0,
            argument: String::new(),
            shard_info: None,
            is_unbounded: false,
            ..header.clone()
        };
        normalized(self) == normalized(other)
    }

    /// Returns the exclusive end of the seed range.
    pub(super) fn end_seed(&self) -> u64 {
        self.first_seed.saturating_add(self.seeds)
    }

    /// Returns `true` if `seed` is in the seed range.
    pub(crate) fn contains(&self, seed: u64) -> bool {
        (self.first_seed..self.end_seed()).contains(&seed)
    }
}

/// A seed that was aborted without an outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AbortedSeed {
    /// The seed.
    pub seed: u64,
    /// The kind of abort.
    pub cause: ErrorClass,
    /// A description of the abort.
    pub reason: String,
}

/// A line of a log.
#[derive(Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum LogLine {
    Log(Box<LogHeader>),
    Outcome(Box<RunOutcome>),
    NoOutcome(AbortedSeed),
    Inputs {
        #[serde(default)]
        programs: FileHashes,
        #[serde(default)]
        files: FileHashes,
        #[serde(default)]
        machine: BTreeMap<String, String>,
    },
}

/// The logged result of one seed.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum SeedEntry {
    /// The seed ran to completion.
    Outcome(Box<RunOutcome>),
    /// The seed was aborted.
    NoOutcome(AbortedSeed),
}

impl SeedEntry {
    /// Returns the outcome, if the seed ran to completion.
    pub(crate) fn outcome(&self) -> Option<&RunOutcome> {
        match self {
            SeedEntry::Outcome(outcome) => Some(outcome),
            SeedEntry::NoOutcome(_) => None,
        }
    }
}

/// A parsed log, with its entries sorted by seed.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct ParsedLog {
    /// The headers. There is more than one if several logs were read.
    pub headers: Vec<LogHeader>,
    /// The entries, by seed.
    pub entries: BTreeMap<u64, SeedEntry>,
    /// The files that the programs have read.
    pub inputs: RecordedInputs,
    /// The seeds that were logged with two different digests, which indicates nondeterminism.
    pub nondeterministic_seeds: Vec<u64>,
    /// The number of unparsable lines, not counting a truncated last line. A full disk or a second writer can produce
    /// such lines.
    pub unparsable_lines: u64,
    /// Whether the last line is truncated, as when the sweep was killed while writing.
    pub is_truncated: bool,
}

/// An error from reading a sweep log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LogError {
    /// The file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file does not start with a header.
    #[error("not a sweep log: expected a first line of kind `log`, as written by `schism sweep --out FILE`")]
    NoHeader,
    /// A line holds a number that no sweep writes.
    #[error("line {line}: a count or shard is out of range; remove the line or run the sweep again")]
    OutOfRange {
        /// The line number, starting at 1.
        line: u64,
    },
    /// A line has a field that no sweep of this release writes.
    #[error("line {line}: unknown field {field:?}; remove it, or use the release that wrote the log")]
    UnknownField {
        /// The line number, starting at 1.
        line: u64,
        /// The name of the field.
        field: String,
    },
    /// A line is longer than any that a sweep writes.
    #[error("line {line} exceeds the maximum length of {} MiB", MAX_LINE_BYTES >> 20)]
    LongLine {
        /// The line number, starting at 1.
        line: u64,
    },
    /// The logs belong to different sweeps.
    #[error("line {line} belongs to another sweep: the scenario, system, budget or build differs")]
    DifferentSweep {
        /// The line number, starting at 1.
        line: u64,
    },
    /// A seed is outside the range of every header, so the missing seeds cannot be determined.
    #[error("line {line}: seed {seed} belongs to a log whose header line (of kind `log`) is missing")]
    SeedWithoutHeader {
        /// The line number, starting at 1.
        line: u64,
        /// The seed on that line.
        seed: u64,
    },
}

impl LogLine {
    /// Returns a field that `text` has at any depth, and that was lost when it was parsed as this line. The types of an
    /// outcome cannot deny such fields themselves, because the line would then only count as damaged.
    fn find_unknown_field(&self, text: &[u8]) -> Option<String> {
        let mut written: Value = serde_json::from_slice(text).ok()?;
        written.as_object_mut()?.remove("schema");
        find_lost_field(&written, &serde_json::to_value(self).ok()?).cloned()
    }

    /// Returns `true` if the numbers are small enough to be summed over all lines, and any shard is valid.
    fn is_in_range(&self) -> bool {
        match self {
            LogLine::Log(header) => {
                let is_shard_valid = header.shard_info.is_none_or(|info| info.shard.is_valid());
                is_shard_valid && header.profile.as_ref().is_none_or(is_profile_in_range)
            }
            LogLine::Outcome(outcome) => is_outcome_in_range(outcome),
            LogLine::NoOutcome(_) | LogLine::Inputs { .. } => true,
        }
    }
}

fn find_lost_field<'a>(written: &'a Value, parsed: &Value) -> Option<&'a String> {
    match written {
        Value::Object(fields) => fields.iter().find_map(|(name, value)| match parsed.get(name) {
            Some(kept) => find_lost_field(value, kept),
            None => Some(name),
        }),
        Value::Array(items) => {
            let mut pairs = items.iter().zip(parsed.as_array()?);
            pairs.find_map(|(item, kept)| find_lost_field(item, kept))
        }
        _ => None,
    }
}

fn is_profile_in_range(profile: &SystemProfile) -> bool {
    (1..=MAX_NODES).contains(&profile.assumptions.nodes.len()) && profile.failed_measurements.is_sorted_by(|a, b| a < b)
}

/// Returns `true` if none of the numbers that a sweep adds up exceeds [`MAX_COUNT`].
fn is_outcome_in_range(outcome: &RunOutcome) -> bool {
    let totals = [
        outcome.acked,
        outcome.failed,
        outcome.unknown,
        outcome.lost_acked_writes,
        outcome.conflicting_acks,
        outcome.leader_changes,
        outcome.simulated_s as u64,
    ];

    // As JSON, the counters can be listed without naming each field.
    let json = serde_json::json!(outcome.counters);
    let fields = json.as_object().into_iter().flat_map(|object| object.values());
    let event_counters = fields.filter_map(|value| value.as_u64());

    event_counters.chain(totals).all(|count| count <= MAX_COUNT)
}

impl ParsedLog {
    /// Adds the entries of a file.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or is not a log of the same sweep.
    pub(crate) fn read(&mut self, file: impl BufRead) -> Result<(), LogError> {
        self.read_lines(file, |_, _, _| {})
    }

    /// Like [`read`](ParsedLog::read), but also calls `on_entry` for each entry. The arguments are the entry's seed,
    /// the entry, and the raw line.
    pub(super) fn read_lines(
        &mut self,
        mut file: impl BufRead,
        mut on_entry: impl FnMut(u64, &SeedEntry, &str),
    ) -> Result<(), LogError> {
        // The index that this file's first header will have. The headers before it are those of other files.
        let first_header = self.headers.len();
        let mut bytes = Vec::new();
        for line in 1.. {
            bytes.clear();
            let length = file.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes)? as u64;
            match length {
                0 | MAX_LINE_BYTES if line == 1 => return Err(LogError::NoHeader),
                MAX_LINE_BYTES => return Err(LogError::LongLine { line }),
                0 => break,
                _ => {}
            }

            let Some((seed, entry)) = self.process_line(&bytes, line)? else {
                continue;
            };

            let header = &self.headers[first_header];
            if let Some(outcome) = entry.outcome()
                && (outcome.scenario != header.scenario || outcome.system != header.system)
            {
                return Err(LogError::DifferentSweep { line });
            }
            self.ensure_covered(first_header, seed, line)?;

            on_entry(seed, &entry, line_as_str(&bytes));
            self.add(seed, entry);
        }
        Ok(())
    }

    /// Parses the line with the number `line`. Returns its seed and entry, if it has one. A header, a list of inputs or
    /// an unparsable line is recorded in `self` instead.
    fn process_line(&mut self, bytes: &[u8], line: u64) -> Result<Option<(u64, SeedEntry)>, LogError> {
        let parsed = serde_json::from_slice::<LogLine>(bytes);
        if parsed.as_ref().is_ok_and(|content| !content.is_in_range()) {
            return Err(LogError::OutOfRange { line });
        }
        if let Ok(content) = &parsed
            && let Some(field) = content.find_unknown_field(bytes)
        {
            return Err(LogError::UnknownField { line, field });
        }
        let is_header = matches!(parsed, Ok(LogLine::Log(_)));
        if line == 1 && !is_header {
            return Err(LogError::NoHeader);
        }

        match parsed {
            Ok(LogLine::Outcome(outcome)) => return Ok(Some((outcome.seed, SeedEntry::Outcome(outcome)))),
            Ok(LogLine::NoOutcome(aborted)) => return Ok(Some((aborted.seed, SeedEntry::NoOutcome(aborted)))),
            Ok(LogLine::Log(header)) => self.add_header(*header, line)?,
            Ok(LogLine::Inputs { programs, files, .. }) => self.add_inputs(programs, files, line)?,
            Err(_) => self.count_unparsable(bytes),
        }
        Ok(None)
    }

    fn add_header(&mut self, header: LogHeader, line: u64) -> Result<(), LogError> {
        if self.headers.first().is_some_and(|first| !first.is_same_sweep(&header)) {
            return Err(LogError::DifferentSweep { line });
        }

        self.headers.push(header);
        Ok(())
    }

    fn add_inputs(&mut self, programs: FileHashes, files: FileHashes, line: u64) -> Result<(), LogError> {
        let differs = |(path, hash)| self.inputs.programs.get(path).is_some_and(|known| known != hash);
        if programs.iter().any(differs) {
            return Err(LogError::DifferentSweep { line });
        }

        self.inputs.merge(RecordedInputs {
            programs,
            files,
            ..RecordedInputs::default()
        });
        Ok(())
    }

    /// Records a line that cannot be parsed, unless it is empty.
    fn count_unparsable(&mut self, line: &[u8]) {
        if !line.ends_with(b"\n") {
            self.is_truncated = true;
        } else if line != b"\n" {
            self.unparsable_lines += 1;
        }
    }

    /// Returns an error if none of this file's headers covers `seed` or the seed that it replaces. `first_header` is
    /// the index of the file's first header.
    fn ensure_covered(&self, first_header: usize, seed: u64, line: u64) -> Result<(), LogError> {
        let replaced = seed.wrapping_sub(REPLACEMENT_OFFSET);
        let is_covered = self.headers[first_header..].iter().any(|header| {
            let is_measurement = header
                .profile
                .as_ref()
                .is_some_and(|profile| profile.failed_measurements.contains(&seed));
            header.contains(seed) || header.contains(replaced) || is_measurement
        });
        if is_covered {
            Ok(())
        } else {
            Err(LogError::SeedWithoutHeader { line, seed })
        }
    }

    fn add(&mut self, seed: u64, entry: SeedEntry) {
        match (self.entries.get(&seed), &entry) {
            (Some(SeedEntry::Outcome(existing)), SeedEntry::Outcome(new)) => {
                if existing.digest != new.digest {
                    self.nondeterministic_seeds.push(seed);
                }
            }
            // An outcome is never replaced by a timeout or crash of the same seed.
            (Some(SeedEntry::Outcome(_)), SeedEntry::NoOutcome(_)) => {}
            _ => {
                self.entries.insert(seed, entry);
            }
        }
    }

    /// Returns the seeds that should have an entry. In an unbounded sweep, they end with the last one that has.
    fn expected_seeds(&self, header: &LogHeader) -> Range<u64> {
        let seeds = header.first_seed..header.end_seed();
        if !header.is_unbounded {
            return seeds;
        }

        let last_entry = self.entries.range(seeds).next_back();
        let end = last_entry.map_or(header.first_seed, |(seed, _)| seed + 1);
        header.first_seed..end
    }

    /// Returns the sorted ranges of seeds that the headers cover but that have no entry.
    pub(crate) fn gaps(&self) -> Vec<Range<u64>> {
        let mut expected: Vec<Range<u64>> = self.headers.iter().map(|header| self.expected_seeds(header)).collect();
        expected.sort_unstable_by_key(|seeds| (seeds.start, seeds.end));

        let mut gaps = Vec::new();
        let mut examined_until = 0;
        for seeds in expected {
            // The ranges may overlap.
            let unexamined = seeds.start.max(examined_until)..seeds.end;
            if !unexamined.is_empty() {
                gaps.extend(self.gaps_within(unexamined));
                examined_until = seeds.end;
            }
        }
        gaps
    }

    /// Returns the sorted parts of `seeds` that have no entry.
    fn gaps_within(&self, seeds: Range<u64>) -> Vec<Range<u64>> {
        let mut gaps = Vec::new();
        let mut gap_start = seeds.start;
        for (&logged_seed, _) in self.entries.range(seeds.clone()) {
            if gap_start < logged_seed {
                gaps.push(gap_start..logged_seed);
            }
            gap_start = logged_seed + 1;
        }

        if gap_start < seeds.end {
            gaps.push(gap_start..seeds.end);
        }
        gaps
    }

    /// Returns the number of seeds that the headers cover but that have no entry.
    pub(crate) fn missing_seed_count(&self) -> u64 {
        self.gaps().into_iter().map(|gap| gap.end - gap.start).sum()
    }
}

/// Returns a line of valid JSON as a string, without its line break.
fn line_as_str(line: &[u8]) -> &str {
    std::str::from_utf8(line).unwrap_or_default().trim_end_matches('\n')
}

/// Returns a header for tests.
#[cfg(test)]
pub(crate) fn test_header(first_seed: u64, seeds: u64) -> LogHeader {
    LogHeader {
        scenario: "split-brain".into(),
        argument: "split-brain".into(),
        scenario_digest: schism_trace::digest::compute(&1),
        system: "raft".into(),
        sim: SimulatorKind::Turmoil,
        tolerate: None,
        known_failures: Vec::new(),
        profile: None,
        is_generated: false,
        named_kinds: Vec::new(),
        bounds: Vec::new(),
        random_sequences: false,
        enumerate: None,
        first_seed,
        seeds,
        check_steps: 9,
        build: "build 1".into(),
        shard_info: None,
        is_unbounded: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_fixtures::passing_outcome;
    use schism_report::json_lines;
    use schism_trace::digest;

    fn header_for(seeds: Range<u64>) -> LogHeader {
        test_header(seeds.start, seeds.end - seeds.start)
    }

    fn log(header: &LogHeader, seeds: &[u64]) -> String {
        let lines = seeds
            .iter()
            .map(|seed| json_lines::outcome_to_json_line(&passing_outcome(*seed)) + "\n");
        json_lines::to_json_line("log", header) + "\n" + &lines.collect::<String>()
    }

    fn read(texts: &[&str]) -> Result<ParsedLog, LogError> {
        let mut log = ParsedLog::default();
        for text in texts {
            log.read(text.as_bytes())?;
        }
        Ok(log)
    }

    #[test]
    fn entries_are_sorted_and_truncation_loses_only_last_line() {
        let finished_seeds = [2, 0, 3];
        let text = log(&header_for(0..4), &finished_seeds);

        let complete = read(&[&text]).unwrap();
        assert_eq!(complete.entries.keys().copied().collect::<Vec<_>>(), [0, 2, 3]);
        assert_eq!(complete.entries[&2], SeedEntry::Outcome(Box::new(passing_outcome(2))));
        assert_eq!(complete.missing_seed_count(), 1);
        assert!(!complete.is_truncated);
        assert_eq!(complete.unparsable_lines, 0);

        // Truncate at various offsets in the last line.
        let last_line_start = text.trim_end().rfind('\n').unwrap() + 1;
        for end in [last_line_start + 1, last_line_start + 100, text.len() - 2] {
            let truncated = read(&[&text[..end]]).unwrap();
            assert_eq!(truncated.entries.len(), 2);
            assert_eq!(truncated.missing_seed_count(), 2);
            assert!(truncated.is_truncated);
        }

        // A line that lacks only its line break is complete.
        let unterminated = read(&[text.trim_end()]).unwrap();
        assert_eq!(unterminated.entries.len(), 3);
        assert!(!unterminated.is_truncated);
    }

    #[test]
    fn unparsable_line_is_counted() {
        let text = log(&test_header(0, 2), &[0])
            + "{\"schema\":1,\"kind\":\"outc\n\n"
            + &json_lines::outcome_to_json_line(&passing_outcome(1))
            + "\n";

        let read = read(&[&text]).unwrap();

        assert_eq!(read.entries.len(), 2);
        assert_eq!(read.unparsable_lines, 1);
        assert_eq!(read.missing_seed_count(), 0);
    }

    #[test]
    fn unknown_field_in_any_object_is_an_error_with_its_line() {
        let text = log(&test_header(0, 1), &[0]);
        read(&[&text]).unwrap();

        for (known, expected) in [
            ("\"build\":", 1),
            ("\"acked\":", 2),
            ("\"crashes\":", 2),
            ("\"unit\":", 2),
        ] {
            let result = read(&[&text.replacen(known, &format!("\"typo\":1,{known}"), 1)]);
            assert!(
                matches!(&result, Err(LogError::UnknownField { line, field }) if *line == expected && field == "typo"),
                "{known} {result:?}"
            );
        }
    }

    #[test]
    fn logs_of_same_sweep_combine() {
        // Neither log has seed 3.
        let first = log(&header_for(0..3), &[0, 1]);
        let second = log(&header_for(2..5), &[4, 2]);

        let both = read(&[&first, &second]).unwrap();
        assert_eq!(both.entries.len(), 4);
        assert_eq!(both.missing_seed_count(), 1);

        let concatenated = first + &second;
        assert_eq!(read(&[&concatenated]).unwrap(), both);
    }

    #[test]
    fn log_of_another_build_is_rejected() {
        let three_lines = log(&header_for(0..3), &[0, 1]);
        let other_build = LogHeader {
            build: "build 2".into(),
            ..header_for(5..6)
        };

        let concatenated = three_lines + &log(&other_build, &[5]);
        assert!(matches!(
            read(&[&concatenated]),
            Err(LogError::DifferentSweep { line: 4 })
        ));
    }

    #[test]
    fn log_without_header_is_rejected() {
        assert!(matches!(
            read(&[&json_lines::outcome_to_json_line(&passing_outcome(1))]),
            Err(LogError::NoHeader)
        ));
        assert!(matches!(read(&[""]), Err(LogError::NoHeader)));
    }

    #[test]
    fn overlong_line_is_rejected() {
        let three_lines = log(&header_for(0..3), &[0, 1]);
        let endless = three_lines + &" ".repeat(MAX_LINE_BYTES as usize);
        assert!(matches!(read(&[&endless]), Err(LogError::LongLine { line: 4 })));
    }

    #[test]
    fn gaps_list_missing_seeds_and_ignore_tail_of_unbounded_sweep() {
        let gaps = |headers: &[LogHeader], seeds: &[u64]| {
            let mut parsed = ParsedLog::default();
            for header in headers {
                parsed.read(log(header, &[]).as_bytes()).unwrap();
            }
            parsed.read(log(&headers[0], seeds).as_bytes()).unwrap();
            parsed.gaps()
        };

        assert_eq!(gaps(&[test_header(0, 9)], &[0, 1, 4, 8]), [2..4, 5..8]);
        assert_eq!(gaps(&[test_header(5, 3), test_header(0, 6)], &[6]), [0..6, 7..8]);

        let unbounded = LogHeader {
            is_unbounded: true,
            ..test_header(3, u64::MAX)
        };
        assert_eq!(gaps(std::slice::from_ref(&unbounded), &[3, 4, 7]), vec![5..7; 1]);
        assert_eq!(gaps(&[unbounded], &[]), []);
    }

    #[test]
    fn differing_outcomes_of_one_seed_are_nondeterministic() {
        // Seed 0 is logged twice with the same outcome.
        let mut text = log(&header_for(0..2), &[0, 1, 0]);
        assert_eq!(read(&[&text]).unwrap().nondeterministic_seeds, Vec::<u64>::new());

        // Seed 1 is logged again with another digest.
        let differing = RunOutcome {
            digest: digest::compute(&2),
            ..passing_outcome(1)
        };
        text += &(json_lines::outcome_to_json_line(&differing) + "\n");
        assert_eq!(read(&[&text]).unwrap().nondeterministic_seeds, [1]);

        // A later timeout of seed 0 does not replace its outcome.
        let aborted = AbortedSeed {
            seed: 0,
            cause: ErrorClass::TimedOut,
            reason: "hung".into(),
        };
        text += &(json_lines::to_json_line("no_outcome", aborted) + "\n");
        assert_eq!(
            read(&[&text]).unwrap().entries[&0],
            SeedEntry::Outcome(Box::new(passing_outcome(0)))
        );
    }
}
