//! A thread that the simulator traces. See ptrace(2).
//!
//! A tracee is stopped at all times, except during [`Tracee::resume`], [`Tracee::step`] or [`Tracee::finish_syscall`].

use super::raw::{self, RunUntil, SignalInfo};
use super::thread_status::{Signals, ThreadStatus};
use super::watchdog::{self, TimeSlice, Watched};
use crate::ProcessError;
use crate::error::cannot;
use bytemuck::Pod;
use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, WaitOptions, pidfd_getfd, pidfd_open, waitpid};
use std::fs::File;
use std::io::{IoSlice, IoSliceMut};
use std::ops::Range;
use std::path::PathBuf;
use syscalls::Sysno;

/// The value of `orig_rax` that makes the kernel neither execute nor restart a system call.
pub(super) const NO_SYSCALL: u64 = u64::MAX;
/// The length of the `syscall` instruction, in bytes.
const SYSCALL_BYTES: u64 = 2;
/// The highest number of a signal, and the size of the kernel's set of signals.
pub(super) const MAX_SIGNAL: i32 = 64;
pub(super) const SIGNAL_SET_BYTES: i64 = 8;
/// The signal with which `PTRACE_O_TRACESYSGOOD` reports the beginning or end of a system call.
const SYSCALL_TRAP: i32 = libc::SIGTRAP | 0x80;

/// The reason why a tracee stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    /// It is about to make a system call that the seccomp filter selects.
    Syscall,
    /// A system call has finished, or has begun during [`Tracee::finish_syscall`].
    SyscallBoundary,
    /// This signal is about to be delivered.
    Signal(i32),
    /// It has created this thread or process, which is stopped too.
    Cloned(Tracee),
    /// It has loaded a new program.
    Exec,
    /// It is exiting or has exited, with this wait status.
    Exit(i32),
}

/// Describes memory of a tracee.
pub(super) fn buffer(address: u64, length: usize) -> RemoteIoVec {
    RemoteIoVec {
        base: address as usize,
        len: length,
    }
}

/// A traced thread, identified by its ID outside the sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tracee(pub Pid);

/// Converts an error of `ptrace`, which fails with `ESRCH` if the tracee has been killed.
fn trace_error(error: Errno) -> ProcessError {
    if error == Errno::ESRCH {
        ProcessError::Killed
    } else {
        cannot("trace a process")(error)
    }
}

impl Tracee {
    /// Runs the thread until it stops, or returns `None` once it has used up `slice`. A `signal` other than 0 is
    /// delivered. Call [`Tracee::check_alive`] first if this is the first of several threads.
    pub(super) fn resume(self, signal: i32, slice: TimeSlice) -> Result<Option<Stop>, ProcessError> {
        raw::resume(self.0, RunUntil::Event, signal).map_err(trace_error)?;
        let Watched {
            result,
            was_interrupted,
        } = watchdog::watch(self.0, Some(slice), || self.wait_status())?;

        let stop = self.decode_stop(result)?;
        if was_interrupted {
            self.finish_interruption(stop)
        } else {
            Ok(Some(stop))
        }
    }

    /// Removes the watchdog's `SIGSTOP` from a thread that may have reached `stop` before that signal. Returns the stop
    /// if it remains to be handled.
    fn finish_interruption(self, stop: Stop) -> Result<Option<Stop>, ProcessError> {
        match stop {
            Stop::Signal(libc::SIGSTOP) => return Ok(None),
            // The thread skips the call, takes the signal, and then makes the call again.
            Stop::Syscall => {
                self.set_registers(before_syscall(self.registers()?))?;
                self.take_interruption()?;
                return self.run_until(RunUntil::Event).map(Some);
            }
            // The thread skips this signal, which then replaces `SIGSTOP`.
            Stop::Signal(_) => {
                let info = ptrace::getsiginfo(self.0).map_err(trace_error)?;
                self.take_interruption()?;
                ptrace::setsiginfo(self.0, &info).map_err(trace_error)?;
            }
            Stop::Exit(_) => {}
            Stop::SyscallBoundary | Stop::Cloned(_) | Stop::Exec => {
                unreachable!("a time slice should not end during the call with which it starts")
            }
        }
        Ok(Some(stop))
    }

