//! Threads, processes and signals.

use super::time::Unit;
use super::{Call, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call, non_null, start_thread};
use crate::ProcessError;
use crate::linux::hardware::{CPU_COUNT, MEMORY_BYTES};
use crate::linux::injector::Arg::{Bytes, Int};
use crate::linux::injector::Injector;
use crate::linux::process::Process;
use crate::linux::thread::{SyscallError, Thread, Wait, unsupported};
use crate::linux::thread_status::signal_bit;
use crate::linux::tracee::{SIGNAL_SET_BYTES, Tracee};
use nix::errno::Errno;
use nix::libc;
use syscalls::Sysno;

/// A `struct rusage` that reports no usage, because the real figures vary.
pub(super) const NO_USAGE: [u64; 18] = [0; 18];

impl Thread {
    /// Starts the task of a thread or process that this thread has created.
    pub(super) async fn on_clone(&mut self, child: Tracee) -> Result<(), SyscallError> {
        let registers = self.registers.expect("the thread should be in a system call");
        // The flags are the first argument of `clone`. `fork` has none that matter here.
        let flags = match registers.orig_rax as i64 {
            libc::SYS_clone => registers.rdi as i32,
            libc::SYS_vfork => libc::CLONE_VFORK,
            _ => 0,
        };

        let process = if flags & libc::CLONE_THREAD != 0 {
            self.process.clone()
        } else {
            self.machine.add_process(self.process.fork(child))
        };
        start_thread(&self.machine, &process, child);

        if flags & libc::CLONE_VFORK != 0 {
            self.wait_for_exec_or_exit(&process).await;
        }
        self.schedule().await;
        Ok(())
    }

    /// Waits for a child after `vfork`. The kernel would block this thread until then, regardless of signals.
    async fn wait_for_exec_or_exit(&self, process: &Process) {
        let events = &self.machine.signals.events;
        std::future::poll_fn(|context| {
            events.register(context.waker());
            if process.is_independent.get() {
                std::task::Poll::Ready(())
            } else {
                std::task::Poll::Pending
            }
        })
        .await;
    }

    pub(super) fn exec(&self) -> SyscallResult {
        // A signal must be delivered first, because the preparation of the new program would discard it.
        if self.may_have_signal() {
            return Ok(Outcome::Retry);
        }

        match &self.process.threads.borrow()[..] {
            [(thread, _)] if *thread == self.process.leader => Ok(Outcome::Passthrough),
            _ => Err(unsupported("`execve` in a process with several threads")),
        }
    }

    pub(super) fn exit(&self, code: i32) -> SyscallResult {
        if self.process.threads.borrow().len() == 1 {
            return self.execute(Sysno::exit_group, &[code as u64]).map(Outcome::Return);
        }

        self.process
            .threads
            .borrow_mut()
            .retain(|(thread, _)| *thread != self.tracee);
        // The first thread cannot be reaped before the others, so it stays stopped instead.
        if self.tracee != self.process.leader {
            self.tracee.reap();
            self.machine.futexes.wake_shared();
        }
        Ok(Outcome::ThreadExited)
    }

    pub(super) fn send_signal(&self, call: Call, signal: i32) -> SyscallResult {
        let result = self.execute_call(call)?;
        self.machine.on_signal_sent(signal);
        Ok(Outcome::Return(result))
    }

    /// Waits until a signal is delivered, with the signal mask at `mask_address` unless that is null.
    pub(super) async fn suspend(&mut self, mask_address: Ptr) -> SyscallResult {
        let wait = Wait {
            mask_address,
            ..Wait::default()
        };
        self.idle(wait).await?;
        SUCCESS
    }

    pub(super) async fn wait_for_signal(&mut self, set: Ptr, timeout: Ptr) -> SyscallResult {
        let tracee = self.tracee;
        let set = tracee.read::<u64>(set)?;
        let wait = Wait {
            ends_after_pause: true,
            ..Wait::until(self.read_timeout(timeout, Unit::Nanos)?)
        };

        let is_pending = |_: &_| {
            tracee
                .signals()
                .is_ok_and(|signals| signals.pending & set != 0)
                .then_some(())
        };
        match self.block(wait, is_pending).await? {
            Some(()) => Ok(Outcome::Passthrough),
            None => Err(Errno::EAGAIN.into()),
        }
    }

    /// Handles `rt_sigaction`, which stops a thread only for `SIGSEGV` and `SIGCHLD`.
    pub(super) fn set_signal_action(&self, signal: i32, action: Ptr) -> SyscallResult {
        match self.tracee.read_optional::<[u64; 4]>(action)? {
            Some([_, flags, ..]) if signal == libc::SIGCHLD => self
                .process
                .ignores_child_stops
                .set(flags & libc::SA_NOCLDSTOP as u64 != 0),
            Some(action) => self.process.fault_action.set(Some(action)),
            None => {}
        }
        Ok(Outcome::Passthrough)
    }

