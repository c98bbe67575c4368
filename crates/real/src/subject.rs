//! Subject files: how a node of somebody's store is started, and how it is talked to.

use schism::fault::fold::Topology;
use schism::host::address::address;
use schism::scenario::{Expectation, Scenario};
use schism::trace::HostId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The version of the format.
const VERSION: u32 = 1;

/// What is run as a node, and what it speaks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Subject {
    /// The version of the format: 1.
    pub version: u32,
    /// The name in outcomes.
    pub name: String,
    /// One line about it.
    pub title: String,
    /// What to do if its programs are not there.
    pub install: String,
    /// What it speaks.
    pub protocol: Protocol,
    /// The command that says which version it is; absent: its first program with `--version`.
    #[serde(default)]
    pub version_from: Vec<String>,
    /// Whether it is one server, and no cluster: then scenarios with one node fit it.
    #[serde(default)]
    pub alone: bool,
    /// Its longest election time-out, if it has one of its own: clients are patient in proportion. Absent: the scenario's.
    #[serde(default)]
    pub election_ms: Option<u64>,
    /// On which node it starts as primary, if that is set at the start.
    #[serde(default)]
    pub starts_on: Start,
    /// Text for each node, joined by commas: a placeholder of the commands by this name.
    #[serde(default)]
    pub lists: BTreeMap<String, String>,
    /// The processes of a node, in the order in which they start.
    pub process: Vec<Program>,
    /// What is expected of it under a scenario, by the scenario's name.
    #[serde(default)]
    pub expect: BTreeMap<String, Expectation>,
}

/// What a store speaks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "speaks", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Protocol {
    /// etcd's version 3, through its JSON gateway.
    Etcd {
        /// Its port for clients.
        port: u16,
        /// Whether a read is answered from what the asked node has applied (`serializable`), without asking a quorum.
        #[serde(default)]
        local_reads: bool,
        /// As in [`AdapterConfig`]; in whole seconds.
        #[serde(default)]
        lock_session_ms: Option<u64>,
    },
    /// That of Redis.
    Redis {
        /// The server's port.
        port: u16,
        /// The port of the sentinel on the same node, whom clients ask for the primary; absent: clients ask the node.
        #[serde(default)]
        sentinel: Option<u16>,
    },
    /// Whatever an external client program speaks.
    Adapter(AdapterConfig),
}

/// A client program that reads operations and writes their outcomes as JSON lines.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AdapterConfig {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The command that installs its dependencies. It is quoted if the adapter does not start.
    pub install: String,
    /// Its working directory, relative to the subject file. The default is the directory of that file.
    pub directory: Option<PathBuf>,
    /// Which operations it gets.
    #[serde(default)]
    pub model: Model,
    /// If set, clients acquire and release one lock, in sessions that expire after this many milliseconds of silence.
    pub lock_session_ms: Option<u64>,
    /// Passed to the adapter unchanged.
    #[serde(default)]
    pub settings: serde_json::Map<String, serde_json::Value>,
}

/// The data type that a store implements.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Model {
    /// Keys with get, put, delete and compare-and-set.
    #[default]
    Kv,
    /// One FIFO queue.
    Queue,
}

impl Protocol {
    /// The session timeout, if clients contend for a lock.
    pub(crate) fn lock_session(&self) -> Option<Duration> {
        match self {
            Protocol::Etcd { lock_session_ms, .. } | Protocol::Adapter(AdapterConfig { lock_session_ms, .. }) => {
                lock_session_ms.map(Duration::from_millis)
            }
            Protocol::Redis { .. } => None,
        }
    }
}

/// The node on which a store starts as primary.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Start {
    /// The first node of the site with the most nodes; of several such sites, the first.
    #[default]
    LargestSite,
    /// The first node of the site with the fewest nodes; of several such sites, the last.
    SmallestSite,
}

/// A process of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Program {
    /// The program and its arguments, with placeholders in braces.
    pub command: Vec<String>,
    /// Further arguments on nodes that do not start as primary.
    #[serde(default)]
    pub backups: Vec<String>,
    /// How many milliseconds after the node's start it starts.
    #[serde(default)]
    pub after_ms: u64,
    /// Files in the node's data folder, by name, with placeholders; written before the first start only.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
}

/// A subject that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{file}: {problem}")]
pub(crate) struct SubjectError {
    /// The file's name.
    pub file: String,
    /// What is wrong with it, and what is allowed.
    pub problem: String,
}

