//! Runs the commands of a system file: the set-up of the nodes, and what an operator does during a run.

use crate::clients::{ClientHosts, find_node, http_connection};
use crate::http_spec::{RequestError, RequestParts, is_completed};
use crate::spec::{CommandSpec, SetupScope, SystemSpec};
use hyper::header::LOCATION;
use hyper::{Request, Response, StatusCode, Uri};
use schism_linux::DATA_DIR;
use schism_scenario::HostSettings;
use schism_service::{ClusterLayout, PlaceholderDefinitions};
use schism_sim::network::ip_address::host_address;
use schism_trace::{HostId, HostSet};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The time that a command may take, unless it has its own timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a step of the set-up is repeated. The servers that it needs may still be starting.
const SETUP_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The number of redirects after which a request fails. Nodes that disagree about the leader redirect in a cycle.
const MAX_REDIRECTS: usize = 3;

/// Returns the placeholders that describe the second node of a command.
pub(crate) fn peer_parameters(peer: HostId, hosts: &HostSettings) -> [(String, String); 4] {
    [
        ("peer_node", peer.to_string()),
        ("peer_number", peer.0.to_string()),
        ("peer_hostname", hosts.hostname(peer)),
        ("peer_address", host_address(peer).to_string()),
    ]
    .map(|(name, value)| (name.to_owned(), value))
}

/// The reason why a command or a step of the set-up has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("{0}")]
    Program(Box<dyn Error>),
    #[error(transparent)]
    InvalidRequest(#[from] RequestError),
    #[error("the host of {0} is not a node")]
    UnknownHost(Uri),
    #[error("{request} failed: {error}")]
    Connection { request: String, error: io::Error },
    #[error("there was no response within {0:?}")]
    Timeout(Duration),
    #[error("{exchange}")]
    Unsuccessful { exchange: String },
}

/// The time at which a step of the set-up runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetupPhase {
    /// Before the processes of the node start.
    BeforeStart,
    /// While they run.
    AfterStart,
}

/// What a program or a request is run for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Setup,
    Command,
}

/// A step of the set-up on one node, which must succeed once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SetupTask {
    node: HostId,
    /// The index of the step.
    step: usize,
    /// The number of the disk that the step is for.
    disk: u32,
}

/// The operator of the cluster of one run.
pub struct Operator {
    spec: SystemSpec,
    layout: ClusterLayout,
    hosts: Rc<dyn ClientHosts>,
    completed: RefCell<BTreeSet<SetupTask>>,
    /// The reason why each node is not set up yet.
    problems: RefCell<BTreeMap<HostId, String>>,
}

