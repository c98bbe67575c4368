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
use std::io;
use syscalls::Sysno;

/// The code segment of 64-bit programs.
const USER_CODE_SEGMENT: u64 = 0x33;

/// Prepares a process that is at [`Stop::Exec`](super::tracee::Stop::Exec).
pub(super) fn prepare(tracee: Tracee, random_bytes: [u8; 16]) -> Result<(), ProcessError> {
    tracee.finish_syscall()?;
    if tracee.registers()?.cs != USER_CODE_SEGMENT {
        return Err(ProcessError::Unsupported("32-bit programs".into()));
    }
    let auxv = std::fs::read(tracee.proc_path("auxv")).map_err(cannot("read the auxiliary vector"))?;
    let mut entries = auxv.chunks_exact(16).map(bytemuck::pod_read_unaligned::<[u64; 2]>);
    let random_address = entries
        .clone()
        .find(|[key, _]| *key == libc::AT_RANDOM)
        .map_or(0, |[_, value]| value);
    tracee
        .write_optional(random_address, random_bytes)
        .map_err(cannot("seed a program"))?;

    let injector = Injector::new(tracee)?;
    let call = |syscall, args: &[Arg]| injector.call("map the simulated clock", syscall, args);
    let fd = call(Sysno::open, &[Str(CLOCK_FILE), Int(libc::O_RDWR.into())])?;
    let protection = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
    let code = call(
        Sysno::mmap,
        &[0, 2 * PAGE_BYTES as i64, protection.into(), libc::MAP_SHARED.into(), fd].map(Int),
    )?;
    call(Sysno::close, &[Int(fd)])?;
    if !*cpuid_patch::IS_NEEDED {
        injector.call("trap `cpuid`", Sysno::arch_prctl, &[Int(ARCH_SET_CPUID.into()), Int(0)])?;
    }
    injector.restore()?;

    // A program without a vDSO makes system calls instead.
    let Some([_, vdso]) = entries.find(|[key, _]| *key == libc::AT_SYSINFO_EHDR) else {
        return Ok(());
    };
    for (function, offset) in find_vdso_functions(tracee, vdso).map_err(cannot("parse the vDSO"))? {
        const JUMP_OPCODE: u64 = 0xe9;
        const JUMP_BYTES: u64 = 5;
        let distance = (code as u64 + offset).wrapping_sub(function + JUMP_BYTES) as u32;
        let following = tracee.read_code(function)? & u64::MAX << (8 * JUMP_BYTES);
        tracee.write_code(function, JUMP_OPCODE | u64::from(distance) << 8 | following)?;
    }
    Ok(())
}

/// Returns the address of each function to replace in the vDSO at `base`, and the offset of its replacement.
fn find_vdso_functions(tracee: Tracee, base: u64) -> io::Result<Vec<(u64, u64)>> {
    // The image ends with the section headers. These are the offsets of `e_shoff` and `e_shnum`.
    let length = tracee.read::<u64>(base + 40)? as usize + 64 * usize::from(tracee.read::<u16>(base + 60)?);
    let image = tracee.read_slice::<u8>(base, length)?;
    let table = ElfBytes::<LittleEndian>::minimal_parse(&image).and_then(|elf| elf.dynamic_symbol_table());
    let (symbols, names) = table.ok().flatten().ok_or(io::ErrorKind::InvalidData)?;
    let functions = symbols.iter().filter_map(|symbol| {
        let name = names.get(symbol.st_name as usize).ok()?;
        VDSO_FUNCTIONS
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, offset)| (base + symbol.st_value, *offset))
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
/// counter runs at 1 GHz, and is at `now_ns`. Returns `None` if the signal has another cause.
pub(super) fn emulate_instruction(tracee: Tracee, now_ns: u64) -> Result<Option<Instruction>, ProcessError> {
    if tracee.signal_code()? != libc::SI_KERNEL {
        return Ok(None);
    }
    let registers = tracee.registers()?;
    let with_time = user_regs_struct {
        rax: now_ns & 0xffff_ffff,
        rdx: now_ns >> 32,
        ..registers
    };
    let (instruction, emulated) = match tracee.read::<[u8; 3]>(registers.rip) {
        Ok([0x0f, 0x31, _]) => (
            Instruction::Rdtsc,
            user_regs_struct {
                rip: registers.rip + 2,
                ..with_time
            },
        ),
        // rdtscp
        Ok([0x0f, 0x01, 0xf9]) => (
            Instruction::Rdtsc,
            user_regs_struct {
                rip: registers.rip + 3,
                rcx: 0,
                ..with_time
            },
        ),
        Ok([first, second, _]) if [CPUID, PATCHED_CPUID].contains(&[first, second]) => {
            let [rax, rbx, rcx, rdx] = hardware::cpuid(registers.rax as u32, registers.rcx as u32).map(u64::from);
            (
                Instruction::Cpuid,
                user_regs_struct {
                    rip: registers.rip + 2,
                    rax,
                    rbx,
                    rcx,
                    rdx,
                    ..registers
                },
            )
        }
        _ => return Ok(None),
    };
    tracee.set_registers(emulated).map(|()| Some(instruction))
}
