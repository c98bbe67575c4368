//! Scenarios as people write them: a few sites, clients anywhere, and a few listed faults, of which some never end.

use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use std::fmt;
use std::ops::Range;

/// The default of `election_max_ms` and of `takeover_after_ms`.
pub(crate) const TIMEOUT_MS: u64 = 1200;
/// The default of `operation_timeout_ms`.
pub(crate) const DEADLINE_MS: u64 = 2000;

/// A scenario and a seed. It is displayed as the text of its file.
#[derive(Clone)]
pub(crate) struct Draft {
    pub sites: Vec<Site>,
    pub faults: Vec<Fault>,
    pub duration_ms: u64,
    pub seed: u64,
    /// The fields of the table `workload`.
    workload: String,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Site {
    pub nodes: u16,
    pub clients: u16,
    pub purpose: Purpose,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Home,
    Standby,
    Witness,
}

#[derive(Debug, Clone)]
pub(crate) struct Fault {
    pub at_ms: u64,
    pub for_ms: Option<u64>,
    kind: FaultKind,
}

/// Nodes are numbered from 1, and sites from 0.
#[derive(Debug, Clone)]
enum FaultKind {
    /// These nodes lose their links to the other nodes. Clients still reach all of them.
    SplitNodes(Vec<u16>),
    /// These nodes can receive from the other nodes, but not send to them.
    MuteNodes(Vec<u16>),
    FlapNodes(Vec<u16>),
    /// The nodes and the clients of a site lose their links to the other sites.
    CutSite(usize),
    /// A node loses its links to the nodes and to the clients.
    Unplug(u16),
    Crash(u16),
    Pause(u16),
    /// A fifth of the messages between nodes is lost.
    LoseMessages,
}

pub(crate) fn drafts() -> impl Strategy<Value = Draft> {
    (sites(), 10..=16u64).prop_flat_map(|(sites, duration_s)| {
        let duration_ms = duration_s * 1000;
        let faults = prop::collection::vec(fault(&sites, duration_ms), 1..=3);
        (faults, workload(), 0..1000u64).prop_map(move |(faults, workload, seed)| Draft {
            sites: sites.clone(),
            faults,
            duration_ms,
            seed,
            workload,
        })
    })
}

fn sites() -> impl Strategy<Value = Vec<Site>> {
    let purpose = prop_oneof![3 => Just(Purpose::Home), 2 => Just(Purpose::Standby), 1 => Just(Purpose::Witness)];
    let site = (0..=3u16, 0..=3u16, purpose).prop_map(|(nodes, clients, purpose)| Site {
        nodes,
        clients: if purpose == Purpose::Witness { 0 } else { clients },
        purpose,
    });

    prop::collection::vec(site, 1..=3).prop_filter("the sites should be valid", |sites| {
        (2..=7).contains(&count_nodes(sites))
            && sites.iter().any(|site| site.clients > 0)
            && sites.iter().any(|site| site.nodes > 0 && site.purpose == Purpose::Home)
            && sites.iter().all(|site| site.nodes + site.clients > 0)
    })
}

fn count_nodes(sites: &[Site]) -> u16 {
    sites.iter().map(|site| site.nodes).sum()
}

fn workload() -> impl Strategy<Value = String> {
    let operations = select(vec![12, 40, 150, 400]);
    let keys = select(vec![1, 3, 8]);
    let mix = select(vec![(4, 3, 3), (4, 3, 3), (9, 1, 0), (0, 1, 0), (1, 0, 1)]);
    (operations, keys, mix).prop_map(|(operations, keys, (get, put, cas))| {
        format!("operations = {operations}, keys = {keys}, get = {get}, put = {put}, cas = {cas}")
    })
}

fn fault(sites: &[Site], duration_ms: u64) -> impl Strategy<Value = Fault> + use<> {
    let nodes = count_nodes(sites);
    let node = 1..=nodes;
    let group = subsequence(node.clone().collect::<Vec<_>>(), 1..usize::from(nodes));
    let site_weight = if sites.len() > 1 { 4 } else { 0 };
    let kind = prop_oneof![
        4 => group.clone().prop_map(FaultKind::SplitNodes),
        1 => group.clone().prop_map(FaultKind::MuteNodes),
        1 => group.prop_map(FaultKind::FlapNodes),
        site_weight => (0..sites.len()).prop_map(FaultKind::CutSite),
        1 => node.clone().prop_map(FaultKind::Unplug),
        2 => node.clone().prop_map(FaultKind::Crash),
        2 => node.prop_map(FaultKind::Pause),
        1 => Just(FaultKind::LoseMessages),
    ];

    let start = (25..duration_ms / 100 - 20).prop_map(|tenths| tenths * 100);
    let length = prop::option::weighted(0.75, (10..=80u64).prop_map(|tenths| tenths * 100));
    (start, length, kind).prop_map(move |(at_ms, for_ms, kind)| Fault {
        at_ms,
        for_ms: for_ms.map(|for_ms| for_ms.min(duration_ms - at_ms)),
        kind,
    })
}

impl Fault {
    pub(crate) fn period_ms(&self) -> Range<u64> {
        self.at_ms..self.for_ms.map_or(u64::MAX, |for_ms| self.at_ms + for_ms)
    }
}

impl Draft {
    pub(crate) fn nodes(&self) -> Vec<u16> {
        (1..=count_nodes(&self.sites)).collect()
    }

