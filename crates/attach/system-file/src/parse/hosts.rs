//! Reads and validates the fields that describe the hosts: `stateless_nodes`, `hostnames` and `date`.

use super::{Checked, Fields, MAX_NODES, Parser, elements, field};
use schism_scenario::{HostSettings, Hostnames, StartDate, Timestamp};
use schism_service::{NodeGroup, NodeSelection};
use schism_trace::HostId;
use std::collections::BTreeSet;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

/// The longest host name that fits both into the kernel and into one label of DNS.
const MAX_HOSTNAME_LENGTH: usize = 63;

/// The value of `date = "now"`: the next full hour, so that a seed repeats until then.
static NOW: LazyLock<Timestamp> = LazyLock::new(|| {
    /// A new certificate must be valid even on a node whose clock a fault has set back.
    const MARGIN_SECS: u64 = 60;
    const HOUR_SECS: u64 = 3600;

    let present = schism_interpose::without_interposition(|| UNIX_EPOCH.elapsed()).unwrap_or_default();
    let rounded_secs = (present.as_secs() + MARGIN_SECS).next_multiple_of(HOUR_SECS);
    Timestamp {
        since_epoch: Duration::from_secs(rounded_secs),
    }
});

impl Parser<'_, '_> {
    pub(super) fn parse_hosts(&self, fields: &Fields) -> Checked<HostSettings> {
        let hosts = HostSettings {
            stateless_nodes: fields.stateless_nodes.clone(),
            serving_nodes: serving_numbers(fields),
            hostnames: fields.hostnames.clone(),
            date: self.parse_date()?,
        };

        self.check_stateless_nodes(&hosts, fields)?;
        self.check_listed_sizes(&hosts, fields)?;
        self.check_hostnames(&hosts, fields)?;
        Ok(hosts)
    }

    fn parse_date(&self) -> Checked<Option<StartDate>> {
        let Some(value) = field(self.root, "date") else {
            return Ok(None);
        };
        if value.get_ref().as_str() == Some("now") {
            return Ok(Some(StartDate::Now(*NOW)));
        }

        match self.document.deserialize(value) {
            Ok(timestamp) => Ok(Some(StartDate::Fixed(timestamp))),
            Err(_) => {
                let help =
                    r#"write "now", or a date in the years 2000 to 2199, such as 2030-01-31 or 2030-01-31T12:00:00Z"#;
                self.error_at(self.root, "date", "`date` is not a valid date in UTC", help)
            }
        }
    }

    fn check_stateless_nodes(&self, hosts: &HostSettings, fields: &Fields) -> Checked {
        if hosts.stateless_nodes.is_empty() {
            return Ok(());
        }
        let error = |problem: String, help: &str| self.error_at(self.root, "stateless_nodes", problem, help);

        let mut seen = BTreeSet::new();
        for number in &hosts.stateless_nodes {
            if !(1..=MAX_NODES).contains(number) {
                return error(
                    format!("there is no node {number}"),
                    &format!("allowed: 1 to {MAX_NODES}"),
                );
            }
            if !seen.insert(number) {
                return error(format!("node {number} is listed twice"), "list each node once");
            }
        }

        if fields.single_node {
            return error(
                "a single server has no stateless nodes".into(),
                "remove this field or `single_node`",
            );
        }
        let min_nodes = hosts.min_nodes();
        if fields.assumptions.nodes.iter().all(|size| *size < min_nodes) {
            let problem = format!("a cluster with these nodes and a member has at least {min_nodes} nodes");
            return error(problem, "list fewer nodes, or permit that size in `assumptions.nodes`");
        }
        Ok(())
    }

    /// Rejects a size in `assumptions.nodes` that other fields rule out, because no run would test it.
    fn check_listed_sizes(&self, hosts: &HostSettings, fields: &Fields) -> Checked {
        let Some(table) = field(self.root, "assumptions").filter(|table| field(table, "nodes").is_some()) else {
            return Ok(());
        };

        for size in &fields.assumptions.nodes {
            let problem = if fields.single_node && *size != 1 {
                format!("a single server cannot have {size} nodes")
            } else if !hosts.stateless_nodes.is_empty() && *size < hosts.min_nodes() {
                format!("a cluster of {size} has no room for the stateless nodes and a member")
            } else {
                continue;
            };
            return self.error_at(table, "nodes", problem, "remove that size");
        }
        Ok(())
    }

    fn check_hostnames(&self, hosts: &HostSettings, fields: &Fields) -> Checked {
        let Some(value) = field(self.root, "hostnames") else {
            return Ok(());
        };
        let name_count = match &hosts.hostnames {
            Some(Hostnames::List(names)) => names.len(),
            _ if fields.single_node => 1,
            _ => MAX_NODES.into(),
        };
        let example = r#"write hostnames = "db{number}", or list one name for each node"#;
        if !(1..=MAX_NODES.into()).contains(&name_count) {
            return self.error_at(
                self.root,
                "hostnames",
                format!("`hostnames` has {name_count} names"),
                example,
            );
        }

        let mut seen = BTreeSet::new();
        for node in (1..=name_count as u16).map(HostId) {
            let name = hosts.hostname(node);
            let source = elements(Some(value)).get(node.index() - 1).unwrap_or(value);
            let error = |problem: &str, help: &str| {
                Err(self
                    .document
                    .error(source.span(), format!("the host name `{name}` {problem}"), help))
            };

            if !is_hostname(&name) {
                let help = format!(
                    "use up to {MAX_HOSTNAME_LENGTH} letters, digits, `-`, `_` and `.`, starting with a letter; a \
                     pattern may also have {{number}}"
                );
                return error("is not valid", &help);
            }

            // Resolvers ignore case.
            let lower_case = name.to_lowercase();
            if is_reserved(&lower_case) && lower_case != node.to_string() {
                return error("already belongs to another host", "choose another name");
            }
            if !seen.insert(lower_case) {
                return error("is given to two nodes", example);
            }
        }
        Ok(())
    }
}

/// Returns the numbers of the serving nodes, unless they are all nodes or depend on the sites of the scenario.
fn serving_numbers(fields: &Fields) -> Option<Vec<u16>> {
    let stateless = &fields.stateless_nodes;
    match &fields.serving_nodes {
        NodeSelection::Numbers(numbers) => Some(numbers.clone()),
        NodeSelection::Group(NodeGroup::Stateless) => Some(stateless.clone()),
        // Every majority has a member, so it makes no difference to the checks that only members serve.
        NodeSelection::Group(NodeGroup::Members | NodeGroup::All | NodeGroup::First | NodeGroup::Followers) => None,
    }
}

fn is_hostname(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let is_label = |label: &str| !label.is_empty() && label.chars().all(is_allowed);

    let starts_with_letter = name.starts_with(|c: char| c.is_ascii_alphabetic());
    starts_with_letter && name.len() <= MAX_HOSTNAME_LENGTH && name.split('.').all(is_label)
}

/// Returns `true` if `/etc/hosts` may have `name` although no system file declares it.
fn is_reserved(name: &str) -> bool {
    let is_node_name = (1..=MAX_NODES).any(|number| HostId(number).to_string() == name);
    is_node_name || name == "localhost" || name.ends_with(".clients")
}