/// The subjects that the binary carries, as (name, TOML text).
const EMBEDDED: &[(&str, &str)] = embed!("subjects", ".toml":
    "etcd", "etcd-local-reads", "etcd-lock", "etcd-pre-vote",
    "mongodb", "mongodb-defaults", "mongodb-defaults-w1", "mongodb-linearizable", "mongodb-w1",
    "nats", "nats-alone", "nats-always", "postgres", "postgres-async", "rabbitmq",
    "redis", "redis-always", "redis-everysec", "redis-sentinel", "redis-sentinel-min-replicas",
    "zookeeper", "zookeeper-lock");

/// The subject embedded under this name, or else the one in the file at this path.
///
/// # Errors
/// If there is neither, or the file cannot be used.
pub(crate) fn load(name_or_path: &str) -> Result<Subject, SubjectError> {
    if let Some((name, text)) = EMBEDDED.iter().find(|(name, _)| *name == name_or_path) {
        return Subject::parse(&format!("{name}.toml"), text);
    }
    let refused = |problem: String| SubjectError { file: name_or_path.to_owned(), problem };
    if !Path::new(name_or_path).exists() {
        let names: Vec<&str> = EMBEDDED.iter().map(|(name, _)| *name).collect();
        return Err(refused(format!(
            "there is neither a subject of this name nor such a file; subjects: {}",
            names.join(", ")
        )));
    }
    let text = schism::scenario::bounds::read(Path::new(name_or_path))
        .map_err(|error| refused(format!("it cannot be read: {error}")))?;
    let mut subject = Subject::parse(name_or_path, &text)?;
    if let Protocol::Adapter(config) = &mut subject.protocol {
        let file = std::path::absolute(name_or_path).map_err(|error| refused(error.to_string()))?;
        config.directory = Some(file.with_file_name(".").join(config.directory.take().unwrap_or_default()));
    }
    Ok(subject)
}

impl Subject {
    /// Reads a subject from TOML and checks it. `file` names the text in errors.
    ///
    /// # Errors
    /// If it is no TOML, has another version, or names a placeholder that does not exist.
    pub(crate) fn parse(file: &str, text: &str) -> Result<Subject, SubjectError> {
        let refused = |problem: String| SubjectError { file: file.to_owned(), problem };
        let subject: Subject =
            toml::from_str(text).map_err(|error| refused(error.to_string().trim_end().to_owned()))?;
        if subject.version != VERSION {
            return Err(refused(format!("version {} is unknown; this build reads {VERSION}", subject.version)));
        }
        if subject.process.is_empty() || subject.process.iter().any(|program| program.command.is_empty()) {
            return Err(refused("each [[process]] needs a `command`, and there must be one".to_owned()));
        }
        if let Protocol::Adapter(config) = &subject.protocol {
            if config.command.is_empty() {
                return Err(refused("the adapter needs a `command`".to_owned()));
            }
            if config.model == Model::Queue && config.lock_session_ms.is_some() {
                return Err(refused("a queue has no lock: remove `model` or `lock_session_ms`".to_owned()));
            }
        }
        let plain = |name: &String| !name.is_empty() && !name.contains(['/', '\0']) && name != "." && name != "..";
        if let Some(name) = subject.process.iter().flat_map(|program| program.files.keys()).find(|name| !plain(name)) {
            return Err(refused(format!("`{name}` is no name of a file in the data folder: give a plain name")));
        }
        subject.check_placeholders().map_err(refused)?;
        Ok(subject)
    }

    fn check_placeholders(&self) -> Result<(), String> {
        let mut known: Vec<&str> = Layout::PLACEHOLDERS.to_vec();
        for text in self.lists.values() {
            fill(text, &|name| known.contains(&name).then(String::new)).map_err(|name| unknown(&name, &known))?;
        }
        known.extend(self.lists.keys().map(String::as_str));
        for program in &self.process {
            for text in program.command.iter().chain(&program.backups).chain(program.files.values()) {
                fill(text, &|name| known.contains(&name).then(String::new)).map_err(|name| unknown(&name, &known))?;
            }
        }
        Ok(())
    }

