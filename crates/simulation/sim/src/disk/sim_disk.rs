//! A node's simulated disk, exposed as a [`BlockDevice`].
//!
//! The crash model comes from [`schism_disk`], whose simulated file system also uses it. A **process
//! crash** keeps all writes, because the operating system still flushes them. A **power loss** discards writes that
//! were not durable. If torn writes are enabled, some sectors of those writes still reach the disk, including sectors
//! of a write that was in progress. A torn write past the end of the device is an append under [`CrashModel::Posix`].
//!
//! In both cases the process's handle becomes invalid. Otherwise a database that flushes on drop would turn a power
//! loss into a clean shutdown.
//!
//! After a **failed sync**, the unsynced pages stay readable until the power fails, but no later sync writes them
//! unless they are changed again. See [`SimFile::fail_sync`](Content::fail_sync).
//!
//! The device is sparse, like a file that `ftruncate` has extended. On a **full disk**, it cannot grow, and a write to a
//! page that was never written also fails.
//!
//! A sync takes no simulated time, because a database may call it synchronously during a commit. Instead, the writer
//! waits for [`Host::disk_latency`](crate::host::Host::disk_latency) *before* it syncs, so that power can be lost
//! between the write and the sync. No write can therefore be made during a sync.

use super::block_device::{BlockDevice, MemoryDevice};
use super::data_dir::DataDir;
use crate::context::RunContext;
use crate::executor::process_table::{ProcessTable, StorageFailure};
use crate::mutex::lock;
use schism_disk::crash_model::{CrashModel, DurableHorizon};
use schism_disk::faults::{DiskOperationCounter, IoOutcome};
use schism_disk::sim_file::SimFile as Content;
use schism_disk::time::DiskTime;
use schism_faults::active_faults::DiskState;
use schism_faults::kinds::CorruptFile;
use schism_faults::schedule::FaultSubject;
use schism_trace::rng;
use schism_trace::{EventKind, HostId};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The latency of a sync on a healthy disk.
const SYNC_LATENCY: Duration = Duration::from_millis(1);

// These salts make the disk's random decisions independent. Their bytes spell `tear`, `dama` and `bits`.
const TORN_WRITE_SALT: u64 = 0x7465_6172;
const DAMAGE_SALT: u64 = 0x6461_6d61;
const BIT_FLIP_SALT: u64 = 0x6269_7473;

/// The disk of a host, which outlives the host's processes.
pub(crate) struct Disk {
    host: HostId,
    context: Arc<RunContext>,
    processes: Arc<ProcessTable>,
    /// Applies a power loss to the rest of the host. A write or a sync can trigger one.
    on_power_loss: Box<dyn Fn() + Send + Sync>,
    state: Mutex<DiskInner>,
    /// The data directory, for services that use files.
    pub(crate) data_dir: DataDir,
}

#[derive(Default)]
struct DiskInner {
    /// The content. Changes are timestamped with operation numbers.
    content: Content,
    counter: DiskOperationCounter,
    /// The last operation that made everything durable.
    synced: u64,
    /// The number of the process that may use the disk. Handles of earlier processes are invalid.
    process: u64,
    /// The last problem that this process had with the disk.
    last_failure: Option<StorageFailure>,
    /// The number of reads so far.
    reads: u64,
    /// Whether the disk has lost power.
    is_off: bool,
    /// Whether the most recent sync reported success without persisting data.
    has_lost_sync: bool,
    /// The number of times that the disk has been erased.
    wipes: u32,
    power_losses: u32,
}

impl DiskInner {
    /// Invalidates the handles of the current process.
    fn detach(&mut self) {
        self.process += 1;
        self.last_failure = None;
        self.counter.reset_write_position();
    }

    /// Marks the unsynced pages as clean without writing them.
    fn fail_sync(&mut self) {
        let now = DiskTime::of_operation(self.counter.operation_count());
        self.content.fail_sync(CrashModel::Ext4, now);
    }
}

