//! The simulated kernel. Each thread of a program is a task of its host, which resumes the thread, waits for it to
//! stop, and handles the reason. The modules, from the top layer down:
//!
//! * `thread`: the task of a thread. `syscalls` holds its system calls.
//! * `machine`: the state that the processes of a host share. `process` is the state of one.
//! * `descriptor`: open files. `epoll`, `tcp`, `udp`, `unix`, `signals`, `inotify` and `counter` are their kinds.
//!   `incoming` queues connections and datagrams. `socket_address`, `socket_options` and `readiness` translate their
//!   addresses, options and events.
//! * `image`: redirects the clocks and entropy that a new program can read without a system call. `cpuid_patch`
//!   helps on processors that cannot trap `cpuid`.
//! * `sandbox`: the namespaces and mounts of a host. `seccomp` selects the system calls that stop a thread.
//! * `clock`, `file_times` and `futex`: the clocks, file times and futexes of a host. `hardware`, `interfaces`,
//!   `proc_files` and `socket_table` describe the host and its processes.
//! * `assertion_file`: the output of the Antithesis SDKs. `input_files` records the files that programs read.
//! * `routine_calls`: the unsupported calls that matter only just before a failure. `constant_names` and `remedies` have
//!   the words with which reports describe unsupported calls.
//! * `spin`: finds the cycle of a thread that spins.
//! * `injector`: makes a stopped process perform system calls.
//! * `tracee`: a safe interface to `ptrace`. `thread_status` reads `/proc`. `watchdog` interrupts threads that do not stop.
//! * `raw`: the unsafe code.

mod assertion_file;
mod clock;
mod constant_names;
mod counter;
mod cpuid_patch;
mod descriptor;
mod epoll;
mod file_times;
mod futex;
mod hardware;
mod image;
mod incoming;
mod injector;
mod inotify;
mod input_files;
mod interfaces;
mod machine;
mod proc_files;
mod process;
#[allow(unsafe_code)]
mod raw;
mod readiness;
mod remedies;
mod routine_calls;
mod sandbox;
mod seccomp;
mod signals;
mod socket_address;
mod socket_options;
mod socket_table;
mod spin;
mod syscalls;
mod tcp;
mod thread;
mod thread_status;
mod tracee;
mod udp;
mod unix;
mod watchdog;

use crate::ProcessError;
use crate::child::{ChildEnds, SignalScope, SignalSender};
use crate::command::ResolvedCommand;
use crate::output::Output;
use machine::Machine;
use sandbox::Sandbox;
use schism_sim::host::Host;
use schism_sim::host::inspection::HostPrograms;
use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;

pub(crate) use raw::remove_traps;
pub use sandbox::CpuPin;

/// Checks that this user can create and trace a sandbox.
pub(crate) fn check_support() -> Result<(), ProcessError> {
    Sandbox::new("localhost", "").map(drop)
}

/// The kernel of a host, and the number of reboots before it started.
type BootedMachine = RefCell<Option<(u32, Rc<Machine>)>>;

/// Starts a program on `host`, and returns a function that sends it a signal. The host's first program after a reboot
/// also creates its machine.
pub(crate) fn spawn(host: &Host, command: &ResolvedCommand, ends: ChildEnds) -> Result<SignalSender, ProcessError> {
    host.run_local::<CpuPin>();
    let machine = boot(host, command.data_dir)?;
    let process = machine.start_program(command, ends)?;
    syscalls::start_thread(&machine, &process, process.leader);

    let machine = Rc::downgrade(&machine);
    let output = process.output.clone();
    Ok(Box::new(move |signal, scope| {
        if let Some(machine) = machine.upgrade() {
            signal_program(&machine, &output, signal, scope);
        }
    }))
}

/// Returns the machine of `host`, which is new if no program has started since the last reboot.
fn boot(host: &Host, data_dir: &Path) -> Result<Rc<Machine>, ProcessError> {
    let slot = host.run_local::<BootedMachine>();
    let reboots = host.reboot_count();
    let machine = match slot.take().filter(|(boot, _)| *boot == reboots) {
        Some((_, machine)) => machine,
        None => Rc::new(Machine::new(host, data_dir)?),
    };

    slot.replace(Some((reboots, machine.clone())));
    host.set_programs(Rc::downgrade(&machine) as _);
    Ok(machine)
}

/// Sends a signal to the program that writes to `output`. Its descendants share that output.
fn signal_program(machine: &Machine, output: &Rc<Output>, signal: &str, scope: SignalScope) {
    let processes = machine.processes.borrow().clone();
    for process in &processes {
        let is_in_scope = process.is_started_by_command() || scope == SignalScope::WithDescendants;
        if is_in_scope && Rc::ptr_eq(output, &process.output) {
            machine.send_signal(process.leader.0.as_raw(), signal);
        }
    }
}
