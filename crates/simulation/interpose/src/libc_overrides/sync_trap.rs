//! Intercepts `sync` and `syncfs` in code that bypasses libc, as rustix does. A seccomp filter turns them into a signal.
//!
//! A child process inherits the filter without the handler, and a filter cannot tell processes apart. It therefore traps
//! only the addresses of this executable's code, and children are loaded elsewhere.

use super::{sync, syncfs};
use libc::{BPF_ABS, BPF_ALU, BPF_JEQ, BPF_JGE, BPF_JGT, BPF_JMP, BPF_LD, BPF_LSH, BPF_MISC, BPF_OR, BPF_RET, BPF_RSH};
use libc::{BPF_TAX, BPF_W, BPF_X, c_int, c_long, c_void};
use libc::{SECCOMP_RET_ALLOW, SECCOMP_RET_TRAP, seccomp_data, siginfo_t, sock_filter, sock_fprog, ucontext_t};
use std::io;
use std::mem::offset_of;
use std::ptr::null_mut;

/// The number of low bits that the filter drops from an address, so that the rest fits into its registers.
const DROPPED_BITS: u32 = 16;

// The linker defines these at both ends of the executable's code.
unsafe extern "C" {
    static __executable_start: u8;
    static etext: u8;
}

/// Installs the filter on this thread, for the rest of its life.
pub fn install() -> io::Result<()> {
    // Without ASLR, which is off for a run, each child would be loaded at the address of this executable.
    super::change_personality(|flags| flags & !libc::ADDR_NO_RANDOMIZE);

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

/// Returns a filter that traps only the calls from the executable's own code. The overrides forward to those of libc.
fn build_filter() -> [sock_filter; 13] {
    let [start, end] =
        [&raw const __executable_start, &raw const etext].map(|bound| (bound.addr() >> DROPPED_BITS) as u32);
    let address_offset = offset_of!(seccomp_data, instruction_pointer);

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
        instruction(BPF_JMP | BPF_JEQ, libc::SYS_syncfs as u32, 0, 9),
        // Join the two halves of the address.
        load(address_offset),
        instruction(BPF_ALU | BPF_RSH, DROPPED_BITS, 0, 0),
        instruction(BPF_MISC | BPF_TAX, 0, 0, 0),
        load(address_offset + size_of::<u32>()),
        instruction(BPF_ALU | BPF_LSH, u32::BITS - DROPPED_BITS, 0, 0),
        instruction(BPF_ALU | BPF_OR | BPF_X, 0, 0, 0),
        instruction(BPF_JMP | BPF_JGE, start, 0, 2),
        instruction(BPF_JMP | BPF_JGT, end, 1, 0),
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
