//! The instructions that a thread has executed while it was stepped, regarded as one iteration of a loop.

use super::instruction::{Accesses, STATUS_FLAGS};
use super::memory::Changes;
use nix::libc::user_regs_struct;

/// The registers other than the status flags and those for vectors and floating point.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct GeneralRegisters([u64; 20]);

impl From<&user_regs_struct> for GeneralRegisters {
    #[rustfmt::skip]
    fn from(all: &user_regs_struct) -> GeneralRegisters {
        // The trap flag and the resume flag tell how the thread was stopped.
        const DEBUG_FLAGS: u64 = (1 << 8) | (1 << 16);

        GeneralRegisters([
            all.rip, all.rsp, all.rbp, all.rax, all.rbx, all.rcx, all.rdx, all.rsi, all.rdi,
            all.r8, all.r9, all.r10, all.r11, all.r12, all.r13, all.r14, all.r15,
            all.fs_base, all.gs_base, all.eflags & !(DEBUG_FLAGS | STATUS_FLAGS),
        ])
    }
}

/// An executed instruction, with the registers before it.
struct Step {
    registers: GeneralRegisters,
    flags: u64,
    accesses: Accesses,
}

#[derive(Default)]
pub(super) struct Iteration(Vec<Step>);

impl Iteration {
    pub(super) fn push(&mut self, registers: &user_regs_struct, accesses: Accesses) {
        self.0.push(Step {
            registers: registers.into(),
            flags: registers.eflags,
            accesses,
        });
    }

    pub(super) fn length(&self) -> u64 {
        self.0.len() as u64
    }

    /// Returns `true` if these are the first step's registers, apart from flags that the loop does not use.
    pub(super) fn starts_with(&self, registers: &user_regs_struct) -> bool {
        let first = &self.0[0];
        let changed_flags = (first.flags ^ registers.eflags) & STATUS_FLAGS;
        first.registers == registers.into() && self.live_flags(0, changed_flags) == 0
    }

    /// Returns those of `flags` that the loop reads before it writes them, starting at the step with this index.
    fn live_flags(&self, index: usize, mut flags: u64) -> u64 {
        let (earlier, later) = self.0.split_at(index);

        let mut live = 0;
        for step in later.iter().chain(earlier) {
            live |= flags & step.accesses.read_flags;
            flags &= !step.accesses.written_flags;
            if flags == 0 {
                break;
            }
        }
        live
    }

    /// Returns `true` if the loop only adds to the changed words, and cannot find out their values.
    pub(super) fn is_independent_of(&self, changes: &Changes) -> bool {
        self.0.iter().enumerate().all(|(index, Step { accesses, .. })| {
            let mut changed = accesses.words.iter().filter(|word| changes.contains(**word));
            changed.all(|word| {
                accesses.incremented_word == Some(*word) && self.live_flags(index + 1, accesses.written_flags) == 0
            })
        })
    }

    /// Returns the indices of the steps that have the smallest registers.
    pub(super) fn smallest_steps(&self) -> Vec<u64> {
        let smallest = self.0.iter().map(|step| step.registers).min();
        let has_smallest = |index: &u64| Some(self.0[*index as usize].registers) == smallest;
        (0..self.length()).filter(has_smallest).collect()
    }

    /// Returns the status flags that are set before the step with this index, and that the loop uses.
    pub(super) fn flags(&self, index: u64) -> u64 {
        let index = index as usize;
        self.live_flags(index, self.0[index].flags & STATUS_FLAGS)
    }
}
