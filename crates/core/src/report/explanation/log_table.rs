//! The logs and the Raft state of several nodes, side by side.

use super::ViolationContext;
use crate::check::format_seconds;
use crate::check::raft::{NodeSummary, StoredEntry, summarize_nodes};
use crate::trace::{EventKind, HostId, Role};
use serde::Serialize;
use std::collections::BTreeSet;

/// The number of nodes that fit side by side in 80 columns.
const MAX_NODES: usize = 4;
/// The largest number of rows of entries.
const MAX_ENTRY_ROWS: usize = 6;

/// A table with a column for each node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogTable {
    /// The time that the table shows, and how to read it.
    pub caption: String,
    /// The rows, each of which starts with its heading. The first row names the nodes.
    pub rows: Vec<Vec<String>>,
}

impl LogTable {
    /// Returns the table for a violation, or `None` if the system records no log.
    pub(super) fn new(context: &ViolationContext) -> Option<LogTable> {
        let trace = &context.run.trace;
        let records_log = trace
            .events
            .iter()
            .any(|event| matches!(event.kind, EventKind::Append { .. }));
        if !records_log {
            return None;
        }

        let columns = NodeColumns::select(context);
        let shown = if trace.nodes > MAX_NODES {
            format!(" of {MAX_NODES} of {} nodes", trace.nodes)
        } else {
            String::new()
        };
        Some(LogTable {
            caption: format!(
                "logs{shown} just before the violation at {} (T is the term)",
                format_seconds(context.at)
            ),
            rows: [columns.state_rows(), columns.entry_rows()].concat(),
        })
    }
}

struct NodeColumns<'a> {
    context: &'a ViolationContext<'a>,
    nodes: Vec<(HostId, NodeSummary)>,
}

impl<'a> NodeColumns<'a> {
    /// Selects the nodes to show, with their state just before the violation.
    fn select(context: &'a ViolationContext<'a>) -> NodeColumns<'a> {
        // A crash clears a node's memory, so a panic is shown with the state that caused it.
        let events = context.earlier_events;
        let panic_index = events
            .iter()
            .position(|event| event.kind == EventKind::Panic && event.time == context.at);
        let before_panic = &events[..panic_index.unwrap_or(events.len())];
        let summaries = summarize_nodes(before_panic, context.run.trace.node_ids().collect());

        // The nodes that the violation concerns have priority, and then leaders.
        let mut nodes: Vec<_> = summaries.into_iter().collect();
        nodes.sort_by_key(|(id, node)| (!context.nodes.contains(*id), node.role != Some(Role::Leader)));
        nodes.truncate(MAX_NODES);
        nodes.sort_by_key(|(id, _)| *id);

