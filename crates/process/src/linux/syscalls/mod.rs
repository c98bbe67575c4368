//! The task of a thread, which handles each of its stops, and the table of system calls.
//!
//! The handlers follow section 2 of the Linux manual. Their arguments are the raw values of the registers.

mod descriptors;
mod files;
mod io;
mod polling;
mod processes;
mod sockets;
mod splice;
mod time;
mod unix_sockets;

use super::image;
use super::machine::Machine;
use super::process::Process;
use super::thread::{SyscallError, Thread, Wait, unsupported};
use super::tracee::{NO_SYSCALL, SYSCALL_BYTES, Stop, Tracee, syscall_args};
use crate::error::abort_run;
use crate::{ProcessError, output};
use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use schism_sim::executor::process_table::RefusedCall;
use std::rc::Rc;
use syscalls::Sysno;

/// The kernel's internal error for a call that restarts if the signal handler has `SA_RESTART`.
const ERESTARTSYS: i64 = 512;

/// How a system call ends.
enum Outcome {
    Return(u64),
    /// The kernel executes the call, which does not block.
    Passthrough,
    /// The thread makes the call again.
    Retry,
    /// The thread no longer runs.
    ThreadExited,
}

type SyscallResult = Result<Outcome, SyscallError>;

const SUCCESS: SyscallResult = Ok(Outcome::Return(0));

/// Starts the task of a stopped thread.
pub(super) fn start_thread(machine: &Rc<Machine>, process: &Rc<Process>, tracee: Tracee) {
    let mut thread = Thread::new(machine, process, tracee);
    let task = machine.host.spawn(async move {
        match thread.run().await {
            Ok(()) | Err(SyscallError::Errno(_) | SyscallError::Restartable) => {}
            Err(SyscallError::Exit(status)) => thread.machine.end_process(&thread.process, Some(status)),
            Err(SyscallError::Fatal(error)) => {
                abort_run(&thread.machine.host, &thread.process.program.borrow(), &error)
            }
        }
    });
    process.threads.borrow_mut().push((tracee, task.abort_handle()));
}

impl Thread {
    /// Runs the thread until it or its process exits.
    async fn run(&mut self) -> Result<(), SyscallError> {
        let mut pending_signal = 0;
        loop {
            match self.resume(std::mem::take(&mut pending_signal)).await? {
                Stop::Syscall => {
                    self.schedule().await;
                    if !self.handle_syscall().await? {
                        return Ok(());
                    }
                }
                Stop::Signal(libc::SIGSEGV) if image::emulate_instruction(self.tracee, self.machine.clock.now())? => {
                    self.restore_fault_handler()?;
                    self.schedule().await;
                }
                Stop::Signal(libc::SIGSTOP | libc::SIGTSTP) => return Err(unsupported("signals that stop a process")),
                Stop::Signal(signal) => {
                    pending_signal = signal;
                    // Time must pass even if an instruction faults again after each call of the handler.
                    self.schedule().await;
                }
                Stop::Cloned(child) => self.on_clone(child).await?,
                Stop::Exec => self.machine.on_exec(&self.process)?,
                // A `SIGKILL` from a simulated process is handled when it is sent.
                Stop::Exit(libc::SIGKILL) => return Err(ProcessError::Killed.into()),
                Stop::Exit(status) => return Err(SyscallError::Exit(status)),
                Stop::SyscallBoundary => {}
            }
        }
    }

