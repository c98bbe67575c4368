//! The functions that override libc's. The linker prefers these definitions because they are part of the program.
//!
//! These functions may be called at any time, including before `main` and from inside an allocator, so they must not
//! allocate or lock.

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
pub mod sync_trap;

use super::file_calls::{FILE_OBSERVER, FileCall, SYNC_HANDLER};
use super::{Clock, FIRST_REJECTED_NAME, HAS_REJECTED_SOCKET, IS_REJECTED_NAME, REJECTS_SOCKETS};
use super::{is_simulated, read_clock, with_state};
use libc::{
    addrinfo, c_char, c_int, c_long, c_uint, c_void, clockid_t, pthread_attr_t, pthread_t, size_t, ssize_t, timespec,
    timeval,
};
use std::ffi::CStr;
use std::mem::transmute;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicPtr, Ordering};

/// A lazily resolved libc function.
struct LibcFunction {
    name: &'static CStr,
    resolved: AtomicPtr<c_void>,
}

impl LibcFunction {
    const fn new(name: &'static CStr) -> LibcFunction {
        LibcFunction {
            name,
            resolved: AtomicPtr::new(null_mut()),
        }
    }

    /// Returns the address of libc's implementation.
    fn address(&self) -> *mut c_void {
        let known = self.resolved.load(Ordering::Relaxed);
        if !known.is_null() {
            return known;
        }

        // SAFETY: `name` is NUL-terminated.
        let found = unsafe { libc::dlsym(libc::RTLD_NEXT, self.name.as_ptr()) };
        if found.is_null() {
            // There is no fallback, and a panic could call back into these functions.
            std::process::abort();
        }

        self.resolved.store(found, Ordering::Relaxed);
        found
    }
}

static CLOCK_GETTIME: LibcFunction = LibcFunction::new(c"clock_gettime");
static GETTIMEOFDAY: LibcFunction = LibcFunction::new(c"gettimeofday");
static TIME: LibcFunction = LibcFunction::new(c"time");
static GETRANDOM: LibcFunction = LibcFunction::new(c"getrandom");
static GETENTROPY: LibcFunction = LibcFunction::new(c"getentropy");
static SYSCALL: LibcFunction = LibcFunction::new(c"syscall");
static GETADDRINFO: LibcFunction = LibcFunction::new(c"getaddrinfo");
static PTHREAD_CREATE: LibcFunction = LibcFunction::new(c"pthread_create");
static SOCKET: LibcFunction = LibcFunction::new(c"socket");
static SYNC: LibcFunction = LibcFunction::new(c"sync");
static SYNCFS: LibcFunction = LibcFunction::new(c"syncfs");