        NodeColumns { context, nodes }
    }

    /// Returns a row, with a dash for each node that has no value.
    fn row(&self, heading: &str, cell: impl Fn(&NodeSummary) -> Option<String>) -> Vec<String> {
        let mut row = vec![heading.to_owned()];
        row.extend(self.nodes.iter().map(|(_, node)| cell(node).unwrap_or("-".into())));
        row
    }

    /// Returns the rows of roles, votes and commit indices, and a row of voters if not all nodes are voters everywhere.
    fn state_rows(&self) -> Vec<Vec<String>> {
        let mut names = vec!["node".to_owned()];
        names.extend(
            self.nodes
                .iter()
                .map(|(id, node)| format!("{id} {}", describe_role(node))),
        );

        let mut rows = vec![
            names,
            self.row("vote", describe_vote),
            self.row("commit", describe_commit_index),
        ];

        let all_nodes = self.context.run.plan.spec.topology.all_nodes();
        let has_other_voters = self
            .nodes
            .iter()
            .any(|(_, node)| node.voters.is_some_and(|voters| voters != all_nodes));
        if has_other_voters {
            rows.push(self.row("voters", |node| Some(node.voters?.to_string().replace(", ", ","))));
        }
        rows
    }

    /// Returns a row for each index. If there are too many, similar neighbours share a row, and the oldest are omitted.
    fn entry_rows(&self) -> Vec<Vec<String>> {
        let mut indices = BTreeSet::new();
        for (_, node) in &self.nodes {
            indices.extend(node.log.keys().copied().chain(node.snapshot_index));
        }
        let indices: Vec<u64> = indices.into_iter().collect();

        let groups: Vec<&[u64]> = if indices.len() > MAX_ENTRY_ROWS {
            indices
                .chunk_by(|left, right| self.are_similar(*left, *right))
                .collect()
        } else {
            indices.chunks(1).collect()
        };

        let omitted_groups = groups.len().saturating_sub(MAX_ENTRY_ROWS);
        let mut rows = Vec::new();
        for group in &groups[omitted_groups..] {
            let heading = match group {
                [first, .., last] => format!("log {first}-{last}"),
                _ => format!("log {}", group[0]),
            };
            rows.push(self.row(&heading, |node| self.describe_entries(node, group)));
        }
        rows
    }

    /// Returns whether each log has entries of one leader at both indices, or none.
    fn are_similar(&self, left: u64, right: u64) -> bool {
        self.nodes.iter().all(|(_, node)| {
            let creator = |index| node.log.get(&index).map(|entry| (entry.at.term, entry.at.leader));
            creator(left) == creator(right) && is_in_snapshot(node, left) == is_in_snapshot(node, right)
        })
    }

    fn describe_entries(&self, node: &NodeSummary, indices: &[u64]) -> Option<String> {
        if is_in_snapshot(node, indices[0]) {
            return Some("snapshot".into());
        }

        let entry = node.log.get(&indices[0])?;
        let mut text = format!("T{}", entry.at.term);
        // openraft can elect several leaders in one term.
        let mut all_entries = self.nodes.iter().flat_map(|(_, node)| node.log.values());
        if all_entries.any(|other| other.at.term == entry.at.term && other.at.leader != entry.at.leader) {
            text += &format!("/{}", entry.at.leader);
        }

        if indices.len() == 1
            && let Some(content) = self.describe_content(entry)
        {
            text += &format!(" {content}");
        }
        Some(text)
    }

    /// Names the operation or configuration in `entry`, if it has one.
    fn describe_content(&self, entry: &StoredEntry) -> Option<String> {
        self.context.run.trace.events.iter().find_map(|event| match event.kind {
            EventKind::Members { at, .. } if at == entry.at => Some("members".into()),
            EventKind::Append {
                at,
                payload,
                command: Some(request_id),
            } if StoredEntry { at, payload } == *entry => {
                let operation = self.context.operations.get(&request_id)?;
                Some(if self.context.run.plan.is_probe(operation) {
                    "probe".into()
                } else {
                    format!("#{}", operation.id)
                })
            }
            _ => None,
        })
    }
}

fn is_in_snapshot(node: &NodeSummary, index: u64) -> bool {
    node.snapshot_index >= Some(index)
}

fn describe_role(node: &NodeSummary) -> &'static str {
    match node.role {
        _ if !node.is_running => "down",
        Some(Role::Leader) => "leader",
        Some(Role::Candidate) => "candidate",
        Some(Role::Follower) => "follower",
        None => "up",
    }
}

fn describe_vote(node: &NodeSummary) -> Option<String> {
    Some(match node.vote? {
        (term, HostId::WORLD) => format!("T{term}"),
        (term, candidate) => format!("T{term} for {candidate}"),
    })
}

fn describe_commit_index(node: &NodeSummary) -> Option<String> {
    match (node.commit_index, node.applied_index) {
        (Some(commit), Some(applied)) if commit != applied => Some(format!("{commit}, applied {applied}")),
        (Some(commit), _) => Some(commit.to_string()),
        (None, applied) => Some(format!("applied {}", applied?)),
    }
}