    /// Handles the system call at which the thread has stopped. Returns `false` if the thread has exited.
    async fn handle_syscall(&mut self) -> Result<bool, SyscallError> {
        let registers = *self.registers.insert(self.tracee.registers()?);
        let (syscall, args) = (Sysno::new(registers.orig_rax as usize), syscall_args(&registers));
        let started_ns = self.machine.host.now_ns();
        let result = match syscall {
            Some(syscall) => self.dispatch(syscall, args).await,
            // The call is newer than this table, so the program must expect kernels without it.
            None => Err(Errno::ENOSYS.into()),
        };
        let is_empty_poll = syscall.is_some_and(|syscall| polling::POLLS.contains(&syscall))
            && matches!(result, Ok(Outcome::Return(0)))
            && self.machine.host.now_ns() == started_ns;
        self.empty_polls = if is_empty_poll { self.empty_polls + 1 } else { 0 };
        let returning = |value: i64| user_regs_struct { rax: value as u64, orig_rax: NO_SYSCALL, ..registers };
        let changed = match result {
            Ok(Outcome::Return(value)) => Some(returning(value as i64)),
            Ok(Outcome::Passthrough) => None,
            Ok(Outcome::Retry) => {
                Some(user_regs_struct { rip: registers.rip - SYSCALL_BYTES, ..returning(registers.orig_rax as i64) })
            }
            Ok(Outcome::ThreadExited) => return Ok(false),
            Err(SyscallError::Errno(errno)) => Some(returning(-(errno as i64))),
            // The kernel restarts or fails the call when it delivers the signal. Only the call must be skipped first.
            Err(SyscallError::Restartable) => {
                self.skip_syscall()?;
                Some(user_regs_struct { rax: -ERESTARTSYS as u64, ..registers })
            }
            Err(error) => return Err(error),
        };
        if output::logs_syscalls() {
            self.log_syscall(syscall, args, changed.map(|registers| registers.rax as i64));
        }
        changed.into_iter().try_for_each(|registers| self.tracee.set_registers(registers))?;
        Ok(true)
    }

    /// Moves the thread to the end of its system call, unless it is there already.
    fn skip_syscall(&self) -> Result<(), SyscallError> {
        // The kernel sets `rax` to this value on entry.
        let is_at_entry = self.tracee.registers()?.rax as i64 == -i64::from(libc::ENOSYS);
        if is_at_entry { self.execute(Sysno::getpid, &[]).map(drop) } else { Ok(()) }
    }

    fn log_syscall(&self, syscall: Option<Sysno>, args: [u64; 6], result: Option<i64>) {
        let thread = self.process.threads.borrow().iter().position(|(thread, _)| *thread == self.tracee).unwrap_or(0);
        let (name, [a, b, c, ..]) = (syscall.map_or("unknown", |syscall| syscall.name()), args);
        let result = result.map_or("?".into(), |result| result.to_string());
        let program = self.process.program.borrow();
        output::log(&self.machine.host, format_args!("{program}[{thread}] {name}({a:#x}, {b:#x}, {c:#x}) = {result}"));
    }

    /// Handles `mmap`, which stops a thread only if it maps code whose `cpuid` instructions must be patched.
    fn map_code(&self, args: [u64; 6]) -> SyscallResult {
        let address = self.execute(Sysno::mmap, &args)?;
        self.machine.patch_cpuid(self.tracee, Some(address))?;
        Ok(Outcome::Return(address))
    }

    /// Fails a call that the simulator does not implement, and records this for the report.
    fn refuse(&self, name: &'static str, errno: Errno, has_fallback: bool) -> SyscallResult {
        let host = &self.machine.host;
        let call = RefusedCall { host: host.id(), t_ns: host.scenario_ns(), name, has_fallback };
        host.sim_state().with_limits(|limits| limits.add_refused_call(call));
        Err(errno.into())
    }

