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
    let [real, effective, saved] = match_call!(call, {
        setuid(id: u32) | setgid(id: u32) => if is_privileged { [id; 3] } else { [UNCHANGED, id, UNCHANGED] },
        setreuid(real: u32, effective: u32) | setregid(real: u32, effective: u32) =>
            [real, effective, implied_saved_id(real, effective, current)],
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

fn or_current(requested: u32, current: u32) -> u32 {
    if requested == UNCHANGED { current } else { requested }
}

/// Returns the saved ID after setreuid(2) or setregid(2). It follows the effective ID if the call sets the real ID, or
/// sets the effective ID to something other than the current real one.
fn implied_saved_id(real: u32, effective: u32, current: Ids) -> u32 {
    let sets_real = real != UNCHANGED;
    let sets_other_effective = effective != UNCHANGED && effective != current.real;
    if sets_real || sets_other_effective {
        or_current(effective, current.effective)
    } else {
        current.saved
    }
}

/// Returns `true` if each of the `requested` IDs is one of the `current` ones, which needs no privilege.
fn uses_only_current_ids(requested: Ids, current: Ids) -> bool {
    current.contains(requested.real) && current.contains(requested.effective) && current.contains(requested.saved)
}

impl Thread {
    /// Handles the calls that get or set user or group IDs. The kernel answers until the process has set any.
    pub(super) fn credentials(&self, call: Call) -> SyscallResult {
        let has_set_ids = self.process.credentials.get().is_some();
        let mut credentials = self.process.credentials.get().unwrap_or_default();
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
            return if has_set_ids {
                self.read_ids(call, *ids)
            } else {
                Ok(Outcome::Passthrough)
            };
        };

        if !is_privileged && !uses_only_current_ids(requested, *ids) {
            return Err(Errno::EPERM.into());
        }
        // A process in a user namespace of its own has IDs that the kernel knows.
        if !has_set_ids && self.user_in_namespace() != 0 {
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
