//! The unsafe code of this crate.

use nix::errno::Errno;
use nix::libc::{self, c_uint, c_void};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::Pid;
use rustix::process::TimeStampCounterReadability::{RaiseSIGSEGV, Readable};
use rustix::process::{set_time_stamp_counter_readability, time_stamp_counter_readability};
use std::arch::x86_64::{__cpuid_count, CpuidResult};
use std::cell::Cell;
use std::fs::File;
use std::num::NonZero;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::ptr::NonNull;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;

/// The size of a memory page, in bytes.
pub(super) const PAGE_BYTES: usize = 4096;

/// The functions of the vDSO that [`CLOCK_CODE`] replaces, with the offsets of their replacements.
pub(super) const VDSO_FUNCTIONS: [(&str, u64); 5] = [
    ("__vdso_clock_gettime", 0),
    ("__vdso_gettimeofday", 64),
    ("__vdso_time", 128),
    ("__vdso_getcpu", 176),
    ("__vdso_getrandom", 208),
];

/// The state of a host's clocks, in the layout that [`CLOCK_CODE`] expects.
#[repr(C)]
pub(super) struct SharedClock {
    /// The monotonic time.
    pub now_ns: AtomicU64,
    /// The time at which the running thread must yield.
    pub yield_at_ns: AtomicU64,
    /// The difference between the wall clock and the monotonic clock.
    pub wall_offset_ns: AtomicU64,
    /// The number of further readings that take no time.
    pub frozen_readings: AtomicU64,
}

// This code is only data here. Each traced process maps a copy, followed by a page that starts with a `SharedClock`.
std::arch::global_asm!(
    ".pushsection .rodata.schism_clock_code, \"a\"",
    ".globl schism_clock_code",
    ".hidden schism_clock_code",
    "schism_clock_code:",
    "2:",
    // clock_gettime(clock, timespec). The mask selects the wall clocks.
    "call 6f; cmp edi, 31; ja 3f; mov ecx, {wall_clocks}; bt ecx, edi; jnc 3f; add rax, [rip + 2b + {page} + 16]",
    "3: xor edx, edx; mov ecx, 1000000000; div rcx; mov [rsi], rax; mov [rsi + 8], rdx; xor eax, eax; ret",
    // gettimeofday(timeval, timezone)
    ".org 2b + 64",
    "test rsi, rsi; jz 3f; and qword ptr [rsi], 0",
    "3: test rdi, rdi; jz 3f; call 5f; mov [rdi], rax; mov eax, edx; xor edx, edx; mov ecx, 1000; div ecx",
    "mov [rdi + 8], rax",
    "3: xor eax, eax; ret",
    // time(seconds)
    ".org 2b + 128",
    "call 5f; test rdi, rdi; jz 3f; mov [rdi], rax",
    "3: ret",
    // getcpu(cpu, node) and getrandom make the system call, or tell the caller to.
    ".org 2b + 176",
    "mov eax, {getcpu}; syscall; ret",
    ".org 2b + 208",
    "mov rax, -{enosys}; ret",
    // Returns the wall-clock time, with the seconds in rax and the nanoseconds in rdx.
    "5: call 6f; add rax, [rip + 2b + {page} + 16]; xor edx, edx; mov ecx, 1000000000; div rcx; ret",
    // Returns the monotonic time in rax. A reading usually takes time, so that a loop which waits for the clock ends.
    "6: mov rax, [rip + 2b + {page}]; cmp qword ptr [rip + 2b + {page} + 24], 0; je 4f",
    "dec qword ptr [rip + 2b + {page} + 24]; ret",
    "4: add rax, 50; cmp rax, [rip + 2b + {page} + 8]; jbe 3f",
    "mov eax, {sched_yield}; syscall; jmp 6b",
    "3: mov [rip + 2b + {page}], rax; ret",
    ".org 2b + 352",
    ".popsection",
    page = const PAGE_BYTES,
    wall_clocks = const WALL_CLOCKS,
    getcpu = const libc::SYS_getcpu,
    sched_yield = const libc::SYS_sched_yield,
    enosys = const libc::ENOSYS,
);

