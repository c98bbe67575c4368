//! The state that the processes of a host share. It outlives crashes, and ends with a power loss.

use super::assertion_file::AssertionFile;
use super::clock::{CLOCK_FILE, Clock};
use super::cpuid_patch;
use super::descriptor::{Descriptor, Object, OpenFile};
use super::file_times::FileTimes;
use super::futex::Futexes;
use super::hardware::REAL_MACHINE;
use super::image;
use super::inotify::Inotify;
use super::process::Process;
use super::sandbox::{Sandbox, WRITABLE_ROOT, diagnose};
use super::signals::{SignalState, StopEvent};
use super::tracee::Tracee;
use super::unix::SocketName;
use crate::child::ChildEnds;
use crate::command::ResolvedCommand;
use crate::error::cannot;
use crate::exit_description::file_name;
use crate::{DATA_DIR, ProcessError};
use nix::libc::{CLOCK_REALTIME, SIGCONT, SIGKILL, SIGSTOP, STDERR_FILENO, STDIN_FILENO, STDOUT_FILENO};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use rand::Rng;
use schism_sim::host::inspection::{HostPrograms, ProcessInfo};
use schism_sim::host::unsupported_calls::{CallRecord, UnsupportedCall};
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::hosts_file;
use schism_trace::rng;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::rc::{Rc, Weak};

/// The files that commands have installed on a host, each with the number of disk wipes before it.
#[derive(Default)]
struct InstalledFiles(RefCell<BTreeSet<(u32, String)>>);

/// Random numbers that depend only on the current millisecond and on how many were taken during it. If the shrinker
/// removes an operation, the decisions at other times therefore stay as they were.
struct TimedRandom {
    seed: u64,
    /// The last millisecond in which a number was taken.
    last_ms: Cell<u64>,
    /// The position of the last number within that millisecond.
    count: Cell<u64>,
}

impl TimedRandom {
    fn new(host: &Host, stream: u64) -> TimedRandom {
        let keys = [stream, host.id().0.into(), host.reboot_count().into()];
        TimedRandom {
            seed: rng::hash(host.sim_state().seed(), &keys),
            last_ms: Cell::new(0),
            count: Cell::new(0),
        }
    }

    fn next(&self, host: &Host) -> u64 {
        let now_ms = host.now().as_millis();
        if now_ms > self.last_ms.get() {
            self.last_ms.set(now_ms);
            self.count.set(0);
        } else {
            self.count.update(|count| count + 1);
        }
        rng::hash(self.seed, &[self.last_ms.get(), self.count.get()])
    }
}

/// The simulated kernel of a host.
pub(super) struct Machine {
    pub host: Host,
    pub clock: Rc<Clock>,
    pub futexes: Futexes,
    pub file_times: FileTimes,
    /// Whether the data directory is on the host's simulated disk. It is in memory if no fault can affect it, which is
    /// faster and does not need FUSE.
    pub has_simulated_disk: bool,
    pub signals: Rc<SignalState>,
    /// The Unix sockets that have a name, by their `sockaddr_un`.
    pub unix_sockets: RefCell<BTreeMap<SocketName, Weak<OpenFile>>>,
    pub inotify_instances: RefCell<Vec<Weak<Inotify>>>,
    /// The inode number of the last simulated file that was opened.
    last_inode: Cell<u64>,
    /// The number of times that a process has ended, stopped or continued.
    pub state_changes: Cell<u64>,
    /// The processes, oldest first.
    pub processes: RefCell<Vec<Rc<Process>>>,
    scheduling: TimedRandom,
    entropy: TimedRandom,
    pub assertions: AssertionFile,
    pub sandbox: Sandbox,
}

