//! The logs and the Raft state of several nodes, side by side.

use super::ViolationContext;
use schism_checks::format_seconds;
use schism_run::cluster_state::{ClusterState, NodeState, ReportedEntry, ReportedVote, reports_log};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The number of nodes that fit side by side in 80 columns. A table has more only if the certificate names them.
const MAX_NODES: usize = 4;
/// The largest number of rows of entries.
const MAX_ENTRY_ROWS: usize = 6;

/// A table with a column for each node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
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
        if !reports_log(trace) {
            return None;
        }

        let columns = NodeColumns::select(context);
        let nodes: HostSet = columns.nodes.iter().map(|column| column.id).collect();
        let shown = if nodes.len() < trace.nodes {
            format!(" of {} of {} nodes", nodes.len(), trace.nodes)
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

    /// Divides the table into parts that fit in 80 columns. Each has the headings of the rows.
    pub fn split_for_terminal(&self) -> Vec<Vec<Vec<String>>> {
        let columns: Vec<usize> = (1..self.rows[0].len()).collect();
        let part = |columns: &[usize]| {
            let cells = |row: &Vec<String>| [0].iter().chain(columns).map(|column| row[*column].clone()).collect();
            self.rows.iter().map(cells).collect()
        };
        columns.chunks(MAX_NODES).map(part).collect()
    }
}

struct NodeColumns<'a> {
    context: &'a ViolationContext<'a>,
    nodes: Vec<NodeColumn>,
}

/// The state of a node on one of its disks.
struct NodeColumn {
    id: HostId,
    state: NodeState,
    disk: Disk,
}

/// A wipe replaces a node by one of the same name that has another disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Disk {
    Original,
    WipedAt(ScenarioTime),
    NewSince(ScenarioTime),
}

impl<'a> NodeColumns<'a> {
    /// Selects the nodes to show, with their state just before the violation.
    fn select(context: &'a ViolationContext<'a>) -> NodeColumns<'a> {
        // A crash clears a node's memory, so a panic is shown with the state that caused it.
        let events = context.earlier_events;
        let panic_index = events
            .iter()
            .position(|event| event.kind == EventKind::Panic && event.time == context.at);
        let events = &events[..panic_index.unwrap_or(events.len())];
        let cluster = ClusterState::after(&context.run.trace, events);

        // After the named nodes, those that the violation concerns have priority, and then leaders.
        let mut selected: Vec<_> = cluster.iter().collect();
        selected.sort_by_key(|(id, node)| {
            Reverse((
                context.named_nodes.contains(*id),
                context.nodes.contains(*id),
                node.is_leader(),
            ))
        });
        selected.truncate(MAX_NODES.max(context.named_nodes.len()));

