//! A data directory backed by an in-memory file system (`schism_disk::files`) that is mounted only for the current process.
//!
//! Each system call blocks the node's thread until the file system's server responds, so operations happen in the order
//! in which the node issues them. The server is in the parent process, and is unaware of the simulation. Before each step of the
//! node, the simulator passes it the time and the active faults. After the step, the simulator queries it for disk
//! activity.
//!
//! The destructors of a crashed process cannot write. The next process gets a new mount, so leftover handles cannot
//! reach its files and the kernel retains no cached state.
//!
//! If the node runs external programs, `schism_linux` mounts the file system for them, and simulates the latency of
//! each sync.

use crate::context::{AbortCause, RunContext};
use crate::disk::linux_namespaces::MountError;
use crate::executor::process_table::ProcessTable;
use crate::host::Host;
use crate::mutex::lock;
use schism_disk::crash_model::CrashModel;
use schism_disk::faults::Damage;
use schism_disk::faults::DiskFaults;
use schism_disk::files::file_system::DiskCounts;
use schism_disk::files::mount::MountedDisk;
use schism_disk::files::mount::disk_server::{DiskConnection, start_disk_server};
use schism_disk::time::DiskTime;
use schism_interpose::file_calls::{descriptor_link, redirect_syncs};
use schism_trace::time::TrueTime;
use schism_trace::{EventKind, HostId, rng};
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, OnceLock};

/// The capacity of a node's file system.
const CAPACITY_BYTES: u64 = 4 << 30;

/// Separates the hash that decides what a power loss keeps from others with the same seed. The bytes spell `file`.
const POWER_LOSS_SALT: u64 = 0x6669_6c65;

/// Where this process mounts data directories, and their server.
struct MountRoot {
    path: PathBuf,
    connection: DiskConnection,
}

static MOUNT_ROOT: OnceLock<MountRoot> = OnceLock::new();

/// Starts to serve the data directories of a child process, and returns the standard input for that process. It must call
/// [`connect_to_parent`].
///
/// # Errors
/// Returns an error if a socket or a thread cannot be created.
pub fn serve_child() -> io::Result<Stdio> {
    Ok(start_disk_server()?.into())
}

/// Makes data directories available in this process, under `root`. Its standard input must come from [`serve_child`], and
/// is empty afterwards.
///
/// # Errors
/// Returns an error if the standard input cannot be replaced, or `root` cannot be created.
///
/// # Panics
/// Panics if it is called twice.
pub fn connect_to_parent(root: &Path) -> io::Result<()> {
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    rustix::stdio::dup2_stdin(File::open("/dev/null")?)?;

    std::fs::create_dir_all(root)?;
    let root = MountRoot {
        // The kernel names an open file by its canonical path.
        path: root.canonicalize()?,
        connection: DiskConnection::new(socket),
    };
    assert!(MOUNT_ROOT.set(root).is_ok(), "a process has one parent");
    Ok(())
}

/// Returns whether the canonical `path` is in a data directory that this process has mounted for itself.
pub fn is_simulated(path: &Path) -> bool {
    MOUNT_ROOT.get().is_some_and(|root| path.starts_with(&root.path))
}

/// Writes the shared mappings of this process back to `disk`.
fn flush_mappings(disk: &MountedDisk) {
    // This calls `syncfs`, which must not count as a sync of the node.
    schism_interpose::without_interposition(|| disk.flush());
}

/// The data directory of a host, which outlives the host's processes.
pub(crate) struct DataDir {
    host: HostId,
    context: Arc<RunContext>,
    processes: Arc<ProcessTable>,
    crash_model: CrashModel,
    path: OnceLock<PathBuf>,
    mount: Mutex<Option<Mount>>,
}

/// A mounted data directory.
struct Mount {
    disk: MountedDisk,
    /// Whether the process has crashed and has not been restarted.
    is_detached: bool,
    /// The numbers of syncs, synced changes and injected failures after the last step.
    last_counts: DiskCounts,
}

impl Mount {
    fn is_external(&self) -> bool {
        self.disk.is_for_traced_processes()
    }
}

impl DataDir {
    /// Creates a data directory that is mounted on first use.
    pub(crate) fn new(
        host: HostId,
        context: Arc<RunContext>,
        processes: Arc<ProcessTable>,
        crash_model: CrashModel,
    ) -> DataDir {
        DataDir {
            host,
            context,
            processes,
            crash_model,
            path: OnceLock::new(),
            mount: Mutex::default(),
        }
    }

