//! Intercepts `sync` and `syncfs` in code that bypasses libc, as rustix does. A seccomp filter turns them into a signal.

use super::{sync, syncfs};
use libc::{BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JGT, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_int, c_long, c_void};
use libc::{SECCOMP_RET_ALLOW, SECCOMP_RET_TRAP, seccomp_data, siginfo_t, sock_filter, sock_fprog, ucontext_t};
use std::io;
use std::mem::offset_of;
use std::ptr::null_mut;

/// Installs the filter on this thread, for the rest of its life.
pub fn install() -> io::Result<()> {
    // SAFETY: zero is valid for each field.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    action.sa_sigaction = handle_trap as *const () as usize;
    // The handler writes mappings back with a `syncfs` of its own, and the kernel kills a thread that has blocked the trap.
    action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER;
    // SAFETY: the handler has the signature that `SA_SIGINFO` requires.
    if unsafe { libc::sigaction(libc::SIGSYS, &action, null_mut()) } != 0 {
        return Err(io::Error::last_os_error());
    }

    let mut filter = build_filter();
    let program = sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: the kernel copies the program during the call.
    if unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Returns a filter that traps only the calls from the executable's own code. Those from libc must pass: the overrides
/// forward to it, and child processes inherit the filter without the handler.
fn build_filter() -> [sock_filter; 8] {
    // Shared libraries are terabytes away, so the upper half of an address tells them from the executable.
    let own_region = (handle_trap as *const () as u64 >> 32) as u32;
    let region_offset = offset_of!(seccomp_data, instruction_pointer) + size_of::<u32>();

    let instruction = |code: u32, k: u32, skip_if_true: u8, skip_if_false: u8| sock_filter {
        code: code as u16,
        jt: skip_if_true,
        jf: skip_if_false,
        k,
    };
    let load = |offset: usize| instruction(BPF_LD | BPF_W | BPF_ABS, offset as u32, 0, 0);
    [
        load(offset_of!(seccomp_data, nr)),
        instruction(BPF_JMP | BPF_JEQ, libc::SYS_sync as u32, 1, 0),
        instruction(BPF_JMP | BPF_JEQ, libc::SYS_syncfs as u32, 0, 4),
        load(region_offset),
        instruction(BPF_JMP | BPF_JGE, own_region.saturating_sub(1), 0, 2),
        instruction(BPF_JMP | BPF_JGT, own_region + 1, 1, 0),
        instruction(BPF_RET, SECCOMP_RET_TRAP, 0, 0),
        instruction(BPF_RET, SECCOMP_RET_ALLOW, 0, 0),
    ]
}

/// Performs the call that was trapped. The signal interrupts nothing but that call, so the handler may lock and allocate.
extern "C" fn handle_trap(_signal: c_int, _info: *mut siginfo_t, context: *mut c_void) {
    // SAFETY: the kernel passes the registers of the thread, and restores them when the handler returns.
    let registers = unsafe { &mut (*context.cast::<ucontext_t>()).uc_mcontext };

    #[cfg(target_arch = "x86_64")]
    {
        let number = registers.gregs[libc::REG_RAX as usize];
        let descriptor = registers.gregs[libc::REG_RDI as usize] as c_int;
        registers.gregs[libc::REG_RAX as usize] = perform(number, descriptor);
    }
    #[cfg(target_arch = "aarch64")]
    {
        let number = registers.regs[8] as c_long;
        let descriptor = registers.regs[0] as c_int;
        registers.regs[0] = perform(number, descriptor) as u64;
    }
}

/// Returns the result of a system call as the kernel does: 0, or the negated error.
fn perform(number: c_long, descriptor: c_int) -> c_long {
    if number == libc::SYS_sync {
        sync();
        return 0;
    }
    if syncfs(descriptor) == 0 {
        return 0;
    }

    let error = io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO);
    -c_long::from(error)
}
