//! Reads and validates system files. Each error has a line and a remedy.

use crate::SystemFileError;
use crate::http_spec::{BodyCondition, HttpSpec, RequestParts, RequestTemplate, with_operation};
use crate::operator::peer_parameters;
use crate::spec::{AdapterConfig, ClientProtocol, CommandSpec, DataModel, SystemSpec};
use schism::check::CheckName;
use schism::harness::{ClusterLayout, InitialLeader, ListDefinition, NodeSelection, PlaceholderDefinitions, Program};
use schism::kv::{Key, Op};
use schism::scenario::name_suggestions::allowed_names_help;
use schism::scenario::stores::SYSTEM_FILES;
use schism::scenario::system_names::split_parameters;
use schism::scenario::{FaultAssumptions, KnownFailure, SystemExpectation, TomlDocument, find_built_in, size_limits};
use schism::trace::HostId;
use schism_core::host::operator_commands::{ADD_MEMBER, REMOVE_MEMBER};
use schism_process::{DATA_DIR, PlaceholderError, Placeholders, TEMP_DIR};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;
use toml::Spanned;
use toml::de::DeValue;

/// The maximum of any duration, in milliseconds: one day.
const MAX_DURATION_MS: u64 = 86_400_000;
/// The placeholders of HTTP requests.
const OPERATION_PLACEHOLDERS: [&str; 3] = ["key", "value", "expected"];
const FORMAT_HELP: &str = "docs/reference/system-files.md describes the fields";
const LIST_HELP: &str = r#"write a list, such as command = ["./server", "--port", "8080"] or refused = [503]"#;

type Value<'a> = Spanned<DeValue<'a>>;
type Checked<T = ()> = Result<T, SystemFileError>;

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
        let unreadable = |error: std::io::Error| {
            let help = match file.ends_with(".toml") {
                true => "give the path of a system file, relative to the working directory".to_owned(),
                false => allowed_names_help(file, SYSTEM_FILES.iter().map(|(name, _)| *name).collect()),
            };
            SystemFileError::without_location(file, format!("cannot read the system file: {error}"), help)
        };
        let text = size_limits::read_scenario_file(Path::new(file)).map_err(unreadable)?;
        let mut spec = SystemSpec::parse(file, &text, Some(std::path::absolute(file).map_err(unreadable)?))?;
        for assignment in assignments {
            let without_value = || {
                SystemFileError::without_location(
                    file,
                    format!("`{assignment}` has no value"),
                    "write NAME=VALUE".into(),
                )
            };
            let (name, value) = assignment.split_once('=').ok_or_else(without_value)?;
            spec.set_parameter(file, name, value)?;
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
        let help = match parameters.is_empty() {
            true => format!("declare it as `parameters = {{ {name} = \"default\" }}`, and use it as {{{name}}}"),
            false => allowed_names_help(name, parameters.keys().map(String::as_str).collect()),
        };
        Err(SystemFileError::without_location(
            file,
            format!("unknown parameter `{name}`"),
            help,
        ))
    }

    /// Parses and validates a system file. `file` is the name used in errors.
    fn parse(file: &str, text: &str, path: Option<PathBuf>) -> Checked<SystemSpec> {
        let text = &schism::scenario::normalize_line_endings(text);
        let document = TomlDocument {
            file,
            text,
            format_help: FORMAT_HELP,
            list_help: LIST_HELP,
        };
        let root = Spanned::new(0..0, DeValue::Table(document.parse()?.into_inner()));
        let parser = Parser { document, root: &root };
        let fields: Fields = document.deserialize(&root)?;
        let directory = path.as_deref().and_then(Path::parent);
        let to_text = |value: toml::Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let stem = || {
            Path::new(file)
                .file_stem()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned()
        };
        let spec = SystemSpec {
            name: fields.name.unwrap_or_else(stem),
            title: fields.title,
            protocol: parser.parse_protocol(directory)?,
            version_command: fields.version_command,
            single_node: fields.single_node,
            expect: fields.expect,
            failover: fields.failover.unwrap_or(true),
            warm_up: fields.warm_up.unwrap_or(true),
            inputs: directory
                .map(|directory| parser.named_files(directory))
                .unwrap_or_default(),
            election_timeout: fields.election_ms.map(Duration::from_millis),
            assumptions: match fields.single_node {
                true => FaultAssumptions {
                    nodes: vec![1],
                    ..fields.assumptions
                },
                false => fields.assumptions,
            },
            known_failures: fields.known_failures,
            install: fields.install,
            definitions: PlaceholderDefinitions {
                parameters: fields
                    .parameters
                    .into_iter()
                    .map(|(name, value)| (name, to_text(value)))
                    .collect(),
                lists: parser.parse_lists()?,
                initial_leader: fields.initial_leader,
                // An embedded file must not depend on the working directory.
                directory: Some(directory.unwrap_or(Path::new(TEMP_DIR)).to_owned()),
                ..PlaceholderDefinitions::default()
            },
            programs: fields.process,
            serving_nodes: fields.serving_nodes,
            setup: fields.setup,
            commands: fields.commands,
            path,
        };
        parser.validate(&spec)?;
        let table = root.get_ref().as_table().expect("the root is a table");
        spec.expect
            .iter()
            .try_for_each(|(name, expectation)| document.check_expectation(table, name, expectation))?;
        Ok(spec)
    }
}

