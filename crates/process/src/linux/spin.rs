//! Finds out whether a thread spins, in a way that the thread cannot observe.
//!
//! A thread that has run for a while without a stop is interrupted and single-stepped. If its registers and all memory
//! that it accesses return to the same values, it is in a *cycle*, which only another thread or a signal can end.
//! Otherwise it continues as if nothing had happened.
//!
//! The moment of the interruption depends on the real machine, but the states of the cycle do not. Positions in the
//! cycle are therefore counted from its smallest state. A loop that counts its iterations has no such reference point.

use super::instruction;
use super::thread_status::signal_bit;
use super::tracee::{Stop, Tracee, buffer};
use super::watchdog::{MAX_CPU_TIME, TimeSlice};
use crate::ProcessError;
use nix::libc::{SIGTRAP, UIO_MAXIOV, user_regs_struct};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

/// The CPU time before the first search for a cycle, and the number of instructions in that search. Both double after
/// each search, so that a computation spends a bounded fraction of its time in them.
const FIRST_SLICE: Duration = Duration::from_millis(5);
const FIRST_SEARCH_STEPS: u64 = 64;
/// The number of searches, which is fixed so that every machine finds the same cycles. Their slices add up to
/// [`MAX_CPU_TIME`], and the last has 65,536 steps.
const SEARCHES: u32 = 11;

const WORD_BYTES: usize = size_of::<u64>();

/// The reason why a thread no longer runs.
pub(super) enum Progress {
    Stopped(Stop),
    Spinning(Cycle),
}

/// Runs `thread` of `process` until it stops or spins. A `signal` other than 0 is delivered.
pub(super) fn run(process: Tracee, thread: Tracee, mut signal: i32) -> Result<Progress, ProcessError> {
    for search in 0..SEARCHES {
        let slice = TimeSlice {
            process: process.0,
            user_time: FIRST_SLICE * 2u32.pow(search),
        };
        if let Some(stop) = thread.resume(signal, slice)? {
            return Ok(Progress::Stopped(stop));
        }
        signal = 0;

        if let Some(progress) = find_cycle(thread, FIRST_SEARCH_STEPS * 2u64.pow(search))? {
            return Ok(progress);
        }
    }
    Err(ProcessError::Spinning(MAX_CPU_TIME))
}

/// Steps an interrupted thread until it stops or is back in its present state. Returns `None` if it does neither.
fn find_cycle(tracee: Tracee, max_steps: u64) -> Result<Option<Progress>, ProcessError> {
    let mut registers = tracee.registers()?;
    let is_in_syscall = registers.orig_rax as i64 >= 0;
    if is_in_syscall || !Stepper::can_step(tracee)? {
        return Ok(None);
    }

    let stepper = Stepper::new(tracee)?;
    let initial_vector_registers = tracee.vector_registers()?;
    let mut initial_memory = Memory::default();
    let mut visited = Vec::new();

    for _ in 0..max_steps {
        visited.push(GeneralRegisters::from(registers));
        if initial_memory.add_next_access(tracee, &registers).is_none() {
            return Ok(None);
        }
        if let Some(stop) = stepper.step()? {
            return Ok(Some(Progress::Stopped(stop)));
        }

        registers = tracee.registers()?;
        if GeneralRegisters::from(registers) == visited[0]
            && initial_memory.is_unchanged(tracee)
            && tracee.vector_registers()? == initial_vector_registers
        {
            let cycle = Cycle::new(&stepper, &visited, initial_memory)?;
            return Ok(Some(Progress::Spinning(cycle)));
        }
    }
    Ok(None)
}

/// A sequence of states that a thread repeats until something else changes the memory that it accesses.
pub(super) struct Cycle {
    tracee: Tracee,
    /// The number of instructions.
    pub length: u64,
    /// The number of instructions that the thread has executed since the smallest state.
    position: u64,
    /// The accessed memory, as the thread has left it.
    memory: Memory,
}

impl Cycle {
    /// Finds the position of a thread that has gone through `states` and is back in the first.
    fn new(stepper: &Stepper, states: &[GeneralRegisters], memory: Memory) -> Result<Cycle, ProcessError> {
        let tracee = stepper.tracee;
        let length = states.len() as u64;
        let smallest_registers = states.iter().min();

        // Several states can have the same general registers, so visit each of those to compare the rest.
        let mut candidates = Vec::new();
        let mut steps = 0;
        for (index, registers) in (0..).zip(states) {
            if Some(registers) == smallest_registers {
                stepper.step_in_cycle(index - steps)?;
                steps = index;
                candidates.push((memory.read(tracee), tracee.vector_registers()?, index));
            }
        }

        let (.., smallest_index) = candidates.iter().min().expect("a cycle should have a state");
        Ok(Cycle {
            tracee,
            length,
            position: steps - smallest_index,
            memory,
        })
    }

