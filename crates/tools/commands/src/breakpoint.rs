//! `schism replay --at`: stops a run, to copy the nodes' files or to inspect a process.

use super::exit_status::{CliError, CommandStatus};
use super::terminal::Terminal;
use crate::report::log_text::format_entry;
use clap::Args;
use schism_checks::format_seconds;
use schism_report::event_log::{LogEntry, LogKind};
use schism_report::terminal_style::{TerminalStyle, pluralize};
use schism_run::clients::Breakpoint;
use schism_run::{RunHooks, RunOptions, System, execute_with_hooks};
use schism_scenario::RunSpec;
use schism_sim::host::inspection::{HostPrograms, ProcessInfo};
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use std::{fs, io};

/// The simulated time for which a run continues after `--signal`, so that the process can print its response.
const SIGNAL_RESPONSE_TIME: Duration = Duration::from_secs(1);

/// The text to print, or `None` until the breakpoint is reached.
type SharedReport = Rc<RefCell<Option<Result<String, CliError>>>>;

/// The options that stop a replay.
#[derive(Args, Clone)]
pub(crate) struct BreakpointArgs {
    /// Stop at this simulated time, such as 12.5s or 800ms, and list the processes of the nodes.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub at: Option<ScenarioTime>,
    /// At that time, copy the data directory of each node into this new directory.
    #[arg(long, value_name = "DIR", requires = "at")]
    copy_data: Option<PathBuf>,
    /// At that time, send this signal to a process of --node, and print what it writes in the next second. QUIT makes
    /// Go and Java programs print their stacks.
    #[arg(long, value_name = "NAME", requires_all = ["at", "node"])]
    signal: Option<String>,
    /// At that time, run this shell command with the ID of a stopped process of --node appended [default: gdb -p].
    #[arg(long, value_name = "COMMAND", num_args = 0..=1, require_equals = true, default_missing_value = "gdb -p")]
    #[arg(requires_all = ["at", "node"], conflicts_with = "signal")]
    debug: Option<String>,
    /// The executable of that process [default: the oldest that is not a shell or an adapter].
    #[arg(long, value_name = "NAME", requires = "at")]
    process: Option<String>,
}

fn parse_time(text: &str) -> Result<ScenarioTime, humantime::DurationError> {
    Ok(ScenarioTime::ZERO + humantime::parse_duration(text)?)
}

impl BreakpointArgs {
    /// Runs `spec` until `at`, and inspects `node` or all nodes.
    pub(crate) fn run(
        &self,
        at: ScenarioTime,
        spec: &RunSpec,
        system: System,
        node: Option<HostId>,
        terminal: &mut Terminal,
    ) -> Result<CommandStatus, CliError> {
        if let Some(dir) = self.copy_data.as_ref().filter(|dir| dir.exists()) {
            return Err(CliError::Usage(format!(
                "{} exists; give --copy-data a new directory",
                dir.display()
            )));
        }

        let report = SharedReport::default();
        let hooks = RunHooks {
            breakpoint: Some(self.breakpoint(at, node, terminal, report.clone())),
            ..RunHooks::default()
        };
        let run = execute_with_hooks(spec, system, &RunOptions::default(), hooks);

        // Without a report, the run ended before the breakpoint.
        let Some(text) = report.take() else {
            let end = format_seconds(run?.outcome.end());
            return Err(CliError::Usage(format!(
                "the run ends at {end}; give --at an earlier time"
            )));
        };
        terminal.print_note(text?.trim_end());
        Ok(CommandStatus::Expected)
    }

    /// Returns a breakpoint that inspects `node` or all nodes, and stores the result in `shared_report`.
    ///
    /// With `--signal`, it stops a second time, to append the response of the process to the report.
    fn breakpoint(
        &self,
        at: ScenarioTime,
        node: Option<HostId>,
        terminal: &Terminal,
        shared_report: SharedReport,
    ) -> Breakpoint {
        let args = self.clone();
        let style = terminal.style;

        let inspect = move |all_nodes: &[Host]| {
            let nodes = select_nodes(all_nodes, node);
            let mut report = shared_report.borrow_mut();

            // The second stop, which is the last: the first one has left its report.
            if let Some(Ok(text)) = &mut *report {
                let signalled_node = nodes[0];
                *text += &format_new_output(signalled_node, style);
                return None;
            }

            let inspection = args.inspect(at, &nodes);
            let has_sent_signal = inspection.is_ok() && args.signal.is_some();
            *report = Some(inspection);

            let second_stop = at + SIGNAL_RESPONSE_TIME;
            has_sent_signal.then_some(second_stop)
        };

        Breakpoint {
            at,
            inspect: Box::new(inspect),
        }
    }

