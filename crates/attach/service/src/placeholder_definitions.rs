//! The values that the commands and files of a node can refer to.

use crate::cluster_layout::{ClusterLayout, InitialLeader, NodeSelection};
use schism_linux::{PlaceholderError, Placeholders};
use schism_scenario::HostSettings;
use schism_sim::network::ip_address::host_address;
use schism_trace::time::DurationExt;
use schism_trace::{HostId, HostSet};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A placeholder whose value has an item for each of some nodes.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListDefinition {
    /// The text that is expanded for each node.
    pub item: String,
    /// The text between two items. The default is a comma.
    pub separator: Option<String>,
    /// The nodes that have an item.
    #[serde(default)]
    pub nodes: NodeSelection,
}

impl From<String> for ListDefinition {
    fn from(item: String) -> ListDefinition {
        ListDefinition {
            item,
            separator: None,
            nodes: NodeSelection::default(),
        }
    }
}

/// The definitions from which the placeholders of a node are computed.
#[derive(Debug, Clone, Default)]
pub struct PlaceholderDefinitions {
    /// Placeholders with a fixed value, by name.
    pub parameters: BTreeMap<String, String>,
    /// The lists, by name.
    pub lists: BTreeMap<String, ListDefinition>,
    /// The host names and the stateless nodes.
    pub hosts: HostSettings,
    /// The rule that determines `{first}`.
    pub initial_leader: InitialLeader,
    /// The value of `{dir}`, to which the paths of the program and its script are relative. `None` is the working
    /// directory.
    pub directory: Option<PathBuf>,
    /// The absolute path at which every node sees its data directory, and the value of `{data}`. With `None`, the run
    /// chooses the path.
    pub data_dir: Option<String>,
    /// The nodes that have been removed from the cluster. Lists omit them.
    pub removed: HostSet,
    /// Whether the node joins a cluster that already exists. `{first}` is then never the node itself.
    pub is_joining: bool,
}

impl PlaceholderDefinitions {
    /// Returns the placeholders of `node`. `data_dir` returns the default data directory of any node.
    ///
    /// # Errors
    /// Returns an error if a list uses an unknown placeholder.
    pub fn placeholders(
        &self,
        node: HostId,
        layout: &ClusterLayout,
        data_dir: fn(HostId) -> String,
    ) -> Result<Placeholders, PlaceholderError> {
        let members = self.members(layout);
        let first = self.first(node, layout);
        let without_lists = |node: HostId| {
            let data = self.data_dir.clone().unwrap_or_else(|| data_dir(node));
            let mut placeholders = Placeholders::new(node, &data)
                .with("hostname", self.hosts.hostname(node))
                .with("dir", self.directory().display())
                .with("first", host_address(first))
                .with("first_hostname", self.hosts.hostname(first))
                .with("node_count", members.len())
                .with("quorum", members.len() / 2 + 1)
                .with("heartbeat_ms", layout.heartbeat.whole_millis())
                .with("election_ms", layout.election.whole_millis())
                .with("takeover_ms", layout.takeover.whole_millis());
            for (name, value) in &self.parameters {
                placeholders = placeholders.with(name, value);
            }
            placeholders
        };

        // A list expands its item once for each selected node, with the placeholders of that node.
        let mut placeholders = without_lists(node);
        for (name, list) in &self.lists {
            let mut items = Vec::new();
            for listed in self.remaining_nodes(layout) {
                if self.selects(&list.nodes, listed, layout) {
                    items.push(without_lists(listed).expand(&list.item)?);
                }
            }

            let separator = list.separator.as_deref().unwrap_or(",");
            placeholders = placeholders.with(name, items.join(separator));
        }
        Ok(placeholders)
    }

    /// Returns whether `selection` contains `node`.
    pub fn selects(&self, selection: &NodeSelection, node: HostId, layout: &ClusterLayout) -> bool {
        selection.contains(
            node,
            layout.initial_leader(self.initial_leader, &self.hosts),
            &self.hosts,
        )
    }

    fn members(&self, layout: &ClusterLayout) -> Vec<HostId> {
        let mut nodes = self.remaining_nodes(layout);
        nodes.retain(|node| !self.hosts.is_stateless(*node));
        nodes
    }

    fn remaining_nodes(&self, layout: &ClusterLayout) -> Vec<HostId> {
        layout
            .nodes()
            .into_iter()
            .filter(|node| !self.removed.contains(*node))
            .collect()
    }

    /// Returns the node that `{first}` stands for on `node`.
    pub(crate) fn first(&self, node: HostId, layout: &ClusterLayout) -> HostId {
        let mut candidates = self.members(layout);
        if self.is_joining {
            candidates.retain(|member| *member != node);
        }

        let initial = layout.initial_leader(self.initial_leader, &self.hosts);
        if candidates.contains(&initial) {
            return initial;
        }
        candidates.first().copied().unwrap_or(initial)
    }

    /// Returns `true` if `word` is only a list whose items are separate arguments.
    pub(crate) fn is_argument_list(&self, word: &str) -> bool {
        let Some(name) = word.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) else {
            return false;
        };
        let list = self.lists.get(name);
        list.is_some_and(|list| list.separator.as_deref() == Some(" "))
    }

    pub(crate) fn directory(&self) -> PathBuf {
        self.directory
            .clone()
            .or_else(|| std::env::current_dir().ok())
            .unwrap_or_default()
    }
}