impl Disk {
    pub(crate) fn new(
        host: HostId,
        context: Arc<RunContext>,
        processes: Arc<ProcessTable>,
        crash_model: CrashModel,
        on_power_loss: Box<dyn Fn() + Send + Sync>,
    ) -> Disk {
        let data_dir = DataDir::new(host, context.clone(), processes.clone(), crash_model);
        Disk {
            host,
            context,
            processes,
            on_power_loss,
            state: Mutex::default(),
            data_dir,
        }
    }

    /// Returns a handle for the current process.
    pub(crate) fn open(self: &Arc<Disk>) -> DiskFile {
        DiskFile {
            disk: self.clone(),
            process: lock(&self.state).process,
        }
    }

    /// Returns the latency of a sync under the active faults.
    pub(crate) fn sync_latency(&self) -> Duration {
        SYNC_LATENCY + self.faults().extra
    }

    /// Returns the durable content, unless the disk is off or has lost a sync.
    pub(crate) fn durable_copy(&self) -> Option<MemoryDevice> {
        let state = lock(&self.state);
        if state.is_off || state.has_lost_sync {
            return None;
        }

        Some(MemoryDevice::new(state.content.durable_bytes()))
    }

    /// Returns the number of writes and syncs so far, provided that all writes are durable.
    pub(crate) fn operations_if_synced(&self) -> Option<u64> {
        let state = lock(&self.state);
        let is_durable = !state.is_off && !state.has_lost_sync && state.content.is_durable();
        is_durable.then_some(state.counter.operation_count())
    }

    pub(crate) fn has_unsynced_writes(&self) -> bool {
        !lock(&self.state).content.is_durable() || self.data_dir.is_dirty()
    }

    pub(crate) fn wipe_count(&self) -> u32 {
        lock(&self.state).wipes
    }

    pub(crate) fn power_loss_count(&self) -> u32 {
        lock(&self.state).power_losses
    }

    /// Records the data directory's activity in the last step, and returns the number of its syncs.
    pub(crate) fn end_step(&self) -> u64 {
        let (syncs, power_loss_fault) = self.data_dir.end_step();
        if let Some(fault) = power_loss_fault {
            self.power_off(self.faults().torn);
            self.processes.push_power_loss(fault);
        }
        syncs
    }

    /// Makes the device and the data directory durable, regardless of faults.
    pub(crate) fn make_durable(&self) {
        let mut state = lock(&self.state);
        state.content.sync();
        state.synced = state.counter.operation_count();
        self.data_dir.sync();
    }

    /// Detaches the disk from its process and erases it.
    pub(crate) fn wipe(&self) {
        self.detach();

        let mut state = lock(&self.state);
        state.content = Content::default();
        state.wipes += 1;
        drop(state);

        self.data_dir.wipe();
    }

    /// Detaches the disk from a crashed process.
    pub(crate) fn detach(&self) {
        lock(&self.state).detach();
        self.data_dir.detach();
    }

    /// Halts the host, and discards the unsynced changes of its block device and of its data directory. If `torn` is
    /// set, a random part of them survives.
    pub(crate) fn power_off(&self, torn: bool) {
        self.processes.set_halted(self.host, true);

        let mut state = lock(&self.state);
        state.detach();
        if state.is_off {
            return;
        }
        state.is_off = true;
        state.power_losses += 1;

        let horizon = DurableHorizon::synced_at(DiskTime::of_operation(state.synced));
        let device_loss = if torn {
            let operation = state.counter.operation_count();
            let now = DiskTime::of_operation(operation);
            let seed = rng::hash(
                self.context.seed(),
                &[TORN_WRITE_SALT, u64::from(self.host.0), operation],
            );
            state
                .content
                .lose_power(&horizon.with_torn_journal(seed, now), Some(seed))
        } else {
            state.content.lose_power(&horizon, None)
        };
        drop(state);

        if device_loss.changes > 0 {
            self.context
                .report_lost_data(self.host, format!("the disk lost {device_loss}"));
        }

        let lost_in_data_dir = self.data_dir.power_off(torn);
        let lost = device_loss.changes as u32 + lost_in_data_dir;
        self.context.recorder().record(self.host, EventKind::PowerOff { lost });
        (self.on_power_loss)();
    }

