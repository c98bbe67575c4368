//! The seccomp filter that stops a thread at the system calls that the simulator handles. See seccomp(2).

use super::cpuid_patch;
use nix::libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W, ENOSYS, F_GETFD, F_GETLK, F_SETFD, F_SETLK, PROT_EXEC,
    SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO, SECCOMP_RET_TRACE, SIGSEGV,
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
    access, faccessat, faccessat2, getcwd, chdir, fchdir, readlink, memfd_create,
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

/// Returns the filter as an array of `sock_filter`.
pub(super) fn filter() -> Vec<[u32; 2]> {
    // The arguments of `load` are the offsets of `nr`, `arch`, and `args[0]` to `args[2]` in `seccomp_data`.
    let load = |offset: u32| [BPF_LD | BPF_W | BPF_ABS, offset];
    let skip_if_equal = |value: u32| [BPF_JMP | BPF_JEQ | 1 << 16, value];
    let skip_unless_equal = |value: u32, skipped: u32| [BPF_JMP | BPF_JEQ | skipped << 24, value];
    let stop = |action: u32| [BPF_RET, action];
    let allow_if_equal = |value: u32| [skip_unless_equal(value, 1), stop(SECCOMP_RET_ALLOW)];
    let mut program = vec![
        load(4),
        skip_if_equal(ARCH_X86_64),
        stop(SECCOMP_RET_ERRNO | ENOSYS as u32),
        load(0),
    ];
    // `rt_sigaction` stops a thread only if its first argument is `SIGSEGV`.
    program.extend([
        skip_unless_equal(rt_sigaction as u32, 4),
        load(16),
        skip_if_equal(SIGSEGV as u32),
    ]);
    program.extend([stop(SECCOMP_RET_ALLOW), stop(SECCOMP_RET_TRACE)]);
    // `mmap` stops it only if it maps code that must be patched.
    if *cpuid_patch::IS_NEEDED {
        program.extend([
            skip_unless_equal(mmap as u32, 4),
            load(32),
            [BPF_JMP | BPF_JSET | 1 << 16, PROT_EXEC as u32],
        ]);
        program.extend([stop(SECCOMP_RET_ALLOW), stop(SECCOMP_RET_TRACE)]);
    }
    program.extend(UNTRACED.iter().flat_map(|syscall| allow_if_equal(*syscall as u32)));
    program.extend([skip_if_equal(fcntl as u32), stop(SECCOMP_RET_TRACE), load(24)]);
    program.extend(
        UNTRACED_FCNTL
            .iter()
            .flat_map(|command| allow_if_equal(*command as u32)),
    );
    program.push(stop(SECCOMP_RET_TRACE));
    program
}
