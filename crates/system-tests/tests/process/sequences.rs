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
use std::sync::LazyLock;

const PROGRAM: [&str; 3] = [
    "python3",
    "-BIS",
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/sequences"),
];
/// The number of sequences in one execution of the program.
const BATCH_SIZE: u64 = 50;

/// The lines that one sequence has printed.
type Transcript = Vec<String>;

pub(crate) static KNOWN_DIFFERENCES: LazyLock<Vec<KnownDifference>> = LazyLock::new(|| {
    let file = include_str!("sequences/known-differences.toml");
    let mut tables: BTreeMap<String, Vec<KnownDifference>> = toml::from_str(file).unwrap();
    tables.remove("difference").unwrap()
});

/// A regular expression for a whole text.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Pattern(Regex);

impl TryFrom<String> for Pattern {
    type Error = regex_lite::Error;

    fn try_from(pattern: String) -> Result<Pattern, Self::Error> {
        Regex::new(&format!("^(?:{pattern})$")).map(Pattern)
    }
}

/// A kind of difference that the documentation lists. A missing pattern matches everything.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct KnownDifference {
    pub description: String,
    /// An earlier line of the sequence, if the effect of a call differs and not its result.
    after: Option<Pattern>,
    call: Pattern,
    linux: Option<Pattern>,
    simulator: Option<Pattern>,
}

impl KnownDifference {
    fn covers(&self, difference: &Difference) -> bool {
        let matches = |pattern: &Option<Pattern>, text| pattern.as_ref().is_none_or(|pattern| pattern.0.is_match(text));
        self.call.0.is_match(&difference.call)
            && matches(&self.linux, &difference.linux)
            && matches(&self.simulator, &difference.simulator)
            && (self.after.is_none() || difference.earlier_lines.iter().any(|line| matches(&self.after, line)))
    }
}

/// The first call of a sequence whose results differ.
#[derive(PartialEq)]
struct Difference {
    seed: u64,
    earlier_lines: Vec<String>,
    call: String,
    linux: String,
    simulator: String,
}

impl Difference {
    fn is_known(&self) -> bool {
        KNOWN_DIFFERENCES.iter().any(|kind| kind.covers(self))
    }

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

fn find_differences(seeds: &Range<u64>, simulated: &[Transcript]) -> Vec<Difference> {
    let pairs = run_on_linux(seeds).into_iter().zip(simulated);
    seeds
        .clone()
        .zip(pairs)
        .filter_map(|(seed, (linux, simulator))| Difference::find(seed, &linux, simulator))
        .collect()
}

fn compare_batch(seeds: &Range<u64>) -> Vec<Difference> {
    let simulated = simulate(seeds);
    let mut differences = find_differences(seeds, &simulated);

    // On a busy machine, the signal that ends a wait can also interrupt a call that does not wait.
    if !differences.iter().all(Difference::is_known) {
        let repeated = find_differences(seeds, &simulated);
        differences.retain(|difference| repeated.contains(difference));
    }
    differences
}

/// Returns the seeds that `SCHISM_SEQUENCES=FIRST..END` selects, or else the default ones.
fn selected_seeds() -> Range<u64> {
    let selection = std::env::var("SCHISM_SEQUENCES").unwrap_or("0..600".into());
    let (first, end) = selection.split_once("..").expect("a range should be FIRST..END");
    let seeds = first.parse().unwrap()..end.parse().unwrap();
    assert!(!seeds.is_empty(), "SCHISM_SEQUENCES selects no seed");
    seeds
}

#[test]
fn sequences_differ_from_linux_only_as_documented() {
    let seeds = selected_seeds();
    let starts: Vec<u64> = seeds.clone().step_by(BATCH_SIZE as usize).collect();
    let differences: Vec<Difference> = starts
        .par_iter()
        .with_max_len(1)
        .flat_map(|start| compare_batch(&(*start..seeds.end.min(start + BATCH_SIZE))))
        .collect();

    for kind in KNOWN_DIFFERENCES.iter() {
        let count = differences.iter().filter(|difference| kind.covers(difference)).count();
        println!("{count:5} {}", kind.description);
    }
    println!("{} of the sequences {seeds:?} differ", differences.len());

    let unknown: Vec<&Difference> = differences.iter().filter(|difference| !difference.is_known()).collect();
    for difference in &unknown {
        println!("{difference}");
    }
    assert_eq!(unknown.len(), 0, "fix these, or add them to known-differences.toml");
}
