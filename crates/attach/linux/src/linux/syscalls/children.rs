//! Waiting for child processes. See wait(2).
//!
//! The kernel reports the children that have ended. The simulator stops a process by not resuming its threads, so it
//! reports the children that have stopped or continued itself.

use super::processes::NO_USAGE;
use super::{Call, Outcome, Ptr, SyscallResult, decode, match_call};
use crate::ProcessError;
use crate::linux::process::Process;
use crate::linux::signals::StopEvent;
use crate::linux::thread::{SyscallError, Thread, Wait, yield_now};
use nix::libc;
use syscalls::Sysno;

/// The children for which a call waits, with IDs of the sandbox.
#[derive(Clone, Copy)]
enum Selection {
    All,
    Process(u32),
    /// A process group. 0 stands for that of the caller.
    Group(u32),
}

/// The arguments that `wait4` and `waitid` have in common.
struct ChildWait {
    selection: Selection,
    options: i32,
    /// The address for the `struct rusage`, or 0.
    usage: Ptr,
}

impl ChildWait {
    fn decode(call: Call) -> ChildWait {
        match_call!(call, {
            wait4(pid: i32, _status: Ptr, options: i32, usage: Ptr) => {
                let selection = match pid {
                    -1 => Selection::All,
                    1.. => Selection::Process(pid as u32),
                    _ => Selection::Group(pid.unsigned_abs()),
                };
                ChildWait { selection, options, usage }
            },
            waitid(id_type: u32, id: u32, _info: Ptr, options: i32, usage: Ptr) => {
                let selection = match id_type {
                    libc::P_PID => Selection::Process(id),
                    libc::P_PGID => Selection::Group(id),
                    _ => Selection::All,
                };
                ChildWait { selection, options, usage }
            },
        })
    }

    fn has_option(&self, option: i32) -> bool {
        self.options & option != 0
    }
}

impl Thread {
    /// Handles `wait4` and `waitid`. The thread repeats them whenever a process has changed its state.
    pub(super) async fn wait_for_child(&mut self, call: Call) -> SyscallResult {
        let wait = ChildWait::decode(call);
        if let Some((child, event)) = self.take_stop_event(&wait)? {
            self.tracee.write_optional(wait.usage, NO_USAGE)?;
            return self.return_stop_event(call, child, event);
        }

        // Servers poll for children often. If no process has ended since the last poll, there is no result to adjust,
        // so the kernel can answer without stopping the thread a second time.
        let changes = self.machine.state_changes.get();
        let is_plain_poll = call.number == Sysno::wait4 && wait.has_option(libc::WNOHANG) && wait.usage == 0;
        if is_plain_poll {
            if self.seen_state_changes == changes {
                return Ok(Outcome::Passthrough);
            }
            self.seen_state_changes = changes;
        }

        let result = self.poll_for_exit(call)?;
        if result.is_some() || wait.has_option(libc::WNOHANG) {
            // The tasks of a child that has ended keep its files open until they run.
            yield_now().await;
            self.tracee.write_optional(wait.usage, NO_USAGE)?;
            return Ok(Outcome::Return(result.unwrap_or(0)));
        }

        // Each change is also a process event, which wakes all blocked threads.
        let machine = self.machine.clone();
        let has_changed = |_: &_| (machine.state_changes.get() > changes).then_some(());
        self.block(Wait::restartable(None), has_changed).await?;
        Ok(Outcome::Retry)
    }

    /// Has the kernel execute `call` without blocking. Returns its result if a child has ended.
    fn poll_for_exit(&self, call: Call) -> Result<Option<u64>, SyscallError> {
        const PID_OFFSET_IN_SIGINFO: u64 = 16;
        match_call!(call, {
            wait4(pid: i32, status: Ptr, options: i32) => {
                let child = self.execute(Sysno::wait4, &[pid as u64, status, (options | libc::WNOHANG) as u64])?;
                Ok((child != 0).then_some(child))
            },
            waitid(id_type: i32, id: i32, info: Ptr, options: i32) => {
                let poll = |info: Ptr| {
                    self.execute(Sysno::waitid, &[id_type as u64, id as u64, info, (options | libc::WNOHANG) as u64])?;
                    let child = self.tracee.read::<i32>(info + PID_OFFSET_IN_SIGINFO)?;
                    Ok((child != 0).then_some(0))
                };
                // Only this structure tells whether there was a child.
                if info == 0 { self.with_scratch(&[0; size_of::<libc::siginfo_t>()], poll) } else { poll(info) }
            },
        })
    }

    /// Returns an event that `wait` asks for and that no call has consumed, with the ID of the child.
    fn take_stop_event(&self, wait: &ChildWait) -> Result<Option<(u32, StopEvent)>, SyscallError> {
        for process in self.machine.processes.borrow().iter() {
            if let Some(event) = process.unreported_event.get()
                && wait.has_option(event.wait_option())
                && self.is_selected_child(process, wait.selection)?
            {
                if !wait.has_option(libc::WNOWAIT) {
                    process.unreported_event.set(None);
                }
                return Ok(Some((process.leader.sandbox_id()?, event)));
            }
        }
        Ok(None)
    }

    fn is_selected_child(&self, process: &Process, selection: Selection) -> Result<bool, ProcessError> {
        let status = process.leader.status()?;
        if status.parent() != Some(self.process.leader.0) {
            return Ok(false);
        }

        Ok(match selection {
            Selection::All => true,
            Selection::Process(id) => status.sandbox_id() == Some(id),
            Selection::Group(0) => status.process_group() == self.tracee.status()?.process_group(),
            Selection::Group(id) => status.process_group() == Some(id),
        })
    }

    fn return_stop_event(&self, call: Call, child: u32, event: StopEvent) -> SyscallResult {
        match_call!(call, {
            wait4(_pid: i32, status: Ptr) => {
                self.tracee.write_optional(status, event.wait_status())?;
                Ok(Outcome::Return(child.into()))
            },
            waitid(_id_type: i32, _id: i32, info: Ptr) => {
                self.tracee.write_optional(info, event.signal_info(child))?;
                Ok(Outcome::Return(0))
            },
        })
    }

    /// Completes a `SIGCHLD` that is about to be delivered, if the simulator has sent it. The kernel does not let a
    /// sender describe a child.
    pub(super) fn describe_child_signal(&self) -> Result<(), ProcessError> {
        match self.process.child_signal.take() {
            Some(info) if self.tracee.signal_code()? == libc::SI_USER => self.tracee.set_signal_info(&info),
            _ => Ok(()),
        }
    }
}
