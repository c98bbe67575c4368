//! The seccomp filter that stops a thread at the system calls that the simulator handles. See seccomp(2).

use nix::libc::{
    BPF_ABS, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W, ENOSYS, SECCOMP_RET_ALLOW, SECCOMP_RET_ERRNO, SECCOMP_RET_TRACE,
    SIGSEGV,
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
    getpid, getppid, gettid, getpgid, getpgrp, getsid, setpgid, setsid, uname, umask, personality, prctl, arch_prctl,
    getuid, geteuid, getresuid, getgid, getegid, getresgid, getgroups, capget,
    setuid, setreuid, setresuid, setgid, setregid, setresgid, setgroups, capset,
    getrlimit, setrlimit, prlimit64, set_tid_address, set_robust_list, clock_getres,
    sched_get_priority_min, sched_get_priority_max,
    // Files.
    lseek, pread64, preadv, fadvise64, readahead, sync_file_range, truncate, getdents, getdents64, statfs, fstatfs,
    access, faccessat, faccessat2, getcwd, chdir, fchdir, readlink, readlinkat, memfd_create,
    mkdir, mkdirat, rmdir, unlink, unlinkat, rename, renameat, renameat2, link, linkat, symlink, symlinkat,
    chmod, fchmod, fchmodat, chown, fchown, lchown, fchownat,
    getxattr, lgetxattr, fgetxattr, listxattr, llistxattr, flistxattr, setxattr, lsetxattr, fsetxattr,
    // System V shared memory, which is private to the sandbox.
    shmget, shmat, shmdt, shmctl,
];

/// The value of `seccomp_data::arch` for 64-bit system calls (`AUDIT_ARCH_X86_64`).
const ARCH_X86_64: u32 = 0xc000_003e;

/// Returns the filter as an array of `sock_filter`.
pub(super) fn filter() -> Vec<[u32; 2]> {
    let load = |offset: u32| [BPF_LD | BPF_W | BPF_ABS, offset];
    let jump_if_equal = |value: u32, skipped: usize| [BPF_JMP | BPF_JEQ | (skipped as u32) << 16, value];
    let stop = |action: u32| [BPF_RET, action];
    let skip_unless_equal = |value: u32, skipped: u32| [BPF_JMP | BPF_JEQ | skipped << 24, value];
    let mut program = vec![load(4), jump_if_equal(ARCH_X86_64, 1), stop(SECCOMP_RET_ERRNO | ENOSYS as u32), load(0)];
    // `rt_sigaction` stops a thread only if its first argument is `SIGSEGV`.
    program.extend([skip_unless_equal(rt_sigaction as u32, 4), load(16), jump_if_equal(SIGSEGV as u32, 1)]);
    program.extend([stop(SECCOMP_RET_ALLOW), stop(SECCOMP_RET_TRACE)]);
    let tests = UNTRACED.iter().enumerate();
    program.extend(tests.map(|(index, syscall)| jump_if_equal(*syscall as u32, UNTRACED.len() - index)));
    program.extend([stop(SECCOMP_RET_TRACE), stop(SECCOMP_RET_ALLOW)]);
    program
}