/// Fills a buffer with simulated random bytes. Returns `false` if this thread is not in a simulation.
///
/// # Safety
/// `buffer` must be valid for writes of `length` bytes.
unsafe fn fill_random(buffer: *mut c_void, length: size_t) -> bool {
    with_state(|state| {
        for at in 0..length {
            // SAFETY: `at` is below the buffer's length.
            unsafe { buffer.cast::<u8>().add(at).write(state.random() as u8) };
        }
    })
    .is_some()
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    // SAFETY: the caller upholds the libc function's contract. The same applies to the functions below.
    if unsafe { fill_random(buffer, length) } {
        return length as ssize_t;
    }

    type Function = unsafe extern "C" fn(*mut c_void, size_t, c_uint) -> ssize_t;
    // SAFETY: `Function` is the signature of the libc function. The same applies to the functions below.
    unsafe { transmute::<*mut c_void, Function>(GETRANDOM.address())(buffer, length, flags) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getentropy(buffer: *mut c_void, length: size_t) -> c_int {
    // SAFETY: as above.
    if unsafe { fill_random(buffer, length) } {
        return 0;
    }

    type Function = unsafe extern "C" fn(*mut c_void, size_t) -> c_int;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(GETENTROPY.address())(buffer, length) }
}

/// Overrides `syscall` to intercept the calls that some crates make by their numbers.
///
/// In C, `syscall` is variadic. This override always reads and forwards six arguments, and the kernel ignores those
/// that the system call does not use.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(n: c_long, a: c_long, b: c_long, c: c_long, d: c_long, e: c_long, f: c_long) -> c_long {
    // SAFETY: as above.
    if n == libc::SYS_getrandom && unsafe { fill_random(a as *mut c_void, b as size_t) } {
        return b;
    }
    if n == libc::SYS_syncfs {
        return syncfs(a as c_int).into();
    }
    if n == libc::SYS_sync {
        sync();
        return 0;
    }

    type Function = unsafe extern "C" fn(c_long, ...) -> c_long;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(SYSCALL.address())(n, a, b, c, d, e, f) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(id: clockid_t, to: *mut timespec) -> c_int {
    let simulated = match id {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => read_clock(Clock::Realtime),
        libc::CLOCK_MONOTONIC | libc::CLOCK_MONOTONIC_RAW | libc::CLOCK_MONOTONIC_COARSE | libc::CLOCK_BOOTTIME => {
            read_clock(Clock::Uptime)
        }
        // CPU-time clocks are not simulated.
        _ => None,
    };

    if let Some(now) = simulated {
        // SAFETY: as above.
        unsafe {
            to.write(timespec {
                tv_sec: now.as_secs() as _,
                tv_nsec: now.subsec_nanos().into(),
            })
        };
        return 0;
    }

    let is_coarse = id == libc::CLOCK_MONOTONIC && super::HAS_COARSE_CLOCK.get();
    let id = if is_coarse { libc::CLOCK_MONOTONIC_COARSE } else { id };

    type Function = unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(CLOCK_GETTIME.address())(id, to) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gettimeofday(to: *mut timeval, zone: *mut c_void) -> c_int {
    if let Some(now) = read_clock(Clock::Realtime) {
        // SAFETY: as above.
        unsafe {
            to.write(timeval {
                tv_sec: now.as_secs() as _,
                tv_usec: now.subsec_micros().into(),
            })
        };
        return 0;
    }

    type Function = unsafe extern "C" fn(*mut timeval, *mut c_void) -> c_int;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(GETTIMEOFDAY.address())(to, zone) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn time(to: *mut libc::time_t) -> libc::time_t {
    if let Some(now) = read_clock(Clock::Realtime) {
        let now = now.as_secs() as libc::time_t;
        if !to.is_null() {
            // SAFETY: as above.
            unsafe { to.write(now) };
        }
        return now;
    }

    type Function = unsafe extern "C" fn(*mut libc::time_t) -> libc::time_t;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(TIME.address())(to) }
}

/// Counts the threads that simulated code spawns.
#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    thread: *mut pthread_t,
    attributes: *const pthread_attr_t,
    start: extern "C" fn(*mut c_void) -> *mut c_void,
    argument: *mut c_void,
) -> c_int {
    with_state(|state| state.spawned_threads += 1);

    type Start = extern "C" fn(*mut c_void) -> *mut c_void;
    type Function = unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Start, *mut c_void) -> c_int;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(PTHREAD_CREATE.address())(thread, attributes, start, argument) }
}

/// See [`super::reject_lookups`]. Unlike the other overrides, this one may allocate, as libc's function does.
#[unsafe(no_mangle)]
unsafe extern "C" fn getaddrinfo(
    node: *const c_char,
    service: *const c_char,
    hints: *const addrinfo,
    result: *mut *mut addrinfo,
) -> c_int {
    if !node.is_null()
        && let Some(is_rejected) = IS_REJECTED_NAME.get()
    {
        // SAFETY: as above.
        let name = unsafe { CStr::from_ptr(node) }.to_string_lossy();
        if is_rejected(&name) {
            let _ = FIRST_REJECTED_NAME.set(name.into_owned());
            return libc::EAI_NONAME;
        }
    }

    type Function = unsafe extern "C" fn(*const c_char, *const c_char, *const addrinfo, *mut *mut addrinfo) -> c_int;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(GETADDRINFO.address())(node, service, hints, result) }
}

/// Sets `errno`, and returns the result of a call that has failed.
fn fail_with(error: c_int) -> c_int {
    // SAFETY: the address is that of this thread's `errno`.
    unsafe { libc::__errno_location().write(error) };
    -1
}

/// See [`super::reject_sockets`].
#[unsafe(no_mangle)]
extern "C" fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
    if REJECTS_SOCKETS.load(Ordering::Relaxed) {
        HAS_REJECTED_SOCKET.store(true, Ordering::Relaxed);
        return fail_with(libc::EACCES);
    }

    type Function = unsafe extern "C" fn(c_int, c_int, c_int) -> c_int;
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(SOCKET.address())(domain, kind, protocol) }
}

