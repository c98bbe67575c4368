//! The CPUs and memory that programs see.

/// The number of CPUs. With two, thread pools have several threads, but not many.
pub(super) const CPU_COUNT: u32 = 2;
/// The size of the memory, of which half is free.
pub(super) const MEMORY_BYTES: u64 = 8 << 30;
