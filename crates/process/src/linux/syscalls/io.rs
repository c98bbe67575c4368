//! Reading and writing.

use super::time::Unit;
use super::{Call, Fd, Outcome, Ptr, SyscallResult, decode, match_call};
use crate::linux::descriptor::{Descriptor, Message, Object, OpenFile};
use crate::linux::epoll::Pollable;
use crate::linux::thread::{SyscallError, Thread, Wait};
use crate::linux::{interfaces, raw};
use nix::errno::Errno;
use nix::libc::{
    self, MSG_CTRUNC, MSG_DONTWAIT, MSG_NOSIGNAL, MSG_OOB, MSG_PEEK, MSG_TRUNC, MSG_WAITALL, SO_RCVTIMEO, SO_SNDTIMEO,
    SOL_SOCKET,
};
use nix::sys::uio::RemoteIoVec;
use std::task::Waker;
use syscalls::Sysno;

/// The largest number of buffers in one call (`IOV_MAX`).
const MAX_BUFFERS: usize = 1024;
/// The largest number of bytes that are copied at once. It exceeds the size of any datagram.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// The largest number of random bytes that one call returns.
const MAX_RANDOM_BYTES: usize = 32 << 20;

/// The offsets of `msg_namelen`, `msg_controllen` and `msg_flags` in `struct msghdr`, and of `msg_len` after it.
const NAME_LENGTH_OFFSET: u64 = 8;
const CONTROL_LENGTH_OFFSET: u64 = 40;
const FLAGS_OFFSET: u64 = 48;
const MESSAGE_LENGTH_OFFSET: u64 = 56;

/// The length of a control message with a `struct in_pktinfo`, without its padding.
const PACKET_INFO_BYTES: u64 = 28;

/// The arguments of a call that reads or writes.
#[derive(Default)]
struct Transfer {
    buffers: Vec<RemoteIoVec>,
    flags: i32,
    /// The address of the peer's `sockaddr`, or 0.
    name: Ptr,
    /// The length of `name` when sending, and otherwise the address of that length.
    name_length: u64,
    /// The address of the `msghdr`, if the call has one.
    header: Option<Ptr>,
    /// The address and the size of the control data.
    control: [u64; 2],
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

pub(super) fn buffer(address: Ptr, length: usize) -> RemoteIoVec {
    RemoteIoVec {
        base: address as usize,
        len: length,
    }
}

fn total_length(buffers: &[RemoteIoVec]) -> usize {
    buffers.iter().fold(0, |total, buffer| total.saturating_add(buffer.len))
}

impl Thread {
    fn decode_transfer(&self, call: Call) -> Result<Transfer, Errno> {
        let single = |address, length| Transfer {
            buffers: vec![buffer(address, length)],
            ..Transfer::default()
        };
        let vector = |iov: Ptr, count: usize| -> Result<Transfer, Errno> {
            let count = if count > MAX_BUFFERS {
                Err(Errno::EINVAL)
            } else {
                Ok(count)
            }?;
            let buffers = self.tracee.read_slice::<[u64; 2]>(iov, count)?;
            let buffers = buffers
                .into_iter()
                .map(|[address, length]| buffer(address, length as usize))
                .collect();
            Ok(Transfer {
                buffers,
                ..Transfer::default()
            })
        };
        let message = |header: Ptr, flags: i32| -> Result<Transfer, Errno> {
            let [name, name_bytes, iov, count, control, control_bytes, _] = self.tracee.read::<[u64; 7]>(header)?;
            let is_sent = matches!(call.number, Sysno::sendmsg | Sysno::sendmmsg);
            let name_length = if is_sent {
                name_bytes
            } else {
                header + NAME_LENGTH_OFFSET
            };
            let control = [control, control_bytes];
            Ok(Transfer {
                flags,
                name,
                name_length,
                header: Some(header),
                control,
                ..vector(iov, count as usize)?
            })
        };
        match_call!(call, {
            read(_fd: Fd, buffer: Ptr, length: usize) | write(_fd: Fd, buffer: Ptr, length: usize) =>
                Ok(single(buffer, length)),
            readv(_fd: Fd, iov: Ptr, count: usize) | writev(_fd: Fd, iov: Ptr, count: usize) => vector(iov, count),
            preadv2(_fd: Fd, iov: Ptr, count: usize, offset: i64)
            | pwritev2(_fd: Fd, iov: Ptr, count: usize, offset: i64) =>
                if offset == -1 { vector(iov, count) } else { Err(Errno::ESPIPE) },
            recvfrom(_fd: Fd, buffer: Ptr, length: usize, flags: i32, name: Ptr, name_length: Ptr)
            | sendto(_fd: Fd, buffer: Ptr, length: usize, flags: i32, name: Ptr, name_length: u64) =>
                Ok(Transfer { flags, name, name_length, ..single(buffer, length) }),
            recvmsg(_fd: Fd, header: Ptr, flags: i32) | recvmmsg(_fd: Fd, header: Ptr, _count: u32, flags: i32)
            | sendmsg(_fd: Fd, header: Ptr, flags: i32) | sendmmsg(_fd: Fd, header: Ptr, _count: u32, flags: i32) =>
                message(header, flags),
            // The other calls always have an offset.
            _ => Err(Errno::ESPIPE),
        })
    }

