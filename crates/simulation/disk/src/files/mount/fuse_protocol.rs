//! The wire format of the FUSE protocol, version 7 (`include/uapi/linux/fuse.h`).
//!
//! This module cannot be replaced by the `fuser` crate, because a disk is served by the process of a user's test. As of
//! version 0.21, `fuser`'s event loop logs every request through the global `log` logger, which belongs to that user.

use crate::files::file_system::{DirEntry, FileStat, InodeId};
use crate::sparse_content::PAGE_SIZE;
use crate::time::DiskTime;

/// The size of a request header, in bytes.
const REQUEST_HEADER_LEN: usize = 40;
/// The size of the header that precedes the data in a write request's body, in bytes.
pub(crate) const WRITE_HEADER_LEN: u32 = 40;
/// The size of a reply header, in bytes.
const REPLY_HEADER_LEN: usize = 16;
/// The size of `fuse_attr`, in bytes.
const ATTRIBUTES_LEN: usize = 88;
/// The size of `fuse_dirent` without its name, in bytes.
const DIR_ENTRY_HEADER_LEN: usize = 24;
/// The unit of `st_blocks`, in bytes.
const STAT_BLOCK_SIZE: u64 = 512;
/// The time for which the kernel may cache a reply, in seconds. Effectively infinite, since all changes go through the
/// kernel.
const CACHE_TTL_S: u64 = 1 << 30;

macro_rules! operations {
    ($($name:ident = $code:literal),* $(,)?) => {
        /// A FUSE opcode.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Operation { $($name),*, Unknown }

        impl From<u32> for Operation {
            fn from(code: u32) -> Operation {
                match code { $($code => Operation::$name,)* _ => Operation::Unknown }
            }
        }
    };
}

operations! {
    Lookup = 1, Forget = 2, GetAttr = 3, SetAttr = 4, ReadLink = 5, SymLink = 6, MkNod = 8, MkDir = 9, Unlink = 10,
    RmDir = 11, Rename = 12, Link = 13, Open = 14, Read = 15, Write = 16, StatFs = 17, Release = 18, FSync = 20,
    Flush = 25, Init = 26,
    OpenDir = 27, ReadDir = 28, ReleaseDir = 29, FSyncDir = 30, Create = 35, Interrupt = 36, Destroy = 38,
    BatchForget = 42, FAllocate = 43, Rename2 = 45, LSeek = 46,
}

impl Operation {
    /// Returns `true` if the operation may modify the file system in a way that a program can observe.
    pub(crate) fn may_modify(self) -> bool {
        use Operation::{Create, FAllocate, FSync, FSyncDir, Flush, Link, MkDir, MkNod, Rename, Rename2, RmDir};
        use Operation::{SetAttr, SymLink, Unlink, Write};
        matches!(
            self,
            Create | MkNod | MkDir | SymLink | Link | Unlink | RmDir | Rename | Rename2
        ) || matches!(self, SetAttr | Write | FAllocate | Flush | FSync | FSyncDir)
    }

    /// Returns `true` if the operation drops references to inodes. Such a request takes no reply.
    pub(crate) fn is_forget(self) -> bool {
        matches!(self, Operation::Forget | Operation::BatchForget)
    }

    /// Returns `true` if no system call waits for the operation, so that it can arrive at any time.
    pub(crate) fn is_asynchronous(self) -> bool {
        use Operation::{BatchForget, Destroy, Forget, Init, Interrupt, Release, ReleaseDir};
        matches!(
            self,
            Init | Destroy | Interrupt | Release | ReleaseDir | Forget | BatchForget
        )
    }
}

/// A FUSE request, with a cursor into its body.
pub(crate) struct FuseRequest<'a> {
    /// The opcode.
    pub operation: Operation,
    /// The request's unique ID.
    pub unique: u64,
    /// The inode that the request refers to.
    pub id: InodeId,
    /// The caller's user ID.
    pub user: u32,
    /// The caller's group ID.
    pub group: u32,
    /// The caller's thread ID, or 0 for the kernel.
    pub thread: u32,
    rest: &'a [u8],
}

impl<'a> FuseRequest<'a> {
    /// Parses the header of a request.
    ///
    /// # Panics
    /// Panics if `bytes` is truncated, as do the methods that read the body.
    pub(crate) fn new(bytes: &'a [u8]) -> FuseRequest<'a> {
        let (mut header, rest) = bytes.split_at(REQUEST_HEADER_LEN);
        let _length = u32::from_ne_bytes(take(&mut header));

        FuseRequest {
            operation: u32::from_ne_bytes(take(&mut header)).into(),
            unique: u64::from_ne_bytes(take(&mut header)),
            id: u64::from_ne_bytes(take(&mut header)),
            user: u32::from_ne_bytes(take(&mut header)),
            group: u32::from_ne_bytes(take(&mut header)),
            thread: u32::from_ne_bytes(take(&mut header)),
            rest,
        }
    }

    /// Reads a `u32`.
    pub(crate) fn read_u32(&mut self) -> u32 {
        u32::from_ne_bytes(take(&mut self.rest))
    }

    /// Reads a `u64`.
    pub(crate) fn read_u64(&mut self) -> u64 {
        u64::from_ne_bytes(take(&mut self.rest))
    }

    /// Reads a NUL-terminated name.
    pub(crate) fn read_name(&mut self) -> &'a [u8] {
        let end = self
            .rest
            .iter()
            .position(|byte| *byte == 0)
            .expect("names should be NUL-terminated");
        let name = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        name
    }

