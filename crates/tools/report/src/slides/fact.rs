//! Facts: the questions about a run that a slide can ask, such as `copies(Ana)`.

use crate::slides::error::{SlideError, find_name};
use crate::slides::run_state::RunState;
use schism_checks::history::Operation;
use schism_faults::active_faults::affected_links;
use schism_run::CompletedRun;
use schism_run::cluster_state::NodeState;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_trace::kv::{Key, Response};
use schism_trace::{HostId, Role};
use std::collections::BTreeSet;

/// The form of each fact, for error messages.
const FORMS: &[&str] = &[
    "nodes",
    "quorum",
    "leaders",
    "leader",
    "candidate",
    "highest_term",
    "started_faults",
    "ended_faults",
    "distinct_logs",
    "acknowledged_writes",
    "double_sales",
    "role(NODE)",
    "term(NODE)",
    "commit(NODE)",
    "log(NODE)",
    "deleted(NODE)",
    "votes(NODE)",
    "reachable(NODE)",
    "requests(CUSTOMER)",
    "response(CUSTOMER)",
    "purchase(CUSTOMER)",
    "copies(CUSTOMER)",
    "receipts(SEAT)",
    "owner(SEAT)",
];

/// A property of a run that has a value at each time. `docs/reference/slides.md` lists the values.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fact {
    Nodes,
    Quorum,
    Leaders,
    Leader,
    Candidate,
    HighestTerm,
    StartedFaults,
    EndedFaults,
    DistinctLogs,
    AcknowledgedWrites,
    DoubleSales,
    Role { node: usize },
    Term { node: usize },
    Commit { node: usize },
    Log { node: usize },
    Deleted { node: usize },
    Votes { node: usize },
    Reachable { node: usize },
    Requests { client: u32 },
    Response { client: u32 },
    Purchase { client: u32 },
    Copies { client: u32 },
    Receipts { seat: Key },
    Owner { seat: Key },
}

impl Fact {
    /// Parses a fact, whose argument names a node, customer or seat of `run`.
    pub(crate) fn parse(text: &str, run: &CompletedRun) -> Result<Fact, SlideError> {
        let call = text.strip_suffix(')').and_then(|text| text.split_once('('));
        let (name, argument) = call.unwrap_or((text, ""));

        let names = &run.spec.settings.names;
        let node = || find_name("node", argument, run.trace.node_ids().map(|node| node.to_string()));
        let client = || find_name("customer", argument, &names.clients).map(|index| index as u32);
        let seat = || find_name("seat", argument, &names.keys).map(|index| Key(index as u32));

        Ok(match (name, argument) {
            ("nodes", "") => Fact::Nodes,
            ("quorum", "") => Fact::Quorum,
            ("leaders", "") => Fact::Leaders,
            ("leader", "") => Fact::Leader,
            ("candidate", "") => Fact::Candidate,
            ("highest_term", "") => Fact::HighestTerm,
            ("started_faults", "") => Fact::StartedFaults,
            ("ended_faults", "") => Fact::EndedFaults,
            ("distinct_logs", "") => Fact::DistinctLogs,
            ("acknowledged_writes", "") => Fact::AcknowledgedWrites,
            ("double_sales", "") => Fact::DoubleSales,
            ("role", _) => Fact::Role { node: node()? },
            ("term", _) => Fact::Term { node: node()? },
            ("commit", _) => Fact::Commit { node: node()? },
            ("log", _) => Fact::Log { node: node()? },
            ("deleted", _) => Fact::Deleted { node: node()? },
            ("votes", _) => Fact::Votes { node: node()? },
            ("reachable", _) => Fact::Reachable { node: node()? },
            ("requests", _) => Fact::Requests { client: client()? },
            ("response", _) => Fact::Response { client: client()? },
            ("purchase", _) => Fact::Purchase { client: client()? },
            ("copies", _) => Fact::Copies { client: client()? },
            ("receipts", _) => Fact::Receipts { seat: seat()? },
            ("owner", _) => Fact::Owner { seat: seat()? },
            _ => {
                let help = allowed_names_help(text, FORMS.to_vec());
                return Err(SlideError::new(format!("unknown fact `{text}`"), help));
            }
        })
    }

    /// Returns the value of the fact in a `state` of `run`.
    pub(crate) fn value(self, run: &CompletedRun, state: &RunState) -> String {
        let nodes = state.cluster.nodes();

        match self {
            Fact::DistinctLogs | Fact::Log { .. } | Fact::Deleted { .. } | Fact::Copies { .. } | Fact::Owner { .. }
                if state.has_unknown_contents =>
            {
                "unknown".into()
            }
            Fact::Nodes => nodes.len().to_string(),
            Fact::Quorum => (nodes.len() / 2 + 1).to_string(),
            Fact::Leaders => state.cluster.leaders().len().to_string(),
            Fact::Leader => newest_with_role(state, Role::Leader),
            Fact::Candidate => newest_with_role(state, Role::Candidate),
            Fact::HighestTerm => nodes.iter().map(|node| node.term).max().unwrap_or(0).to_string(),
            Fact::StartedFaults => state.started_faults.len().to_string(),
            Fact::EndedFaults => state.ended_faults.len().to_string(),
            Fact::DistinctLogs => count_distinct_logs(state).to_string(),
            Fact::AcknowledgedWrites => count_acknowledged_writes(run, state).to_string(),
            Fact::DoubleSales => count_double_sales(run, state).to_string(),
            Fact::Role { node } => nodes[node].role_name().into(),
            Fact::Term { node } => nodes[node].term.to_string(),
            Fact::Commit { node } => nodes[node].last_commit_index.to_string(),
            Fact::Log { node } => format_log(&nodes[node]),
            Fact::Deleted { node } => state.deleted_entries[node].to_string(),
            Fact::Votes { node } => count_votes(state, node).to_string(),
            Fact::Reachable { node } => count_reachable(run, state, node).to_string(),
            Fact::Requests { client } => count_requests(run, state, client).to_string(),
            Fact::Response { client } => response_status(run, state, client).into(),
            Fact::Purchase { client } => purchase_status(run, state, client).into(),
            Fact::Copies { client } => count_copies(run, state, client).to_string(),
            Fact::Receipts { seat } => count_receipts(run, state, seat).to_string(),
            Fact::Owner { seat } => agreed_owner(run, state, seat),
        }
    }
}

