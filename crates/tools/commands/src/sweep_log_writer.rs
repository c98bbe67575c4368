//! Writes the log of `sweep --out`. Each seed is appended as it finishes, and the file is sorted by seed at the end.

use super::exit_status::CliError;
use super::seed_runner::CompletedSeed;
use super::warn::warn;
use crate::sweep_results::log::{AbortedSeed, LogHeader, MAX_LINE_BYTES, ParsedLog};
use schism_report::atomic_file::{add_path_to_error, write_atomic};
use schism_report::json_lines;
use schism_scenario::recorded_inputs::RecordedInputs;
use serde::Deserialize;
use std::fmt::Display;
use std::fs::{File, Metadata, OpenOptions, TryLockError};
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// The size above which a log is left unsorted. Readers sort the entries themselves.
const MAX_SORT_BYTES: u64 = 256 << 20;

/// A writer for a sweep log.
pub(crate) struct LogWriter {
    path: PathBuf,
    file: File,
    /// Whether the last line may be incomplete.
    is_torn: bool,
    /// The last seed that was added.
    last_seed: Option<u64>,
    is_in_order: bool,
    has_failed: bool,
    /// The files that the log lists.
    inputs: RecordedInputs,
}

impl LogWriter {
    /// Creates a log, renaming any existing file to a backup. Returns an error if another sweep is writing to the file.
    pub(crate) fn create(path: &Path, header: &LogHeader) -> Result<LogWriter, CliError> {
        let to_write_error = |error: io::Error| CliError::from(add_path_to_error(path, &error));
        if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
            std::fs::create_dir_all(dir).map_err(to_write_error)?;
        }

        let open = || append_options().create(true).open(path);
        let mut file = open().map_err(to_write_error)?;
        lock(&file, path)?;

        let metadata = file.metadata().map_err(to_write_error)?;
        if metadata.is_file() && metadata.len() > 0 {
            let backup = backup_path(path);
            std::fs::rename(path, &backup).map_err(to_write_error)?;
            warn(&format!(
                "{} already exists; moved it to {}",
                path.display(),
                backup.display()
            ));

            // The open file is now the backup, so create a new one at `path`.
            file = open().map_err(to_write_error)?;
            lock(&file, path)?;
        }

        let mut log = LogWriter::from_file(path, file, None);
        // Write the header now, so that a full disk is reported before the work starts.
        log.write(&json_lines::to_json_line("log", header))
            .map_err(to_write_error)?;
        Ok(log)
    }

    /// Reopens the log of an interrupted sweep and returns its contents, or creates the log if it does not exist. A
    /// truncated last line is removed. The file is left unchanged if it is not a log of this sweep, or if `find_change`
    /// returns a change of the system.
    pub(crate) fn resume(
        path: &Path,
        header: &LogHeader,
        find_change: impl FnOnce(&ParsedLog) -> Option<String>,
    ) -> Result<(LogWriter, ParsedLog), CliError> {
        if !path.exists() {
            return Ok((LogWriter::create(path, header)?, ParsedLog::default()));
        }

        let to_write_error = |error: io::Error| CliError::from(add_path_to_error(path, &error));
        let file = append_options().read(true).open(path).map_err(to_write_error)?;
        lock(&file, path)?;
        let metadata = file.metadata().map_err(to_write_error)?;
        if !metadata.is_file() {
            return Err(CliError::Usage(format!(
                "{}: --resume requires a regular file",
                path.display()
            )));
        }

        let invalid = |problem: &dyn Display| {
            let help = "omit --resume to keep this file as a backup and start again";
            CliError::input(format!("{}: {problem}; {help}", path.display()))
        };
        let mut parsed_log = ParsedLog::default();
        if metadata.len() > 0 {
            parsed_log
                .read(BufReader::new(&file))
                .map_err(|error| invalid(&error))?;
        }

        if let Some(first) = parsed_log.headers.first()
            && !first.is_same_sweep(header)
        {
            return Err(mismatch_error(path, first, header));
        }
        if let Some(change) = find_change(&parsed_log) {
            return Err(invalid(&format!(
                "the logged results are of another version of the system: {change}"
            )));
        }

        end_last_line(&file, parsed_log.is_truncated).map_err(to_write_error)?;
        let last_seed = parsed_log.entries.keys().next_back().copied();
        let mut log = LogWriter {
            inputs: parsed_log.inputs.clone(),
            ..LogWriter::from_file(path, file, last_seed)
        };

        // The same sweep has another header if it is resumed with other seeds, for example.
        if !parsed_log.headers.contains(header) {
            log.write(&json_lines::to_json_line("log", header))
                .map_err(to_write_error)?;
        }
        Ok((log, parsed_log))
    }

    fn from_file(path: &Path, file: File, last_seed: Option<u64>) -> LogWriter {
        LogWriter {
            path: path.to_path_buf(),
            file,
            is_torn: false,
            last_seed,
            // Existing entries may be out of order.
            is_in_order: last_seed.is_none(),
            has_failed: false,
            inputs: RecordedInputs::default(),
        }
    }

    /// Writes the files that a seed has read, unless the log lists them already.
    fn write_inputs(&mut self, inputs: RecordedInputs) -> io::Result<()> {
        let new = self.inputs.merge(inputs);
        if new == RecordedInputs::default() {
            return Ok(());
        }

        // Inputs are sorted before all seeds.
        if self.last_seed.is_some() {
            self.is_in_order = false;
        }
        self.write(&json_lines::to_json_line("inputs", new))
    }

    /// Appends a seed's inputs and outcome, or the reason why it has no outcome.
    pub(crate) fn append(&mut self, seed: u64, result: &Result<CompletedSeed, AbortedSeed>) {
        let written = match result {
            Ok(CompletedSeed { summary, .. }) => self
                .write_inputs((&summary.inputs).into())
                .and_then(|()| self.write(&json_lines::outcome_to_json_line(&summary.outcome))),
            Err(aborted) => self.write(&json_lines::to_json_line("no_outcome", aborted)),
        };

        if self.last_seed.is_some_and(|last| last >= seed) {
            self.is_in_order = false;
        }
        self.last_seed = Some(seed);

        // Only the first error is reported.
        if let Err(error) = written
            && !self.has_failed
        {
            self.has_failed = true;
            let error = add_path_to_error(&self.path, &error);
            warn(&format!(
                "warning: {error}; the sweep continues, but seed {seed} is missing from the log"
            ));
        }
    }

    /// Sorts the log by seed. Returns `true` if every line was written.
    pub(crate) fn finish(self) -> bool {
        if self.has_failed {
            return false;
        }
        if self.is_in_order || !self.file.metadata().is_ok_and(is_sortable) {
            return true;
        }

        // On Windows, the lock would also keep this process from reading the file.
        #[cfg(windows)]
        drop(self.file);
        if let Err(error) = sort(&self.path) {
            // No data is lost, because readers sort the entries.
            warn(&format!("warning: {error}; the log is left unsorted"));
        }
        true
    }

    /// Writes a line with a single call, so that the file holds only complete lines if the process is killed.
    fn write(&mut self, line: &str) -> io::Result<()> {
        let start = if self.is_torn { "\n" } else { "" };
        self.is_torn = true;
        self.file.write_all(format!("{start}{line}\n").as_bytes())?;
        self.is_torn = false;
        Ok(())
    }
}

