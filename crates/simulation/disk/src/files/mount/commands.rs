//! The methods of a [`MountedDisk`] that execute in whichever process serves it.

use super::disk_server::encode;
use super::served_disk::ServedDisk;
use super::{MountedDisk, Server, lock};
use crate::faults::{Damage, DiskFaults};
use crate::files::sync_and_power_loss::LostChanges;
use crate::time::DiskTime;
use serde::{Deserialize, Serialize};

/// Defines a method of [`MountedDisk`] and a variant of [`Command`] for each function. Its body sees the [`ServedDisk`].
macro_rules! commands {
    ($disk:ident; $(
        $(#[$doc:meta])*
        $visibility:vis fn $name:ident($($argument:ident: $type:ty),*) $(-> $output:ty)? $body:block
    )*) => {
        /// A call of a method of [`MountedDisk`].
        #[derive(Serialize, Deserialize)]
        #[expect(non_camel_case_types, reason = "the variants have the names of the methods")]
        pub(super) enum Command {
            $($name { $($argument: $type),* }),*
        }

        impl Command {
            /// Executes the call, and returns its encoded result.
            pub(super) fn execute(self, $disk: &mut ServedDisk) -> Vec<u8> {
                match self {
                    $(Command::$name { $($argument),* } => encode(&$body)),*
                }
            }
        }

        impl MountedDisk {
            $(
                $(#[$doc])*
                $visibility fn $name(&self, $($argument: $type),*) $(-> $output)? {
                    match &self.server {
                        Server::Local(disk) => {
                            let $disk = &mut *lock(disk);
                            $body
                        }
                        Server::Remote(disk) => disk.execute(Command::$name { $($argument),* }),
                    }
                }
            )*
        }
    };
}

commands! {
    disk;

    pub(super) fn replace_faults(faults: DiskFaults) {
        disk.files.set_faults(faults)
    }

    /// Switches the power on or off without discarding data.
    pub fn set_power(is_on: bool) {
        disk.files.set_power(is_on)
    }

    /// Discards what a power loss would, and restores the power. `seed` selects which torn writes survive.
    pub fn lose_power(seed: u64) -> LostChanges {
        disk.files.lose_power(seed)
    }

    /// Returns `true` if a power loss now would lose any change.
    pub fn is_dirty() -> bool {
        disk.files.is_dirty()
    }

    /// Makes everything durable, regardless of active faults.
    pub fn sync_all() {
        disk.files.sync_all()
    }

    /// Syncs everything, subject to the active faults. Returns `false` if that fails.
    pub fn sync_file_system() -> bool {
        disk.files.sync_file_system().is_ok()
    }

    /// Selects whether new syncs take effect only in [`MountedDisk::finish_syncs`]. Returns the current time.
    pub fn defer_syncs(defers: bool) -> DiskTime {
        disk.files.defer_syncs(defers)
    }

    /// Finishes the syncs that started no later than `until`.
    pub fn finish_syncs(until: DiskTime) {
        disk.files.finish_syncs(until)
    }

    /// Damages the largest file whose path contains `pattern`. Returns `false` if no such file has any data.
    pub fn damage_file(pattern: String, random: u64, damage: Damage) -> bool {
        disk.files.damage_file(&pattern, random, damage)
    }

    /// Returns the relative path and the contents of each regular file.
    pub fn export() -> Vec<(String, Vec<u8>)> {
        disk.files.export().collect::<Vec<_>>()
    }

    /// Erases all files and directories. The disk must be remounted afterwards.
    pub fn wipe() {
        disk.files.wipe()
    }

    /// Returns the name of the first thread, other than the simulation's, that has used the disk.
    pub fn other_thread() -> Option<String> {
        disk.other_thread.clone()
    }
}