    /// What its program says of its version, up to the first word with a digit.
    pub(crate) fn release(&self) -> String {
        let default = [self.process[0].command[0].clone(), "--version".to_owned()];
        let command = if self.version_from.is_empty() { &default[..] } else { &self.version_from };
        let said =
            Command::new(&command[0]).args(&command[1..]).output().map(|output| output.stdout).unwrap_or_default();
        let said = String::from_utf8_lossy(&said);
        let words: Vec<&str> = said.lines().next().unwrap_or("unknown").split(' ').collect();
        let last = words.iter().position(|word| word.contains(|letter: char| letter.is_ascii_digit()));
        words[..last.map_or(words.len(), |last| last + 1)].join(" ")
    }

    /// The scenario, with the time-out of this subject and what is expected of it.
    pub(crate) fn expected_of(&self, scenario: &Scenario) -> Scenario {
        let mut scenario = scenario.clone();
        let timing = &mut scenario.timing;
        timing.election_max_ms = self.election_ms.unwrap_or(timing.election_max_ms).max(timing.election_min_ms);
        if let Some(expectation) = self.expect.get(&scenario.name) {
            scenario.expect.insert(self.name.clone(), expectation.clone());
        }
        scenario
    }
}

fn unknown(name: &str, known: &[&str]) -> String {
    format!("there is no placeholder {{{name}}}; there are: {}", known.join(", "))
}

/// Puts values in the place of `{names}`; `{{` is a brace.
///
/// # Errors
/// The first name that has no value.
fn fill(text: &str, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let (mut filled, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('{') {
        if let Some(after) = after.strip_prefix('{') {
            filled.extend([before, "{"]);
            rest = after;
            continue;
        }
        let Some((name, after)) = after.split_once('}') else { break };
        filled.push_str(before);
        filled.push_str(&value(name).ok_or_else(|| name.to_owned())?);
        rest = after;
    }
    filled.push_str(rest);
    Ok(filled)
}

/// Where a subject's nodes are, and what they are told.
#[derive(Debug, Clone)]
pub(crate) struct Layout {
    nodes: Vec<HostId>,
    /// The node that starts as primary.
    pub first: HostId,
    heartbeat_ms: u64,
    election_ms: u64,
    takeover_ms: u64,
    data: String,
}

/// A process, ready to be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// How many milliseconds after the node's start it starts.
    pub after_ms: u64,
    /// Files to be in the data folder before the first start, by name.
    pub files: BTreeMap<String, String>,
    /// What it gets on standard input; it then tells events on standard output.
    pub input: Option<String>,
}

impl Layout {
    /// The names of the placeholders that every file may use.
    const PLACEHOLDERS: [&str; 9] =
        ["node", "number", "address", "data", "first", "quorum", "heartbeat_ms", "election_ms", "takeover_ms"];

    /// The layout of a scenario, with the nodes' data folders in the folder `data`.
    pub(crate) fn of(scenario: &Scenario, topology: &Topology, starts_on: Start, data: &str) -> Layout {
        let sites = topology.sites.iter().filter(|site| !site.nodes.is_empty());
        let site = match starts_on {
            Start::LargestSite => sites.rev().max_by_key(|site| site.nodes.len()),
            Start::SmallestSite => sites.rev().min_by_key(|site| site.nodes.len()),
        };
        Layout {
            nodes: topology.node_ids().collect(),
            first: site.map_or(HostId(1), |site| site.nodes[0]),
            heartbeat_ms: scenario.timing.heartbeat_ms,
            election_ms: scenario.timing.election_max_ms,
            takeover_ms: scenario.takeover_ms(),
            data: data.to_owned(),
        }
    }

    /// The data folder of a node.
    pub(crate) fn folder(&self, node: HostId) -> String {
        format!("{}/{node}", self.data)
    }

    fn value(&self, node: HostId, name: &str) -> Option<String> {
        Some(match name {
            "node" => node.to_string(),
            "number" => node.0.to_string(),
            "address" => address(node).to_string(),
            "data" => self.folder(node),
            "first" => address(self.first).to_string(),
            "quorum" => (self.nodes.len() / 2 + 1).to_string(),
            "heartbeat_ms" => self.heartbeat_ms.to_string(),
            "election_ms" => self.election_ms.to_string(),
            "takeover_ms" => self.takeover_ms.to_string(),
            _ => return None,
        })
    }

