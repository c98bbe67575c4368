//! Isolation checker for list-append transactions.
//!
//! Appended values are unique, so each read reveals all earlier appends to its key, in order. The longest list read
//! from a key gives its version order, from which the dependencies between transactions follow without a search. A
//! dependency cycle is an anomaly and serves as its own witness.
//!
//! The method is Elle's (Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations",
//! VLDB 2020). The anomaly names are Adya's ("Weak Consistency", PhD thesis, MIT 1999, chapters 3 and 4).
//!
//! * `version_order` infers version orders and detects anomalies that need no cycle.
//! * `dependency_graph` builds the dependency graph and searches it for cycles.

mod dependency_graph;
#[cfg(test)]
mod tests;
mod version_order;

use super::{Certificate, CheckName, Violation};
use crate::history::list_append::{ConsistencyLevel, MicroOp};
use dependency_graph::worst_cycle;
use std::collections::BTreeSet;
use version_order::Observations;

/// A transaction as observed by its client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The operation ID in the history.
    pub id: u32,
    /// The client that ran the transaction.
    pub client: u32,
    /// The invocation time, in simulated nanoseconds.
    pub start_ns: u64,
    /// The time at which the client learned the outcome, in simulated nanoseconds.
    pub end_ns: u64,
    /// The outcome.
    pub outcome: TransactionOutcome,
    /// The micro-operations. Read results are meaningful only if the transaction committed.
    pub micro_ops: Vec<MicroOp>,
}

impl Transaction {
    /// Returns the name used in violation messages.
    fn name(&self) -> String {
        format!("client {}'s #{}", self.client, self.id)
    }
}

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionOutcome {
    /// The transaction was acknowledged.
    Committed,
    /// The transaction definitely failed.
    Aborted,
    /// The transaction may or may not have committed.
    Unknown,
}

/// A class of isolation anomaly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
enum Anomaly {
    #[strum(serialize = "a duplicate element")]
    Duplicate,
    #[strum(serialize = "a garbage read")]
    Unwritten,
    #[strum(serialize = "incompatible order")]
    IncompatibleOrder,
    #[strum(serialize = "G0, a write cycle")]
    G0,
    #[strum(serialize = "G1a, an aborted read")]
    G1a,
    #[strum(serialize = "G1b, an intermediate read")]
    G1b,
    #[strum(serialize = "G1c, circular information flow")]
    G1c,
    #[strum(serialize = "internal inconsistency")]
    Internal,
    #[strum(serialize = "a non-repeatable read")]
    Nonrepeatable,
    #[strum(serialize = "lost update, a case of G-single")]
    LostUpdate,
    #[strum(serialize = "G-single, read skew")]
    GSingle,
    #[strum(serialize = "G-nonadjacent, multi-transaction read skew")]
    GNonadjacent,
    #[strum(serialize = "G2, write skew")]
    G2,
}

impl Anomaly {
    /// Returns the weakest consistency level that prohibits this anomaly.
    fn prohibited_by(self) -> ConsistencyLevel {
        match self {
            Anomaly::Duplicate | Anomaly::Unwritten | Anomaly::IncompatibleOrder | Anomaly::G0 => {
                ConsistencyLevel::ReadUncommitted
            }
            Anomaly::G1a | Anomaly::G1b | Anomaly::G1c => ConsistencyLevel::ReadCommitted,
            Anomaly::Internal
            | Anomaly::Nonrepeatable
            | Anomaly::LostUpdate
            | Anomaly::GSingle
            | Anomaly::GNonadjacent => ConsistencyLevel::SnapshotIsolation,
            Anomaly::G2 => ConsistencyLevel::Serializable,
        }
    }
}

/// A detected anomaly and its witness.
#[derive(Debug, Clone, PartialEq, Eq)]
struct DetectedAnomaly {
    anomaly: Anomaly,
    /// Whether the anomaly depends on real-time order.
    is_real_time: bool,
    /// A description of the witness.
    message: String,
    /// The indices of the transactions involved.
    transactions: Vec<usize>,
}

/// Checks `transactions` against the given consistency level.
///
/// Returns the first invalid read of each kind and the most severe dependency cycle.
pub fn check(transactions: &[Transaction], consistency: ConsistencyLevel) -> Vec<Violation> {
    let findings = find_anomalies(transactions, consistency);
    findings.into_iter().map(|finding| violation(transactions, consistency, finding)).collect()
}

fn find_anomalies(transactions: &[Transaction], consistency: ConsistencyLevel) -> Vec<DetectedAnomaly> {
    let committed = (consistency == ConsistencyLevel::ReadUncommitted).then(|| without_dirty_reads(transactions));
    let observed = Observations::new(committed.as_deref().unwrap_or(transactions));
    let mut findings = observed.version_order_anomalies();
    // The remaining checks need a consistent version order for each key.
    if findings.is_empty() {
        findings.extend(observed.read_anomalies());
        findings.retain(|finding| finding.anomaly.prohibited_by() <= consistency);
        let lost = observed.lost_update().filter(|finding| finding.anomaly.prohibited_by() <= consistency);
        let cycle = worst_cycle(&observed.order(consistency), consistency);
        // Anomalies that do not depend on real time come first.
        findings.extend(lost.into_iter().chain(cycle).min_by_key(|finding| (finding.is_real_time, finding.anomaly)));
    }
    findings
}

/// Removes the values of transactions that may have aborted from all reads. Such a value may disappear again, so it is
/// not part of the version order.
fn without_dirty_reads(transactions: &[Transaction]) -> Vec<Transaction> {
    let uncommitted = transactions.iter().filter(|transaction| transaction.outcome != TransactionOutcome::Committed);
    let dirty: BTreeSet<_> = uncommitted
        .flat_map(|transaction| &transaction.micro_ops)
        .filter_map(|micro_op| if let MicroOp::Append { key, value } = micro_op { Some((*key, *value)) } else { None })
        .collect();
    let mut transactions = transactions.to_vec();
    for micro_op in transactions.iter_mut().flat_map(|transaction| &mut transaction.micro_ops) {
        if let MicroOp::Read { key, list } = micro_op {
            list.retain(|value| !dirty.contains(&(*key, *value)));
        }
    }
    transactions
}

fn violation(transactions: &[Transaction], consistency: ConsistencyLevel, finding: DetectedAnomaly) -> Violation {
    let DetectedAnomaly { anomaly, is_real_time, message, transactions: involved } = finding;
    let name: &str = anomaly.into();
    let name = match name.split_once(", ") {
        Some((short, long)) if is_real_time => format!("{short}-realtime, {long} in real-time order"),
        _ => name.to_owned(),
    };
    let involved: Vec<&Transaction> = involved.iter().map(|at| &transactions[*at]).collect();
    Violation {
        check: CheckName::Transactions,
        certificate: Certificate {
            explanation: format!("{consistency} is violated by {name}: {message}"),
            operations: involved.iter().map(|transaction| transaction.id).collect(),
            at_ns: involved.iter().map(|transaction| transaction.end_ns).filter(|end_ns| *end_ns < u64::MAX).max(),
            ..Certificate::default()
        },
    }
}