    async fn dispatch(&mut self, syscall: Sysno, args @ [a, b, c, d, ..]: [u64; 6]) -> SyscallResult {
        use Sysno::*;
        match syscall {
            read | readv | preadv2 | recvfrom | recvmsg | recvmmsg => self.read(syscall, args).await,
            write | writev | pwrite64 | pwritev | pwritev2 | sendto | sendmsg | sendmmsg => {
                self.write(syscall, args).await
            }
            sendfile | splice => self.splice(syscall, args).await,
            poll | ppoll => self.poll(syscall, args).await,
            select | pselect6 => self.select(syscall, args).await,
            epoll_wait | epoll_pwait | epoll_pwait2 => self.epoll_wait(syscall, args).await,
            epoll_ctl => self.epoll_ctl(a, b as i32, c, d),
            futex => self.futex(args).await,

            open | creat | openat => self.open(syscall, args),
            stat | lstat | fstat | newfstatat => self.stat(syscall, args),
            fsync | fdatasync | msync | sync | syncfs => self.sync(syscall, args).await,
            ftruncate | fallocate => self.resize(syscall, args),
            flock => self.lock_file(syscall, args, [a, b | libc::LOCK_NB as u64, 0]).await,
            rename | renameat | renameat2 => self.rename(),
            utimensat => self.set_times(a, b),
            utime | utimes => self.set_times(libc::AT_FDCWD as u64, a),

            close | close_range => self.close(syscall, args),
            dup | dup2 | dup3 => self.duplicate(syscall, args),
            fcntl => self.fcntl(args).await,
            ioctl => self.ioctl(a, b, c),
            pipe | pipe2 => self.pipe(a, if syscall == pipe2 { b } else { 0 }),
            epoll_create | epoll_create1 | eventfd | eventfd2 | timerfd_create => self.create_event_file(syscall, a, b),

            socket => self.socket(a as i32, b, c as i32),
            socketpair => self.socketpair(b, d),
            bind | listen | shutdown | getsockname | getpeername => self.configure_socket(syscall, args),
            setsockopt => self.set_option(args),
            getsockopt => self.get_option(args),
            connect => self.connect(a, b, c).await,
            accept | accept4 => self.accept(a, b, c, if syscall == accept4 { d } else { 0 }).await,

            clock_gettime | gettimeofday | time | times => self.read_clock(syscall, a, b),
            nanosleep => self.sleep(libc::CLOCK_MONOTONIC as u64, 0, a, b).await,
            clock_nanosleep => self.sleep(a, b, c, d).await,
            timerfd_settime => self.timerfd(a, b, c, d),
            timerfd_gettime => self.timerfd(a, 0, 0, b),
            timer_create => self.create_timer(a, b, c),
            timer_settime | timer_gettime | timer_getoverrun | timer_delete => self.control_timer(syscall, args),
            adjtimex | clock_adjtime => self.read_clock_status(if syscall == adjtimex { a } else { b }),
            alarm | setitimer | getitimer => self.alarm(syscall, a, b, c),
            sched_yield => self.sched_yield().await,

            clone | fork | vfork | exit_group | unshare => Ok(Outcome::Passthrough),
            execve | execveat => self.exec(),
            mmap => self.map_code(args),
            exit => self.exit(a),
            wait4 | waitid => self.wait_for_child(syscall, args).await,
            kill | tkill | tgkill | rt_sigqueueinfo | rt_tgsigqueueinfo => self.send_signal(syscall, args),
            rt_sigaction => self.set_fault_action(b),
            signalfd | signalfd4 => self.signalfd(a, b, c, if syscall == signalfd4 { d } else { 0 }),
            pause => self.block(Wait::default(), |_| None::<()>).await.and(SUCCESS),
            rt_sigsuspend => self.block(Wait { mask_address: a, ..Wait::default() }, |_| None::<()>).await.and(SUCCESS),
            rt_sigtimedwait => self.wait_for_signal(a, c).await,

            getrandom => self.read_random(&[io::buffer(a, b)]),
            sched_getaffinity | getcpu | getrusage | sysinfo | getpriority | sched_getparam => {
                self.describe_machine(syscall, args)
            }
            // The simulator schedules the threads.
            sched_setaffinity | sched_setscheduler | sched_getscheduler | sched_setparam | setpriority | ioprio_set => {
                SUCCESS
            }

            // Older kernels lack these calls, so libraries use others instead.
            clone3 | rseq | statx | openat2 | fchmodat2 | pkey_alloc | get_mempolicy | set_mempolicy | mbind => {
                self.refuse(syscall.name(), Errno::ENOSYS, true)
            }
            copy_file_range | io_uring_setup | io_setup | pidfd_open | inotify_init | inotify_init1 | sched_getattr
            | sched_setattr | perf_event_open | mincore => self.refuse(syscall.name(), Errno::ENOSYS, false),
            _ => Err(unsupported(format!("the system call `{}`", syscall.name()))),
        }
    }
}
