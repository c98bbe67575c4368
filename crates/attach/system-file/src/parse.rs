//! Reads and validates system files. Each error has a line and a remedy.

mod data_dir;
mod hosts;
mod model;

use crate::clients::StoreRequest;
use crate::http_spec::{BodyCondition, HttpSpec, RequestError, RequestParts, RequestTemplate, with_operation};
use crate::operator::peer_parameters;
use crate::spec::{AdapterConfig, ClientProtocol, CommandSpec, SystemSpec};
use schism_checks::CheckName;
use schism_checks::history::Access;
use schism_linux::{DATA_DIR, PROJECT_DIR, PlaceholderError, Placeholders};
use schism_run::systems::RoleNames;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::stores::SYSTEM_FILES;
use schism_scenario::system_names::split_parameters;
use schism_scenario::{
    FaultAssumptions, HostSettings, Hostnames, KnownFailure, ScenarioError, SystemExpectation, TomlDocument,
    find_built_in, size_limits,
};
use schism_service::{
    ClusterLayout, InitialLeader, ListDefinition, NodeGroup, NodeSelection, PlaceholderDefinitions, Program,
};
use schism_sim::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER};
use schism_trace::HostId;
use schism_trace::kv::{Key, Op};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;
use toml::Spanned;
use toml::de::DeValue;

/// The maximum of any duration, in milliseconds: one day.
const MAX_DURATION_MS: u64 = 86_400_000;
/// The size of the largest cluster that a system file can describe.
const MAX_NODES: u16 = 15;
/// The placeholders of HTTP requests.
const OPERATION_PLACEHOLDERS: [&str; 3] = ["key", "value", "expected"];
const FORMAT_HELP: &str = "docs/reference/system-files.md describes the fields";
const NAME_HELP: &str = "use letters, digits, `-` and `_`";
const TLS_HELP: &str = "give clients a port with plain http://, or write an adapter that uses TLS; the nodes may use \
                        TLS among themselves";
const LIST_HELP: &str = r#"write a list, such as command = ["./server", "--port", "8080"] or refused = [503]"#;

type Value<'a> = Spanned<DeValue<'a>>;
type TableKey<'a> = Spanned<std::borrow::Cow<'a, str>>;
type Checked<T = ()> = Result<T, ScenarioError>;

/// The top-level fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    #[serde(rename = "version")]
    _version: IgnoredAny,
    name: Option<String>,
    #[serde(default)]
    title: String,
    install: Option<String>,
    data_dir: Option<String>,
    /// Parsed separately, because serde loses the locations within a tagged enum.
    #[serde(rename = "protocol")]
    _protocol: IgnoredAny,
    #[serde(default)]
    version_command: Vec<String>,
    #[serde(default)]
    single_node: bool,
    failover: Option<bool>,
    warm_up: Option<bool>,
    election_ms: Option<u64>,
    convergence_ms: Option<u64>,
    #[serde(default)]
    role_names: RoleNames,
    #[serde(default)]
    assumptions: FaultAssumptions,
    #[serde(default)]
    known_failures: Vec<KnownFailure>,
    #[serde(default)]
    initial_leader: InitialLeader,
    /// Parsed separately, because each is a string or a table.
    #[serde(default, rename = "lists")]
    _lists: BTreeMap<String, IgnoredAny>,
    #[serde(default)]
    parameters: BTreeMap<String, toml::Value>,
    process: Vec<Program>,
    #[serde(default)]
    serving_nodes: NodeSelection,
    #[serde(default)]
    stateless_nodes: Vec<u16>,
    hostnames: Option<Hostnames>,
    /// Parsed separately, so that a value of any type gets the same remedy.
    #[serde(rename = "date")]
    _date: Option<IgnoredAny>,
    #[serde(default)]
    setup: Vec<CommandSpec>,
    #[serde(default)]
    commands: BTreeMap<String, CommandSpec>,
    #[serde(default)]
    expect: BTreeMap<String, SystemExpectation>,
}

impl SystemSpec {
    /// Loads the embedded system called `name`, or else a file, which `:NAME=VALUE` parameters may follow.
    ///
    /// # Errors
    /// Returns an error if neither exists, if the file is unreadable or invalid, or if it lacks a parameter.
    pub fn load(name: &str) -> Checked<SystemSpec> {
        if let Some((name, text)) = SYSTEM_FILES.iter().find(|(embedded, _)| *embedded == name) {
            return SystemSpec::parse(&format!("{name}.toml"), text, None);
        }

        let (file, assignments) = split_parameters(name);
        let text = size_limits::read_scenario_file(Path::new(file)).map_err(|error| unreadable(file, error))?;
        let path = std::path::absolute(file).map_err(|error| unreadable(file, error))?;
        let mut spec = SystemSpec::parse(file, &text, Some(path))?;

        for assignment in assignments {
            let Some((parameter, value)) = assignment.split_once('=') else {
                let problem = format!("`{assignment}` has no value");
                return Err(ScenarioError::without_location(
                    file,
                    problem,
                    "write NAME=VALUE".into(),
                ));
            };
            spec.set_parameter(file, parameter, value)?;
        }
        Ok(spec)
    }

