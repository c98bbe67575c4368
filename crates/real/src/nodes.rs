//! The processes of the nodes: started in the network of their host, and killed, paused and started again by faults. Where a
//! scenario breaks disks, each node has one of its own.

use super::clock::monotonic_ns;
use super::namespace::Networks;
use super::own::{self, PANICKED};
use super::subject::Line;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use schism::trace::HostId;
use schism_files::faults::Faults;
use schism_files::mount::{Disk, User};
use schism_files::power::Lost;
use schism_files::promise::Promise;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// How many lines of a process's output are shown when it ends by itself.
const LAST_LINES: usize = 8;
/// How much a node's disk holds: in memory, and only what is written.
const DISK_BYTES: u64 = 2 << 30;
/// How long after its end a node on a disk that breaks is started again, as by a supervisor.
const RESTART_NS: u64 = 1_000_000_000;
/// How often a killed process is looked after.
const WAIT: Duration = Duration::from_micros(200);

/// Why a node's processes do not run.
pub(crate) struct Ended {
    /// In words.
    pub why: String,
    /// What a node of our own said when it panicked, if that is why.
    pub panic: Option<String>,
}

impl From<String> for Ended {
    fn from(why: String) -> Ended {
        Ended { why, panic: None }
    }
}

/// What there is to say of a node that runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Tended {
    /// It ended by itself, with these last words, and will be started again.
    pub ended: Option<String>,
    /// It has synced its disk for the first time since its start.
    pub has_synced: bool,
    /// A fault has made its disk fail, or return something wrong, since it was looked after last.
    pub has_failed: bool,
}

/// Takes what a node's process writes to standard output, if that is events.
pub(crate) type Listener = Arc<dyn Fn(ChildStdout)>;

/// The processes of one node.
pub(crate) struct Node {
    host: HostId,
    folder: PathBuf,
    lines: Vec<Line>,
    listener: Listener,
    /// Those that run, with their index among the lines. Each leads a process group of its own.
    running: Vec<(usize, Child)>,
    /// Those that are still to be started, and when by the monotonic clock.
    waiting: Vec<(u64, usize)>,
    disk: Option<Disk>,
    /// How often the disk was synced when the node started.
    syncs: Option<u64>,
    /// How often its disk has failed so far.
    failures: u64,
}

impl Node {
    /// The processes of a node with this data folder, not started yet. `disk`: what to put on the folder.
    ///
    /// # Errors
    /// When its files cannot be written, or the disk cannot be mounted.
    pub(crate) fn new(
        host: HostId,
        folder: &str,
        lines: Vec<Line>,
        listener: Listener,
        disk: Option<Promise>,
    ) -> io::Result<Node> {
        let folder = PathBuf::from(folder);
        fs::create_dir_all(&folder)?;
        let disk = disk.map(|promise| Disk::new(&folder, promise, DISK_BYTES, User::Processes)).transpose()?;
        for (name, text) in lines.iter().flat_map(|line| &line.files) {
            fs::write(folder.join(name), text)?;
        }
        let (running, waiting, syncs, failures) = (Vec::new(), Vec::new(), None, 0);
        let node = Node { host, folder, lines, listener, running, waiting, disk, syncs, failures };
        node.settle();
        Ok(node)
    }

    /// Plans the start of all processes; [`Node::tend`] starts each when its time has come.
    pub(crate) fn start(&mut self) {
        self.start_at(monotonic_ns());
    }

    fn start_at(&mut self, at_ns: u64) {
        let due = |line: &Line| at_ns + line.after_ms * 1_000_000;
        self.waiting = self.lines.iter().enumerate().map(|(index, line)| (due(line), index)).collect();
        self.syncs = self.disk.as_ref().map(|disk| disk.files().counts().0);
    }

