//! Executes a single run of a test in its own thread or process.
//!
//! When a runtime shuts down, tokio drops its tasks in an order that depends on how many tasks the *process* has ever
//! spawned. Code that calls `tokio::spawn`, as most libraries do, is therefore deterministic only in a new process. The
//! test executable starts itself again with `--exact`, and the child writes its result to a file. Code that starts all
//! tasks with `Host::spawn` can share a process, which is faster.
//!
//! The parent serves the child's data directories, and kills a child whose watchdog has stopped. On Linux, the kernel kills
//! the child when the parent ends.

use crate::attempt_report;
use crate::service_adapter::TestInstance;
use crate::site_coverage::SiteCoverage;
use crate::test_settings::{HTML_VAR, Isolation, TestSettings};
use crate::{failure_report, node_logs, repro_command};
use schism_report::atomic_file::write_atomic;
use schism_report::html::render_html_report;
use schism_run::{CompletedRun, ErrorClass, RunError, RunOptions, execute_target};
use schism_scenario::{RunSettings, RunSpec};
use schism_search::runner::{Capture, RunRequest, RunSummary, watchdog};
use schism_search::worker::worker_process::WorkerProcess;
use schism_sim::disk::data_dir;
use schism_sim::disk::linux_namespaces::{check_can_mount, mount_namespace_command};
use schism_sim::executor::{output_attribution, panic_capture};
use schism_sim::host::lock;
use schism_sim::sim::StepCounter;
use schism_trace::EventKind;
use schism_trace::rng::seed_range::SEED_ENV_VAR;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex};

/// The environment variable that gives a child process the path of its [`IsolatedRequest`]. Parent and child
/// communicate through files, because libtest and the service use the standard streams.
const CHILD_VAR: &str = "SCHISM_CHILD";
/// The file extension of the reply to a request.
const REPLY_EXTENSION: &str = "reply";
/// The extension of the file to which the child's watchdog appends a byte at each poll.
const HEARTBEAT_EXTENSION: &str = "heartbeat";

const REAL_SOCKET_MESSAGE: &str = "the code under test tried to create a real socket, which no fault would affect; use \
    `schism::net` instead of `tokio::net` or `std::net`, or run the service's binary with `Program`";

/// Whether a node of this process has started an unmodified program.
pub(crate) static RUNS_PROGRAMS: AtomicBool = AtomicBool::new(false);

/// A run that has completed.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TestRun {
    pub summary: RunSummary,
    pub details: RunDetails,
    /// The number of threads that the nodes are known to have started.
    pub threads: u32,
    /// Whether a node has recorded its role.
    pub records_roles: bool,
    /// Whether a node has synced its disk, or has lost writes to it.
    pub uses_disk: bool,
}

/// The parts of a test's report that only the process of the run can produce.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct RunDetails {
    /// The hit counts of the service's own assertions and fault points.
    pub sites: SiteCoverage,
    /// Table rows that describe the operations involved in the first failure, along with other operations on the same
    /// key.
    pub table: Vec<String>,
    /// One line for each operation involved in the first failure that was retried.
    pub attempts: Vec<String>,
    /// The path of the HTML report, if requested.
    pub html_report: Option<PathBuf>,
}

/// Returns the coverage of a run and, unless `visibility` hides them, the details of its first violation.
fn describe_run(run: &CompletedRun, visibility: Visibility) -> RunDetails {
    let sites = SiteCoverage::take(&run.outcome);
    let certificate = match run.outcome.violations.first() {
        Some(violation) if visibility != Visibility::Hidden => &violation.certificate,
        _ => {
            return RunDetails {
                sites,
                ..RunDetails::default()
            };
        }
    };

    let logs = attempt_report::describe_operations(run);
    let until = certificate.at.unwrap_or(ScenarioTime::NEVER);

    RunDetails {
        sites,
        table: attempt_report::format_table(&run.history, &logs, &certificate.operations, until),
        attempts: attempt_report::format_retries(&run.history, &logs, &certificate.operations),
        html_report: None,
    }
}

/// The extent to which the user will see a run. Each level includes the earlier ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Visibility {
    /// No report shows the run, as for a measurement or a candidate of the shrinker.
    Hidden,
    /// A report lists the operations of its violation.
    Operations,
    /// Its violation also gets an HTML report, if the user has asked for those.
    Page,
    /// The output of its nodes is printed too. Requires process isolation.
    Output,
}