    /// Replaces the default value of a parameter. `file` is the name used in errors.
    pub(crate) fn set_parameter(&mut self, file: &str, name: &str, value: &str) -> Checked {
        let parameters = &mut self.definitions.parameters;
        if let Some(default) = parameters.get_mut(name) {
            value.clone_into(default);
            return Ok(());
        }

        let help = if parameters.is_empty() {
            format!("declare it as `parameters = {{ {name} = \"default\" }}`, and use it as {{{name}}}")
        } else {
            allowed_names_help(name, parameters.keys().map(String::as_str).collect())
        };
        Err(ScenarioError::without_location(
            file,
            format!("unknown parameter `{name}`"),
            help,
        ))
    }

    /// Parses and validates a system file. `file` is the name used in errors.
    fn parse(file: &str, text: &str, path: Option<PathBuf>) -> Checked<SystemSpec> {
        let text = &schism_scenario::normalize_line_endings(text);
        let document = TomlDocument {
            file,
            text,
            format_help: FORMAT_HELP,
            list_help: LIST_HELP,
        };
        let root = Spanned::new(0..0, DeValue::Table(document.parse()?.into_inner()));
        let parser = Parser { document, root: &root };

        let spec = parser.parse_spec(path)?;
        parser.validate(&spec)?;

        let table = root.get_ref().as_table().expect("the root is a table");
        for (name, expectation) in &spec.expect {
            document.check_expectation(table, name, expectation)?;
        }
        Ok(spec)
    }
}

fn unreadable(file: &str, error: std::io::Error) -> ScenarioError {
    let help = if file.ends_with(".toml") {
        "give the path of a system file, relative to the working directory".to_owned()
    } else {
        allowed_names_help(file, SYSTEM_FILES.iter().map(|(name, _)| *name).collect())
    };
    ScenarioError::without_location(file, format!("cannot read the system file: {error}"), help)
}

fn file_stem(file: &str) -> String {
    Path::new(file)
        .file_stem()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// Converts the values of parameters to the texts that replace their placeholders.
fn parameter_texts(parameters: BTreeMap<String, toml::Value>) -> BTreeMap<String, String> {
    let to_text = |value: toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    parameters
        .into_iter()
        .map(|(name, value)| (name, to_text(value)))
        .collect()
}

/// Returns the placeholders of some node, given valid lists.
fn example_placeholders(definitions: &PlaceholderDefinitions) -> Placeholders {
    static LAYOUT: LazyLock<ClusterLayout> =
        LazyLock::new(|| ClusterLayout::new(&find_built_in("service").expect("the scenario is embedded").settings));

    definitions
        .placeholders(HostId(1), &LAYOUT, |_| DATA_DIR.to_owned())
        .expect("the lists are valid")
}

/// Returns `true` if schism itself defines the placeholder `name` anywhere.
fn is_built_in_placeholder(name: &str) -> bool {
    let of_node = example_placeholders(&PlaceholderDefinitions::default());
    let is_of_node = of_node.expand(&format!("{{{name}}}")).is_ok();
    let is_of_peer = peer_parameters(HostId(1), &HostSettings::default())
        .iter()
        .any(|(known, _)| known == name);
    is_of_node || is_of_peer || OPERATION_PLACEHOLDERS.contains(&name)
}

/// Returns the part of `source` that has the mistake, unless it is written with escape sequences.
fn locate_mistake(source: &str, error: &PlaceholderError) -> Option<Range<usize>> {
    match error {
        PlaceholderError::Unknown { name, .. } => {
            let placeholder = format!("{{{name}}}");
            let start = source.find(&placeholder)?;
            Some(start..start + placeholder.len())
        }
        PlaceholderError::Unclosed(name) => source
            .match_indices(&format!("{{{name}"))
            .map(|(start, opening)| start..start + opening.len())
            .find(|opening| !source[opening.end..].starts_with('}')),
    }
}

/// Returns the entries of a table, or none.
fn entries<'v, 'a>(table: Option<&'v Value<'a>>) -> impl Iterator<Item = (&'v TableKey<'a>, &'v Value<'a>)> {
    table.and_then(|table| table.get_ref().as_table()).into_iter().flatten()
}

/// Returns the elements of an array, or none.
fn elements<'v, 'a>(array: Option<&'v Value<'a>>) -> &'v [Value<'a>] {
    array
        .and_then(|array| array.get_ref().as_array())
        .map_or(&[], |array| &array[..])
}

fn field<'v, 'a>(table: &'v Value<'a>, name: &str) -> Option<&'v Value<'a>> {
    table.get_ref().get(name)
}

/// A document whose fields have the right types, unless they are being deserialized.
struct Parser<'v, 'a> {
    document: TomlDocument<'a>,
    root: &'v Value<'a>,
}