    /// The processes of a node.
    ///
    /// # Panics
    /// If the subject was not checked.
    pub(crate) fn lines(&self, subject: &Subject, node: HostId) -> Vec<Line> {
        let list = |text: &String| {
            let one = |node: &HostId| fill(text, &|name| self.value(*node, name)).expect("the subject was checked");
            self.nodes.iter().map(one).collect::<Vec<_>>().join(",")
        };
        let lists: BTreeMap<&str, String> =
            subject.lists.iter().map(|(name, text)| (name.as_str(), list(text))).collect();
        let filled = |text: &String| {
            let value = |name: &str| self.value(node, name).or_else(|| lists.get(name).cloned());
            fill(text, &value).expect("the subject was checked")
        };
        let line = |program: &Program| {
            let backups = program.backups.iter().filter(|_| node != self.first);
            Line {
                command: program.command.iter().chain(backups).map(filled).collect(),
                after_ms: program.after_ms,
                files: program.files.iter().map(|(name, text)| (name.clone(), filled(text))).collect(),
                input: None,
            }
        };
        subject.process.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::scenario;

    const FILE: &str = r#"
version = 1
name = "mine"
title = "a store of mine"
install = "make install"
starts_on = "smallest_site"
protocol = { speaks = "redis", port = 6379 }
lists = { all = "{node}={address}" }

[[process]]
command = ["store", "--me", "{node}", "--of", "{all}", "--dir", "{data}"]
backups = ["--follow", "{first}"]
files = { "store.conf" = "quorum {{ {quorum} }" }
"#;

    #[test]
    fn every_embedded_subject_can_be_used_and_is_found_by_its_name() {
        let scenarios: Vec<String> = scenario::catalogue().into_iter().map(|scenario| scenario.name).collect();
        for (name, _) in EMBEDDED {
            let subject = load(name).expect("it is sound");
            assert_eq!(subject.name, *name);
            let strange: Vec<_> = subject.expect.keys().filter(|name| !scenarios.contains(name)).collect();
            assert!(strange.is_empty(), "{name} expects something of {strange:?}");
        }
    }

    #[test]
    fn placeholders_are_filled_for_each_node() {
        let subject = Subject::parse("mine.toml", FILE).expect("it is sound");
        let scenario = scenario::find("split-brain").expect("it is embedded");
        let layout = Layout::of(&scenario, &scenario.topology(), subject.starts_on, "/data");
        let all = "n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3,n4=10.0.0.4,n5=10.0.0.5";
        let command = |node| layout.lines(&subject, HostId(node))[0].command.join(" ");
        assert_eq!(command(1), format!("store --me n1 --of {all} --dir /data/n1"));
        assert_eq!(command(4), format!("store --me n4 --of {all} --dir /data/n4 --follow 10.0.0.1"));
        assert_eq!(Layout::of(&scenario, &scenario.topology(), Start::LargestSite, "/data").first, HostId(3));
        assert_eq!(layout.lines(&subject, HostId(1))[0].files["store.conf"], "quorum { 3 }");
    }

    #[test]
    fn a_time_out_of_its_own_replaces_that_of_the_scenario() {
        let scenario = scenario::find("split-brain").expect("it is embedded");
        let of = |text: &str| Subject::parse("mine.toml", text).expect("it is sound").expected_of(&scenario);
        assert_eq!(of(FILE), scenario);
        assert_eq!(of(&FILE.replace("starts_on", "election_ms = 9000\nstarts_on")).timing.election_max_ms, 9000);
    }

    #[test]
    fn what_is_wrong_with_a_file_is_said_with_its_name() {
        let error =
            |from: &str, to: &str| Subject::parse("mine.toml", &FILE.replace(from, to)).unwrap_err().to_string();
        assert!(
            error("{node}\", \"--of", "{nude}\", \"--of")
                .starts_with("mine.toml: there is no placeholder {nude}; there are: node, ")
        );
        assert!(error("version = 1", "version = 2").contains("version 2 is unknown; this build reads 1"));
        assert!(error("store.conf", "../store.conf").contains("no name of a file in the data folder"));
        let typo = error("title =", "titel =");
        assert!(typo.contains("line 4") && typo.contains("titel"), "{typo}");
        assert!(error("\"redis\"", "\"memcached\"").contains("line 7"), "the line is named");
        let missing = load("no-such-subject").unwrap_err().to_string();
        assert!(missing.contains("subjects: etcd, "), "{missing}");
    }
}
