//! What the kernel asks and is answered: the bytes of FUSE's protocol, version 7 (`include/uapi/linux/fuse.h`).
//!
//! The `fuser` crate cannot replace this, because a simulation's disk is served inside the process that uses it. As of 0.21 its
//! event loop logs every request through the global `log` logger, which belongs to the service under test. A service that logs to
//! its own disk at debug level holds the logger's lock while it waits for that loop, and both threads block forever.

use crate::files::{Id, Stat};
use schism_disk::content::PAGE;

/// Bytes before the body of a request.
const HEAD: usize = 40;
/// Bytes before what is written, in the body of a write.
pub(crate) const WRITE_HEAD: u32 = 40;
/// Bytes before the body of an answer.
const ANSWER_HEAD: usize = 16;
/// How long the kernel may believe an answer, in seconds. All changes go through it, so: for ever.
const VALID_S: u64 = 1 << 30;

macro_rules! operations {
    ($($name:ident = $code:literal),* $(,)?) => {
        /// What the kernel asks for.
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
    Lookup = 1, Forget = 2, GetAttr = 3, SetAttr = 4, ReadLink = 5, SymLink = 6, MkNod = 8, MkDir = 9, Unlink = 10, RmDir = 11,
    Rename = 12, Link = 13, Open = 14, Read = 15, Write = 16, StatFs = 17, Release = 18, FSync = 20, Init = 26, OpenDir = 27,
    ReadDir = 28, ReleaseDir = 29, FSyncDir = 30, Create = 35, Interrupt = 36, Destroy = 38, BatchForget = 42, FAllocate = 43,
    Rename2 = 45, LSeek = 46,
}

impl Operation {
    /// Whether it may change anything.
    pub(crate) fn changes(self) -> bool {
        use Operation::{BatchForget, Forget, GetAttr, LSeek, Lookup, Open, OpenDir, Read, ReadDir, ReadLink};
        use Operation::{ReleaseDir, StatFs};
        !matches!(
            self,
            BatchForget
                | Forget
                | GetAttr
                | LSeek
                | Lookup
                | Open
                | OpenDir
                | Read
                | ReadDir
                | ReadLink
                | ReleaseDir
                | StatFs
        )
    }
}

/// A request, read from its start.
pub(crate) struct Request<'a> {
    /// What is asked for.
    pub operation: Operation,
    /// The request's number.
    pub unique: u64,
    /// The file or folder that it is about.
    pub id: Id,
    /// Who asks.
    pub user: u32,
    /// And their group.
    pub group: u32,
    /// The thread that asks; 0: the kernel.
    pub thread: u32,
    rest: &'a [u8],
}

impl<'a> Request<'a> {
    /// Takes the head off a request.
    ///
    /// # Panics
    /// As all of these, if the bytes are no whole request.
    pub(crate) fn new(bytes: &'a [u8]) -> Request<'a> {
        let (head, rest) = bytes.split_at(HEAD);
        let unknown = Operation::Unknown;
        let mut head = Request { operation: unknown, unique: 0, id: 0, user: 0, group: 0, thread: 0, rest: &head[4..] };
        let operation = head.u32().into();
        let (unique, id, user, group, thread) = (head.u64(), head.u64(), head.u32(), head.u32(), head.u32());
        Request { operation, unique, id, user, group, thread, rest }
    }

    fn take<const N: usize>(&mut self) -> [u8; N] {
        let (first, rest) = self.rest.split_first_chunk().expect("the kernel sends whole requests");
        self.rest = rest;
        *first
    }

    /// The next number of 32 bits.
    pub(crate) fn u32(&mut self) -> u32 {
        u32::from_ne_bytes(self.take())
    }

    /// The next number of 64 bits.
    pub(crate) fn u64(&mut self) -> u64 {
        u64::from_ne_bytes(self.take())
    }

    /// The next name, which ends with a zero.
    pub(crate) fn name(&mut self) -> &'a [u8] {
        let end = self.rest.iter().position(|byte| *byte == 0).expect("the kernel ends names");
        let name = &self.rest[..end];
        self.rest = &self.rest[end + 1..];
        name
    }

    /// Whether the kernel writes what a program has written into memory that it shares with a file.
    pub(crate) fn is_write_back(&self) -> bool {
        self.operation == Operation::Write && self.rest[20] & 1 != 0
    }

    /// All that is left.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

/// An answer, written from its start.
pub(crate) struct Answer(pub Vec<u8>);

impl Answer {
    /// An answer without a body yet.
    pub(crate) fn begin(&mut self) {
        self.0.clear();
        self.0.resize(ANSWER_HEAD, 0);
    }

    /// The whole answer to the request with this number. `error`: what `errno` is to be, or 0; then there is no body.
    pub(crate) fn end(&mut self, unique: u64, error: i32) -> &[u8] {
        if error != 0 {
            self.0.truncate(ANSWER_HEAD);
        }
        let length = self.0.len() as u32;
        self.0[..4].copy_from_slice(&length.to_ne_bytes());
        self.0[4..8].copy_from_slice(&(-error).to_ne_bytes());
        self.0[8..ANSWER_HEAD].copy_from_slice(&unique.to_ne_bytes());
        &self.0
    }

    /// Numbers of 64 bits.
    pub(crate) fn u64s(&mut self, numbers: &[u64]) {
        numbers.iter().for_each(|number| self.0.extend(number.to_ne_bytes()));
    }

    /// Numbers of 32 bits.
    pub(crate) fn u32s(&mut self, numbers: &[u32]) {
        numbers.iter().for_each(|number| self.0.extend(number.to_ne_bytes()));
    }

    /// What `stat` says, and how long it holds.
    pub(crate) fn stat(&mut self, stat: &Stat) {
        self.u64s(&[VALID_S, 0]);
        self.attributes(stat);
    }

    /// What a name stands for, and how long that holds. `None`: nothing.
    pub(crate) fn entry(&mut self, stat: Option<&Stat>) {
        self.u64s(&[stat.map_or(0, |stat| stat.id), 0, VALID_S, VALID_S, 0]);
        match stat {
            Some(stat) => self.attributes(stat),
            None => self.0.resize(self.0.len() + 88, 0),
        }
    }

    fn attributes(&mut self, stat: &Stat) {
        let Stat { id, meta, length, pages, links } = stat;
        let times = [meta.accessed, meta.modified, meta.changed];
        let [seconds, nanoseconds] = [times.map(|t| t / 1_000_000_000), times.map(|t| t % 1_000_000_000)];
        self.u64s(&[*id, *length, pages * PAGE / 512]);
        self.u64s(&seconds);
        self.u32s(&nanoseconds.map(|t| t as u32));
        self.u32s(&[meta.mode, *links, meta.user, meta.group, meta.device, PAGE as u32, 0]);
    }

    /// A name in a folder, if it still fits into `most` bytes. `next`: where the following one is.
    pub(crate) fn name(&mut self, id: Id, next: u64, mode: u32, name: &[u8], most: usize) -> bool {
        let length = (24 + name.len()).next_multiple_of(8);
        if self.0.len() + length > ANSWER_HEAD + most {
            return false;
        }
        let end = self.0.len() + length;
        self.u64s(&[id, next]);
        self.u32s(&[name.len() as u32, mode >> 12]);
        self.0.extend(name);
        self.0.resize(end, 0);
        true
    }
}
