//! Reading and writing.

use super::sockets::encode_address;
use super::time::Unit;
use super::{Outcome, SyscallResult};
use crate::linux::descriptor::{Descriptor, Object, OpenFile};
use crate::linux::epoll::Pollable;
use crate::linux::raw;
use crate::linux::thread::{SyscallError, Thread, Wait, unsupported};
use crate::pipe::CAPACITY_BYTES;
use nix::errno::Errno;
use nix::libc::{MSG_DONTWAIT, MSG_NOSIGNAL, MSG_PEEK, MSG_TRUNC, MSG_WAITALL, SO_RCVTIMEO, SO_SNDTIMEO, SOL_SOCKET};
use nix::sys::uio::RemoteIoVec;
use syscalls::Sysno;

/// The largest number of buffers in one call (`IOV_MAX`).
const MAX_BUFFERS: u64 = 1024;
/// The largest number of random bytes that one call returns.
const MAX_RANDOM_BYTES: usize = 32 << 20;

/// The offsets of `msg_namelen`, `msg_controllen` and `msg_flags` in `struct msghdr`, and of `msg_len` after it.
const NAME_LENGTH_OFFSET: u64 = 8;
const CONTROL_LENGTH_OFFSET: u64 = 40;
const FLAGS_OFFSET: u64 = 48;
const MESSAGE_LENGTH_OFFSET: u64 = 56;

/// The arguments of a call that reads or writes.
#[derive(Default)]
struct Transfer {
    buffers: Vec<RemoteIoVec>,
    flags: i32,
    /// The address of the peer's `sockaddr`, or 0.
    name: u64,
    /// The address of the length of `name`, when receiving.
    name_length: u64,
    /// The address of the `msghdr`, if the call has one.
    header: Option<u64>,
    has_control_data: bool,
}

impl Transfer {
    fn length(&self) -> usize {
        total_length(&self.buffers)
    }

    fn has_flag(&self, flag: i32) -> bool {
        self.flags & flag != 0
    }

    /// Removes the first `count` bytes from the buffers.
    fn advance(&mut self, mut count: usize) {
        for buffer in &mut self.buffers {
            let skipped = count.min(buffer.len);
            (buffer.base, buffer.len, count) = (buffer.base + skipped, buffer.len - skipped, count - skipped);
        }
    }
}

pub(super) fn buffer(address: u64, length: u64) -> RemoteIoVec {
    RemoteIoVec { base: address as usize, len: length as usize }
}

fn total_length(buffers: &[RemoteIoVec]) -> usize {
    buffers.iter().fold(0, |total, buffer| total.saturating_add(buffer.len))
}

impl Thread {
    fn decode_transfer(&self, syscall: Sysno, [_, b, c, d, e, f]: [u64; 6]) -> Result<Transfer, Errno> {
        let vector = |address: u64, count: u64| -> Result<Vec<RemoteIoVec>, Errno> {
            let count = if count > MAX_BUFFERS { Err(Errno::EINVAL) } else { Ok(count as usize) }?;
            let buffers = self.tracee.read_slice::<[u64; 2]>(address, count)?;
            Ok(buffers.into_iter().map(|[address, length]| buffer(address, length)).collect())
        };
        let single = Transfer { buffers: vec![buffer(b, c)], ..Transfer::default() };
        Ok(match syscall {
            Sysno::read | Sysno::write => single,
            Sysno::readv | Sysno::writev => Transfer { buffers: vector(b, c)?, ..single },
            Sysno::recvfrom | Sysno::sendto => Transfer { flags: d as i32, name: e, name_length: f, ..single },
            Sysno::pwrite64 | Sysno::pwritev => return Err(Errno::ESPIPE),
            _ => {
                let [name, _, buffers, count, _, control_length, _] = self.tracee.read::<[u64; 7]>(b)?;
                Transfer {
                    buffers: vector(buffers, count)?,
                    flags: if matches!(syscall, Sysno::recvmsg | Sysno::sendmsg) { c } else { d } as i32,
                    name,
                    name_length: b + NAME_LENGTH_OFFSET,
                    header: Some(b),
                    has_control_data: control_length > 0,
                }
            }
        })
    }

    /// Ends a call that has transferred `length` bytes. The calls for several messages transfer only the first.
    fn finish_transfer(&self, syscall: Sysno, header: u64, length: usize) -> SyscallResult {
        if !matches!(syscall, Sysno::recvmmsg | Sysno::sendmmsg) {
            return Ok(Outcome::Return(length as u64));
        }
        self.tracee.write(header + MESSAGE_LENGTH_OFFSET, length as u32)?;
        Ok(Outcome::Return(1))
    }