        let mut nodes = Vec::new();
        for (id, state) in selected {
            let wipe = events
                .iter()
                .rposition(|event| event.host == id && event.kind == EventKind::Wipe);
            let disk = wipe.map_or(Disk::Original, |wipe| Disk::NewSince(events[wipe].time));
            let state = state.clone();
            nodes.push(NodeColumn { id, state, disk });

            // The certificate may mean the predecessor.
            if let Some(wipe) = wipe
                && context.named_nodes.contains(id)
            {
                let disk = Disk::WipedAt(events[wipe].time);
                let before_wipe = ClusterState::after(&context.run.trace, &events[..wipe]);
                let state = before_wipe.node(id).clone();
                nodes.push(NodeColumn { id, state, disk });
            }
        }
        nodes.sort_by_key(|node| (node.id, node.disk));
        NodeColumns { context, nodes }
    }

    fn states(&self) -> impl Iterator<Item = &NodeState> {
        self.nodes.iter().map(|node| &node.state)
    }

    /// Returns a row, with a dash for each node that has no value.
    fn row(&self, heading: &str, cell: impl Fn(&NodeColumn) -> Option<String>) -> Vec<String> {
        let mut row = vec![heading.to_owned()];
        row.extend(self.nodes.iter().map(|node| cell(node).unwrap_or("-".into())));
        row
    }

    /// Returns the rows of roles, votes and commit indices. There is also a row of disks if one is new, and a row of voters
    /// if not all nodes are voters everywhere.
    fn state_rows(&self) -> Vec<Vec<String>> {
        let mut rows = vec![self.row("node", |node| Some(format!("{} {}", node.id, describe_role(node))))];
        if self.nodes.iter().any(|node| node.disk != Disk::Original) {
            rows.push(self.row("disk", describe_disk));
        }
        rows.push(self.row("vote", |node| describe_vote(&node.state)));
        rows.push(self.row("commit", |node| describe_commit_index(&node.state)));

        let all_nodes = self.context.run.plan.spec.topology.all_nodes();
        let has_other_voters = self
            .states()
            .any(|node| node.process.voters.is_some_and(|voters| voters != all_nodes));
        if has_other_voters {
            rows.push(self.row("voters", |node| {
                Some(node.state.process.voters?.to_string().replace(", ", ","))
            }));
        }
        rows
    }

    /// Returns a row for each index. If there are too many, similar neighbours share a row, and the oldest are omitted.
    fn entry_rows(&self) -> Vec<Vec<String>> {
        let mut indices = BTreeSet::new();
        for node in self.states() {
            indices.extend(node.log_after_snapshot().iter().map(|entry| entry.at.index));
            indices.extend(node.snapshot_index);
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
            rows.push(self.row(&heading, |node| self.describe_entries(&node.state, group)));
        }
        rows
    }

    /// Returns whether each log has entries of one leader at both indices, or none.
    fn are_similar(&self, left: u64, right: u64) -> bool {
        self.states().all(|node| {
            let creator = |index| stored_entry(node, index).map(|entry| (entry.at.term, entry.at.leader));
            creator(left) == creator(right) && is_in_snapshot(node, left) == is_in_snapshot(node, right)
        })
    }

    fn describe_entries(&self, node: &NodeState, indices: &[u64]) -> Option<String> {
        if is_in_snapshot(node, indices[0]) {
            return Some("snapshot".into());
        }

        let entry = node.entry(indices[0])?;
        let mut text = format!("T{}", entry.at.term);
        // openraft can elect several leaders in one term.
        let mut all_entries = self.states().flat_map(NodeState::log_after_snapshot);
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
    fn describe_content(&self, entry: &ReportedEntry) -> Option<String> {
        self.context.run.trace.events.iter().find_map(|event| match event.kind {
            EventKind::Members { at, .. } if at == entry.at => Some("members".into()),
            EventKind::Append {
                at,
                payload,
                command: Some(request_id),
            } if at == entry.at && payload == entry.payload => {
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

fn is_in_snapshot(node: &NodeState, index: u64) -> bool {
    node.snapshot_index >= Some(index)
}

/// Returns the entry at `index`, unless a snapshot has replaced it.
fn stored_entry(node: &NodeState, index: u64) -> Option<&ReportedEntry> {
    if is_in_snapshot(node, index) {
        return None;
    }
    node.entry(index)
}

fn describe_disk(node: &NodeColumn) -> Option<String> {
    match node.disk {
        Disk::Original => None,
        Disk::WipedAt(time) => Some(format!("until {}", format_seconds(time))),
        Disk::NewSince(time) => Some(format!("new at {}", format_seconds(time))),
    }
}

fn describe_role(node: &NodeColumn) -> &'static str {
    let process = &node.state.process;
    if matches!(node.disk, Disk::WipedAt(_)) {
        "replaced"
    } else if !process.is_running {
        "down"
    } else if process.roles.is_empty() {
        "up"
    } else {
        node.state.role_name()
    }
}

fn describe_vote(node: &NodeState) -> Option<String> {
    let ReportedVote { term, candidate } = node.vote?;
    Some(match candidate {
        None => format!("T{term}"),
        Some(candidate) => format!("T{term} for {candidate}"),
    })
}

fn describe_commit_index(node: &NodeState) -> Option<String> {
    match (node.process.commit_index, node.process.applied_index) {
        (Some(commit), Some(applied)) if commit != applied => Some(format!("{commit}, applied {applied}")),
        (Some(commit), _) => Some(commit.to_string()),
        (None, applied) => Some(format!("applied {}", applied?)),
    }
}