    /// Ends a call that has transferred `length` bytes. The calls for several messages transfer only the first.
    fn finish_transfer(&self, call: Call, transfer: &Transfer, length: usize) -> SyscallResult {
        let (Sysno::recvmmsg | Sysno::sendmmsg, Some(header)) = (call.number, transfer.header) else {
            return Ok(Outcome::Return(length as u64));
        };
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
        self.retry_with_waker(file, timeout_option, flags, |_| attempt()).await
    }

    /// Like [`Thread::retry`], but passes the waker of a blocking call to `attempt`.
    pub(super) async fn retry_with_waker<T>(
        &mut self,
        file: &OpenFile,
        timeout_option: i32,
        flags: i32,
        mut attempt: impl FnMut(Option<&Waker>) -> Result<T, Errno>,
    ) -> Result<T, SyscallError> {
        if file.is_nonblocking.get() || flags & MSG_DONTWAIT != 0 {
            return Ok(attempt(None)?);
        }
        let timeout = file.options.borrow().get(&(SOL_SOCKET, timeout_option)).cloned();
        let timeout = timeout.and_then(|bytes| {
            Unit::Micros
                .to_nanos(bytemuck::try_pod_read_unaligned(&bytes).ok()?)
                .ok()
        });
        let deadline = self.deadline_after(timeout.filter(|nanos| *nanos > 0));
        let result = self.block(
            Wait {
                ends_after_pause: deadline.is_some(),
                ..Wait::restartable(deadline)
            },
            |waker| {
                file.poll(waker);
                Some(attempt(Some(waker))).filter(|result| !matches!(result, Err(Errno::EAGAIN)))
            },
        );
        Ok(result.await?.unwrap_or(Err(Errno::EAGAIN))?)
    }