    /// Returns `true` if this is a write-back of a shared memory mapping.
    pub(crate) fn is_write_back(&self) -> bool {
        const WRITE_FLAGS_OFFSET: usize = 20;
        const FUSE_WRITE_CACHE: u8 = 1;
        self.operation == Operation::Write && self.rest[WRITE_FLAGS_OFFSET] & FUSE_WRITE_CACHE != 0
    }

    /// Returns the unread part of the body.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

/// Removes the first `N` bytes from `bytes` and returns them.
fn take<const N: usize>(bytes: &mut &[u8]) -> [u8; N] {
    let (first, rest) = bytes
        .split_first_chunk()
        .expect("the kernel should send complete requests");
    *bytes = rest;
    *first
}

/// A buffer for building a FUSE reply.
pub(crate) struct FuseReply(pub Vec<u8>);

impl FuseReply {
    /// Starts a new reply with an empty body.
    pub(crate) fn reset(&mut self) {
        self.0.clear();
        self.0.resize(REPLY_HEADER_LEN, 0);
    }

    /// Fills in the header and returns the reply to request `unique`. `error` is an `errno` value, or 0 for success. An
    /// error reply has no body.
    pub(crate) fn finish(&mut self, unique: u64, error: i32) -> &[u8] {
        if error != 0 {
            self.0.truncate(REPLY_HEADER_LEN);
        }
        let length = self.0.len() as u32;
        self.0[..4].copy_from_slice(&length.to_ne_bytes());
        self.0[4..8].copy_from_slice(&(-error).to_ne_bytes());
        self.0[8..REPLY_HEADER_LEN].copy_from_slice(&unique.to_ne_bytes());
        &self.0
    }

    /// Appends `u64` values.
    pub(crate) fn push_u64s(&mut self, numbers: &[u64]) {
        for number in numbers {
            self.0.extend(number.to_ne_bytes());
        }
    }

    /// Appends `u32` values.
    pub(crate) fn push_u32s(&mut self, numbers: &[u32]) {
        for number in numbers {
            self.0.extend(number.to_ne_bytes());
        }
    }

    /// Appends a file's attributes and their cache lifetime.
    pub(crate) fn push_stat(&mut self, stat: &FileStat) {
        self.push_u64s(&[CACHE_TTL_S, 0]);
        self.push_attributes(stat);
    }

    /// Appends the result of a lookup and the time for which the kernel may cache it. A `stat` of `None` means that the
    /// name does not exist.
    pub(crate) fn push_entry(&mut self, stat: Option<&FileStat>) {
        self.push_u64s(&[stat.map_or(0, |stat| stat.id), 0, CACHE_TTL_S, CACHE_TTL_S, 0]);
        match stat {
            Some(stat) => self.push_attributes(stat),
            None => self.0.resize(self.0.len() + ATTRIBUTES_LEN, 0),
        }
    }

    /// Appends a `fuse_attr`.
    fn push_attributes(&mut self, stat: &FileStat) {
        let meta = &stat.meta;
        let times = [meta.accessed, meta.modified, meta.changed].map(DiskTime::since_epoch);
        let blocks = stat.pages * PAGE_SIZE / STAT_BLOCK_SIZE;
        let block_size = PAGE_SIZE as u32;
        let flags = 0;

        self.push_u64s(&[stat.id, stat.length, blocks]);
        self.push_u64s(&times.map(|time| time.as_secs()));
        self.push_u32s(&times.map(|time| time.subsec_nanos()));
        self.push_u32s(&[meta.mode, stat.links, meta.user, meta.group]);
        self.push_u32s(&[meta.device, block_size, flags]);
    }

    /// Appends a directory entry and returns `true`. If the body would exceed `max_bytes`, appends nothing and returns
    /// `false`. `next` is the offset of the following entry.
    pub(crate) fn push_dir_entry(&mut self, entry: &DirEntry, next: u64, max_bytes: usize) -> bool {
        let end = self.0.len() + (DIR_ENTRY_HEADER_LEN + entry.name.len()).next_multiple_of(8);
        if end > REPLY_HEADER_LEN + max_bytes {
            return false;
        }

        let file_type = entry.mode >> 12;
        self.push_u64s(&[entry.id, next]);
        self.push_u32s(&[entry.name.len() as u32, file_type]);
        self.0.extend(&entry.name);
        self.0.resize(end, 0);
        true
    }
}