/// The clock IDs that follow the wall clock, as a bit set.
pub(super) const WALL_CLOCKS: u32 = 1 << libc::CLOCK_REALTIME
    | 1 << libc::CLOCK_REALTIME_COARSE
    | 1 << libc::CLOCK_REALTIME_ALARM
    | 1 << libc::CLOCK_TAI;

// SAFETY: The assembly above defines this symbol as 352 read-only bytes.
unsafe extern "C" {
    /// Position-independent replacements for [`VDSO_FUNCTIONS`].
    #[link_name = "schism_clock_code"]
    pub(super) safe static CLOCK_CODE: [u8; 352];
}

/// A page of a file, mapped so that it is shared with other processes.
pub(super) struct SharedPage(NonNull<c_void>);

impl SharedPage {
    /// Maps the page at `offset`, which must be within the file.
    pub(super) fn map(file: &File, offset: i64) -> Result<SharedPage, Errno> {
        let length = const { NonZero::new(PAGE_BYTES).unwrap() };
        let protection = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: The kernel chooses the address, so the mapping replaces nothing.
        unsafe { mmap(None, length, protection, MapFlags::MAP_SHARED, file, offset) }.map(SharedPage)
    }

    /// Returns the start of the page.
    pub(super) fn clock(&self) -> &SharedClock {
        // SAFETY: The page is aligned and stays mapped while `self` is borrowed. Atomics are valid for any bytes, and
        // may be changed by other processes.
        unsafe { self.0.cast().as_ref() }
    }
}

impl Drop for SharedPage {
    fn drop(&mut self) {
        // SAFETY: `self` owns the mapping, and no reference to it outlives `self`.
        let _ = unsafe { munmap(self.0, PAGE_BYTES) };
    }
}

/// Makes the calling thread the tracer of the process that `command` starts. The process stops before its first
/// instruction.
pub(super) fn trace_from_start(command: &mut Command) {
    let request_tracing = || {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        Ok(nix::sys::ptrace::traceme()?)
    };
    // SAFETY: The closure runs between `fork` and `exec`. It makes two system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(request_tracing) };
}

/// How far a resumed tracee runs.
pub(super) enum RunUntil {
    /// The next signal or traced event.
    Event,
    /// Also the next beginning or end of a system call.
    SyscallBoundary,
}

/// Resumes a stopped tracee. A `signal` other than 0 is delivered. nix cannot do this for real-time signals.
pub(super) fn resume(tracee: Pid, until: RunUntil, signal: i32) -> Result<(), Errno> {
    let request = match until {
        RunUntil::Event => libc::PTRACE_CONT,
        RunUntil::SyscallBoundary => libc::PTRACE_SYSCALL,
    } as c_uint;
    // SAFETY: These two requests access no memory of this process.
    Errno::result(unsafe { libc::syscall(libc::SYS_ptrace, request, tracee.as_raw(), 0usize, signal as usize) })
        .map(drop)
}

/// Sends a signal to one thread of another process, if it exists. See tkill(2).
pub(super) fn signal_thread(thread: Pid, signal: i32) {
    // SAFETY: The call accesses no memory of this process.
    unsafe { libc::syscall(libc::SYS_tkill, thread.as_raw(), signal) };
}

/// Sends a signal with this `siginfo_t` to another process, or to one of its threads. See rt_sigqueueinfo(2).
pub(super) fn queue_signal(process: Pid, thread: Option<Pid>, info: &[i32; 32]) {
    let process = process.as_raw();
    let signal = info[0];
    let info = info.as_ptr();
    match thread {
        // SAFETY: The kernel reads the 128 bytes of `info`, and writes nothing.
        Some(thread) => unsafe { libc::syscall(libc::SYS_rt_tgsigqueueinfo, process, thread.as_raw(), signal, info) },
        // SAFETY: As above.
        None => unsafe { libc::syscall(libc::SYS_rt_sigqueueinfo, process, signal, info) },
    };
}