    /// Repeats `attempt` until it does not fail with `EAGAIN`, if the file is blocking. `timeout_option` is the socket
    /// option that limits the wait.
    pub(super) async fn retry<T>(
        &mut self,
        file: &OpenFile,
        timeout_option: i32,
        flags: i32,
        mut attempt: impl FnMut() -> Result<T, Errno>,
    ) -> Result<T, SyscallError> {
        if file.is_nonblocking.get() || flags & MSG_DONTWAIT != 0 {
            return Ok(attempt()?);
        }
        let timeout = file.options.borrow().get(&(SOL_SOCKET, timeout_option)).cloned();
        let timeout =
            timeout.and_then(|bytes| Unit::Micros.to_nanos(bytemuck::try_pod_read_unaligned(&bytes).ok()?).ok());
        let deadline = self.deadline_after(timeout.filter(|nanos| *nanos > 0));
        let result = self.block(Wait::restartable(deadline), |waker| {
            file.poll(waker);
            Some(attempt()).filter(|result| !matches!(result, Err(Errno::EAGAIN)))
        });
        Ok(result.await?.unwrap_or(Err(Errno::EAGAIN))?)
    }

    pub(super) async fn read(&mut self, syscall: Sysno, args: [u64; 6]) -> SyscallResult {
        let file = match self.process.descriptor(args[0]) {
            Some(Descriptor::Simulated(file)) => file,
            Some(Descriptor::Random) => return self.read_random(&self.decode_transfer(syscall, args)?.buffers),
            _ => return Ok(Outcome::Passthrough),
        };
        let mut transfer = self.decode_transfer(syscall, args)?;
        let (peeks, mut received, mut flags) = (transfer.has_flag(MSG_PEEK), 0, 0);
        loop {
            let capacity = transfer.length();
            let result = self.retry(&file, SO_RCVTIMEO, transfer.flags, || file.object.read(capacity, peeks)).await;
            let (bytes, sender) = match result {
                Err(SyscallError::Errno(_) | SyscallError::Restartable) if received > 0 => break,
                result => result?,
            };
            let length = bytes.len().min(capacity);
            self.tracee.scatter(&transfer.buffers, &bytes[..length])?;
            self.write_sized(transfer.name, transfer.name_length, &sender.map(encode_address).unwrap_or_default())?;
            received += if transfer.has_flag(MSG_TRUNC) { bytes.len() } else { length };
            flags = if bytes.len() > capacity { MSG_TRUNC } else { 0 };
            if !transfer.has_flag(MSG_WAITALL) || peeks || sender.is_some() || length == 0 || length == capacity {
                break;
            }
            transfer.advance(length);
        }
        if let Some(header) = transfer.header {
            self.tracee.write(header + CONTROL_LENGTH_OFFSET, 0u64)?;
            self.tracee.write(header + FLAGS_OFFSET, flags)?;
        }
        self.finish_transfer(syscall, args[1], received)
    }

    pub(super) fn read_random(&self, buffers: &[RemoteIoVec]) -> SyscallResult {
        let mut bytes = vec![0; total_length(buffers).min(MAX_RANDOM_BYTES)];
        self.machine.fill_random(&mut bytes);
        self.tracee.scatter(buffers, &bytes)?;
        Ok(Outcome::Return(bytes.len() as u64))
    }

    pub(super) async fn write(&mut self, syscall: Sysno, args: [u64; 6]) -> SyscallResult {
        let Some(file) = self.process.file(args[0]) else { return self.write_file(syscall, args).await };
        let mut transfer = self.decode_transfer(syscall, args)?;
        let is_datagram = matches!(file.object, Object::Udp(_));
        if transfer.has_control_data && matches!(file.object, Object::Unix(_)) {
            return Err(unsupported("passing descriptors or credentials over a Unix socket"));
        }
        let to = (is_datagram && transfer.name != 0).then(|| self.read_address(transfer.name)).transpose()?;
        let (mut sent, stack_traces) = (0, self.process.output.stack_traces.get());
        loop {
            let mut bytes = vec![0; transfer.length().min(CAPACITY_BYTES)];
            self.tracee.gather(&transfer.buffers, &mut bytes)?;
            let length = match self.retry(&file, SO_SNDTIMEO, transfer.flags, || file.object.write(&bytes, to)).await {
                Err(SyscallError::Errno(_) | SyscallError::Restartable) if sent > 0 => break,
                Err(SyscallError::Errno(Errno::EPIPE)) if !transfer.has_flag(MSG_NOSIGNAL) => {
                    raw::signal_thread(self.tracee.0, nix::libc::SIGPIPE);
                    return Err(Errno::EPIPE.into());
                }
                result => result?,
            };
            sent += length;
            transfer.advance(length);
            if transfer.length() == 0 {
                break;
            }
        }
        if matches!(file.object, Object::Output(_)) && self.process.output.stack_traces.get() > stack_traces {
            self.process.stack_trace_ns.set(Some(self.machine.host.now_ns()));
        }
        self.finish_transfer(syscall, args[1], sent)
    }
}
