//! Threads, processes and signals.

use super::time::Unit;
use super::{Call, Outcome, Ptr, SUCCESS, SyscallResult, decode, match_call, start_thread};
use crate::ProcessError;
use crate::linux::clock::NANOS_PER_SECOND;
use crate::linux::hardware::{CPU_COUNT, MEMORY_BYTES};
use crate::linux::injector::Arg::{Bytes, Int};
use crate::linux::injector::Injector;
use crate::linux::thread::{SyscallError, Thread, Wait, unsupported, yield_now};
use crate::linux::tracee::{Tracee, signal_bit};
use nix::errno::Errno;
use nix::libc;
use syscalls::Sysno;

/// A `struct rusage` that reports no usage, because the real figures vary.
const NO_USAGE: [u64; 18] = [0; 18];

impl Thread {
    /// Starts the task of a thread or process that this thread has created.
    pub(super) async fn on_clone(&mut self, child: Tracee) -> Result<(), SyscallError> {
        let registers = self.registers.expect("the thread should be in a system call");
        let flags = match registers.orig_rax as i64 {
            libc::SYS_clone => registers.rdi as i32,
            libc::SYS_vfork => libc::CLONE_VFORK,
            _ => 0,
        };
        let process = match flags & libc::CLONE_THREAD {
            0 => self.machine.add_process(self.process.fork(child)),
            _ => self.process.clone(),
        };
        start_thread(&self.machine, &process, child);
        if flags & libc::CLONE_VFORK != 0 {
            // The kernel would block this thread until then, regardless of signals.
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
        self.schedule().await;
        Ok(())
    }

    pub(super) fn exec(&self) -> SyscallResult {
        match &self.process.threads.borrow()[..] {
            // A signal must be delivered first, because the preparation of the new program would discard it.
            _ if self.may_have_signal() => Ok(Outcome::Retry),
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

    pub(super) async fn wait_for_child(&mut self, call: Call) -> SyscallResult {
        const PID_OFFSET_IN_SIGINFO: u64 = 16;
        let (exits, no_hang) = (self.machine.exit_count.get(), libc::WNOHANG);
        let (result, has_child, options, usage) = match_call!(call, {
            wait4(pid: i32, status: Ptr, options: i32, usage: Ptr) => {
                // Servers poll for children often. Unless one has ended since the last call, this saves a second stop.
                if options & no_hang != 0 && usage == 0 && std::mem::replace(&mut self.seen_exits, exits) == exits {
                    return Ok(Outcome::Passthrough);
                }
                let child = self.execute(Sysno::wait4, &[pid as u64, status, (options | no_hang) as u64])?;
                (child, child != 0, options, usage)
            },
            waitid(id_type: i32, id: i32, info: Ptr, options: i32, usage: Ptr) => {
                self.execute(Sysno::waitid, &[id_type as u64, id as u64, info, (options | no_hang) as u64])?;
                (0, self.tracee.read::<i32>(info + PID_OFFSET_IN_SIGINFO)? != 0, options, usage)
            },
        });
        if has_child || options & no_hang != 0 {
            // The tasks of a child that has ended keep its files open until they run.
            yield_now().await;
            self.tracee.write_optional(usage, NO_USAGE)?;
            return Ok(Outcome::Return(result));
        }
        // Each exit is also a process event, which wakes all blocked threads.
        let machine = self.machine.clone();
        self.block(Wait::restartable(None), |_| {
            (machine.exit_count.get() > exits).then_some(())
        })
        .await?;
        Ok(Outcome::Retry)
    }

    pub(super) fn send_signal(&self, call: Call, signal: i32) -> SyscallResult {
        let result = self.execute_call(call)?;
        self.machine.on_signal_sent(signal);
        Ok(Outcome::Return(result))
    }

    /// Waits until a signal is delivered, with the signal mask at `mask_address` unless that is null.
    pub(super) async fn suspend(&mut self, mask_address: Ptr) -> SyscallResult {
        self.block(
            Wait {
                mask_address,
                ..Wait::default()
            },
            |_| None::<()>,
        )
        .await
        .and(SUCCESS)
    }

    pub(super) async fn wait_for_signal(&mut self, set: Ptr, timeout: Ptr) -> SyscallResult {
        let (tracee, set) = (self.tracee, self.tracee.read::<u64>(set)?);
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
        self.block(wait, is_pending)
            .await?
            .map_or(Err(Errno::EAGAIN.into()), |()| Ok(Outcome::Passthrough))
    }

    /// Handles `rt_sigaction`, which stops a thread only for `SIGSEGV`.
    pub(super) fn set_fault_action(&self, action: Ptr) -> SyscallResult {
        self.process
            .fault_action
            .set(self.tracee.read_optional(action)?.or(self.process.fault_action.get()));
        Ok(Outcome::Passthrough)
    }

    /// Undoes the effects of the fault of an emulated instruction. If `SIGSEGV` was blocked, the kernel has unblocked
    /// it and removed its handler.
    pub(super) fn restore_fault_handler(&self) -> Result<(), ProcessError> {
        const MASK: u64 = signal_bit(libc::SIGSEGV);
        let action = self.process.fault_action.get().unwrap_or_default();
        if action[0] <= libc::SIG_IGN as u64 || self.tracee.signals()?.caught & MASK != 0 {
            return Ok(());
        }
        let injector = Injector::new(self.tracee)?;
        let call = |syscall, first: i32, second: &[u64]| {
            let args = [Int(first.into()), Bytes(bytemuck::cast_slice(second)), Int(0), Int(8)];
            injector.call("restore a signal handler", syscall, &args)
        };
        call(Sysno::rt_sigaction, libc::SIGSEGV, &action)?;
        call(Sysno::rt_sigprocmask, libc::SIG_BLOCK, &[MASK])?;
        injector.restore()
    }

    /// Handles the calls that would reveal the real machine or its load.
    pub(super) fn describe_machine(&self, call: Call) -> SyscallResult {
        match_call!(call, {
            sched_getaffinity(_pid: i32, _length: usize, mask: Ptr) => {
                self.tracee.write(mask, (1u64 << CPU_COUNT) - 1)?;
                return Ok(Outcome::Return(size_of::<u64>() as u64));
            },
            // The kernel returns 20 minus the nice value.
            getpriority() => return Ok(Outcome::Return(20)),
            sched_getparam(_pid: i32, priority: Ptr) => self.tracee.write(priority, 0u32)?,
            getcpu(cpu: Ptr, numa_node: Ptr) =>
                [cpu, numa_node].into_iter().try_for_each(|address| self.tracee.write_optional(address, 0u32))?,
            getrusage(_who: i32, usage: Ptr) => self.tracee.write(usage, NO_USAGE)?,
            sysinfo(address: Ptr) => {
                // These words of `struct sysinfo` are `uptime`, `totalram`, `freeram` and `mem_unit`.
                let mut info = [0u64; 14];
                (info[0], info[13]) = (self.machine.clock.now() / NANOS_PER_SECOND, 1);
                (info[4], info[5]) = (MEMORY_BYTES, MEMORY_BYTES / 2);
                self.tracee.write(address, info)?;
            },
        });
        SUCCESS
    }
}
