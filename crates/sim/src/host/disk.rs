//! A node's disk: a simulated block device as a [`BlockDevice`].
//!
//! What a power loss leaves of it is the business of [`schism_disk`], which the file system for real processes (`crates/files`) is
//! made of, too. A **process kill** leaves what was written: the operating system will write it. A **power loss** takes back what
//! was not durable; if it tears, some of the unsynced writes reach the disk all the same, by sectors, and so does some of the write
//! that is under way. Either way the dead process's handle is dead too.
//! A database may flush when it is dropped: if the process's destructors could still write, a power loss would be a clean
//! shutdown.
//!
//! Where the host is a process of the operating system, its disk is a file of the machine's, without faults.
//!
//! A sync takes no time here, since a database may call it from the middle of a commit. Instead the writer waits for
//! [`Host::disk_latency`] *before* it syncs, so that the power can go between the write and the sync.

use super::device::{BlockDevice, InMemory, OnFile};
use super::fabric::Fabric;
use super::folder::Folder;
use super::outside::Outside;
use super::{Host, lock};
use crate::fault::fold::DiskState;
use schism_disk::faults::{Counter, Fate};
use schism_disk::file::File as Content;
use schism_disk::promise::{Promise, Reached};
use schism_trace::rng;
use schism_trace::{HostId, What};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// How long a sync takes on a healthy disk.
const SYNC: Duration = Duration::from_millis(1);

/// The disk of a host. It outlives the host's processes.
pub(super) struct Disk {
    host: HostId,
    fabric: Arc<Fabric>,
    state: Mutex<State>,
    /// What it holds for those who want files.
    pub(super) folder: Folder,
}

#[derive(Default)]
struct State {
    /// All that is on it. The moments of changes are the numbers of operations.
    content: Content,
    counter: Counter,
    /// The last operation that made everything durable.
    synced: u64,
    /// The number of the process that may use the disk; handles of earlier ones are dead.
    process: u64,
    /// Reads so far.
    reads: u64,
    /// Whether the power is gone.
    is_off: bool,
    /// Whether a sync was reported and not done, and none was done since.
    has_lied: bool,
}

impl State {
    /// The process has died: its handle is dead.
    fn detach(&mut self) {
        self.process += 1;
        self.counter.process_begins();
    }
}

impl Disk {
    pub(super) fn new(host: HostId, fabric: Arc<Fabric>) -> Disk {
        Disk { host, fabric: fabric.clone(), state: Mutex::default(), folder: Folder::new(host, fabric) }
    }

    /// The process has died.
    pub(super) fn detach(&self) {
        lock(&self.state).detach();
        self.folder.detach();
    }

    /// The power goes.
    fn power_off(&self, torn: bool) {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        state.detach();
        if std::mem::replace(&mut state.is_off, true) {
            return;
        }
        let (now, reached) = (state.counter.operations(), Reached::synced(state.synced));
        let seed = torn.then(|| rng::hash(self.fabric.seed(), &[0x7465_6172, u64::from(self.host.0), now]));
        let lost = state.content.lose(&seed.map_or(reached, |seed| reached.torn(seed, now)), seed) as u32;
        drop(guard);
        let lost = lost + self.folder.power_off();
        self.fabric.recorder().record(self.host, What::PowerOff { lost });
    }

    /// A process starts, on a disk that has power.
    pub(super) fn power_on(&self) {
        lock(&self.state).is_off = false;
        self.folder.power_on();
    }

    fn faults(&self) -> DiskState {
        self.fabric.with_active(|active| active.disk(self.host))
    }

    /// Counts a write or sync, and says what becomes of it. `written`: where, if bytes are written.
    fn count(&self, faults: &DiskState, written: Option<Range<u64>>) -> Fate {
        let errors: BTreeMap<u32, u64> = match faults.fails_singly {
            true => self.fabric.with_active(|active| active.disk_errors(self.host).collect()),
            false => BTreeMap::new(),
        };
        let mut state = lock(&self.state);
        state.counter.changed(&errors, faults.power_at);
        state.counter.count(written.map(|range| (0, range)))
    }