    /// Moves the thread to the delivery of its pending `SIGSTOP`. It executes no instruction and takes no other signal.
    fn take_interruption(self) -> Result<(), ProcessError> {
        let mask = self.signal_mask()?;
        self.set_signal_mask(u64::MAX)?;
        match self.run_until(RunUntil::Event)? {
            Stop::Signal(libc::SIGSTOP) => self.set_signal_mask(mask),
            _ => Err(ProcessError::Killed),
        }
    }

    /// Executes one instruction, after which the thread stops with `SIGTRAP`.
    pub(super) fn step(self) -> Result<Stop, ProcessError> {
        self.run_until(RunUntil::NextInstruction)
    }

    /// Runs the thread until its current system call has finished.
    pub(super) fn finish_syscall(self) -> Result<Stop, ProcessError> {
        self.run_until(RunUntil::SyscallBoundary)
    }

    /// Has a thread at the end of a system call make another, with the registers of its start. It takes no signal first.
    pub(super) fn repeat_syscall(self, registers: user_regs_struct) -> Result<Stop, ProcessError> {
        let mask = self.signal_mask()?;
        self.set_signal_mask(u64::MAX)?;
        self.set_registers(before_syscall(registers))?;
        let entry = self.finish_syscall()?;
        if entry != Stop::SyscallBoundary {
            return Ok(entry);
        }
        self.set_signal_mask(mask)?;

        match self.finish_syscall()? {
            // The seccomp filter has selected the call.
            Stop::Syscall => self.finish_syscall(),
            stop => Ok(stop),
        }
    }

    fn run_until(self, until: RunUntil) -> Result<Stop, ProcessError> {
        self.check_alive()?;
        raw::resume(self.0, until, 0).map_err(trace_error)?;
        self.wait()
    }

    /// Fails if the thread has been killed, and has moved to its last stop. If a first thread went on from there, its
    /// death would not be reported while the other threads are stopped.
    pub(super) fn check_alive(self) -> Result<(), ProcessError> {
        let peek = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT | WaitPidFlag::__WALL;
        if waitid(Id::Pid(self.0), peek) == Ok(WaitStatus::StillAlive) {
            Ok(())
        } else {
            Err(ProcessError::Killed)
        }
    }

    /// Waits for the next stop.
    pub(super) fn wait(self) -> Result<Stop, ProcessError> {
        let watched = watchdog::watch(self.0, None, || self.wait_status())?;
        self.decode_stop(watched.result)
    }

    fn decode_stop(self, wait_status: rustix::io::Result<i32>) -> Result<Stop, ProcessError> {
        let status = wait_status.map_err(cannot("wait for a process"))?;
        if !libc::WIFSTOPPED(status) {
            return Ok(Stop::Exit(status));
        }

        let message = || {
            ptrace::getevent(self.0)
                .map(|message| message as i32)
                .map_err(trace_error)
        };
        let event = status >> 16;
        Ok(match event {
            libc::PTRACE_EVENT_SECCOMP => Stop::Syscall,
            libc::PTRACE_EVENT_CLONE | libc::PTRACE_EVENT_FORK | libc::PTRACE_EVENT_VFORK => {
                let child = Tracee(Pid::from_raw(message()?));
                // A new tracee starts with a stop of its own.
                child.wait()?;
                Stop::Cloned(child)
            }
            libc::PTRACE_EVENT_EXEC => Stop::Exec,
            libc::PTRACE_EVENT_EXIT => Stop::Exit(message()?),
            _ if libc::WSTOPSIG(status) == SYSCALL_TRAP => Stop::SyscallBoundary,
            _ => Stop::Signal(libc::WSTOPSIG(status)),
        })
    }

