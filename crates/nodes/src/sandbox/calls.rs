//! The system calls that a program in a sandbox goes without: those by which processes that share no writable file could
//! still leave each other a message.

use nix::libc;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
    TargetArch, apply_filter,
};
use std::collections::BTreeMap;
use std::io;

/// A process of another architecture is killed, and where the architecture is none of these, all are: then there is no sandbox.
const ARCHITECTURE: TargetArch = if cfg!(target_arch = "aarch64") { TargetArch::aarch64 } else { TargetArch::x86_64 };

/// `cachestat`, of Linux 6.5, which has this number everywhere.
const CACHESTAT: i64 = 451;

/// Restricts this process, and all that it starts or becomes, for good.
///
/// # Errors
/// When the kernel refuses.
pub(crate) fn restrict() -> io::Result<()> {
    // Locks on files that all may read are seen by all. Programs lock files of their own too, and must not fail by that.
    let locks = [libc::F_SETLK, libc::F_SETLKW, libc::F_OFD_SETLK, libc::F_OFD_SETLKW, libc::F_SETLEASE];
    // Nor must they fail by advice on which parts of a file stay in memory, where all that may read it would find them.
    let pages = [libc::MADV_COLD, libc::MADV_PAGEOUT];
    let as_if_done = [
        (libc::SYS_flock, Vec::new()),
        (libc::SYS_fcntl, locks.map(|lock| equal(1, lock)).into()),
        (libc::SYS_fadvise64, Vec::new()),
        (libc::SYS_madvise, pages.map(|advice| equal(2, advice)).into()),
    ];
    filter(as_if_done, 0)?;
    // Sockets join processes without a network, too; keys are kept by the kernel; a watch sees who else reads a file; some calls
    // say what of a file is in memory; io_uring makes calls that no filter sees.
    let none = [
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
        CACHESTAT,
    ];
    let in_part =
        [(libc::SYS_fcntl, vec![equal(1, libc::F_NOTIFY)]), (libc::SYS_preadv2, vec![has(5, libc::RWF_NOWAIT)])];
    filter(none.map(|call| (call, Vec::new())).into_iter().chain(in_part), libc::EPERM)
}

/// Calls whose argument has this value.
fn equal(argument: u8, value: i32) -> SeccompRule {
    only(argument, SeccompCmpOp::Eq, value)
}

/// Calls whose argument has this flag, among others.
fn has(argument: u8, flag: i32) -> SeccompRule {
    only(argument, SeccompCmpOp::MaskedEq(flag as u64), flag)
}

fn only(argument: u8, compared: SeccompCmpOp, value: i32) -> SeccompRule {
    let condition = SeccompCondition::new(argument, SeccompCmpArgLen::Dword, compared, value as u64);
    SeccompRule::new(vec![condition.expect("there is such an argument")]).expect("there is a condition")
}

/// Answers these calls with an error, or with success if it is 0.
fn filter(calls: impl IntoIterator<Item = (i64, Vec<SeccompRule>)>, error: i32) -> io::Result<()> {
    let rules: BTreeMap<_, _> = calls.into_iter().collect();
    let answer = SeccompAction::Errno(error as u32);
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, answer, ARCHITECTURE);
    let program: BpfProgram = filter.and_then(TryInto::try_into).map_err(io::Error::other)?;
    apply_filter(&program).map_err(io::Error::other)
}
