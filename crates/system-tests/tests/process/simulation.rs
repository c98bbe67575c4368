//! Builds the test programs and runs them.

use schism_disk::crash_model::CrashModel;
use schism_faults::schedule::FaultSchedule;
use schism_faults::topology::{SiteSpec, Topology};
use schism_linux::Command;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::event_recorder::EventRecorder;
use schism_sim::host::sim_state::SimState;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::{SimWorkload, SimulationError, SimulationSpec, SimulatorKind, simulate};
use schism_trace::time::ScenarioTime;
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::process;
use std::rc::Rc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, BufReader};

/// Runs a real process, which must succeed, and returns its output.
pub(crate) fn stdout(command: &mut process::Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn source(name: &str) -> String {
    format!("{}/tests/process/programs/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the command line of a Python program.
pub(crate) fn python(name: &str) -> [String; 3] {
    ["python3".into(), "-ISu".into(), source(name)]
}

/// A compiled program.
pub(crate) struct Executable(TempDir);

impl Executable {
    pub(crate) fn compile(name: &str, flags: &[&str]) -> Executable {
        Executable::build(process::Command::new("gcc").args(flags).arg("-pthread"), name)
    }

    pub(crate) fn build(compiler: &mut process::Command, name: &str) -> Executable {
        let executable = Executable(TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap());
        stdout(compiler.args(["-o", &executable.path(), &source(name)]));
        executable
    }

    pub(crate) fn path(&self) -> String {
        format!("{}/program", self.0.path().display())
    }
}

/// Returns the argument of [`rerun`], if that has started this process.
pub(crate) fn rerun_argument() -> Option<String> {
    std::env::var("SCHISM_RERUN_ARGUMENT").ok()
}

/// Returns a command that runs a test again in a new process. `wrapper` holds arguments for env(1).
pub(crate) fn rerun(wrapper: &[&str], test: &str, argument: &str) -> process::Command {
    let mut command = process::Command::new("env");
    command.args(wrapper).arg(std::env::current_exe().unwrap());
    command
        .args([test, "--exact", "--nocapture"])
        .env("SCHISM_RERUN_ARGUMENT", argument);
    command
}

/// Runs a command from [`rerun`], which would also succeed if its test did not exist.
pub(crate) fn assert_passes(command: &mut process::Command) {
    assert!(stdout(command).contains(" 1 passed"));
}

/// Returns the processes that a thread has started and not reaped, given its directory in `/proc`, and their
/// descendants.
pub(crate) fn descendants(thread: &Path) -> Vec<PathBuf> {
    let children = std::fs::read_to_string(thread.join("children")).unwrap_or_default();

    let mut found = Vec::new();
    for pid in children.split_whitespace() {
        let child = PathBuf::from(format!("/proc/{pid}/task/{pid}"));
        found.push(child.clone());
        found.extend(descendants(&child));
    }
    found
}

/// A simulation in which each node runs the same command. It ends when the program of n1 exits.
#[derive(Clone)]
pub(crate) struct Run {
    pub command: Command,
    pub seed: u64,
    pub nodes: u16,
    /// The date, as the time since the Unix epoch.
    pub start_date: Option<Duration>,
    /// The fault schedule, as JSON.
    pub faults: String,
    pub crash_model: CrashModel,
    pub has_simulated_disk: bool,
    pub has_runtime_per_host: bool,
    /// Whether the simulation panics once n1 has printed a line.
    pub panics: bool,
    /// Called with each line that n1 prints, in its task.
    pub on_line: fn(&Host, &str),
}

impl Run {
    pub(crate) fn new(args: &[impl AsRef<str>]) -> Run {
        Run {
            command: Command::new(args[0].as_ref())
                .args(args[1..].iter().map(AsRef::as_ref))
                .file("config", "")
                .piped(),
            seed: 1,
            nodes: 1,
            start_date: None,
            faults: "[]".into(),
            crash_model: CrashModel::Ext4,
            has_simulated_disk: false,
            has_runtime_per_host: false,
            panics: false,
            on_line: |_, _| {},
        }
    }

    /// Returns a run in which four consecutive seeds cover each combination of disk and executor.
    pub(crate) fn varied_by_seed(args: &[impl AsRef<str>], seed: u64) -> Run {
        Run {
            seed,
            has_simulated_disk: seed & 1 != 0,
            has_runtime_per_host: seed & 2 != 0,
            ..Run::new(args)
        }
    }

    /// Returns a simulation of one site, whose duration just covers the faults. A fault without an end counts as one
    /// tick.
    fn spec(&self) -> SimulationSpec {
        let site = SiteSpec {
            name: "site".into(),
            nodes: self.nodes,
            has_clients: false,
            is_witness: false,
        };
        let topology = Topology::from_sites([site]);
        let schedule: FaultSchedule = serde_json::from_str(&self.faults).unwrap();

        let tick = Duration::from_millis(1);
        let fault_ends = schedule
            .faults
            .iter()
            .map(|fault| fault.start() + fault.for_ms.map_or(tick, Duration::from_millis));
        let end = fault_ends.max().unwrap_or(ScenarioTime::ZERO);

        SimulationSpec {
            seed: self.seed,
            start_date: self.start_date,
            simulator: SimulatorKind::Fast,
            tick,
            duration: end.since_start(),
            latency: SimulationSpec::latency_matrix(&topology, |_, _| Duration::from_millis(5)),
            topology,
            baseline: Default::default(),
            crash_model: self.crash_model,
            schedule,
            patterns: Default::default(),
            message_faults: None,
        }
    }

    /// Returns the output of n1, followed by its exit status and its errors unless it succeeds.
    pub(crate) fn try_output(&self) -> Result<String, SimulationError> {
        let spec = self.spec();
        let workload = Rc::new(Workload {
            run: self.clone(),
            result: Rc::default(),
        });

        let _interposition = if self.has_runtime_per_host {
            Some(schism_interpose::start_interposition(self.seed).unwrap())
        } else {
            None
        };
        let (_, output) = simulate(&spec, &workload)?;
        Ok(output)
    }

    pub(crate) fn output(&self) -> String {
        self.try_output().unwrap()
    }
}

struct Workload {
    run: Run,
    result: Rc<RunResult>,
}

#[derive(Default)]
struct RunResult {
    output: RefCell<String>,
    has_exited: Cell<bool>,
}

impl SimWorkload for Workload {
    type Output = String;

    fn node_process(&self, host: Host) -> ProcessFuture {
        let run = self.run.clone();
        let result = self.result.clone();
        Box::pin(async move {
            if run.has_simulated_disk {
                host.sim_state().expect_disk_faults();
            }
            let start_time = schism_interpose::simulated_start_time().as_secs_f64().to_string();
            let mut child = run.command.env("START_TIME", start_time).spawn(&host);
            // Every node runs the program, but only the output and the exit of n1 are observed.
            if host.name() != "n1" {
                return;
            }

            let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
            while let Some(line) = lines.next_line().await.unwrap() {
                (run.on_line)(&host, &line);
                *result.output.borrow_mut() += &format!("{line}\n");
            }

            let status = child.wait().await;
            if !status.success() {
                *result.output.borrow_mut() += &format!("{status}\n{}", child.output());
            }
            result.has_exited.set(true);
        })
    }

    fn needs_runtime_per_host(&self) -> bool {
        self.run.has_runtime_per_host
    }

    fn is_done(&self, _now: ScenarioTime, _sim_state: &SimState) -> bool {
        if self.run.panics && !self.result.output.borrow().is_empty() {
            panic!("the requested panic");
        }
        self.result.has_exited.get()
    }

    fn drain_timeout(&self) -> Duration {
        Duration::from_secs(1200)
    }

    fn finish(&self, _recorder: &EventRecorder) -> String {
        self.result.output.take()
    }
}
