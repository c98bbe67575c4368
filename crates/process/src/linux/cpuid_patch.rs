//! Makes `cpuid` fault on processors that cannot trap it, by changing the instruction in each program and library.
//!
//! Code can contain data, so only functions are decoded: those in a file's unwind table, and those of Go, which has
//! none. This leaves out code that is generated at run time.

use super::raw;
use super::tracee::Tracee;
use crate::ProcessError;
use crate::error::cannot;
use elf::ElfBytes;
use elf::endian::LittleEndian;
use gimli::{BaseAddresses, CieOrFde, EhFrame, UnwindSection};
use iced_x86::{Code, Decoder, DecoderOptions};
use std::collections::BTreeMap;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{LazyLock, Mutex};

/// The encoding of `cpuid`.
pub(super) const CPUID: [u8; 2] = [0x0f, 0xa2];
/// What replaces it: the privileged instruction `hlt`, and a byte that does not otherwise follow it.
pub(super) const PATCHED_CPUID: [u8; 2] = [0xf4, 0xa2];

/// Whether programs are patched. `SCHISM_PATCH_CPUID` forces this on any processor.
pub(super) static IS_NEEDED: LazyLock<bool> =
    LazyLock::new(|| std::env::var_os("SCHISM_PATCH_CPUID").is_some() || !raw::can_trap_cpuid());

/// The device, inode and modification time of a file.
type FileVersion = (u64, u64, i64, i64);

/// The results of [`find_instructions`].
static SCANNED_FILES: Mutex<BTreeMap<FileVersion, Option<Vec<u64>>>> = Mutex::new(BTreeMap::new());

/// Patches the code that the process has mapped from files, or only the mapping at `address`. Returns `false` if a file
/// could not be searched.
pub(super) fn apply(tracee: Tracee, address: Option<u64>) -> Result<bool, ProcessError> {
    let maps = std::fs::read(tracee.proc_path("maps")).map_err(cannot("read the mappings of a process"))?;
    let mut is_complete = true;
    for (range, first_offset, path) in String::from_utf8_lossy(&maps).lines().filter_map(parse_code_mapping) {
        if address.is_some_and(|address| !range.contains(&address)) {
            continue;
        }
        let offsets = find_in_file(&tracee.proc_path(&format!("root{path}")));
        is_complete &= offsets.is_some();
        let addresses = offsets
            .iter()
            .flatten()
            .filter_map(|offset| Some(range.start + offset.checked_sub(first_offset)?));
        for address in addresses.filter(|address| range.contains(address)) {
            // An aligned word does not extend beyond the mapping.
            let mut word = tracee.read_code(address & !7)?.to_le_bytes();
            word[address as usize % 8] = PATCHED_CPUID[0];
            tracee.write_code(address & !7, u64::from_le_bytes(word))?;
        }
    }
    Ok(is_complete)
}

/// Parses a line of `/proc/PID/maps` into the addresses, offset and path of a private, executable mapping of a file.
fn parse_code_mapping(line: &str) -> Option<(Range<u64>, u64, &str)> {
    let hex = |text| u64::from_str_radix(text, 16).ok();
    let mut fields = line.split(' ');
    let (start, end) = fields.next()?.split_once('-')?;
    fields.next().filter(|permissions| permissions.ends_with("xp"))?;
    Some((hex(start)?..hex(end)?, hex(fields.next()?)?, &line[line.find('/')?..]))
}

fn find_in_file(path: &Path) -> Option<Vec<u64>> {
    let metadata = path.metadata().ok()?;
    let version = (metadata.dev(), metadata.ino(), metadata.mtime(), metadata.mtime_nsec());
    let mut files = SCANNED_FILES.lock().ok()?;
    files
        .entry(version)
        .or_insert_with(|| find_instructions(&std::fs::read(path).ok()?))
        .clone()
}

/// Returns the offsets of the `cpuid` instructions in an ELF file, or `None` if its functions are unknown.
fn find_instructions(file: &[u8]) -> Option<Vec<u64>> {
    let elf = ElfBytes::<LittleEndian>::minimal_parse(file).ok()?;
    let functions = match (unwind_table_functions(&elf), go_functions(&elf)) {
        (None, None) => return None,
        (listed, go) => listed.into_iter().chain(go).flatten(),
    };
    let mut offsets = Vec::new();
    for function in functions {
        let code = file.get(function.clone())?;
        if code.windows(2).any(|bytes| bytes == CPUID) {
            let instructions = Decoder::with_ip(64, code, function.start as u64, DecoderOptions::NONE).into_iter();
            // What follows an invalid instruction may be data, which must not be changed.
            let valid = instructions.take_while(|found| !found.is_invalid());
            offsets.extend(
                valid
                    .filter(|found| found.code() == Code::Cpuid && found.len() == 2)
                    .map(|found| found.ip()),
            );
        }
    }
    Some(offsets)
}

/// Returns the ranges of offsets of the functions in `.eh_frame`.
fn unwind_table_functions(elf: &ElfBytes<LittleEndian>) -> Option<Vec<Range<usize>>> {
    let segments: Vec<_> = elf
        .segments()?
        .iter()
        .filter(|segment| segment.p_type == elf::abi::PT_LOAD)
        .collect();
    let header = elf.section_header_by_name(".eh_frame").ok()??;
    let table = EhFrame::new(elf.section_data(&header).ok()?.0, gimli::LittleEndian);
    let bases = BaseAddresses::default().set_eh_frame(header.sh_addr);
    let (mut entries, mut functions) = (table.entries(&bases), Vec::new());
    while let Some(entry) = entries.next().ok()? {
        let CieOrFde::Fde(entry) = entry else { continue };
        let function = entry.parse(EhFrame::cie_from_offset).ok()?;
        let start = function.initial_address();
        let segment = segments
            .iter()
            .find(|segment| start.wrapping_sub(segment.p_vaddr) < segment.p_filesz);
        let offset = segment.map(|segment| (segment.p_offset + (start - segment.p_vaddr)) as usize);
        functions.extend(offset.map(|offset| offset..offset + function.len() as usize));
    }
    Some(functions)
}

/// Returns the beginnings of the functions of a Go program that may contain `cpuid`. The format of Go's own table
/// changes between releases, but its linker always aligns functions to 16 bytes, and pads them with `int3`.
fn go_functions(elf: &ElfBytes<LittleEndian>) -> Option<Vec<Range<usize>>> {
    // Only short assembly functions use the instruction, but one may follow another without padding.
    const MAX_DISTANCE_BYTES: usize = 1024;
    const INT3: u8 = 0xcc;
    let section = |name| elf.section_header_by_name(name).ok().flatten();
    let header = section(".go.buildinfo")
        .or(section(".gopclntab"))
        .and(section(".text"))?;
    let (code, offset) = (elf.section_data(&header).ok()?.0, header.sh_offset as usize);
    let function = |found: usize| {
        let mut starts = (found.saturating_sub(MAX_DISTANCE_BYTES)..=found).rev();
        let start = starts.find(|start| (offset + start).is_multiple_of(16) && code[..*start].ends_with(&[INT3]))?;
        Some(offset + start..offset + found + CPUID.len())
    };
    let candidates = code.windows(2).enumerate().filter(|(_, bytes)| *bytes == CPUID);
    Some(candidates.filter_map(|(found, _)| function(found)).collect())
}
