//! The handler of FUSE requests on a [`SimFileSystem`].

use super::fuse_protocol::{FuseReply, FuseRequest, Operation};
use crate::files::file_system::{
    DirEntry, EntryKind, FileAttributes, InodeId, MAX_NAME_LEN, RenameMode, SimFileSystem,
};
use crate::sparse_content::PAGE_SIZE;
use crate::time::DiskTime;
use litemap::LiteMap;
use nix::errno::Errno;
use nix::libc::{FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE, S_IFDIR, S_IFREG};
use std::time::Duration;

/// The maximum size of one write, in bytes.
pub(crate) const MAX_WRITE_BYTES: u32 = 1 << 20;
/// `FUSE_BIG_WRITES | FUSE_PARALLEL_DIROPS | FUSE_MAX_PAGES`.
const INIT_FLAGS: u32 = 1 << 5 | 1 << 18 | 1 << 22;
/// Keeps cached pages after a file is closed.
const FOPEN_KEEP_CACHE: u64 = 1 << 1;
/// Marks a sync as `fdatasync`.
const FUSE_FSYNC_FDATASYNC: u32 = 1;

// The bits with which a `SetAttr` request selects attributes.
const FATTR_MODE: u32 = 1 << 0;
const FATTR_UID: u32 = 1 << 1;
const FATTR_GID: u32 = 1 << 2;
const FATTR_SIZE: u32 = 1 << 3;
const FATTR_ATIME: u32 = 1 << 4;
const FATTR_MTIME: u32 = 1 << 5;
const FATTR_ATIME_NOW: u32 = 1 << 7;
const FATTR_MTIME_NOW: u32 = 1 << 8;
const FATTR_CTIME: u32 = 1 << 10;

/// The FUSE request handler and its open directory handles.
///
/// Only requests for which a system call waits have an effect, so that results do not depend on when asynchronous
/// requests arrive. The kernel does not read ahead in the background, and a file counts as closed on `Flush` instead of
/// on the asynchronous `Release`.
#[derive(Default)]
pub(crate) struct FuseServer {
    /// A snapshot of each directory that is being listed, by handle.
    listings: LiteMap<u64, Vec<DirEntry>>,
    last_handle: u64,
}

impl FuseServer {
    /// Handles a request and writes the body of the reply.
    ///
    /// # Errors
    /// Returns the `errno` of the failed operation.
    pub(crate) fn serve(
        &mut self,
        files: &mut SimFileSystem,
        request: &mut FuseRequest,
        reply_buffer: &mut FuseReply,
    ) -> Result<(), Errno> {
        const NO_HANDLE: u64 = 0;
        const NO_OPEN_FLAGS: u64 = 0;

        let id = request.id;

        match request.operation {
            Operation::Init => init(request, reply_buffer),
            Operation::Forget => files.forget_inode(id, request.read_u64()),
            Operation::BatchForget => forget_batch(files, request),
            Operation::FSync | Operation::FSyncDir => sync(files, request)?,
            Operation::GetAttr => reply_buffer.push_stat(&files.stat(id)?),
            Operation::SetAttr => set_attributes(files, request, reply_buffer)?,
            Operation::ReadLink => reply_buffer.0.extend(files.read_link(id)?),

            Operation::Lookup => lookup(files, request, reply_buffer)?,
            Operation::MkNod | Operation::MkDir | Operation::SymLink => {
                let created = create(files, request)?;
                reply_with_entry(files, created, reply_buffer)?;
            }
            Operation::Link => link(files, request, reply_buffer)?,
            Operation::Unlink => files.remove(id, request.read_name(), EntryKind::File)?,
            Operation::RmDir => files.remove(id, request.read_name(), EntryKind::Directory)?,
            Operation::Rename | Operation::Rename2 => rename(files, request)?,

            Operation::Open => reply_buffer.push_u64s(&[NO_HANDLE, FOPEN_KEEP_CACHE]),
            Operation::Create => {
                let created = create(files, request)?;
                reply_with_entry(files, created, reply_buffer)?;
                reply_buffer.push_u64s(&[NO_HANDLE, FOPEN_KEEP_CACHE]);
            }
            Operation::Flush => files.close(id),
            Operation::Read | Operation::Write | Operation::FAllocate | Operation::LSeek => {
                handle_data_op(files, request, reply_buffer)?;
            }
            Operation::StatFs => stat_file_system(files, reply_buffer),

            Operation::OpenDir => {
                self.last_handle += 1;
                reply_buffer.push_u64s(&[self.last_handle, NO_OPEN_FLAGS]);
            }
            Operation::ReadDir => self.read_dir(files, request, reply_buffer)?,
            Operation::ReleaseDir => drop(self.listings.remove(&request.read_u64())),

            Operation::Release | Operation::Destroy => {}
            // After `ENOSYS`, the kernel stops sending this request and uses its fallback.
            Operation::Interrupt | Operation::Unknown => return Err(Errno::ENOSYS),
        }
        Ok(())
    }

