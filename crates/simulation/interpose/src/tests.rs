use super::{
    set_simulated_time, simulated_start_time, spawned_thread_count, start_interposition, without_interposition,
};
use std::collections::HashMap;
use std::time::{Duration, Instant, SystemTime};

#[derive(Debug, PartialEq)]
struct Readings {
    hash_order: Vec<u32>,
    entropy: u64,
    time: SystemTime,
}

/// Returns what a new thread observes with `seed`.
fn readings(seed: u64) -> Readings {
    let thread = std::thread::spawn(move || {
        let _simulation = start_interposition(seed).expect("libc interposition should be available");
        let order: HashMap<u32, ()> = (0..50).map(|key| (key, ())).collect();
        let mut bytes = [0; 8];
        // SAFETY: the buffer has eight bytes.
        assert_eq!(unsafe { libc::getentropy(bytes.as_mut_ptr().cast(), 8) }, 0);

        Readings {
            hash_order: order.into_keys().collect(),
            entropy: u64::from_ne_bytes(bytes),
            time: SystemTime::now(),
        }
    });
    thread.join().unwrap()
}

#[test]
fn seed_determines_entropy_and_start_time() {
    let first = readings(1);
    assert_eq!(first, readings(1));

    let other = readings(2);
    assert_ne!(first.hash_order, other.hash_order);
    assert_ne!(first.entropy, other.entropy);
    assert_ne!(first.time, other.time);
}

#[test]
fn clocks_follow_runtime_or_set_time() {
    let seed = 7;
    let simulation = start_interposition(seed).unwrap();
    let start = Instant::now();
    let date = SystemTime::now();

    std::thread::sleep(Duration::from_millis(5));
    assert_eq!(
        start.elapsed(),
        Duration::ZERO,
        "real time should not advance the clock"
    );

    let no_skew = 0;
    set_simulated_time(Duration::from_secs(5), no_skew);
    assert_eq!(start.elapsed(), Duration::from_secs(5));

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap();
    runtime.block_on(assert_clocks_follow_runtime(start, date));

    drop(simulation);
    let real = Instant::now();
    std::thread::sleep(Duration::from_millis(2));
    assert!(
        real.elapsed() >= Duration::from_millis(2),
        "real time should resume after the simulation"
    );
}

/// Checks the clocks in a paused runtime that was created five seconds after the readings `start` and `date`.
async fn assert_clocks_follow_runtime(start: Instant, date: SystemTime) {
    assert_eq!(
        start.elapsed(),
        Duration::from_secs(5),
        "a runtime should start at the time of its creation"
    );

    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!(start.elapsed(), Duration::from_secs(3605));
    assert_eq!(tokio::time::Instant::now().into_std(), Instant::now());

    // Inside a runtime, the time that is set is ignored, and only the skew applies.
    let skew_ns = -2_000_000_000;
    set_simulated_time(Duration::from_secs(5), skew_ns);
    assert_eq!(
        date.elapsed().unwrap(),
        Duration::from_secs(3603),
        "the skew should affect the wall clock"
    );
    assert_eq!(
        start.elapsed(),
        Duration::from_secs(3605),
        "the skew should not affect the monotonic clock"
    );
}

#[test]
fn busy_wait_on_clock_terminates() {
    let _simulation = start_interposition(7).unwrap();
    let start = Instant::now();
    while start.elapsed() < Duration::from_micros(50) {}
}

#[test]
fn spawned_threads_are_counted_and_use_real_time() {
    let _simulation = start_interposition(7).unwrap();
    let real_time = std::thread::spawn(SystemTime::now).join().unwrap();
    without_interposition(|| std::thread::spawn(|| ()).join()).unwrap();

    assert_eq!(
        spawned_thread_count(),
        1,
        "threads spawned without interposition should not be counted"
    );
    assert_eq!(SystemTime::now(), SystemTime::UNIX_EPOCH + simulated_start_time());
    assert!(
        real_time > SystemTime::now(),
        "the simulated date should be in the past"
    );
}

#[test]
fn syncs_through_libc_reach_the_handler() {
    let _simulation = start_interposition(7).unwrap();
    // `redirect_syncs` needs a user namespace.
    crate::file_calls::SYNC_HANDLER.set(Some(|descriptor| Some(descriptor != Some(-2))));

    // SAFETY: these calls take no pointers.
    unsafe {
        assert_eq!(libc::syncfs(-1), 0);
        assert_eq!(libc::syscall(libc::SYS_syncfs, -1), 0);
        assert_eq!(libc::syncfs(-2), -1);
        assert_eq!(std::io::Error::last_os_error().raw_os_error(), Some(libc::EIO));
        assert_eq!(without_interposition(|| libc::syncfs(-1)), -1);
    }
}