    /// Restores power before a process starts. `damage` lists the `corrupt_file` faults that have started since the
    /// last process did.
    pub(crate) fn power_on(&self, damage: Vec<(FaultSubject, CorruptFile)>) {
        self.damage(damage);
        lock(&self.state).is_off = false;
        self.data_dir.power_on();
    }

    /// Applies `corrupt_file` faults.
    fn damage(&self, faults: Vec<(FaultSubject, CorruptFile)>) {
        for (index, (fault, corruption)) in (0..).zip(faults) {
            let damage = corruption.damage();
            let file = corruption.file;
            let now = self.context.recorder().now();
            let random = rng::hash(
                self.context.seed(),
                &[DAMAGE_SALT, self.host.0.into(), now.as_nanos(), index],
            );

            let mut is_damaged = self.data_dir.damage(&file, random, damage);
            // The block device has no name, so only a fault that names no file can damage it.
            if !is_damaged && file.is_empty() {
                is_damaged = lock(&self.state).content.damage(random, damage);
            }

            if !is_damaged {
                let reason = format!(
                    "corrupt_file has no effect: no file of {} that has data matches `{file}`",
                    self.host
                );
                self.context.report_ineffective_fault(fault, reason);
            }
        }
    }

    pub(crate) fn faults(&self) -> DiskState {
        self.context.with_active_faults(|active| active.disk_state(self.host))
    }

    /// Returns the last problem that the current process had with the disk.
    ///
    /// The disk keeps it because the error that ends a process may not: openraft converts each I/O error to text.
    pub(crate) fn last_failure(&self) -> Option<StorageFailure> {
        lock(&self.state).last_failure
    }

    pub(crate) fn set_last_failure(&self, failure: StorageFailure) {
        lock(&self.state).last_failure = Some(failure);
    }

    /// Records that a fault makes an operation return an error.
    pub(crate) fn report_error(&self, failure: StorageFailure) {
        self.context.report_disk_failure(self.host);
        self.set_last_failure(failure);
    }

    /// Counts a write or sync and decides its outcome. `written` is the byte range of a write.
    fn record_operation(&self, faults: &DiskState, written: Option<Range<u64>>) -> IoOutcome {
        let errors: Vec<(u32, u64)> = if faults.has_single_errors {
            self.context
                .with_active_faults(|active| active.single_operation_disk_errors(self.host).collect())
        } else {
            Vec::new()
        };

        let mut state = lock(&self.state);
        state.counter.set_faults(&errors, faults.power_loss_at);
        state.counter.record(written.map(|range| (0, range)))
    }

    /// Applies the outcome of an operation.
    fn apply_outcome(&self, outcome: IoOutcome, faults: &DiskState) -> io::Result<()> {
        match outcome {
            IoOutcome::Done => Ok(()),
            IoOutcome::Failed => {
                self.report_error(StorageFailure::DiskFailed);
                Err(io::Error::other("simulated transient disk failure"))
            }
            IoOutcome::PowerLost => {
                self.power_off(faults.torn);
                if let Some(point) = faults.power_loss_at {
                    self.processes.push_power_loss(point.fault_id);
                }
                Err(io::Error::other("simulated power loss"))
            }
        }
    }

    /// Flips one bit in the result of the read with number `read`, with a probability of `ppm`.
    fn maybe_flip_bit(&self, bytes: &mut [u8], read: u64, ppm: u32) {
        let sample = rng::hash(self.context.seed(), &[BIT_FLIP_SALT, u64::from(self.host.0), read]);
        if !rng::bernoulli(sample, ppm) {
            return;
        }

        let bit = rng::scale_below(rng::hash(sample, &[1]), bytes.len() as u64 * 8) as usize;
        bytes[bit / 8] ^= 1 << (bit % 8);
        self.context.report_disk_failure(self.host);
    }
}

/// A process's handle to its host's disk.
#[derive(Clone)]
pub struct DiskFile {
    disk: Arc<Disk>,
    process: u64,
}