    /// Lists a directory from the given offset. Offset 0 takes a new snapshot.
    fn read_dir(
        &mut self,
        files: &mut SimFileSystem,
        request: &mut FuseRequest,
        reply_buffer: &mut FuseReply,
    ) -> Result<(), Errno> {
        let handle = request.read_u64();
        let from = request.read_u64();
        let max_bytes = request.read_u32() as usize;

        if from == 0 {
            self.listings.insert(handle, files.read_dir(request.id)?);
        }

        let listing = self.listings.get(&handle).ok_or(Errno::EBADF)?;
        for (index, entry) in listing.iter().enumerate().skip(from as usize) {
            let next_offset = index as u64 + 1;
            let fits = reply_buffer.push_dir_entry(entry, next_offset, max_bytes);
            if !fits {
                break;
            }
        }
        Ok(())
    }
}

fn init(request: &mut FuseRequest, reply_buffer: &mut FuseReply) {
    const MAJOR_VERSION: u32 = 7;
    const MAX_MINOR_VERSION: u32 = 38;
    const TIME_GRANULARITY_NS: u32 = 1;
    const MAX_PAGES: u32 = MAX_WRITE_BYTES / PAGE_SIZE as u32;

    let _major = request.read_u32();
    let minor = request.read_u32().min(MAX_MINOR_VERSION);
    let read_ahead = request.read_u32();
    let offered_flags = request.read_u32();

    reply_buffer.push_u32s(&[MAJOR_VERSION, minor, read_ahead, offered_flags & INIT_FLAGS]);
    // `max_background` and `congestion_threshold` are packed as two 16-bit numbers.
    reply_buffer.push_u32s(&[64 | 48 << 16, MAX_WRITE_BYTES, TIME_GRANULARITY_NS, MAX_PAGES]);
    // `flags2` and the reserved fields.
    reply_buffer.push_u32s(&[0; 8]);
}

fn forget_batch(files: &mut SimFileSystem, request: &mut FuseRequest) {
    let count = request.read_u64() as u32;
    for _ in 0..count {
        let id = request.read_u64();
        let references = request.read_u64();
        files.forget_inode(id, references);
    }
}

fn sync(files: &mut SimFileSystem, request: &mut FuseRequest) -> Result<(), Errno> {
    let _handle = request.read_u64();
    let flags = request.read_u32();

    if flags & FUSE_FSYNC_FDATASYNC != 0 {
        files.sync_data(request.id)
    } else {
        files.sync(request.id)
    }
}

fn stat_file_system(files: &SimFileSystem, reply_buffer: &mut FuseReply) {
    let (pages, free) = files.total_and_free_pages();
    reply_buffer.push_u64s(&[pages, free, free, pages, free]);
    reply_buffer.push_u32s(&[PAGE_SIZE as u32, MAX_NAME_LEN as u32, PAGE_SIZE as u32]);
    // The padding and the reserved fields.
    reply_buffer.push_u32s(&[0; 7]);
}

