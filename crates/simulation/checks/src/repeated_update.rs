//! Explains a history that is not linearizable by updates that took effect twice.
//!
//! The explanation is tested with the workload's own checker, so it applies to every model: the history must become
//! linearizable once it has a second application of those updates. That application is between the request and the response,
//! unless an attempt had an unknown outcome and so may take effect at any later time.
//!
//! A put that is applied again leaves the same history as a stale read or the loss of a later write. An explanation is
//! therefore *certain* only if something rules those out. Otherwise, it is a possibility that reports mention.
//!
//! The search is greedy and bounded. It may miss an explanation, and never decides whether a history is valid.

mod search;

use crate::history::Operation;
use crate::workload::{HistoryInput, HistoryReport, Workload};
use crate::{Certificate, CheckName, Finding, Seconds, Violation};
use search::Search;
use std::collections::BTreeSet;

/// The search steps of each check. Every failing run pays for these checks, also while it is shrunk.
const MAX_STEPS: u64 = 30_000;

/// Updates that make a history linearizable if each of them took effect twice.
#[derive(Debug)]
pub struct RepeatedUpdates {
    /// The update that reports name.
    update: Operation,
    /// Its request, in the system's terms.
    request: String,
    /// The violation that its second application removes.
    violation: Certificate,
    /// Whether neither a lagging node nor a rollback explains that violation.
    is_certain: bool,
    /// Whether another update could take its place, as any add of the same amount can.
    has_alternative: bool,
    /// The number of repeated updates, including this one.
    count: usize,
}

impl RepeatedUpdates {
    /// Explains `report`, which is the result of `workload` on `input`. Returns `None` unless repeated updates explain all
    /// of its violations of linearizability.
    ///
    /// `retried` has the IDs of the operations of which more than one attempt may have taken effect.
    pub fn find(
        workload: &dyn Workload,
        input: &HistoryInput<'_>,
        report: &HistoryReport,
        retried: &BTreeSet<u32>,
    ) -> Option<RepeatedUpdates> {
        let mut input = *input;
        input.budget.steps = input.budget.steps.min(MAX_STEPS);
        input.needs_verification = false;
        let search = Search {
            workload,
            input,
            retried,
        };

        let mut steps = Vec::new();
        for &key in &report.non_linearizable_keys {
            let mut on_key = input.history.operations.clone();
            on_key.retain(|operation| operation.key() == key);
            steps.extend(search.explain_key(on_key)?);
        }

        let count = steps.iter().map(|step| step.count).sum();
        let named = steps
            .into_iter()
            .min_by_key(|step| (!step.is_certain, step.violation.at))?;
        Some(RepeatedUpdates { count, ..named })
    }

    /// Adds the explanation to the `violations` of the history.
    ///
    /// If it is certain, it comes first, and replaces the lost writes, which were only overwritten. Otherwise, the first
    /// violation of each kind mentions it.
    pub fn add_to(self, violations: &mut Vec<Violation>) {
        if self.is_certain {
            violations.retain(|violation| violation.check != CheckName::LostWrite);
            violations.insert(0, self.into_violation());
            return;
        }

        for check in [CheckName::LostWrite, CheckName::Linearizability] {
            if let Some(Violation { certificate, .. }) = violations.iter_mut().find(|first| first.check == check) {
                let text = format!(
                    "{}; the history is linearizable if {} took effect twice",
                    certificate.to_string().trim_end_matches('.'),
                    self.describe_updates()
                );
                certificate.finding = certificate.finding.with_text(text);
                self.cite_in(certificate);
            }
        }
    }

    fn into_violation(self) -> Violation {
        let mut certificate = self.violation.clone();
        self.cite_in(&mut certificate);
        certificate.finding = TookEffectTwice {
            updates: self.describe_updates(),
            violation: self.violation,
        }
        .into();
        Violation {
            check: CheckName::Linearizability,
            certificate,
        }
    }

    fn cite_in(&self, certificate: &mut Certificate) {
        if !certificate.operations.contains(&self.update.id) {
            certificate.operations.push(self.update.id);
        }
    }

    /// Returns the subject of a sentence, such as `client 1's put k0=7, sent at 0.607 s,`.
    fn describe_updates(&self) -> String {
        let Operation { client, start, .. } = self.update;
        let update = format!("client {client}'s {}, sent at {},", self.request, Seconds(start));
        match (self.count, self.has_alternative) {
            (1, false) => update,
            (1, true) => format!("an update such as {update}"),
            (count, false) => format!("{count} updates, including {update}"),
            (count, true) => format!("{count} updates such as {update}"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{updates} took effect twice, which explains this violation: {violation}")]
struct TookEffectTwice {
    updates: String,
    violation: Certificate,
}

impl Finding for TookEffectTwice {
    fn symptom(&self) -> String {
        "a write takes effect twice".to_owned()
    }
}