    fn wait_status(self) -> rustix::io::Result<i32> {
        let pid = rustix::process::Pid::from_raw(self.0.as_raw());
        let options = WaitOptions::from_bits_retain(libc::__WALL as u32);
        let status = rustix::io::retry_on_intr(|| waitpid(pid, options))?;
        Ok(status.map_or(0, |(_, status)| status.as_raw()))
    }

    /// Sends a signal to the thread's process.
    pub(super) fn kill(self, signal: nix::sys::signal::Signal) {
        // This fails only if the process no longer exists.
        let _ = nix::sys::signal::kill(self.0, signal);
    }

    /// Ends the tracing of the thread, without executing the system call at which it has stopped.
    pub(super) fn detach(self) {
        // These fail only if the thread no longer exists.
        if let Ok(mut registers) = self.registers() {
            registers.orig_rax = NO_SYSCALL;
            let _ = self.set_registers(registers);
        }
        let _ = ptrace::detach(self.0, None);
    }

    /// Waits until a thread that is exiting, or has been killed, no longer exists.
    pub(super) fn reap(self) {
        loop {
            // This fails if the thread is still on its way to its last stop.
            let _ = raw::resume(self.0, RunUntil::Event, 0);
            let has_stopped = self.wait_status().is_ok_and(|status| libc::WIFSTOPPED(status));
            if !has_stopped {
                return;
            }
        }
    }

    pub(super) fn registers(self) -> Result<user_regs_struct, ProcessError> {
        ptrace::getregs(self.0).map_err(trace_error)
    }

    pub(super) fn set_registers(self, registers: user_regs_struct) -> Result<(), ProcessError> {
        ptrace::setregs(self.0, registers).map_err(trace_error)
    }

    /// Returns the vector and floating-point registers, in a form that is equal if their values are.
    pub(super) fn vector_registers(self) -> Result<Vec<u8>, ProcessError> {
        // These parts depend on when the kernel last saved the registers. See the Intel SDM, volume 1, section 13.4.
        const LAST_X87_INSTRUCTION: Range<usize> = 6..24;
        const RESERVED_AND_HEADER: Range<usize> = 416..576;

        let mut area = raw::xsave_area(self.0).map_err(trace_error)?;
        area[LAST_X87_INSTRUCTION].fill(0);
        area[RESERVED_AND_HEADER].fill(0);
        Ok(area)
    }

    pub(super) fn signal_mask(self) -> Result<u64, ProcessError> {
        raw::signal_mask(self.0).map_err(trace_error)
    }

    pub(super) fn set_signal_mask(self, mask: u64) -> Result<(), ProcessError> {
        raw::set_signal_mask(self.0, mask).map_err(trace_error)
    }

    /// Replaces the description of the signal that is about to be delivered.
    pub(super) fn set_signal_info(self, info: &SignalInfo) -> Result<(), ProcessError> {
        raw::set_signal_info(self.0, info).map_err(trace_error)
    }

    /// Returns the `si_code` of the signal that is about to be delivered.
    pub(super) fn signal_code(self) -> Result<i32, ProcessError> {
        Ok(ptrace::getsiginfo(self.0).map_err(trace_error)?.si_code)
    }

    /// Returns the path of an entry of the thread's directory in `/proc`.
    pub(super) fn proc_path(self, entry: &str) -> PathBuf {
        format!("/proc/{}/{entry}", self.0).into()
    }

    pub(super) fn has_descriptor(self, fd: i32) -> bool {
        self.proc_path(&format!("fd/{fd}")).is_symlink()
    }

    /// Duplicates a descriptor of a process's first thread into the simulator.
    pub(super) fn copy_descriptor(self, fd: i32) -> Result<File, Errno> {
        let pid = rustix::process::Pid::from_raw(self.0.as_raw()).ok_or(Errno::ESRCH)?;
        let copy =
            pidfd_open(pid, PidfdFlags::empty()).and_then(|pidfd| pidfd_getfd(pidfd, fd, PidfdGetfdFlags::empty()));
        copy.map(File::from)
            .map_err(|error| Errno::from_raw(error.raw_os_error()))
    }

