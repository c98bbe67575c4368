//! What the cluster diagrams of a slide show.

use crate::slides::error::{SlideError, find_name};
use crate::slides::shown_run::ShownRun;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The outlines of more groups could not be told apart.
const MAX_GROUPS: usize = 2;

/// The parts of a run that a slide draws and emphasizes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(default, deny_unknown_fields)]
pub struct Picture {
    /// The parts to draw besides the nodes, their roles, the clients and the faults. `None` draws all of them.
    pub layers: Option<Vec<Layer>>,
    /// The names of nodes and customers. If there are any, the others are dimmed.
    pub focus: Vec<String>,
    /// Sets of nodes to outline, by their label.
    pub groups: BTreeMap<String, Vec<String>>,
}

/// A part of a cluster diagram that can be left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum Layer {
    /// The logs, and the number of copies of a leader's newest entry.
    Logs,
    /// The messages that copy entries, and the same number.
    Copies,
    /// The messages with which a leader shows that it is running.
    Heartbeats,
    /// The time since each node last heard from a leader.
    Timers,
    /// The messages of an election, and the number of a candidate's votes.
    Votes,
    /// The term of each node.
    Terms,
}

impl Picture {
    /// Returns an error unless each of `runs` has the nodes and customers that the picture names.
    pub(crate) fn check<'a>(&self, runs: impl Iterator<Item = &'a ShownRun>) -> Result<(), SlideError> {
        if self.groups.len() > MAX_GROUPS {
            let problem = format!("`picture.groups` has {} groups", self.groups.len());
            return Err(SlideError::new(problem, format!("allowed: at most {MAX_GROUPS}")));
        }

        for ShownRun { run, .. } in runs {
            let nodes: Vec<String> = run.trace.node_ids().map(|node| node.to_string()).collect();
            for (label, members) in &self.groups {
                if members.is_empty() {
                    return Err(SlideError::new(
                        format!("the group `{label}` is empty"),
                        "list its nodes",
                    ));
                }
                for member in members {
                    find_name("node", member, &nodes)?;
                }
            }

            let customers = &run.spec.settings.names.clients;
            for name in &self.focus {
                find_name("node or customer", name, nodes.iter().chain(customers))?;
            }
        }
        Ok(())
    }
}
