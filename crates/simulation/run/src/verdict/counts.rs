//! Counts the events of a run and the hits of its coverage points.

use super::inconclusive::CheckInput;
use super::outcome::RunCounters;
use super::process_failures;
use crate::clients::attempt_log::rejects_writes_at_followers;
use crate::cluster_state::reports_log;
use crate::metrics::{self, coverage_counts};
use crate::systems::client_protocol::ClientReply;
use schism_faults::message_chaos::MessageFaultKind;
use schism_scenario::{CoveragePoint, PointListing};
use schism_sim::executor::process_table::StorageFailure;
use std::collections::BTreeMap;

/// How often things happened in a run.
pub(super) struct RunCounts {
    pub events: RunCounters,
    /// The hits of every coverage point.
    pub coverage: BTreeMap<CoveragePoint, u64>,
}

impl CheckInput<'_> {
    pub(super) fn count(&self) -> RunCounts {
        let spec = &self.plan.spec;
        let trace = &self.output.trace;

        // A node that stops by itself also records a crash.
        let own_stops = process_failures::count_own_stops(self.output, spec.tick);
        let mut events = metrics::count_events(trace, &spec.schedule);
        events.crashes = events.crashes.saturating_sub(own_stops);

        // The trace does not show why a process ended, or what a client was told.
        let rejects_writes = rejects_writes_at_followers(&self.clients.attempts, self.history);
        let mut coverage = coverage_counts::count_coverage_points(spec, trace, self.history, rejects_writes);
        coverage.insert(CoveragePoint::NodeStopped, own_stops);
        coverage.insert(CoveragePoint::SessionExpired, self.count_expired_sessions());
        if self.output.ignores_clocks {
            coverage.insert(CoveragePoint::ClockWrongOnLeader, 0);
        }
        self.add_storage_exits(&mut coverage);
        self.add_message_faults(&events, &mut coverage);

        RunCounts { events, coverage }
    }

    /// Returns the part of `coverage` that the outcome lists.
    pub(super) fn listed_coverage(&self, coverage: &BTreeMap<CoveragePoint, u64>) -> BTreeMap<CoveragePoint, u64> {
        let can_have_log = self.properties.exposes_state || reports_log(&self.output.trace);

        let mut listed = coverage.clone();
        listed.retain(|point, hits| match point.listing() {
            PointListing::Always => true,
            PointListing::WithLog => can_have_log || *hits > 0,
            PointListing::IfRequired => self.spec.requirements.coverage.contains(point),
        });
        listed
    }

    fn count_expired_sessions(&self) -> u64 {
        let attempts = self.clients.attempts.iter();
        let refused = attempts.filter(|attempt| matches!(attempt.reply, Some((ClientReply::SessionExpired { .. }, _))));
        refused.count() as u64
    }

    fn add_storage_exits(&self, coverage: &mut BTreeMap<CoveragePoint, u64>) {
        for failure in self.explained_exits().filter_map(|exit| exit.storage_failure) {
            let point = match failure {
                StorageFailure::DiskFailed => CoveragePoint::NodeStoppedByFailedDisk,
                StorageFailure::DiskFull => CoveragePoint::NodeStoppedByFullDisk,
                StorageFailure::CorruptData => CoveragePoint::NodeRefusedDamagedJournal,
            };
            *coverage.entry(point).or_default() += 1;
        }
    }

    fn add_message_faults(&self, events: &RunCounters, coverage: &mut BTreeMap<CoveragePoint, u64>) {
        // Messages can also overtake each other without a fault, which says nothing about the faults of a test.
        let mut faults = self.output.message_faults.iter();
        let has_delay = faults.any(|fault| fault.action == MessageFaultKind::Delay);
        let reordered = if has_delay { events.messages_reordered } else { 0 };

        let partitioned = coverage[&CoveragePoint::MessageDroppedByPartition];
        let lost = coverage[&CoveragePoint::MessageLost];
        let has_all_three = partitioned > 0 && lost > 0 && reordered > 0;

        coverage.insert(CoveragePoint::MessageReordered, reordered);
        coverage.insert(CoveragePoint::MessageDuplicated, events.messages_duplicated);
        coverage.insert(CoveragePoint::PartitionLossAndReordering, has_all_three.into());
    }
}