/// See [`super::file_calls::redirect_syncs`]. The handler may allocate and lock, because no allocator syncs.
fn simulate_sync(descriptor: Option<c_int>) -> Option<bool> {
    if !is_simulated() {
        return None;
    }
    SYNC_HANDLER.get()?(descriptor)
}

#[unsafe(no_mangle)]
extern "C" fn sync() {
    // As on Linux, it reports no error.
    if simulate_sync(None).is_some() {
        return;
    }

    type Function = unsafe extern "C" fn();
    // SAFETY: as above.
    unsafe { transmute::<*mut c_void, Function>(SYNC.address())() }
}

#[unsafe(no_mangle)]
extern "C" fn syncfs(descriptor: c_int) -> c_int {
    type Function = unsafe extern "C" fn(c_int) -> c_int;
    match simulate_sync(Some(descriptor)) {
        Some(true) => 0,
        Some(false) => fail_with(libc::EIO),
        // SAFETY: as above.
        None => unsafe { transmute::<*mut c_void, Function>(SYNCFS.address())(descriptor) },
    }
}

/// Defines overrides that forward to libc, and then tell the observer of [`super::file_calls::observe_file_calls`].
macro_rules! observed_calls {
    ($($call:ident: fn $name:ident($($argument:ident: $type:ty),*) -> $output:ty = $symbol:literal;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name(descriptor: c_int, $($argument: $type),*) -> $output {
            static FUNCTION: LibcFunction = LibcFunction::new($symbol);
            type Function = unsafe extern "C" fn(c_int, $($type),*) -> $output;
            // SAFETY: as above.
            let result = unsafe { transmute::<*mut c_void, Function>(FUNCTION.address())(descriptor, $($argument),*) };

            if result >= 0
                && let Some(observer) = FILE_OBSERVER.take()
            {
                observer(FileCall::$call, descriptor);
                FILE_OBSERVER.set(Some(observer));
            }
            result
        }
    )*};
}

observed_calls! {
    Read: fn read(buffer: *mut c_void, length: size_t) -> ssize_t = c"read";
    Read: fn readv(buffers: *const libc::iovec, count: c_int) -> ssize_t = c"readv";
    Read: fn pread(buffer: *mut c_void, length: size_t, offset: libc::off_t) -> ssize_t = c"pread";
    Read: fn pread64(buffer: *mut c_void, length: size_t, offset: libc::off64_t) -> ssize_t = c"pread64";
    Write: fn write(buffer: *const c_void, length: size_t) -> ssize_t = c"write";
    Write: fn writev(buffers: *const libc::iovec, count: c_int) -> ssize_t = c"writev";
    Write: fn pwrite(buffer: *const c_void, length: size_t, offset: libc::off_t) -> ssize_t = c"pwrite";
    Write: fn pwrite64(buffer: *const c_void, length: size_t, offset: libc::off64_t) -> ssize_t = c"pwrite64";
    Sync: fn fsync() -> c_int = c"fsync";
    Sync: fn fdatasync() -> c_int = c"fdatasync";
}

/// Forces the linker to include the overrides. The linker takes only referenced objects from a library, and may already
/// have resolved these symbols to libc.
pub fn force_link() {
    let functions = [
        getrandom as *const (),
        getentropy as _,
        syscall as _,
        clock_gettime as _,
        gettimeofday as _,
        time as _,
        pthread_create as _,
        getaddrinfo as _,
        socket as _,
        sync as _,
        syncfs as _,
        read as _,
        readv as _,
        pread as _,
        pread64 as _,
        write as _,
        writev as _,
        pwrite as _,
        pwrite64 as _,
        fsync as _,
        fdatasync as _,
    ];
    std::hint::black_box(functions);
}

/// See [`super::disable_aslr_for_children`].
pub fn disable_aslr_for_children() {
    change_personality(|flags| flags | libc::ADDR_NO_RANDOMIZE);
}

/// Changes the flags with which this thread starts programs.
fn change_personality(change: fn(c_int) -> c_int) {
    /// The argument that queries the current personality without changing it.
    const QUERY: libc::c_ulong = 0xffff_ffff;

    // SAFETY: this affects only later `exec` calls, not the current process.
    unsafe {
        if let current @ 0.. = libc::personality(QUERY) {
            libc::personality(change(current) as libc::c_ulong);
        }
    }
}