/// Makes the file end with a line break. A last line without one is removed if it `is_truncated`.
fn end_last_line(mut file: &File, is_truncated: bool) -> io::Result<()> {
    let length = file.metadata()?.len();
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(length.saturating_sub(MAX_LINE_BYTES)))?;
    file.read_to_end(&mut tail)?;

    let unterminated_bytes = tail.iter().rev().take_while(|byte| **byte != b'\n').count() as u64;
    if unterminated_bytes == 0 {
        return Ok(());
    }
    if !is_truncated {
        return file.write_all(b"\n");
    }

    file.set_len(length - unterminated_bytes)?;
    file.seek(SeekFrom::End(0))?;
    Ok(())
}

/// Returns an error that lists the differences between the logged sweep and the requested sweep.
fn mismatch_error(path: &Path, logged: &LogHeader, requested: &LogHeader) -> CliError {
    let fields = [
        ("scenario", logged.scenario_digest != requested.scenario_digest),
        ("system", logged.system != requested.system),
        ("--check-steps", logged.check_steps != requested.check_steps),
        ("build", logged.build != requested.build),
    ];
    let differing: Vec<&str> = fields
        .into_iter()
        .filter_map(|(name, differs)| differs.then_some(name))
        .collect();

    CliError::input(format!(
        "{}: this log belongs to a sweep with a different {}\nhelp: choose another file, or omit --resume to \
         keep this file as a backup",
        path.display(),
        differing.join(", ")
    ))
}

fn is_sortable(metadata: Metadata) -> bool {
    metadata.is_file() && metadata.len() <= MAX_SORT_BYTES
}

/// Returns the options for opening a log. Windows can neither lock nor truncate a file in append mode, so there, the position
/// is kept at the end instead.
fn append_options() -> OpenOptions {
    OpenOptions::new().write(true).append(!cfg!(windows)).clone()
}

/// Locks the file against other sweeps.
fn lock(file: &File, path: &Path) -> Result<(), CliError> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => {
            let path = path.display();
            Err(CliError::Usage(format!(
                "{path}: another sweep is writing to this file; choose another file with --out"
            )))
        }
        // Proceed without a lock if the file system does not support one or this is not a regular file.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(()),
    }
}

/// Returns the first unused path of the form `PATH.1`, `PATH.2` and so on.
fn backup_path(path: &Path) -> PathBuf {
    let name = |number: u32| {
        let mut name = path.file_name().unwrap_or_default().to_os_string();
        name.push(format!(".{number}"));
        path.with_file_name(name)
    };
    (1..)
        .map(name)
        .find(|path| !path.exists())
        .unwrap_or_else(|| path.to_path_buf())
}

fn sort(path: &Path) -> io::Result<()> {
    #[derive(Deserialize)]
    struct SeedField {
        seed: Option<u64>,
    }

    let text = std::fs::read_to_string(path)?;
    let seed = |line: &str| {
        serde_json::from_str::<SeedField>(line)
            .ok()
            .and_then(|field| field.seed)
    };

    let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
    lines.sort_by_cached_key(|line| seed(line));
    write_atomic(path, lines.concat())
}
