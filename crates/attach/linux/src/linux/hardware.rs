//! The processor, memory, kernel and resource limits that programs see.

use super::{cpuid_patch, raw};
use nix::libc::{self, RLIM_INFINITY};
use rustix::process::{Resource, getrlimit};
use std::arch::x86_64::CpuidResult;
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The number of CPUs. With two, thread pools have several threads, but not many.
pub(super) const CPU_COUNT: u32 = 2;
/// The size of the memory, of which half is free.
pub(super) const MEMORY_BYTES: u64 = 8 << 30;
/// The release of the kernel. It is the oldest supported one, so that programs expect nothing that the real one lacks.
pub(super) const KERNEL_RELEASE: &str = "5.12.0";

/// The soft and the hard limit of each resource. See getrlimit(2).
pub(super) type ResourceLimits = [[u64; 2]; 16];

/// The limits with which a program starts.
pub(super) const RESOURCE_LIMITS: ResourceLimits = {
    let mut limits = [[RLIM_INFINITY; 2]; 16];
    limits[libc::RLIMIT_NOFILE as usize] = [4096; 2];
    limits[libc::RLIMIT_STACK as usize] = [8 << 20; 2];
    // Unlike 0, a limit of 1 also disables core dumps to a handler such as systemd-coredump.
    limits[libc::RLIMIT_CORE as usize] = [1; 2];
    limits[libc::RLIMIT_MEMLOCK as usize] = [8 << 20; 2];
    limits
};

/// Returns the limit that the kernel enforces. It is lower than the one that programs see if the user's is lower.
pub(super) fn enforced_limit(resource: Resource) -> u64 {
    let [_, hard_limit] = RESOURCE_LIMITS[resource as usize];
    hard_limit.min(getrlimit(resource).maximum.unwrap_or(RLIM_INFINITY))
}

/// The feature flags in ECX of leaf 1, EBX of leaf 7 and ECX of leaf 0x8000_0001: those of x86-64-v3, and AES and
/// PCLMULQDQ, unless the real processor lacks them. Processors have had these since about 2015. Instructions whose
/// results vary, such as `rdrand`, cannot be trapped, but programs do not use them without their flags.
static FEATURES: LazyLock<[u32; 3]> = LazyLock::new(|| {
    [
        raw::cpuid(1, 0).ecx & 0x3ed8_3203,
        raw::cpuid(7, 0).ebx & 0x128,
        raw::cpuid(0x8000_0001, 0).ecx & 0x21,
    ]
});

/// Returns EAX, EBX, ECX and EDX after `cpuid` on the simulated processor, an AMD Zen with [`FEATURES`]. See the AMD64
/// Architecture Programmer's Manual, volume 3, appendix E.
pub(super) fn cpuid(leaf: u32, subleaf: u32) -> [u32; 4] {
    // The real processor executes `xsave`, so the area must hold the state of any, including the tiles of AMX.
    const XSAVE_BYTES: u32 = 11_008;
    const BRAND: [u8; 48] = *b"Simulated x86-64-v3 processor                  \0";
    const SIGNATURE: u32 = 0x0080_0f12;

    // "AuthenticAMD", in EBX, EDX and ECX.
    let with_vendor = |max_leaf| [max_leaf, 0x6874_7541, 0x444d_4163, 0x6974_6e65];

    match (leaf, subleaf) {
        // The highest basic leaf.
        (0, _) => with_vendor(0xd),
        // The family and model, the size of a cache line, and feature flags.
        (1, _) => [SIGNATURE, 0x800, FEATURES[0], 0x078b_fbff],
        (7, 0) => [0, FEATURES[1], 0, 0],
        // `xsave` covers x87, SSE and AVX.
        (0xd, 0) => [0b111, XSAVE_BYTES, XSAVE_BYTES, 0],
        // The size and the offset of the state of AVX.
        (0xd, 2) => [256, 576, 0, 0],
        // The highest extended leaf, and the extended feature flags.
        (0x8000_0000, _) => with_vendor(0x8000_0008),
        (0x8000_0001, _) => [SIGNATURE, 0, FEATURES[2], 0x2810_0800],
        // Each of these leaves returns a third of the name.
        (0x8000_0002..=0x8000_0004, _) => bytemuck::cast::<_, [[u32; 4]; 3]>(BRAND)[leaf as usize - 0x8000_0002],
        // Caches of 32 KiB, 512 KiB and 8 MiB.
        (0x8000_0005, _) => [0, 0, 0x2008_0140, 0x2008_0140],
        (0x8000_0006, _) => [0, 0, 0x0200_6140, 0x0040_8140],
        // Physical and virtual addresses of 48 bits, and the number of further cores.
        (0x8000_0008, _) => [0x3030, 0, CPU_COUNT - 1, 0],
        // All other leaves are empty, including the one that would announce an invariant time stamp counter.
        // Without an invariant time stamp counter, libraries prefer the clock, which is much faster than a trap.
        _ => [0; 4],
    }
}

/// The properties of the real machine that can still affect a run, by name.
pub(super) static REAL_MACHINE: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    let brand = [2, 3, 4].map(|leaf| raw::cpuid(0x8000_0000 + leaf, 0));
    let brand = brand.map(|CpuidResult { eax, ebx, ecx, edx }| [eax, ebx, ecx, edx]);
    let brand = String::from_utf8_lossy(bytemuck::cast_slice(&brand))
        .trim_matches(['\0', ' '])
        .to_owned();
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();

    let properties = [
        ("schism", env!("CARGO_PKG_VERSION").to_owned()),
        ("kernel", kernel.trim_end().to_owned()),
        ("processor", brand),
        ("processor_features", format!("{:x?}", *FEATURES)),
        (
            "cpuid",
            if *cpuid_patch::IS_NEEDED { "patched" } else { "trapped" }.to_owned(),
        ),
        ("max_open_files", enforced_limit(Resource::Nofile).to_string()),
    ];
    properties
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect()
});