/// Executes the `cpuid` instruction.
#[allow(unused_unsafe, reason = "recent compilers consider the intrinsic safe")]
pub(super) fn cpuid(leaf: u32, subleaf: u32) -> CpuidResult {
    // SAFETY: Every x86-64 processor has the instruction, and it accepts any leaf.
    unsafe { __cpuid_count(leaf, subleaf) }
}

/// The operations of arch_prctl(2) that get and set whether the `cpuid` instruction is enabled.
const ARCH_GET_CPUID: i32 = 0x1011;
pub(super) const ARCH_SET_CPUID: i32 = 0x1012;

thread_local! {
    /// Whether this thread has made `rdtsc` fault.
    static TRAPS_RDTSC: Cell<bool> = const { Cell::new(false) };
    /// Whether this thread has tried to make `cpuid` fault.
    static TRAPS_CPUID: Cell<bool> = const { Cell::new(false) };
}

/// The handler of `SIGSEGV` that [`on_fault`] has replaced.
static PREVIOUS_HANDLER: OnceLock<Result<SigAction, Errno>> = OnceLock::new();

/// Makes `rdtsc` and `cpuid` fault on this thread, as they do in tracees, until it executes one or calls
/// [`remove_traps`].
///
/// This affects only the speed. The kernel otherwise reconfigures the processor at each switch between the two, which
/// in a virtual machine takes longer than all other work for a stop.
pub(super) fn match_tracee_traps() {
    let install = || {
        let action = SigAction::new(SigHandler::SigAction(on_fault), SaFlags::SA_ONSTACK, SigSet::empty());
        // SAFETY: The handler is async-signal-safe, and passes all other faults to the previous one.
        unsafe { sigaction(Signal::SIGSEGV, &action) }
    };
    let installation = PREVIOUS_HANDLER.get_or_init(install);
    if installation.is_err() {
        return;
    }

    if !TRAPS_RDTSC.get() {
        trap_rdtsc(true);
    }
    if !TRAPS_CPUID.get() {
        trap_cpuid(true);
    }
}

/// Undoes [`match_tracee_traps`]. A process that this thread started would otherwise inherit the traps.
pub(crate) fn remove_traps() {
    trap_rdtsc(false);
    trap_cpuid(false);
}

/// Returns whether the processor can make `cpuid` fault.
pub(super) fn can_trap_cpuid() -> bool {
    control_cpuid(ARCH_SET_CPUID, !TRAPS_CPUID.get()) == 0
}

fn trap_rdtsc(is_trapped: bool) {
    TRAPS_RDTSC.set(is_trapped);
    let _ = set_time_stamp_counter_readability(if is_trapped { RaiseSIGSEGV } else { Readable });
}

fn trap_cpuid(is_trapped: bool) {
    TRAPS_CPUID.set(is_trapped);
    control_cpuid(ARCH_SET_CPUID, !is_trapped);
}

fn control_cpuid(operation: i32, is_enabled: bool) -> i64 {
    // SAFETY: The two operations access no memory. They fail if the processor cannot make `cpuid` fault.
    unsafe { libc::syscall(libc::SYS_arch_prctl, operation, usize::from(is_enabled)) }
}

/// Removes one trap, after which the instruction runs again. If the fault has another cause, it recurs.
extern "C" fn on_fault(signal: i32, info: *mut libc::siginfo_t, context: *mut c_void) {
    // Ask the kernel, because new threads inherit the traps.
    if time_stamp_counter_readability() == Ok(RaiseSIGSEGV) {
        return trap_rdtsc(false);
    }
    if control_cpuid(ARCH_GET_CPUID, false) == 0 {
        return trap_cpuid(false);
    }

    let previous = PREVIOUS_HANDLER.get().and_then(|action| action.as_ref().ok());
    match previous.map(SigAction::handler) {
        Some(SigHandler::SigAction(handler)) => handler(signal, info, context),
        Some(SigHandler::Handler(handler)) => handler(signal),
        // SAFETY: The default action runs no code of this process.
        _ => drop(unsafe { libc::signal(signal, libc::SIG_DFL) }),
    }
}
