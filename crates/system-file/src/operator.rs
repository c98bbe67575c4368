//! Runs the commands of a system file: the set-up of the nodes, and what an operator does during a run.

use crate::clients::{ClientHosts, find_node, http_connection};
use crate::http_spec::RequestParts;
use crate::spec::{CommandSpec, SetupScope, SystemSpec};
use schism::harness::{ClusterLayout, PlaceholderDefinitions};
use schism::trace::{HostId, HostSet};
use schism_core::network::ip_address::host_address;
use schism_process::DATA_DIR;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The time that a command may take, unless it has its own timeout.
const DEFAULT_TIMEOUT_MS: u64 = 30_000;
/// The delay before a step of the set-up is repeated. The servers that it needs may still be starting.
const SETUP_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Returns the placeholders that describe the second node of a command.
pub(crate) fn peer_parameters(peer: HostId) -> [(String, String); 3] {
    [
        ("peer_node", peer.to_string()),
        ("peer_number", peer.0.to_string()),
        ("peer_address", host_address(peer).to_string()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// The operator of the cluster of one run.
pub struct Operator {
    spec: SystemSpec,
    layout: ClusterLayout,
    hosts: Rc<dyn ClientHosts>,
    /// The steps of the set-up that have succeeded, by node and index, each with the number of the disk that it was for.
    completed: RefCell<BTreeSet<(HostId, usize, u32)>>,
    /// The reason why each node is not set up yet.
    problems: RefCell<BTreeMap<HostId, String>>,
}

impl Operator {
    /// Creates the operator of a cluster that is not set up yet.
    pub fn new(spec: &SystemSpec, layout: &ClusterLayout, hosts: Rc<dyn ClientHosts>) -> Operator {
        let nodes = layout.nodes().into_iter().filter(|_| !spec.setup.is_empty());
        let problems = RefCell::new(
            nodes
                .map(|node| (node, "its set-up has not ended".to_owned()))
                .collect(),
        );
        Operator {
            spec: spec.clone(),
            layout: layout.clone(),
            hosts,
            completed: RefCell::default(),
            problems,
        }
    }

    /// Explains why the node with this name is not set up yet, or returns `None` if it is.
    pub fn describe_unready(&self, node: &str) -> Option<String> {
        self.problems
            .borrow()
            .iter()
            .find(|(known, _)| known.to_string() == node)
            .map(|(_, problem)| problem.clone())
    }

    /// Runs the steps of the set-up that `node` still needs before or after its processes start, each until it succeeds.
    /// `disk` is the number of times that the node's disk has been replaced. `definitions` replace those of the file. Returns
    /// whether there were any steps.
    pub async fn set_up(
        &self,
        node: HostId,
        disk: u32,
        is_before_start: bool,
        definitions: Option<&PlaceholderDefinitions>,
    ) -> bool {
        let (definitions, mut has_run) = (definitions.unwrap_or(&self.spec.definitions), false);
        for (index, step) in self
            .spec
            .setup
            .iter()
            .enumerate()
            .filter(|(_, step)| step.before_start == is_before_start)
        {
            let first = self.layout.initial_leader(definitions.initial_leader);
            let is_selected = |node: &HostId| definitions.selects(&step.nodes, *node, &self.layout);
            let (applies, disk) = match step.per {
                SetupScope::Node => (is_selected(&node), disk),
                SetupScope::Cluster => (
                    [first].into_iter().chain(self.layout.nodes()).find(is_selected) == Some(node),
                    0,
                ),
            };
            while applies && !self.completed.borrow().contains(&(node, index, disk)) {
                has_run = true;
                if let Err(reason) = self.run(step, node, definitions.clone()).await {
                    self.problems
                        .borrow_mut()
                        .insert(node, format!("step {} of its set-up fails: {reason}", index + 1));
                    tokio::time::sleep(SETUP_RETRY_DELAY).await;
                } else {
                    self.completed.borrow_mut().insert((node, index, disk));
                }
            }
        }
        if !is_before_start {
            self.problems.borrow_mut().remove(&node);
        }
        has_run
    }

    /// Returns the names of the commands that can run on `node`.
    pub(crate) fn command_names(&self, node: HostId) -> BTreeSet<String> {
        let is_selected = |command: &CommandSpec| self.spec.definitions.selects(&command.nodes, node, &self.layout);
        self.spec
            .commands
            .iter()
            .filter(|(_, command)| is_selected(command))
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Runs the command `name` on `node`, in a cluster without the `removed` nodes.
    pub(crate) async fn run_named(
        &self,
        name: &str,
        node: HostId,
        peer: HostId,
        removed: HostSet,
    ) -> Result<(), String> {
        let mut definitions = PlaceholderDefinitions {
            removed,
            ..self.spec.definitions.clone()
        };
        definitions.parameters.extend(peer_parameters(peer));
        self.run(&self.spec.commands[name], node, definitions).await
    }

    async fn run(
        &self,
        command: &CommandSpec,
        node: HostId,
        definitions: PlaceholderDefinitions,
    ) -> Result<(), String> {
        let timeout = Duration::from_millis(command.timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS));
        let Some(parts) = command.request() else {
            return self
                .hosts
                .run_program(node, &self.spec.complete(command.program(), definitions), timeout)
                .await;
        };
        let response = tokio::time::timeout(timeout, self.request(command, parts, node, &definitions)).await;
        response.unwrap_or_else(|_| Err(format!("there was no response within {timeout:?}")))
    }

    async fn request(
        &self,
        command: &CommandSpec,
        parts: RequestParts<'_>,
        node: HostId,
        definitions: &PlaceholderDefinitions,
    ) -> Result<(), String> {
        let placeholders = definitions.placeholders(node, &self.layout, |_| DATA_DIR.to_owned());
        let placeholders = placeholders.expect("lists were validated");
        let (request, url) = parts.build(&placeholders).map_err(|(_, problem)| problem)?;
        let server = find_node(self.layout.nodes(), &url).ok_or_else(|| format!("the host of {url} is not a node"))?;
        let sent = format!("{} {url}", request.method());
        let response = async {
            let mut connection =
                http_connection::connect(&*self.hosts, node, server, url.port_u16().unwrap_or(80)).await?;
            http_connection::send(&mut connection, request).await
        };
        let response = response.await.map_err(|error| format!("{sent} failed: {error}"))?;
        let text = format!(
            "{sent} returned {} with the body `{:.500}`",
            response.status(),
            response.body().trim()
        );
        self.hosts.log(node, &text);
        let matches = |list: &Vec<_>| crate::http_spec::matches_any(list, &response, &placeholders, None);
        if command.ok.as_ref().map_or(response.status().is_success(), matches) {
            Ok(())
        } else {
            Err(text)
        }
    }
}
