//! A program prints the same on the real kernel and on the simulated one.

use crate::sequences::KNOWN_DIFFERENCES;
use crate::simulation::{Executable, Run, python, stdout};
use rayon::prelude::*;
use serde_json::Value;
use snapbox::{Data, IntoData, assert_data_eq};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

fn assert_conforms(args: &[String]) {
    let dir = tempfile::tempdir().unwrap();
    let native = stdout(Command::new(&args[0]).args(&args[1..]).current_dir(&dir));

    for seed in 0..4 {
        let output = Run::varied_by_seed(args, seed).output();
        assert_data_eq!(output, native.as_str().raw());
    }
}

#[test]
fn sockets_pipes_and_files_behave_as_on_linux() {
    assert_conforms(&python("descriptors.py"));
}

#[test]
fn signals_threads_and_processes_behave_as_on_linux() {
    assert_conforms(&[Executable::compile("signals.c", &[]).path()]);
}

/// The command that lists the probes, or runs the one that a further argument names.
const PROBES: [&str; 3] = [
    "python3",
    "-BIS",
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/conformance/probes.py"),
];

/// Simulates a probe, and returns a row for the table of differences unless the result is the one recorded on Linux.
fn difference(probe: &Value, recorded: &BTreeMap<&str, &str>) -> Option<String> {
    let name = probe["name"].as_str().unwrap();
    let run = Run {
        nodes: 2,
        faults: probe["faults"].to_string(),
        ..Run::new(&[&PROBES[..], &[name]].concat())
    };
    let result = run.try_output().unwrap_or_else(|error| error.to_string());
    let result = result.trim();

    let linux = recorded.get(name).unwrap_or(&"not measured");
    (*linux != result).then(|| format!("| `{name}` | `{linux}` | `{result}` |\n"))
}

/// Runs the probes in `tests/process/conformance/`, and generates the page of differences from their results on Linux
/// and from the known differences of the sequences.
#[test]
fn probes_differ_from_linux_only_as_documented() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let listing = stdout(Command::new(PROBES[0]).args(&PROBES[1..]));
    let probes: Vec<Value> = serde_json::from_str(&listing).unwrap();

    let recorded = std::fs::read_to_string(root.join("tests/process/conformance/linux.tsv")).unwrap();
    let recorded: BTreeMap<&str, &str> = recorded.lines().filter_map(|line| line.split_once('\t')).collect();
    let differences: Vec<String> = probes
        .par_iter()
        .with_max_len(1)
        .filter_map(|probe| difference(probe, &recorded))
        .collect();

    let path = root.join("../../docs/reference/linux-differences.md");
    let page = std::fs::read_to_string(&path).unwrap();
    let introduction = page.split("## Results").next().unwrap();
    let total = probes.len();
    let agreeing = total - differences.len();
    let known: Vec<String> = KNOWN_DIFFERENCES
        .iter()
        .map(|kind| format!("* {}\n", kind.description))
        .collect();
    let generated = format!(
        "{introduction}## Results\n\nThe generated sequences differ in these ways:\n\n{}\n\
         {agreeing} of {total} probes agree. These do not:\n\n\
         | probe | Linux | simulator |\n|---|---|---|\n{}",
        known.concat(),
        differences.concat()
    );
    assert_data_eq!(generated, Data::read_from(&path, None).raw());
}
