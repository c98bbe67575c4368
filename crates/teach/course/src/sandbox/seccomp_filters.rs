//! Seccomp filters for sandboxed programs. They block the system calls through which processes could communicate
//! without sharing a writable file.

use nix::libc;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    TargetArch, apply_filter,
};
use std::collections::BTreeMap;
use std::io;

/// The architecture that the filters accept. Processes of any other architecture are killed, so the sandbox is
/// unavailable on other platforms.
const ARCHITECTURE: TargetArch = if cfg!(target_arch = "aarch64") {
    TargetArch::aarch64
} else {
    TargetArch::x86_64
};

/// The number of `cachestat` (Linux 6.5), which is the same on all architectures.
const SYS_CACHESTAT: i64 = 451;

// The positions of the arguments that the filters inspect.
const FCNTL_COMMAND: u8 = 1;
const MADVISE_ADVICE: u8 = 2;
const PREADV2_FLAGS: u8 = 5;

/// A call without rules matches regardless of its arguments.
const ANY_ARGUMENTS: Vec<SeccompRule> = Vec::new();
const NO_ERROR: i32 = 0;

/// Irreversibly installs the filters for this process and its descendants.
///
/// # Errors
/// Returns an error if the kernel rejects a filter.
pub(crate) fn install_filters() -> io::Result<()> {
    ignore_calls()?;
    deny_calls()
}

/// Installs a filter under which certain calls succeed without having an effect.
fn ignore_calls() -> io::Result<()> {
    // Ignore file locks, because a lock on a file that all cells can read would be visible to all of them. The calls
    // report success instead of failing, because programs also lock their own files.
    let locks = [
        libc::F_SETLK,
        libc::F_SETLKW,
        libc::F_OFD_SETLK,
        libc::F_OFD_SETLKW,
        libc::F_SETLEASE,
    ];
    // Ignore page cache advice too, because its effect is visible to every reader of the file.
    let page_advice = [libc::MADV_COLD, libc::MADV_PAGEOUT];

    let no_ops = [
        (libc::SYS_flock, ANY_ARGUMENTS),
        (
            libc::SYS_fcntl,
            locks.map(|lock| arg_equals(FCNTL_COMMAND, lock)).into(),
        ),
        (libc::SYS_fadvise64, ANY_ARGUMENTS),
        (
            libc::SYS_madvise,
            page_advice.map(|advice| arg_equals(MADVISE_ADVICE, advice)).into(),
        ),
    ];
    install_filter(no_ops, NO_ERROR)
}

/// Installs a filter that denies the calls through which cells could communicate:
///
/// * Sockets can connect processes even without a network.
/// * Keyrings are stored in the kernel.
/// * File watches reveal when other processes read a file.
/// * Some calls reveal which pages are cached.
/// * io_uring bypasses seccomp.
fn deny_calls() -> io::Result<()> {
    let denied = [
        libc::SYS_socket,
        libc::SYS_add_key,
        libc::SYS_request_key,
        libc::SYS_keyctl,
        libc::SYS_inotify_init1,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_inotify_init,
        libc::SYS_fanotify_init,
        libc::SYS_io_uring_setup,
        libc::SYS_mincore,
        libc::SYS_process_madvise,
        SYS_CACHESTAT,
    ];
    let denied_by_argument = [
        (libc::SYS_fcntl, vec![arg_equals(FCNTL_COMMAND, libc::F_NOTIFY)]),
        (libc::SYS_preadv2, vec![arg_has_flag(PREADV2_FLAGS, libc::RWF_NOWAIT)]),
    ];

    let always_denied = denied.into_iter().map(|call| (call, ANY_ARGUMENTS));
    install_filter(always_denied.chain(denied_by_argument), libc::EPERM)
}

/// Returns a rule that matches calls whose argument equals `value`.
fn arg_equals(argument: u8, value: i32) -> SeccompRule {
    arg_rule(argument, SeccompCmpOp::Eq, value)
}

/// Returns a rule that matches calls whose argument has `flag` set.
fn arg_has_flag(argument: u8, flag: i32) -> SeccompRule {
    arg_rule(argument, SeccompCmpOp::MaskedEq(flag as u64), flag)
}

fn arg_rule(argument: u8, comparison: SeccompCmpOp, value: i32) -> SeccompRule {
    let condition = SeccompCondition::new(argument, SeccompCmpArgLen::Dword, comparison, value as u64);
    SeccompRule::new(vec![condition.expect("the argument index is valid")]).expect("the rule has a condition")
}

/// Installs a filter that makes the given calls fail with `errno`. If `errno` is 0, the calls succeed but have no
/// effect.
fn install_filter(calls: impl IntoIterator<Item = (i64, Vec<SeccompRule>)>, errno: i32) -> io::Result<()> {
    let rules: BTreeMap<_, _> = calls.into_iter().collect();
    let action = SeccompAction::Errno(errno as u32);
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, action, ARCHITECTURE);
    let program: BpfProgram = filter.and_then(TryInto::try_into).map_err(io::Error::other)?;
    apply_filter(&program).map_err(io::Error::other)
}
