//! The `leader` workload, which is not part of Maelstrom: leaders report their term, and each term has at most one
//! leader.

use super::{describe_client, results, service_violation, to_report};
use schism_checks::history::{Access, Call, History, Operation, Reply};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_checks::{CheckName, Violation};
use schism_models::workloads::JsonWorkload;
use schism_trace::{EventKind, HostId, Role, Trace};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct LeaderWorkload;

/// The nodes that have reported being leader, by term.
type Leaders = BTreeMap<u64, BTreeSet<HostId>>;

/// A response in which a node says that it leads a term.
struct Claim<'a> {
    operation: &'a Operation,
    node: HostId,
    term: u64,
    /// The term that the node had last reported with its role.
    reported_term: u64,
}

fn ask_for_leader() -> Call {
    Call::new("leader", Access::ReadAndUpdate, None)
}

impl Workload for LeaderWorkload {
    fn property(&self) -> CheckName {
        CheckName::Service
    }

    fn request(&self, _: ScriptedOperation<'_>) -> Option<Call> {
        Some(ask_for_leader())
    }

    /// Checks that a node reports its role before it responds as leader, and that no two nodes are leader in the same
    /// term.
    fn check(&self, input: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        let leaders = find_leaders(input.trace);
        let claims = list_claims(input.history);

        let contradiction = claims.iter().find_map(|claim| contradicted_claim(claim, &leaders));
        Ok(to_report(contradiction.or_else(|| shared_term(&claims, &leaders))))
    }
}

impl JsonWorkload for LeaderWorkload {
    fn examples(&self) -> Vec<Call> {
        vec![ask_for_leader()]
    }

    fn decode(&self, _: &Call, result: &str) -> Result<Reply, serde_json::Error> {
        let term: u64 = serde_json::from_str(result)?;
        Ok(Reply::new(Some(term.to_string())))
    }
}

fn find_leaders(trace: &Trace) -> Leaders {
    let mut leaders = Leaders::new();
    for event in &trace.events {
        if let EventKind::Role {
            role: Role::Leader,
            term,
            ..
        } = event.kind
        {
            leaders.entry(term).or_default().insert(event.host);
        }
    }
    leaders
}

fn list_claims(history: &History) -> Vec<Claim<'_>> {
    let mut claims = Vec::new();
    for (operation, term) in results(history) {
        let by = operation.acknowledger().expect("a run knows who responded");
        claims.push(Claim {
            operation,
            node: by.node,
            term: term.parse().expect("the term was decoded"),
            reported_term: by.term,
        });
    }
    claims
}

/// Returns a violation if a node has responded as the leader of a term, although its reported roles say otherwise.
fn contradicted_claim(claim: &Claim<'_>, leaders: &Leaders) -> Option<Violation> {
    let Claim { node, term, .. } = *claim;
    let has_reported = leaders.get(&term).is_some_and(|nodes| nodes.contains(&node));
    let contradiction = if !has_reported {
        "had not reported becoming leader".to_owned()
    } else if claim.reported_term > term {
        format!("had reported term {}", claim.reported_term)
    } else {
        return None;
    };

    let message = format!(
        "{} received a response in which {node} claimed to be leader of term {term}, but {node} {contradiction}",
        describe_client(claim.operation)
    );
    Some(service_violation(message, &[claim.operation]))
}

/// Returns a violation for the first term with several leaders. It cites the last response of each in that term.
fn shared_term(claims: &[Claim<'_>], leaders: &Leaders) -> Option<Violation> {
    let (term, nodes) = leaders.iter().find(|(_, nodes)| nodes.len() > 1)?;
    let served: BTreeMap<HostId, &Operation> = claims
        .iter()
        .filter(|claim| claim.term == *term)
        .map(|claim| (claim.node, claim.operation))
        .collect();

    let names: Vec<String> = nodes.iter().map(HostId::to_string).collect();
    let message = format!("{} were leaders in the same term ({term})", names.join(" and "));
    Some(service_violation(message, &served.into_values().collect::<Vec<_>>()))
}
