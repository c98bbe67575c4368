//! Makes a stopped process perform system calls.
//!
//! The simulator sets up sandboxes and programs in this way. Code that ran between `fork` and `exec` instead would be
//! unsafe, and could not report its errors.

use super::tracee::{NO_SYSCALL, Stop, Tracee, syscall_result, with_syscall};
use crate::ProcessError;
use crate::error::cannot;
use nix::errno::Errno;
use nix::libc::user_regs_struct;
use std::io;
use syscalls::Sysno;

/// The `syscall` instruction.
const SYSCALL: u64 = 0x05_0f;
/// The memory below the stack pointer that a function may use, in bytes.
pub(super) const RED_ZONE_BYTES: u64 = 128;

/// An argument of an injected system call.
#[derive(Clone, Copy)]
pub(super) enum Arg<'a> {
    Int(i64),
    /// A pointer to a null-terminated string.
    Str(&'a str),
    /// A pointer to bytes.
    Bytes(&'a [u8]),
    /// A pointer to a null-terminated array of strings.
    Strings(&'a [String]),
}

/// A process whose next instruction has been replaced with a system call.
#[derive(Clone, Copy)]
pub(super) struct Injector {
    pub tracee: Tracee,
    original_registers: user_regs_struct,
    original_code: u64,
    /// The end of the unused memory that holds the arguments.
    pub scratch_end: u64,
}

impl Injector {
    /// Prepares a thread that is not in a system call and has no signal to handle. Arguments go below its stack.
    pub(super) fn new(tracee: Tracee) -> Result<Injector, ProcessError> {
        let registers = tracee.registers()?;
        let original_code = tracee.read_code(registers.rip)?;
        tracee.write_code(registers.rip, SYSCALL)?;
        Ok(Injector {
            tracee,
            original_registers: registers,
            original_code,
            scratch_end: registers.rsp - RED_ZONE_BYTES,
        })
    }

    /// Returns the process to the state that it had before the first call.
    pub(super) fn restore(self) -> Result<(), ProcessError> {
        self.tracee
            .write_code(self.original_registers.rip, self.original_code)?;
        self.tracee.set_registers(self.original_registers)
    }

    /// Performs a system call and returns its result. `action` describes the call in an error.
    pub(super) fn call(&self, action: &'static str, syscall: Sysno, args: &[Arg]) -> Result<i64, ProcessError> {
        self.run(syscall, args)
            .map(|(result, _)| result as i64)
            .map_err(cannot(action))
    }

    /// Creates a copy of the process, with the flags of clone(2).
    pub(super) fn clone_process(&self, flags: i32) -> io::Result<Injector> {
        let (_, child) = self.run(Sysno::clone, &[Arg::Int(flags.into())])?;
        Ok(Injector {
            tracee: child.ok_or(Errno::ECHILD)?,
            ..*self
        })
    }

    /// Performs a system call. Returns its result and the process that it created, if any. A successful `execve`
    /// returns 0 at [`Stop::Exec`].
    pub(super) fn run(&self, syscall: Sysno, args: &[Arg]) -> io::Result<(u64, Option<Tracee>)> {
        // Strings and buffers are copied to the thread's scratch memory, and passed by address.
        let mut free_end = self.scratch_end;
        let mut values = Vec::new();
        for arg in args {
            let value = self.place(*arg, &mut free_end)?;
            values.push(value);
        }
        let registers = user_regs_struct {
            orig_rax: NO_SYSCALL,
            ..with_syscall(self.original_registers, syscall, &values)
        };
        self.tracee.set_registers(registers).map_err(io::Error::other)?;

        // The thread stops when the call begins, and again when it ends.
        let mut boundaries = 0;
        let mut child = None;
        while boundaries < 2 {
            match self.tracee.finish_syscall().map_err(io::Error::other)? {
                Stop::SyscallBoundary => boundaries += 1,
                Stop::Cloned(tracee) => child = Some(tracee),
                Stop::Exec => return Ok((0, None)),
                Stop::Exit(_) => return Err(io::Error::other(ProcessError::Killed)),
                Stop::Syscall | Stop::Signal(_) => {}
            }
        }

        let registers = self.tracee.registers().map_err(io::Error::other)?;
        Ok((syscall_result(registers.rax)?, child))
    }

    /// Copies the data of `arg` to the memory below `free`, and returns the value of its register.
    fn place(&self, arg: Arg, free: &mut u64) -> Result<u64, Errno> {
        match arg {
            Arg::Int(value) => Ok(value as u64),
            Arg::Str(text) => self.place(Arg::Bytes(&[text.as_bytes(), &[0]].concat()), free),
            Arg::Bytes(bytes) => {
                *free = (*free - bytes.len() as u64) & !15;
                self.tracee.write_slice(*free, bytes)?;
                Ok(*free)
            }
            Arg::Strings(texts) => {
                let mut pointers = Vec::new();
                for text in texts {
                    let pointer = self.place(Arg::Str(text), free)?;
                    pointers.push(pointer);
                }
                pointers.push(0);
                self.place(Arg::Bytes(bytemuck::cast_slice(&pointers)), free)
            }
        }
    }
}
