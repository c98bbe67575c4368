//! The panics that node processes print, and the assertions that they write with an Antithesis SDK.

use schism_linux::describe_panic;
use schism_run::{ErrorClass, RunError};
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_sim::sim::SimOutput;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

/// What a process has written for the checks.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// The description of a Rust panic.
    Panic(String),
    /// A line of an SDK.
    SdkLine(String),
}

/// A report with its node, and the time at which the supervisor read it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TimedReport {
    pub host: HostId,
    pub time: ScenarioTime,
    pub report: Report,
}

/// Follows the files of one process, which its descendants share.
pub(crate) struct ReportReader {
    program: String,
    output: GrowingFile,
    assertions: GrowingFile,
}

impl ReportReader {
    /// Opens the file with the output of `program`, and creates that for its assertions.
    ///
    /// # Errors
    /// Returns an error if a file cannot be opened.
    pub(crate) fn new(program: &str, output: &Path, assertions: &Path) -> io::Result<ReportReader> {
        File::create(assertions)?;
        Ok(ReportReader {
            program: program.to_owned(),
            output: GrowingFile::open(output)?,
            assertions: GrowingFile::open(assertions)?,
        })
    }

    /// Returns the reports since the last call.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub(crate) fn read(&mut self) -> io::Result<Vec<Report>> {
        let mut reports = Vec::new();
        for line in self.assertions.read_lines()?.lines().filter(|line| !line.is_empty()) {
            reports.push(Report::SdkLine(line.to_owned()));
        }
        reports.extend(describe_panic(&self.program, &self.output.read_lines()?).map(Report::Panic));
        Ok(reports)
    }
}

/// A file that other processes write.
struct GrowingFile {
    file: File,
    /// The start of a line that has not ended yet.
    partial_line: Vec<u8>,
}

impl GrowingFile {
    fn open(path: &Path) -> io::Result<GrowingFile> {
        Ok(GrowingFile {
            file: File::open(path)?,
            partial_line: Vec::new(),
        })
    }

    /// Returns the lines that have ended since the last call.
    fn read_lines(&mut self) -> io::Result<String> {
        // Some SDKs empty the file when a process starts.
        if self.file.metadata()?.len() < self.file.stream_position()? {
            self.file.rewind()?;
            self.partial_line.clear();
        }

        let mut bytes = std::mem::take(&mut self.partial_line);
        self.file.read_to_end(&mut bytes)?;
        // A writer that does not append then leaves a hole where its earlier lines were.
        bytes.retain(|byte| *byte != 0);

        let last_newline = bytes.iter().rposition(|byte| *byte == b'\n');
        self.partial_line = bytes.split_off(last_newline.map_or(0, |index| index + 1));
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

/// Adds `reports` to `output`, as the simulator would have recorded them.
///
/// # Errors
/// Returns an error if a line of an SDK is not valid.
pub(crate) fn add_reports(output: &mut SimOutput, reports: Vec<TimedReport>) -> Result<(), RunError> {
    for TimedReport { host, time, report } in reports {
        match report {
            Report::Panic(message) => output.panics.push(NodePanic {
                host,
                time,
                message,
                origin: PanicOrigin::Program,
            }),
            Report::SdkLine(line) => {
                let result = output.assertions.read_line(host, time, &line);
                result.map_err(|error| RunError::new(ErrorClass::UnusableSystem, error.to_string()))?;
            }
        }
    }
    Ok(())
}
