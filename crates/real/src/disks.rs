//! The disks of a run whose scenario breaks disks: what the simulator's faults are to a file system.

use schism::fault::fold::{Active, DiskState};
use schism::trace::HostId;
use schism_files::faults::Faults;
use schism_files::promise::Promise;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long a sync takes on a healthy disk, as in the simulator.
const SYNC: Duration = Duration::from_millis(1);

/// What survives a power loss without a sync; the two are those of [`Promise`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Loss {
    /// What ext4 does with its defaults.
    #[default]
    Ext4,
    /// Only what POSIX promises.
    Posix,
}

impl Loss {
    /// The file system's word for it.
    pub(crate) fn promise(self) -> Promise {
        match self {
            Loss::Ext4 => Promise::Ext4,
            Loss::Posix => Promise::Posix,
        }
    }

    /// What it means, after "what was not synced is lost".
    pub(crate) fn words(self) -> &'static str {
        match self {
            Loss::Ext4 => "as ext4 with its defaults loses it",
            Loss::Posix => "as POSIX allows it at worst, which is more than ext4 with its defaults loses",
        }
    }
}

/// What became of the nodes' disks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Disks {
    /// What a power loss takes.
    pub loss: Loss,
    /// How often the power went at a node.
    pub power_losses: u32,
    /// Unsynced writes that this took, as a whole or in part.
    pub lost_writes: u64,
    /// And names of files.
    pub lost_names: u64,
    /// The nodes that ended by themselves and were started again, each with its last words.
    pub ended: Vec<String>,
}

/// What the active faults do to a host's disk.
pub(crate) fn faults(active: &Active, host: HostId) -> Faults {
    let DiskState { extra_ns, fails, full, loses_syncs, corrupt_ppm, torn, power_at, fails_singly: _ } =
        active.disk(host);
    Faults {
        sync_takes: SYNC + Duration::from_nanos(extra_ns),
        fails,
        full,
        loses_syncs,
        corrupt_ppm,
        fails_at: active.disk_errors(host).collect(),
        power_at,
        torn,
    }
}