/// A request to execute a run.
#[derive(Serialize, Deserialize)]
struct IsolatedRequest {
    run: RunRequest,
    capture: Capture,
    visibility: Visibility,
    /// The file from which the run comes, if its seed does not repeat it.
    recording_file: Option<PathBuf>,
    /// The parent of the nodes' data directories, if the process may mount file systems.
    data_dirs: Option<PathBuf>,
    /// The ID of the process that has made the request.
    parent: u32,
}

/// A function that creates the system under test for one run.
pub(crate) type InstanceFactory = dyn Fn(&RunSettings) -> Result<TestInstance, RunError> + Send + Sync;

/// Executes the individual runs of a test.
pub(crate) struct IsolatedRunner {
    pub settings: TestSettings,
    pub factory: Box<InstanceFactory>,
    /// The directory for output files.
    pub output_dir: PathBuf,
    /// Whether a node has requested a data directory. If so, runs execute in a namespace that allows mounting.
    pub needs_mounts: AtomicBool,
}

impl IsolatedRunner {
    /// Executes one run.
    pub(crate) fn run(
        self: &Arc<Self>,
        run: RunRequest,
        capture: Capture,
        visibility: Visibility,
    ) -> Result<TestRun, RunError> {
        self.run_from(None, run, capture, visibility)
    }

    /// Executes one run. If it comes from a `recording_file`, its HTML report has the command that replays that.
    pub(crate) fn run_from(
        self: &Arc<Self>,
        recording_file: Option<&Path>,
        run: RunRequest,
        capture: Capture,
        visibility: Visibility,
    ) -> Result<TestRun, RunError> {
        // A request that says where to mount the data directories is run in a mount namespace.
        let uses_mounts = self.needs_mounts.load(Ordering::Relaxed);
        let data_dirs = uses_mounts.then(|| self.output_dir.join("folders"));
        let request = IsolatedRequest {
            run,
            capture,
            visibility,
            recording_file: recording_file.map(Path::to_owned),
            data_dirs,
            parent: std::process::id(),
        };
        if self.settings.isolation == Isolation::Thread {
            return self.run_on_thread(request, || ());
        }

        match self.run_in_child(&request) {
            // A node has requested a data directory. Repeat this run, and start all later ones, in a mount namespace.
            Err(error) if error.class == ErrorClass::NoMountNamespace && !uses_mounts => {
                check_can_mount().map_err(|reason| RunError::new(ErrorClass::MissingRequirement, reason))?;
                self.needs_mounts.store(true, Ordering::Relaxed);
                self.run_from(recording_file, request.run, capture, visibility)
            }
            result => result,
        }
    }

    /// If this is a child process, executes the requested run and returns `true`.
    pub(crate) fn run_as_child(self: &Arc<Self>) -> bool {
        let Some(path) = std::env::var_os(CHILD_VAR).map(PathBuf::from) else {
            return false;
        };
        let request = std::fs::read(&path)
            .ok()
            .and_then(|json| serde_json::from_slice(&json).ok());
        let request: IsolatedRequest = request.expect("the parent should have written a valid request");

        #[cfg(target_os = "linux")]
        schism_sim::disk::linux_namespaces::end_with_parent(request.parent);
        if let Some(root) = &request.data_dirs {
            data_dir::connect_to_parent(root).expect("the data directories should have a place");
        }

        if request.visibility == Visibility::Output {
            output_attribution::enable_output_tags();
        }
        schism_interpose::reject_lookups(is_node_name);
        schism_interpose::reject_sockets();

        let heartbeats = File::create(path.with_extension(HEARTBEAT_EXTENSION));
        let mut heartbeats = heartbeats.expect("the request directory should be writable");
        let send_heartbeat = || {
            // If the disk is full, the reply cannot be written either.
            let _ = heartbeats.write_all(b".");
        };

        let mut result = self.run_on_thread(request, send_heartbeat);
        if schism_interpose::has_rejected_socket() {
            result = Err(RunError::new(ErrorClass::UnusableSystem, REAL_SOCKET_MESSAGE));
        }
        if let Some(name) = schism_interpose::rejected_lookup() {
            let message = format!(
                "the service asked the operating system to resolve `{name}`, which exists only in the simulation; \
                 import sockets and `lookup_host` from `schism::net` instead of `tokio::net` or `std::net`"
            );
            result = Err(RunError::new(ErrorClass::UnusableSystem, message));
        }
        output_attribution::disable_output_tags();

        let json = serde_json::to_vec(&result).expect("a run result should serialize to JSON");
        std::fs::write(path.with_extension(REPLY_EXTENSION), json).expect("the request directory should be writable");
        true
    }

