//! The simulator's part in signals: waiting for them, and timers that send them. The kernel queues and delivers them.

use super::clock::Timer;
use super::raw::{self, SignalInfo};
use super::readiness::READABLE;
use super::tracee::Tracee;
use crate::wait_queue::WaitQueue;
use nix::libc::{self, SI_TIMER};
use nix::poll::PollFlags;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::task::Waker;

/// What the threads of a host know of each other's signals.
#[derive(Default)]
pub(super) struct SignalState {
    /// Notified when a signal has been sent, or a process has loaded a program or has ended.
    pub events: WaitQueue,
    /// The thread that is polling files.
    pub polling_thread: Cell<Option<Tracee>>,
}

/// The effect of `SIGSTOP` or `SIGCONT` on a process, as its parent sees it.
#[derive(Clone, Copy)]
pub(super) enum StopEvent {
    Stopped,
    Continued,
}

impl StopEvent {
    /// Returns the option of wait(2) that asks for this event.
    pub(super) fn wait_option(self) -> i32 {
        match self {
            StopEvent::Stopped => libc::WSTOPPED,
            StopEvent::Continued => libc::WCONTINUED,
        }
    }

    pub(super) fn wait_status(self) -> i32 {
        match self {
            StopEvent::Stopped => libc::W_STOPCODE(libc::SIGSTOP),
            StopEvent::Continued => 0xffff,
        }
    }

    /// Describes the event for the child that has this ID in the sandbox.
    pub(super) fn signal_info(self, child: u32) -> SignalInfo {
        let (code, cause) = match self {
            StopEvent::Stopped => (libc::CLD_STOPPED, libc::SIGSTOP),
            StopEvent::Continued => (libc::CLD_CONTINUED, libc::SIGCONT),
        };

        let mut info = [0; 32];
        info[0] = libc::SIGCHLD;
        info[2] = code;
        info[4] = child as i32;
        info[6] = cause;
        info
    }
}

/// A file that is readable while the polling thread has one of some signals pending. See signalfd(2).
pub(super) struct SignalFd {
    pub mask: Cell<u64>,
    pub state: Rc<SignalState>,
}

impl SignalFd {
    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&self, waker: &Waker) -> PollFlags {
        self.state.events.register(waker);
        let signals = self.state.polling_thread.get().and_then(|thread| thread.signals().ok());
        if signals.is_some_and(|signals| signals.pending & self.mask.get() != 0) {
            READABLE
        } else {
            PollFlags::empty()
        }
    }
}

/// A timer of timer_create(2).
pub(super) struct SignalTimer {
    pub id: i32,
    pub clock_id: i32,
    /// The signal, or 0 if the timer sends none.
    pub signal: i32,
    /// The value that the handler receives.
    pub value: [i32; 2],
    pub process: Tracee,
    /// The thread that receives the signal, unless any may.
    pub thread: Option<Tracee>,
    /// The number of expiries that the last signal stands for in addition to its own.
    pub overruns: Cell<u64>,
    pub timer: RefCell<Option<Timer>>,
}

impl SignalTimer {
    /// Sends the signal for `count` expiries, unless it is still pending.
    pub(super) fn expire(&self, count: u64, state: &SignalState) {
        if self.signal == 0 {
            return;
        }
        let Ok(signals) = self.thread.unwrap_or(self.process).signals() else {
            return;
        };
        if signals.is_pending(self.signal) {
            self.overruns.update(|overruns| overruns + count);
            return;
        }

        self.overruns.set(count - 1);
        let info = self.signal_info(count as i32 - 1);
        raw::queue_signal(self.process.0, self.thread.map(|thread| thread.0), &info);
        state.events.notify();
    }

    /// Returns the `siginfo_t` of an expiry.
    fn signal_info(&self, overruns: i32) -> SignalInfo {
        let mut info = [0; 32];
        info[0] = self.signal;
        info[2] = SI_TIMER;
        info[4] = self.id;
        info[5] = overruns;
        info[6..8].copy_from_slice(&self.value);
        info
    }
}