impl std::fmt::Debug for DiskFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DiskFile({})", self.disk.host)
    }
}

impl DiskFile {
    /// Returns `true` if the process that opened this handle still runs.
    fn is_valid(&self) -> bool {
        lock(&self.disk.state).process == self.process && !self.disk.processes.is_halted(self.disk.host)
    }

    /// Returns the active disk faults, or an error if the handle is invalid or the disk is failing.
    fn check_usable(&self) -> io::Result<DiskState> {
        if !self.is_valid() {
            return Err(io::Error::other("simulated process crash"));
        }

        let faults = self.disk.faults();
        if faults.fails {
            self.disk.report_error(StorageFailure::DiskFailed);
            return Err(io::Error::other("simulated disk failure"));
        }
        Ok(faults)
    }

    /// Counts a sync. Returns the active disk faults, or an error if the sync fails.
    fn start_sync(&self) -> io::Result<DiskState> {
        let faults = self.check_usable()?;
        let outcome = self.disk.record_operation(&faults, None);
        self.disk.apply_outcome(outcome, &faults)?;
        Ok(faults)
    }

    /// Applies a change to the disk and counts it as one operation. `end` is the minimum disk size that the change
    /// needs, in bytes. If the change is a write, `written` is its byte range.
    fn apply_change(
        &self,
        end: u64,
        written: Option<Range<u64>>,
        change: impl FnOnce(&mut Content, DiskTime),
    ) -> io::Result<()> {
        let faults = self.check_usable()?;

        // A full disk rejects only a change that extends its contents or writes into a hole.
        let needs_space = |content: &Content| {
            let first_hole = written.as_ref().and_then(|range| content.next_hole(range.start));
            end > content.length() || first_hole.is_some_and(|hole| hole < end)
        };

        if faults.full && needs_space(&lock(&self.disk.state).content) {
            self.disk.report_error(StorageFailure::DiskFull);
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }

        let outcome = self.disk.record_operation(&faults, written);
        // If torn writes are enabled, a write that is interrupted by a power loss may partly reach the disk.
        let reaches_disk = outcome == IoOutcome::Done || (outcome == IoOutcome::PowerLost && faults.torn);
        if reaches_disk {
            let mut state = lock(&self.disk.state);
            let now = DiskTime::of_operation(state.counter.operation_count());
            change(&mut state.content, now);
        }

        self.disk.apply_outcome(outcome, &faults)
    }
}

impl BlockDevice for DiskFile {
    fn len(&self) -> io::Result<u64> {
        self.check_usable()?;
        Ok(lock(&self.disk.state).content.length())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let faults = self.check_usable()?;
        let mut state = lock(&self.disk.state);
        let length = out.len() as u64;
        if offset + length > state.content.length() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
        }

        let mut bytes = Vec::with_capacity(out.len());
        state.content.read(offset, length, &mut bytes);
        out.copy_from_slice(&bytes);
        state.reads += 1;

        if faults.corrupt_ppm > 0 && !out.is_empty() {
            self.disk.maybe_flip_bit(out, state.reads, faults.corrupt_ppm);
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        // As in a journalling file system, a later write can survive a power loss only if this length change does too.
        self.apply_change(length, None, |content, now| {
            content.set_length(length, CrashModel::Ext4, now)
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        let started = self.start_sync();
        // The call of a process that has ended does not reach the disk, whose pages may belong to its successor.
        if started.is_err() && self.is_valid() {
            lock(&self.disk.state).fail_sync();
        }
        let faults = started?;

        let mut state = lock(&self.disk.state);
        let writes = state.content.unsynced_count() as u32;
        state.has_lost_sync = faults.loses_syncs;
        if !faults.loses_syncs {
            state.content.sync();
            state.synced = state.counter.operation_count();
        }
        drop(state);

        self.disk
            .context
            .recorder()
            .record(self.disk.host, EventKind::Sync { writes });
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        self.apply_change(end, Some(offset..end), |content, now| content.write(offset, bytes, now))
    }
}