    /// Starts what is due, and looks after what runs. `has_begun`: the run has.
    ///
    /// # Errors
    /// When a process cannot be started, or has ended by itself; with its last words. During a run on disks that break it is
    /// started again instead.
    pub(crate) fn tend(&mut self, networks: &Arc<Networks>, has_begun: bool) -> Result<Tended, Ended> {
        let now_ns = monotonic_ns();
        let due: Vec<usize> =
            self.waiting.extract_if(.., |(at_ns, _)| *at_ns <= now_ns).map(|(_, line)| line).collect();
        for index in due {
            let line = &self.lines[index];
            let program = &line.command[0];
            let failed = |error: io::Error| match error.kind() {
                io::ErrorKind::NotFound => format!("there is no program `{program}`"),
                _ => format!("`{program}` cannot be started on {}: {error}", self.host),
            };
            self.disk.as_mut().map_or(Ok(()), Disk::power_on).map_err(failed)?;
            let output = OpenOptions::new().create(true).append(true).open(log(&self.folder, index)).map_err(failed)?;
            let spawn = || spawn(line, &self.folder, output);
            let mut child = networks.within(self.host, spawn).and_then(|spawned| spawned).map_err(failed)?;
            if let Some(output) = child.stdout.take() {
                (self.listener)(output);
            }
            self.running.push((index, child));
        }
        for (index, child) in &mut self.running {
            if let Ok(Some(status)) = child.try_wait() {
                let program = &self.lines[*index].command[0];
                let said = last_lines(&log(&self.folder, *index));
                let is_ours = self.lines[*index].input.is_some();
                let why = format!("`{program}` on {} ended by itself ({status}); it said last:\n{said}", self.host);
                let panic = (is_ours && status.code() == Some(PANICKED)).then(|| own::panic_said(&said));
                if has_begun && panic.is_none() && self.disk.is_some() {
                    self.kill();
                    self.start_at(now_ns + RESTART_NS);
                    return Ok(Tended { ended: Some(why), ..Tended::default() });
                }
                return Err(Ended { why, panic });
            }
        }
        let Some(disk) = &self.disk else { return Ok(Tended::default()) };
        let (syncs, failures) = disk.files().counts();
        let has_synced = self.syncs.take_if(|then| syncs > *then).is_some();
        let has_failed = std::mem::replace(&mut self.failures, failures) < failures;
        Ok(Tended { ended: None, has_synced, has_failed })
    }

    /// Kills all processes, as by `kill -9`. What they have written stays.
    pub(crate) fn kill(&mut self) {
        self.waiting.clear();
        self.signal(Signal::SIGKILL);
        for (_, mut child) in self.running.drain(..) {
            while matches!(child.try_wait(), Ok(None)) {
                // Whoever waits for a disk without power does so until it is unmounted, dead or not.
                self.disk.iter_mut().filter(|disk| disk.files().is_off()).for_each(Disk::unmount);
                std::thread::sleep(WAIT);
            }
        }
    }

    /// Kills all processes, and takes the power from the disk. Returns what is lost, drawn from `seed` if the disk tears.
    pub(crate) fn power_off(&mut self, seed: u64) -> Lost {
        // First of all: what they do from now on must not count.
        self.signal(Signal::SIGKILL);
        let lost = self.disk.as_mut().map(|disk| disk.power_off(seed));
        self.kill();
        lost.unwrap_or_default()
    }

    /// Whether the power went at an operation of the disk, and nobody has acted on it yet.
    pub(crate) fn has_struck(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.files().is_off())
    }

    /// All that is on its disk is durable.
    pub(crate) fn settle(&self) {
        self.disk.iter().for_each(|disk| disk.files().sync_all());
    }

    /// Other faults of its disk than before hold from now on.
    pub(crate) fn set_faults(&self, faults: Faults) {
        if let Some(disk) = &self.disk {
            disk.files().set_faults(faults);
        }
    }

    /// Stops all processes where they are.
    pub(crate) fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Lets them go on.
    pub(crate) fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) {
        for (_, child) in &self.running {
            // A group that is gone needs no signal.
            let _ = killpg(Pid::from_raw(child.id() as i32), signal);
        }
    }
}

/// Where a process's output is: beside the folder, or a power loss would take it.
fn log(folder: &Path, index: usize) -> PathBuf {
    folder.with_extension(format!("output-{index}.log"))
}

fn spawn(line: &Line, folder: &Path, output: File) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;
    let mut child = Command::new(&line.command[0])
        .args(&line.command[1..])
        .current_dir(folder)
        .stdin(if line.input.is_some() { Stdio::piped() } else { Stdio::null() })
        .stdout(if line.input.is_some() { Stdio::piped() } else { output.try_clone()?.into() })
        .stderr(output)
        .process_group(0)
        .spawn()?;
    if let (Some(input), Some(mut stdin)) = (&line.input, child.stdin.take()) {
        stdin.write_all(input.as_bytes())?;
    }
    Ok(child)
}

/// The end of a file.
pub(crate) fn last_lines(file: &Path) -> String {
    let text = fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LAST_LINES)..].join("\n")
}
