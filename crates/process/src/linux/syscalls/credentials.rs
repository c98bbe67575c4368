//! User and group IDs. See credentials(7).
//!
//! A sandbox has only one user, so the simulator keeps the IDs that a process has taken. They restrict only later changes
//! of IDs. All files that a process may write appear to belong to it.

use super::{Call, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call};
use crate::linux::process::Ids;
use crate::linux::thread::Thread;
use nix::errno::Errno;
use syscalls::Sysno;

/// The argument that leaves an ID unchanged.
const UNCHANGED: u32 = u32::MAX;

/// Returns the IDs that a call such as setuid(2) asks for, or `None` if the call only reads IDs.
fn requested_ids(call: Call, current: Ids, is_privileged: bool) -> Option<Ids> {
    let or_current = |id: u32, current: u32| if id == UNCHANGED { current } else { id };

    let [real, effective, saved] = match_call!(call, {
        setuid(id: u32) | setgid(id: u32) => if is_privileged { [id; 3] } else { [UNCHANGED, id, UNCHANGED] },
        setreuid(real: u32, effective: u32) | setregid(real: u32, effective: u32) => {
            // As in setreuid(2), the saved ID follows the effective one if the real ID is set, or if the effective
            // ID is set to something other than the real one.
            let differs_from_real = effective != UNCHANGED && effective != current.real;
            let saves_effective = real != UNCHANGED || differs_from_real;
            let saved = if saves_effective { or_current(effective, current.effective) } else { UNCHANGED };
            [real, effective, saved]
        },
        setresuid(real: u32, effective: u32, saved: u32) | setresgid(real: u32, effective: u32, saved: u32) =>
            [real, effective, saved],
        _ => return None,
    });

    Some(Ids {
        real: or_current(real, current.real),
        effective: or_current(effective, current.effective),
        saved: or_current(saved, current.saved),
    })
}

/// Returns `true` if each of the `requested` IDs is one of the `current` ones, which needs no privilege.
fn uses_only_current_ids(requested: Ids, current: Ids) -> bool {
    let is_current = |id| [current.real, current.effective, current.saved].contains(&id);
    is_current(requested.real) && is_current(requested.effective) && is_current(requested.saved)
}

impl Thread {
    /// Handles the calls that get or set user or group IDs. The kernel answers until the process has set any.
    pub(super) fn credentials(&self, call: Call) -> SyscallResult {
        let simulated = self.process.credentials.get();
        let mut credentials = simulated.unwrap_or_default();
        let is_privileged = credentials.user.effective == 0;
        if call.number == Sysno::setgroups {
            return if is_privileged {
                SUCCESS
            } else {
                Err(Errno::EPERM.into())
            };
        }

        let ids = if call.number.name().ends_with("uid") {
            &mut credentials.user
        } else {
            &mut credentials.group
        };
        let Some(requested) = requested_ids(call, *ids, is_privileged) else {
            // The call only reads IDs.
            return match simulated {
                Some(_) => self.read_ids(call, *ids),
                None => Ok(Outcome::Passthrough),
            };
        };

        if !is_privileged && !uses_only_current_ids(requested, *ids) {
            return Err(Errno::EPERM.into());
        }
        // A process in a user namespace of its own has IDs that the kernel knows.
        if simulated.is_none() && self.user_in_namespace() != 0 {
            return Ok(Outcome::Passthrough);
        }

        *ids = requested;
        self.process.credentials.set(Some(credentials));
        SUCCESS
    }

    /// Returns the real, effective or all three `ids`, as `call` asks.
    fn read_ids(&self, call: Call, ids: Ids) -> SyscallResult {
        match_call!(call, {
            getuid() | getgid() => Ok(Outcome::Return(ids.real.into())),
            geteuid() | getegid() => Ok(Outcome::Return(ids.effective.into())),
            getresuid(real: Ptr, effective: Ptr, saved: Ptr) | getresgid(real: Ptr, effective: Ptr, saved: Ptr) => {
                self.tracee.write(real, ids.real)?;
                self.tracee.write(effective, ids.effective)?;
                self.tracee.write(saved, ids.saved)?;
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