    /// Executes a run on a new thread, which is abandoned if the run hangs. Calls `on_poll` whenever it checks for that.
    fn run_on_thread(
        self: &Arc<Self>,
        request: IsolatedRequest,
        mut on_poll: impl FnMut(),
    ) -> Result<TestRun, RunError> {
        let IsolatedRequest {
            run,
            capture,
            visibility,
            recording_file,
            ..
        } = request;
        let spec = run.into_spec()?;

        let (sender, receiver) = std::sync::mpsc::channel();
        let runner = Arc::clone(self);
        let watched_progress = Arc::<StepCounter>::default();
        let progress = watched_progress.clone();
        let job = move || {
            let _log_guard = if visibility == Visibility::Output {
                Some(node_logs::install_subscriber())
            } else {
                None
            };
            let _interpose_guard = schism_interpose::start_interposition(spec.seed);
            progress.install();

            let result = runner.execute(&spec, capture, visibility, recording_file.as_deref());
            // The receiver is gone if the watchdog has abandoned the run.
            let _ = sender.send(result);
        };
        std::thread::Builder::new()
            .name("schism run".into())
            .spawn(job)
            .map_err(internal_error)?;

        let limit = watchdog::DEFAULT_LIMIT;
        let current_step = || {
            on_poll();
            watched_progress.current_step()
        };
        match watchdog::wait(&receiver, limit, &|| true, current_step) {
            Ok(result) => result,
            Err(RecvTimeoutError::Timeout) => Err(watchdog::hang_error(limit, RUNS_PROGRAMS.load(Ordering::Relaxed))),
            Err(RecvTimeoutError::Disconnected) => {
                Err(internal_error("the thread of the run panicked after its checks"))
            }
        }
    }

    fn execute(
        &self,
        spec: &RunSpec,
        capture: Capture,
        visibility: Visibility,
        recording_file: Option<&Path>,
    ) -> Result<TestRun, RunError> {
        let mut options = RunOptions::default();
        options.budget = self.settings.budget;
        let simulate = || {
            let TestInstance { target, driver, .. } = (self.factory)(&spec.settings)?;
            match driver {
                Some(driver) => driver(spec, &target, &options),
                None => execute_target(spec, &target, &options),
            }
        };

        // Capture panics silently. They are reported as results, and shrinking can cause hundreds.
        let run = match panic_capture::catch_panic(simulate) {
            Ok(result) => result?,
            Err(panic) => {
                return Err(RunError::new(
                    ErrorClass::Panicked,
                    format!("a node panicked at {panic}"),
                ));
            }
        };

        let mut details = describe_run(&run, visibility);
        if visibility >= Visibility::Page && is_html_requested() && !run.outcome.violations.is_empty() {
            details.html_report = self.write_html_report(&run, recording_file);
        }

        let has_event = |is_wanted: fn(EventKind) -> bool| run.trace.events.iter().any(|event| is_wanted(event.kind));
        Ok(TestRun {
            records_roles: schism_run::cluster_state::reports_roles(&run.trace),
            uses_disk: has_event(|kind| matches!(kind, EventKind::Sync { .. } | EventKind::PowerOff { lost: 1.. })),
            summary: RunSummary::new(run, capture),
            details,
            threads: schism_interpose::spawned_thread_count(),
        })
    }

    /// Writes the HTML report for a run. Returns its path, or `None` if writing failed.
    fn write_html_report(&self, run: &CompletedRun, recording_file: Option<&Path>) -> Option<PathBuf> {
        let seed = run.outcome.seed.to_string();
        let command = match recording_file {
            Some(file) => failure_report::replay_command(&self.settings, file),
            None => repro_command::repro_command(&self.settings, SEED_ENV_VAR, &seed),
        };
        let html = render_html_report(std::slice::from_ref(run), None, &command);

        let name = format!("{}-{seed}.html", self.settings.location.function);
        let path = self.output_dir.join(name);
        write_atomic(&path, html).ok()?;
        Some(path)
    }

    /// Executes a run in a new process, which has its own hang watchdog.
    fn run_in_child(&self, request: &IsolatedRequest) -> Result<TestRun, RunError> {
        let path = self.write_request(request)?;
        let result = self.spawn_and_wait(request, &path);

        for path in [
            path.with_extension(REPLY_EXTENSION),
            path.with_extension(HEARTBEAT_EXTENSION),
            path,
        ] {
            // The child's files may be missing if it crashed.
            let _ = std::fs::remove_file(path);
        }
        result
    }