impl Machine {
    pub(super) fn new(host: &Host, data_dir: &Path) -> Result<Machine, ProcessError> {
        const SCHEDULING_STREAM: u64 = 0;
        const ENTROPY_STREAM: u64 = 1;

        let topology = host.sim_state().with_active_faults(|active| active.topology().clone());
        let mut sandbox = Sandbox::new(topology.dns_name(host.id()), &hosts_file(&topology))?;
        sandbox
            .place_data_dir(data_dir)
            .map_err(cannot("mount the data directory"))?;

        let clock = Clock::new(host, &sandbox.outside_path(CLOCK_FILE)).map_err(cannot("create the clock"))?;
        let root = sandbox
            .outside_path(WRITABLE_ROOT)
            .metadata()
            .map_err(cannot("access a sandbox"))?;
        let file_times = FileTimes::new(&root, clock.read(CLOCK_REALTIME));

        let sim_state = host.sim_state();
        sim_state.with_inputs(|inputs| inputs.machine.clone_from(&REAL_MACHINE));

        Ok(Machine {
            host: host.clone(),
            clock: Rc::new(clock),
            futexes: Futexes::default(),
            file_times,
            has_simulated_disk: sim_state.is_node(host.id()) && sim_state.expects_disk_faults(),
            signals: Rc::default(),
            unix_sockets: RefCell::default(),
            inotify_instances: RefCell::default(),
            last_inode: Cell::new(0),
            state_changes: Cell::new(0),
            processes: RefCell::default(),
            scheduling: TimedRandom::new(host, SCHEDULING_STREAM),
            entropy: TimedRandom::new(host, ENTROPY_STREAM),
            assertions: AssertionFile::new(&sandbox)?,
            sandbox,
        })
    }

    /// Returns a random number below `bound` for a scheduling decision.
    pub(super) fn random_below(&self, bound: u64) -> u64 {
        rng::scale_below(self.scheduling.next(&self.host), bound)
    }

    /// Fills `bytes` with random numbers for a program.
    pub(super) fn fill_random(&self, bytes: &mut [u8]) {
        rng::stream(self.entropy.next(&self.host), "entropy").fill_bytes(bytes);
    }

    /// Opens a simulated file with the flags of open(2).
    pub(super) fn open(&self, object: Object, flags: i32) -> Rc<OpenFile> {
        self.last_inode.update(|inode| inode + 1);
        Rc::new(OpenFile::new(object, self.last_inode.get(), flags))
    }

    /// Wakes the threads that wait for changes which have been made to files.
    pub(super) fn check_watched_files(&self) {
        let mut instances = self.inotify_instances.borrow_mut();
        instances.retain(|instance| instance.strong_count() > 0);
        for instance in instances.iter().filter_map(Weak::upgrade) {
            instance.check_for_events();
        }
    }

    /// Returns the process that has this ID in the sandbox.
    pub(super) fn process(&self, id: u32) -> Option<Rc<Process>> {
        let processes = self.processes.borrow();
        processes
            .iter()
            .find(|process| process.sandbox_id() == Some(id))
            .cloned()
    }

    /// Creates the process of a command. It is stopped before its first instruction.
    pub(super) fn start_program(
        &self,
        command: &ResolvedCommand,
        ends: ChildEnds,
    ) -> Result<Rc<Process>, ProcessError> {
        if command.data_dir != self.sandbox.data_dir() {
            return Err(ProcessError::Unsupported("two data directories on one host".into()));
        }

        // A new mount has none of the pages that the kernel cached before a power loss.
        if self.has_simulated_disk && self.processes.borrow().is_empty() {
            self.mount_disk()?;
        }
        for (name, contents) in command.files {
            self.install_file(name, contents)?;
        }
        self.sandbox
            .provide(&command.paths)
            .map_err(cannot("create the fixed paths of a program"))?;
        for path in &command.named_files {
            self.record_named_file(path);
        }

        let stdout = match ends.stdout {
            Some(pipe) => Object::PipeWriter(pipe),
            None => Object::Output(ends.output.clone()),
        };
        let no_flags = 0;
        let open = |object| Descriptor::Simulated(self.open(object, no_flags));
        let descriptors = BTreeMap::from([
            (STDIN_FILENO, open(Object::PipeReader(ends.stdin))),
            (STDOUT_FILENO, open(stdout)),
            (STDERR_FILENO, open(Object::Output(ends.output.clone()))),
        ]);

        let leader = self.sandbox.exec(command)?;
        let process = self.add_process(Process {
            status: Some(ends.status),
            ..Process::new(leader, descriptors, ends.output)
        });
        if let Err(error) = self.on_exec(&process) {
            self.end_process(&process, None);
            return Err(error);
        }
        Ok(process)
    }

