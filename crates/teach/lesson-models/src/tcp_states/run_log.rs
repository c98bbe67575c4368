//! What a run records, and the measurements and evidence that follow from it.

use super::connection_case::{ConnectionCase, Failure, Outcome};
use super::{
    CLIENT, CONNECT_TIMEOUT, DEAD_WAIT, DEADLINE, HEALTHY_IDLE_KEPT, OBSERVED_S, OPENED_S, REFUSED, RESET,
    SHORT_PARTITION, Sim,
};
use crate::evidence_tables::EvidenceTable;
use crate::predictions::Measurement;
use crate::tcp::events::SocketId;
use crate::tcp::{PacketCapture, TcpError};
use crate::tcp_log_tables::{ConnectionEnd, TcpLogs, connection_timeline};
use schism_trace::time::{DurationExt, ScenarioTime};
use std::collections::BTreeMap;
use strum::VariantArray;

/// The result of a connection, as the application sees it.
pub(super) struct ConnectionResult {
    pub started: ScenarioTime,
    pub ended: ScenarioTime,
    pub outcome: Outcome,
}

impl ConnectionResult {
    fn duration_s(&self) -> f64 {
        (self.ended - self.started).decimal_secs()
    }
}

#[derive(Default)]
pub(super) struct RunLog {
    /// The result of each case that has ended.
    pub results: BTreeMap<ConnectionCase, ConnectionResult>,
    /// The client's socket of each case.
    pub ids: BTreeMap<ConnectionCase, SocketId>,
    pub stacks: TcpLogs,
    pub capture: PacketCapture,
}

impl RunLog {
    /// Returns the time until a case had one of the `expected` outcomes, or NaN if it had another or none.
    fn time_to_outcome_s(&self, case: ConnectionCase, expected: &[Outcome]) -> f64 {
        match self.results.get(&case) {
            Some(result) if expected.contains(&result.outcome) => result.duration_s(),
            _ => f64::NAN,
        }
    }

    fn results_table(&self) -> EvidenceTable {
        let header = ["application", "result", "after s"];
        let mut table = EvidenceTable::new("results seen by the client's applications", &header);

        for case in ConnectionCase::VARIANTS {
            let Some(result) = self.results.get(case) else {
                table.push_cells(&[&case.action(), &"still waiting", &"-"]);
                continue;
            };
            let outcome = match result.outcome {
                Ok(()) => "response".into(),
                Err(failure) => failure.to_string(),
            };
            table.push_cells(&[&case.action(), &outcome, &format!("{:.2}", result.duration_s())]);
        }
        table
    }
}

impl Sim {
    pub(super) fn measure(&self) -> Vec<Measurement> {
        let log = self.log();

        let refused_s = log.time_to_outcome_s(ConnectionCase::Refused, &[Err(TcpError::Refused.into())]);
        let reset_s = log.time_to_outcome_s(ConnectionCase::Reset, &[Err(TcpError::Reset.into())]);

        let deadline = Err(Failure::DeadlineExceeded);
        let timeouts = [Err(TcpError::TimedOut.into()), deadline];
        let connect_timeout_s = log.time_to_outcome_s(ConnectionCase::Unreachable, &timeouts);
        let short_partition_s = log.time_to_outcome_s(ConnectionCase::ShortPartition, &[Ok(()), deadline]);

        let dead_wait_s = match log.results.get(&ConnectionCase::IdlePowerLoss) {
            Some(result) => result.ended.as_secs_f64() - OPENED_S,
            None => OBSERVED_S,
        };
        let is_healthy_closed = log.results.contains_key(&ConnectionCase::IdleHealthy);

        vec![
            Measurement::new(REFUSED, 1000.0 * refused_s),
            Measurement::new(RESET, 1000.0 * reset_s),
            Measurement::new(CONNECT_TIMEOUT, connect_timeout_s),
            Measurement::new(SHORT_PARTITION, short_partition_s),
            Measurement::new(DEAD_WAIT, dead_wait_s),
            Measurement::new(HEALTHY_IDLE_KEPT, if is_healthy_closed { 0.0 } else { 100.0 }),
        ]
    }

    /// Builds tables of the results that the applications see, and of the states at both ends of a connection. Those of
    /// the variant with a deadline are shown before the questions, so they omit the cases that would reveal an answer.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        let mut timelines = vec![(ConnectionCase::Exchange, "the states of a normal connection")];
        if self.variant != DEADLINE {
            timelines.extend([
                (ConnectionCase::Reset, "an aborted connection"),
                (ConnectionCase::Unreachable, "SYNs to an unreachable server"),
                (
                    ConnectionCase::IdlePowerLoss,
                    "an idle connection whose peer loses power",
                ),
            ]);
        }

        let log = self.log();
        let mut tables = vec![log.results_table()];
        for (case, title) in timelines {
            let opener = ConnectionEnd {
                host: CLIENT,
                id: log.ids[&case],
            };
            tables.push(connection_timeline(title, &log.stacks, opener));
        }
        tables
    }
}