    pub(super) fn status(self) -> Result<ThreadStatus, ProcessError> {
        ThreadStatus::read(self.0).map_err(cannot("read the status of a process"))
    }

    /// Returns the ID that the thread has in the sandbox.
    pub(super) fn sandbox_id(self) -> Result<u32, Errno> {
        let status = self.status().map_err(|_| Errno::ESRCH)?;
        status.sandbox_id().ok_or(Errno::ESRCH)
    }

    pub(super) fn signals(self) -> Result<Signals, ProcessError> {
        Ok(self.status()?.signals())
    }

    pub(super) fn has_pending(self, signal: i32) -> bool {
        self.signals().is_ok_and(|signals| signals.is_pending(signal))
    }

    /// Reads a word of code, which may be write-protected or unreadable.
    pub(super) fn read_code(self, address: u64) -> Result<u64, ProcessError> {
        Ok(ptrace::read(self.0, address as _).map_err(trace_error)? as u64)
    }

    /// Overwrites a word of code in the process's private copy of its page.
    pub(super) fn write_code(self, address: u64, word: u64) -> Result<(), ProcessError> {
        ptrace::write(self.0, address as _, word as i64).map_err(trace_error)
    }

    /// Fills `bytes` from the concatenation of `buffers`.
    pub(super) fn gather(self, buffers: &[RemoteIoVec], bytes: &mut [u8]) -> Result<(), Errno> {
        if bytes.is_empty() {
            return Ok(());
        }
        match process_vm_readv(self.0, &mut [IoSliceMut::new(bytes)], buffers) {
            Ok(length) if length == bytes.len() => Ok(()),
            _ => Err(Errno::EFAULT),
        }
    }

    /// Writes `bytes` to the concatenation of `buffers`.
    pub(super) fn scatter(self, buffers: &[RemoteIoVec], bytes: &[u8]) -> Result<(), Errno> {
        if bytes.is_empty() {
            return Ok(());
        }
        match process_vm_writev(self.0, &[IoSlice::new(bytes)], buffers) {
            Ok(length) if length == bytes.len() => Ok(()),
            _ => Err(Errno::EFAULT),
        }
    }

    pub(super) fn read_slice<T: Pod>(self, address: u64, count: usize) -> Result<Vec<T>, Errno> {
        let mut values = vec![T::zeroed(); count];
        let bytes = bytemuck::cast_slice_mut(&mut values);
        self.gather(&[buffer(address, bytes.len())], bytes)?;
        Ok(values)
    }

    pub(super) fn write_slice<T: Pod>(self, address: u64, values: &[T]) -> Result<(), Errno> {
        let bytes = bytemuck::cast_slice(values);
        self.scatter(&[buffer(address, bytes.len())], bytes)
    }

    pub(super) fn read<T: Pod>(self, address: u64) -> Result<T, Errno> {
        Ok(self.read_slice(address, 1)?[0])
    }

    pub(super) fn write<T: Pod>(self, address: u64, value: T) -> Result<(), Errno> {
        self.write_slice(address, &[value])
    }

    /// Reads an optional argument, which is absent if `address` is null.
    pub(super) fn read_optional<T: Pod>(self, address: u64) -> Result<Option<T>, Errno> {
        if address == 0 {
            Ok(None)
        } else {
            self.read(address).map(Some)
        }
    }

    /// Writes an optional result, unless `address` is null.
    pub(super) fn write_optional<T: Pod>(self, address: u64, value: T) -> Result<(), Errno> {
        if address == 0 {
            Ok(())
        } else {
            self.write(address, value)
        }
    }

