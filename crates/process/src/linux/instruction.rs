//! Finds the memory that the next instruction of a thread accesses.

use super::raw::PAGE_BYTES;
use super::tracee::Tracee;
use iced_x86::{
    Decoder, DecoderOptions, FlowControl, Instruction, InstructionInfoFactory, Mnemonic, OpKind, Register, UsedMemory,
};
use nix::libc::user_regs_struct;
use std::ops::Range;

const MAX_INSTRUCTION_BYTES: usize = 15;

/// Returns the addresses that the next instruction reads or writes, including its own.
///
/// Returns `None` if they are unknown, or if the instruction must not be single-stepped.
pub(super) fn accessed_memory(tracee: Tracee, registers: &user_regs_struct) -> Option<Vec<Range<u64>>> {
    let instruction = decode(tracee, registers.rip)?;
    if enters_kernel(&instruction) || exposes_trap_flag(&instruction) || indexes_bit_string(&instruction) {
        return None;
    }

    let mut ranges = Vec::new();
    ranges.push(instruction.ip()..instruction.next_ip());
    for operand in InstructionInfoFactory::new().info(&instruction).used_memory() {
        ranges.push(operand_range(&instruction, operand, registers)?);
    }
    Some(ranges)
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
