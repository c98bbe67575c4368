//! Maps the simulator's disk faults to faults of the nodes' file systems.

use schism::trace::HostId;
use schism_core::fault::active_faults::{ActiveFaults, DiskState};
use schism_files::crash_model::CrashModel;
use schism_files::faults::DiskFaults;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The duration of a sync on a healthy disk, as in the simulator.
const SYNC_LATENCY: Duration = Duration::from_millis(1);

/// The crash model, which determines what happens to unsynced data in a power loss. This is the command-line
/// counterpart of [`CrashModel`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CrashModelArg {
    /// The behaviour of ext4 with default options.
    #[default]
    Ext4,
    /// Only the guarantees of POSIX.
    Posix,
}

impl CrashModelArg {
    /// Converts to the file system's crash model.
    pub(crate) fn to_crash_model(self) -> CrashModel {
        match self {
            CrashModelArg::Ext4 => CrashModel::Ext4,
            CrashModelArg::Posix => CrashModel::Posix,
        }
    }

    /// Describes the model, completing the phrase "unsynced data is lost".
    pub(crate) fn description(self) -> &'static str {
        match self {
            CrashModelArg::Ext4 => "as on ext4 with default options",
            CrashModelArg::Posix => "in the worst way that POSIX allows (harsher than ext4 with default options)",
        }
    }
}

/// Statistics on the disk faults of a run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DiskFaultStats {
    /// The model of which unsynced data a power loss discards.
    pub crash_model: CrashModelArg,
    /// The number of power losses, summed over all nodes.
    pub power_losses: u32,
    /// The number of unsynced writes that were lost completely or partially.
    pub lost_writes: u64,
    /// The number of unsynced directory entries that were lost.
    pub lost_names: u64,
    /// One message for each time that a node exited on its own and was restarted. Each message includes the node's last
    /// output.
    pub exits: Vec<String>,
}

/// Returns the file system faults that the active faults cause on `host`.
pub(crate) fn active_disk_faults(active: &ActiveFaults, host: HostId) -> DiskFaults {
    let DiskState { extra_ns, fails, full, loses_syncs, corrupt_ppm, torn, power_loss_at, has_single_errors: _ } =
        active.disk_state(host);
    DiskFaults {
        sync_latency: SYNC_LATENCY + Duration::from_nanos(extra_ns),
        fails,
        full,
        loses_syncs,
        corrupt_ppm,
        fails_at: active.single_operation_disk_errors(host).collect(),
        power_loss_at,
        torn,
    }
}