    /// Returns the active disk faults of the host.
    fn faults(&self) -> DiskFaults {
        self.context.with_active_faults(|active| {
            let state = active.disk_state(self.host);
            DiskFaults {
                fails: state.fails,
                full: state.full,
                loses_syncs: state.loses_syncs,
                corrupt_ppm: state.corrupt_ppm,
                fails_at: active.single_operation_disk_errors(self.host).collect(),
                power_loss_at: state.power_loss_at,
                torn: state.torn,
            }
        })
    }

    /// Passes the current time and the active faults to the file system.
    fn update_file_system(&self, disk: &mut MountedDisk, now: TrueTime) {
        disk.set_time(DiskTime::after_epoch(self.context.start_date() + now.since_start()));
        disk.set_faults(self.faults());
    }

    fn mount(&self, root: &MountRoot) -> io::Result<PathBuf> {
        let path = root.path.join(self.context.host_name(self.host));
        std::fs::create_dir_all(&path)?;
        redirect_syncs(Host::sync_current_file_system)?;

        let disk = MountedDisk::for_current_thread(root.connection.clone(), &path, self.crash_model, CAPACITY_BYTES)?;
        self.attach(disk);
        Ok(path)
    }

    fn attach(&self, mut disk: MountedDisk) {
        self.update_file_system(&mut disk, self.context.recorder().now());
        self.processes.watch_power(self.host, disk.power_failure_probe());

        // Code of a process that has ended may be the first to use the directory.
        let is_detached = self.processes.is_halted(self.host);
        disk.set_power(!is_detached);

        *lock(&self.mount) = Some(Mount {
            disk,
            is_detached,
            last_counts: DiskCounts::default(),
        });
    }

    /// Returns the path of the directory, and mounts it on first use. If that fails, aborts the run and panics.
    pub(crate) fn path(&self) -> &Path {
        if let Some(path) = self.path.get() {
            return path;
        }

        let Some(root) = MOUNT_ROOT.get() else {
            let reason = "host.data_dir() requires one process per run: leave `isolation` set to \"process\"";
            self.abort_and_panic(AbortCause::NoMountNamespace, reason.into());
        };

        if lock(&self.mount).is_some() {
            let reason = "a program already uses the data directory: call host.data_dir() before starting the program";
            self.abort_and_panic(AbortCause::SimulatorLimit, reason.into());
        }

        match self.mount(root) {
            Ok(path) => self.path.get_or_init(|| path),
            Err(error) => self.abort_and_panic(AbortCause::MissingRequirement, MountError::Io(error).to_string()),
        }
    }

    fn abort_and_panic(&self, cause: AbortCause, reason: String) -> ! {
        self.context.abort(cause, reason.clone());
        panic!("{reason}")
    }

    /// Serves the directory to external programs through a FUSE device.
    pub(crate) fn serve(&self, device: File) {
        if lock(&self.mount).is_none() {
            self.attach(MountedDisk::for_traced_processes(self.crash_model, CAPACITY_BYTES));
        }

        let served = self.with_disk(|disk| schism_interpose::without_interposition(|| disk.serve_device(device)));
        if let Some(Err(error)) = served {
            self.abort_on_mount_error(error);
        }
    }

    fn abort_on_mount_error(&self, error: io::Error) {
        self.context
            .abort(AbortCause::MissingRequirement, MountError::Io(error).to_string());
    }

    /// Calls `f` with the disk, unless the directory has never been used.
    pub(crate) fn with_disk<T>(&self, f: impl FnOnce(&mut MountedDisk) -> T) -> Option<T> {
        lock(&self.mount).as_mut().map(|mount| f(&mut mount.disk))
    }

    /// Makes everything in the directory durable, including the shared mappings of this process.
    pub(crate) fn sync(&self) {
        let Some(mount) = &*lock(&self.mount) else { return };
        if !mount.is_detached {
            flush_mappings(&mount.disk);
        }
        mount.disk.sync_all();
    }

    /// Performs the host's call of `syncfs` on a `descriptor`, or of `sync`, subject to the disk faults. Returns whether it
    /// has succeeded, or `None` if it does not concern this directory.
    pub(crate) fn sync_file_system(&self, descriptor: Option<i32>) -> Option<bool> {
        let dir = self.path.get()?;
        if let Some(descriptor) = descriptor
            && !descriptor_link(descriptor).read_link().ok()?.starts_with(dir)
        {
            return None;
        }

        self.with_disk(|disk| {
            flush_mappings(disk);
            disk.sync_file_system()
        })
    }

