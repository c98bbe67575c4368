//! The task of a thread, which handles each of its stops, and the table of system calls.
//!
//! The handlers follow section 2 of the Linux manual. A handler of several calls decodes their arguments itself.

mod aio;
mod arguments;
mod children;
mod control_messages;
mod credentials;
mod descriptor_links;
mod descriptors;
mod files;
mod io;
mod ip_addresses;
mod machine_independence;
mod polling;
mod processes;
mod sockets;
mod splice;
mod time;
mod transfer;
mod unix_sockets;
mod unsupported_calls;
mod watches;

use super::image::{self, Instruction};
use super::machine::Machine;
use super::process::Process;
use super::thread::{SyscallError, Thread, unsupported};
use super::tracee::{NO_SYSCALL, Stop, Tracee, before_syscall, buffer, syscall_args};
use crate::error::abort_run;
use crate::{ProcessError, output};
use arguments::{Call, ClockId, Fd, Ptr, check_flags, decode, match_call, non_null, signal_mask};
use nix::errno::Errno;
use nix::libc::{self, user_regs_struct};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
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

/// Returns `true` if a call must not affect the schedule. Whether `mmap` stops a thread depends on the processor, and
/// libraries differ in how often they ask for IDs, read links or set the action for `SIGCHLD`.
fn is_unscheduled(call: Call) -> bool {
    match_call!(call, {
        mmap() | getuid() | geteuid() | getgid() | getegid() | readlinkat() => true,
        rt_sigaction(signal: i32) => signal == libc::SIGCHLD,
        _ => false,
    })
}