    /// Reads a null-terminated path.
    pub(super) fn read_path(self, address: u64) -> Result<String, Errno> {
        // An aligned chunk does not extend into the next page, which may be unmapped.
        const CHUNK_BYTES: usize = 256;

        let mut bytes = Vec::new();
        while bytes.len() < libc::PATH_MAX as usize {
            let next = address + bytes.len() as u64;
            bytes.extend(self.read_slice::<u8>(next, CHUNK_BYTES - next as usize % CHUNK_BYTES)?);
            if let Some(end) = bytes.iter().position(|byte| *byte == 0) {
                return Ok(String::from_utf8_lossy(&bytes[..end]).into_owned());
            }
        }
        Err(Errno::ENAMETOOLONG)
    }
}

/// Returns the arguments of a system call.
pub(super) fn syscall_args(registers: &user_regs_struct) -> [u64; 6] {
    [
        registers.rdi,
        registers.rsi,
        registers.rdx,
        registers.r10,
        registers.r8,
        registers.r9,
    ]
}

/// Returns `registers` with another system call. Missing arguments are zero.
pub(super) fn with_syscall(registers: user_regs_struct, syscall: Sysno, args: &[u64]) -> user_regs_struct {
    let [rdi, rsi, rdx, r10, r8, r9] = std::array::from_fn(|index| args.get(index).copied().unwrap_or(0));
    user_regs_struct {
        rax: syscall as u64,
        orig_rax: syscall as u64,
        rdi,
        rsi,
        rdx,
        r10,
        r8,
        r9,
        ..registers
    }
}

/// Returns the registers with which a thread skips the system call that it is starting, and then makes it again.
pub(super) fn before_syscall(registers: user_regs_struct) -> user_regs_struct {
    user_regs_struct {
        rip: registers.rip - SYSCALL_BYTES,
        rax: registers.orig_rax,
        orig_rax: NO_SYSCALL,
        ..registers
    }
}

/// Converts the value that a system call returned in `rax`.
pub(super) fn syscall_result(rax: u64) -> Result<u64, Errno> {
    const MAX_ERRNO: i64 = 4095;
    if (-MAX_ERRNO..0).contains(&(rax as i64)) {
        Err(Errno::from_raw(-(rax as i32)))
    } else {
        Ok(rax)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Command;
    use crate::linux::image::emulate_instruction;
    use crate::linux::sandbox::Sandbox;
    use std::time::Duration;

    /// Runs a shell that handles a signal, and returns its stops after `intervene` has been applied to each.
    fn stops(intervene: fn(Tracee, Stop) -> Stop) -> Vec<Stop> {
        let command = Command::new("sh").args(["-c", "trap 'exit 7' USR1; kill -USR1 $$; exit 1"]);
        let command = command.resolve("/bin/sh".as_ref(), 0);
        let sandbox = Sandbox::new("n1", "").unwrap();
        sandbox.provide(&command.paths).unwrap();
        let tracee = sandbox.exec(&command).unwrap();

        let mut stops = Vec::new();
        let mut signal = 0;
        while !matches!(stops.last(), Some(Stop::Exit(_))) {
            raw::resume(tracee.0, RunUntil::Event, signal).unwrap();
            let stop = intervene(tracee, tracee.wait().unwrap());
            stops.push(stop);

            // The loader executes `rdtsc`, whose emulation needs the original description of the signal.
            signal = match stop {
                Stop::Signal(signal) if emulate_instruction(tracee, Duration::ZERO).unwrap().is_none() => signal,
                _ => 0,
            };
        }

        tracee.reap();
        stops
    }

    #[test]
    fn interruption_that_arrives_after_another_stop_has_no_effect() {
        let undisturbed = stops(|_, stop| stop);
        assert!(undisturbed.contains(&Stop::Signal(libc::SIGUSR1)), "{undisturbed:?}");
        assert_eq!(undisturbed.last(), Some(&Stop::Exit(libc::W_EXITCODE(7, 0))));

        let interrupted = stops(|tracee, stop| {
            raw::signal_thread(tracee.0, libc::SIGSTOP);
            tracee.finish_interruption(stop).unwrap().unwrap()
        });
        assert_eq!(interrupted, undisturbed);
    }
}
