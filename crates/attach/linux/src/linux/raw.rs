//! The unsafe code that traces programs.

use memmap2::Mmap;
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
use std::path::Path;
use std::process::Command;
use std::ptr::NonNull;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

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
    /// The index of the next reading in `reading_ns`. It stops at the last.
    pub reading_index: AtomicU64,
    /// The times that consecutive readings take.
    pub reading_ns: [AtomicU64; GROWING_READINGS + 1],
}

/// The number of consecutive readings of a clock that each take longer than the one before.
pub(super) const GROWING_READINGS: usize = 37;

// This code is only data here. Each traced process maps a copy, followed by a page that starts with a `SharedClock`.
std::arch::global_asm!(
    ".pushsection .rodata.schism_clock_code, \"a\"",
    ".globl schism_clock_code",
    ".hidden schism_clock_code",
    "schism_clock_code:",
    "2:",
    // clock_gettime(clock, timespec). No clock has the ID 10, or one above 11. The mask selects the wall clocks.
    "cmp edi, 9; jle 3f; cmp edi, 11; je 3f; push -{einval}; pop rax; ret",
    "3: call 6f; cmp edi, 31; ja 3f; mov ecx, {wall_clocks}; bt ecx, edi; jnc 3f; add rax, [rip + 2b + {page} + 16]",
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
    "4: lea rdx, [rip + 2b + {page}]; mov rcx, [rdx + 32]; add rax, [rdx + 40 + 8 * rcx]; cmp rax, [rdx + 8]; jbe 3f",
    "mov eax, {sched_yield}; syscall; jmp 6b",
    "3: mov [rdx], rax; cmp rcx, {growing_readings}; jae 3f; inc qword ptr [rdx + 32]",
    "3: ret",
    ".org 2b + 352",
    ".popsection",
    page = const PAGE_BYTES,
    growing_readings = const GROWING_READINGS,
    wall_clocks = const WALL_CLOCKS,
    getcpu = const libc::SYS_getcpu,
    sched_yield = const libc::SYS_sched_yield,
    einval = const libc::EINVAL,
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

/// Maps the executable or the library at `path`, of which a traced process has mapped the code.
pub(super) fn map_code_file(path: &Path) -> std::io::Result<Mmap> {
    let file = File::open(path)?;
    // SAFETY: The file must not change, which the process that runs it already relies on. Installers and linkers replace
    // such a file with a new one, and no traced process runs while the simulator reads the mapping.
    unsafe { Mmap::map(&file) }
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
    /// Also the end of the next instruction.
    NextInstruction,
}

/// Resumes a stopped tracee. A `signal` other than 0 is delivered. nix cannot do this for real-time signals.
pub(super) fn resume(tracee: Pid, until: RunUntil, signal: i32) -> Result<(), Errno> {
    let request = match until {
        RunUntil::Event => libc::PTRACE_CONT,
        RunUntil::SyscallBoundary => libc::PTRACE_SYSCALL,
        RunUntil::NextInstruction => libc::PTRACE_SINGLESTEP,
    } as c_uint;
    // SAFETY: These requests access no memory of this process.
    Errno::result(unsafe { libc::syscall(libc::SYS_ptrace, request, tracee.as_raw(), 0usize, signal as usize) })
        .map(drop)
}

/// Returns the signals that a stopped tracee blocks.
pub(super) fn signal_mask(tracee: Pid) -> Result<u64, Errno> {
    let mut mask = 0u64;
    // SAFETY: The kernel writes the given number of bytes to `mask`.
    let result = unsafe {
        libc::ptrace(
            libc::PTRACE_GETSIGMASK,
            tracee.as_raw(),
            size_of::<u64>(),
            &raw mut mask,
        )
    };
    Errno::result(result).map(|_| mask)
}

pub(super) fn set_signal_mask(tracee: Pid, mask: u64) -> Result<(), Errno> {
    // SAFETY: The kernel reads the given number of bytes from `mask`.
    let result = unsafe {
        libc::ptrace(
            libc::PTRACE_SETSIGMASK,
            tracee.as_raw(),
            size_of::<u64>(),
            &raw const mask,
        )
    };
    Errno::result(result).map(drop)
}

/// A `siginfo_t`.
pub(super) type SignalInfo = [i32; 32];

/// Replaces the description of the signal that is about to be delivered to a tracee.
pub(super) fn set_signal_info(tracee: Pid, info: &SignalInfo) -> Result<(), Errno> {
    // SAFETY: The kernel reads the 128 bytes of `info`.
    let result = unsafe { libc::ptrace(libc::PTRACE_SETSIGINFO, tracee.as_raw(), 0usize, info.as_ptr()) };
    Errno::result(result).map(drop)
}

/// Returns the registers of a stopped tracee that `xsave` stores, in the format of that instruction.
pub(super) fn xsave_area(tracee: Pid) -> Result<Vec<u8>, Errno> {
    const NT_X86_XSTATE: usize = 0x202;
    const MAX_BYTES: usize = 16 << 10;

    let mut area = vec![0u8; MAX_BYTES];
    let mut buffer = libc::iovec {
        iov_base: area.as_mut_ptr().cast(),
        iov_len: area.len(),
    };
    // SAFETY: The kernel writes at most `iov_len` bytes to `area`, and stores their number in `buffer`.
    Errno::result(unsafe { libc::ptrace(libc::PTRACE_GETREGSET, tracee.as_raw(), NT_X86_XSTATE, &raw mut buffer) })?;
    Ok(area[..buffer.iov_len].to_vec())
}

/// Returns the CPU time that a process has spent outside the kernel. Unlike the estimate in `/proc`, it never advances
/// during a system call.
pub(super) fn user_time(process: Pid) -> Result<Duration, Errno> {
    // The encoding of clock_getcpuclockid(3), with `CPUCLOCK_VIRT` as the kind of clock.
    let clock_id = (!process.as_raw() << 3) | 1;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: The kernel writes only to `time`.
    Errno::result(unsafe { libc::syscall(libc::SYS_clock_gettime, clock_id, &raw mut time) })?;
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

/// Sends a signal to one thread of another process, if it exists. See tkill(2).
pub(super) fn signal_thread(thread: Pid, signal: i32) {
    // SAFETY: The call accesses no memory of this process.
    unsafe { libc::syscall(libc::SYS_tkill, thread.as_raw(), signal) };
}

/// Sends a signal with this `siginfo_t` to another process, or to one of its threads. See rt_sigqueueinfo(2).
pub(super) fn queue_signal(process: Pid, thread: Option<Pid>, info: &SignalInfo) {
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