    /// Has happen what becomes of an operation.
    fn meet(&self, fate: Fate, faults: &DiskState) -> io::Result<()> {
        match fate {
            Fate::Done => Ok(()),
            Fate::Fails => {
                self.fabric.disk_failed(self.host);
                Err(io::Error::other("the disk failed once (simulated)"))
            }
            Fate::PowerGoes => {
                self.power_off(faults.torn);
                faults.power_at.iter().for_each(|at| self.fabric.processes().strike(at.whose));
                Err(io::Error::other("the power has gone (simulated)"))
            }
        }
    }
}

/// The disk, as opened by one process.
#[derive(Debug, Clone)]
pub enum DiskFile {
    /// A simulated disk.
    Simulated(Handle),
    /// A file of the machine's; or why it cannot be opened, as a file or because another process has it.
    Real(Result<Arc<OnFile>, Arc<str>>),
}

/// A simulated disk, as opened by one process.
#[derive(Clone)]
pub struct Handle {
    disk: Arc<Disk>,
    process: u64,
}

impl std::fmt::Debug for Handle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DiskFile({})", self.disk.host)
    }
}

impl Handle {
    /// The active disk faults; an error if this handle is dead or the disk does not answer.
    fn usable(&self) -> io::Result<DiskState> {
        if lock(&self.disk.state).process != self.process {
            return Err(io::Error::other("the process has died (simulated)"));
        }
        let faults = self.disk.faults();
        if faults.fails {
            self.disk.fabric.disk_failed(self.disk.host);
            return Err(io::Error::other("the disk failed (simulated)"));
        }
        Ok(faults)
    }

    /// Counts a change that needs the disk to have `end` bytes, and makes it. `written`: where, if bytes are written.
    fn change(&self, end: u64, written: Option<Range<u64>>, change: impl FnOnce(&mut Content, u64)) -> io::Result<()> {
        let faults = self.usable()?;
        if faults.full && end > lock(&self.disk.state).content.length() {
            self.disk.fabric.disk_failed(self.disk.host);
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        let fate = self.disk.count(&faults, written);
        // Of what is under way when the power goes, a disk that tears may get some.
        if fate == Fate::Done || fate == Fate::PowerGoes && faults.torn {
            let mut state = lock(&self.disk.state);
            let now = state.counter.operations();
            change(&mut state.content, now);
        }
        self.disk.meet(fate, &faults)
    }
}

impl DiskFile {
    fn open(path: &Path) -> DiskFile {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path);
        let backend = file
            .map_err(|error| error.to_string())
            .and_then(|file| OnFile::new(file).map(Arc::new).map_err(|error| error.to_string()));
        DiskFile::Real(backend.map_err(|why| format!("{}: {why}", path.display()).into()))
    }

    fn device(&self) -> io::Result<&dyn BlockDevice> {
        match self {
            DiskFile::Simulated(handle) => Ok(handle),
            DiskFile::Real(Ok(file)) => Ok(&**file),
            DiskFile::Real(Err(why)) => Err(io::Error::other(why.to_string())),
        }
    }
}

impl BlockDevice for DiskFile {
    fn len(&self) -> io::Result<u64> {
        self.device()?.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.device()?.read(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.device()?.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.device()?.sync_data()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.device()?.write(offset, bytes)
    }
}

impl BlockDevice for Handle {
    fn len(&self) -> io::Result<u64> {
        self.usable()?;
        Ok(lock(&self.disk.state).content.length())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let faults = self.usable()?;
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
            let draw = rng::hash(self.disk.fabric.seed(), &[0x6269_7473, u64::from(self.disk.host.0), state.reads]);
            if rng::happens(draw, faults.corrupt_ppm) {
                let bit = rng::below(rng::hash(draw, &[1]), out.len() as u64 * 8) as usize;
                out[bit / 8] ^= 1 << (bit % 8);
                self.disk.fabric.disk_failed(self.disk.host);
            }
        }
        Ok(())
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        // The length goes the way of a file system's journal: before all that is written later, or not at all.
        self.change(length, None, |content, now| content.set_length(length, Promise::Ext4, now))
    }