    /// Prepares the file system for a step of its host.
    pub(crate) fn begin_step(&self, now: TrueTime) {
        self.with_disk(|disk| self.update_file_system(disk, now));
    }

    /// Records the disk activity of the last step and returns the number of its syncs. If power was lost
    /// during a system call, also returns the ID of the fault that caused it.
    pub(crate) fn end_step(&self) -> (u64, Option<u32>) {
        let mut mount = lock(&self.mount);
        let Some(mount) = &mut *mount else {
            return (0, None);
        };

        let status = mount.disk.status();
        if status.has_other_thread {
            self.abort_if_used_by_other_thread(mount);
        }
        if mount.is_detached {
            return (0, None);
        }

        let counts = status.counts;
        // `schism_linux` simulates the syncs of external programs.
        let syncs = if mount.is_external() {
            0
        } else {
            counts.syncs - mount.last_counts.syncs
        };
        let writes = counts.synced_changes - mount.last_counts.synced_changes;
        let failures = counts.failures - mount.last_counts.failures;
        mount.last_counts = counts;

        if syncs > 0 {
            self.context
                .recorder()
                .record(self.host, EventKind::Sync { writes: writes as u32 });
        }
        if failures > 0 {
            self.context.report_disk_failure(self.host);
        }

        let power_loss = if status.has_power_failed {
            self.faults().power_loss_at
        } else {
            None
        };
        (syncs, power_loss.map(|point| point.fault_id))
    }

    fn abort_if_used_by_other_thread(&self, mount: &Mount) {
        if let Some(thread) = mount.disk.other_thread() {
            let node = self.context.host_name(self.host);
            let reason = format!(
                "another thread than that of {node} (`{thread}`) used its data directory, so the run cannot be repeated"
            );
            self.context.abort(AbortCause::Threads, reason);
        }
    }

    /// Returns whether a power loss would discard any change.
    pub(crate) fn is_dirty(&self) -> bool {
        self.with_disk(|disk| disk.is_dirty()) == Some(true)
    }

    /// Simulates a power loss and returns the number of discarded changes.
    pub(crate) fn power_off(&self, torn: bool) -> u32 {
        let mut mount = lock(&self.mount);
        let Some(mount) = &mut *mount else { return 0 };
        mount.is_detached = true;

        let now = self.context.recorder().now();
        self.update_file_system(&mut mount.disk, now);
        mount.disk.set_faults(DiskFaults { torn, ..self.faults() });

        let seed = rng::hash(
            self.context.seed(),
            &[POWER_LOSS_SALT, u64::from(self.host.0), now.as_nanos()],
        );
        let lost = mount.disk.lose_power(seed);
        mount.disk.set_power(false);

        for description in lost.descriptions {
            self.context.report_lost_data(self.host, description);
        }
        (lost.writes + lost.dir_entries) as u32
    }

    /// Detaches the directory from a crashed process. The writes of that process are kept.
    pub(crate) fn detach(&self) {
        if let Some(mount) = lock(&self.mount).as_mut().filter(|mount| !mount.is_detached) {
            mount.is_detached = true;
            // A killed process runs no destructors, and the kernel still writes back its shared mappings.
            if !mount.is_external() {
                flush_mappings(&mount.disk);
                mount.disk.set_power(false);
            }
        }
    }

    /// Damages a file of a detached directory. Returns `false` if none matches `pattern`.
    pub(crate) fn damage(&self, pattern: &str, random: u64, damage: Damage) -> bool {
        self.with_disk(|disk| disk.damage_file(pattern.into(), random, damage)) == Some(true)
    }

    /// Calls `visit` with the path and the contents of each file. Returns `false` if the directory has never been used.
    pub(crate) fn export(&self, visit: &mut dyn FnMut(&str, &[u8])) -> bool {
        let mount = lock(&self.mount);
        let Some(mount) = &*mount else { return false };

        for (path, contents) in mount.disk.export() {
            visit(&path, &contents);
        }
        true
    }

    /// Erases a detached directory.
    pub(crate) fn wipe(&self) {
        self.with_disk(|disk| disk.wipe());
    }

    /// Remounts the directory for a new process.
    pub(crate) fn power_on(&self) {
        let mut mount = lock(&self.mount);
        let Some(mount) = mount.as_mut().filter(|mount| mount.is_detached) else {
            return;
        };

        mount.is_detached = false;
        if let Err(error) = mount.disk.restart() {
            self.abort_on_mount_error(error);
        }
        mount.last_counts = mount.disk.status().counts;
    }
}