/// Starts the task of a stopped thread.
pub(super) fn start_thread(machine: &Rc<Machine>, process: &Rc<Process>, tracee: Tracee) {
    let mut thread = Thread::new(machine, process, tracee);
    let task = machine.host.spawn(async move {
        match thread.run_unless_stopped().await {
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
    /// Like [`Thread::run`], but makes no progress between a `SIGSTOP` and a `SIGCONT`.
    async fn run_unless_stopped(&mut self) -> Result<(), SyscallError> {
        let process = self.process.clone();
        let signals = self.machine.signals.clone();

        let mut run = pin!(self.run());
        poll_fn(|context| {
            if !process.is_stopped.get() {
                return run.as_mut().poll(context);
            }
            signals.events.register(context.waker());
            Poll::Pending
        })
        .await
    }

    /// Runs the thread until it or its process exits.
    async fn run(&mut self) -> Result<(), SyscallError> {
        const NO_SIGNAL: i32 = 0;

        let mut pending_signal = NO_SIGNAL;
        loop {
            let stop = self.resume(pending_signal).await?;
            pending_signal = NO_SIGNAL;

            match stop {
                Stop::Syscall => {
                    let is_alive = self.handle_syscall().await?;
                    if !is_alive {
                        return Ok(());
                    }
                }
                Stop::Signal(libc::SIGSTOP | libc::SIGTSTP) => return Err(unsupported("job control")),
                Stop::Signal(signal) => pending_signal = self.handle_signal(signal).await?,
                Stop::Cloned(child) => self.on_clone(child).await?,
                Stop::Exec => self.machine.on_exec(&self.process)?,
                // A `SIGKILL` from a simulated process is handled when it is sent.
                Stop::Exit(libc::SIGKILL) => return Err(ProcessError::Killed.into()),
                Stop::Exit(status) => return Err(SyscallError::Exit(status)),
                Stop::SyscallBoundary => {}
            }
        }
    }

    /// Emulates the instruction that has caused `signal` and returns 0, or else returns the signal to deliver.
    async fn handle_signal(&mut self, signal: i32) -> Result<i32, ProcessError> {
        if signal == libc::SIGCHLD {
            self.describe_child_signal()?;
        }

        let emulated = match signal {
            libc::SIGSEGV => image::emulate_instruction(self.tracee, self.machine.clock.uptime())?,
            _ => None,
        };
        if emulated.is_some() {
            self.restore_fault_handler()?;
        }

        // Time must pass even if an instruction faults again after each call of the handler. `cpuid` takes none, because
        // some processors do not stop at each.
        if emulated != Some(Instruction::Cpuid) {
            self.schedule().await;
        }
        Ok(if emulated.is_some() { 0 } else { signal })
    }

    /// Handles the system call at which the thread has stopped. Returns `false` if the thread has exited.
    async fn handle_syscall(&mut self) -> Result<bool, SyscallError> {
        let registers = self.tracee.registers()?;
        self.registers = Some(registers);
        self.is_at_syscall_entry.set(true);
        let syscall = Sysno::new(registers.orig_rax as usize);
        let args = syscall_args(&registers);
        let call = syscall.map(|number| Call {
            number,
            registers: args,
        });

        let result = self.schedule_and_dispatch(call).await;
        if matches!(result, Ok(Outcome::ThreadExited)) {
            return Ok(false);
        }

        let new_registers = self.prepare_return(registers, result)?;
        if output::logs_syscalls() {
            let return_value = new_registers.map(|new| new.rax as i64);
            self.log_syscall(syscall, args, return_value);
        }
        if let Some(new_registers) = new_registers {
            self.tracee.set_registers(new_registers)?;
        }
        Ok(true)
    }

    /// Waits for the thread's turn, and then handles `call`, which is `None` if its number is unknown.
    async fn schedule_and_dispatch(&mut self, call: Option<Call>) -> SyscallResult {
        match call {
            Some(call) if is_unscheduled(call) => {}
            Some(call) if self.is_lookup(call) => self.schedule_lookup().await,
            _ => {
                self.process.routine_calls.borrow_mut().count_call();
                self.schedule_call().await
            }
        }
        if let Some(call) = call.filter(|call| !is_unscheduled(*call)) {
            self.process
                .routine_calls
                .borrow_mut()
                .check_fallback(self.tracee, call.number);
        }

        let started_at = self.machine.host.now();
        let result = match call {
            Some(call) => self.dispatch(call).await,
            None => {
                let number = self.tracee.registers()?.orig_rax;
                self.refuse(&format!("system call number {number}"), Errno::ENOSYS)
            }
        };

        if let (Some(call), Ok(_)) = (call, &result) {
            self.record_approximation(call);
        }

        // Count the consecutive polls that return at once without an event.
        let is_empty_poll = call.is_some_and(|call| polling::POLLS.contains(&call.number))
            && matches!(result, Ok(Outcome::Return(0)))
            && self.machine.host.now() == started_at;
        self.empty_polls = if is_empty_poll { self.empty_polls + 1 } else { 0 };
        result
    }

    /// Returns the registers with which a thread continues after a call that has ended with `result`, given those at
    /// its start. Returns `None` if they stay as they are.
    fn prepare_return(
        &self,
        registers: user_regs_struct,
        result: SyscallResult,
    ) -> Result<Option<user_regs_struct>, SyscallError> {
        // `NO_SYSCALL` makes the kernel skip the call, so the program sees `rax` as its result.
        let returning = |value: i64| user_regs_struct {
            rax: value as u64,
            orig_rax: NO_SYSCALL,
            ..registers
        };

        let changed = match result {
            Ok(Outcome::Passthrough | Outcome::ThreadExited) => return Ok(None),
            Ok(Outcome::Return(value)) => returning(value as i64),
            Ok(Outcome::Retry) => before_syscall(registers),
            Err(SyscallError::Errno(errno)) => returning(-(errno as i64)),
            // Skip the call, but keep its number. When the kernel delivers the signal, it sees `ERESTARTSYS`, and
            // restarts or fails the call.
            Err(SyscallError::Restartable) => {
                self.skip_syscall()?;
                user_regs_struct {
                    rax: -ERESTARTSYS as u64,
                    ..registers
                }
            }
            Err(error) => return Err(error),
        };
        Ok(Some(changed))
    }

    /// Moves the thread to the end of its system call, unless it is there already.
    fn skip_syscall(&self) -> Result<(), SyscallError> {
        if self.is_at_syscall_entry.get() {
            self.execute(Sysno::getpid, &[]).map(drop)
        } else {
            Ok(())
        }
    }

    fn log_syscall(&self, syscall: Option<Sysno>, args: [u64; 6], result: Option<i64>) {
        let name = syscall.map_or("unknown", |syscall| syscall.name());
        let args = format!("{:#x}, {:#x}, {:#x}", args[0], args[1], args[2]);
        let result = result.map_or("?".into(), |result| result.to_string());
        self.log(format_args!("{name}({args}) = {result}"));
    }

    /// Has the kernel execute `call` as the program has made it.
    fn execute_call(&self, call: Call) -> Result<u64, SyscallError> {
        self.execute(call.number, &call.registers)
    }

    /// Handles `mmap`, which stops a thread only if it maps code whose `cpuid` instructions must be patched.
    fn map_code(&self, call: Call) -> SyscallResult {
        let address = self.execute_call(call)?;
        self.machine.patch_cpuid(self.tracee, Some(address))?;
        Ok(Outcome::Return(address))
    }

    /// Handles the calls on descriptors, files and sockets, and passes the others on.
    async fn dispatch(&mut self, call: Call) -> SyscallResult {
        const NULL: Ptr = 0;
        const NO_FLAGS: i32 = 0;

        self.import_named_file(call)?;
        match_call!(call, {
            read() | readv() | preadv2() | recvfrom() | recvmsg() | recvmmsg() => self.read(call).await,
            write() | writev() | pwrite64() | pwritev() | pwritev2() | sendto() | sendmsg() | sendmmsg() =>
                self.write(call).await,
            sendfile() | splice() => self.splice(call).await,
            poll() | ppoll() => self.poll(call).await,
            select() | pselect6() => self.select(call).await,
            epoll_wait() | epoll_pwait() | epoll_pwait2() => self.epoll_wait(call).await,
            epoll_ctl() => self.epoll_ctl(call),
            futex() => self.futex(call).await,

            open() | creat() | openat() => self.open(call),
            stat() | lstat() | fstat() | newfstatat() => self.stat(call),
            readlink(link: Ptr, buffer: Ptr, capacity: i32) => self.read_link(libc::AT_FDCWD, link, buffer, capacity),
            readlinkat(dir_fd: Fd, link: Ptr, buffer: Ptr, capacity: i32) =>
                self.read_link(dir_fd, link, buffer, capacity),
            // These stop a thread only for `import_named_file`.
            access() | faccessat() | faccessat2() | chdir() => Ok(Outcome::Passthrough),
            getdents64() => self.list_directory(call),
            fsync() | fdatasync() | msync() | sync() | syncfs() => self.sync(call).await,
            ftruncate() | fallocate() => self.resize(call),
            flock(_fd: Fd, operation: i32) => self.lock_file(call, operation | libc::LOCK_NB, NULL).await,
            io_setup() | io_destroy() | io_submit() | io_cancel() | io_getevents() => self.asynchronous_io(call).await,
            chown() | fchown() | lchown() | fchownat() => self.change_owner(call),
            rename() | renameat() | renameat2() => self.rename(),
            utime() | utimes() | utimensat() => self.set_times(call),
            inotify_init() => self.create_inotify(NO_FLAGS),
            inotify_init1(flags: i32) => self.create_inotify(flags),
            inotify_add_watch(fd: Fd, path: Ptr, mask: u32) => self.add_watch(fd, path, mask),
            inotify_rm_watch() => Ok(Outcome::Passthrough),

            close() | close_range() => self.close(call),
            dup(fd: Fd) | dup2(fd: Fd) | dup3(fd: Fd) => self.finish_duplicate(fd, self.execute_call(call)?),
            fcntl(fd: Fd, command: i32, value: u64) => self.fcntl(call, fd, command, value).await,
            ioctl(fd: Fd, request: u32, value: Ptr) => self.ioctl(fd, request, value),
            pipe(fds: Ptr) => self.pipe(call, fds, NO_FLAGS),
            pipe2(fds: Ptr, flags: i32) => self.pipe(call, fds, flags),
            epoll_create() | epoll_create1() | eventfd() | eventfd2() | timerfd_create() =>
                self.create_event_file(call),

            socket(family: i32, flags: i32, protocol: i32) => self.socket(family, flags, protocol),
            socketpair(family: i32, flags: i32, protocol: i32, fds: Ptr) =>
                self.socketpair(family, flags, protocol, fds),
            bind() | listen() | shutdown() | getsockname() | getpeername() => self.configure_socket(call),
            setsockopt() => self.set_option(call),
            getsockopt() => self.get_option(call),
            connect(fd: Fd, name: Ptr, length: u32) => self.connect(fd, name, length).await,
            accept(fd: Fd, name: Ptr, length: Ptr) => self.accept(fd, name, length, NO_FLAGS).await,
            accept4(fd: Fd, name: Ptr, length: Ptr, flags: i32) => self.accept(fd, name, length, flags).await,
            _ => self.dispatch_process_call(call).await,
        })
    }

    /// Handles the calls that concern time, processes, signals and the machine.
    async fn dispatch_process_call(&mut self, call: Call) -> SyscallResult {
        const NULL: Ptr = 0;
        const NO_FLAGS: i32 = 0;

        match_call!(call, {
            clock_gettime() | gettimeofday() | time() | times() => self.read_clock(call),
            nanosleep(duration: Ptr, remaining: Ptr) =>
                self.sleep(libc::CLOCK_MONOTONIC, NO_FLAGS, duration, remaining).await,
            clock_nanosleep(clock_id: ClockId, flags: i32, time: Ptr, remaining: Ptr) =>
                self.sleep(clock_id, flags, time, remaining).await,
            timerfd_settime() | timerfd_gettime() => self.control_timerfd(call),
            timer_create(clock_id: ClockId, event: Ptr, id: Ptr) => self.create_timer(clock_id, event, id),
            timer_settime() | timer_gettime() | timer_getoverrun() | timer_delete() => self.control_timer(call),
            adjtimex(status: Ptr) | clock_adjtime(_clock_id: ClockId, status: Ptr) => self.read_clock_status(status),
            alarm(seconds: u32) => self.alarm(seconds),
            setitimer() | getitimer() => self.interval_timer(call),
            sched_yield() => self.sched_yield().await,

            clone() | fork() | vfork() | exit_group() | unshare() => Ok(Outcome::Passthrough),
            execve() | execveat() => self.exec(),
            mmap() => self.map_code(call),
            exit(code: i32) => self.exit(code),
            wait4() | waitid() => self.wait_for_child(call).await,
            kill(_pid: i32, signal: i32) | tkill(_tid: i32, signal: i32) | rt_sigqueueinfo(_pid: i32, signal: i32)
            | tgkill(_pid: i32, _tid: i32, signal: i32) | rt_tgsigqueueinfo(_pid: i32, _tid: i32, signal: i32) =>
                self.send_signal(call, signal),
            rt_sigaction(signal: i32, action: Ptr) => self.set_signal_action(signal, action),
            signalfd(fd: Fd, mask: Ptr, mask_bytes: u64) => self.signalfd(fd, mask, mask_bytes, NO_FLAGS),
            signalfd4(fd: Fd, mask: Ptr, mask_bytes: u64, flags: i32) => self.signalfd(fd, mask, mask_bytes, flags),
            pause() => self.suspend(NULL).await,
            rt_sigsuspend(mask: Ptr, mask_bytes: i64) => self.suspend(signal_mask(mask, mask_bytes)?).await,
            rt_sigtimedwait(set: Ptr, _info: Ptr, timeout: Ptr, set_bytes: i64) =>
                self.wait_for_signal(signal_mask(set, set_bytes)?, timeout).await,

            getuid() | geteuid() | getresuid() | getgid() | getegid() | getresgid() | setuid() | setreuid()
            | setresuid() | setgid() | setregid() | setresgid() | setgroups() => self.credentials(call),

            getrandom(address: Ptr, length: usize, flags: u32) => {
                check_flags(flags, libc::GRND_NONBLOCK | libc::GRND_RANDOM | libc::GRND_INSECURE)?;
                self.read_random(&[buffer(address, length)])
            },
            getcpu() | getrusage() | sysinfo() => self.describe_machine(call),
            sched_getaffinity() | sched_getparam() | sched_getscheduler() | getpriority() =>
                self.describe_scheduling(call),
            uname(name: Ptr) => self.uname(name),
            getrlimit(resource: u32, old: Ptr) => self.resource_limit(resource, NULL, non_null(old)?),
            setrlimit(resource: u32, new: Ptr) => self.resource_limit(resource, non_null(new)?, NULL),
            prlimit64(pid: u32, resource: u32, new: Ptr, old: Ptr) => {
                let is_own = pid == 0 || Some(pid) == self.process.sandbox_id();
                if is_own { self.resource_limit(resource, new, old) } else { Ok(Outcome::Passthrough) }
            },
            // The simulator schedules the threads.
            sched_setaffinity() | sched_setscheduler() | sched_setparam() | setpriority() | ioprio_set() => SUCCESS,

            // Older kernels lack these calls, so libraries use others instead.
            clone3() | rseq() | statx() | openat2() | fchmodat2() | pkey_alloc() | get_mempolicy() | set_mempolicy()
            | mbind() => self.refuse_with_fallback(call.number.name(), Errno::ENOSYS),
            _ => self.refuse(call.number.name(), Errno::ENOSYS),
        })
    }
}