fn lookup(files: &mut SimFileSystem, request: &mut FuseRequest, reply_buffer: &mut FuseReply) -> Result<(), Errno> {
    let dir = request.id;
    match files.lookup(dir, request.read_name()) {
        Ok(id) => reply_with_entry(files, id, reply_buffer),
        // Return a negative entry so that the kernel caches the miss.
        Err(Errno::ENOENT) => {
            reply_buffer.push_entry(None);
            Ok(())
        }
        Err(error) => Err(error),
    }
}

fn link(files: &mut SimFileSystem, request: &mut FuseRequest, reply_buffer: &mut FuseReply) -> Result<(), Errno> {
    let dir = request.id;
    let id = request.read_u64();
    files.link(id, dir, request.read_name())?;
    reply_with_entry(files, id, reply_buffer)
}

/// Replies with the entry of an inode. The kernel then refers to that inode until it sends `Forget`.
fn reply_with_entry(files: &mut SimFileSystem, id: InodeId, reply_buffer: &mut FuseReply) -> Result<(), Errno> {
    files.retain_inode(id);
    reply_buffer.push_entry(Some(&files.stat(id)?));
    Ok(())
}

/// Creates the file, special file, directory or symbolic link that a request describes.
fn create(files: &mut SimFileSystem, request: &mut FuseRequest) -> Result<InodeId, Errno> {
    let mut meta = FileAttributes {
        user: request.user,
        group: request.group,
        ..FileAttributes::default()
    };

    match request.operation {
        Operation::Create => {
            let _flags = request.read_u32();
            meta.mode = (request.read_u32() & !S_IFDIR) | S_IFREG;
            let _umask_and_open_flags = request.read_u64();
        }
        Operation::MkNod => {
            meta.mode = request.read_u32();
            meta.device = request.read_u32();
            let _umask_and_padding = request.read_u64();
        }
        Operation::MkDir => {
            meta.mode = request.read_u32() | S_IFDIR;
            let _umask = request.read_u32();
        }
        _ => {}
    }

    let name = request.read_name();
    let link_target = match request.operation {
        Operation::SymLink => Some(request.read_name()),
        _ => None,
    };
    files.create(request.id, name, meta, link_target)
}

fn rename(files: &mut SimFileSystem, request: &mut FuseRequest) -> Result<(), Errno> {
    const NO_REPLACE: u64 = 1;
    const EXCHANGE: u64 = 2;

    let new_dir = request.read_u64();
    // The flags are followed by four bytes of padding.
    let flags = if request.operation == Operation::Rename2 {
        request.read_u64() & 0xffff_ffff
    } else {
        0
    };
    let old_name = request.read_name();
    let new_name = request.read_name();

    if flags & !(NO_REPLACE | EXCHANGE) != 0 {
        return Err(Errno::EINVAL);
    }
    if flags & NO_REPLACE != 0 && files.lookup(new_dir, new_name).is_ok() {
        return Err(Errno::EEXIST);
    }

    let mode = if flags & EXCHANGE != 0 {
        RenameMode::Exchange
    } else {
        RenameMode::Replace
    };
    files.rename((request.id, old_name), (new_dir, new_name), mode)
}

/// Handles requests on the contents of a file.
fn handle_data_op(
    files: &mut SimFileSystem,
    request: &mut FuseRequest,
    reply_buffer: &mut FuseReply,
) -> Result<(), Errno> {
    const SEEK_DATA: u32 = 3;

    let id = request.id;
    let _handle = request.read_u64();
    let offset = request.read_u64();

    match request.operation {
        Operation::Read => {
            let length = request.read_u32();
            files.read(id, offset, length.into(), &mut reply_buffer.0)?;
        }
        Operation::Write => {
            let length = request.read_u32();
            let _write_flags = request.read_u32();
            let _lock_owner = request.read_u64();
            let _flags_and_padding = request.read_u64();
            files.write(id, offset, &request.rest()[..length as usize])?;
            let padding = 0;
            reply_buffer.push_u32s(&[length, padding]);
        }
        Operation::FAllocate => allocate(files, request, offset)?,
        // Only `LSeek` remains.
        _ => {
            let whence = request.read_u32();
            let found = match whence {
                SEEK_DATA => files.seek_data(id, offset)?,
                _ => files.seek_hole(id, offset)?,
            };
            reply_buffer.push_u64s(&[found]);
        }
    }
    Ok(())
}