    pub(super) async fn read(&mut self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd, _iov: Ptr, _count: usize, _offset: i64, _offset_high: u64, flags: i32);
        let file = match self.process.descriptor(fd) {
            Some(Descriptor::Simulated(file)) => file,
            Some(Descriptor::Random) => return self.read_random(&self.decode_transfer(call)?.buffers),
            // Whether a page is cached differs between runs.
            _ if call.number == Sysno::preadv2 && flags & libc::RWF_NOWAIT != 0 => {
                return Err(Errno::EOPNOTSUPP.into());
            }
            _ => return Ok(Outcome::Passthrough),
        };
        if let Object::SignalFd(_) = file.object {
            return self.read_signals(&file, call).await;
        }
        let mut transfer = self.decode_transfer(call)?;
        if transfer.has_flag(MSG_OOB) {
            return self.refuse("MSG_OOB", Errno::EINVAL, false);
        }
        let (peeks, mut received, mut flags, mut control_bytes) = (transfer.has_flag(MSG_PEEK), 0, 0, 0);
        loop {
            let capacity = transfer.length();
            let result = self
                .retry(&file, SO_RCVTIMEO, transfer.flags, || file.object.read(capacity, peeks))
                .await;
            let Message { bytes, files, sender } = match result {
                Err(SyscallError::Errno(_) | SyscallError::Restartable) if received > 0 => break,
                result => result?,
            };
            let length = bytes.len().min(capacity);
            self.tracee.scatter(&transfer.buffers, &bytes[..length])?;
            self.write_sized(transfer.name, transfer.name_length, &sender)?;
            received += if transfer.has_flag(MSG_TRUNC) {
                bytes.len()
            } else {
                length
            };
            flags = if bytes.len() > capacity { MSG_TRUNC } else { 0 };
            if let Some(info) = self.packet_info(&file, &sender) {
                let [address, capacity] = transfer.control;
                control_bytes = capacity.min(info.len() as u64);
                self.tracee.write_slice(address, &info[..control_bytes as usize])?;
                flags |= if control_bytes < PACKET_INFO_BYTES {
                    MSG_CTRUNC
                } else {
                    0
                };
            }
            if !files.is_empty() {
                let is_truncated;
                (control_bytes, is_truncated) =
                    self.install_passed_files(fd, files, transfer.control, transfer.flags)?;
                flags |= if is_truncated { MSG_CTRUNC } else { 0 };
                break;
            }
            if !transfer.has_flag(MSG_WAITALL)
                || peeks
                || file.object.has_messages()
                || length == 0
                || length == capacity
            {
                break;
            }
            transfer.advance(length);
        }
        if let Some(header) = transfer.header {
            self.tracee.write(header + CONTROL_LENGTH_OFFSET, control_bytes)?;
            self.tracee.write(header + FLAGS_OFFSET, flags)?;
        }
        self.finish_transfer(call, &transfer, received)
    }

    /// Returns the `IP_PKTINFO` control message of a datagram from the `sockaddr_in` `sender`, if `file` asks for it.
    fn packet_info(&self, file: &OpenFile, sender: &[u8]) -> Option<Vec<u8>> {
        let Object::Udp(_) = file.object else { return None };
        file.options
            .borrow()
            .get(&(libc::SOL_IP, libc::IP_PKTINFO))
            .filter(|value| value.iter().any(|byte| *byte != 0))?;
        let (index, address) = interfaces::receiving_interface(self.machine.host.id(), sender[4] == 127);
        let header = [
            PACKET_INFO_BYTES as u32,
            0,
            libc::SOL_IP as u32,
            libc::IP_PKTINFO as u32,
            index,
        ];
        Some(
            [
                bytemuck::cast_slice(&header),
                &address.octets(),
                &address.octets(),
                &[0; 4],
            ]
            .concat(),
        )
    }

    /// Waits for a signal, and has the kernel read it from the placeholder.
    async fn read_signals(&mut self, file: &OpenFile, call: Call) -> SyscallResult {
        /// The size of `struct signalfd_siginfo`, and the offset of a child's CPU times in it.
        const LAYOUT: (usize, u64) = (128, 56);
        decode!(call, _fd: Fd, buffer: Ptr);
        self.machine.signals.polling_thread.set(Some(self.tracee));
        let is_pending = || {
            if file.poll(Waker::noop()).is_empty() {
                Err(Errno::EAGAIN)
            } else {
                Ok(())
            }
        };
        self.retry(file, SO_RCVTIMEO, 0, is_pending).await?;
        let length = self.execute_call(call)?;
        for offset in (0..length).step_by(LAYOUT.0).filter(|_| call.number == Sysno::read) {
            self.tracee.write(buffer + offset + LAYOUT.1, [0u64; 2])?;
        }
        Ok(Outcome::Return(length))
    }

