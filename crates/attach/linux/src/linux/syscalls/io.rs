//! Reading and writing.

use super::control_messages::{ControlBuffer, ControlData};
use super::time::Unit;
use super::transfer::{CONTROL_LENGTH_OFFSET, FLAGS_OFFSET, Transfer, needs_socket, total_length};
use super::unix_sockets::check_name;
use super::{Call, Fd, Outcome, Ptr, SUCCESS, SyscallResult, decode};
use crate::linux::descriptor::{Descriptor, Direction, Message, Object, OpenFile};
use crate::linux::epoll::Pollable;
use crate::linux::readiness::POLLRDHUP;
use crate::linux::thread::{SyscallError, Thread, Wait};
use crate::linux::{interfaces, raw, socket_address};
use crate::pipe::ReadMode;
use nix::errno::Errno;
use nix::libc::{
    self, MSG_CTRUNC, MSG_DONTWAIT, MSG_NOSIGNAL, MSG_OOB, MSG_TRUNC, MSG_WAITALL, SO_RCVTIMEO, SO_SNDTIMEO, SOL_SOCKET,
};
use nix::sys::uio::RemoteIoVec;
use std::net::SocketAddr;
use std::task::Waker;
use std::time::Duration;
use syscalls::Sysno;

/// The largest number of bytes that are copied at once. It exceeds the size of any datagram.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// The largest number of random bytes that one call returns.
const MAX_RANDOM_BYTES: usize = 32 << 20;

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

impl Thread {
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
        let Some(mut transfer) = self.prepare_transfer(call, &file, Direction::Read)? else {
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
            let read = || match &file.object {
                // After a partial read, the error is left for the next call.
                Object::Tcp(socket) if received.length > 0 && socket.would_read_fail() => Ok(Vec::new().into()),
                object => object.read(capacity, mode),
            };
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
        let Some(mut transfer) = self.prepare_transfer(call, &file, Direction::Write)? else {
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
                    let target = self.find_unix_socket(socket, &name)?;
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
