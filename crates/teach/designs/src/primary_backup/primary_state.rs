//! The primary's state: its recent updates, the progress of each backup and its lease.

use super::replica::{Epoch, ReplicaProgress, Update, UpdatePosition};
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use schism_trace::time::LocalTime;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The number of updates kept for lagging backups. A backup that lags further receives the full state.
const MAX_LOG_LEN: usize = 2000;
/// The maximum number of updates per message.
const MAX_BATCH: usize = 256;

/// The primary's view of one backup.
#[derive(Debug, Clone, Copy, Default)]
struct BackupProgress {
    /// The position in the backup's last response.
    position: Option<UpdatePosition>,
    /// The number of this history's updates that the backup holds durably.
    acked: u64,
    /// The expiry time of the backup's lease grant, on the primary's clock.
    granted_until: LocalTime,
    /// The expiry time that was last recorded in the trace.
    recorded_until: LocalTime,
}

/// An update that may be unconfirmed, and the value that it replaced.
struct UnconfirmedUpdate {
    index: u64,
    key: Key,
    before: Option<Value>,
}

/// The state that a node keeps while it is primary.
pub(crate) struct PrimaryState {
    /// The epoch in which the node is primary.
    pub epoch: Epoch,
    /// The number of updates at the start of the epoch.
    pub start: u64,
    /// The number of updates that are durable on this node.
    pub durable: u64,
    /// The position before the first update in `log`.
    base: UpdatePosition,
    log: VecDeque<Update>,
    unconfirmed: VecDeque<UnconfirmedUpdate>,
    backups: BTreeMap<HostId, BackupProgress>,
}

/// The data that a backup needs next.
pub(crate) enum CatchUpPlan {
    /// The updates, possibly none, that follow a position.
    Updates(UpdatePosition, Vec<Update>),
    /// The full state.
    FullState,
}

impl PrimaryState {
    /// Creates the state of a primary that starts at `progress`.
    pub(crate) fn new(progress: &ReplicaProgress, backups: impl Iterator<Item = HostId>) -> PrimaryState {
        let base = progress.position;
        PrimaryState {
            epoch: progress.synced_epoch,
            start: base.index,
            durable: base.index,
            base,
            log: VecDeque::new(),
            unconfirmed: VecDeque::new(),
            backups: backups.map(|backup| (backup, BackupProgress::default())).collect(),
        }
    }

    /// Appends an update with its key's previous value. `confirmed` is the number of confirmed updates.
    pub(crate) fn append_update(&mut self, update: Update, before: Option<Value>, confirmed: u64) {
        let settled = self.unconfirmed.partition_point(|earlier| earlier.index <= confirmed);
        self.unconfirmed.drain(..settled);
        self.unconfirmed.push_back(UnconfirmedUpdate {
            index: update.position.index,
            key: update.key,
            before,
        });

        self.log.push_back(update);
        if self.log.len() > MAX_LOG_LEN {
            self.base = self.log[0].position;
            self.log.pop_front();
        }
    }

    /// Returns the value that `key` had before its first unconfirmed update, or `None` if the key has no unconfirmed
    /// update.
    pub(crate) fn value_before_unconfirmed(&self, key: Key, confirmed: u64) -> Option<Option<Value>> {
        self.unconfirmed
            .iter()
            .find(|update| update.index > confirmed && update.key == key)
            .map(|update| update.before)
    }

    /// Returns `true` if the retained history contains `position`.
    fn contains(&self, position: UpdatePosition) -> bool {
        self.position_at(position.index) == Some(position)
    }

    /// Returns the position with `index` in the retained history.
    fn position_at(&self, index: u64) -> Option<UpdatePosition> {
        if index == self.base.index {
            return Some(self.base);
        }
        let offset = index.checked_sub(self.base.index + 1)?;
        self.log.get(offset as usize).map(|update| update.position)
    }

    fn end(&self) -> UpdatePosition {
        self.log.back().map_or(self.base, |update| update.position)
    }

    /// Returns the data to send to a backup.
    pub(crate) fn catch_up_plan(&self, backup: HostId) -> CatchUpPlan {
        match self.backups.get(&backup).and_then(|backup| backup.position) {
            // Probe the backup's position with an empty message.
            None => CatchUpPlan::Updates(self.end(), Vec::new()),
            Some(position) if self.contains(position) => {
                let skip = (position.index - self.base.index) as usize;
                CatchUpPlan::Updates(position, self.log.iter().skip(skip).take(MAX_BATCH).copied().collect())
            }
            Some(_) => CatchUpPlan::FullState,
        }
    }

    /// Records that a backup has granted the lease until `until` on this node's clock.
    pub(crate) fn record_grant(&mut self, backup: HostId, until: LocalTime) {
        if let Some(progress) = self.backups.get_mut(&backup) {
            progress.granted_until = progress.granted_until.max(until);
        }
    }

    /// Returns the grantor and expiry time of each grant that has been extended by at least `step` since this method
    /// last returned it.
    ///
    /// `clock_lag` is added to each expiry time. It is the amount by which the clock used for lease checks lags
    /// behind the host's clock.
    pub(crate) fn take_extended_grants(&mut self, step: Duration, clock_lag: Duration) -> Vec<(HostId, LocalTime)> {
        let mut extended = Vec::new();
        for (backup, progress) in &mut self.backups {
            let until = progress.granted_until + clock_lag;
            let is_extended = progress.granted_until > LocalTime::ZERO && until >= progress.recorded_until + step;
            if is_extended {
                progress.recorded_until = until;
                extended.push((*backup, until));
            }
        }
        extended
    }

    /// Records the progress that a backup reported when accepting a message.
    pub(crate) fn record_progress(&mut self, backup: HostId, progress: &ReplicaProgress) {
        let is_in_history = self.contains(progress.position);
        let Some(known) = self.backups.get_mut(&backup) else {
            return;
        };
        if is_in_history {
            known.acked = known.acked.max(progress.position.index);
        }
        known.position = Some(progress.position);
    }

    /// Returns the number of updates that all nodes hold durably.
    pub(crate) fn held_by_all(&self) -> u64 {
        self.backups
            .values()
            .map(|backup| backup.acked)
            .chain([self.durable])
            .min()
            .unwrap_or(0)
    }

    /// Returns the number of updates that a majority holds durably.
    pub(crate) fn held_by_majority(&self) -> u64 {
        let mut held: Vec<u64> = self
            .backups
            .values()
            .map(|backup| backup.acked)
            .chain([self.durable])
            .collect();
        held.sort_unstable();
        held[held.len() - self.majority()]
    }

    /// Returns the size of a majority.
    fn majority(&self) -> usize {
        let node_count = self.backups.len() + 1;
        node_count / 2 + 1
    }

    /// Returns the time on this node's clock at which the majority's lease expires. The primary's own grant never
    /// expires.
    pub(crate) fn leased_until(&self) -> LocalTime {
        let grants = self
            .backups
            .values()
            .map(|backup| backup.granted_until)
            .chain([LocalTime::NEVER]);
        let mut grants: Vec<LocalTime> = grants.collect();
        grants.sort_unstable();
        grants[grants.len() - self.majority()]
    }
}
