//! The values that a simulation and the server of its disk exchange at every step: the time, and the disk's status.
//!
//! Most steps do not use the disk, and a message would wake the server in each of them. The values are therefore in a file
//! in memory. It needs no lock, because the server accesses it only while the simulation waits for a reply, unless another
//! thread or process uses the disk, whose timing the seed does not control anyway.

use super::DiskStatus;
use crate::files::file_system::{DiskCounts, SimFileSystem};
use crate::time::DiskTime;
use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::Duration;

const WORD_BYTES: usize = size_of::<u64>();
const CLOCK_OFFSET: u64 = 0;
const STATUS_OFFSET: u64 = 64;
const FILE_BYTES: u64 = 128;

/// The combined effect of all calls of [`SimFileSystem::set_time`] so far. Each of them advances the time by at least
/// 1 ns, so their number matters.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ClockSetting {
    /// The time that the calls alone would have reached.
    time: DiskTime,
    calls: u64,
}

impl ClockSetting {
    /// Adds a call.
    pub(super) fn set_time(&mut self, now: DiskTime) {
        self.time = now.max(self.time.next());
        self.calls += 1;
    }

    /// Changes the time of `files` as the calls since `applied` would have.
    pub(super) fn apply(self, applied: ClockSetting, files: &mut SimFileSystem) {
        if self.calls > applied.calls {
            let min_advance = Duration::from_nanos(self.calls - applied.calls);
            files.set_time(self.time.max(files.now() + min_advance));
        }
    }
}

/// A handle to the shared file.
pub(super) struct SharedState(pub File);

impl SharedState {
    pub(super) fn new() -> io::Result<SharedState> {
        let file = File::from(memfd_create("schism disk", MemfdFlags::CLOEXEC)?);
        file.write_all_at(&[0; FILE_BYTES as usize], 0)?;
        Ok(SharedState(file))
    }

    pub(super) fn store_clock(&self, clock: ClockSetting) {
        self.store(CLOCK_OFFSET, [clock.time.as_nanos(), clock.calls]);
    }

    pub(super) fn load_clock(&self) -> ClockSetting {
        let [time_ns, calls] = self.load(CLOCK_OFFSET);
        let time = DiskTime::after_epoch(Duration::from_nanos(time_ns));
        ClockSetting { time, calls }
    }

    pub(super) fn store_status(&self, status: DiskStatus) {
        let words = [
            status.counts.syncs,
            status.counts.synced_changes,
            status.counts.failures,
            status.has_power_failed.into(),
            status.has_other_thread.into(),
        ];
        self.store(STATUS_OFFSET, words);
    }

    pub(super) fn load_status(&self) -> DiskStatus {
        let [syncs, synced_changes, failures, has_power_failed, has_other_thread] = self.load(STATUS_OFFSET);
        DiskStatus {
            counts: DiskCounts {
                syncs,
                synced_changes,
                failures,
            },
            has_power_failed: has_power_failed != 0,
            has_other_thread: has_other_thread != 0,
        }
    }

    fn store<const N: usize>(&self, offset: u64, words: [u64; N]) {
        self.0
            .write_all_at(words.map(u64::to_ne_bytes).as_flattened(), offset)
            .expect("the shared file should be writable");
    }

    fn load<const N: usize>(&self, offset: u64) -> [u64; N] {
        let mut words = [[0; WORD_BYTES]; N];
        self.0
            .read_exact_at(words.as_flattened_mut(), offset)
            .expect("the shared file should be readable");
        words.map(u64::from_ne_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crash_model::CrashModel;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        /// Each step sets the time, and then performs some operations.
        #[test]
        fn late_settings_give_the_same_times(steps in vec((0..40u64, 0..3u32), 1..20)) {
            let mut direct = SimFileSystem::new(CrashModel::Ext4, 0);
            let mut late = SimFileSystem::new(CrashModel::Ext4, 0);
            let mut clock = ClockSetting::default();
            let mut applied = clock;

            for (time_ns, operations) in steps {
                let time = DiskTime::after_epoch(Duration::from_nanos(time_ns));
                direct.set_time(time);
                clock.set_time(time);

                for _ in 0..operations {
                    clock.apply(applied, &mut late);
                    applied = clock;
                    prop_assert_eq!(late.now(), direct.now());
                    direct.advance_time();
                    late.advance_time();
                }
            }
        }
    }
}