    fn sync_data(&self) -> io::Result<()> {
        let faults = self.usable()?;
        let fate = self.disk.count(&faults, None);
        self.disk.meet(fate, &faults)?;
        let mut state = lock(&self.disk.state);
        let writes = state.content.unsynced() as u32;
        state.has_lied = faults.loses_syncs;
        if !faults.loses_syncs {
            state.content.sync();
            state.synced = state.counter.operations();
        }
        drop(state);
        self.disk.fabric.recorder().record(self.disk.host, What::Sync { writes });
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        self.change(end, Some(offset..end), |content, now| content.write(offset, bytes, now))
    }
}

impl Host {
    /// This host's disk, for the process that runs now. The handles of other processes fail on every call.
    pub fn disk(&self) -> DiskFile {
        if let Some(Outside { disk: Some(path), .. }) = self.fabric().outside() {
            return DiskFile::open(path);
        }
        let disk = self.disk_device().clone();
        let process = lock(&disk.state).process;
        DiskFile::Simulated(Handle { disk, process })
    }

    /// How long a writer waits before it syncs this host's disk now; a real one takes its time in the sync itself.
    pub fn disk_latency(&self) -> Duration {
        if self.fabric().outside().is_some() {
            return Duration::ZERO;
        }
        SYNC + Duration::from_nanos(self.disk_device().faults().extra_ns)
    }

    /// A copy of what this host's disk would hold if the power went now and nothing was torn. `None` where that says nothing
    /// of the node: its power is gone already, its disk has lied to it, or the disk is a real one.
    pub fn durable_disk(&self) -> Option<InMemory> {
        if self.fabric().outside().is_some() {
            return None;
        }
        let state = lock(&self.disk_device().state);
        if state.is_off || state.has_lied {
            return None;
        }
        Some(InMemory::new(state.content.durable()))
    }

    /// How many writes and syncs this host's disk has seen, if a power loss would take nothing back. `None` where something is
    /// not synced, or [`Host::durable_disk`] says nothing.
    pub fn settled_disk(&self) -> Option<u64> {
        if self.fabric().outside().is_some() {
            return None;
        }
        let state = lock(&self.disk_device().state);
        let is_settled = !state.is_off && !state.has_lied && state.content.unsynced() == 0;
        is_settled.then_some(state.counter.operations())
    }

    /// Whether this host's disk holds writes that are not synced.
    pub(crate) fn has_unsynced_writes(&self) -> bool {
        let disk = self.disk_device();
        lock(&disk.state).content.unsynced() > 0 || disk.folder.is_dirty()
    }

    /// Tells the host's folder the time at which the next step begins.
    pub fn begin_step(&self, now: Duration) {
        self.disk_device().folder.begin_step(now);
    }

    /// Records what the host's folder went through in the step that has ended, and returns how much longer that took than no time.
    pub(crate) fn end_step(&self) -> Duration {
        let disk = self.disk_device();
        let (took, struck) = disk.folder.end_step();
        if let Some(fault) = struck {
            disk.power_off(disk.faults().torn);
            disk.fabric.processes().strike(fault);
        }
        took
    }

    /// The process has died. The kernel has what it wrote.
    pub fn detach_disk(&self) {
        self.disk_device().detach();
    }

    /// The power has gone. Writes that were not synced are lost, or torn.
    pub fn power_off(&self) {
        let disk = self.disk_device();
        disk.power_off(disk.faults().torn);
    }
}
