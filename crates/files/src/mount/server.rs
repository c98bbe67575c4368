//! Answers the kernel's requests from a [`Files`].

use super::wire::{Answer, Operation, Request};
use crate::files::{Files, Id, MOST_NAME, Meta, Name};
use nix::errno::Errno;
use nix::libc::{FALLOC_FL_KEEP_SIZE, FALLOC_FL_PUNCH_HOLE, FALLOC_FL_ZERO_RANGE, S_IFDIR, S_IFREG};
use schism_disk::content::PAGE;
use std::collections::BTreeMap;

/// The most bytes of one write.
pub(crate) const MOST_BYTES: u32 = 1 << 20;
/// Reads at once, writes of more than a page, lookups at once, `max_pages`.
const WANTED: u32 = 1 | 1 << 5 | 1 << 18 | 1 << 22;
/// Pages stay in the kernel's cache after a file is closed, and nothing is asked then.
const OPEN: u32 = 1 << 1 | 1 << 5;

/// What becomes of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Then {
    /// It is answered.
    Answer,
    /// It wants no answer.
    Nothing,
    /// It is a sync, which takes its time; `data_only` as in [`Files::sync`].
    Sync { id: Id, data_only: bool },
}

/// What the kernel has opened.
#[derive(Default)]
pub(crate) struct Server {
    /// Folders that are being listed, with what was in them.
    lists: BTreeMap<u64, Vec<(Name, Id, u32)>>,
    opened: u64,
}

impl Server {
    /// Does what a request asks for, and writes the body of the answer.
    ///
    /// # Errors
    /// Those of the system call.
    pub(crate) fn serve(
        &mut self,
        files: &mut Files,
        request: &mut Request,
        answer: &mut Answer,
    ) -> Result<Then, Errno> {
        let id = request.id;
        match request.operation {
            Operation::Init => init(request, answer),
            Operation::Forget => {
                files.release(id, request.u64());
                return Ok(Then::Nothing);
            }
            Operation::BatchForget => {
                let count = request.u64() as u32;
                (0..count).for_each(|_| files.release(request.u64(), request.u64()));
                return Ok(Then::Nothing);
            }
            Operation::FSync | Operation::FSyncDir => {
                let (_, flags) = (request.u64(), request.u32());
                return Ok(Then::Sync { id, data_only: flags & 1 != 0 });
            }
            Operation::GetAttr => answer.stat(&files.stat(id)?),
            Operation::SetAttr => set(files, request, answer)?,
            Operation::ReadLink => answer.0.extend(files.read_link(id)?),
            Operation::Open => answer.u64s(&[0, OPEN.into()]),
            Operation::Release => files.close(id),
            Operation::Read | Operation::Write | Operation::FAllocate | Operation::LSeek => {
                content(files, request, answer)?;
            }
            Operation::StatFs => {
                let (pages, free) = files.space();
                answer.u64s(&[pages, free, free, pages, free]);
                answer.u32s(&[PAGE as u32, MOST_NAME as u32, PAGE as u32, 0, 0, 0, 0, 0, 0, 0]);
            }
            Operation::OpenDir => {
                self.opened += 1;
                answer.u64s(&[self.opened, 0]);
            }
            Operation::ReadDir => self.list(files, request, answer)?,
            Operation::ReleaseDir => drop(self.lists.remove(&request.u64())),
            Operation::Destroy => {}
            // The kernel does not ask again, and gives programs what it has instead.
            Operation::Interrupt | Operation::Unknown => return Err(Errno::ENOSYS),
            _ => names(files, request, answer)?,
        }
        Ok(Then::Answer)
    }

    /// Names in a folder from a place on. Whoever begins anew sees what is there now.
    fn list(&mut self, files: &mut Files, request: &mut Request, answer: &mut Answer) -> Result<(), Errno> {
        let (handle, from, most) = (request.u64(), request.u64(), request.u32());
        if from == 0 {
            self.lists.insert(handle, files.list(request.id)?);
        }
        let all = self.lists.get(&handle).ok_or(Errno::EBADF)?;
        for (at, (name, id, mode)) in all.iter().enumerate().skip(from as usize) {
            if !answer.name(*id, at as u64 + 1, *mode, name, most as usize) {
                break;
            }
        }
        Ok(())
    }
}

fn init(request: &mut Request, answer: &mut Answer) {
    let (_, minor, read_ahead, offered) = (request.u32(), request.u32(), request.u32(), request.u32());
    answer.u32s(&[7, minor.min(38), read_ahead, offered & WANTED]);
    // Requests in the background, and when there are too many; two numbers of 16 bits.
    answer.u32s(&[64 | 48 << 16, MOST_BYTES, 1, MOST_BYTES / PAGE as u32, 0, 0, 0, 0, 0, 0, 0, 0]);
}

