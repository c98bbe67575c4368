//! The arguments of the calls that read or write, in one form.

use super::control_messages::ControlBuffer;
use super::{Call, Fd, Outcome, Ptr, SyscallResult, check_flags, decode, match_call};
use crate::linux::descriptor::{Direction, Object, OpenFile};
use crate::linux::thread::Thread;
use crate::linux::tracee::buffer;
use crate::pipe::ReadMode;
use nix::errno::Errno;
use nix::libc::{self, MSG_DONTWAIT, MSG_PEEK};
use nix::sys::uio::RemoteIoVec;
use syscalls::Sysno;

/// The largest number of buffers in one call (`IOV_MAX`).
const MAX_BUFFERS: usize = 1024;

/// The offsets of `msg_namelen`, `msg_controllen` and `msg_flags` in `struct msghdr`, and of `msg_len` after it.
const NAME_LENGTH_OFFSET: u64 = 8;
pub(super) const CONTROL_LENGTH_OFFSET: u64 = 40;
pub(super) const FLAGS_OFFSET: u64 = 48;
const MESSAGE_LENGTH_OFFSET: u64 = 56;

/// The flags of preadv2(2) and pwritev2(2) in the simulated release of Linux.
const KNOWN_RWF_FLAGS: i32 = libc::RWF_HIPRI | libc::RWF_DSYNC | libc::RWF_SYNC | libc::RWF_NOWAIT | libc::RWF_APPEND;

/// The arguments of a call that reads or writes.
#[derive(Default)]
pub(super) struct Transfer {
    pub buffers: Vec<RemoteIoVec>,
    pub flags: i32,
    /// The address of the peer's `sockaddr`, or 0.
    pub name: Ptr,
    /// The length of `name` when sending, and otherwise the address of that length.
    pub name_length: u64,
    /// The address of the `msghdr`, if the call has one.
    pub header: Option<Ptr>,
    pub control: ControlBuffer,
}

impl Transfer {
    fn single(address: Ptr, length: usize) -> Transfer {
        Transfer {
            buffers: vec![buffer(address, length)],
            ..Transfer::default()
        }
    }

    pub(super) fn read_mode(&self) -> ReadMode {
        if self.has_flag(MSG_PEEK) {
            ReadMode::Peek
        } else {
            ReadMode::Consume
        }
    }

    pub(super) fn length(&self) -> usize {
        total_length(&self.buffers)
    }

    pub(super) fn has_null_buffer(&self) -> bool {
        self.buffers.iter().any(|buffer| buffer.base == 0 && buffer.len > 0)
    }

    pub(super) fn has_flag(&self, flag: i32) -> bool {
        self.flags & flag != 0
    }

    /// Removes the first `count` bytes from the buffers.
    pub(super) fn advance(&mut self, mut count: usize) {
        for buffer in &mut self.buffers {
            let skipped = count.min(buffer.len);
            buffer.base += skipped;
            buffer.len -= skipped;
            count -= skipped;
        }
    }
}

/// Returns `true` for the calls that work only on sockets.
pub(super) fn needs_socket(call: Call) -> bool {
    match_call!(call, {
        recvfrom() | recvmsg() | recvmmsg() | sendto() | sendmsg() | sendmmsg() => true,
        _ => false,
    })
}

/// Returns `true` if a call on `object` has nothing to transfer, and therefore succeeds in any state of the object.
fn is_empty(call: Call, object: &Object, transfer: &Transfer) -> bool {
    let has_no_bytes = transfer.length() == 0;
    match_call!(call, {
        readv() | writev() | preadv2() | pwritev2() => has_no_bytes,
        read() => has_no_bytes && (object.is_socket() || object.is_pipe()),
        write() => has_no_bytes && object.is_pipe(),
        _ => false,
    })
}

/// Returns `true` if a call for several messages has none.
fn has_no_messages(call: Call) -> bool {
    match_call!(call, {
        recvmmsg(_fd: Fd, _headers: Ptr, count: u32) | sendmmsg(_fd: Fd, _headers: Ptr, count: u32) => count == 0,
        _ => false,
    })
}

/// Fails if a call has an offset, because no simulated file has positions.
fn check_has_no_offset(call: Call) -> Result<(), Errno> {
    decode!(call, _fd: Fd, _buffers: Ptr, _count: usize, offset: i64);
    match (call.number, offset) {
        (Sysno::preadv2 | Sysno::pwritev2, -1) => Ok(()),
        (Sysno::preadv2 | Sysno::pwritev2 | Sysno::pwrite64 | Sysno::pwritev, ..0) => Err(Errno::EINVAL),
        (Sysno::preadv2 | Sysno::pwritev2 | Sysno::pwrite64 | Sysno::pwritev, _) => Err(Errno::ESPIPE),
        _ => Ok(()),
    }
}

