//! Reading and writing.

use super::time::Unit;
use super::unix_sockets::{CONTROL_HEADER_BYTES, ControlBuffer, ControlData, check_name};
use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, check_flags, decode, match_call};
use crate::linux::descriptor::{Descriptor, Message, Object, OpenFile};
use crate::linux::epoll::Pollable;
use crate::linux::readiness::POLLRDHUP;
use crate::linux::thread::{SyscallError, Thread, Wait};
use crate::linux::tracee::buffer;
use crate::linux::unix::SenderIds;
use crate::linux::{interfaces, raw, socket_address};
use crate::pipe::ReadMode;
use nix::errno::Errno;
use nix::libc::{
    self, MSG_CTRUNC, MSG_DONTWAIT, MSG_NOSIGNAL, MSG_OOB, MSG_PEEK, MSG_TRUNC, MSG_WAITALL, SO_RCVTIMEO, SO_SNDTIMEO,
    SOL_SOCKET,
};
use nix::sys::uio::RemoteIoVec;
use std::net::{Ipv4Addr, SocketAddr};
use std::task::Waker;
use std::time::Duration;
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

/// The flags of preadv2(2) and pwritev2(2) in the simulated release of Linux.
const KNOWN_RWF_FLAGS: i32 = libc::RWF_HIPRI | libc::RWF_DSYNC | libc::RWF_SYNC | libc::RWF_NOWAIT | libc::RWF_APPEND;

/// The alignment of control messages, in bytes.
const CONTROL_ALIGNMENT: u64 = 8;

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
    control: ControlBuffer,
}

/// The result of a call that reads.
#[derive(Default)]
struct Received {
    length: usize,
    /// Whether a message was longer than the buffers.
    is_truncated: bool,
    control: ControlData,
}

impl Received {
    /// Returns the value of `msg_flags`.
    fn flags(&self) -> i32 {
        let mut flags = 0;
        if self.is_truncated {
            flags |= MSG_TRUNC;
        }
        if self.control.is_truncated {
            flags |= MSG_CTRUNC;
        }
        flags
    }
}

impl Transfer {
    fn single(address: Ptr, length: usize) -> Transfer {
        Transfer {
            buffers: vec![buffer(address, length)],
            ..Transfer::default()
        }
    }

    fn read_mode(&self) -> ReadMode {
        if self.has_flag(MSG_PEEK) {
            ReadMode::Peek
        } else {
            ReadMode::Consume
        }
    }

    fn length(&self) -> usize {
        total_length(&self.buffers)
    }

    fn has_null_buffer(&self) -> bool {
        self.buffers.iter().any(|buffer| buffer.base == 0 && buffer.len > 0)
    }

    fn has_flag(&self, flag: i32) -> bool {
        self.flags & flag != 0
    }

    /// Removes the first `count` bytes from the buffers.
    fn advance(&mut self, mut count: usize) {
        for buffer in &mut self.buffers {
            let skipped = count.min(buffer.len);
            buffer.base += skipped;
            buffer.len -= skipped;
            count -= skipped;
        }
    }
}

/// Returns the timeout that the socket option `name` sets. A value of 0 sets none.
fn socket_timeout(file: &OpenFile, name: i32) -> Option<Duration> {
    let bytes = file.option((SOL_SOCKET, name))?;
    let timeval = bytemuck::try_pod_read_unaligned(&bytes).ok()?;
    Unit::Micros
        .to_duration(timeval)
        .ok()
        .filter(|timeout| !timeout.is_zero())
}

/// Returns `true` if a call receives bytes without copying them. See tcp(7).
fn discards_bytes(file: &OpenFile, transfer: &Transfer) -> bool {
    matches!(file.object, Object::Tcp(_)) && transfer.has_flag(MSG_TRUNC)
}