    /// Writes `request` to a new file, and returns its path.
    fn write_request(&self, request: &IsolatedRequest) -> Result<PathBuf, RunError> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);

        // Use a fixed-length name. The path is passed in the environment, and the size of the environment affects the
        // child's initial memory addresses.
        let dir = self.output_dir.join("children");
        let path = dir.join(format!("{:010}-{number:010}.json", std::process::id()));

        let json = serde_json::to_vec(request).map_err(internal_error)?;
        let with_path = |error| internal_error(format!("{}: {error}", path.display()));
        std::fs::create_dir_all(&dir).map_err(with_path)?;
        std::fs::write(&path, json).map_err(with_path)?;
        Ok(path)
    }

    /// Returns the command that runs only this test, as the child that executes the request in the file at `path`.
    fn child_command(&self, request: &IsolatedRequest, path: &Path) -> Result<Command, RunError> {
        let program = std::env::current_exe().map_err(internal_error)?;
        let (mut command, stdin) = if request.data_dirs.is_some() {
            let stdin = data_dir::serve_child().map_err(internal_error)?;
            (mount_namespace_command(&program), stdin)
        } else {
            (Command::new(program), Stdio::null())
        };

        command
            .arg(self.settings.location.libtest_name())
            .args(["--exact", "--nocapture", "--include-ignored"])
            .env(CHILD_VAR, path)
            .stdin(stdin);
        Ok(command)
    }

    /// Starts a child for the request in the file at `path`, and returns the result in its reply file.
    fn spawn_and_wait(&self, request: &IsolatedRequest, path: &Path) -> Result<TestRun, RunError> {
        let shows_output = request.visibility == Visibility::Output;
        let mut command = self.child_command(request, path)?;
        command.stdout(if shows_output { Stdio::piped() } else { Stdio::null() });

        let stderr = Arc::new(Mutex::new(String::new()));
        let on_stderr = {
            let stderr = stderr.clone();
            move |line: &str| {
                if shows_output {
                    lock(&stderr).push_str(line);
                }
            }
        };
        schism_interpose::disable_aslr_for_children();
        let mut worker = WorkerProcess::spawn_with_streams(&mut command, on_stderr).map_err(internal_error)?;

        // Once the reply exists, the child is no longer needed. The reply is itself a `Result`.
        let reply = path.with_extension(REPLY_EXTENSION);
        let heartbeats = path.with_extension(HEARTBEAT_EXTENSION);
        let count_heartbeats = || heartbeats.metadata().map_or(0, |file| file.len());
        let waited = worker.wait(watchdog::DEFAULT_LIMIT, count_heartbeats, || reply.exists());
        let stdout = worker.drain_stdout();
        let status = worker.kill().map_err(internal_error)?;
        let mut tail = worker.stderr_tail();
        if shows_output {
            // The output is printed in full, and without the tags that the tail has.
            tail.clear();
        }
        node_logs::print_tagged(&stdout, &lock(&stderr));

        match std::fs::read(reply) {
            Ok(json) => serde_json::from_slice(&json)
                .map_err(|error| internal_error(format!("invalid reply from child process: {error}")))?,
            Err(_) if waited.is_err() => Err(unresponsive_child_error()),
            Err(_) => Err(RunError::new(ErrorClass::Crashed, describe_early_exit(status, &tail))),
        }
    }
}

/// Returns `true` if the user has asked for the HTML report of a failure.
pub(crate) fn is_html_requested() -> bool {
    std::env::var(HTML_VAR).is_ok_and(|value| value != "0")
}

/// Returns `true` for `n1`, `n2` and so on.
fn is_node_name(name: &str) -> bool {
    name.strip_prefix('n')
        .is_some_and(|number| number.parse::<u16>().is_ok())
}

fn internal_error(error: impl ToString) -> RunError {
    RunError::new(ErrorClass::Internal, error)
}

/// Returns the error for a child whose watchdog has stopped. No loop or lock of the service can cause that.
fn unresponsive_child_error() -> RunError {
    let limit_s = watchdog::DEFAULT_LIMIT.as_secs();
    internal_error(format!(
        "the process of the run did not respond for {limit_s} s and was killed; check whether it was stopped by a signal or \
         a debugger, or whether the machine is out of memory"
    ))
}

/// Explains why a child process ended without a result, given its exit status and the end of its stderr.
fn describe_early_exit(status: ExitStatus, stderr: &str) -> String {
    let (cause, remedy) = match status.code() {
        Some(_) => ("called `std::process::exit`", "; to stop one node, call `host.exit`"),
        None => ("aborted or crashed", ""),
    };
    let output = if stderr.is_empty() {
        String::new()
    } else {
        format!("; its last output: {stderr}")
    };
    format!("the service {cause} ({status}), which ends the process that all nodes share{remedy}{output}")
}