    pub(super) fn read_random(&self, buffers: &[RemoteIoVec]) -> SyscallResult {
        let mut bytes = vec![0; total_length(buffers).min(MAX_RANDOM_BYTES)];
        self.machine.fill_random(&mut bytes);
        self.tracee.scatter(buffers, &bytes)?;
        Ok(Outcome::Return(bytes.len() as u64))
    }

    pub(super) async fn write(&mut self, call: Call) -> SyscallResult {
        decode!(call, fd: Fd);
        let Some(file) = self.process.file(fd) else {
            return self.write_file(call).await;
        };
        let mut transfer = self.decode_transfer(call)?;
        if transfer.has_flag(MSG_OOB) {
            return self.refuse("MSG_OOB", Errno::EOPNOTSUPP, false);
        }
        let (mut sent, stack_traces) = (0, self.process.output.stack_traces.get());
        loop {
            let mut bytes = vec![0; transfer.length().min(CHUNK_BYTES)];
            self.tracee.gather(&transfer.buffers, &mut bytes)?;
            let length = match self.send(fd, &file, &transfer, &bytes).await {
                Err(SyscallError::Errno(_) | SyscallError::Restartable) if sent > 0 => break,
                result => self.signal_broken_pipe(result, transfer.flags)?,
            };
            sent += length;
            transfer.advance(length);
            // Descriptors travel with the first byte.
            transfer.control = [0; 2];
            if transfer.length() == 0 {
                break;
            }
        }
        if matches!(file.object, Object::Output(_)) && self.process.output.stack_traces.get() > stack_traces {
            self.process.stack_trace_ns.set(Some(self.machine.host.now_ns()));
        }
        self.finish_transfer(call, &transfer, sent)
    }

    /// Sends `SIGPIPE` if a write has failed with `EPIPE`, unless `flags` prevent that.
    pub(super) fn signal_broken_pipe<T>(&self, result: Result<T, SyscallError>, flags: i32) -> Result<T, SyscallError> {
        if matches!(result, Err(SyscallError::Errno(Errno::EPIPE))) && flags & MSG_NOSIGNAL == 0 {
            raw::signal_thread(self.tracee.0, libc::SIGPIPE);
        }
        result
    }

    /// Writes some of `bytes`, with the destination and the control data of `transfer`.
    async fn send(
        &mut self,
        fd: Fd,
        file: &OpenFile,
        transfer: &Transfer,
        bytes: &[u8],
    ) -> Result<usize, SyscallError> {
        let Transfer {
            name,
            name_length,
            flags,
            control,
            ..
        } = *transfer;
        match &file.object {
            Object::Udp(socket) if name != 0 => Ok(socket.borrow_mut().send(bytes, Some(self.read_address(name)?))?),
            Object::Netlink(socket) => {
                let Some(response) = interfaces::respond(self.machine.host.id(), bytes) else {
                    return self.refuse("netlink", Errno::EOPNOTSUPP, false).map(|_| 0);
                };
                socket.deliver(Message {
                    sender: interfaces::netlink_address(0),
                    ..response.into()
                });
                Ok(bytes.len())
            }
            Object::Unix(socket) => {
                let files = self.read_passed_files(control)?;
                if name == 0 || socket.socket_type != libc::SOCK_DGRAM {
                    return self
                        .retry(file, SO_SNDTIMEO, flags, || socket.write(bytes, &files, None))
                        .await;
                }
                let target = self.find_unix_socket(fd, name, name_length as u32)?;
                self.retry_unix(file, &target, flags, |to| socket.write(bytes, &files, Some(to)))
                    .await
            }
            object => self.retry(file, SO_SNDTIMEO, flags, || object.write(bytes)).await,
        }
    }
}
