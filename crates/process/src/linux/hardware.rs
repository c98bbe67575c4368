//! The CPUs and memory that programs see. Some programs abort if a file that describes them is missing.

/// The number of CPUs. With two, thread pools have several threads, but not many.
pub(super) const CPU_COUNT: u32 = 2;
/// The size of the memory, of which half is free.
pub(super) const MEMORY_BYTES: u64 = 8 << 30;

/// Returns the contents of a file in `/proc` that describes the hardware. See proc(5).
pub(super) fn proc_file(path: &str) -> Option<String> {
    let describe_cpu =
        |id| format!("processor\t: {id}\nphysical id\t: 0\ncore id\t\t: {id}\ncpu cores\t: {CPU_COUNT}\n\n");
    let (total_kib, free_kib) = (MEMORY_BYTES >> 10, MEMORY_BYTES >> 11);
    match path {
        "/proc/cpuinfo" => Some((0..CPU_COUNT).map(describe_cpu).collect()),
        "/proc/meminfo" => {
            Some(format!("MemTotal: {total_kib} kB\nMemFree: {free_kib} kB\nMemAvailable: {free_kib} kB\n"))
        }
        _ => None,
    }
}
