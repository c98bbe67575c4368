//! Redirects the clocks and entropy that a program can read without a system call: the vDSO, the random bytes in the
//! auxiliary vector, and the `rdtsc` and `rdrand` instructions.

use super::clock::CLOCK_FILE;
use super::cpuid_patch::{self, CPUID, PATCHED_CPUID};
use super::hardware;
use super::injector::Arg::{Int, Str};
use super::injector::{Arg, Injector};
use super::raw::{ARCH_SET_CPUID, PAGE_BYTES, VDSO_FUNCTIONS};
use super::tracee::Tracee;
use crate::ProcessError;
use crate::error::cannot;
use elf::ElfBytes;
use elf::endian::LittleEndian;
use nix::libc::{self, user_regs_struct};
use schism_trace::time::DurationExt;
use std::io;
use std::time::Duration;
use syscalls::Sysno;

/// The code segment of 64-bit programs.
const USER_CODE_SEGMENT: u64 = 0x33;
/// The encodings of the instructions that read the time stamp counter.
const RDTSC: [u8; 2] = [0x0f, 0x31];
const RDTSCP: [u8; 3] = [0x0f, 0x01, 0xf9];

/// Prepares a process that is at [`Stop::Exec`](super::tracee::Stop::Exec).
pub(super) fn prepare(tracee: Tracee, random_bytes: [u8; 16]) -> Result<(), ProcessError> {
    tracee.finish_syscall()?;
    if tracee.registers()?.cs != USER_CODE_SEGMENT {
        return Err(ProcessError::Unsupported("32-bit programs".into()));
    }

    let auxv = std::fs::read(tracee.proc_path("auxv")).map_err(cannot("read the auxiliary vector"))?;
    let random_address = auxiliary_value(&auxv, libc::AT_RANDOM).unwrap_or(0);
    tracee
        .write_optional(random_address, random_bytes)
        .map_err(cannot("seed a program"))?;

    let injector = Injector::new(tracee)?;
    let clock_code = map_clock(&injector)?;
    let can_trap_cpuid = !*cpuid_patch::IS_NEEDED;
    if can_trap_cpuid {
        let disabled = Int(0);
        injector.call(
            "trap `cpuid`",
            Sysno::arch_prctl,
            &[Int(ARCH_SET_CPUID.into()), disabled],
        )?;
    }
    injector.restore()?;

    // A program without a vDSO makes system calls instead.
    match auxiliary_value(&auxv, libc::AT_SYSINFO_EHDR) {
        Some(vdso) => redirect_vdso(tracee, vdso, clock_code),
        None => Ok(()),
    }
}

/// Returns the value of an entry of the auxiliary vector. See getauxval(3).
fn auxiliary_value(auxv: &[u8], wanted: u64) -> Option<u64> {
    let (entries, _) = auxv.as_chunks();
    let mut entries = entries.iter().copied().map(bytemuck::cast::<[u8; 16], [u64; 2]>);
    entries.find(|[key, _]| *key == wanted).map(|[_, value]| value)
}

/// Maps the code and the data of the clock into the process, and returns their address.
fn map_clock(injector: &Injector) -> Result<u64, ProcessError> {
    let call = |syscall, args: &[Arg]| injector.call("map the simulated clock", syscall, args);
    let fd = call(Sysno::open, &[Str(CLOCK_FILE), Int(libc::O_RDWR.into())])?;
    let protection = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
    let code = call(
        Sysno::mmap,
        &[0, 2 * PAGE_BYTES as i64, protection.into(), libc::MAP_SHARED.into(), fd].map(Int),
    )?;
    call(Sysno::close, &[Int(fd)])?;
    Ok(code as u64)
}

