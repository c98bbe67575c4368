//! The files in `/proc` whose real contents depend on the machine or on its load. See proc(5).

use super::clock::Clock;
use super::hardware::{CPU_COUNT, MEMORY_BYTES};
use super::process::Process;
use super::tracee::Tracee;
use std::fs::File;
use std::io::Read;

/// The number of bytes that are read from a real file, which is several times the size of the largest.
const MAX_FILE_BYTES: usize = 8192;
/// The size of the address space and of the resident memory of every process, in pages.
const ADDRESS_SPACE_PAGES: u64 = 1 << 16;
const RESIDENT_PAGES: u64 = 1 << 12;
const PAGE_KIB: u64 = 4;
/// The fields of `/proc/PID/stat` that are the same in every run, counting from 1: IDs, the number of threads, addresses
/// and signals.
const STABLE_STAT_FIELDS: [std::ops::RangeInclusive<usize>; 6] = [4..=8, 20..=20, 26..=28, 32..=34, 38..=38, 45..=51];
/// The lines of `/proc/PID/status` that are the same in every run.
const STABLE_STATUS_LINES: [&str; 10] = [
    "Name", "Umask", "Tgid", "Pid", "PPid", "Threads", "SigPnd", "SigBlk", "SigIgn", "SigCgt",
];

/// Returns the contents of the file at `path` in `/proc` for `thread` of `process`, if the simulator provides it.
pub(super) fn contents(path: &str, clock: &Clock, process: &Process, thread: Tracee) -> Option<String> {
    let total_kib = MEMORY_BYTES / 1024;
    let free_kib = total_kib / 2;
    let uptime = clock.uptime_centis();

    Some(match path {
        "cpuinfo" => (0..CPU_COUNT).map(describe_cpu).collect(),
        "meminfo" => format!("MemTotal: {total_kib} kB\nMemFree: {free_kib} kB\nMemAvailable: {free_kib} kB\n"),
        "uptime" => format!("{0}.{1:02} {0}.{1:02}\n", uptime / 100, uptime % 100),
        "loadavg" => "0.00 0.00 0.00 1/100 100\n".to_owned(),
        "stat" => {
            // All time is in the fourth column, which counts idle time.
            let cpus: String = (0..CPU_COUNT)
                .map(|id| format!("cpu{id} 0 0 0 {uptime} 0 0 0 0 0 0\n"))
                .collect();
            let boot_time = clock.offset(nix::libc::CLOCK_REALTIME).as_secs();
            format!(
                "cpu  0 0 0 {} 0 0 0 0 0 0\n{cpus}ctxt 0\nbtime {boot_time}\n",
                uptime * u64::from(CPU_COUNT)
            )
        }
        "sys/kernel/pid_max" => "4194304\n".to_owned(),
        "sys/net/core/somaxconn" => "4096\n".to_owned(),
        _ => process_file(path, process, thread)?,
    })
}

fn describe_cpu(id: u32) -> String {
    format!("processor\t: {id}\nphysical id\t: 0\ncore id\t\t: {id}\ncpu cores\t: {CPU_COUNT}\n\n")
}

/// Reads a real file that describes a process or thread, such as `self/stat`, and replaces the parts that vary.
fn process_file(path: &str, process: &Process, thread: Tracee) -> Option<String> {
    let (directory, name) = path.rsplit_once('/')?;
    let describe = match name {
        "stat" => describe_stat,
        "statm" => |_: &str| Some(format!("{ADDRESS_SPACE_PAGES} {RESIDENT_PAGES} 0 0 0 0 0\n")),
        "status" => describe_status,
        _ => return None,
    };

    // The simulator opens the file, so `self` must be replaced with the ID of the program.
    let directory = if directory == "thread-self" {
        format!("{}/task/{}", process.sandbox_id()?, thread.sandbox_id().ok()?)
    } else if directory.contains("self") {
        directory.replacen("self", &process.sandbox_id()?.to_string(), 1)
    } else {
        directory.to_owned()
    };

    // One read returns the whole file. Redis opens its `stat` ten times per second.
    let mut file = File::open(thread.proc_path(&format!("root/proc/{directory}/{name}"))).ok()?;
    let mut buffer = [0; MAX_FILE_BYTES];
    let length = file.read(&mut buffer).ok()?;
    describe(str::from_utf8(&buffer[..length]).ok()?)
}

/// Returns the state that stands for the real one. Every traced thread is stopped.
fn state(real: &str) -> &'static str {
    if real.starts_with('Z') {
        "Z (zombie)"
    } else {
        "S (sleeping)"
    }
}

/// Rewrites a process's `stat` so that it is the same in every run. Fields that vary become constants, mostly 0.
fn describe_stat(real: &str) -> Option<String> {
    // The numbers of the fields in proc_pid_stat(5).
    const STATE: usize = 3;
    const PRIORITY: usize = 18;
    const ADDRESS_SPACE_BYTES: usize = 23;
    const RESIDENT: usize = 24;

    let address_space = (ADDRESS_SPACE_PAGES * PAGE_KIB * 1024).to_string();
    let resident = RESIDENT_PAGES.to_string();
    let stable_value = |(number, value)| match number {
        STATE => &state(value)[..1],
        ADDRESS_SPACE_BYTES => &address_space,
        RESIDENT => &resident,
        // The simulator's own priority does not count.
        PRIORITY => "20",
        _ if STABLE_STAT_FIELDS.iter().any(|fields| fields.contains(&number)) => value,
        _ => "0",
    };

    // The file starts with `pid (name) `, and the state is the first field after that.
    let (pid_and_name, real_fields) = real.rsplit_once(") ")?;
    let numbered_fields = (STATE..).zip(real_fields.split_ascii_whitespace());
    let stable_fields: Vec<&str> = numbered_fields.map(stable_value).collect();
    Some(format!("{pid_and_name}) {}\n", stable_fields.join(" ")))
}

fn describe_status(real: &str) -> Option<String> {
    let line = |line: &str| match line.split_once(":\t")? {
        ("State", value) => Some(format!("State:\t{}\n", state(value))),
        (name @ ("Uid" | "Gid"), _) => Some(format!("{name}:\t0\t0\t0\t0\n")),
        (name @ ("VmPeak" | "VmSize"), _) => Some(format!("{name}:\t{} kB\n", ADDRESS_SPACE_PAGES * PAGE_KIB)),
        (name @ ("VmHWM" | "VmRSS"), _) => Some(format!("{name}:\t{} kB\n", RESIDENT_PAGES * PAGE_KIB)),
        (name, _) => STABLE_STATUS_LINES.contains(&name).then(|| format!("{line}\n")),
    };
    Some(real.lines().filter_map(line).collect())
}
