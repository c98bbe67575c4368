//! Finds out whether a thread spins, in a way that the thread cannot observe.
//!
//! A thread that has run for a while without a stop is interrupted and single-stepped. If its registers and all memory
//! that it accesses return to the same values, it is in a *cycle*, which only another thread or a signal can end.
//! Otherwise it continues as if nothing had happened.
//!
//! The moment of the interruption depends on the real machine, but the states of the cycle do not. Positions in the
//! cycle are therefore counted from its smallest state.
//!
//! A cycle may also add to 64-bit counters in memory that it never reads, as MongoDB does for its statistics. They are
//! given the values that they would have after a longer, reproducible number of iterations. A loop that counts in any
//! other way has no reference point.

mod instruction;
mod iteration;
mod memory;
mod stepper;

use super::tracee::{Stop, Tracee};
use super::watchdog::{MAX_CPU_TIME, TimeSlice};
use crate::ProcessError;
use crate::error::cannot;
use instruction::Accesses;
use iteration::Iteration;
use memory::{Changes, Memory};
use nix::errno::Errno;
use std::time::Duration;
use stepper::Stepper;

/// The CPU time before the first search for a cycle, and the number of instructions in that search. Both double after
/// each search, so that a computation spends a bounded fraction of its time in them.
const FIRST_SLICE: Duration = Duration::from_millis(5);
const FIRST_SEARCH_STEPS: u64 = 64;
/// The number of searches, which is fixed so that every machine finds the same cycles. Their slices add up to
/// [`MAX_CPU_TIME`], and the last has 65,536 steps.
const SEARCHES: u32 = 11;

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
    let mut iteration = Iteration::default();

    for _ in 0..max_steps {
        let Some(accesses) = Accesses::of_next_instruction(tracee, &registers) else {
            break;
        };
        if initial_memory.add(tracee, &accesses.words).is_err() {
            break;
        }
        iteration.push(&registers, accesses);

        if let Some(stop) = stepper.step()? {
            return Ok(Some(Progress::Stopped(stop)));
        }
        registers = tracee.registers()?;

        if iteration.starts_with(&registers)
            && let Ok(changes) = initial_memory.changes(tracee)
            && iteration.is_independent_of(&changes)
            && tracee.vector_registers()? == initial_vector_registers
        {
            let cycle = Cycle::new(&stepper, &iteration, initial_memory, &changes)?;
            return Ok(cycle.map(Progress::Spinning));
        }
    }
    Ok(None)
}

fn memory_error(error: Errno) -> ProcessError {
    cannot("access the memory of a spinning thread")(error)
}

/// Steps a thread from the start of `iteration` to its smallest state.
fn move_to_smallest_state(stepper: &Stepper, iteration: &Iteration, memory: &Memory) -> Result<(), ProcessError> {
    let tracee = stepper.tracee;

    // Several states can have the same general registers, so visit each of those to compare the rest.
    let mut states = Vec::new();
    let mut position = 0;
    for index in iteration.smallest_steps() {
        stepper.step_in_cycle(index - position)?;
        position = index;

        let words = memory.read_again(tracee).map_err(memory_error)?;
        states.push((iteration.flags(index), words, tracee.vector_registers()?, index));
    }

    let (.., smallest) = states.iter().min().expect("an iteration should have a step");
    let length = iteration.length();
    stepper.step_in_cycle((smallest + length - position) % length)
}

/// A sequence of states that a thread repeats until something else changes the memory that it accesses.
pub(super) struct Cycle {
    tracee: Tracee,
    /// The number of instructions.
    pub length: u64,
    /// The accessed memory other than counters, as the thread has left it.
    memory: Memory,
}

impl Cycle {
    /// Moves a thread that has just completed `iteration` to a state that does not depend on how long it has spun.
    /// Returns `None` if its counters prevent that.
    fn new(
        stepper: &Stepper,
        iteration: &Iteration,
        mut memory: Memory,
        counters: &Changes,
    ) -> Result<Option<Cycle>, ProcessError> {
        let tracee = stepper.tracee;
        let length = iteration.length();

        memory.remove(counters);
        move_to_smallest_state(stepper, iteration, &memory)?;

        if !counters.is_empty() {
            if !counters.skip_iterations(tracee).map_err(memory_error)? {
                return Ok(None);
            }
            // Replace the flags that were computed from the old values. A signal handler could see them.
            stepper.step_in_cycle(length)?;
        }
        Ok(Some(Cycle { tracee, length, memory }))
    }

    /// Executes this many instructions. The cycle must not have ended.
    pub(super) fn advance(&mut self, steps: u64) -> Result<(), ProcessError> {
        Stepper::new(self.tracee)?.step_in_cycle(steps % self.length)?;
        self.memory = self.memory.read_again(self.tracee).map_err(memory_error)?;
        Ok(())
    }

    /// Returns `true` if the accessed memory has changed since [`Cycle::advance`].
    pub(super) fn may_have_ended(&self) -> bool {
        self.memory.read_again(self.tracee).as_ref() != Ok(&self.memory)
    }
}
