//! The handler of FUSE requests on a [`SimFileSystem`].

use super::fuse_protocol::{FuseReply, FuseRequest, Operation};
use crate::file_system::{FileAttributes, FileName, InodeId, MAX_NAME_LEN, SimFileSystem};
use nix::errno::Errno;
use nix::libc::{FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE, S_IFDIR, S_IFREG};
use schism_disk::sparse_content::PAGE_SIZE;
use std::collections::BTreeMap;

/// The maximum size of one write, in bytes.
pub(crate) const MAX_WRITE_BYTES: u32 = 1 << 20;
/// `FUSE_BIG_WRITES | FUSE_PARALLEL_DIROPS | FUSE_MAX_PAGES`.
const INIT_FLAGS: u32 = 1 << 5 | 1 << 18 | 1 << 22;
/// Keeps cached pages after a file is closed.
const FOPEN_KEEP_CACHE: u64 = 1 << 1;

/// The FUSE request handler and its open directory handles.
///
/// Only requests for which a system call waits have an effect, so that results do not depend on when asynchronous
/// requests arrive. The kernel does not read ahead in the background, and a file counts as closed on `Flush` instead of
/// on the asynchronous `Release`.
#[derive(Default)]
pub(crate) struct FuseServer {
    /// A snapshot of each directory that is being listed, by handle.
    listings: BTreeMap<u64, Vec<(FileName, InodeId, u32)>>,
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
        let id = request.id;
        match request.operation {
            Operation::Init => init(request, reply_buffer),
            Operation::Forget => files.forget_inode(id, request.read_u64()),
            Operation::BatchForget => {
                let count = request.read_u64() as u32;
                (0..count).for_each(|_| files.forget_inode(request.read_u64(), request.read_u64()));
            }
            Operation::FSync | Operation::FSyncDir => {
                let (_, flags) = (request.read_u64(), request.read_u32());
                files.sync(id, flags & 1 != 0)?;
            }
            Operation::GetAttr => reply_buffer.push_stat(&files.stat(id)?),
            Operation::SetAttr => set_attributes(files, request, reply_buffer)?,
            Operation::ReadLink => reply_buffer.0.extend(files.read_link(id)?),
            Operation::Open => reply_buffer.push_u64s(&[0, FOPEN_KEEP_CACHE]),
            Operation::Create => {
                handle_namespace_op(files, request, reply_buffer)?;
                reply_buffer.push_u64s(&[0, FOPEN_KEEP_CACHE]);
            }
            Operation::Flush => files.close(id),
            Operation::Read | Operation::Write | Operation::FAllocate | Operation::LSeek => {
                handle_data_op(files, request, reply_buffer)?;
            }
            Operation::StatFs => {
                let (pages, free) = files.total_and_free_pages();
                reply_buffer.push_u64s(&[pages, free, free, pages, free]);
                reply_buffer.push_u32s(&[
                    PAGE_SIZE as u32,
                    MAX_NAME_LEN as u32,
                    PAGE_SIZE as u32,
                    0,
                    0,
                    0,
                    0,
                    0,
                    0,
                    0,
                ]);
            }
            Operation::OpenDir => {
                self.last_handle += 1;
                reply_buffer.push_u64s(&[self.last_handle, 0]);
            }
            Operation::ReadDir => self.read_dir(files, request, reply_buffer)?,
            Operation::ReleaseDir => drop(self.listings.remove(&request.read_u64())),
            Operation::Release | Operation::Destroy => {}
            // After `ENOSYS`, the kernel stops sending this request and uses its fallback.
            Operation::Interrupt | Operation::Unknown => return Err(Errno::ENOSYS),
            _ => handle_namespace_op(files, request, reply_buffer)?,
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
        let (handle, from, max_bytes) = (request.read_u64(), request.read_u64(), request.read_u32());
        if from == 0 {
            self.listings.insert(handle, files.read_dir(request.id)?);
        }
        let listing = self.listings.get(&handle).ok_or(Errno::EBADF)?;
        for (index, (name, id, mode)) in listing.iter().enumerate().skip(from as usize) {
            if !reply_buffer.push_dir_entry(*id, index as u64 + 1, *mode, name, max_bytes as usize) {
                break;
            }
        }
        Ok(())
    }
}

fn init(request: &mut FuseRequest, reply_buffer: &mut FuseReply) {
    let (_, minor, read_ahead, offered) = (
        request.read_u32(),
        request.read_u32(),
        request.read_u32(),
        request.read_u32(),
    );
    reply_buffer.push_u32s(&[7, minor.min(38), read_ahead, offered & INIT_FLAGS]);
    // `max_background` and `congestion_threshold` are packed as two 16-bit numbers.
    reply_buffer.push_u32s(&[64 | 48 << 16, MAX_WRITE_BYTES, 1, MAX_WRITE_BYTES / PAGE_SIZE as u32]);
    // `flags2` and the reserved fields.
    reply_buffer.push_u32s(&[0; 8]);
}