impl<'v, 'a> Parser<'v, 'a> {
    /// Returns an error at the field `name` of `table`, or at the table if it lacks that field.
    fn error_at<T>(&self, table: &Value<'_>, name: &str, problem: impl Into<String>, help: &str) -> Checked<T> {
        Err(self
            .document
            .error(field(table, name).unwrap_or(table).span(), problem, help))
    }

    fn error_at_key(&self, key: &TableKey<'_>, problem: impl Into<String>, help: &str) -> Checked {
        Err(self.document.error(key.span(), problem, help))
    }

    /// Deserializes the document and applies the defaults. `path` is that of the file, unless it is embedded.
    fn parse_spec(&self, path: Option<PathBuf>) -> Checked<SystemSpec> {
        self.reject_own_workload()?;

        let fields: Fields = self.document.deserialize(self.root)?;
        let directory = path.as_deref().and_then(Path::parent);
        let protocol = self.parse_protocol(directory)?;

        let definitions = PlaceholderDefinitions {
            hosts: self.parse_hosts(&fields)?,
            parameters: parameter_texts(fields.parameters),
            lists: self.parse_lists()?,
            initial_leader: fields.initial_leader,
            // An embedded file must not depend on the working directory.
            directory: Some(directory.unwrap_or(Path::new(PROJECT_DIR)).to_owned()),
            data_dir: fields
                .data_dir
                .map(|path| self.parse_data_dir(&path, directory))
                .transpose()?,
            ..PlaceholderDefinitions::default()
        };

        let mut assumptions = fields.assumptions;
        assumptions.states_clock_bounds = field(self.root, "assumptions")
            .is_some_and(|table| field(table, "max_drift_ppm").is_some() || field(table, "max_offset_ms").is_some());
        assumptions.nodes.retain(|size| *size >= definitions.hosts.min_nodes());
        if fields.single_node {
            assumptions.nodes = vec![1];
        }

        Ok(SystemSpec {
            name: fields.name.unwrap_or_else(|| file_stem(self.document.file)),
            title: fields.title,
            protocol,
            model: self.parse_model()?,
            convergence: fields.convergence_ms.map(Duration::from_millis),
            version_command: fields.version_command,
            single_node: fields.single_node,
            role_names: fields.role_names,
            expect: fields.expect,
            failover: fields.failover.unwrap_or(true),
            warm_up: fields.warm_up.unwrap_or(true),
            inputs: directory
                .map(|directory| self.named_files(directory))
                .unwrap_or_default(),
            election_timeout: fields.election_ms.map(Duration::from_millis),
            assumptions,
            known_failures: fields.known_failures,
            install: fields.install,
            definitions,
            programs: fields.process,
            serving_nodes: fields.serving_nodes,
            setup: fields.setup,
            commands: fields.commands,
            path,
        })
    }

    /// Rejects the ways in which a file may try to replace the clients with a program of its own.
    fn reject_own_workload(&self) -> Checked {
        let problem = "a workload program of your own is not supported";
        let help = "schism chooses the operations, so that it can check them; to send them with your own client, use \
                    `kind = \"adapter\"` in [protocol]; to set their number and mix, use [workload] in a scenario";

        for (key, _) in entries(Some(self.root)) {
            if matches!(key.get_ref().as_ref(), "workload" | "client" | "clients") {
                return self.error_at_key(key, problem, help);
            }
        }

        let Some(protocol) = field(self.root, "protocol") else {
            return Ok(());
        };
        match field(protocol, "kind").and_then(|kind| kind.get_ref().as_str()) {
            Some("workload" | "program" | "command" | "script" | "exec" | "custom" | "none") => {
                self.error_at(protocol, "kind", problem, help)
            }
            _ => Ok(()),
        }
    }

    fn protocol(&self) -> &'v Value<'a> {
        field(self.root, "protocol").expect("the field is required")
    }

