//! Gives the registers of a system call the names and types that its arguments have in section 2 of the Linux manual.

use crate::linux::tracee::SIGNAL_SET_BYTES;
use nix::errno::Errno;
use syscalls::Sysno;

/// An address in the memory of the calling process. 0 is the null pointer.
pub(super) type Ptr = u64;
pub(super) type Fd = std::os::fd::RawFd;
pub(super) type ClockId = nix::libc::clockid_t;

/// A system call and the registers that hold its arguments.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub number: Sysno,
    pub registers: [u64; 6],
}

/// Fails with `EINVAL` if `flags` has a bit that is not `known`. That is how programs test for a newer kernel.
pub(super) fn check_flags(flags: impl Into<i64>, known: impl Into<i64>) -> Result<(), Errno> {
    if flags.into() & !known.into() == 0 {
        Ok(())
    } else {
        Err(Errno::EINVAL)
    }
}

/// Returns a pointer that is not optional, or fails with `EFAULT`.
pub(super) fn non_null(pointer: Ptr) -> Result<Ptr, Errno> {
    if pointer == 0 { Err(Errno::EFAULT) } else { Ok(pointer) }
}

/// Returns the optional address of a signal set, or fails with `EINVAL` if the set does not have the kernel's size.
pub(super) fn signal_mask(address: Ptr, bytes: i64) -> Result<Ptr, Errno> {
    if address == 0 || bytes == SIGNAL_SET_BYTES {
        Ok(address)
    } else {
        Err(Errno::EINVAL)
    }
}

/// Declares a variable for each of the first arguments of a [`Call`]. Like the kernel, this ignores the upper half of a
/// register that holds a 32-bit argument.
macro_rules! decode {
    ($call:expr, $($name:ident: $Type:ty),*) => {
        let [$($name,)* ..] = $call.registers;
        $(#[allow(clippy::unnecessary_cast)] let $name = $name as $Type;)*
    };
}

/// Matches a [`Call`] against signatures of the form `name(argument: Type, ...)`, which may omit the last arguments.
/// Panics if no signature matches and there is no `_` arm.
macro_rules! match_call {
    ($call:expr, { $($($name:ident($($arguments:tt)*))|+ => $arm:expr,)* _ => $other:expr, }) => {
        match $call.number {
            $($(Sysno::$name => {
                decode!($call, $($arguments)*);
                $arm
            })+)*
            _ => $other,
        }
    };
    ($call:expr, { $($($name:ident $arguments:tt)|+ => $arm:expr,)* }) => {
        match_call!($call, { $($($name $arguments)|+ => $arm,)* _ => unreachable!("{}", $call.number), })
    };
}

pub(super) use {decode, match_call};