/// Returns the entries of a table, or none.
fn entries<'v, 'a>(
    table: Option<&'v Value<'a>>,
) -> impl Iterator<Item = (&'v Spanned<std::borrow::Cow<'a, str>>, &'v Value<'a>)> {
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

    fn parse_protocol(&self, directory: Option<&Path>) -> Checked<ClientProtocol> {
        let table = self.protocol();
        let settings = entries(Some(table)).filter(|(key, _)| key.get_ref() != "kind");
        let settings = settings.map(|(key, value)| (key.clone(), value.clone())).collect();
        let settings = &Spanned::new(table.span(), DeValue::Table(settings));
        match field(table, "kind").and_then(|kind| kind.get_ref().as_str()) {
            Some("http") => self.document.deserialize(settings).map(ClientProtocol::Http),
            Some("etcd") => self.document.deserialize(settings).map(ClientProtocol::Etcd),
            Some("nats") => self.document.deserialize(settings).map(ClientProtocol::Nats),
            Some("redis") => self.document.deserialize(settings).map(ClientProtocol::Redis),
            Some("adapter") => {
                let config: AdapterConfig = self.document.deserialize(settings)?;
                let directory = directory.map(|base| base.join(config.directory.clone().unwrap_or_default()));
                Ok(ClientProtocol::Adapter(AdapterConfig { directory, ..config }))
            }
            kind => {
                let problem = kind.map_or("the protocol needs a `kind`".into(), |kind| {
                    format!("unknown protocol `{kind}`")
                });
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
        field(self.root, "assumptions")
            .into_iter()
            .try_for_each(|table| self.validate_assumptions(table))?;
        elements(field(self.root, "known_failures"))
            .iter()
            .try_for_each(|table| self.validate_known_failure(table))?;
        let placeholders = self.validate_definitions(&spec.definitions)?;
        let processes = elements(field(self.root, "process"));
        if processes.is_empty() {
            return self.error_at(
                self.root,
                "process",
                "a node needs a process",
                "add a [[process]] with a `command`",
            );
        }
        processes
            .iter()
            .try_for_each(|process| self.validate_process(process, &placeholders))?;
        self.check_nodes(self.root, "serving_nodes")?;
        self.validate_commands(spec, &placeholders)?;
        if let Some(path) = &spec.path {
            self.programs()
                .try_for_each(|table| self.check_program_name(table, path))?;
        }
        for (_, expectation) in entries(field(self.root, "expect")) {
            let percents = ["unavailable_percent", "inconclusive_percent"];
            for (tolerance, name) in field(expectation, "tolerate")
                .iter()
                .flat_map(|table| percents.map(|name| (table, name)))
            {
                self.check_range(tolerance, name, 0, 100)?;
            }
        }
        let table = self.protocol();
        ["port", "monitoring_port", "sentinel"]
            .iter()
            .try_for_each(|name| self.check_range(table, name, 1, u16::MAX.into()))?;
        self.check_range(table, "lock_session_ms", 1, MAX_DURATION_MS)?;
        match &spec.protocol {
            ClientProtocol::Http(http) => self.validate_http(http, &placeholders),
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
        let root = self.root;
        let tables = ["process", "setup"]
            .into_iter()
            .flat_map(move |name| elements(field(root, name)));
        tables
            .chain(entries(field(root, "commands")).map(|(_, table)| table))
            .filter(|table| field(table, "command").is_some())
    }

    fn check_nodes(&self, table: &Value<'_>, name: &str) -> Checked {
        match field(table, name)
            .map(|nodes| self.document.deserialize(nodes))
            .transpose()?
        {
            Some(NodeSelection::Numbers(numbers)) if numbers.is_empty() || numbers.contains(&0) => self.error_at(
                table,
                name,
                format!("`{name}` selects no node"),
                "list numbers from 1, such as [1, 2]",
            ),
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

    fn validate_commands(&self, spec: &SystemSpec, placeholders: &Placeholders) -> Checked {
        for (table, step) in elements(field(self.root, "setup")).iter().zip(&spec.setup) {
            self.validate_command(table, step, placeholders)?;
        }
        let with_peer = peer_parameters(HostId(1))
            .into_iter()
            .fold(placeholders.clone(), |all, (name, value)| all.with(&name, value));
        for (key, table) in entries(field(self.root, "commands")) {
            let name = key.get_ref().as_ref();
            let unused: &[_] = if name == ADD_MEMBER {
                &["per"]
            } else {
                &["per", "before_start"]
            };
            self.reject_fields(table, unused, &format!("the command `{name}`"))?;
            self.validate_command(table, &spec.commands[name], &with_peer)?;
            let missing = [ADD_MEMBER, REMOVE_MEMBER]
                .into_iter()
                .find(|other| !spec.commands.contains_key(*other));
            let (problem, help) = match missing.filter(|_| [ADD_MEMBER, REMOVE_MEMBER].contains(&name)) {
                _ if !Placeholders::is_name(name) => {
                    ("is not a valid name".to_owned(), "use letters, digits, `-` and `_`")
                }
                Some(other) => (
                    format!("needs the command `{other}`"),
                    r#"declare both; command = ["true"] does nothing"#,
                ),
                None => continue,
            };
            return Err(self.document.error(key.span(), format!("`{name}` {problem}"), help));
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
        let KnownFailure { symptom, because } = self.document.deserialize(table)?;
        let check = symptom.split(':').next().unwrap_or_default();
        if serde_json::from_value::<CheckName>(check.into()).is_err() {
            let help = "copy the symptom from the summary of a sweep; it starts with the name of a check";
            return self.error_at(table, "symptom", format!("unknown check `{check}`"), help);
        }
        match because.trim() {
            "" => self.error_at(
                table,
                "because",
                "the reason is empty",
                "say why the failure is accepted",
            ),
            _ => Ok(()),
        }
    }

    fn validate_assumptions(&self, table: &Value<'_>) -> Checked {
        let FaultAssumptions { nodes, .. } = self.document.deserialize(table)?;
        if nodes.is_empty() || nodes.iter().any(|size| !(1..=15).contains(size)) {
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
        match field(table, name)
            .map(|value| self.document.deserialize::<u64>(value))
            .transpose()?
        {
            Some(number) if number < min || number > max => self.error_at(
                table,
                name,
                format!("`{name}` is out of range"),
                &format!("allowed: {min} to {max}"),
            ),
            _ => Ok(()),
        }
    }

    /// Checks the placeholders of a string.
    fn check_text(&self, text: &Value<'_>, placeholders: &Placeholders) -> Checked {
        let string = text.get_ref().as_str().unwrap_or_default();
        if string.contains('\0') {
            return Err(self
                .document
                .error(text.span(), "the text contains a NUL character", "remove it"));
        }
        placeholders.expand(string).map(drop).map_err(|error| {
            let (placeholder, problem, help) = match &error {
                PlaceholderError::Unknown { name, known } => {
                    let allowed = allowed_names_help(name, known.iter().map(String::as_str).collect());
                    (
                        format!("{{{name}}}"),
                        format!("unknown placeholder {{{name}}}"),
                        allowed,
                    )
                }
                PlaceholderError::Unclosed(name) => {
                    (format!("{{{name}"), error.to_string(), format!("write {{{name}}}"))
                }
            };
            // A file can have many lines.
            let (span, source) = (text.span(), &self.document.text[text.span()]);
            let is_intact =
                |at: usize| source[at + placeholder.len()..].starts_with('}') && !placeholder.ends_with('}');
            let start = source
                .match_indices(&placeholder)
                .find(|(at, _)| !is_intact(*at))
                .map(|(at, _)| span.start + at);
            let span = start.map_or(span, |start| start..start + placeholder.len());
            self.document
                .error(span, problem, help + "; write {{ for a literal brace")
        })
    }

    /// Checks the parameters and lists, and returns the placeholders of some node.
    fn validate_definitions(&self, definitions: &PlaceholderDefinitions) -> Checked<Placeholders> {
        static LAYOUT: LazyLock<ClusterLayout> =
            LazyLock::new(|| ClusterLayout::new(&find_built_in("service").expect("the scenario is embedded").settings));
        let placeholders = |definitions: &PlaceholderDefinitions| {
            definitions
                .placeholders(HostId(1), &LAYOUT, |_| DATA_DIR.to_owned())
                .expect("the lists are valid")
        };
        let built_in = placeholders(&PlaceholderDefinitions::default());
        for (key, value) in entries(field(self.root, "parameters")) {
            let (name, placeholder) = (key.get_ref().as_ref(), format!("{{{}}}", key.get_ref()));
            let is_of_peer = peer_parameters(HostId(1)).iter().any(|(known, _)| known == name);
            let is_taken =
                built_in.expand(&placeholder).is_ok() || OPERATION_PLACEHOLDERS.contains(&name) || is_of_peer;
            let (problem, help) = match value.get_ref() {
                _ if !Placeholders::is_name(name) => ("is not a valid name", "use letters, digits, `-` and `_`".into()),
                _ if is_taken || definitions.lists.contains_key(name) => {
                    ("is already a placeholder", "rename it".into())
                }
                DeValue::Array(_) | DeValue::Table(_) => ("is not a single value", "use a string or a number".into()),
                _ if !self.document.text.contains(&placeholder) => {
                    ("is never used", format!("use it as {placeholder}"))
                }
                _ => continue,
            };
            return Err(self
                .document
                .error(key.span(), format!("the parameter `{name}` {problem}"), help));
        }
        let without_lists = placeholders(&PlaceholderDefinitions {
            lists: BTreeMap::new(),
            ..definitions.clone()
        });
        for (key, item) in entries(field(self.root, "lists")) {
            if !Placeholders::is_name(key.get_ref()) {
                return Err(self.document.error(
                    key.span(),
                    "invalid name of a list",
                    "use letters, digits, `-` and `_`",
                ));
            }
            self.check_nodes(item, "nodes")?;
            self.check_text(field(item, "item").unwrap_or(item), &without_lists)?;
        }
        Ok(placeholders(definitions))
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
        if name.contains('/') || !path.with_file_name(name).is_file() || schism_process::Command::new(name).exists() {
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
        match elements(field(table, "command"))
            .first()
            .and_then(|program| program.get_ref().as_str())
        {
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
        if field(process, "name").is_some_and(|name| !name.get_ref().as_str().is_some_and(Placeholders::is_name)) {
            return self.error_at(
                process,
                "name",
                "invalid name of a process",
                "use letters, digits, `-` and `_`",
            );
        }
        let words = ["command", "follower_args", "join_args"]
            .into_iter()
            .flat_map(|name| elements(field(process, name)));
        let values = ["env", "files"]
            .into_iter()
            .flat_map(|name| entries(field(process, name)))
            .map(|(_, text)| text);
        words
            .chain(values)
            .try_for_each(|text| self.check_text(text, placeholders))?;
        let find_key = |table, is_invalid: fn(&str) -> bool| {
            entries(field(process, table))
                .map(|(key, _)| key)
                .find(|key| is_invalid(key.get_ref()))
        };
        if let Some(key) = find_key("env", |name| name.is_empty() || name.contains(['=', '\0'])) {
            return Err(self.document.error(
                key.span(),
                "invalid name of a variable",
                r#"write env = { NAME = "value" }"#,
            ));
        }
        if let Some(key) = find_key("files", |name| {
            ["", ".", ".."].contains(&name) || name.contains(['/', '\0'])
        }) {
            let help = "use a name without a path; the file is created in the data directory";
            return Err(self
                .document
                .error(key.span(), format!("invalid file name `{}`", key.get_ref()), help));
        }
        Ok(())
    }

    fn validate_adapter(&self, config: &AdapterConfig) -> Checked {
        let table = self.protocol();
        self.check_command(table)?;
        if config.model == DataModel::Queue && config.lock_session_ms.is_some() {
            return self.error_at(
                table,
                "model",
                "a queue has no locks",
                "remove `model` or `lock_session_ms`",
            );
        }
        match config.directory.as_ref().filter(|directory| !directory.is_dir()) {
            Some(directory) => {
                let problem = format!("{} is not a directory", directory.display());
                self.error_at(table, "directory", problem, "the path is relative to the system file")
            }
            None => Ok(()),
        }
    }

    fn validate_http(&self, http: &HttpSpec, placeholders: &Placeholders) -> Checked {
        let key = Key(0);
        let mut common = Vec::new();
        for list in ["refused", "unknown"] {
            self.check_conditions(
                self.protocol(),
                list,
                &with_operation(placeholders.clone(), Op::Get { key }),
                &mut common,
            )?;
        }
        for (name, op, unused_fields) in [
            ("get", Op::Get { key }, &["mismatch"][..]),
            (
                "put",
                Op::Put { key, value: 1 },
                &["absent", "mismatch", "value", "optional"],
            ),
            ("delete", Op::Delete { key }, &["mismatch", "value", "optional"]),
            (
                "cas",
                Op::Cas {
                    key,
                    expected: Some(1),
                    new: 2,
                },
                &["value", "optional"],
            ),
        ] {
            let Some((table, template)) = field(self.protocol(), name).zip(http.template(op)) else {
                continue;
            };
            self.reject_fields(table, unused_fields, &format!("a {name}"))?;
            let (mut seen, placeholders) = (common.clone(), with_operation(placeholders.clone(), op));
            for list in ["ok", "absent", "mismatch"] {
                self.check_conditions(table, list, &placeholders, &mut seen)?;
            }
            self.validate_request(table, http, template, op, &placeholders)?;
        }
        Ok(())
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
            let (problem, help) = match status {
                ..200 | 600.. => ("is not the status code of a response", "allowed: 200 to 599"),
                _ if seen.contains(&status) => ("is listed twice", "give each status code one meaning"),
                _ => {
                    seen.push(status);
                    continue;
                }
            };
            return Err(self.document.error(element.span(), format!("{status} {problem}"), help));
        }
        Ok(())
    }

    fn check_body_condition(&self, table: &Value<'_>, placeholders: &Placeholders) -> Checked {
        self.check_range(table, "status", 200, 599)?;
        let help = r#"for the body {"error": "not the leader"}, write { field = "/error", contains = "leader" }"#;
        match self.document.deserialize(table)? {
            BodyCondition {
                field: None,
                equals: None,
                contains: None,
                ..
            } => self.error_at(
                table,
                "field",
                "the condition needs `field`, `equals` or `contains`",
                help,
            ),
            BodyCondition {
                field: Some(pointer), ..
            } if !pointer.starts_with('/') => self.error_at(table, "field", "`field` is not a JSON pointer", help),
            _ => {
                let values = ["field", "equals", "contains"]
                    .into_iter()
                    .filter_map(|name| field(table, name));
                values
                    .filter(|value| value.get_ref().is_str())
                    .try_for_each(|text| self.check_text(text, placeholders))
            }
        }
    }

    /// Checks that `table` and the headers in `header_table` form a request to a node.
    fn check_request(
        &self,
        table: &Value<'_>,
        header_table: &Value<'_>,
        parts: &RequestParts,
        placeholders: &Placeholders,
    ) -> Checked {
        let headers = entries(field(header_table, "headers")).map(|(_, value)| value);
        let texts = ["url", "body", "value"]
            .into_iter()
            .filter_map(|name| field(table, name));
        texts
            .chain(headers)
            .try_for_each(|text| self.check_text(text, placeholders))?;
        let example = r#"write, for example, url = "http://{address}:8080/keys/{key}""#;
        let url = match parts.build(placeholders) {
            Ok((_, url)) => url,
            Err(("headers", problem)) => return self.error_at(header_table, "headers", problem, FORMAT_HELP),
            Err(("url", problem)) => return self.error_at(table, "url", problem, example),
            Err((name, problem)) => return self.error_at(table, name, problem, FORMAT_HELP),
        };
        let is_node = |name| {
            placeholders
                .expand(name)
                .is_ok_and(|node| Some(node.as_str()) == url.host())
        };
        match ["{address}", "{node}", "{first}"].into_iter().any(is_node) {
            true => Ok(()),
            false => self.error_at(table, "url", "the host of the URL is not a node", example),
        }
    }

    fn validate_request(
        &self,
        table: &Value<'_>,
        http: &HttpSpec,
        template: &RequestTemplate,
        op: Op,
        placeholders: &Placeholders,
    ) -> Checked {
        self.check_request(table, self.protocol(), &http.request(template, op), placeholders)?;
        let sent = [template.url.as_str(), template.body.as_deref().unwrap_or("{value}")];
        let sent = sent
            .into_iter()
            .chain(http.headers.values().map(String::as_str))
            .collect::<String>();
        let is_missing = |name: &String| placeholders.expand(name).is_ok() && !sent.contains(name);
        if let Some(missing) = OPERATION_PLACEHOLDERS
            .map(|name| format!("{{{name}}}"))
            .into_iter()
            .find(is_missing)
        {
            return self.error_at(
                table,
                "url",
                format!("the request lacks {missing}"),
                "add it to `url` or `body`",
            );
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