pub(super) fn total_length(buffers: &[RemoteIoVec]) -> usize {
    buffers.iter().fold(0, |total, buffer| total.saturating_add(buffer.len))
}

impl Thread {
    /// Decodes an array of `struct iovec`.
    fn decode_vector(&self, iov: Ptr, count: usize) -> Result<Transfer, Errno> {
        if count > MAX_BUFFERS {
            return Err(Errno::EINVAL);
        }

        let buffers = self.tracee.read_slice::<[u64; 2]>(iov, count)?;
        let buffers = buffers
            .into_iter()
            .map(|[address, length]| buffer(address, length as usize))
            .collect();
        Ok(Transfer {
            buffers,
            ..Transfer::default()
        })
    }

    /// Decodes a `struct msghdr`.
    fn decode_message(&self, call: Call, header: Ptr, flags: i32) -> Result<Transfer, Errno> {
        let [name, name_bytes, iov, count, control, control_bytes, _] = self.tracee.read::<[u64; 7]>(header)?;
        let is_sent = matches!(call.number, Sysno::sendmsg | Sysno::sendmmsg);
        // As in `sendto` and `recvfrom`, a sender passes the name's length, and a receiver the address of that length.
        let name_length = if is_sent {
            // Unlike `sendto`, these calls accept a length beyond that of any name.
            (name_bytes as u32)
                .min(size_of::<libc::sockaddr_storage>() as u32)
                .into()
        } else {
            header + NAME_LENGTH_OFFSET
        };

        Ok(Transfer {
            flags,
            name: if is_sent && name_length == 0 { 0 } else { name },
            name_length,
            header: Some(header),
            control: ControlBuffer {
                address: control,
                length: control_bytes,
            },
            ..self.decode_vector(iov, count as usize)?
        })
    }

    pub(super) fn decode_transfer(&self, call: Call) -> Result<Transfer, Errno> {
        match_call!(call, {
            read(_fd: Fd, buffer: Ptr, length: usize) | write(_fd: Fd, buffer: Ptr, length: usize) =>
                Ok(Transfer::single(buffer, length)),
            readv(_fd: Fd, iov: Ptr, count: usize) | writev(_fd: Fd, iov: Ptr, count: usize) =>
                self.decode_vector(iov, count),
            preadv2(_fd: Fd, iov: Ptr, count: usize, _offset: i64, _offset_high: u64, flags: i32)
            | pwritev2(_fd: Fd, iov: Ptr, count: usize, _offset: i64, _offset_high: u64, flags: i32) => {
                let mut transfer = self.decode_vector(iov, count)?;
                if transfer.length() > 0 {
                    check_flags(flags, KNOWN_RWF_FLAGS).or(Err(Errno::EOPNOTSUPP))?;
                }
                if flags & libc::RWF_NOWAIT != 0 {
                    transfer.flags = MSG_DONTWAIT;
                }
                Ok(transfer)
            },
            recvfrom(_fd: Fd, buffer: Ptr, length: usize, flags: i32, name: Ptr, name_length: Ptr)
            | sendto(_fd: Fd, buffer: Ptr, length: usize, flags: i32, name: Ptr, name_length: u64) =>
                Ok(Transfer { flags, name, name_length, ..Transfer::single(buffer, length) }),
            recvmsg(_fd: Fd, header: Ptr, flags: i32) | recvmmsg(_fd: Fd, header: Ptr, _count: u32, flags: i32)
            | sendmsg(_fd: Fd, header: Ptr, flags: i32) | sendmmsg(_fd: Fd, header: Ptr, _count: u32, flags: i32) =>
                self.decode_message(call, header, flags),
        })
    }

    /// Checks that `call` suits a simulated file, and decodes it. Returns `None` if there is nothing to do.
    pub(super) fn prepare_transfer(
        &self,
        call: Call,
        file: &OpenFile,
        direction: Direction,
    ) -> Result<Option<Transfer>, Errno> {
        if needs_socket(call) && !file.object.is_socket() {
            return Err(Errno::ENOTSOCK);
        }
        check_has_no_offset(call)?;
        file.check_direction(direction)?;
        if has_no_messages(call) {
            return Ok(None);
        }

        let transfer = self.decode_transfer(call)?;
        if is_empty(call, &file.object, &transfer) {
            return Ok(None);
        }
        Ok(Some(transfer))
    }

    /// Ends a call that has transferred `length` bytes. The calls for several messages transfer only the first.
    pub(super) fn finish_transfer(&self, call: Call, transfer: &Transfer, length: usize) -> SyscallResult {
        let (Sysno::recvmmsg | Sysno::sendmmsg, Some(header)) = (call.number, transfer.header) else {
            return Ok(Outcome::Return(length as u64));
        };
        self.tracee.write(header + MESSAGE_LENGTH_OFFSET, length as u32)?;
        Ok(Outcome::Return(1))
    }
}