    fn mount_disk(&self) -> Result<(), ProcessError> {
        let fuse_device = self.sandbox.mount_fuse().map_err(|error| {
            ProcessError::Environment(diagnose().explain(format!("cannot mount the simulated disk: {error}")))
        })?;
        self.host.serve_data_dir(fuse_device);

        let device_number = self.sandbox.data_device().map_err(cannot("find the simulated disk"))?;
        self.file_times.set_disk_device(device_number);
        Ok(())
    }

    /// Creates a file as [`Command::file`](crate::Command::file) describes.
    fn install_file(&self, name: &str, contents: &str) -> Result<(), ProcessError> {
        let path = self.sandbox.data_dir().join(name).display().to_string();
        let installed = self.host.run_local::<InstalledFiles>();
        let is_new = installed
            .0
            .borrow_mut()
            .insert((self.host.disk_wipe_count(), path.clone()));

        let was_installed_on_this_disk = !is_new && self.sandbox.is_in_data_dir(Path::new(&path));
        if was_installed_on_this_disk || self.sandbox.has_file(&path) {
            return Ok(());
        }
        self.host
            .install_in_data_dir(|| self.sandbox.create_file(&path, contents.as_bytes()))
    }

    pub(super) fn add_process(&self, process: Process) -> Rc<Process> {
        let process = Rc::new(process);
        self.processes.borrow_mut().push(process.clone());
        process
    }

    /// Prepares a process that has loaded a new program.
    pub(super) fn on_exec(&self, process: &Process) -> Result<(), ProcessError> {
        let tracee = process.leader;
        let program = tracee
            .proc_path("exe")
            .read_link()
            .map_err(cannot("identify a program"))?;
        self.record_executable(&program, process);

        // The output of a wrapper such as `env` takes the name of the program that replaces it.
        let previous_program = process.program.replace(program.display().to_string());
        let replaces_program = !previous_program.is_empty();
        if replaces_program && process.is_started_by_command() {
            process.output.program.replace(file_name(&program));
        }

        process.reset_after_exec();
        self.signals.events.notify();

        let mut random_bytes = [0; 16];
        self.fill_random(&mut random_bytes);
        image::prepare(tracee, random_bytes)?;
        if *cpuid_patch::IS_NEEDED {
            self.patch_cpuid(tracee, None)?;
        }
        Ok(())
    }

    /// Calls [`cpuid_patch::apply`], and records for the report if the program could still find `rdrand`.
    pub(super) fn patch_cpuid(&self, tracee: Tracee, address: Option<u64>) -> Result<(), ProcessError> {
        let is_complete = cpuid_patch::apply(tracee, address)?;
        if !is_complete && std::arch::is_x86_feature_detected!("rdrand") {
            self.host
                .sim_state()
                .with_limits(|limits| limits.has_hardware_randomness = true);
        }
        Ok(())
    }

    pub(super) fn record_unsupported_call(&self, call: UnsupportedCall) {
        let record = CallRecord {
            host: self.host.id(),
            time: self.host.scenario_time(),
            call,
        };
        self.host.sim_state().with_limits(|limits| limits.add_call(record));
    }

    /// Records the routine calls that may be why `process` has just failed.
    pub(super) fn record_recent_routine_calls(&self, process: &Process) {
        for call in process.routine_calls.borrow().recent() {
            self.record_unsupported_call(call);
        }
    }

