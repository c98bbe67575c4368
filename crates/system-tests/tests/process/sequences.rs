//! Generated sequences of system calls have the same results on Linux and in the simulator.
//!
//! The program in `sequences/` draws each call from its seed and from the earlier results, so two executions make the
//! same calls up to their first difference. The rest of that sequence is not compared.

use crate::simulation::{Run, stdout};
use rayon::prelude::*;
use regex_lite::Regex;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::process::Command;

const PROGRAM: [&str; 3] = [
    "python3",
    "-BIS",
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/sequences"),
];
/// The number of sequences in one execution of the program.
const BATCH_SIZE: u64 = 50;

/// The lines that one sequence has printed.
type Transcript = Vec<String>;

/// A kind of difference that the documentation lists. The other fields are regular expressions.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KnownDifference {
    pub description: String,
    /// An earlier line that the sequence must have, if the effect of a call differs and not its result.
    after: Option<String>,
    call: String,
    linux: String,
    simulator: String,
}

impl KnownDifference {
    pub(crate) fn all() -> Vec<KnownDifference> {
        let file = include_str!("sequences/known-differences.toml");
        let mut tables: BTreeMap<String, Vec<KnownDifference>> = toml::from_str(file).unwrap();
        tables.remove("difference").unwrap_or_default()
    }

    fn covers(&self, difference: &Difference) -> bool {
        let matches = |pattern: &str, text: &str| Regex::new(&format!("^(?:{pattern})$")).unwrap().is_match(text);
        let has_earlier_line = |pattern: &String| difference.earlier_lines.iter().any(|line| matches(pattern, line));
        matches(&self.call, &difference.call)
            && matches(&self.linux, &difference.linux)
            && matches(&self.simulator, &difference.simulator)
            && self.after.as_ref().is_none_or(has_earlier_line)
    }
}

/// The first call of a sequence whose results differ.
struct Difference {
    seed: u64,
    earlier_lines: Vec<String>,
    call: String,
    linux: String,
    simulator: String,
}

impl Difference {
    fn find(seed: u64, linux: &Transcript, simulator: &Transcript) -> Option<Difference> {
        // Both end with the exit status, so neither can be a proper prefix of the other.
        let index = linux.iter().zip(simulator).position(|(left, right)| left != right)?;
        let (call, linux_result) = linux[index].split_once(" = ").unwrap_or(("", &linux[index]));
        let simulator_result = simulator[index].strip_prefix(&format!("{call} = "));

        Some(Difference {
            seed,
            earlier_lines: linux[..index].to_vec(),
            call: call.to_owned(),
            linux: linux_result.to_owned(),
            simulator: simulator_result.unwrap_or(&simulator[index]).to_owned(),
        })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(formatter, "seed {}: {}", self.seed, self.call)?;
        writeln!(formatter, "  Linux:     {}", self.linux)?;
        writeln!(formatter, "  simulator: {}", self.simulator)?;
        for line in &self.earlier_lines {
            writeln!(formatter, "    {line}")?;
        }
        Ok(())
    }
}

fn arguments(kernel: &str, seeds: &Range<u64>) -> Vec<String> {
    let count = seeds.end - seeds.start;
    let mut arguments = PROGRAM.map(String::from).to_vec();
    arguments.extend([kernel.to_owned(), seeds.start.to_string(), count.to_string()]);
    arguments
}

fn split_transcripts(output: &str, seeds: &Range<u64>) -> Vec<Transcript> {
    let mut transcripts: Vec<Transcript> = Vec::new();
    for line in output.lines() {
        match transcripts.last_mut() {
            Some(transcript) if !line.starts_with("seed ") => transcript.push(line.to_owned()),
            _ => transcripts.push(Vec::new()),
        }
    }
    assert_eq!(transcripts.len(), seeds.clone().count(), "{output}");
    transcripts
}

fn run_on_linux(seeds: &Range<u64>) -> Vec<Transcript> {
    let dir = tempfile::tempdir().unwrap();
    let mut command = Command::new("unshare");
    command.args([
        "--map-root-user",
        "--net",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
    ]);
    command.args(arguments("linux", seeds)).current_dir(&dir);

    let transcripts = split_transcripts(&stdout(&mut command), seeds);
    for (seed, transcript) in seeds.clone().zip(&transcripts) {
        assert_eq!(transcript.last().unwrap(), "exit() = 0", "seed {seed} fails on Linux");
    }
    transcripts
}

/// Simulates sequences. If the run ends with an error, that is the transcript of each sequence that causes it.
fn simulate(seeds: &Range<u64>) -> Vec<Transcript> {
    let run = Run::varied_by_seed(&arguments("simulator", seeds), seeds.start / BATCH_SIZE);
    let error = match run.try_output() {
        Ok(output) => return split_transcripts(&output, seeds),
        Err(error) => error,
    };

    if seeds.end - seeds.start == 1 {
        return vec![vec![error.to_string()]];
    }
    let middle = seeds.start.midpoint(seeds.end);
    [simulate(&(seeds.start..middle)), simulate(&(middle..seeds.end))].concat()
}

fn compare_batch(seeds: &Range<u64>) -> Vec<Difference> {
    let pairs = run_on_linux(seeds).into_iter().zip(simulate(seeds));
    seeds
        .clone()
        .zip(pairs)
        .filter_map(|(seed, (linux, simulator))| Difference::find(seed, &linux, &simulator))
        .collect()
}

/// Asserts that the sequences differ only in known ways. Returns the known differences that none of them has shown.
fn assert_only_known_differences(seeds: Range<u64>) -> Vec<KnownDifference> {
    let starts: Vec<u64> = seeds.clone().step_by(BATCH_SIZE as usize).collect();
    let differences: Vec<Difference> = starts
        .par_iter()
        .with_max_len(1)
        .flat_map(|start| compare_batch(&(*start..seeds.end.min(start + BATCH_SIZE))))
        .collect();

    let mut known = KnownDifference::all();
    let mut unknown_count = 0;
    for difference in &differences {
        if !known.iter().any(|kind| kind.covers(difference)) {
            println!("{difference}");
            unknown_count += 1;
        }
    }
    println!("{} of the sequences {seeds:?} differ", differences.len());
    assert_eq!(unknown_count, 0, "fix these, or add them to known-differences.toml");

    known.retain(|kind| !differences.iter().any(|difference| kind.covers(difference)));
    known
}

/// `SCHISM_SEQUENCES=FIRST..END` selects other seeds.
#[test]
fn sequences_differ_from_linux_only_as_documented() {
    let selection = std::env::var("SCHISM_SEQUENCES").unwrap_or("0..600".into());
    let (first, end) = selection.split_once("..").expect("a range should be FIRST..END");
    assert_only_known_differences(first.parse().unwrap()..end.parse().unwrap());
}

#[test]
#[ignore = "takes minutes; `.ci/full conformance` runs it"]
fn many_sequences_show_exactly_the_documented_differences() {
    let unseen = assert_only_known_differences(0..10_000);
    let descriptions: Vec<_> = unseen.iter().map(|kind| &kind.description).collect();
    assert!(descriptions.is_empty(), "these no longer occur: {descriptions:#?}");
}