fn newest_with_role(state: &RunState, role: Role) -> String {
    let holders = state.cluster.iter().filter(|(_, node)| node.role() == Some(role));
    match holders.max_by_key(|(_, node)| node.term) {
        Some((id, _)) => id.to_string(),
        None => "nobody".into(),
    }
}

fn format_log(node: &NodeState) -> String {
    let terms: Vec<String> = node.log_terms().iter().map(u64::to_string).collect();
    terms.join(" ")
}

fn count_distinct_logs(state: &RunState) -> usize {
    let logs: BTreeSet<_> = state.cluster.nodes().iter().map(NodeState::log_terms).collect();
    logs.len()
}

/// Returns the host of the node at `index`. Host 0 is the world.
fn host_of(index: usize) -> HostId {
    HostId(index as u16 + 1)
}

fn count_votes(state: &RunState, candidate: usize) -> usize {
    let nodes = state.cluster.nodes();
    let term = nodes[candidate].term;
    let is_voter = |node: &&NodeState| node.term == term && node.voted_for() == Some(host_of(candidate));
    nodes.iter().filter(is_voter).count()
}

fn count_reachable(run: &CompletedRun, state: &RunState, sender: usize) -> usize {
    let mut blocked = Vec::new();
    for (&index, &role_holders) in &state.started_faults {
        let kind = &run.plan.faults()[index as usize].kind;
        if kind.is_partition() && !state.ended_faults.contains(&index) {
            blocked.extend(affected_links(kind, &run.plan.spec.topology, role_holders));
        }
    }

    let nodes = state.cluster.iter();
    nodes
        .filter(|(id, node)| node.role().is_some() && !blocked.contains(&(host_of(sender), *id)))
        .count()
}

/// Returns the operations of the script that have started. The final checks of a run are not among them.
fn started_operations<'a>(run: &'a CompletedRun, state: &RunState) -> impl Iterator<Item = &'a Operation> {
    let last_id = run.spec.script.last().map_or(0, |operation| operation.id);
    let operations = run.history.operations.iter();
    operations.filter(move |operation| operation.id <= last_id && operation.start <= state.time)
}

fn latest_purchase<'a>(run: &'a CompletedRun, state: &RunState, client: u32) -> Option<&'a Operation> {
    started_operations(run, state)
        .filter(|purchase| purchase.client == client)
        .max_by_key(|purchase| purchase.start)
}

fn count_requests(run: &CompletedRun, state: &RunState, client: u32) -> usize {
    started_operations(run, state)
        .filter(|operation| operation.client == client)
        .count()
}

/// Like [`purchase_status`], for a request of any kind.
fn response_status(run: &CompletedRun, state: &RunState, client: u32) -> &'static str {
    match purchase_status(run, state, client) {
        "receipt" | "taken" => "received",
        status => status,
    }
}

fn purchase_status(run: &CompletedRun, state: &RunState, client: u32) -> &'static str {
    let Some(purchase) = latest_purchase(run, state, client) else {
        return "none";
    };
    if purchase.end > state.time {
        return "waiting";
    }

    match purchase.outcome() {
        Some(Response::Swapped) => "receipt",
        Some(_) => "taken",
        None => "no reply",
    }
}

fn count_copies(run: &CompletedRun, state: &RunState, client: u32) -> usize {
    let Some(purchase) = latest_purchase(run, state, client) else {
        return 0;
    };
    let request = purchase.request_id;

    let nodes = state.cluster.nodes().iter().zip(&state.owners);
    let holders = nodes.filter(|(node, owners)| {
        let is_in_log = node.log().iter().any(|entry| entry.command == Some(request));
        is_in_log || owners.values().any(|owner| *owner == request)
    });
    holders.count()
}

fn count_receipts(run: &CompletedRun, state: &RunState, seat: Key) -> usize {
    started_operations(run, state)
        .filter(|purchase| purchase.key() == seat && purchase.end <= state.time)
        .filter(|purchase| purchase.outcome() == Some(Response::Swapped))
        .count()
}

fn count_double_sales(run: &CompletedRun, state: &RunState) -> usize {
    let seats: BTreeSet<Key> = started_operations(run, state).map(Operation::key).collect();
    seats
        .into_iter()
        .filter(|seat| count_receipts(run, state, *seat) > 1)
        .count()
}

fn count_acknowledged_writes(run: &CompletedRun, state: &RunState) -> usize {
    started_operations(run, state)
        .filter(|operation| operation.op.is_write() && operation.end <= state.time && operation.outcome().is_some())
        .count()
}

fn agreed_owner(run: &CompletedRun, state: &RunState, seat: Key) -> String {
    let owner = state.owners[0].get(&seat);
    if state.owners.iter().any(|owners| owners.get(&seat) != owner) {
        return "disputed".into();
    }

    let Some(purchase) = started_operations(run, state).find(|purchase| Some(&purchase.request_id) == owner) else {
        return "nobody".into();
    };
    match run.spec.settings.names.clients.get(purchase.client as usize) {
        Some(name) => name.clone(),
        None => format!("client {}", purchase.client),
    }
}