    /// Acts on the stopped `nodes`, and returns the text to print.
    fn inspect(&self, at: ScenarioTime, nodes: &[&Host]) -> Result<String, CliError> {
        let mut text = format!("stopped at {}\n", format_seconds(at));
        for host in nodes {
            text += &format!("  {} {}\n", host.name(), describe_processes(host));

            if let Some(dir) = &self.copy_data {
                let node = host.name();
                let dir = dir.join(node);
                let files = copy_data(host, &dir).map_err(|error| {
                    CliError::Usage(format!("cannot copy the data of {node} to {}: {error}", dir.display()))
                })?;
                text += &format!("    copied {} to {}\n", pluralize(files, "file"), dir.display());
            }
        }

        if let Some(signal) = &self.signal {
            let (programs, process) = self.select_process(nodes)?;
            // Discard earlier output, so that only the response to the signal is printed.
            nodes[0].sim_state().take_output();
            let is_sent = programs.send_signal(process.pid, signal.trim_start_matches("SIG"));
            if !is_sent {
                return Err(CliError::Usage(format!(
                    "unknown signal `{signal}`; use a name such as QUIT or USR1"
                )));
            }
            text += &format!("sent {signal} to {}\n", process.name);
        }

        if let Some(debugger) = &self.debug {
            let (programs, process) = self.select_process(nodes)?;
            programs.detach(process.pid);
            let status = std::process::Command::new("sh")
                .args(["-c", &format!("{debugger} {}", process.pid)])
                .status();
            if !status.is_ok_and(|status| status.success()) {
                return Err(CliError::Usage(format!(
                    "`{debugger}` failed; install it, or use --debug=COMMAND"
                )));
            }
        }

        Ok(text)
    }

    fn select_process(&self, nodes: &[&Host]) -> Result<(Rc<dyn HostPrograms>, ProcessInfo), CliError> {
        let message = "the node has no such process at this time; --at alone lists the processes";
        let not_found = || CliError::Usage(message.into());
        let is_named = |process: &ProcessInfo| self.process.as_ref().is_none_or(|name| *name == process.name);

        let programs = nodes.first().and_then(|host| host.programs()).ok_or_else(not_found)?;
        let candidates = programs.processes().into_iter().filter(is_named);
        let process = candidates
            .min_by_key(|process| process.is_auxiliary)
            .ok_or_else(not_found)?;
        Ok((programs, process))
    }
}

/// Returns the node `selected`, or all nodes if it is `None`.
fn select_nodes(nodes: &[Host], selected: Option<HostId>) -> Vec<&Host> {
    nodes
        .iter()
        .filter(|host| selected.is_none_or(|id| id == host.id()))
        .collect()
}

fn describe_processes(host: &Host) -> String {
    let processes = host.programs().map(|programs| programs.processes()).unwrap_or_default();
    let names: Vec<String> = processes.into_iter().map(|process| process.name).collect();
    let names = names.join(", ");

    let state = if host.is_halted() {
        "is down"
    } else if names.is_empty() {
        "runs within schism"
    } else {
        "runs "
    };
    format!("{state}{names}")
}

/// Formats the lines that `host` has printed since the output was last taken.
fn format_new_output(host: &Host, style: TerminalStyle) -> String {
    let output = host.sim_state().take_output();
    let lines = output.lines.into_iter().filter(|line| line.host == host.id());
    let entries = lines.map(|line| LogEntry {
        time: line.time,
        kind: LogKind::Output,
        host: None,
        source: host.name().to_owned(),
        text: line.text,
    });
    entries.map(|entry| format_entry(&entry, style)).collect()
}

/// Copies the regular files in the data directory of `host`, and returns their number.
fn copy_data(host: &Host, to: &Path) -> io::Result<u64> {
    if let Some(dir) = host.programs().and_then(|programs| programs.data_dir_in_memory()) {
        return copy_tree(&dir, to);
    }

    // The callback cannot return an error, so the result of each write is checked afterwards.
    let mut results = Vec::new();
    let has_data_dir = host.export_data_dir(&mut |name: &str, contents: &[u8]| {
        let path = to.join(name);
        let written = fs::create_dir_all(path.parent().unwrap_or(to)).and_then(|()| fs::write(&path, contents));
        results.push(written);
    });
    if !has_data_dir {
        return Err(io::Error::other("it has no data directory"));
    }

    let files = results.len() as u64;
    for written in results {
        written?;
    }
    Ok(files)
}

fn copy_tree(from: &Path, to: &Path) -> io::Result<u64> {
    fs::create_dir_all(to)?;

    let mut files = 0;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let target = to.join(entry.file_name());
        if kind.is_dir() {
            files += copy_tree(&entry.path(), &target)?;
        } else if kind.is_file() {
            fs::copy(entry.path(), target)?;
            files += 1;
        }
    }
    Ok(files)
}
