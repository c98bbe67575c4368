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
use gimli::{BaseAddresses, CieOrFde, CommonInformationEntry, EhFrame, UnwindSection};
use iced_x86::{Code, Decoder, DecoderOptions};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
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

/// Identifies the contents of a file.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FileVersion {
    device: u64,
    inode: u64,
    modified_s: i64,
    modified_subsec_ns: i64,
}

/// A private, executable mapping of a file.
struct CodeMapping<'a> {
    addresses: Range<u64>,
    /// The offset in the file that is mapped at the first address.
    offset: u64,
    path: &'a str,
}

impl CodeMapping<'_> {
    /// Returns the address at which an offset of the file is mapped, if any.
    fn address_of(&self, offset: u64) -> Option<u64> {
        let address = self.addresses.start + offset.checked_sub(self.offset)?;
        self.addresses.contains(&address).then_some(address)
    }
}

/// The results of [`find_instructions`].
static SCANNED_FILES: Mutex<BTreeMap<FileVersion, Option<Vec<u64>>>> = Mutex::new(BTreeMap::new());

/// Patches the code that the process has mapped from files, or only the mapping at `address`. Returns `false` if a file
/// could not be searched.
pub(super) fn apply(tracee: Tracee, address: Option<u64>) -> Result<bool, ProcessError> {
    let maps = std::fs::read(tracee.proc_path("maps")).map_err(cannot("read the mappings of a process"))?;

    let mut is_complete = true;
    for mapping in String::from_utf8_lossy(&maps).lines().filter_map(parse_code_mapping) {
        if address.is_some_and(|address| !mapping.addresses.contains(&address)) {
            continue;
        }
        let Some(offsets) = find_in_file(&tracee.proc_path(&format!("root{}", mapping.path))) else {
            is_complete = false;
            continue;
        };
        for address in offsets.into_iter().filter_map(|offset| mapping.address_of(offset)) {
            patch_instruction(tracee, address)?;
        }
    }
    Ok(is_complete)
}

fn patch_instruction(tracee: Tracee, address: u64) -> Result<(), ProcessError> {
    // An aligned word does not extend beyond the mapping.
    let aligned = address & !7;
    let mut word = tracee.read_code(aligned)?.to_le_bytes();
    word[address as usize % 8] = PATCHED_CPUID[0];
    tracee.write_code(aligned, u64::from_le_bytes(word))
}

/// Parses a line of `/proc/PID/maps`. Returns `None` for other kinds of mapping.
fn parse_code_mapping(line: &str) -> Option<CodeMapping<'_>> {
    let hex = |text| u64::from_str_radix(text, 16).ok();
    let mut fields = line.split(' ');
    let (start, end) = fields.next()?.split_once('-')?;
    let permissions = fields.next()?;
    let offset = fields.next()?;
    if !permissions.ends_with("xp") {
        return None;
    }

    Some(CodeMapping {
        addresses: hex(start)?..hex(end)?,
        offset: hex(offset)?,
        path: &line[line.find('/')?..],
    })
}

fn find_in_file(path: &Path) -> Option<Vec<u64>> {
    let metadata = path.metadata().ok()?;
    let version = FileVersion {
        device: metadata.dev(),
        inode: metadata.ino(),
        modified_s: metadata.mtime(),
        modified_subsec_ns: metadata.mtime_nsec(),
    };

    let mut files = SCANNED_FILES.lock().ok()?;
    files
        .entry(version)
        .or_insert_with(|| find_instructions(&raw::map_code_file(path).ok()?))
        .clone()
}

/// Returns the offsets of the `cpuid` instructions in an ELF file, or `None` if its functions are unknown.
fn find_instructions(file: &[u8]) -> Option<Vec<u64>> {
    let elf = ElfBytes::<LittleEndian>::minimal_parse(file).ok()?;
    let listed = unwind_table_functions(&elf);
    let go = go_functions(&elf);
    if listed.is_none() && go.is_none() {
        return None;
    }
    let mut functions = listed.unwrap_or_default();
    functions.extend(go.unwrap_or_default());

    // Each run of a test is a new process, and so repeats this search.
    let finder = memchr::memmem::Finder::new(&CPUID);
    let mut offsets = Vec::new();
    for function in functions {
        let code = file.get(function.clone())?;
        if finder.find(code).is_none() {
            continue;
        }

        for instruction in Decoder::with_ip(64, code, function.start as u64, DecoderOptions::NONE) {
            // What follows an invalid instruction may be data, which must not be changed.
            if instruction.is_invalid() {
                break;
            }
            if instruction.code() == Code::Cpuid && instruction.len() == CPUID.len() {
                offsets.push(instruction.ip());
            }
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
    let (section, _) = elf.section_data(&header).ok()?;
    let table = EhFrame::new(section, gimli::LittleEndian);
    let bases = BaseAddresses::default().set_eh_frame(header.sh_addr);
    let mut entries = table.entries(&bases);

    // Many functions share each of these.
    let mut common_entries = BTreeMap::new();
    let mut functions = Vec::new();
    while let Some(entry) = entries.next().ok()? {
        let CieOrFde::Fde(entry) = entry else { continue };
        let function = entry.parse(|table, bases, offset| match common_entries.entry(offset.0) {
            Entry::Occupied(known) => Ok(CommonInformationEntry::clone(known.get())),
            Entry::Vacant(unknown) => Ok(unknown.insert(table.cie_from_offset(bases, offset)?).clone()),
        });
        let function = function.ok()?;
        let start = function.initial_address();
        let segment = segments
            .iter()
            .find(|segment| start >= segment.p_vaddr && start - segment.p_vaddr < segment.p_filesz);
        if let Some(segment) = segment {
            let offset = (segment.p_offset + (start - segment.p_vaddr)) as usize;
            functions.push(offset..offset + function.len() as usize);
        }
    }
    Some(functions)
}

/// Returns, for each occurrence of the bytes of `cpuid` in a Go program, the range of offsets from the start of its
/// function to the end of those bytes.
///
/// The format of Go's own table changes between releases, but its linker always aligns functions to 16 bytes, and
/// pads them with `int3`.
fn go_functions(elf: &ElfBytes<LittleEndian>) -> Option<Vec<Range<usize>>> {
    // Only short assembly functions use the instruction, but one may follow another without padding.
    const MAX_DISTANCE_BYTES: usize = 1024;
    const INT3: u8 = 0xcc;

    let section = |name| elf.section_header_by_name(name).ok().flatten();
    let is_go = section(".go.buildinfo").is_some() || section(".gopclntab").is_some();
    if !is_go {
        return None;
    }
    let header = section(".text")?;
    let (code, _) = elf.section_data(&header).ok()?;
    let text_offset = header.sh_offset as usize;

    let is_function_start =
        |index: &usize| (text_offset + index).is_multiple_of(16) && code[..*index].ends_with(&[INT3]);
    let occurrences = code
        .windows(CPUID.len())
        .enumerate()
        .filter(|(_, bytes)| *bytes == CPUID);

    let mut functions = Vec::new();
    for (cpuid_start, _) in occurrences {
        let earliest_start = cpuid_start.saturating_sub(MAX_DISTANCE_BYTES);
        if let Some(function_start) = (earliest_start..=cpuid_start).rfind(is_function_start) {
            let cpuid_end = cpuid_start + CPUID.len();
            functions.push(text_offset + function_start..text_offset + cpuid_end);
        }
    }
    Some(functions)
}
