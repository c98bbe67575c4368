//! Finds the memory and the flags that the next instruction of a thread accesses.

use crate::linux::raw::PAGE_BYTES;
use crate::linux::tracee::Tracee;
use iced_x86::{
    Decoder, DecoderOptions, FlowControl, Instruction, InstructionInfoFactory, Mnemonic, OpKind, Register, RflagsBits,
    UsedMemory,
};
use nix::libc::user_regs_struct;
use std::ops::Range;

const MAX_INSTRUCTION_BYTES: usize = 15;

/// The size of an aligned word, which is the unit in which memory is compared.
pub(super) const WORD_BYTES: usize = size_of::<u64>();

/// What one execution of an instruction accesses, apart from registers.
pub(super) struct Accesses {
    /// The addresses of the words that it reads or writes, including those of its own code.
    pub words: Vec<u64>,
    /// The word to which it adds a number, without copying that word anywhere.
    pub incremented_word: Option<u64>,
    /// Status flags, as bits of `rflags`.
    pub read_flags: u64,
    pub written_flags: u64,
}

impl Accesses {
    /// Returns `None` if the accesses are unknown, or if the instruction must not be single-stepped.
    pub(super) fn of_next_instruction(tracee: Tracee, registers: &user_regs_struct) -> Option<Accesses> {
        let instruction = decode(tracee, registers.rip)?;
        if enters_kernel(&instruction) || exposes_trap_flag(&instruction) || indexes_bit_string(&instruction) {
            return None;
        }

        let mut words = Vec::new();
        for operand in InstructionInfoFactory::new().info(&instruction).used_memory() {
            words.extend(covering_words(operand_range(&instruction, operand, registers)?));
        }
        let incremented_word = match words[..] {
            [word] if adds_to_word(&instruction) => Some(word),
            _ => None,
        };
        words.extend(covering_words(instruction.ip()..instruction.next_ip()));

        Some(Accesses {
            words,
            incremented_word,
            read_flags: status_flags(instruction.rflags_read()),
            written_flags: status_flags(instruction.rflags_modified()),
        })
    }
}

/// The bits of `rflags` that hold the results of arithmetic.
pub(super) const STATUS_FLAGS: u64 = 0b1000_1101_0101;

/// Converts the decoder's set of flags to bits of [`STATUS_FLAGS`].
fn status_flags(flags: u32) -> u64 {
    let positions = [
        (RflagsBits::CF, 0),
        (RflagsBits::PF, 2),
        (RflagsBits::AF, 4),
        (RflagsBits::ZF, 6),
        (RflagsBits::SF, 7),
        (RflagsBits::OF, 11),
    ];
    positions
        .iter()
        .filter(|(flag, _)| flags & flag != 0)
        .map(|(_, position)| 1 << position)
        .sum()
}

fn covering_words(bytes: Range<u64>) -> impl Iterator<Item = u64> {
    let first = bytes.start - bytes.start % WORD_BYTES as u64;
    (first..bytes.end).step_by(WORD_BYTES)
}

fn adds_to_word(instruction: &Instruction) -> bool {
    use Mnemonic::{Add, Dec, Inc, Sub};
    matches!(instruction.mnemonic(), Add | Dec | Inc | Sub)
        && instruction.op0_kind() == OpKind::Memory
        && instruction.memory_size().size() == WORD_BYTES
}

fn decode(tracee: Tracee, address: u64) -> Option<Instruction> {
    // The next page may be unmapped.
    let rest_of_page = PAGE_BYTES - address as usize % PAGE_BYTES;
    let code = tracee
        .read_slice::<u8>(address, MAX_INSTRUCTION_BYTES)
        .or_else(|_| tracee.read_slice(address, rest_of_page))
        .ok()?;

    let instruction = Decoder::with_ip(u64::BITS, &code, address, DecoderOptions::NONE).decode();
    (!instruction.is_invalid()).then_some(instruction)
}

/// The kernel has state that the simulator cannot compare.
fn enters_kernel(instruction: &Instruction) -> bool {
    matches!(instruction.mnemonic(), Mnemonic::Syscall | Mnemonic::Sysenter)
        || instruction.flow_control() == FlowControl::Interrupt
}

/// A program that saved or restored its flags during a step would keep the flag that causes the step.
fn exposes_trap_flag(instruction: &Instruction) -> bool {
    use Mnemonic::{Iretq, Popf, Popfq, Pushf, Pushfq};
    matches!(instruction.mnemonic(), Pushf | Pushfq | Popf | Popfq | Iretq)
}

/// An index in a register can select a bit outside the operand.
fn indexes_bit_string(instruction: &Instruction) -> bool {
    use Mnemonic::{Bt, Btc, Btr, Bts};
    matches!(instruction.mnemonic(), Bt | Btc | Btr | Bts)
        && instruction.op0_kind() == OpKind::Memory
        && instruction.op1_kind() == OpKind::Register
}

fn operand_range(instruction: &Instruction, operand: &UsedMemory, registers: &user_regs_struct) -> Option<Range<u64>> {
    // A step executes one iteration of an instruction with a `rep` prefix.
    let length = if instruction.is_string_instruction() {
        instruction.memory_size().size()
    } else {
        operand.memory_size().size()
    };
    // The length is variable, as for `xsave`.
    if length == 0 {
        return None;
    }

    let start = operand.virtual_address(0, |register, _, _| address_component(register, registers))?;
    Some(start..start.checked_add(length as u64)?)
}

/// Returns the value of a general register, or the base of a segment.
fn address_component(register: Register, registers: &user_regs_struct) -> Option<u64> {
    let full_value = match register.full_register() {
        Register::CS | Register::DS | Register::ES | Register::SS => return Some(0),
        Register::FS => return Some(registers.fs_base),
        Register::GS => return Some(registers.gs_base),
        Register::RAX => registers.rax,
        Register::RBX => registers.rbx,
        Register::RCX => registers.rcx,
        Register::RDX => registers.rdx,
        Register::RSI => registers.rsi,
        Register::RDI => registers.rdi,
        Register::RBP => registers.rbp,
        Register::RSP => registers.rsp,
        Register::R8 => registers.r8,
        Register::R9 => registers.r9,
        Register::R10 => registers.r10,
        Register::R11 => registers.r11,
        Register::R12 => registers.r12,
        Register::R13 => registers.r13,
        Register::R14 => registers.r14,
        Register::R15 => registers.r15,
        _ => return None,
    };

    let unused_bits = u64::BITS as usize - 8 * register.size();
    Some(full_value & (u64::MAX >> unused_bits))
}