/// Returns `true` for the calls that work only on sockets.
fn needs_socket(call: Call) -> bool {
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

fn total_length(buffers: &[RemoteIoVec]) -> usize {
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

    fn decode_transfer(&self, call: Call) -> Result<Transfer, Errno> {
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

    /// Checks that `call` suits a simulated object, given whether that `permits` the direction, and decodes it. Returns
    /// `None` if there is nothing to do.
    fn prepare_transfer(
        &self,
        call: Call,
        object: &Object,
        permits: Result<(), Errno>,
    ) -> Result<Option<Transfer>, Errno> {
        if needs_socket(call) && !object.is_socket() {
            return Err(Errno::ENOTSOCK);
        }
        check_has_no_offset(call)?;
        permits?;
        if has_no_messages(call) {
            return Ok(None);
        }

        let transfer = self.decode_transfer(call)?;
        Ok((!is_empty(call, object, &transfer)).then_some(transfer))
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

    /// Repeats `attempt` while it fails with `EAGAIN`, until the timeout in the socket option `timeout_option`. A
    /// non-blocking call makes one attempt. Unlike [`Thread::retry`], passes the waker of a blocking call to `attempt`.
    pub(super) async fn retry_with_waker<T>(
        &mut self,
        file: &OpenFile,
        timeout_option: i32,
        flags: i32,
        mut attempt: impl FnMut(Option<&Waker>) -> Result<T, Errno>,
    ) -> Result<T, SyscallError> {
        if file.is_nonblocking() || flags & MSG_DONTWAIT != 0 {
            return Ok(attempt(None)?);
        }

        let deadline = self.deadline_after(socket_timeout(file, timeout_option));
        let wait = Wait {
            ends_after_pause: deadline.is_some(),
            ..Wait::restartable(deadline)
        };
        let poll = |waker: &Waker| {
            // This registers the waker.
            file.poll(waker);
            match attempt(Some(waker)) {
                Err(Errno::EAGAIN) => None,
                result => Some(result),
            }
        };

        match self.block(wait, poll).await? {
            Some(result) => Ok(result?),
            None => Err(Errno::EAGAIN.into()),
        }
    }

    /// Like [`Thread::retry`], for a call that receives datagrams or connections. Returns `None` instead of waiting if
    /// the socket has been shut down.
    pub(super) async fn retry_until_shut_down<T>(
        &mut self,
        file: &OpenFile,
        flags: i32,
        mut attempt: impl FnMut() -> Result<T, Errno>,
    ) -> Result<Option<T>, SyscallError> {
        let attempt = |waker: Option<&Waker>| match (attempt(), waker) {
            (Err(Errno::EAGAIN), Some(waker)) if file.poll(waker).contains(POLLRDHUP) => Ok(None),
            (result, _) => result.map(Some),
        };
        self.retry_with_waker(file, SO_RCVTIMEO, flags, attempt).await
    }

    /// Handles the calls that read or receive. The kernel serves them unless the descriptor is simulated.
    pub(super) async fn read(&mut self, call: Call) -> SyscallResult {
        // These are the arguments of `preadv2`. The other calls share only `fd`.
        decode!(call, fd: Fd, _iov: Ptr, _count: usize, _offset: i64, _offset_high: u64, flags: i32);
        let file = match self.process.descriptor(fd) {
            Some(Descriptor::Simulated(file)) => file,
            Some(Descriptor::Random) if !needs_socket(call) => {
                return self.read_random(&self.decode_transfer(call)?.buffers);
            }
            // Whether a page is cached differs between runs.
            _ if call.number == Sysno::preadv2 && flags & libc::RWF_NOWAIT != 0 => {
                return self.refuse_with_fallback("preadv2(RWF_NOWAIT)", Errno::EOPNOTSUPP);
            }
            _ => return Ok(Outcome::Passthrough),
        };
        let Some(mut transfer) = self.prepare_transfer(call, &file.object, file.object.check_readable())? else {
            return SUCCESS;
        };
        if let Object::SignalFd(_) = file.object {
            return self.read_signals(&file, call, &transfer).await;
        }
        if transfer.has_flag(MSG_OOB) {
            return self.refuse(&self.name_with("MSG_OOB"), Errno::EINVAL);
        }
        // Despite `IP_RECVERR`, the queue of errors is always empty, as on a network that drops ICMP messages.
        if transfer.has_flag(libc::MSG_ERRQUEUE) && matches!(file.object, Object::Tcp(_) | Object::Udp(_)) {
            return Err(Errno::EAGAIN.into());
        }

        let received = self.receive(fd, &file, &mut transfer).await?;
        if let Some(header) = transfer.header {
            self.tracee
                .write(header + CONTROL_LENGTH_OFFSET, received.control.length)?;
            self.tracee.write(header + FLAGS_OFFSET, received.flags())?;
        }
        self.finish_transfer(call, &transfer, received.length)
    }

    /// Reads once or, from a stream with `MSG_WAITALL`, until the buffers are full.
    async fn receive(&mut self, fd: Fd, file: &OpenFile, transfer: &mut Transfer) -> Result<Received, SyscallError> {
        // A stream keeps the bytes that it cannot deliver.
        let is_stream = file.object.is_pipe() || (file.object.is_socket() && !file.object.has_messages());
        let will_fail = is_stream && transfer.has_null_buffer() && !discards_bytes(file, transfer);
        let mode = if will_fail {
            ReadMode::Peek
        } else {
            transfer.read_mode()
        };
        let waits_for_all = transfer.has_flag(MSG_WAITALL) && mode == ReadMode::Consume && !file.object.has_messages();

        let mut received = Received::default();
        loop {
            let capacity = transfer.length();
            let read = || file.object.read(capacity, mode);
            let message = match self.retry_until_shut_down(file, transfer.flags, read).await {
                // After a partial read, the call returns the data instead of the error.
                Err(error) if error.is_reported_to_program() && received.length > 0 => break,
                result => result?.unwrap_or(Vec::new().into()),
            };

            let length = self.copy_message(file, &message, transfer, &mut received)?;
            if will_fail {
                // The bytes have fitted into the earlier buffers.
                file.object.read(length, transfer.read_mode())?;
            }
            if !message.files.is_empty() {
                let room = transfer.control.after(received.control.length);
                let installed = self.install_passed_files(fd, message.files, room, transfer.flags)?;
                received.control.length += installed.length;
                received.control.is_truncated |= installed.is_truncated;
                break;
            }

            let is_end_of_stream = length == 0;
            let are_buffers_full = length == capacity;
            if !waits_for_all || is_end_of_stream || are_buffers_full {
                break;
            }
            transfer.advance(length);
        }
        Ok(received)
    }

    /// Copies a message and its sender to the program, and adds it to `received`. Returns the number of bytes copied.
    fn copy_message(
        &self,
        file: &OpenFile,
        message: &Message,
        transfer: &Transfer,
        received: &mut Received,
    ) -> Result<usize, Errno> {
        let Message { bytes, sender, .. } = message;
        let copied_bytes = bytes.len().min(transfer.length());
        if !discards_bytes(file, transfer) {
            self.tracee.scatter(&transfer.buffers, &bytes[..copied_bytes])?;
        }

        // With `MSG_TRUNC`, the call returns the whole length, even if less has fitted.
        received.length += if transfer.has_flag(MSG_TRUNC) {
            bytes.len()
        } else {
            copied_bytes
        };
        received.is_truncated = copied_bytes < bytes.len();

        match socket_address::decode(sender) {
            Some(SocketAddr::V4(udp_sender)) => {
                let name = socket_address::encode(file.family.get().endpoint(udp_sender.into()));
                self.write_optional_name(transfer.name, transfer.name_length, &name)?;

                received.control = self.copy_packet_info(file, *udp_sender.ip(), transfer.control)?;
            }
            _ => self.write_optional_name(transfer.name, transfer.name_length, sender)?,
        }

        if let Object::Unix(socket) | Object::Netlink(socket) = &file.object
            && socket.passes_credentials()
        {
            received.control = self.copy_credentials(message.sender_ids, transfer.control)?;
        }
        Ok(copied_bytes)
    }

    /// Appends as much of a control message as fits to the `written` part of the program's buffer. See cmsg(3).
    fn append_control_message(
        &self,
        control: ControlBuffer,
        written: &mut ControlData,
        (level, message_type): (i32, i32),
        data: &[u8],
    ) -> Result<(), Errno> {
        let room = control.after(written.length);
        let message_bytes = CONTROL_HEADER_BYTES + data.len() as u64;
        written.is_truncated |= room.length < message_bytes;
        if room.length < CONTROL_HEADER_BYTES {
            return Ok(());
        }

        let copied_bytes = message_bytes.min(room.length);
        let mut message = copied_bytes.to_ne_bytes().to_vec();
        message.extend(level.to_ne_bytes());
        message.extend(message_type.to_ne_bytes());
        message.extend(data);
        self.tracee
            .write_slice(room.address, &message[..copied_bytes as usize])?;

        written.length += message_bytes.next_multiple_of(CONTROL_ALIGNMENT).min(room.length);
        Ok(())
    }

    fn copy_credentials(&self, sender: SenderIds, control: ControlBuffer) -> Result<ControlData, Errno> {
        let ucred = [sender.process, sender.user, sender.group]
            .map(u32::to_ne_bytes)
            .concat();
        let mut written = ControlData::default();
        self.append_control_message(control, &mut written, (SOL_SOCKET, libc::SCM_CREDENTIALS), &ucred)?;
        Ok(written)
    }

    /// Copies the control messages that tell where a datagram from `sender` has arrived, if `file` asks for any.
    fn copy_packet_info(
        &self,
        file: &OpenFile,
        sender: Ipv4Addr,
        control: ControlBuffer,
    ) -> Result<ControlData, Errno> {
        let (index, address) = interfaces::receiving_interface(self.machine.host.id(), sender);
        let mut written = ControlData::default();

        if file.is_enabled((libc::SOL_IPV6, libc::IPV6_RECVPKTINFO)) {
            // A `struct in6_pktinfo`.
            let info = [&address.to_ipv6_mapped().octets()[..], &index.to_ne_bytes()].concat();
            self.append_control_message(control, &mut written, (libc::SOL_IPV6, libc::IPV6_PKTINFO), &info)?;
        }
        if file.is_enabled((libc::SOL_IP, libc::IP_PKTINFO)) {
            // A `struct in_pktinfo`, with the local and the destination address.
            let info = [index.to_ne_bytes(), address.octets(), address.octets()].concat();
            self.append_control_message(control, &mut written, (libc::SOL_IP, libc::IP_PKTINFO), &info)?;
        }
        Ok(written)
    }

    /// Reads a signalfd. Waits in simulated time until a signal is pending, and then lets the kernel execute the read.
    async fn read_signals(&mut self, file: &OpenFile, call: Call, transfer: &Transfer) -> SyscallResult {
        /// The size of `struct signalfd_siginfo`, and the offset of a child's CPU times in it.
        const SIGINFO_BYTES: usize = 128;
        const CPU_TIMES_OFFSET: u64 = 56;
        decode!(call, _fd: Fd, buffer: Ptr);

        if transfer.length() < SIGINFO_BYTES {
            return Err(Errno::EINVAL.into());
        }

        self.machine.signals.polling_thread.set(Some(self.tracee));
        let is_pending = || {
            if file.poll(Waker::noop()).is_empty() {
                Err(Errno::EAGAIN)
            } else {
                Ok(())
            }
        };
        self.retry(file, SO_RCVTIMEO, transfer.flags, is_pending).await?;
        let length = self.execute_call(call)?;

        // The real CPU times vary between runs.
        if call.number == Sysno::read {
            for offset in (0..length).step_by(SIGINFO_BYTES) {
                self.tracee.write(buffer + offset + CPU_TIMES_OFFSET, [0u64; 2])?;
            }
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
        let Some(mut transfer) = self.prepare_transfer(call, &file.object, file.object.check_writable())? else {
            return SUCCESS;
        };
        if transfer.has_flag(MSG_OOB) {
            return self.refuse(&self.name_with("MSG_OOB"), Errno::EOPNOTSUPP);
        }

        let earlier_stack_traces = self.process.output.stack_traces.get();
        let earlier_panics = self.process.output.panics.get();
        let sent = self.send_all(fd, &file, &mut transfer).await?;

        if matches!(file.object, Object::Output(_)) {
            let has_new_stack_trace = self.process.output.stack_traces.get() > earlier_stack_traces;
            if has_new_stack_trace {
                self.process.stack_trace_at.set(Some(self.machine.host.now()));
            }
            // A thread or a task can fail without ending its process.
            if has_new_stack_trace || self.process.output.panics.get() > earlier_panics {
                self.machine.record_recent_routine_calls(&self.process);
            }
        }

        self.finish_transfer(call, &transfer, sent)
    }

    /// Writes the buffers in chunks, and returns the number of bytes written. After the first byte, an error only ends
    /// the call early.
    async fn send_all(&mut self, fd: Fd, file: &OpenFile, transfer: &mut Transfer) -> Result<usize, SyscallError> {
        let mut sent = 0;
        loop {
            let mut bytes = vec![0; transfer.length().min(CHUNK_BYTES)];
            self.tracee.gather(&transfer.buffers, &mut bytes)?;
            let length = match self.send(fd, file, transfer, &bytes).await {
                Err(error) if error.is_reported_to_program() && sent > 0 => break,
                result => self.signal_broken_pipe(file, result, transfer.flags)?,
            };

            sent += length;
            transfer.advance(length);
            // Descriptors travel with the first byte.
            transfer.control = ControlBuffer::default();
            if transfer.length() == 0 {
                break;
            }
        }
        Ok(sent)
    }

    /// Sends `SIGPIPE` if a write to a pipe or a stream has failed with `EPIPE`, unless `flags` prevent that.
    pub(super) fn signal_broken_pipe<T>(
        &self,
        file: &OpenFile,
        result: Result<T, SyscallError>,
        flags: i32,
    ) -> Result<T, SyscallError> {
        let is_broken = matches!(result, Err(SyscallError::Errno(Errno::EPIPE)));
        if is_broken && !file.object.has_messages() && flags & MSG_NOSIGNAL == 0 {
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
        let flags = transfer.flags;
        let name = match transfer.name {
            0 => Vec::new(),
            address => self.read_name(address, transfer.name_length as u32)?,
        };
        let has_destination = !name.is_empty();

        match &file.object {
            Object::Udp(socket) if transfer.name != 0 => {
                let destination = self.parse_destination(file, &name)?;
                Ok(socket.borrow_mut().send(bytes, Some(destination))?)
            }
            Object::Netlink(socket) => {
                let Some(response) = interfaces::respond(self.machine.host.id(), bytes) else {
                    return self.refuse_routing_request(bytes);
                };
                let kernel_port = 0;
                socket.deliver(Message {
                    sender: interfaces::netlink_address(kernel_port),
                    ..response.into()
                });
                Ok(bytes.len())
            }
            Object::Unix(socket) => {
                let ancillary = self.read_ancillary(transfer.control)?;
                if socket.socket_type != libc::SOCK_STREAM {
                    self.name_for_credentials(fd, socket)?;
                }
                if has_destination && socket.socket_type == libc::SOCK_STREAM {
                    Err(socket
                        .peer_address()
                        .map_or(Errno::EOPNOTSUPP, |_| Errno::EISCONN)
                        .into())
                } else if has_destination && socket.socket_type == libc::SOCK_DGRAM {
                    check_name(&name)?;
                    socket.check_can_send()?;
                    let target = self.find_unix_socket(fd, socket, &name)?;
                    self.retry_unix(file, &target, flags, |to| socket.write(bytes, &ancillary, Some(to)))
                        .await
                } else {
                    self.retry(file, SO_SNDTIMEO, flags, || socket.write(bytes, &ancillary, None))
                        .await
                }
            }
            object => self.retry(file, SO_SNDTIMEO, flags, || object.write(bytes)).await,
        }
    }
}