/// Handles fallocate(2), given a request that has been read up to and including its `offset`.
fn allocate(files: &mut SimFileSystem, request: &mut FuseRequest, offset: u64) -> Result<(), Errno> {
    let length = request.read_u64();
    let mode = request.read_u32() as i32;
    let end = offset.checked_add(length).ok_or(Errno::EFBIG)?;
    let keeps_length = mode & FALLOC_FL_KEEP_SIZE != 0;

    if mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE) != 0 {
        let min_length = if keeps_length { 0 } else { end };
        files.zero_range(request.id, offset..end, min_length)?;
    } else if !keeps_length && end > files.stat(request.id)?.length {
        files.set_length(request.id, end)?;
    }
    Ok(())
}

/// The body of a `SetAttr` request.
struct AttributeUpdate {
    /// The `FATTR_*` bits of the values that are to be set.
    selected: u32,
    length: u64,
    values: FileAttributes,
}

impl AttributeUpdate {
    /// Parses a `fuse_setattr_in`.
    fn read(request: &mut FuseRequest) -> AttributeUpdate {
        let selected = request.read_u32();
        let _padding = request.read_u32();
        let _handle = request.read_u64();
        let length = request.read_u64();
        let _lock_owner = request.read_u64();

        // The seconds of all three times precede their nanoseconds.
        let mut values = FileAttributes::default();
        for time in [&mut values.accessed, &mut values.modified, &mut values.changed] {
            *time = DiskTime::after_epoch(Duration::from_secs(request.read_u64()));
        }
        for time in [&mut values.accessed, &mut values.modified, &mut values.changed] {
            *time = *time + Duration::from_nanos(request.read_u32().into());
        }

        values.mode = request.read_u32();
        let _unused = request.read_u32();
        values.user = request.read_u32();
        values.group = request.read_u32();
        AttributeUpdate {
            selected,
            length,
            values,
        }
    }

    fn selects(&self, bit: u32) -> bool {
        self.selected & bit != 0
    }

    /// Copies the selected attributes to `meta`.
    fn apply(&self, meta: &mut FileAttributes, now: DiskTime) {
        if self.selects(FATTR_MODE) {
            meta.mode = self.values.mode;
        }
        if self.selects(FATTR_UID) {
            meta.user = self.values.user;
        }
        if self.selects(FATTR_GID) {
            meta.group = self.values.group;
        }

        if self.selects(FATTR_ATIME_NOW) {
            meta.accessed = now;
        } else if self.selects(FATTR_ATIME) {
            meta.accessed = self.values.accessed;
        }
        if self.selects(FATTR_MTIME_NOW) {
            meta.modified = now;
        } else if self.selects(FATTR_MTIME) {
            meta.modified = self.values.modified;
        }
        meta.changed = if self.selects(FATTR_CTIME) {
            self.values.changed
        } else {
            now
        };
    }
}

/// Sets the attributes that the request selects: length, owner, permissions and times.
fn set_attributes(
    files: &mut SimFileSystem,
    request: &mut FuseRequest,
    reply_buffer: &mut FuseReply,
) -> Result<(), Errno> {
    let id = request.id;
    let update = AttributeUpdate::read(request);
    if update.selects(FATTR_SIZE) && files.stat(id)?.length != update.length {
        files.set_length(id, update.length)?;
    }

    let mut meta = files.stat(id)?.meta;
    update.apply(&mut meta, files.now());
    files.set_attributes(id, meta)?;

    reply_buffer.push_stat(&files.stat(id)?);
    Ok(())
}