    /// Kills a process unless it has ended, and waits until it is gone. `wait_status` is `None` if the simulator ends
    /// the process, which its [`Child`](crate::Child) then does not learn.
    pub(super) fn end_process(&self, process: &Rc<Process>, wait_status: Option<i32>) {
        let is_this = |known: &Rc<Process>| Rc::ptr_eq(known, process);
        let Some(index) = self.processes.borrow().iter().position(is_this) else {
            return;
        };
        self.processes.borrow_mut().remove(index);

        process.kill_and_reap();
        self.sandbox.reap_orphans();

        let has_failed = wait_status.is_some_and(|status| status != 0);
        if has_failed {
            self.record_recent_routine_calls(process);
        }

        process.release_resources();
        process.report_exit(wait_status.map(ExitStatus::from_raw));

        self.state_changes.update(|count| count + 1);
        self.check_watched_files();
        self.futexes.wake_shared();
        self.signals.events.notify();
        self.end_killed_processes();
    }

    /// Applies the effects of a signal that has just been sent to some process.
    pub(super) fn on_signal_sent(&self, signal: i32) {
        self.signals.events.notify();
        match signal {
            SIGKILL => self.end_killed_processes(),
            // A stopped thread never takes the signal, so it stays pending until the kernel discards it for a `SIGCONT`.
            SIGSTOP | SIGCONT => {
                for process in self.processes.borrow().iter() {
                    let threads = process.threads.borrow();
                    let is_stopped = threads.iter().any(|(thread, _)| thread.has_pending(SIGSTOP));
                    if is_stopped != process.is_stopped.get() {
                        process.is_stopped.set(is_stopped);
                        self.notify_parent(process);
                    }
                }
            }
            _ => {}
        }
    }

    /// Tells the parent of `child` that it has stopped or continued.
    fn notify_parent(&self, child: &Process) {
        let event = if child.is_stopped.get() {
            StopEvent::Stopped
        } else {
            StopEvent::Continued
        };
        child.unreported_event.set(Some(event));
        self.state_changes.update(|count| count + 1);

        let parent_id = child.leader.status().ok().and_then(|status| status.parent());
        let processes = self.processes.borrow();
        if let Some(parent) = processes.iter().find(|process| Some(process.leader.0) == parent_id)
            && !parent.ignores_child_stops.get()
        {
            parent
                .child_signal
                .set(child.sandbox_id().map(|id| event.signal_info(id)));
            parent.leader.kill(Signal::SIGCHLD);
        }
    }

    /// Ends the targets of a `SIGKILL`, which takes effect without a stop.
    fn end_killed_processes(&self) {
        let processes = self.processes.borrow().clone();
        for process in processes {
            if process.leader.has_pending(SIGKILL) {
                self.end_process(&process, Some(SIGKILL));
            }
        }
    }
}

impl HostPrograms for Machine {
    fn processes(&self) -> Vec<ProcessInfo> {
        let describe = |process: &Rc<Process>| {
            let name = file_name(&*process.program.borrow());
            let is_piped = process
                .file(STDOUT_FILENO)
                .is_some_and(|stdout| matches!(stdout.object, Object::PipeWriter(_)));
            let is_auxiliary = is_piped || ["sh", "bash", "dash"].contains(&name.as_str());
            ProcessInfo {
                pid: process.leader.0.as_raw(),
                name,
                is_auxiliary,
            }
        };
        self.processes.borrow().iter().map(describe).collect()
    }

    fn send_signal(&self, pid: i32, signal: &str) -> bool {
        let Ok(signal) = format!("SIG{signal}").parse() else {
            return false;
        };
        Tracee(Pid::from_raw(pid)).kill(signal);
        self.on_signal_sent(signal as i32);
        true
    }

    fn detach(&self, pid: i32) {
        // A debugger that this thread starts would inherit them.
        super::raw::remove_traps();

        let processes = self.processes.borrow();
        for process in processes.iter().filter(|process| process.leader.0.as_raw() == pid) {
            process.leader.kill(Signal::SIGSTOP);
            for (thread, _) in process.threads.borrow().iter() {
                thread.detach();
            }
        }
    }

    fn data_dir_in_memory(&self) -> Option<PathBuf> {
        (!self.has_simulated_disk).then(|| self.sandbox.outside_path(DATA_DIR))
    }

    fn write_back(&self) -> std::io::Result<()> {
        if self.has_simulated_disk {
            self.sandbox.write_back()
        } else {
            Ok(())
        }
    }
}