/// Handles requests that look up or modify directory entries.
fn handle_namespace_op(
    files: &mut SimFileSystem,
    request: &mut FuseRequest,
    reply_buffer: &mut FuseReply,
) -> Result<(), Errno> {
    let dir = request.id;
    let meta = |mode: u32| FileAttributes {
        mode,
        user: request.user,
        group: request.group,
        ..FileAttributes::default()
    };
    let found = match request.operation {
        Operation::Lookup => match files.lookup(dir, request.read_name()) {
            // Return a negative entry so that the kernel caches the miss.
            Err(Errno::ENOENT) => {
                reply_buffer.push_entry(None);
                return Ok(());
            }
            found => found?,
        },
        Operation::Create => {
            let mut meta = meta(0);
            let (_, mode, _, _) = (
                request.read_u32(),
                request.read_u32(),
                request.read_u32(),
                request.read_u32(),
            );
            meta.mode = mode & !S_IFDIR | S_IFREG;
            files.create(dir, request.read_name(), meta, None)?
        }
        Operation::MkNod => {
            let mut meta = meta(0);
            (meta.mode, meta.device, _, _) = (
                request.read_u32(),
                request.read_u32(),
                request.read_u32(),
                request.read_u32(),
            );
            files.create(dir, request.read_name(), meta, None)?
        }
        Operation::MkDir => {
            let mut meta = meta(0);
            (meta.mode, _) = (request.read_u32() | S_IFDIR, request.read_u32());
            files.create(dir, request.read_name(), meta, None)?
        }
        Operation::SymLink => {
            let (meta, name) = (meta(0), request.read_name());
            files.create(dir, name, meta, Some(request.read_name()))?
        }
        Operation::Link => {
            let id = request.read_u64();
            files.link(id, dir, request.read_name())?;
            id
        }
        Operation::Unlink => return files.remove(dir, request.read_name(), false),
        Operation::RmDir => return files.remove(dir, request.read_name(), true),
        _ => return rename(files, request),
    };
    files.retain_inode(found);
    reply_buffer.push_entry(Some(&files.stat(found)?));
    Ok(())
}

fn rename(files: &mut SimFileSystem, request: &mut FuseRequest) -> Result<(), Errno> {
    const NO_REPLACE: u64 = 1;
    const EXCHANGE: u64 = 2;
    let to = request.read_u64();
    // The flags are followed by four bytes of padding.
    let flags = if request.operation == Operation::Rename2 {
        request.read_u64() & 0xffff_ffff
    } else {
        0
    };
    let (old, new) = (request.read_name(), request.read_name());
    if flags & !(NO_REPLACE | EXCHANGE) != 0 {
        return Err(Errno::EINVAL);
    }
    if flags & NO_REPLACE != 0 && files.lookup(to, new).is_ok() {
        return Err(Errno::EEXIST);
    }
    files.rename((request.id, old), (to, new), flags & EXCHANGE != 0)
}

/// Handles requests on the contents of a file.
fn handle_data_op(
    files: &mut SimFileSystem,
    request: &mut FuseRequest,
    reply_buffer: &mut FuseReply,
) -> Result<(), Errno> {
    const SEEK_DATA: u32 = 3;
    let (id, _, offset) = (request.id, request.read_u64(), request.read_u64());
    match request.operation {
        Operation::Read => files.read(id, offset, request.read_u32().into(), &mut reply_buffer.0)?,
        Operation::Write => {
            let length = request.read_u32();
            // Skip the flags and the lock owner.
            let _ = (request.read_u32(), request.read_u64(), request.read_u64());
            files.write(id, offset, &request.rest()[..length as usize])?;
            reply_buffer.push_u32s(&[length, 0]);
        }
        Operation::FAllocate => {
            let (length, mode) = (request.read_u64(), request.read_u32() as i32);
            let (end, keeps_length) = (
                offset.checked_add(length).ok_or(Errno::EFBIG)?,
                mode & FALLOC_FL_KEEP_SIZE != 0,
            );
            if mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE) != 0 {
                files.zero_range(id, offset, end, keeps_length)?;
            } else if !keeps_length && end > files.stat(id)?.length {
                files.set_length(id, end)?;
            }
        }
        _ => {
            let found = files.seek_data_or_hole(id, offset, request.read_u32() == SEEK_DATA)?;
            reply_buffer.push_u64s(&[found]);
        }
    }
    Ok(())
}

/// Sets the attributes that the request selects: length, owner, permissions and times.
fn set_attributes(
    files: &mut SimFileSystem,
    request: &mut FuseRequest,
    reply_buffer: &mut FuseReply,
) -> Result<(), Errno> {
    let (id, valid) = (request.id, request.read_u32());
    let (_, _, length, _) = (
        request.read_u32(),
        request.read_u64(),
        request.read_u64(),
        request.read_u64(),
    );
    let seconds = [request.read_u64(), request.read_u64(), request.read_u64()];
    let times = seconds.map(|seconds| {
        seconds
            .saturating_mul(1_000_000_000)
            .saturating_add(request.read_u32().into())
    });
    let (mode, _, user, group) = (
        request.read_u32(),
        request.read_u32(),
        request.read_u32(),
        request.read_u32(),
    );
    let is_selected = |bit: u32| valid & 1 << bit != 0;
    if is_selected(3) && files.stat(id)?.length != length {
        files.set_length(id, length)?;
    }
    let (now, previous) = (files.now(), files.stat(id)?.meta);
    let time = |value: u64, value_bit: u32, now_bit: Option<u32>, previous: u64| match () {
        () if now_bit.is_some_and(is_selected) => now,
        () if is_selected(value_bit) => value,
        () => previous,
    };
    let meta = FileAttributes {
        mode: if is_selected(0) { mode } else { previous.mode },
        user: if is_selected(1) { user } else { previous.user },
        group: if is_selected(2) { group } else { previous.group },
        accessed: time(times[0], 4, Some(7), previous.accessed),
        modified: time(times[1], 5, Some(8), previous.modified),
        changed: time(times[2], 10, None, now),
        ..previous
    };
    files.set_attributes(id, meta)?;
    reply_buffer.push_stat(&files.stat(id)?);
    Ok(())
}