/// Overwrites the start of each function of the vDSO with a jump to its replacement in `clock_code`.
fn redirect_vdso(tracee: Tracee, vdso: u64, clock_code: u64) -> Result<(), ProcessError> {
    const JUMP_OPCODE: u64 = 0xe9;
    const JUMP_BYTES: u64 = 5;

    for (function, offset) in find_vdso_functions(tracee, vdso).map_err(cannot("parse the vDSO"))? {
        let distance = (clock_code + offset).wrapping_sub(function + JUMP_BYTES) as u32;
        let jump = JUMP_OPCODE | (u64::from(distance) << 8);
        let following = tracee.read_code(function)? & (u64::MAX << (8 * JUMP_BYTES));
        tracee.write_code(function, jump | following)?;
    }
    Ok(())
}

/// Returns the address of each function to replace in the vDSO at `base`, and the offset of its replacement.
fn find_vdso_functions(tracee: Tracee, base: u64) -> io::Result<Vec<(u64, u64)>> {
    const E_SHOFF: u64 = 40;
    const E_SHNUM: u64 = 60;
    const SECTION_HEADER_BYTES: usize = 64;

    // The image ends with the section headers.
    let headers_offset = tracee.read::<u64>(base + E_SHOFF)? as usize;
    let header_count = usize::from(tracee.read::<u16>(base + E_SHNUM)?);
    let image = tracee.read_slice::<u8>(base, headers_offset + header_count * SECTION_HEADER_BYTES)?;

    let table = ElfBytes::<LittleEndian>::minimal_parse(&image).and_then(|elf| elf.dynamic_symbol_table());
    let (symbols, names) = table.ok().flatten().ok_or(io::ErrorKind::InvalidData)?;
    let functions = symbols.iter().filter_map(|symbol| {
        let name = names.get(symbol.st_name as usize).ok()?;
        let (_, offset) = VDSO_FUNCTIONS.iter().find(|(known, _)| *known == name)?;
        Some((base + symbol.st_value, *offset))
    });
    Ok(functions.collect())
}

/// An instruction that the simulator emulates.
#[derive(PartialEq)]
pub(super) enum Instruction {
    Rdtsc,
    Cpuid,
}

/// Emulates the instruction that caused a `SIGSEGV`, if it is one that the simulator has disabled. The time stamp
/// counter runs at 1 GHz, and shows `uptime`. Returns `None` if the signal has another cause.
pub(super) fn emulate_instruction(tracee: Tracee, uptime: Duration) -> Result<Option<Instruction>, ProcessError> {
    if tracee.signal_code()? != libc::SI_KERNEL {
        return Ok(None);
    }
    let mut registers = tracee.registers()?;
    let Ok(code) = tracee.read::<[u8; 3]>(registers.rip) else {
        return Ok(None);
    };

    let instruction = if code.starts_with(&RDTSC) {
        set_time_stamp(&mut registers, uptime);
        registers.rip += RDTSC.len() as u64;
        Instruction::Rdtsc
    } else if code == RDTSCP {
        set_time_stamp(&mut registers, uptime);
        // The ID of the CPU.
        registers.rcx = 0;
        registers.rip += RDTSCP.len() as u64;
        Instruction::Rdtsc
    } else if code.starts_with(&CPUID) || code.starts_with(&PATCHED_CPUID) {
        set_cpuid_result(&mut registers);
        registers.rip += CPUID.len() as u64;
        Instruction::Cpuid
    } else {
        return Ok(None);
    };

    tracee.set_registers(registers)?;
    Ok(Some(instruction))
}

fn set_time_stamp(registers: &mut user_regs_struct, uptime: Duration) {
    let cycles = uptime.whole_nanos();
    registers.rax = cycles & 0xffff_ffff;
    registers.rdx = cycles >> 32;
}

fn set_cpuid_result(registers: &mut user_regs_struct) {
    let [eax, ebx, ecx, edx] = hardware::cpuid(registers.rax as u32, registers.rcx as u32);
    registers.rax = eax.into();
    registers.rbx = ebx.into();
    registers.rcx = ecx.into();
    registers.rdx = edx.into();
}
