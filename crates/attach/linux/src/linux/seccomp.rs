//! The seccomp filter that stops a thread at the system calls that the simulator handles. See seccomp(2).

use super::cpuid_patch;
use nix::libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W, ENOSYS, F_GETFD, F_GETLK, F_SETFD, F_SETLK, PROT_EXEC,
    SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO, SECCOMP_RET_TRACE, SIGCHLD, SIGSEGV,
};
use syscalls::Sysno::{self, *};

/// The system calls that the kernel executes without a stop. They do not block, and their results depend only on the
/// sandbox and on earlier calls.
#[rustfmt::skip]
const UNTRACED: &[Sysno] = &[
    // Memory.
    brk, mmap, munmap, mremap, mprotect, madvise, mlock, mlock2, munlock, mlockall, munlockall, membarrier,
    // Signal dispositions.
    rt_sigprocmask, rt_sigpending, rt_sigreturn, sigaltstack,
    // Attributes of the process.
    getpid, getppid, gettid, getpgid, getpgrp, getsid, setpgid, setsid, umask, personality, prctl, arch_prctl,
    getgroups, capget, capset, set_tid_address, set_robust_list, clock_getres,
    sched_get_priority_min, sched_get_priority_max,
    // Files.
    lseek, pread64, preadv, fadvise64, readahead, sync_file_range, truncate, getdents, statfs, fstatfs,
    getcwd, fchdir, memfd_create,
    mkdir, mkdirat, rmdir, unlink, unlinkat, link, linkat, symlink, symlinkat,
    chmod, fchmod, fchmodat,
    getxattr, lgetxattr, fgetxattr, listxattr, llistxattr, flistxattr, setxattr, lsetxattr, fsetxattr,
    // System V shared memory, which is private to the sandbox.
    shmget, shmat, shmdt, shmctl,
];

/// The value of `seccomp_data::arch` for 64-bit system calls (`AUDIT_ARCH_X86_64`).
const ARCH_X86_64: u32 = 0xc000_003e;

/// The commands of `fcntl` that the kernel executes without a stop. SQLite makes several such calls per transaction.
const UNTRACED_FCNTL: [i32; 4] = [F_GETFD, F_SETFD, F_GETLK, F_SETLK];

/// A `sock_filter`. The first word holds the opcode, and the numbers of instructions to skip if a test is true or false.
type Instruction = [u32; 2];

const ALLOW: Instruction = [BPF_RET, SECCOMP_RET_ALLOW];
const TRACE: Instruction = [BPF_RET, SECCOMP_RET_TRACE];
const REFUSE: Instruction = [BPF_RET, SECCOMP_RET_ERRNO | ENOSYS as u32];
const LOAD_NUMBER: Instruction = load(0);
const LOAD_ARCH: Instruction = load(4);

/// Loads the word at `offset` in `seccomp_data`.
const fn load(offset: u32) -> Instruction {
    [BPF_LD | BPF_W | BPF_ABS, offset]
}

fn load_argument(index: u32) -> Instruction {
    load(16 + 8 * index)
}

fn skip_if_equal(value: u32) -> Instruction {
    [BPF_JMP | BPF_JEQ | (1 << 16), value]
}

fn skip_if_set(bit: u32) -> Instruction {
    [BPF_JMP | BPF_JSET | (1 << 16), bit]
}

/// Returns instructions that execute `body` if the loaded word equals `value`.
fn if_equal(value: u32, body: &[Instruction]) -> Vec<Instruction> {
    let skip_body = [BPF_JMP | BPF_JEQ | ((body.len() as u32) << 24), value];
    [&[skip_body], body].concat()
}

/// Returns the program of the filter. `ALLOW`, `TRACE` and `REFUSE` end it, and a `skip_if` skips one instruction.
pub(super) fn filter() -> Vec<Instruction> {
    // Refuse calls of other architectures, and load the number of the call.
    let mut program = vec![LOAD_ARCH, skip_if_equal(ARCH_X86_64), REFUSE, LOAD_NUMBER];

    let mut trace_some_signals = vec![load_argument(0)];
    for signal in [SIGSEGV, SIGCHLD] {
        trace_some_signals.extend(if_equal(signal as u32, &[TRACE]));
    }
    trace_some_signals.push(ALLOW);
    program.extend(if_equal(rt_sigaction as u32, &trace_some_signals));

    if *cpuid_patch::IS_NEEDED {
        let trace_if_executable = [load_argument(2), skip_if_set(PROT_EXEC as u32), ALLOW, TRACE];
        program.extend(if_equal(mmap as u32, &trace_if_executable));
    }

    for syscall in UNTRACED {
        program.extend(if_equal(*syscall as u32, &[ALLOW]));
    }

    // All other calls stop the thread, except for some commands of `fcntl`.
    program.extend([skip_if_equal(fcntl as u32), TRACE, load_argument(1)]);
    for command in UNTRACED_FCNTL {
        program.extend(if_equal(command as u32, &[ALLOW]));
    }
    program.push(TRACE);
    program
}