    pub(crate) fn site_of_node(&self, node: u16) -> usize {
        self.site_of(u32::from(node) - 1, |site| site.nodes)
    }

    pub(crate) fn site_of_client(&self, client: u32) -> usize {
        self.site_of(client, |site| site.clients)
    }

    /// Returns the site of the item with this index, if each site has `count` of them.
    fn site_of(&self, index: u32, count: impl Fn(&Site) -> u16) -> usize {
        let sites = self.sites.iter().enumerate();
        let mut items = sites.flat_map(|(number, site)| (0..count(site)).map(move |_| number));
        items.nth(index as usize).unwrap()
    }

    /// Returns the shard of dual-primary to which `key` belongs.
    pub(crate) fn shard_of(&self, key: u32) -> u16 {
        let is_home = |site: &&Site| site.purpose == Purpose::Home && site.nodes > 0;
        let homes = self.sites.iter().filter(is_home).count();
        (key as usize % homes) as u16
    }

    /// Returns whether the links between `client` and `node` work at `time_ms`.
    pub(crate) fn is_linked(&self, client: u32, node: u16, time_ms: u64) -> bool {
        let mut active = self.faults.iter().filter(|fault| fault.period_ms().contains(&time_ms));
        active.all(|fault| match fault.kind {
            FaultKind::CutSite(site) => (self.site_of_client(client) == site) == (self.site_of_node(node) == site),
            FaultKind::Unplug(unplugged) => unplugged != node,
            _ => true,
        })
    }

    /// Returns the fields of a fault other than its times.
    fn format_kind(&self, kind: &FaultKind) -> String {
        let list = |nodes: &[u16]| -> Vec<String> { nodes.iter().map(|node| format!("n{node}")).collect() };
        let others = |group: &[u16]| {
            let mut nodes = self.nodes();
            nodes.retain(|node| !group.contains(node));
            list(&nodes)
        };

        match kind {
            FaultKind::SplitNodes(group) => format!("fault = 'partition', groups = {:?}", [list(group), others(group)]),
            FaultKind::MuteNodes(group) => {
                format!("fault = 'one_way', from = {:?}, to = {:?}", list(group), others(group))
            }
            FaultKind::FlapNodes(group) => {
                let groups = [list(group), others(group)];
                format!("fault = 'flapping', groups = {groups:?}, down_ms = 1800, up_ms = 700")
            }
            FaultKind::CutSite(site) => {
                let mut others: Vec<String> = (0..self.sites.len()).map(site_name).collect();
                let cut = vec![others.remove(*site)];
                format!("fault = 'partition', groups = {:?}", [cut, others])
            }
            FaultKind::Unplug(node) => format!("fault = 'isolate', target = 'n{node}', from_clients = true"),
            FaultKind::Crash(node) => format!("fault = 'crash', target = 'n{node}'"),
            FaultKind::Pause(node) => format!("fault = 'pause', target = 'n{node}'"),
            FaultKind::LoseMessages => {
                let all = others(&[]);
                format!("fault = 'messages', from = {all:?}, to = {all:?}, loss_ppm = 200_000")
            }
        }
    }
}

pub(crate) fn site_name(site: usize) -> String {
    ["west", "east", "north"][site].to_owned()
}

impl fmt::Display for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "version = 1\nname = 'audit'\ntitle = 'Seed {}'", self.seed)?;
        writeln!(f, "timing = {{ duration_ms = {} }}", self.duration_ms)?;
        writeln!(f, "workload = {{ {} }}", self.workload)?;

        writeln!(f, "sites = [")?;
        for (
            index,
            Site {
                nodes,
                clients,
                purpose,
            },
        ) in self.sites.iter().enumerate()
        {
            let name = site_name(index);
            let flag = match purpose {
                Purpose::Home => "",
                Purpose::Standby => ", standby = true",
                Purpose::Witness => ", witness = true",
            };
            writeln!(
                f,
                "  {{ name = '{name}', nodes = {nodes}, clients = {clients}{flag} }},"
            )?;
        }

        writeln!(f, "]\nfaults = [")?;
        for Fault { at_ms, for_ms, kind } in &self.faults {
            let length = for_ms.map(|ms| format!(", for_ms = {ms}")).unwrap_or_default();
            writeln!(f, "  {{ {}, at_ms = {at_ms}{length} }},", self.format_kind(kind))?;
        }
        writeln!(f, "]")
    }
}

/// proptest prints a failing case as a file that `compare` accepts.
impl fmt::Debug for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\n{self}")
    }
}