    fn parse_lists(&self) -> Checked<BTreeMap<String, ListDefinition>> {
        let parse = |list: &Value<'_>| match list.get_ref().as_str() {
            Some(item) => Ok(item.to_owned().into()),
            None => self.document.deserialize(list),
        };
        entries(field(self.root, "lists"))
            .map(|(name, list)| Ok((name.get_ref().to_string(), parse(list)?)))
            .collect()
    }

    /// Returns the `protocol` table without its `kind` and `model`.
    fn protocol_settings(&self) -> Value<'a> {
        let table = self.protocol();
        let settings = entries(Some(table))
            .filter(|(key, _)| key.get_ref() != "kind" && key.get_ref() != "model")
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        Spanned::new(table.span(), DeValue::Table(settings))
    }

    /// Parses the settings of an adapter, whose working directory is relative to `file_dir`. An embedded file has no
    /// directory, and neither does its adapter.
    fn parse_adapter(&self, settings: &Value<'_>, file_dir: Option<&Path>) -> Checked<AdapterConfig> {
        let mut config: AdapterConfig = self.document.deserialize(settings)?;
        let relative_dir = config.directory.take().unwrap_or_default();
        config.directory = file_dir.map(|file_dir| file_dir.join(relative_dir));
        Ok(config)
    }

    /// Parses the `protocol` table, whose `kind` selects the type of its other fields. `file_dir` contains the file.
    fn parse_protocol(&self, file_dir: Option<&Path>) -> Checked<ClientProtocol> {
        let table = self.protocol();
        let settings = &self.protocol_settings();

        match field(table, "kind").and_then(|kind| kind.get_ref().as_str()) {
            Some("http") => self.document.deserialize(settings).map(ClientProtocol::Http),
            Some("https") => self.error_at(table, "kind", RequestError::Https.to_string(), TLS_HELP),
            Some("etcd") => self.document.deserialize(settings).map(ClientProtocol::Etcd),
            Some("nats") => self.document.deserialize(settings).map(ClientProtocol::Nats),
            Some("redis") => self.document.deserialize(settings).map(ClientProtocol::Redis),
            Some("adapter") => self.parse_adapter(settings, file_dir).map(ClientProtocol::Adapter),
            kind => {
                let problem = match kind {
                    Some(kind) => format!("unknown protocol `{kind}`"),
                    None => "the protocol needs a `kind`".to_owned(),
                };
                let help = allowed_names_help(
                    kind.unwrap_or_default(),
                    vec!["http", "etcd", "nats", "redis", "adapter"],
                );
                self.error_at(table, "kind", problem, &help)
            }
        }
    }

    fn validate(&self, spec: &SystemSpec) -> Checked {
        if spec.name.is_empty() {
            return self.error_at(
                self.root,
                "name",
                "the name is empty",
                "omit it to use the name of the file",
            );
        }
        self.check_range(self.root, "election_ms", 0, MAX_DURATION_MS)?;
        if let Some(table) = field(self.root, "assumptions") {
            self.validate_assumptions(table)?;
        }
        for table in elements(field(self.root, "known_failures")) {
            self.validate_known_failure(table)?;
        }
        self.validate_parameters(&spec.definitions)?;
        self.validate_lists(&spec.definitions)?;

        let placeholders = example_placeholders(&spec.definitions);
        self.validate_processes(&placeholders)?;
        self.check_nodes(self.root, "serving_nodes")?;
        self.validate_commands(spec, &placeholders)?;
        if let Some(path) = &spec.path {
            for table in self.programs() {
                self.check_program_name(table, path)?;
            }
        }

        self.validate_tolerances()?;
        self.validate_model(spec)?;
        self.validate_protocol(spec, &placeholders)
    }

    fn validate_processes(&self, placeholders: &Placeholders) -> Checked {
        let processes = elements(field(self.root, "process"));
        if processes.is_empty() {
            return self.error_at(
                self.root,
                "process",
                "a node needs a process",
                "add a [[process]] with a `command`",
            );
        }

        for process in processes {
            self.validate_process(process, placeholders)?;
        }
        Ok(())
    }

    fn validate_tolerances(&self) -> Checked {
        for (_, expectation) in entries(field(self.root, "expect")) {
            if let Some(tolerance) = field(expectation, "tolerate") {
                self.check_range(tolerance, "unavailable_percent", 0, 100)?;
                self.check_range(tolerance, "inconclusive_percent", 0, 100)?;
            }
        }
        Ok(())
    }

    fn validate_protocol(&self, spec: &SystemSpec, placeholders: &Placeholders) -> Checked {
        let table = self.protocol();
        for name in ["port", "monitoring_port", "sentinel"] {
            self.check_range(table, name, 1, u16::MAX.into())?;
        }
        self.check_range(table, "lock_session_ms", 1, MAX_DURATION_MS)?;

        match &spec.protocol {
            ClientProtocol::Http(http) => self.validate_http(http, spec, placeholders),
            ClientProtocol::Etcd(config) if config.lock_session_ms.is_some_and(|ms| ms % 1000 != 0) => self.error_at(
                table,
                "lock_session_ms",
                "an etcd lease lasts whole seconds",
                "use a multiple of 1000",
            ),
            ClientProtocol::Etcd(_) | ClientProtocol::Nats(_) | ClientProtocol::Redis(_) => Ok(()),
            ClientProtocol::Adapter(config) => self.validate_adapter(config),
        }
    }

    /// Returns the tables of the processes, and those of the set-up and the commands that run a program.
    fn programs(&self) -> impl Iterator<Item = &'v Value<'a>> {
        let processes = elements(field(self.root, "process"));
        let setup = elements(field(self.root, "setup"));
        let commands = entries(field(self.root, "commands")).map(|(_, table)| table);

        let tables = processes.iter().chain(setup).chain(commands);
        tables.filter(|table| field(table, "command").is_some())
    }

    fn check_nodes(&self, table: &Value<'_>, name: &str) -> Checked {
        let Some(nodes) = field(table, name) else { return Ok(()) };
        match self.document.deserialize(nodes)? {
            NodeSelection::Numbers(numbers) if numbers.is_empty() || numbers.contains(&0) => self.error_at(
                table,
                name,
                format!("`{name}` selects no node"),
                "list numbers from 1, such as [1, 2]",
            ),
            NodeSelection::Group(NodeGroup::Stateless) if elements(field(self.root, "stateless_nodes")).is_empty() => {
                let help = "declare them at the top of the file, as in stateless_nodes = [4, 5]";
                self.error_at(table, name, "there are no stateless nodes", help)
            }
            _ => Ok(()),
        }
    }

    /// Returns an error for the first of `names` that `table` has. They do not apply to `subject`.
    fn reject_fields(&self, table: &Value<'_>, names: &[&str], subject: &str) -> Checked {
        match names.iter().find(|name| field(table, name).is_some()) {
            Some(name) => self.error_at(
                table,
                name,
                format!("`{name}` does not apply to {subject}"),
                "remove it",
            ),
            None => Ok(()),
        }
    }

    /// Checks the set-up steps and the named commands. Only the latter may use the placeholders of a peer.
    fn validate_commands(&self, spec: &SystemSpec, placeholders: &Placeholders) -> Checked {
        for (table, step) in elements(field(self.root, "setup")).iter().zip(&spec.setup) {
            self.validate_command(table, step, placeholders)?;
        }

        let example_peer = HostId(1);
        let mut with_peer = placeholders.clone();
        for (name, value) in peer_parameters(example_peer, &spec.definitions.hosts) {
            with_peer = with_peer.with(&name, value);
        }

        for (key, table) in entries(field(self.root, "commands")) {
            let name = key.get_ref().as_ref();
            let forbidden_fields: &[_] = if name == ADD_MEMBER {
                &["per"]
            } else {
                &["per", "before_start"]
            };
            self.reject_fields(table, forbidden_fields, &format!("the command `{name}`"))?;
            self.validate_command(table, &spec.commands[name], &with_peer)?;
            self.check_command_name(key, spec)?;
        }
        Ok(())
    }

    /// Checks the name of a command. The two commands that change the membership need each other.
    fn check_command_name(&self, key: &TableKey<'_>, spec: &SystemSpec) -> Checked {
        let name = key.get_ref().as_ref();
        if !Placeholders::is_name(name) {
            return self.error_at_key(key, format!("`{name}` is not a valid name"), NAME_HELP);
        }

        let counterpart = match name {
            ADD_MEMBER => REMOVE_MEMBER,
            REMOVE_MEMBER => ADD_MEMBER,
            _ => return Ok(()),
        };
        if !spec.commands.contains_key(counterpart) {
            let help = r#"declare both; command = ["true"] does nothing"#;
            return self.error_at_key(key, format!("`{name}` needs the command `{counterpart}`"), help);
        }
        Ok(())
    }

    fn validate_command(&self, table: &Value<'_>, command: &CommandSpec, placeholders: &Placeholders) -> Checked {
        self.check_range(table, "timeout_ms", 1, MAX_DURATION_MS)?;
        let Some(parts) = command.request() else {
            self.reject_fields(table, &["method", "body", "headers", "ok"], "a program")?;
            return self.validate_process(table, placeholders);
        };

        self.reject_fields(table, &["command", "env"], "a request")?;
        self.check_nodes(table, "nodes")?;
        self.check_conditions(table, "ok", placeholders, &mut Vec::new())?;
        self.check_request(table, table, &parts, placeholders)
    }

    fn validate_known_failure(&self, table: &Value<'_>) -> Checked {
        let KnownFailure { symptom, because, .. } = self.document.deserialize(table)?;
        let check = symptom.split(':').next().unwrap_or_default();
        if serde_json::from_value::<CheckName>(check.into()).is_err() {
            let help = "copy the symptom from the summary of a sweep; it starts with the name of a check";
            return self.error_at(table, "symptom", format!("unknown check `{check}`"), help);
        }

        if because.trim().is_empty() {
            let help = "say why the failure is accepted";
            return self.error_at(table, "because", "the reason is empty", help);
        }
        Ok(())
    }

    fn validate_assumptions(&self, table: &Value<'_>) -> Checked {
        let FaultAssumptions { nodes, .. } = self.document.deserialize(table)?;
        if nodes.is_empty() || nodes.iter().any(|size| !(1..=MAX_NODES).contains(size)) {
            return self.error_at(
                table,
                "nodes",
                "`nodes` is out of range",
                "list sizes from 1 to 15, such as [3, 5]",
            );
        }
        self.check_range(table, "max_drift_ppm", 0, 900_000)?;
        self.check_range(table, "max_offset_ms", 0, MAX_DURATION_MS)
    }

    /// Checks that the integer `name`, if `table` has it, is within the bounds.
    fn check_range(&self, table: &Value<'_>, name: &str, min: u64, max: u64) -> Checked {
        let Some(value) = field(table, name) else { return Ok(()) };
        let number: u64 = self.document.deserialize(value)?;
        if !(min..=max).contains(&number) {
            let help = format!("allowed: {min} to {max}");
            return self.error_at(table, name, format!("`{name}` is out of range"), &help);
        }
        Ok(())
    }

    /// Checks the placeholders of a string.
    fn check_text(&self, text: &Value<'_>, placeholders: &Placeholders) -> Checked {
        let string = text.get_ref().as_str().unwrap_or_default();
        if string.contains('\0') {
            return Err(self
                .document
                .error(text.span(), "the text contains a NUL character", "remove it"));
        }
        placeholders
            .expand(string)
            .map_err(|error| self.placeholder_error(text, &error))?;
        Ok(())
    }

    /// Describes an `error` in the placeholders of `text`.
    fn placeholder_error(&self, text: &Value<'_>, error: &PlaceholderError) -> ScenarioError {
        let (problem, help) = match error {
            PlaceholderError::Unknown { name, known } => {
                let allowed = allowed_names_help(name, known.iter().map(String::as_str).collect());
                (format!("unknown placeholder {{{name}}}"), allowed)
            }
            PlaceholderError::Unclosed(name) => (error.to_string(), format!("write {{{name}}}")),
        };
        let help = help + "; write {{ for a literal brace";

        // The text may be a file of many lines, so the error points at the placeholder.
        let whole = text.span();
        let span = match locate_mistake(&self.document.text[text.span()], error) {
            Some(part) => whole.start + part.start..whole.start + part.end,
            None => whole,
        };
        self.document.error(span, problem, help)
    }

    fn validate_parameters(&self, definitions: &PlaceholderDefinitions) -> Checked {
        for (key, value) in entries(field(self.root, "parameters")) {
            let name = key.get_ref().as_ref();
            let placeholder = format!("{{{name}}}");
            let error =
                |problem: &str, help: &str| self.error_at_key(key, format!("the parameter `{name}` {problem}"), help);

            if !Placeholders::is_name(name) {
                return error("is not a valid name", NAME_HELP);
            }
            if is_built_in_placeholder(name) || definitions.lists.contains_key(name) {
                return error("is already a placeholder", "rename it");
            }
            if matches!(value.get_ref(), DeValue::Array(_) | DeValue::Table(_)) {
                return error("is not a single value", "use a string or a number");
            }
            if !self.document.text.contains(&placeholder) {
                return error("is never used", &format!("use it as {placeholder}"));
            }
        }
        Ok(())
    }

    fn validate_lists(&self, definitions: &PlaceholderDefinitions) -> Checked {
        let without_lists = example_placeholders(&PlaceholderDefinitions {
            lists: BTreeMap::new(),
            ..definitions.clone()
        });

        for (key, item) in entries(field(self.root, "lists")) {
            if !Placeholders::is_name(key.get_ref()) {
                return self.error_at_key(key, "invalid name of a list", NAME_HELP);
            }
            self.check_nodes(item, "nodes")?;
            self.check_text(field(item, "item").unwrap_or(item), &without_lists)?;
        }
        Ok(())
    }

    /// Returns the files in `directory` that a word of a command names, as a path or as a Python module.
    fn named_files(&self, directory: &Path) -> Vec<PathBuf> {
        let tables = self.programs().chain(field(self.root, "protocol"));
        let words = tables
            .flat_map(|table| elements(field(table, "command")))
            .filter_map(|word| word.get_ref().as_str());
        let paths = words.map(|word| directory.join(word.trim_start_matches("{dir}/")));
        paths
            .flat_map(|path| [path.with_extension("py"), path])
            .filter(|path| path.is_file())
            .collect()
    }

    /// Rejects the bare name of a program that is next to the system file at `path`, and not in `PATH`.
    fn check_program_name(&self, process: &Value<'_>, path: &Path) -> Checked {
        let name = elements(field(process, "command"))[0]
            .get_ref()
            .as_str()
            .unwrap_or_default();
        if name.contains('/') || !path.with_file_name(name).is_file() || schism_linux::Command::new(name).exists() {
            return Ok(());
        }

        let help = format!("write `./{name}` to run the file next to the system file");
        self.error_at(
            process,
            "command",
            format!("there is no program `{name}` in PATH"),
            &help,
        )
    }

    fn check_command(&self, table: &Value<'_>) -> Checked {
        let program = elements(field(table, "command")).first();
        match program.and_then(|program| program.get_ref().as_str()) {
            None | Some("") => self.error_at(
                table,
                "command",
                "no program",
                r#"write command = ["./server", "--flag"]"#,
            ),
            Some(_) => Ok(()),
        }
    }

    fn validate_process(&self, process: &Value<'_>, placeholders: &Placeholders) -> Checked {
        self.check_command(process)?;
        self.check_range(process, "after_ms", 0, MAX_DURATION_MS)?;
        self.check_nodes(process, "nodes")?;
        self.check_nodes(process, "first_start_nodes")?;
        if field(process, "first_start_args").is_none() {
            self.reject_fields(process, &["first_start_nodes"], "a process without `first_start_args`")?;
        }
        if let Some(name) = field(process, "name")
            && !name.get_ref().as_str().is_some_and(Placeholders::is_name)
        {
            return self.error_at(process, "name", "invalid name of a process", NAME_HELP);
        }

        for list in ["command", "follower_args", "join_args", "first_start_args"] {
            for word in elements(field(process, list)) {
                self.check_text(word, placeholders)?;
            }
        }
        for table in ["env", "files"] {
            for (_, text) in entries(field(process, table)) {
                self.check_text(text, placeholders)?;
            }
        }

        self.check_variable_names(process)?;
        self.check_file_names(process)
    }

    fn check_variable_names(&self, process: &Value<'_>) -> Checked {
        for (key, _) in entries(field(process, "env")) {
            let name = key.get_ref();
            if name.is_empty() || name.contains(['=', '\0']) {
                return self.error_at_key(key, "invalid name of a variable", r#"write env = { NAME = "value" }"#);
            }
        }
        Ok(())
    }

    fn check_file_names(&self, process: &Value<'_>) -> Checked {
        for (key, _) in entries(field(process, "files")) {
            let name: &str = key.get_ref();
            if ["", ".", ".."].contains(&name) || name.contains(['/', '\0']) {
                let help = "use a name without a path; the file is created in the data directory";
                return self.error_at_key(key, format!("invalid file name `{name}`"), help);
            }
        }
        Ok(())
    }

    fn validate_adapter(&self, config: &AdapterConfig) -> Checked {
        let table = self.protocol();
        self.check_command(table)?;

        match config.directory.as_ref().filter(|directory| !directory.is_dir()) {
            Some(directory) => {
                let problem = format!("{} is not a directory", directory.display());
                self.error_at(table, "directory", problem, "the path is relative to the system file")
            }
            None => Ok(()),
        }
    }

    /// Checks the HTTP protocol by expanding its templates for an example of each operation.
    fn validate_http(&self, http: &HttpSpec, spec: &SystemSpec, placeholders: &Placeholders) -> Checked {
        let key = Key(0);
        let cas = Op::Cas {
            key,
            expected: Some(1),
            new: 2,
        };
        let calls = spec.json_workload().map(|workload| workload.examples());
        let examples: Vec<StoreRequest<'_>> = match &calls {
            Some(calls) => calls.iter().map(StoreRequest::Call).collect(),
            None => [Op::Get { key }, Op::Put { key, value: 1 }, Op::Delete { key }, cas]
                .map(StoreRequest::KeyValue)
                .into(),
        };
        self.check_http_operations(http, calls.as_deref())?;

        // These lists apply to all operations, so no operation may give their status codes another meaning.
        let common_placeholders = match calls {
            Some(_) => placeholders.clone(),
            None => with_operation(placeholders.clone(), examples[0]),
        };
        let mut common_statuses = Vec::new();
        for list in ["refused", "unknown"] {
            self.check_conditions(self.protocol(), list, &common_placeholders, &mut common_statuses)?;
        }

        for request in examples {
            let with_request = with_operation(placeholders.clone(), request);
            self.validate_operation(http, request, &with_request, common_statuses.clone())?;
        }
        Ok(())
    }

    /// Checks the table for requests like `request`, if there is one. `statuses` are the codes that already have a meaning.
    fn validate_operation(
        &self,
        http: &HttpSpec,
        request: StoreRequest<'_>,
        placeholders: &Placeholders,
        mut statuses: Vec<u16>,
    ) -> Checked {
        let forbidden_fields: &[&str] = match request {
            StoreRequest::KeyValue(Op::Delete { .. }) => &["mismatch", "value", "optional"],
            StoreRequest::KeyValue(Op::Cas { .. }) => &["value", "optional"],
            _ if request.access() == Access::Update => &["absent", "mismatch", "value", "optional"],
            _ => &["mismatch"],
        };
        let Some(template) = http.template(request) else {
            return Ok(());
        };
        let name = request.kind();
        let parent = field(self.protocol(), "operations").unwrap_or(self.protocol());
        let table = field(parent, name).expect("the template was parsed from this table");

        let article = if name.starts_with(['a', 'e', 'i', 'o', 'u']) {
            "an"
        } else {
            "a"
        };
        self.reject_fields(table, forbidden_fields, &format!("{article} {name}"))?;
        for list in ["ok", "absent", "mismatch"] {
            self.check_conditions(table, list, placeholders, &mut statuses)?;
        }
        self.validate_request(table, http, template, request, placeholders)
    }

    /// Checks a list of conditions on responses. None of its status codes may be in `seen`, to which they are added.
    fn check_conditions(
        &self,
        table: &Value<'_>,
        name: &str,
        placeholders: &Placeholders,
        seen: &mut Vec<u16>,
    ) -> Checked {
        for element in elements(field(table, name)) {
            if element.get_ref().is_table() {
                self.check_body_condition(element, placeholders)?;
                continue;
            }

            let status: u16 = self.document.deserialize(element)?;
            let error = |problem, help| Err(self.document.error(element.span(), format!("{status} {problem}"), help));
            if !(200..=599).contains(&status) {
                return error("is not the status code of a response", "allowed: 200 to 599");
            }
            if seen.contains(&status) {
                return error("is listed twice", "give each status code one meaning");
            }
            seen.push(status);
        }
        Ok(())
    }

    fn check_body_condition(&self, table: &Value<'_>, placeholders: &Placeholders) -> Checked {
        self.check_range(table, "status", 200, 599)?;

        let condition: BodyCondition = self.document.deserialize(table)?;
        let help = r#"for the body {"error": "not the leader"}, write { field = "/error", contains = "leader" }"#;
        if condition.field.is_none() && condition.equals.is_none() && condition.contains.is_none() {
            let problem = "the condition needs `field`, `equals` or `contains`";
            return self.error_at(table, "field", problem, help);
        }
        if condition.field.is_some_and(|pointer| !pointer.starts_with('/')) {
            return self.error_at(table, "field", "`field` is not a JSON pointer", help);
        }

        self.check_texts(table, &["field", "equals", "contains"], placeholders)
    }

    /// Checks the placeholders of those of the fields `names` that are strings in `table`.
    fn check_texts(&self, table: &Value<'_>, names: &[&str], placeholders: &Placeholders) -> Checked {
        for text in names.iter().filter_map(|name| field(table, name)) {
            self.check_text(text, placeholders)?;
        }
        Ok(())
    }

    /// Checks that `table` forms a request to a node. It inherits the headers of `header_table`, which may be `table`.
    fn check_request(
        &self,
        table: &Value<'_>,
        header_table: &Value<'_>,
        parts: &RequestParts,
        placeholders: &Placeholders,
    ) -> Checked {
        self.check_texts(table, &["url", "body", "value"], placeholders)?;
        let own_headers = field(table, "headers");
        for (_, text) in entries(field(header_table, "headers")).chain(entries(own_headers)) {
            self.check_text(text, placeholders)?;
        }

        let example = r#"write, for example, url = "http://{address}:8080/keys/{key}""#;
        let url = match parts.build(placeholders) {
            Ok((_, url)) => url,
            Err(error @ RequestError::Https) => return self.error_at(table, "url", error.to_string(), TLS_HELP),
            Err(error) => {
                let is_own_header = match &error {
                    RequestError::InvalidHeader { name, .. } => own_headers.and_then(|own| field(own, name)).is_some(),
                    _ => false,
                };
                return match error.field() {
                    "headers" if is_own_header => self.error_at(table, "headers", error.to_string(), FORMAT_HELP),
                    "headers" => self.error_at(header_table, "headers", error.to_string(), FORMAT_HELP),
                    "url" => self.error_at(table, "url", error.to_string(), example),
                    name => self.error_at(table, name, error.to_string(), FORMAT_HELP),
                };
            }
        };

        let expands_to_url_host = |placeholder| match placeholders.expand(placeholder) {
            Ok(node) => url.host() == Some(node.as_str()),
            Err(_) => false,
        };
        let node_placeholders = ["{address}", "{node}", "{hostname}", "{first}", "{first_hostname}"];
        if !node_placeholders.into_iter().any(expands_to_url_host) {
            return self.error_at(table, "url", "the host of the URL is not a node", example);
        }
        Ok(())
    }

    /// Checks that `template` forms a request to a node that carries all arguments of `request`.
    fn validate_request(
        &self,
        table: &Value<'_>,
        http: &HttpSpec,
        template: &RequestTemplate,
        request: StoreRequest<'_>,
        placeholders: &Placeholders,
    ) -> Checked {
        let parts = http.request(template, request);
        self.check_request(table, self.protocol(), &parts, placeholders)?;

        // Only the placeholders for the arguments of `request` are defined. Each must occur in the URL, body or headers.
        let body = template.body.as_deref().unwrap_or("{value}");
        let mut request_text = format!("{}{body}", template.url);
        request_text.extend(parts.headers.iter().map(|(_, value)| value.as_str()));
        for name in OPERATION_PLACEHOLDERS {
            let placeholder = format!("{{{name}}}");
            let is_defined = placeholders.expand(&placeholder).is_ok();
            if is_defined && !request_text.contains(&placeholder) {
                let problem = format!("the request lacks {placeholder}");
                return self.error_at(table, "url", problem, "add it to `url`, `body` or `headers`");
            }
        }

        if template.value.as_ref().is_some_and(|pointer| !pointer.starts_with('/')) {
            let help = r#"for the body {"data": {"value": 7}}, write value = "/data/value""#;
            return self.error_at(table, "value", "`value` is not a JSON pointer", help);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
