//! The kernel's description of a thread. See proc_pid_status(5).

use nix::unistd::Pid;
use std::io;

/// The signals of a thread, as bit sets.
pub(super) struct Signals {
    pub pending: u64,
    pub blocked: u64,
    /// The signals that the thread has set to be ignored.
    pub ignored: u64,
    pub caught: u64,
}

impl Signals {
    pub(super) fn is_pending(&self, signal: i32) -> bool {
        self.pending & signal_bit(signal) != 0
    }
}

/// Returns the bit of `signal` in a signal set.
pub(super) const fn signal_bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// The contents of a thread's `status` file.
pub(super) struct ThreadStatus(String);

impl ThreadStatus {
    pub(super) fn read(thread: Pid) -> io::Result<ThreadStatus> {
        let bytes = std::fs::read(format!("/proc/{thread}/status"))?;
        Ok(ThreadStatus(String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// Returns the last value of a field. If it has one for each namespace, that is the sandbox's.
    fn field(&self, name: &str) -> Option<&str> {
        let values = self.0.lines().find_map(|line| line.strip_prefix(name))?;
        values.split_whitespace().next_back()
    }

    /// Returns the ID that the thread has in the sandbox.
    pub(super) fn sandbox_id(&self) -> Option<u32> {
        self.field("NSpid:")?.parse().ok()
    }

    /// Returns the ID that the process group has in the sandbox.
    pub(super) fn process_group(&self) -> Option<u32> {
        self.field("NSpgid:")?.parse().ok()
    }

    /// Returns the ID that the parent process has outside the sandbox.
    pub(super) fn parent(&self) -> Option<Pid> {
        self.field("PPid:")?.parse().ok().map(Pid::from_raw)
    }

    pub(super) fn signals(&self) -> Signals {
        let set = |name| {
            self.field(name)
                .and_then(|bits| u64::from_str_radix(bits, 16).ok())
                .unwrap_or(0)
        };
        Signals {
            pending: set("SigPnd:") | set("ShdPnd:"),
            blocked: set("SigBlk:"),
            ignored: set("SigIgn:"),
            caught: set("SigCgt:"),
        }
    }
}