/// Requests about names.
fn names(files: &mut Files, request: &mut Request, answer: &mut Answer) -> Result<(), Errno> {
    let folder = request.id;
    let meta = |mode: u32| Meta { mode, user: request.user, group: request.group, ..Meta::default() };
    let found = match request.operation {
        Operation::Lookup => match files.look_up(folder, request.name()) {
            // So that the kernel remembers that there is nothing.
            Err(Errno::ENOENT) => {
                answer.entry(None);
                return Ok(());
            }
            found => found?,
        },
        Operation::Create => {
            let mut meta = meta(0);
            let (_, mode, _, _) = (request.u32(), request.u32(), request.u32(), request.u32());
            meta.mode = mode & !S_IFDIR | S_IFREG;
            files.make(folder, request.name(), meta, None)?
        }
        Operation::MkNod => {
            let mut meta = meta(0);
            (meta.mode, meta.device, _, _) = (request.u32(), request.u32(), request.u32(), request.u32());
            files.make(folder, request.name(), meta, None)?
        }
        Operation::MkDir => {
            let mut meta = meta(0);
            (meta.mode, _) = (request.u32() | S_IFDIR, request.u32());
            files.make(folder, request.name(), meta, None)?
        }
        Operation::SymLink => {
            let (meta, name) = (meta(0), request.name());
            files.make(folder, name, meta, Some(request.name()))?
        }
        Operation::Link => {
            let id = request.u64();
            files.link(id, folder, request.name())?;
            id
        }
        Operation::Unlink => return files.remove(folder, request.name(), false),
        Operation::RmDir => return files.remove(folder, request.name(), true),
        _ => return rename(files, request),
    };
    files.hold(found);
    answer.entry(Some(&files.stat(found)?));
    if request.operation == Operation::Create {
        answer.u64s(&[0, OPEN.into()]);
    }
    Ok(())
}

fn rename(files: &mut Files, request: &mut Request) -> Result<(), Errno> {
    const NO_REPLACE: u64 = 1;
    const EXCHANGE: u64 = 2;
    let to = request.u64();
    // Flags, and four bytes of nothing.
    let flags = if request.operation == Operation::Rename2 { request.u64() & 0xffff_ffff } else { 0 };
    let (old, new) = (request.name(), request.name());
    if flags & !(NO_REPLACE | EXCHANGE) != 0 {
        return Err(Errno::EINVAL);
    }
    if flags & NO_REPLACE != 0 && files.look_up(to, new).is_ok() {
        return Err(Errno::EEXIST);
    }
    files.rename((request.id, old), (to, new), flags & EXCHANGE != 0)
}

/// Requests about the bytes of a file.
fn content(files: &mut Files, request: &mut Request, answer: &mut Answer) -> Result<(), Errno> {
    const SEEK_DATA: u32 = 3;
    let (id, _, at) = (request.id, request.u64(), request.u64());
    match request.operation {
        Operation::Read => files.read(id, at, request.u32().into(), &mut answer.0)?,
        Operation::Write => {
            let length = request.u32();
            // Flags and the owner of locks.
            let _ = (request.u32(), request.u64(), request.u64());
            files.write(id, at, &request.rest()[..length as usize])?;
            answer.u32s(&[length, 0]);
        }
        Operation::FAllocate => {
            let (length, mode) = (request.u64(), request.u32() as i32);
            let (end, keeps_length) = (at.checked_add(length).ok_or(Errno::EFBIG)?, mode & FALLOC_FL_KEEP_SIZE != 0);
            if mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE) != 0 {
                files.clear(id, at, end, keeps_length)?;
            } else if !keeps_length && end > files.stat(id)?.length {
                files.set_length(id, end)?;
            }
        }
        _ => {
            let found = files.seek(id, at, request.u32() == SEEK_DATA)?;
            answer.u64s(&[found]);
        }
    }
    Ok(())
}

/// Sets what a request names: length, owner, permissions, times.
fn set(files: &mut Files, request: &mut Request, answer: &mut Answer) -> Result<(), Errno> {
    let (id, valid) = (request.id, request.u32());
    let (_, _, length, _) = (request.u32(), request.u64(), request.u64(), request.u64());
    let seconds = [request.u64(), request.u64(), request.u64()];
    let times = seconds.map(|seconds| seconds.saturating_mul(1_000_000_000).saturating_add(request.u32().into()));
    let (mode, _, user, group) = (request.u32(), request.u32(), request.u32(), request.u32());
    let has = |bit: u32| valid & 1 << bit != 0;
    if has(3) && files.stat(id)?.length != length {
        files.set_length(id, length)?;
    }
    let (now, was) = (files.now(), files.stat(id)?.meta);
    let time = |value: u64, given: u32, now_too: Option<u32>, was: u64| match () {
        () if now_too.is_some_and(has) => now,
        () if has(given) => value,
        () => was,
    };
    let meta = Meta {
        mode: if has(0) { mode } else { was.mode },
        user: if has(1) { user } else { was.user },
        group: if has(2) { group } else { was.group },
        accessed: time(times[0], 4, Some(7), was.accessed),
        modified: time(times[1], 5, Some(8), was.modified),
        changed: time(times[2], 10, None, now),
        ..was
    };
    files.set_meta(id, meta)?;
    answer.stat(&files.stat(id)?);
    Ok(())
}