impl Operator {
    /// Creates the operator of a cluster that is not set up yet.
    pub fn new(spec: &SystemSpec, layout: &ClusterLayout, hosts: Rc<dyn ClientHosts>) -> Operator {
        let mut problems = BTreeMap::new();
        if !spec.setup.is_empty() {
            for node in layout.nodes() {
                problems.insert(node, "its set-up has not ended".to_owned());
            }
        }

        Operator {
            spec: spec.clone(),
            layout: layout.clone(),
            hosts,
            completed: RefCell::default(),
            problems: RefCell::new(problems),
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

    /// Runs the set-up steps of `phase` that `node` still needs, each until it succeeds. Returns whether any step ran.
    ///
    /// `disk` is the number of times that the node's disk has been replaced. `definitions`, if set, replace those of the
    /// file.
    pub async fn set_up(
        &self,
        node: HostId,
        disk: u32,
        phase: SetupPhase,
        definitions: Option<&PlaceholderDefinitions>,
    ) -> bool {
        let definitions = definitions.unwrap_or(&self.spec.definitions);
        let is_before_start = phase == SetupPhase::BeforeStart;

        let mut has_run = false;
        for (index, step) in self.spec.setup.iter().enumerate() {
            let is_in_phase = step.before_start == is_before_start;
            if !is_in_phase || !self.runs_step(node, step, definitions) {
                continue;
            }

            let task = SetupTask {
                node,
                step: index,
                disk: disk_of_task(step, disk),
            };
            // A successful attempt adds the task to `completed`.
            while !self.completed.borrow().contains(&task) {
                has_run = true;
                self.attempt(task, definitions).await;
            }
        }

        // After the last phase, the node's set-up is complete.
        if !is_before_start {
            self.problems.borrow_mut().remove(&node);
        }
        has_run
    }

    /// Returns `true` if `node` runs this step. One for the whole cluster runs on the initial leader if it selects that
    /// node, and otherwise on the first node that it selects.
    fn runs_step(&self, node: HostId, step: &CommandSpec, definitions: &PlaceholderDefinitions) -> bool {
        let is_selected = |node: &HostId| definitions.selects(&step.nodes, *node, &self.layout);
        match step.per {
            SetupScope::Node => is_selected(&node),
            SetupScope::Cluster => {
                let leader = self
                    .layout
                    .initial_leader(definitions.initial_leader, &definitions.hosts);
                [leader].into_iter().chain(self.layout.nodes()).find(is_selected) == Some(node)
            }
        }
    }

    /// Runs a step once and records the result. After a failure, waits until the step may be repeated.
    async fn attempt(&self, task: SetupTask, definitions: &PlaceholderDefinitions) {
        let step = &self.spec.setup[task.step];
        match self.run(step, Purpose::Setup, task.node, definitions.clone()).await {
            Ok(()) => {
                self.completed.borrow_mut().insert(task);
            }
            Err(error) => {
                let problem = format!("step {} of its set-up fails: {error}", task.step + 1);
                self.problems.borrow_mut().insert(task.node, problem);
                tokio::time::sleep(SETUP_RETRY_DELAY).await;
            }
        }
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
    ) -> Result<(), CommandError> {
        let mut definitions = PlaceholderDefinitions {
            removed,
            ..self.spec.definitions.clone()
        };
        definitions.parameters.extend(peer_parameters(peer, &definitions.hosts));
        self.run(&self.spec.commands[name], Purpose::Command, node, definitions)
            .await
    }

    async fn run(
        &self,
        command: &CommandSpec,
        purpose: Purpose,
        node: HostId,
        definitions: PlaceholderDefinitions,
    ) -> Result<(), CommandError> {
        let timeout = command.timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
        let Some(parts) = command.request() else {
            let mut program = self.spec.complete(command.program(), definitions);
            // After a step that precedes the servers, the whole disk is synced instead.
            program.syncs_writes = purpose == Purpose::Setup && !command.before_start;
            let result = self.hosts.run_program(node, &program, timeout).await;
            return result.map_err(CommandError::Program);
        };

        let response = tokio::time::timeout(timeout, self.request(command, purpose, parts, node, &definitions)).await;
        response.unwrap_or(Err(CommandError::Timeout(timeout)))
    }

    /// Sends the HTTP request of `command` from `node`, and follows redirects. It succeeds if a response meets one of the
    /// command's `ok` conditions or, without those, has a status that means success.
    async fn request(
        &self,
        command: &CommandSpec,
        purpose: Purpose,
        parts: RequestParts<'_>,
        node: HostId,
        definitions: &PlaceholderDefinitions,
    ) -> Result<(), CommandError> {
        let placeholders = definitions.placeholders(node, &self.layout, |_| DATA_DIR.to_owned());
        let placeholders = placeholders.expect("lists were validated");
        let (mut request, mut url) = parts.build(&placeholders)?;
        let mut redirects = 0;

        loop {
            let (response, exchange) = self.send(node, request, url).await?;
            let is_success = match &command.ok {
                Some(conditions) => conditions
                    .iter()
                    .any(|condition| condition.matches(&response, &placeholders)),
                // A step need only be accepted, because the warm-up then waits until the cluster serves.
                None if purpose == Purpose::Setup => response.status().is_success(),
                None => is_completed(response.status()),
            };
            if is_success {
                return Ok(());
            }

            let location = match redirect_location(&response) {
                Some(location) if redirects < MAX_REDIRECTS => location,
                _ => return Err(CommandError::Unsuccessful { exchange }),
            };
            let redirected = RequestParts {
                url: location,
                ..parts.clone()
            };
            (request, url) = redirected.build(&placeholders)?;
            redirects += 1;
        }
    }

    /// Sends `request` from `node` to the server of `url`. Returns the response, and the line of the log that describes both.
    async fn send(
        &self,
        node: HostId,
        request: Request<String>,
        url: Uri,
    ) -> Result<(Response<String>, String), CommandError> {
        let Some(server) = find_node(self.layout.nodes(), &self.spec.definitions.hosts, &url) else {
            return Err(CommandError::UnknownHost(url));
        };

        let sent = format!("{} {url}", request.method());
        let response = async {
            let mut connection =
                http_connection::connect(&*self.hosts, node, server, url.port_u16().unwrap_or(80)).await?;
            http_connection::send(&mut connection, request).await
        };
        let response = match response.await {
            Ok(response) => response,
            Err(error) => return Err(CommandError::Connection { request: sent, error }),
        };

        let exchange = format!(
            "{sent} returned {} with the body `{:.500}`",
            response.status(),
            response.body().trim()
        );
        self.hosts.log(node, &exchange);
        Ok((response, exchange))
    }
}

/// Returns the absolute URL at which `response` asks for the same request again. The other redirects may change its method
/// (RFC 9110, section 15.4).
fn redirect_location(response: &Response<String>) -> Option<&str> {
    let keeps_method = [StatusCode::TEMPORARY_REDIRECT, StatusCode::PERMANENT_REDIRECT].contains(&response.status());
    let location = response.headers().get(LOCATION)?.to_str().ok()?;
    (keeps_method && location.starts_with("http://")).then_some(location)
}

/// Returns the disk for which `step` runs once. A step for the whole cluster is not repeated on a new disk.
fn disk_of_task(step: &CommandSpec, current_disk: u32) -> u32 {
    const ORIGINAL_DISK: u32 = 0;

    match step.per {
        SetupScope::Node => current_disk,
        SetupScope::Cluster => ORIGINAL_DISK,
    }
}
