//! The state that the simulator keeps for a process.

use super::clock::Timer;
use super::descriptor::{Descriptor, OpenFile};
use super::hardware::{RESOURCE_LIMITS, ResourceLimits};
use super::raw::SignalInfo;
use super::routine_calls::RoutineCalls;
use super::signals::{SignalTimer, StopEvent};
use super::tracee::Tracee;
use crate::exit_description::file_name;
use crate::output::Output;
use crate::wait_queue::WaitQueue;
use nix::sys::signal::Signal;
use schism_trace::time::TrueTime;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::process::ExitStatus;
use std::rc::Rc;
use tokio::sync::watch;
use tokio::task::AbortHandle;

/// A context of io_setup(2).
#[derive(Default)]
pub(super) struct AioContext {
    /// The `struct io_event` of each request that has completed.
    pub events: RefCell<VecDeque<[u64; 4]>>,
    pub waiters: WaitQueue,
}

/// The user IDs or the group IDs of a process. See credentials(7).
#[derive(Clone, Copy, Default)]
pub(super) struct Ids {
    pub real: u32,
    pub effective: u32,
    pub saved: u32,
}

impl Ids {
    /// Returns `true` if `id` is the real, effective or saved ID.
    pub(super) fn contains(self, id: u32) -> bool {
        [self.real, self.effective, self.saved].contains(&id)
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Credentials {
    pub user: Ids,
    pub group: Ids,
}

/// A process of a host.
pub(super) struct Process {
    /// The first thread, whose ID is that of the process.
    pub leader: Tracee,
    /// The ID in the sandbox, once it has been needed.
    pub sandbox_id: OnceCell<Option<u32>>,
    /// The path of the executable, for errors.
    pub program: RefCell<String>,
    /// The threads that have not exited, with their tasks, oldest first.
    pub threads: RefCell<Vec<(Tracee, AbortHandle)>>,
    pub descriptors: RefCell<BTreeMap<i32, Descriptor>>,
    /// The timer that sends `SIGALRM`.
    pub alarm: RefCell<Option<Timer>>,
    /// The timers of timer_create(2), by ID.
    pub timers: RefCell<BTreeMap<i32, Rc<SignalTimer>>>,
    /// The `struct sigaction` that the program has set for `SIGSEGV`.
    pub fault_action: Cell<Option<[u64; 4]>>,
    pub limits: Cell<ResourceLimits>,
    /// The contexts of asynchronous I/O, by ID.
    pub aio_contexts: RefCell<BTreeMap<u64, Rc<AioContext>>>,
    /// The IDs of the user and of the group, once the process or an ancestor has set any.
    pub credentials: Cell<Option<Credentials>>,
    /// Whether `SIGSTOP` has stopped the process.
    pub is_stopped: Cell<bool>,
    /// The last change of `is_stopped`, until the parent has waited for it.
    pub unreported_event: Cell<Option<StopEvent>>,
    /// The description of the `SIGCHLD` that the simulator has sent to this process for such an event.
    pub child_signal: Cell<Option<SignalInfo>>,
    /// Whether the action for `SIGCHLD` has `SA_NOCLDSTOP`.
    pub ignores_child_stops: Cell<bool>,
    /// Whether the process has loaded a program or has ended. After `vfork`, its parent waits for this.
    pub is_independent: Cell<bool>,
    /// The sender of the exit status, if a [`Command`](crate::Command) started the process.
    pub status: Option<watch::Sender<Option<ExitStatus>>>,
    /// The output of the command that this process or an ancestor runs.
    pub output: Rc<Output>,
    /// The time at which the process last wrote a stack trace to `output`.
    pub stack_trace_at: Cell<Option<TrueTime>>,
    pub routine_calls: RefCell<RoutineCalls>,
}

impl Process {
    pub(super) fn new(leader: Tracee, descriptors: BTreeMap<i32, Descriptor>, output: Rc<Output>) -> Process {
        Process {
            leader,
            sandbox_id: OnceCell::new(),
            program: RefCell::default(),
            threads: RefCell::default(),
            descriptors: RefCell::new(descriptors),
            alarm: RefCell::default(),
            timers: RefCell::default(),
            fault_action: Cell::default(),
            limits: Cell::new(RESOURCE_LIMITS),
            aio_contexts: RefCell::default(),
            credentials: Cell::default(),
            is_stopped: Cell::new(false),
            unreported_event: Cell::default(),
            child_signal: Cell::default(),
            ignores_child_stops: Cell::new(false),
            is_independent: Cell::new(false),
            status: None,
            output,
            stack_trace_at: Cell::default(),
            routine_calls: RefCell::default(),
        }
    }

    /// Returns the state of a new child process.
    pub(super) fn fork(&self, child: Tracee) -> Process {
        let new = Process::new(child, self.descriptors.borrow().clone(), self.output.clone());
        Process {
            program: self.program.clone(),
            fault_action: self.fault_action.clone(),
            ignores_child_stops: self.ignores_child_stops.clone(),
            limits: self.limits.clone(),
            credentials: self.credentials.clone(),
            ..new
        }
    }

    /// Returns `false` if another process has created this one.
    pub(super) fn is_started_by_command(&self) -> bool {
        self.status.is_some()
    }

    /// Returns the position of a thread in [`Process::threads`], unless it has exited.
    pub(super) fn thread_index(&self, tracee: Tracee) -> Option<usize> {
        self.threads.borrow().iter().position(|(thread, _)| *thread == tracee)
    }

    /// Discards what execve(2) does not preserve, including the descriptors that the kernel has closed.
    pub(super) fn reset_after_exec(&self) {
        self.descriptors
            .borrow_mut()
            .retain(|fd, _| self.leader.has_descriptor(*fd));
        self.fault_action.take();
        self.ignores_child_stops.set(false);
        self.timers.take();
        self.aio_contexts.take();
        self.routine_calls.take();
        self.is_independent.set(true);
    }

    /// Kills all threads, cancels their tasks and waits until they are gone.
    pub(super) fn kill_and_reap(&self) {
        self.leader.kill(Signal::SIGKILL);

        // The kernel reports the death of the first thread only after those of the others.
        for (thread, task) in self.threads.take() {
            task.abort();
            if thread != self.leader {
                thread.reap();
            }
        }
        self.leader.reap();
    }

    /// Closes the files and cancels the timers of a process that has ended.
    pub(super) fn release_resources(&self) {
        self.descriptors.take();
        self.alarm.take();
        self.timers.take();
        self.is_independent.set(true);
    }

    /// Tells the [`Child`](crate::Child) of this process, or of its ancestor, that it has ended.
    pub(super) fn report_exit(&self, status: Option<ExitStatus>) {
        if let Some(sender) = &self.status {
            sender.send_replace(status);
        } else if let Some(status) = status {
            let program = file_name(&*self.program.borrow());
            self.output
                .on_descendant_exit(&program, status, self.stack_trace_at.get());
        }
    }

    /// Returns the ID that the process has in the sandbox.
    pub(super) fn sandbox_id(&self) -> Option<u32> {
        *self.sandbox_id.get_or_init(|| self.leader.sandbox_id().ok())
    }

    pub(super) fn descriptor(&self, fd: i32) -> Option<Descriptor> {
        self.descriptors.borrow().get(&fd).cloned()
    }

    /// Returns the file of `fd` if the simulator implements it.
    pub(super) fn file(&self, fd: i32) -> Option<Rc<OpenFile>> {
        if let Descriptor::Simulated(file) = self.descriptor(fd)? {
            Some(file)
        } else {
            None
        }
    }

    /// Records what `fd` refers to. `None` means that it is closed, or that the kernel handles it alone.
    pub(super) fn set_descriptor(&self, fd: i32, descriptor: Option<Descriptor>) {
        let mut descriptors = self.descriptors.borrow_mut();
        descriptors.remove(&fd);
        if let Some(descriptor) = descriptor {
            descriptors.insert(fd, descriptor);
        }
    }
}
