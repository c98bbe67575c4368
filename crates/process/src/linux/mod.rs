//! The simulated kernel. Each thread of a program is a task of its host, which resumes the thread, waits for it to
//! stop, and handles the reason. The modules, from the top layer down:
//!
//! * `thread`: the task of a thread. `syscalls` holds its system calls.
//! * `machine`: the state that the processes of a host share. `process` is the state of one.
//! * `descriptor`: open files. `epoll`, `tcp`, `udp`, `channel` and `counter` are their kinds. `incoming` queues
//!   connections and datagrams.
//! * `image`: redirects the clocks and entropy that a new program can read without a system call.
//! * `sandbox`: the namespaces and mounts of a host. `seccomp` selects the system calls that stop a thread.
//! * `clock`, `file_times` and `futex`: the clocks, file times and futexes of a host. `hardware` describes its CPUs
//!   and memory.
//! * `injector`: makes a stopped process perform system calls.
//! * `tracee`: a safe interface to `ptrace`. `watchdog` detects threads that do not stop.
//! * `raw`: all unsafe code.

mod channel;
mod clock;
mod counter;
mod descriptor;
mod epoll;
mod file_times;
mod futex;
mod hardware;
mod image;
mod incoming;
mod injector;
mod machine;
mod process;
#[allow(unsafe_code)]
mod raw;
mod sandbox;
mod seccomp;
mod syscalls;
mod tcp;
mod thread;
mod tracee;
mod udp;
mod watchdog;

use crate::ProcessError;
use crate::child::ChildEnds;
use crate::command::ResolvedCommand;
use machine::Machine;
use sandbox::Sandbox;
use schism_sim::host::Host;
use std::cell::OnceCell;
use std::rc::Rc;

pub(crate) use raw::remove_traps;

/// Checks that this user can create and trace a sandbox.
pub(crate) fn check_support() -> Result<(), ProcessError> {
    Sandbox::new("localhost", "").map(drop)
}

/// Starts a program on `host`. The host's first program also creates its machine.
pub(crate) fn spawn(host: &Host, command: &ResolvedCommand, ends: ChildEnds) -> Result<(), ProcessError> {
    let slot = host.run_local::<OnceCell<Rc<Machine>>>();
    let machine = match slot.get() {
        Some(machine) => machine,
        None => {
            let machine = Rc::new(Machine::new(host)?);
            slot.get_or_init(|| machine)
        }
    };
    let process = machine.start_program(command, ends)?;
    syscalls::start_thread(machine, &process, process.leader);
    Ok(())
}
