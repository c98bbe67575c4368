//! User and group IDs. See credentials(7).
//!
//! A sandbox has only one user, so the simulator keeps the IDs that a process has taken. They restrict only later changes
//! of IDs. All files that a process may write appear to belong to it.

use super::{Call, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::thread::Thread;
use nix::errno::Errno;
use syscalls::Sysno;

/// The argument that leaves an ID unchanged.
const UNCHANGED: u32 = u32::MAX;
const USER: usize = 0;
const GROUP: usize = 1;

impl Thread {
    pub(super) fn credentials(&self, call: Call) -> SyscallResult {
        let kind = if call.number.name().ends_with("uid") {
            USER
        } else {
            GROUP
        };
        let taken = self.process.credentials.get();
        let mut all = taken.unwrap_or_default();
        let ([real, effective, saved], is_privileged) = (all[kind], all[USER][1] == 0);
        let requested = match_call!(call, {
            setuid(id: u32) | setgid(id: u32) => if is_privileged { [id; 3] } else { [UNCHANGED, id, UNCHANGED] },
            setreuid(first: u32, second: u32) | setregid(first: u32, second: u32) => {
                let saves = first != UNCHANGED || ![UNCHANGED, real].contains(&second);
                [first, second, if saves && second == UNCHANGED { effective } else if saves { second } else { saved }]
            },
            setresuid(first: u32, second: u32, third: u32) | setresgid(first: u32, second: u32, third: u32) =>
                [first, second, third],
            setgroups() => return if is_privileged { SUCCESS } else { Err(Errno::EPERM.into()) },
            _ => return if taken.is_some() { self.read_ids(call, all[kind]) } else { Ok(Outcome::Passthrough) },
        });
        if !is_privileged && requested.iter().any(|id| *id != UNCHANGED && !all[kind].contains(id)) {
            return Err(Errno::EPERM.into());
        }
        // A process in a user namespace of its own has IDs that the kernel knows.
        if taken.is_none() && self.user_in_namespace() != 0 {
            return Ok(Outcome::Passthrough);
        }
        all[kind]
            .iter_mut()
            .zip(requested)
            .filter(|(_, new)| *new != UNCHANGED)
            .for_each(|(id, new)| *id = new);
        self.process.credentials.set(Some(all));
        SUCCESS
    }

    /// Returns the real, effective or all three `ids`, as `call` asks.
    fn read_ids(&self, call: Call, ids: [u32; 3]) -> SyscallResult {
        match_call!(call, {
            getuid() | getgid() => Ok(Outcome::Return(ids[0].into())),
            geteuid() | getegid() => Ok(Outcome::Return(ids[1].into())),
            getresuid(real: Ptr, effective: Ptr, saved: Ptr) | getresgid(real: Ptr, effective: Ptr, saved: Ptr) => {
                [real, effective, saved].into_iter().zip(ids).try_for_each(|(at, id)| self.tracee.write(at, id))?;
                SUCCESS
            },
        })
    }

    /// Returns the ID that the only user has in the namespace of this thread.
    pub(super) fn user_in_namespace(&self) -> u32 {
        let map = std::fs::read_to_string(self.tracee.proc_path("uid_map")).unwrap_or_default();
        map.split_whitespace()
            .next()
            .and_then(|id| id.parse().ok())
            .unwrap_or(0)
    }

    /// Handles chown(2) and its variants, which check their path and change nothing.
    pub(super) fn change_owner(&self, mut call: Call) -> SyscallResult {
        let first_id = if call.number == Sysno::fchownat { 2 } else { 1 };
        call.registers[first_id..][..2].fill(UNCHANGED.into());
        self.execute_call(call).map(Outcome::Return)
    }
}