    /// Steps the thread until it is `position` instructions past the smallest state, modulo the length.
    pub(super) fn move_to(&mut self, position: u64) -> Result<(), ProcessError> {
        let steps = (position + self.length - self.position) % self.length;
        Stepper::new(self.tracee)?.step_in_cycle(steps)?;

        self.position = position % self.length;
        self.memory.update(self.tracee).ok_or(ProcessError::Killed)
    }

    /// Returns `true` if the accessed memory has changed since [`Cycle::move_to`].
    pub(super) fn may_have_ended(&self) -> bool {
        !self.memory.is_unchanged(self.tracee)
    }
}

/// The registers other than those for vectors and floating point, starting with the instruction pointer.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GeneralRegisters([u64; 20]);

impl From<user_regs_struct> for GeneralRegisters {
    #[rustfmt::skip]
    fn from(all: user_regs_struct) -> GeneralRegisters {
        // The trap flag and the resume flag tell how the thread was stopped.
        const DEBUG_FLAGS: u64 = (1 << 8) | (1 << 16);

        GeneralRegisters([
            all.rip, all.rsp, all.rbp, all.rax, all.rbx, all.rcx, all.rdx, all.rsi, all.rdi,
            all.r8, all.r9, all.r10, all.r11, all.r12, all.r13, all.r14, all.r15,
            all.fs_base, all.gs_base, all.eflags & !DEBUG_FLAGS,
        ])
    }
}

/// A copy of some aligned words of a process, by address. Its methods return `None` if one cannot be read.
#[derive(Default)]
struct Memory(BTreeMap<u64, u64>);

impl Memory {
    /// Adds the words that the next instruction accesses, unless an earlier one has accessed them.
    fn add_next_access(&mut self, tracee: Tracee, registers: &user_regs_struct) -> Option<()> {
        for range in instruction::accessed_memory(tracee, registers)? {
            let first_word = range.start - range.start % WORD_BYTES as u64;
            for address in (first_word..range.end).step_by(WORD_BYTES) {
                if let Entry::Vacant(entry) = self.0.entry(address) {
                    entry.insert(tracee.read(address).ok()?);
                }
            }
        }
        Some(())
    }

    /// Returns the current values of the words.
    fn read(&self, tracee: Tracee) -> Option<Vec<u64>> {
        let addresses: Vec<u64> = self.0.keys().copied().collect();
        let buffers: Vec<_> = addresses
            .chunk_by(|first, second| first + WORD_BYTES as u64 == *second)
            .map(|adjacent| buffer(adjacent[0], size_of_val(adjacent)))
            .collect();

        let mut values = Vec::new();
        for batch in buffers.chunks(UIO_MAXIOV as usize) {
            let mut words = vec![0u64; batch.iter().map(|buffer| buffer.len / WORD_BYTES).sum()];
            tracee.gather(batch, bytemuck::cast_slice_mut(&mut words)).ok()?;
            values.extend(words);
        }
        Some(values)
    }

    fn update(&mut self, tracee: Tracee) -> Option<()> {
        let current = self.read(tracee)?;
        for (copy, value) in self.0.values_mut().zip(current) {
            *copy = value;
        }
        Some(())
    }

    fn is_unchanged(&self, tracee: Tracee) -> bool {
        self.read(tracee).is_some_and(|current| self.0.values().eq(&current))
    }
}

/// Single-steps a thread. Each step raises `SIGTRAP`, and the kernel would remove the program's handler if that signal
/// were blocked, so it is unblocked until this is dropped.
struct Stepper {
    tracee: Tracee,
    original_mask: u64,
}

impl Stepper {
    /// Returns `false` if a step would consume the program's own `SIGTRAP`, or make it stop ignoring that signal.
    fn can_step(tracee: Tracee) -> Result<bool, ProcessError> {
        let signals = tracee.signals()?;
        Ok((signals.pending | signals.ignored) & signal_bit(SIGTRAP) == 0)
    }

    fn new(tracee: Tracee) -> Result<Stepper, ProcessError> {
        let original_mask = tracee.signal_mask()?;
        tracee.set_signal_mask(original_mask & !signal_bit(SIGTRAP))?;
        Ok(Stepper { tracee, original_mask })
    }

    /// Executes one instruction. Returns the stop if the thread would also have stopped without being stepped.
    fn step(&self) -> Result<Option<Stop>, ProcessError> {
        let stop = self.tracee.step()?;
        Ok((stop != Stop::Signal(SIGTRAP)).then_some(stop))
    }

    /// Executes `count` instructions that have already been executed in the same states without a stop.
    fn step_in_cycle(&self, count: u64) -> Result<(), ProcessError> {
        for _ in 0..count {
            match self.step()? {
                None => {}
                Some(Stop::Exit(_)) => return Err(ProcessError::Killed),
                Some(_) => {
                    let feature = "changing the protection of memory on which a thread spins";
                    return Err(ProcessError::Unsupported(feature.into()));
                }
            }
        }
        Ok(())
    }
}

impl Drop for Stepper {
    fn drop(&mut self) {
        // This fails only if the thread no longer exists.
        let _ = self.tracee.set_signal_mask(self.original_mask);
    }
}