    /// Undoes the effects of the fault of an emulated instruction. If `SIGSEGV` was blocked, the kernel has unblocked
    /// it and removed its handler.
    pub(super) fn restore_fault_handler(&self) -> Result<(), ProcessError> {
        const MASK: u64 = signal_bit(libc::SIGSEGV);
        let action = self.process.fault_action.get().unwrap_or_default();
        let [handler, ..] = action;
        // `SIG_DFL` is 0 and `SIG_IGN` is 1. Anything greater is the address of a function.
        let had_handler = handler > libc::SIG_IGN as u64;
        if !had_handler {
            return Ok(());
        }
        let still_has_handler = self.tracee.signals()?.caught & MASK != 0;
        if still_has_handler {
            return Ok(());
        }

        let injector = Injector::new(self.tracee)?;
        // Both calls take a selector, the new value, an address for the old value, and the size of a signal set.
        let call = |syscall, selector: i32, new_value: &[u64]| {
            let no_old_value = Int(0);
            let args = [
                Int(selector.into()),
                Bytes(bytemuck::cast_slice(new_value)),
                no_old_value,
                Int(SIGNAL_SET_BYTES),
            ];
            injector.call("restore a signal handler", syscall, &args)
        };
        call(Sysno::rt_sigaction, libc::SIGSEGV, &action)?;
        call(Sysno::rt_sigprocmask, libc::SIG_BLOCK, &[MASK])?;
        injector.restore()
    }

    /// Handles the calls that would reveal the real machine or its load.
    pub(super) fn describe_machine(&self, call: Call) -> SyscallResult {
        match_call!(call, {
            getcpu(cpu: Ptr, numa_node: Ptr) => {
                self.tracee.write_optional(cpu, 0u32)?;
                self.tracee.write_optional(numa_node, 0u32)?;
            },
            getrusage(who: i32, usage: Ptr) => match who {
                libc::RUSAGE_SELF | libc::RUSAGE_CHILDREN | libc::RUSAGE_THREAD => self.tracee.write(usage, NO_USAGE)?,
                _ => return Err(Errno::EINVAL.into()),
            },
            sysinfo(address: Ptr) => self.tracee.write(address, self.system_info())?,
        });
        SUCCESS
    }

    /// Reports the default scheduling parameters, for every thread.
    pub(super) fn describe_scheduling(&self, call: Call) -> SyscallResult {
        const MASK_BYTES: u32 = u64::BITS / 8;

        match_call!(call, {
            sched_getaffinity(pid: i32, length: u32, mask: Ptr) => {
                if length == 0 || !length.is_multiple_of(MASK_BYTES) {
                    return Err(Errno::EINVAL.into());
                }
                self.check_thread_exists(pid)?;
                self.tracee.write(mask, (1u64 << CPU_COUNT) - 1)?;
                Ok(Outcome::Return(MASK_BYTES.into()))
            },
            sched_getparam(pid: i32, priority: Ptr) => {
                non_null(priority).or(Err(Errno::EINVAL))?;
                self.check_thread_exists(pid)?;
                self.tracee.write(priority, 0u32)?;
                SUCCESS
            },
            sched_getscheduler(pid: i32) => {
                self.check_thread_exists(pid)?;
                Ok(Outcome::Return(libc::SCHED_OTHER as u64))
            },
            getpriority() => {
                // The kernel checks the arguments. It returns 20 minus the nice value, which is that of the simulator.
                self.execute_call(call)?;
                Ok(Outcome::Return(20))
            },
        })
    }

    /// Fails with `ESRCH` unless a thread of the host has this ID. 0 stands for the caller.
    fn check_thread_exists(&self, id: i32) -> Result<(), SyscallError> {
        if id != 0 {
            self.execute(Sysno::getpgid, &[id as u64])?;
        }
        Ok(())
    }

    /// Returns a `struct sysinfo`.
    fn system_info(&self) -> [u64; 14] {
        const UPTIME: usize = 0;
        const TOTAL_RAM: usize = 4;
        const FREE_RAM: usize = 5;
        const MEMORY_UNIT: usize = 13;

        let mut info = [0; 14];
        info[UPTIME] = self.machine.clock.uptime().as_secs();
        info[TOTAL_RAM] = MEMORY_BYTES;
        info[FREE_RAM] = MEMORY_BYTES / 2;
        info[MEMORY_UNIT] = 1;
        info
    }
}
